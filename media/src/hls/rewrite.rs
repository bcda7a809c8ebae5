//! Replaces the addresses in a playlist for a proxy, and keeps everything else.

use super::line::{self, Base, LineKind};
use super::{PlaylistError, Variables, variables};

/// What an address in a playlist leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// Another playlist.
    Playlist,
    /// A segment, a part or an init section.
    Media,
}

/// Returns a playlist in which `replace` has replaced the absolute address of each playlist and of all
/// media. Other addresses, such as those of keys, become absolute.
///
/// # Errors
/// If the text is no playlist, or uses content steering, with which players change addresses themselves.
pub fn rewrite(
    body: &[u8],
    base: &str,
    imported: &Variables,
    replace: impl Fn(Resource, &str) -> String,
) -> Result<String, PlaylistError> {
    let (text, _) = variables::replace(line::text(body)?, base, imported)?;
    let (lines, base) = (line::read(&text)?, Base::new(base, body.len())?);
    let listed = if line::is_master(&lines) { Resource::Playlist } else { Resource::Media };
    let replaced = |resource, uri: &str| {
        base.resolve(uri, 0).map_or_else(|_| uri.to_owned(), |uri| replace(resource, &uri))
    };
    let mut rewritten = "#EXTM3U\n".to_owned();
    for line in &lines {
        rewritten += &match line.kind {
            LineKind::Comment(text) => text.to_owned(),
            LineKind::Uri(uri) => replaced(listed, uri),
            LineKind::Tag(tag) => match (resource_of(tag.name)?, tag.attributes().find("URI")) {
                (Some(resource), Some(uri)) => tag.with_value(&uri, &replaced(resource, uri.value)),
                _ => tag.with_absolute_uris(&base),
            },
        };
        rewritten.push('\n');
        base.check()?;
    }
    Ok(rewritten)
}

fn resource_of(tag: &str) -> Result<Option<Resource>, PlaylistError> {
    match tag {
        "-X-MEDIA" | "-X-I-FRAME-STREAM-INF" | "-X-RENDITION-REPORT" => {
            Ok(Some(Resource::Playlist))
        }
        "-X-MAP" | "-X-PART" | "-X-PRELOAD-HINT" => Ok(Some(Resource::Media)),
        "-X-CONTENT-STEERING" => Err(PlaylistError::Unsupported("content steering")),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn playlists_and_media_get_other_addresses_and_keys_stay_where_they_are() {
        let imported = Variables::from([("t".to_owned(), "7".to_owned())]);
        #[rustfmt::skip]
        let cases = [
            ("#EXT-X-STREAM-INF:BANDWIDTH=1\r\nv.m3u8", "#EXT-X-STREAM-INF:BANDWIDTH=1\nPlaylist http://cdn/a/v.m3u8"),
            ("#EXT-X-MEDIA:URI=\"/s\",NAME=\"a\"", "#EXT-X-MEDIA:URI=\"Playlist http://cdn/s\",NAME=\"a\""),
            ("#EXTINF:2,a b\n//ads/1.ts?a=b", "#EXTINF:2,a b\nMedia http://ads/1.ts?a=b"),
            ("#EXT-X-DEFINE:IMPORT=\"t\"\n1.ts?{$t}", "#EXT-X-DEFINE:IMPORT=\"t\"\nMedia http://cdn/a/1.ts?7"),
            ("#EXT-X-PART:URI=\"../p\"", "#EXT-X-PART:URI=\"Media http://cdn/p\""),
            ("#EXT-X-KEY:URI=\"k\"", "#EXT-X-KEY:URI=\"http://cdn/a/k\""),
            ("#EXT-X-MAP:URI=\"data:,A\"", "#EXT-X-MAP:URI=\"data:,A\""),
        ];
        for (lines, expected) in cases {
            let text = format!("\u{feff}#EXTM3U\n{lines}");
            let named = |resource, uri: &str| format!("{resource:?} {uri}");
            let rewritten = rewrite(text.as_bytes(), "http://cdn/a/b.m3u8", &imported, named);
            assert_eq!(rewritten, Ok(format!("#EXTM3U\n{expected}\n")));
        }
    }
}
