//! Tests the watcher with a stream that two CDNs carry, on virtual time.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use espalier_media::{Descriptor, ObjectHasher, StatementKey};

use crate::fetch::{FetchError, Fetched, PlaylistAnswer};
use crate::shared::Work;
use crate::state::SignerState;
use crate::watcher::{Command, OriginWatcher};

const ORIGIN: &str = "http://origin.example/master.m3u8";
const MASTER: &str = "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=9\nhttp://a.example/v.m3u8\n\
                      #EXT-X-STREAM-INF:BANDWIDTH=9\nhttp://b.example/v.m3u8\n";
const STEERED: &str = "#EXTM3U\n#EXT-X-CONTENT-STEERING:SERVER-URI=\"/steer\"\n\
                       #EXT-X-STREAM-INF:BANDWIDTH=9\nhttp://a.example/v.m3u8\n";
const CLONES: &str = r#"{"PATHWAY-CLONES": [{"URI-REPLACEMENT": {"HOST": "b.example"}}]}"#;
/// The seconds in which the first CDN has its fault.
const FAULTY: Range<u64> = 20..60;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Everything,
    Segments,
    Frozen,
    /// Segments trickle in without end.
    Slow,
}

/// The numbers of the backup's segments, or its fault.
#[derive(Debug, Clone, Copy)]
enum Backup {
    Same,
    /// The same, but only the steering server knows it.
    Cloned,
    Other,
    Stopped,
    FailsAfter(u64),
}

fn playlist(uri: &str, newest: u64) -> Result<PlaylistAnswer, FetchError> {
    let first = newest - 5;
    let segments: String = (first..=newest).map(|it| format!("#EXTINF:2,\n{it}.ts\n")).collect();
    body(
        uri,
        format!("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n{segments}"),
    )
}

fn body(uri: &str, text: String) -> Result<PlaylistAnswer, FetchError> {
    Ok(PlaylistAnswer::Body { text: Bytes::from(text), uri: uri.to_owned(), etag: None })
}

fn segment(uri: &str) -> Fetched {
    let mut hasher = ObjectHasher::new();
    hasher.push(uri.rsplit('/').next().unwrap().as_bytes()).unwrap();
    hasher.finish().into()
}

/// Returns the segments that are signed in two minutes, each with its second.
fn signed(fault: Fault, faulty: Range<u64>, backup: Backup) -> Vec<(u64, Descriptor)> {
    let (key, state) = (StatementKey::from_seed(&[3; 32]), SignerState::default());
    let mut watcher = OriginWatcher::new(ORIGIN.to_owned(), key, state, Work::Sign, Duration::ZERO);
    let mut signed = Vec::new();
    for now in (0..2_400).map(|tick| Duration::from_millis(50 * tick)) {
        watcher.handle_timeout(now);
        let newest = 100 + now.as_secs() / 2;
        let fault_at = |uri: &str| match uri.starts_with("http://a.") {
            true => faulty.contains(&now.as_secs()).then_some(fault),
            false => matches!(backup, Backup::FailsAfter(it) if it <= now.as_secs())
                .then_some(Fault::Everything),
        };
        while let Some(command) = watcher.poll_command() {
            if let Command::FetchPlaylist { request, uri, .. } = command {
                let answer = match (fault_at(&uri), uri.starts_with("http://b.").then_some(backup))
                {
                    _ if uri == "http://origin.example/steer" => body(&uri, CLONES.to_owned()),
                    _ if uri == ORIGIN && matches!(backup, Backup::Cloned) => {
                        body(&uri, STEERED.to_owned())
                    }
                    _ if uri == ORIGIN => body(&uri, MASTER.to_owned()),
                    (Some(Fault::Everything), _) => Err(FetchError::Status(503)),
                    (Some(Fault::Frozen), _) => playlist(&uri, 100 + faulty.start / 2),
                    (_, Some(Backup::Other)) => playlist(&uri, newest - 70),
                    (_, Some(Backup::Stopped)) => playlist(&uri, 30),
                    (Some(Fault::Segments | Fault::Slow) | None, _) => playlist(&uri, newest),
                };
                watcher.handle_playlist(request, answer, now);
            } else if let Command::FetchObject { request, uri, .. } = command {
                if fault_at(&uri) == Some(Fault::Slow) {
                    continue;
                }
                let fails = fault_at(&uri).is_some_and(|fault| fault != Fault::Frozen);
                let answer = if fails { Err(FetchError::Status(503)) } else { Ok(segment(&uri)) };
                watcher.handle_object(request, answer, now);
            } else if let Command::Tell(told) = command {
                signed.extend(told.statement().as_object().map(|it| (now.as_secs(), it.clone())));
            }
        }
    }
    signed
}

fn longest_pause(signed: &[(u64, Descriptor)]) -> u64 {
    signed.windows(2).map(|pair| pair[1].0 - pair[0].0).max().unwrap()
}

#[test]
fn the_signer_changes_to_the_backup_without_a_gap_and_returns() {
    for (fault, faulty) in [
        (Fault::Everything, FAULTY),
        (Fault::Segments, FAULTY),
        (Fault::Frozen, FAULTY),
        (Fault::Everything, 0..60),
    ] {
        let signed = signed(fault, faulty, Backup::Same);
        let keys: Vec<_> = signed.iter().map(|(_, it)| (it.key.epoch, it.key.sequence)).collect();
        assert_eq!(keys, (95..160).map(|it| (0, it)).collect::<Vec<_>>(), "{fault:?}");
        let limit = if fault == Fault::Frozen { 6 } else { 3 };
        assert!(longest_pause(&signed) <= limit, "{fault:?}: {}", longest_pause(&signed));
        let host = |second| &signed.iter().find(|(at, _)| *at >= second).unwrap().1.uri[..8];
        assert_eq!([host(40), host(100)], ["http://b", "http://a"], "{fault:?}");
    }
}

#[test]
fn the_signer_returns_at_once_if_the_backup_fails_too() {
    let signed = signed(Fault::Everything, 20..30, Backup::FailsAfter(36));
    assert!(signed.iter().map(|(_, it)| it.key.sequence).eq(95..160));
    assert!(longest_pause(&signed) <= 3, "{}", longest_pause(&signed));
}

#[test]
fn a_backup_with_other_numbers_continues_in_a_new_epoch() {
    let signed = signed(Fault::Everything, FAULTY, Backup::Other);
    let (_, last) = signed.last().unwrap();
    assert_eq!((last.key.epoch, last.uri.as_str()), (1, "http://b.example/89.ts"));
    assert!(longest_pause(&signed) <= 6, "{}", longest_pause(&signed));
}

#[test]
fn a_backup_that_has_stopped_is_not_played() {
    let signed = signed(Fault::Everything, FAULTY, Backup::Stopped);
    assert!(signed.iter().all(|(_, it)| it.uri.starts_with("http://a.") && it.key.epoch == 0));
    assert_eq!(signed.last().unwrap().1.key.sequence, 159);
}

#[test]
fn the_signer_leaves_a_slow_cdn_and_finds_a_clone() {
    for (fault, backup, limit) in [
        (Fault::Slow, Backup::Same, 7),
        (Fault::Everything, Backup::Cloned, 3),
        (Fault::Slow, Backup::Cloned, 7),
    ] {
        let signed = signed(fault, 20..120, backup);
        assert!(signed.iter().map(|(_, it)| it.key.sequence).eq(95..160), "{fault:?}, {backup:?}");
        assert!(longest_pause(&signed) <= limit, "{fault:?}: {}", longest_pause(&signed));
    }
}
