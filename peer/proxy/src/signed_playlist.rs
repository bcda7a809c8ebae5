//! Writes the playlists that the signer has read, from its statements.
//!
//! They have the origin's URLs and numbers, so the proxy treats them like the viewer's own, and a player
//! notices no change between the two. They list whole segments only.

use std::sync::Arc;

use espalier_media::hls::{self, DeclaredInit, PlaylistError, Resource, Segment, Variables};
use espalier_media::{Descriptor, MasterHeader, ObjectKind, TrackIndex};

use crate::segment_lines::{self, DISCONTINUITY};
use crate::store::Store;

/// The tags that describe the origin's server, its parts, or segments that the tree may lack. Variables
/// are already replaced.
const LEFT_OUT: [&str; 4] =
    ["#EXT-X-SERVER-CONTROL", "#EXT-X-PART-INF", "#EXT-X-PLAYLIST-TYPE", "#EXT-X-DEFINE"];

/// Returns the master playlist. `base` is the channel's URL.
pub(crate) fn master(master: &MasterHeader, base: &str) -> Result<String, PlaylistError> {
    let at_origin = |resource, uri: &str| {
        let folder = uri.strip_suffix("/index.m3u8").filter(|_| resource == Resource::Playlist)?;
        Some(master.track_named(folder.rsplit('/').next()?)?.uri.clone())
    };
    hls::rewrite(hls::render_master(master).as_bytes(), base, &Variables::new(), None, at_origin)
}

/// Returns a track's playlist and the number of its last segment, unless its descriptors have stopped.
pub(crate) fn media(store: &Store, track: TrackIndex) -> Option<(String, u64)> {
    let descriptors = store.descriptors(track, ObjectKind::Segment, None);
    let last = descriptors.last()?.key;
    let header = store.header(last.track)?;
    let has_ended = header.epoch == last.epoch && header.end_sequence == Some(last.sequence);
    if store.is_silent(last) && !has_ended {
        return None;
    }
    let segments = newest_run(store, &descriptors, header.window_segments);
    let first = segments.first()?;
    let breaks = first.lines.iter().filter(|line| *line == DISCONTINUITY).count() as u64;
    let mut text = format!(
        "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:{}\n#EXT-X-DISCONTINUITY-SEQUENCE:{}\n",
        first.sequence,
        first.discontinuity_sequence.saturating_sub(breaks)
    );
    for line in header.lines.iter().filter(|line| !LEFT_OUT.iter().any(|tag| line.starts_with(tag)))
    {
        text.extend([line, "\n"]);
    }
    text += &segment_lines::write(&segments);
    text.extend(has_ended.then_some("#EXT-X-ENDLIST\n"));
    Some((text, last.sequence))
}

/// Returns the newest segments without a gap between them. A `window` of 0 has no limit.
fn newest_run(store: &Store, descriptors: &[Arc<Descriptor>], window: u32) -> Vec<Segment> {
    let follows = |one: &Arc<Descriptor>, next: &Arc<Descriptor>| {
        one.key.epoch == next.key.epoch
            && one.key.sequence.checked_add(1) == Some(next.key.sequence)
    };
    let run = descriptors.chunk_by(follows).next_back().unwrap_or_default();
    let most = if window == 0 { run.len() } else { window as usize };
    let mut segments: Vec<_> =
        run.iter().rev().take(most).map_while(|descriptor| segment(store, descriptor)).collect();
    segments.reverse();
    segments
}

/// Returns `None` if the segment's init section is unknown.
fn segment(store: &Store, descriptor: &Descriptor) -> Option<Segment> {
    let init = match descriptor.init_key() {
        Some(key) => Some(&store.object(key)?.descriptor),
        None => None,
    };
    // A segment in parts has its range among its lines too.
    let lines = descriptor.lines.iter().filter(|line| !line.starts_with("#EXT-X-BYTERANGE"));
    Some(Segment {
        sequence: descriptor.key.sequence,
        discontinuity_sequence: descriptor.discontinuity_sequence,
        duration: descriptor.duration,
        program_date_time_ms: descriptor.program_date_time_ms,
        lines: lines.cloned().collect(),
        key_lines: descriptor.key_lines.clone().into(),
        init: init.map(|init| {
            Arc::new(DeclaredInit {
                uri: init.uri.clone(),
                byte_range: init.byte_range,
                key_lines: init.key_lines.clone().into(),
            })
        }),
        uri: descriptor.uri.clone(),
        byte_range: descriptor.byte_range,
        gap: descriptor.lines.iter().any(|line| line == "#EXT-X-GAP"),
    })
}
