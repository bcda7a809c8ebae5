//! Which statements about a track a child still lacks.
//!
//! All subscriptions of a child to stripes of the same track share one cursor, so that each
//! statement is sent once. The descriptors that this peer had when the subscription began are sent
//! first, in the order of their keys. They may be many, so they go through the pacer like chunks.
//! All later statements are in the track's log, and are sent as soon as they arrive.

use espalier_media::{ObjectKey, SignedStatement, TrackIndex};

use crate::log::StatementLog;
use crate::ring::Ring;

/// A child's position in the statements about a track.
#[derive(Debug)]
pub(crate) struct StatementCursor {
    pub(crate) track: TrackIndex,
    /// The first object whose descriptor the child needs; `None` while no subscription has a start.
    from: Option<ObjectKey>,
    /// The earlier descriptors that are still to be sent: the next key and the last one.
    earlier: Option<(ObjectKey, ObjectKey)>,
    /// The serial number of the next statement in the track's log.
    next: u64,
}

impl StatementCursor {
    /// Creates a cursor at the end of a track's log. Until [`Self::start`], the child gets only
    /// headers.
    pub(crate) fn new(track: TrackIndex, log_end: u64) -> Self {
        Self { track, from: None, earlier: None, next: log_end }
    }

    /// Returns whether the child gets all descriptors from this object on.
    pub(crate) fn covers(&self, object: &ObjectKey) -> bool {
        self.from.is_some_and(|from| from <= *object)
    }

    /// Starts with the descriptor of an object. That of `init`, an older init section, precedes it.
    pub(crate) fn start(&mut self, from: ObjectKey, init: Option<ObjectKey>, ring: &Ring) {
        let last = ring.of_track(self.track).next_back();
        self.from = Some(from);
        self.earlier = last.map(|(last, _)| (init.unwrap_or(from), *last));
    }

    /// Returns the next of the earlier descriptors.
    pub(crate) fn earlier<'a>(&self, ring: &'a Ring) -> Option<(ObjectKey, &'a SignedStatement)> {
        let (next, last) = self.earlier?;
        let (key, object) = ring.at_or_after(&next)?;
        (*key <= last).then(|| (*key, object.statement()))
    }

    /// Records that the earlier descriptor of this object was sent.
    pub(crate) fn sent_earlier(&mut self, object: &ObjectKey, ring: &Ring) {
        // An init section may precede the start.
        let following = ring.after(object).map(|(next, _)| (*next).max(self.from.unwrap_or(*next)));
        self.earlier = following.zip(self.earlier.map(|(_, last)| last));
    }

    /// Returns the next statement of the log that the child needs, and its successor's serial
    /// number. Skips descriptors of objects before the start: they are of no use to the child.
    pub(crate) fn later<'a>(
        &mut self,
        log: &'a StatementLog,
    ) -> Option<(&'a SignedStatement, u64)> {
        while let Some((statement, next)) = log.at(self.next) {
            let about = statement.statement().as_object();
            if about.is_none_or(|descriptor| self.covers(&descriptor.key)) {
                return Some((statement, next));
            }
            self.next = next;
        }
        None
    }

    /// Records that the log's statements before this serial number were sent.
    pub(crate) fn sent_later(&mut self, next: u64) {
        self.next = next;
    }
}
