//! Measures players that send events of CMCD version 2 (CTA-5004), one on each line.
//!
//! Times and stalls follow from the play state `sta` and the timestamps. CMCD has no sizes, so the
//! bytes are the time played at the bitrate `br`. An event that is older than the last one of its
//! session is ignored, so a player may repeat a request.

use std::collections::HashMap;

use espalier_proto::v1::{Measurement, PlaybackTotals};
use sfv::{BareItem, Dictionary, ListEntry, Parser};
use twox_hash::XxHash3_64;

use crate::recorder::Recorder;
use crate::times::MINUTE;
use crate::viewer::Viewer;

/// A session without events for this long has ended.
const SILENCE: i64 = 3 * MINUTE;
const MAX_SESSIONS: usize = 200_000;

/// Why a request was not recorded.
#[derive(Debug, thiserror::Error)]
pub enum CmcdError {
    /// A line is no dictionary.
    #[error("line {0} is not CMCD: {1}")]
    Syntax(usize, sfv::Error),
    /// A line lacks a key.
    #[error("line {0} has no `{1}`: let the player send events with the keys sid, ts and sta")]
    Missing(usize, &'static str),
    /// There are too many sessions.
    #[error("the node follows {MAX_SESSIONS} sessions of CMCD, which is its limit")]
    Full,
}

/// The keys of an event that are used.
#[derive(Debug)]
struct Event {
    session: u64,
    time: u64,
    state: Option<char>,
    bitrate_kbps: Option<u64>,
    download_kbps: Option<u64>,
    latency_ms: Option<u64>,
    first_frame_ms: Option<u64>,
}

#[derive(Debug)]
struct Session {
    viewer: Viewer,
    measured: Measurement,
    totals: PlaybackTotals,
    /// The time of the last event: on the player's clock, and on the node's.
    time: u64,
    heard: i64,
    state: char,
    has_played: bool,
    starting_ms: u64,
}

/// The sessions whose events arrive at this node.
#[derive(Debug, Default)]
pub struct CmcdSessions(HashMap<(String, u64), Session>);

impl CmcdSessions {
    /// Handles the body of a request. `viewer` lacks its id.
    ///
    /// # Errors
    /// If a line is wrong, nothing is recorded.
    pub fn add(
        &mut self,
        body: &str,
        viewer: &Viewer,
        recorder: &Recorder,
        now: i64,
    ) -> Result<(), CmcdError> {
        let lines = (1..).zip(body.lines()).filter(|(_, line)| !line.trim().is_empty());
        let events: Vec<Event> =
            lines.map(|(number, line)| parse(number, line)).collect::<Result<_, _>>()?;
        for event in &events {
            let key = (viewer.channel.clone(), event.session);
            if self.0.len() >= MAX_SESSIONS && !self.0.contains_key(&key) {
                return Err(CmcdError::Full);
            }
            let session = self.0.entry(key).or_insert_with(|| Session::new(viewer, event));
            session.add(event, now);
            let before = session.measured.before.unwrap_or_default();
            // Timers are not exact, and a row should not take another interval for that.
            if session.totals.age_ms - before.age_ms >= MINUTE as u64 - 1000 {
                session.record(recorder, now, false);
            }
        }
        Ok(())
    }

    /// Ends the sessions that have been silent. If the node stops, records what it has of all others
    /// too. They continue at another node, so they get no row in `sessions` here.
    pub fn expire(&mut self, recorder: &Recorder, now: i64, is_stopping: bool) {
        self.0.retain(|_, session| {
            let is_silent = now - session.heard >= SILENCE;
            if is_silent || is_stopping {
                session.record(recorder, now, is_silent);
            }
            !is_silent
        });
    }
}

impl Session {
    fn new(viewer: &Viewer, first: &Event) -> Self {
        // A player that already plays has begun at another node, or before this node started.
        let resumed =
            first.first_frame_ms.is_none() && matches!(first.state, Some('p' | 'r' | 'k' | 'a'));
        Self {
            viewer: Viewer { id: first.session, resumed, ..viewer.clone() },
            measured: Measurement { estimated: true, ..Measurement::default() },
            totals: PlaybackTotals::default(),
            time: first.time,
            heard: 0,
            state: 'd',
            has_played: resumed,
            starting_ms: 0,
        }
    }

