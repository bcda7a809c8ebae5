//! Tests how the viewer's playlists are recognized.

use std::time::Duration;

use espalier_media::hls;

use crate::catalogue::Catalogue;

#[test]
fn tracks_are_found_by_their_attributes_whatever_their_urls_and_order() {
    let variant = |size, uri| format!("#EXT-X-STREAM-INF:BANDWIDTH=1,RESOLUTION={size}\n{uri}\n");
    let mut catalogue = Catalogue::default();
    for (lines, expected) in [
        (variant("2x2", "a") + &variant("1x1", "b"), ["v0", "v1"]),
        (variant("1x1", "c") + &variant("2x2", "d"), ["v1", "v0"]),
    ] {
        let master =
            hls::parse_master(format!("#EXTM3U\n{lines}").as_bytes(), "http://cdn/").unwrap();
        assert!(catalogue.enter(&master.tracks, false, Duration::ZERO).values().eq(expected));
    }
}
