//! Checks everything that an engine publishes to its player.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use espalier_media::{ObjectKey, Statement};
use espalier_peer_core::{Provenance, Publication};

use crate::origin::Origin;
use crate::payload::payload;

/// A player that compares all data with the origin's.
#[derive(Debug, Default)]
pub struct Player {
    /// All listed objects.
    pub listed: BTreeSet<ObjectKey>,
    /// The received chunks of incomplete objects.
    chunks: BTreeMap<ObjectKey, BTreeSet<u32>>,
    pub(crate) whole: BTreeSet<ObjectKey>,
    /// When the first verified chunk of each segment arrived.
    pub begun: BTreeMap<u64, Duration>,
    /// When each segment was complete and verified.
    pub completed: BTreeMap<u64, Duration>,
    /// The segments that the player has fetched by itself during a bypass.
    pub bypassed: BTreeSet<u64>,
    /// Whether a bypass lasts.
    pub is_bypassing: bool,
    bypassed_from: u64,
    /// The segments that the engine has given up.
    pub lost: BTreeSet<u64>,
    /// Where the bytes of each segment came from.
    pub from: BTreeMap<u64, Provenance>,
    /// The playable segments of all tracks except for the first.
    others: BTreeSet<(u32, u64)>,
}

impl Player {
    pub(crate) fn take(&mut self, publication: Publication, origin: &Origin, now: Duration) {
        match publication {
            Publication::Header(_) | Publication::Overheard(_) => {}
            Publication::Evicted { object } => {
                self.chunks.remove(&object);
                self.whole.remove(&object);
            }
            Publication::Lost { object } => {
                self.chunks.remove(&object);
                self.lost.extend(origin.numbers(&object));
            }
            Publication::Listed(statement) => match &*statement {
                Statement::Object(descriptor) => {
                    self.listed.insert(descriptor.key);
                }
                Statement::Master(_) | Statement::Track(_) => panic!("no descriptor is listed"),
            },
            Publication::Chunk { object, index, bytes } => {
                assert!(self.listed.contains(&object), "a chunk of {object}, which is not listed");
                let truth = origin.bytes(&object);
                let size = object.kind.chunk_size();
                let start = index.0 as usize * size;
                let end = truth.len().min(start + size);
                let is_shared = std::ptr::eq(&bytes[..], &payload(&object, start, end - start)[..]);
                assert!(is_shared || bytes == truth[start..end], "chunk {} of {object}", index.0);
                let again = self.whole.contains(&object);
                let new = self.chunks.entry(object).or_default().insert(index.0);
                assert!(new && !again, "chunk {} of {object} twice", index.0);
                if object.track.whole().0 == 0 {
                    for number in origin.numbers(&object) {
                        self.begun.entry(number).or_insert(now);
                    }
                }
            }
            Publication::Complete { object, at, from } => {
                assert_eq!(at, now);
                let length = origin.bytes(&object).len();
                let chunks = self.chunks.remove(&object).map_or(0, |chunks| chunks.len());
                assert!(self.whole.insert(object), "{object} complete twice");
                assert_eq!(
                    chunks,
                    length.div_ceil(object.kind.chunk_size()),
                    "{object} is not complete"
                );
                assert_eq!(from.total(), length as u64);
                let track = object.track.whole().0;
                for number in origin.numbers(&object) {
                    if track > 0 {
                        self.others.insert((track, number));
                        continue;
                    }
                    self.completed.insert(number, now);
                    self.from.insert(number, from);
                }
            }
            Publication::Bypass { active, .. } => {
                self.is_bypassing = active;
                let next = origin.next_sequence();
                if active {
                    self.bypassed_from =
                        self.listed.last().map_or(next, |segment| segment.sequence + 1);
                } else {
                    self.bypassed.extend(self.bypassed_from..next - 1);
                }
            }
        }
    }

    /// Returns whether a segment of a track other than the first is playable.
    pub fn has_other(&self, track: u32, sequence: u64) -> bool {
        self.others.contains(&(track, sequence)) || self.bypassed.contains(&sequence)
    }

    /// Returns the playable segments of the first track.
    #[must_use]
    pub fn had(&self) -> BTreeSet<u64> {
        self.completed.keys().chain(&self.bypassed).copied().collect()
    }
}
