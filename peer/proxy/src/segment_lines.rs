//! Writes segments as a media playlist lists them, where the origin's own text is not at hand.

use espalier_media::hls::{DeclaredInit, Segment};

pub(crate) const DISCONTINUITY: &str = "#EXT-X-DISCONTINUITY";

/// Returns the lines of consecutive segments, with their keys and init sections.
pub(crate) fn write(segments: &[Segment]) -> String {
    let mut writer = Writer::default();
    segments.iter().for_each(|segment| writer.segment(segment));
    writer.text
}

#[derive(Default)]
struct Writer<'a> {
    text: String,
    /// What applies at this point of the playlist.
    keys: &'a [String],
    init: Option<&'a DeclaredInit>,
}

impl<'a> Writer<'a> {
    fn segment(&mut self, segment: &'a Segment) {
        // Players apply keys and init sections to what follows a discontinuity only if they follow it too.
        let last_break = segment.lines.iter().rposition(|line| line == DISCONTINUITY);
        let (opening, rest) = segment.lines.split_at(last_break.map_or(0, |at| at + 1));
        opening.iter().for_each(|line| self.line(line));
        if let Some(init) = segment.init.as_deref().filter(|init| self.init != Some(init)) {
            self.init(init);
        }
        self.keys(&segment.key_lines);
        rest.iter().for_each(|line| self.line(line));
        if let Some(range) = segment.byte_range {
            self.line(&format!("#EXT-X-BYTERANGE:{}@{}", range.length, range.offset));
        }
        self.line(&segment.uri);
    }

    fn init(&mut self, init: &'a DeclaredInit) {
        // An init section is encrypted with the keys that apply at its tag.
        self.keys(&init.key_lines);
        let range = init
            .byte_range
            .map(|range| format!(",BYTERANGE=\"{}@{}\"", range.length, range.offset));
        self.line(&format!("#EXT-X-MAP:URI=\"{}\"{}", init.uri, range.unwrap_or_default()));
        self.init = Some(init);
    }

    fn keys(&mut self, keys: &'a [String]) {
        if self.keys == keys {
            return;
        }
        // A key replaces only the one of its own format.
        let is_replaced = |old: &String| keys.iter().any(|new| key_format(new) == key_format(old));
        if !self.keys.iter().all(is_replaced) {
            self.line("#EXT-X-KEY:METHOD=NONE");
        }
        keys.iter().for_each(|line| self.line(line));
        self.keys = keys;
    }

    fn line(&mut self, line: &str) {
        self.text.extend([line, "\n"]);
    }
}

fn key_format(line: &str) -> &str {
    let quoted = line.split_once("KEYFORMAT=\"").and_then(|(_, rest)| rest.split('"').next());
    quoted.unwrap_or("identity")
}
