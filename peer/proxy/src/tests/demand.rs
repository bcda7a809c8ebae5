//! Tests what is inferred from a player's requests.

use std::time::Duration;

use espalier_media::{ObjectKey, TrackIndex, TrackKind};

use crate::demand::{Demand, Position};

const S: Duration = Duration::from_secs(1);

/// Each request has its time in seconds, its playlist and its segment. Live is at segment 100 at first.
/// Returns the wanted playlists, and the last request's buffer and latency in seconds.
fn after(requests: &[(u32, &str, u32)]) -> (String, u64, u64) {
    let (mut demand, zero, mut last) =
        (Demand::default(), Duration::from_secs(100), Default::default());
    let start = [(0, "v0", 97), (0, "v0", 98), (0, "v0", 99)];
    for &(at, name, sequence) in start.iter().chain(requests) {
        let position = Position {
            kind: if name.starts_with('v') { TrackKind::Variant } else { TrackKind::Audio },
            key: ObjectKey::segment(TrackIndex(0), 0, sequence.into()),
            duration: S * 2,
            behind: S * (200 + at - sequence * 2),
            target: S * 2,
            bandwidth_bps: 1_000_000,
            is_shifted: false,
        };
        let now = zero + S * at;
        let buffer = demand.requested(name, position, now) - now;
        let wanted = demand.wanted(now).unwrap().into_iter().cloned().collect();
        last = (wanted, buffer.as_secs(), demand.playheads[name].latency.as_secs());
    }
    last
}

#[test]
fn demand_follows_renditions_and_positions() {
    let table: [(&str, &[_], _); 11] = [
        ("steady", &[(2, "v0", 100)], ("v0", 4, 6)),
        ("audio", &[(0, "a0", 97)], ("a0v0", 0, 6)),
        ("a switch", &[(2, "v1", 100)], ("v1", 4, 6)),
        ("and back", &[(2, "v1", 100), (4, "v0", 101)], ("v0", 4, 6)),
        ("two players", &[(0, "v1", 99), (2, "v0", 100), (2, "v1", 100)], ("v0v1", 4, 2)),
        ("a glance", &[(0, "v1", 97), (0, "v1", 98)], ("v0", 2, 6)),
        ("30 s behind", &[(4, "v0", 87)], ("v0", 0, 30)),
        ("rewound", &[(4, "v0", 52)], ("", 0, 100)),
        ("rewound at once", &[(1, "v0", 52), (1, "v0", 53), (1, "v0", 54)], ("", 4, 95)),
        ("one of two rewound", &[(1, "v0", 52), (2, "v0", 100), (3, "v0", 53)], ("v0", 0, 6)),
        ("returned", &[(4, "v0", 52), (6, "v0", 100)], ("v0", 0, 6)),
    ];
    for (name, requests, expected) in table {
        let (wanted, buffer, latency) = after(requests);
        assert_eq!((&*wanted, buffer, latency), expected, "{name}");
    }
}
