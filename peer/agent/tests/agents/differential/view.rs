//! Reads playlists as a player does. It shares no code with the product's playlist parser.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sha2::{Digest as _, Sha256};
use url::Url;

/// What a player knows about one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) sequence: u64,
    discontinuity: u64,
    duration: Duration,
    /// When the segment starts, as the time since midnight. It is written in the playlist or
    /// derived from other segments.
    date: Option<Duration>,
    /// The keys in force, as they were written but with absolute URLs.
    keys: BTreeSet<String>,
    /// The hash of the init section.
    init: Option<String>,
    /// All other tags.
    tags: Vec<String>,
    bytes: String,
}

/// What a player knows about a playlist.
pub(crate) struct View {
    pub(crate) segments: Vec<Seen>,
    /// The date ranges. They belong to the playlist as a whole, wherever they are written.
    pub(crate) ranges: BTreeSet<String>,
}

/// Reads a master playlist. Returns its lines without their URLs, and the URLs of the media
/// playlists in order.
pub(crate) async fn read_master(uri: &str) -> Result<(Vec<String>, Vec<String>), reqwest::Error> {
    let answer = client().get(uri).send().await?.error_for_status()?;
    let base = answer.url().clone();
    let text = answer.text().await?;
    let mut lines = Vec::new();
    let mut uris = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let own = attribute(line, "URI");
        let uri = own.as_deref().or_else(|| (!line.starts_with('#')).then_some(line));
        lines.push(uri.map_or_else(|| line.to_owned(), |uri| line.replace(uri, "")));
        uris.extend(uri.map(|uri| base.join(uri).unwrap().to_string()));
    }
    Ok((lines, uris))
}

/// The state that carries over from line to line.
#[derive(Default)]
struct Reader {
    base: Option<Url>,
    variables: BTreeMap<String, String>,
    sequence: u64,
    discontinuity: u64,
    keys: BTreeSet<String>,
    init: Option<(String, Option<String>)>,
    duration: Duration,
    date: Option<Duration>,
    tags: Vec<String>,
    range: Option<String>,
    /// Where the last byte range of each resource ended.
    ends: BTreeMap<String, u64>,
}

/// Reads a playlist and everything that it names.
pub(crate) async fn read(uri: &str) -> Result<View, reqwest::Error> {
    let client = client();
    let answer = client.get(uri).send().await?.error_for_status()?;
    let mut reader = Reader { base: Some(answer.url().clone()), ..Reader::default() };
    let text = answer.text().await?;
    let mut segments = Vec::new();
    let mut ranges = BTreeSet::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let line = reader.substituted(line);
        if let Some(tag) = line.strip_prefix("#EXT") {
            let (name, value) = tag.split_once(':').unwrap_or((tag, ""));
            reader.tag(name, value, &line, &mut ranges);
        } else if !line.starts_with('#') {
            segments.push(reader.segment(&client, &line).await?);
        }
    }
    date_backwards(&mut segments);
    Ok(View { segments, ranges })
}

/// Derives the dates of the segments before the first date.
fn date_backwards(segments: &mut [Seen]) {
    let mut next = None;
    for segment in segments.iter_mut().rev() {
        let before = |next: Duration| next - segment.duration;
        segment.date = segment.date.or(next.map(before));
        next = segment.date;
    }
}

fn time_of_day(date: &str) -> Duration {
    let (_, time) = date.split_once('T').unwrap();
    let parts = time.trim_end_matches('Z').split(':');
    let seconds = parts.fold(0.0, |sum, part| sum * 60.0 + part.parse::<f64>().unwrap());
    milliseconds(seconds)
}

fn milliseconds(seconds: f64) -> Duration {
    Duration::from_millis(format!("{:.0}", seconds * 1e3).parse().unwrap())
}

fn client() -> reqwest::Client {
    let headers = [("x-peer-id".parse().unwrap(), "viewer".parse().unwrap())];
    let client = espalier_process::http_client().default_headers(headers.into_iter().collect());
    client.build().unwrap()
}

impl Reader {
    fn substituted(&self, line: &str) -> String {
        let mut line = line.to_owned();
        for (name, value) in &self.variables {
            line = line.replace(&format!("{{${name}}}"), value);
        }
        line
    }

