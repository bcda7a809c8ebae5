//! Tests the files of the cache.

use std::fs;
use std::path::PathBuf;

use espalier_media::{ObjectHasher, Statement, StatementKey, TrackIndex};

use super::*;

fn key(sequence: u8) -> ObjectKey {
    ObjectKey::segment(TrackIndex(0), 0, sequence.into())
}

struct Cache(DiskConfig, Files, StatementKey);

impl Cache {
    fn new(seconds: u64, max_bytes: u64) -> Self {
        let directory = std::env::temp_dir().join(format!("espalier-{:x}", rand::random::<u64>()));
        let config = DiskConfig { directory, keep: Duration::from_secs(seconds), max_bytes };
        Self(config.clone(), Files::open(config).unwrap(), StatementKey::from_seed(&[1; 32]))
    }

    fn write(&mut self, sequence: u8) -> io::Result<()> {
        let (body, mut hasher) = (vec![sequence; 100_000], ObjectHasher::new());
        hasher.push(&body).unwrap();
        let segment = Descriptor {
            key: key(sequence),
            length: 100_000,
            chunk_hashes: hasher.finish().chunk_hashes,
            is_unread: false,
            duration: Duration::from_secs(2),
            program_date_time_ms: None,
            lines: Vec::new(),
            key_lines: Vec::new(),
            init_sequence: None,
            discontinuity_sequence: 0,
            uri: "http://cdn.example/a.ts".to_owned(),
            byte_range: None,
        };
        self.1.write(&SignedStatement::sign(Statement::Object(segment), &self.2).unwrap(), &body)
    }

    /// Returns the first byte of each segment that a new run can read.
    fn kept(&self) -> Vec<u8> {
        let (mut files, keys) =
            (Files::open(self.0.clone()).unwrap(), TrustedKeys::new([self.2.public_key()]));
        (0..9).filter_map(|it| Some(files.read(key(it), &keys)?.1[0])).collect()
    }

    fn file(&self, sequence: u8) -> PathBuf {
        self.0.directory.join(format!("0_2000_0-{sequence}.segment"))
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0.directory).unwrap();
    }
}

#[test]
fn the_oldest_segments_go_at_either_limit_and_other_files_stay() {
    for (seconds, bytes, kept) in
        [(6, u64::MAX, &[3, 4, 5][..]), (99, 250_000, &[4, 5]), (99, 9, &[])]
    {
        let mut cache = Cache::new(seconds, bytes);
        fs::write(cache.0.directory.join("notes.txt"), "mine").unwrap();
        (0..6).for_each(|it| cache.write(it).unwrap());
        assert_eq!(cache.kept(), kept);
        assert_eq!(fs::read_dir(&cache.0.directory).unwrap().count(), kept.len() + 1);
    }
}

#[test]
fn a_damaged_file_costs_only_its_segment() {
    let mut cache = Cache::new(99, u64::MAX);
    (0..6).for_each(|it| cache.write(it).unwrap());
    let mut flipped = fs::read(cache.file(1)).unwrap();
    flipped[90_000] ^= 1;
    let other = fs::read(cache.file(0)).unwrap();
    for (sequence, content) in (1..).zip([flipped, Vec::new(), vec![0xff; 9], other]) {
        fs::write(cache.file(sequence), content).unwrap();
    }
    assert_eq!(cache.kept(), [0, 5]);
    assert!(!cache.file(1).exists());
}

#[cfg(target_os = "linux")]
#[test]
fn a_full_disk_costs_the_oldest_segment() {
    let mut cache = Cache::new(99, u64::MAX);
    std::os::unix::fs::symlink("/dev/full", cache.file(2)).unwrap();
    assert_eq!([0, 1, 2, 3].map(|it| cache.write(it).is_ok()), [true, true, false, true]);
    assert!(!cache.file(2).exists());
    assert_eq!(cache.kept(), [1, 3]);
}