    fn add(&mut self, event: &Event, now: i64) {
        let Some(elapsed) = event.time.checked_sub(self.time) else {
            return;
        };
        let (elapsed, totals) = (elapsed.min(SILENCE as u64), &mut self.totals);
        totals.age_ms += elapsed;
        match (self.state, self.has_played) {
            ('p', _) => {
                totals.watched_ms += elapsed;
                totals.bytes_from_cdn = totals
                    .bytes_from_cdn
                    .saturating_add(elapsed * self.measured.bitrate_bps / 8000);
            }
            ('r', true) => totals.stall_ms += elapsed,
            ('s' | 'r', false) => self.starting_ms += elapsed,
            _ => {}
        }
        let state = event.state.unwrap_or(self.state);
        totals.stalls += u64::from(state == 'r' && self.state != 'r' && self.has_played);
        if state == 'p' && !self.has_played {
            (self.has_played, totals.first_frame_ms) = (true, self.starting_ms);
        }
        totals.first_frame_ms = event.first_frame_ms.unwrap_or(totals.first_frame_ms);
        (self.state, self.time, self.heard) = (state, event.time, now);
        let measured = &mut self.measured;
        if let Some(kbps) = event.bitrate_kbps {
            (measured.bitrate_bps, measured.rendition) = (kbps * 1000, format!("{kbps} kbit/s"));
        }
        measured.download_bps = event.download_kbps.map_or(measured.download_bps, |it| it * 1000);
        measured.latency_ms =
            event.latency_ms.and_then(|it| it.try_into().ok()).unwrap_or(measured.latency_ms);
    }

    fn record(&mut self, recorder: &Recorder, now: i64, last: bool) {
        self.measured.after = Some(self.totals);
        self.measured.ago_ms = u32::try_from(now - self.heard).unwrap_or(0);
        self.measured.last = last;
        recorder.measured(&self.viewer, &self.measured, now, None);
        self.measured.before = Some(self.totals);
    }
}

fn parse(number: usize, line: &str) -> Result<Event, CmcdError> {
    let keys: Dictionary =
        Parser::new(line.trim()).parse().map_err(|it| CmcdError::Syntax(number, it))?;
    let first = |key: &str| items(&keys, key).first().copied();
    let integer = |item: &BareItem| u64::try_from(i64::from(item.as_integer()?)).ok();
    let rates =
        |key: &str| items(&keys, key).into_iter().filter_map(integer).map(|it| it.min(10_000_000));
    let session =
        first("sid").and_then(BareItem::as_string).ok_or(CmcdError::Missing(number, "sid"))?;
    let is_audio = first("ot").and_then(BareItem::as_token).is_some_and(|it| it.as_str() == "a");
    Ok(Event {
        session: XxHash3_64::oneshot(session.as_str().as_bytes()),
        time: first("ts").and_then(integer).ok_or(CmcdError::Missing(number, "ts"))?,
        state: first("sta").and_then(BareItem::as_token).and_then(|it| it.as_str().chars().next()),
        // A list has a value for the video and one for the audio.
        bitrate_kbps: Some(rates("br").take(8).sum()).filter(|it| *it > 0 && !is_audio),
        download_kbps: rates("mtp").max(),
        latency_ms: first("ltc").and_then(integer),
        first_frame_ms: first("msd").and_then(integer),
    })
}

/// Returns the value of a key, or the values in its list.
fn items<'a>(keys: &'a Dictionary, key: &str) -> Vec<&'a BareItem> {
    match keys.get(key) {
        Some(ListEntry::Item(item)) => vec![&item.bare_item],
        Some(ListEntry::InnerList(list)) => list.items.iter().map(|it| &it.bare_item).collect(),
        None => Vec::new(),
    }
}
