//! A live playlist of whole segments.

use std::time::Duration;

use axum::body::Bytes;

use super::{Origin, Resource};

/// A live media playlist.
#[derive(Clone)]
pub(crate) struct Live {
    origin: Origin,
    /// The directory of the files, with a trailing slash.
    pub(crate) folder: String,
    /// The prefix of the segments' names.
    pub(crate) prefix: String,
    /// The declared duration of a segment.
    pub(crate) period: Duration,
    /// The maximum number of listed segments.
    pub(crate) window: usize,
    /// Additional lines after `EXTM3U`.
    pub(crate) head: String,
    /// The listed segments: the number, and the lines before the URI.
    pub(crate) listed: Vec<(u64, String)>,
    /// Whether the playlist has ended.
    pub(crate) ended: bool,
    /// The same stream at another place. The segments have the same bytes as there.
    pub(crate) same_as: Option<Box<Live>>,
}

impl Live {
    /// Creates an empty playlist of segments of one second.
    pub(crate) fn new(origin: &Origin, folder: &str) -> Self {
        Self {
            origin: origin.clone(),
            folder: folder.to_owned(),
            prefix: "seg".to_owned(),
            period: Duration::from_secs(1),
            window: 6,
            head: "#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:1\n".to_owned(),
            listed: Vec::new(),
            ended: false,
            same_as: None,
        }
    }

    /// Returns the URL of the playlist.
    pub(crate) fn url(&self) -> String {
        self.origin.url(&self.path())
    }

    /// Returns the path of the playlist.
    pub(crate) fn path(&self) -> String {
        format!("{}index.m3u8", self.folder)
    }

    /// Returns the path of a segment.
    pub(crate) fn segment_path(&self, number: u64) -> String {
        format!("{}{}{number}.ts", self.folder, self.prefix)
    }

    /// Returns the bytes of a segment, which has more than one chunk. All segments differ.
    pub(crate) fn segment_bytes(&self, number: u64) -> Bytes {
        if let Some(other) = &self.same_as {
            return other.segment_bytes(number);
        }
        let seed = self.segment_path(number);
        let length = 70_000 + usize::try_from(number % 7).expect("small") * 1_000;
        Bytes::from(
            seed.bytes()
                .cycle()
                .zip(0..length)
                .map(|(b, i)| b ^ u8::try_from(i % 253).expect("small"))
                .collect::<Vec<_>>(),
        )
    }

    /// Publishes a segment, with these lines before its `EXTINF`.
    pub(crate) fn publish_with(&mut self, number: u64, lines: &str) {
        let path = self.segment_path(number);
        self.origin.put(&path, Resource::Bytes(self.segment_bytes(number)));
        self.list(number, lines);
    }

    /// Lists a segment whose file does not exist.
    pub(crate) fn list(&mut self, number: u64, lines: &str) {
        self.listed.push((number, lines.to_owned()));
        let surplus = self.listed.len().saturating_sub(self.window);
        self.listed.drain(..surplus);
        self.write();
    }

    /// Publishes the segments with these numbers.
    pub(crate) fn publish(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            self.publish_with(number, "");
        }
    }

    /// Removes all segments, so that a new numbering can start.
    pub(crate) fn renumber(&mut self) {
        self.listed.clear();
    }

    /// Ends the playlist.
    pub(crate) fn end(&mut self) {
        self.ended = true;
        self.write();
    }

    /// Returns the text of the playlist.
    pub(crate) fn text(&self) -> String {
        let first = self.listed.first().map_or(0, |(number, _)| *number);
        let mut text = format!("#EXTM3U\n{}#EXT-X-MEDIA-SEQUENCE:{first}\n", self.head);
        for (number, lines) in &self.listed {
            let seconds = self.period.as_secs_f64();
            text += &format!("{lines}#EXTINF:{seconds:.3},\n{}{number}.ts\n", self.prefix);
        }
        text + if self.ended { "#EXT-X-ENDLIST\n" } else { "" }
    }

    /// Publishes the current playlist.
    pub(crate) fn write(&self) {
        self.origin.put_text(&self.path(), &self.text());
    }
}
