//! Bypass: tells the player to read a track from its CDN while no statements arrive.
//!
//! A short gap, as in an outage of the viewer's connection, ends with the next descriptor. If it outlasts the
//! buffer, the player has gone on by itself, and the signer first signs what it has missed. The track then
//! starts anew when no newer descriptor has arrived for half a segment.

use crate::command::Publication;

use super::RelayEngine;

impl RelayEngine {
    pub(super) fn tend_bypass(&mut self, t: usize) {
        let now = self.now;
        if let Some((newest, _)) = self.tracks[t].resumes_at.take_if(|(_, at)| now >= *at) {
            self.set_bypass(t, false);
            // A player has fetched that segment already, and the parents first have to catch up.
            self.start_at(t, if self.player.is_present { newest.behind() } else { newest });
            let stripes = self.tracks[t].stripes.iter_mut();
            stripes.filter_map(|it| it.subscribed.as_mut()).for_each(|it| it.since = now);
        }
        let track = &self.tracks[t];
        let late = track.due().is_some_and(|due| now >= due + track.grace());
        // If the player gets the segments in parts, nobody plays them whole.
        let is_played = |index| self.parts_of(index).is_none();
        let known = track.header.is_some() && track.index.is_some_and(is_played);
        let waited = now >= track.since + track.grace() * 2;
        let never = track.rhythm.due().is_none() && waited;
        if !track.bypass && known && (late || never) {
            self.set_bypass(t, true);
        }
        let track = &mut self.tracks[t];
        if track.bypass && track.playout.latency(now) < track.margin() {
            track.playout.stop();
        }
    }

    pub(super) fn set_bypass(&mut self, t: usize, active: bool) {
        self.tracks[t].bypass = active;
        self.publish(Publication::Bypass { track: self.tracks[t].name.clone(), active });
    }
}
