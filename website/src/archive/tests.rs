use super::*;

fn show(started_ms: i64, has_ended: bool) -> Recording {
    let durations_ms = vec![vec![2_000], vec![2_005]];
    Recording { started_ms, has_ended, bytes: 10, durations_ms, ..Recording::new("club") }
}

#[test]
fn the_oldest_go_first_and_running_ones_last() {
    let archive = Archive::default();
    [show(3, true), show(1, false), show(2, true)].into_iter().for_each(|it| archive.list(it));
    for (limit, expected) in [(30, &[][..]), (29, &[2]), (10, &[2, 3]), (9, &[2, 3, 1])] {
        assert_eq!(Vec::from_iter(archive.beyond(limit).iter().map(|it| it.started_ms)), expected);
    }
    (0..MAX_RECORDINGS).for_each(|_| archive.list(show(9, true)));
    assert_eq!(archive.beyond(u64::MAX).len(), 3);
}

#[test]
fn a_crash_or_a_damaged_index_costs_no_other_recording() {
    let folder = tempfile::tempdir().unwrap();
    let archive = Archive::open(folder.path().into(), |_, error| panic!("{error}"));
    let [whole, unlisted, damaged] = [1, 2, 3].map(|it| show(it, false));
    for recording in [&whole, &unlisted, &damaged] {
        archive.store(recording.clone(), &[("0-0.ts".into(), vec![1])]).unwrap();
    }
    let path = |it: &Recording| archive.folder(&it.id).0;
    fs::remove_file(path(&unlisted).join(INDEX)).unwrap();
    fs::write(path(&damaged).join(INDEX), "id =").unwrap();
    assert!(Archive::inspect(folder.path().into()).is_err());
    assert!(path(&unlisted).exists(), "a node may be writing its first segment");
    let mut reported = Vec::new();
    let reopened = Archive::open(folder.path().into(), |id, _| reported.push(id.to_owned()));
    assert!(!path(&unlisted).exists() && path(&damaged).exists());
    assert_eq!((reopened.all(), reported), (vec![Arc::new(whole)], vec![damaged.id]));
}

#[test]
fn a_download_gives_each_track_its_own_id_and_starts_at_zero() {
    let boxed = |name, parts: &[Vec<u8>]| mp4::boxed(name, &parts.concat()).unwrap();
    let leaf = |name, at: usize, id: u8| boxed(name, &[vec![0; at + 3], vec![id]]);
    let init = |ids: &[u8]| {
        let tracks = ids.iter().flat_map(|id| boxed("trak", &[leaf("tkhd", 12, *id)]));
        let defaults = Vec::from_iter(ids.iter().map(|id| leaf("trex", 4, *id)));
        let movie = [boxed("mvhd", &[]), tracks.collect(), boxed("mvex", &defaults)];
        [boxed("ftyp", &[]), boxed("moov", &movie)].concat()
    };
    let parts = |id, time| {
        boxed("moof", &[boxed("traf", &[leaf("tfhd", 4, id), leaf("tfdt", 8, time)])]).repeat(2)
    };
    assert_eq!(mp4::header(vec![init(&[1]); 2]), Some(init(&[1, 2])));
    let scaled = |it| boxed("moov", &[boxed("trak", &[boxed("mdia", &[leaf("mdhd", 12, it)])])]);
    let segments = vec![parts(1, 95), parts(1, 40)];
    let start = mp4::start(vec![scaled(9), scaled(4)], segments.clone()).unwrap();
    assert_eq!(mp4::fragments(segments, &start), Some([parts(1, 5), parts(2, 0)].concat()));
    for length in 0..init(&[1]).len() {
        assert_eq!(mp4::header(vec![init(&[1])[..length].to_vec()]), None);
    }
}