    fn absolute(&self, uri: &str) -> String {
        self.base.as_ref().unwrap().join(uri).unwrap().to_string()
    }

    /// Returns the line with an absolute URL.
    fn resolved(&self, line: &str) -> String {
        let Some(uri) = attribute(line, "URI") else {
            return line.to_owned();
        };
        line.replace(&format!("\"{uri}\""), &format!("\"{}\"", self.absolute(&uri)))
    }

    fn tag(&mut self, name: &str, value: &str, line: &str, ranges: &mut BTreeSet<String>) {
        match name {
            "M3U" | "-X-VERSION" | "-X-TARGETDURATION" => {}
            "-X-DEFINE" => {
                let name = attribute(line, "NAME");
                let value = attribute(line, "VALUE");
                self.variables.extend(name.zip(value));
            }
            "-X-MEDIA-SEQUENCE" => self.sequence = value.parse().unwrap(),
            "-X-DISCONTINUITY-SEQUENCE" => self.discontinuity = value.parse().unwrap(),
            "-X-DISCONTINUITY" => self.discontinuity += 1,
            "INF" => {
                let seconds: f64 = value.split(',').next().unwrap().parse().unwrap();
                self.duration = milliseconds(seconds);
            }
            "-X-PROGRAM-DATE-TIME" => self.date = Some(time_of_day(value)),
            "-X-DATERANGE" => drop(ranges.insert(self.resolved(line))),
            "-X-KEY" if value.starts_with("METHOD=NONE") => self.keys.clear(),
            "-X-KEY" => self.keys = [self.resolved(line)].into(),
            "-X-MAP" => {
                let uri = self.absolute(&attribute(line, "URI").unwrap());
                self.init = Some((uri, attribute(line, "BYTERANGE")));
            }
            "-X-BYTERANGE" => self.range = Some(value.to_owned()),
            _ => self.tags.push(self.resolved(line)),
        }
    }

    async fn segment(
        &mut self,
        client: &reqwest::Client,
        uri: &str,
    ) -> Result<Seen, reqwest::Error> {
        let uri = self.absolute(uri);
        let range = self.range.take().map(|range| {
            let (length, offset) = range.split_once('@').unwrap_or((&range, ""));
            let offset = offset.parse().unwrap_or_else(|_| self.ends[&uri]);
            let end = offset + length.parse::<u64>().unwrap();
            self.ends.insert(uri.clone(), end);
            format!("{length}@{offset}")
        });
        let init = match &self.init {
            Some((uri, range)) => Some(hash(client, uri, range.as_deref()).await?),
            None => None,
        };
        let sequence = self.sequence;
        let date = self.date;
        self.sequence += 1;
        self.date = date.map(|date| date + self.duration);
        Ok(Seen {
            sequence,
            discontinuity: self.discontinuity,
            duration: self.duration,
            date,
            keys: self.keys.clone(),
            init,
            tags: std::mem::take(&mut self.tags),
            bytes: hash(client, &uri, range.as_deref()).await?,
        })
    }
}

/// Returns the hash of a resource, or of a part of it.
async fn hash(
    client: &reqwest::Client,
    uri: &str,
    range: Option<&str>,
) -> Result<String, reqwest::Error> {
    let mut request = client.get(uri);
    if let Some((length, offset)) = range.and_then(|range| range.split_once('@')) {
        let (length, offset): (u64, u64) = (length.parse().unwrap(), offset.parse().unwrap());
        request = request.header("range", format!("bytes={offset}-{}", offset + length - 1));
    }
    let body = request.send().await?.error_for_status()?.bytes().await?;
    let hash = Sha256::digest(&body);
    Ok(hash.iter().map(|byte| format!("{byte:02x}")).collect())
}

fn attribute(line: &str, name: &str) -> Option<String> {
    let start = format!("{name}=\"");
    let at = line.find(&format!(",{start}")).map(|at| at + 1);
    let at = at.or_else(|| line.find(&format!(":{start}")).map(|at| at + 1))?;
    let value = &line[at + start.len()..];
    Some(value[..value.find('"')?].to_owned())
}
