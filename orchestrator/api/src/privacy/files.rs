//! The names of the files that belong to one stream.
//!
//! A live stream has new segments all the time. So the number at the end of a segment's name stands for
//! any number, and `show-17.ts` is kept as `show-@.ts`.

use core::time::Duration;
use std::collections::BTreeMap;

use espalier_media::hls::Resource;
use espalier_orchestrator_node::channels::StreamUrl;
use espalier_signer::ListedFiles;
use tokio::time::Instant;

/// How long a name belongs to a stream after its playlists have dropped it.
const KEPT: Duration = Duration::from_secs(300);
/// No number in a name is longer.
const MAX_DIGITS: usize = 32;

#[derive(Debug, Clone, Copy)]
struct Listed {
    at: Instant,
    /// Whether it is a playlist or media. Unrelated streams may have the same key.
    is_content: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Files(BTreeMap<String, Listed>);

/// Splits a name into what comes before its last number, that number, and its extension.
pub(super) fn split_number(name: &str) -> (&str, &str, &str) {
    let dot = name.rfind(['.', '/']).filter(|at| name[*at..].starts_with('.'));
    let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
    let digits = stem.bytes().rev().take_while(u8::is_ascii_digit).take(MAX_DIGITS).count();
    let (before, number) = stem.split_at(stem.len() - digits);
    (before, number, extension)
}

/// Returns the name for a segment and its successors. The segments of `cam1.m3u8` are often called
/// `cam17.ts`, and then the first digit is no part of their number.
fn numbered(file: &str, playlist: &str) -> String {
    let ((before, number, extension), (own, digits, _)) =
        (split_number(file), split_number(playlist));
    let kept = if own == before && number.starts_with(digits) { digits } else { "" };
    match number.len() > kept.len() {
        true => format!("{before}{kept}@{extension}"),
        false => file.to_owned(),
    }
}

impl Files {
    /// Returns the files of a stream whose playlists have not been read.
    pub(super) fn of(url: &StreamUrl) -> Self {
        Self([(url.as_str().to_owned(), Listed { at: Instant::now(), is_content: true })].into())
    }

    /// Adds what the stream's playlists list now, and forgets what they have not listed for long.
    pub(super) fn renewed(&self, url: &StreamUrl, playlists: &[ListedFiles]) -> Self {
        let at = Instant::now();
        let mut names = self.0.clone();
        names.retain(|_, listed| at - listed.at < KEPT);
        names.append(&mut Self::of(url).0);
        for ListedFiles { playlist, files } in playlists {
            let Some(playlist) = StreamUrl::parse(playlist) else { continue };
            for (kind, file) in files {
                let Some(file) = StreamUrl::parse(file) else { continue };
                let name = match kind {
                    Some(Resource::Playlist) => file.as_str().to_owned(),
                    Some(_) | None => numbered(file.as_str(), playlist.as_str()),
                };
                names.insert(name, Listed { at, is_content: kind.is_some() });
            }
            names.insert(playlist.as_str().to_owned(), Listed { at, is_content: true });
        }
        Self(names)
    }

    pub(super) fn has(&self, url: &StreamUrl) -> bool {
        let (before, number, extension) = split_number(url.as_str());
        let mut names =
            (0..number.len()).map(|kept| format!("{before}{}@{extension}", &number[..kept]));
        self.0.contains_key(url.as_str()) || names.any(|candidate| self.0.contains_key(&candidate))
    }

    /// Returns whether it has this file with any other number in its name too.
    pub(super) fn has_all_like(&self, url: &StreamUrl) -> bool {
        let (before, _, extension) = split_number(url.as_str());
        self.0.contains_key(&format!("{before}@{extension}"))
    }

    /// Returns whether any name begins like this file's, up to its number.
    pub(super) fn has_any_like(&self, url: &StreamUrl) -> bool {
        let before = split_number(url.as_str()).0;
        self.0.range(before.to_owned()..).next().is_some_and(|(name, _)| name.starts_with(before))
    }

    /// Returns whether two streams have a playlist or segments in common.
    pub(super) fn overlap(&self, other: &Self) -> bool {
        let mut content = self.0.iter().filter(|(_, listed)| listed.is_content);
        content.any(|(name, _)| other.0.contains_key(name))
    }

    /// Returns whether the stream's playlist could ever be read, and has listed something.
    pub(super) fn are_known(&self) -> bool {
        self.0.len() > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(name: &str) -> StreamUrl {
        StreamUrl::parse(&format!("http://tv/hls/{name}")).unwrap()
    }

    fn listing(playlist: &str, names: &[&str]) -> Files {
        let kind = |name: &str| match name.rsplit('.').next() {
            Some("m3u8") => Some(Resource::Playlist),
            Some("key") => None,
            _ => Some(Resource::Segment(0)),
        };
        let files =
            names.iter().map(|name| (kind(name), format!("http://tv/hls/{name}"))).collect();
        let listed = ListedFiles { playlist: format!("http://tv/hls/{playlist}"), files };
        Files::of(&url(playlist)).renewed(&url(playlist), &[listed])
    }

    #[test]
    fn a_stream_has_what_it_lists_and_the_segments_that_follow() {
        let files = listing("cam1.m3u8", &["cam17.ts", "a-3.key", "init.mp4", "v2.m3u8", "9/7"]);
        for own in ["cam1.m3u8", "cam17.ts", "cam1208.ts", "a-4.key", "init.mp4", "v2.m3u8", "9/8"]
        {
            assert!(files.has(&url(own)), "{own}");
        }
        for other in
            ["cam2.m3u8", "cam27.ts", "cam17.mp4", "b-3.key", "init2.mp4", "v3.m3u8", "8/7"]
        {
            assert!(!files.has(&url(other)), "{other}");
        }
    }

    #[test]
    fn streams_overlap_by_playlists_and_media_but_not_by_keys() {
        let own = listing("a.m3u8", &["a-1.ts", "all.key"]);
        assert!(listing("a.mpd", &["a-9.ts"]).overlap(&own));
        assert!(listing("all.m3u8", &["a.m3u8"]).overlap(&own));
        assert!(!listing("b.m3u8", &["b-1.ts", "all.key"]).overlap(&own));
    }
}
