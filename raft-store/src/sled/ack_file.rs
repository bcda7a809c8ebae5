//! The acknowledgement file, `acknowledged`. It records the last commit that the store has
//! acknowledged.
//!
//! If the end of sled's log is damaged, sled treats it as an interrupted write and silently returns
//! to an earlier state. This file makes that visible. It is stored beside the database, and written
//! after each commit and before the commit is acknowledged.
//!
//! The file is only synced every 256 commits. It is never newer than the database, because the
//! database is synced first. After a power cut it may be older. The check may then miss a loss, but
//! it never reports one by mistake.
//!
//! The file has two slots, which are written alternately. Each is in its own disk sector, so a torn
//! write only damages one of them.
//!
//! The file also contains the format version of the data. So a program that does not support the
//! format can refuse the store without touching it.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use twox_hash::XxHash3_64;

use crate::batch::Seal;

/// Name of the file in the store's directory.
pub(crate) const ACK_FILE: &str = "acknowledged";
/// Format version of a new store.
pub(crate) const FIRST_FORMAT: u32 = 1;

const MAGIC: &[u8; 8] = b"ESPALACK";
const SLOT_BYTES: u64 = 512;
const BODY_BYTES: usize = 8 + 4 + Seal::BYTES;
const RECORD_BYTES: usize = BODY_BYTES + 8;
/// Number of commits between two syncs of the file.
const SYNC_EVERY: u64 = 256;

/// The open acknowledgement file.
#[derive(Debug)]
pub(crate) struct AckFile {
    file: File,
    path: PathBuf,
    /// Format version for the next writes. It is never lower than the version in the file.
    format: Arc<AtomicU32>,
}

impl AckFile {
    /// Creates the file with its first seal, and syncs it.
    pub(crate) fn create(dir: &Path, seal: Seal) -> io::Result<Self> {
        let path = dir.join(ACK_FILE);
        let temporary = dir.join("acknowledged.new");
        let file = OpenOptions::new()
            .create(true)
            .truncate(true)
            .read(true)
            .write(true)
            .open(&temporary)?;
        file.set_len(2 * SLOT_BYTES)?;
        let this =
            Self { file, path: path.clone(), format: Arc::new(AtomicU32::new(FIRST_FORMAT)) };
        this.write(seal)?;
        this.file.sync_all()?;
        std::fs::rename(&temporary, &path)?;
        File::open(dir)?.sync_all()?;
        Ok(this)
    }

    /// Opens and reads the file, without changing anything. Also returns the seal of the last
    /// acknowledged commit, or `None` if neither slot can be read.
    pub(crate) fn open(dir: &Path) -> io::Result<(Self, Option<Seal>)> {
        let path = dir.join(ACK_FILE);
        let file = OpenOptions::new().read(true).write(true).open(&path)?;
        let slots = [slot(&file, 0)?, slot(&file, 1)?];
        let slots = slots.iter().flatten();
        let format = slots.clone().map(|(format, _)| *format).max();
        let format = Arc::new(AtomicU32::new(format.unwrap_or(FIRST_FORMAT)));
        let newest = slots.map(|(_, seal)| *seal).max_by_key(|it| it.sequence);
        Ok((Self { file, path, format }, newest))
    }

    /// Returns the format version that is written with each seal. The caller may raise it.
    pub(crate) fn format(&self) -> Arc<AtomicU32> {
        Arc::clone(&self.format)
    }

    /// Writes the seal of a commit. Must be called before the commit is acknowledged.
    pub(crate) fn write(&self, seal: Seal) -> io::Result<()> {
        let mut record = [0; RECORD_BYTES];
        record[..8].copy_from_slice(MAGIC);
        let format = self.format.load(Ordering::Relaxed);
        record[8..12].copy_from_slice(&format.to_be_bytes());
        record[12..BODY_BYTES].copy_from_slice(&seal.to_bytes());
        let checksum = XxHash3_64::oneshot(&record[..BODY_BYTES]);
        record[BODY_BYTES..].copy_from_slice(&checksum.to_be_bytes());
        self.file.write_all_at(&record, seal.sequence % 2 * SLOT_BYTES)?;
        if seal.sequence.is_multiple_of(SYNC_EVERY) { self.sync() } else { Ok(()) }
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// Reads the format version and the seal from one of the two slots, if it is valid.
fn slot(file: &File, number: u64) -> io::Result<Option<(u32, Seal)>> {
    let mut record = [0; RECORD_BYTES];
    match file.read_exact_at(&mut record, number * SLOT_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        other => other?,
    }
    let (body, checksum) = record.split_at(BODY_BYTES);
    if &body[..8] != MAGIC || XxHash3_64::oneshot(body).to_be_bytes() != checksum {
        return Ok(None);
    }
    let format = u32::from_be_bytes([body[8], body[9], body[10], body[11]]);
    Ok(Seal::from_bytes(&body[12..]).map(|seal| (format, seal)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(dir: &Path) -> Option<Seal> {
        AckFile::open(dir).expect("the file is there").1
    }

    #[test]
    fn a_raised_format_is_written_with_the_next_seal() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(AckFile::open(dir.path()).is_err());
        let ack_file = AckFile::create(dir.path(), Seal::default()).expect("created");
        ack_file.format().store(3, Ordering::Relaxed);
        let format = || {
            let (again, _) = AckFile::open(dir.path()).expect("opened");
            again.format().load(Ordering::Relaxed)
        };
        assert_eq!(format(), FIRST_FORMAT);
        let sequence = 1;
        ack_file.write(Seal { sequence, sum: 0 }).expect("written");
        assert_eq!(format(), 3);
    }

    #[test]
    fn the_newest_valid_slot_is_used() {
        let dir = tempfile::tempdir().expect("a directory");
        let ack_file = AckFile::create(dir.path(), Seal { sequence: 1, sum: 10 }).expect("created");
        for sequence in 2..600 {
            let seal = Seal { sequence, sum: sequence * 10 };
            ack_file.write(seal).expect("written");
            assert_eq!(read(dir.path()), Some(seal));
        }
        // 599 is odd, so it is in the second slot.
        ack_file.file.write_all_at(&[0xff; 30], SLOT_BYTES).expect("written");
        assert_eq!(
            read(dir.path()),
            Some(Seal { sequence: 598, sum: 5980 }),
            "the other slot is still valid"
        );
        ack_file.file.write_all_at(&[0xff; 30], 0).expect("written");
        assert_eq!(read(dir.path()), None);
        ack_file.file.set_len(10).expect("truncated");
        assert_eq!(read(dir.path()), None);
    }
}
