//! A map with random 64-bit ids as keys: constant-time look-up, and iteration only in the order of
//! the ids.
//!
//! Honest peers choose random ids. For ids that an attacker chooses, the hash function's
//! multiplication spreads them, and the shells only admit peers with a token.
#![expect(
    clippy::disallowed_types,
    reason = "the hash is the same in every run, and nobody sees the map's own order"
)]

use core::hash::{BuildHasherDefault, Hash, Hasher};
use std::collections::HashMap;

/// From this many entries on, the map is split into [`PARTS`] smaller maps. Each grows by itself,
/// so an insertion rehashes at most one of them.
const LARGE: usize = 1 << 12;
const PARTS: usize = 256;

type Part<K, V> = HashMap<K, V, BuildHasherDefault<IdHasher>>;

/// A map from ids that are 64 random bits.
#[derive(Debug)]
pub(crate) struct IdMap<K, V> {
    /// One map, or [`PARTS`] maps.
    parts: Vec<Part<K, V>>,
    len: usize,
}

impl<K, V> Default for IdMap<K, V> {
    fn default() -> Self {
        Self { parts: vec![Part::default()], len: 0 }
    }
}

impl<K: Hash + Ord + Copy, V: Copy> IdMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The allocated memory in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let capacity: usize = self.parts.iter().map(HashMap::capacity).sum();
        capacity * (size_of::<(K, V)>() + 1)
    }

    /// Reserves memory for this many entries. The map must be empty.
    pub(crate) fn reserve(&mut self, entries: usize) {
        if entries > LARGE {
            self.part();
        }
        // Random ids are not spread evenly, so each part gets an eighth more.
        let each = entries / self.parts.len() * 9 / 8;
        self.parts.iter_mut().for_each(|part| part.reserve(each));
    }

    fn part(&mut self) {
        let whole = core::mem::take(&mut self.parts);
        self.parts.resize_with(PARTS, Part::default);
        for (id, value) in whole.into_iter().flatten() {
            self.part_of(id).insert(id, value);
        }
    }

    /// The index of the part that an id belongs to. It uses the middle bits of the hash, because
    /// each part itself uses the highest and lowest bits.
    fn place(&self, id: K) -> usize {
        match self.parts.len() {
            1 => 0,
            parts => {
                let mut hasher = IdHasher::default();
                id.hash(&mut hasher);
                (hasher.finish() >> 32) as usize % parts
            }
        }
    }

    fn part_of(&mut self, id: K) -> &mut Part<K, V> {
        let place = self.place(id);
        &mut self.parts[place]
    }

    pub(crate) fn get(&self, id: K) -> Option<V> {
        self.parts[self.place(id)].get(&id).copied()
    }

    pub(crate) fn contains(&self, id: K) -> bool {
        self.parts[self.place(id)].contains_key(&id)
    }

    pub(crate) fn insert(&mut self, id: K, value: V) -> Option<V> {
        if self.len == LARGE && self.parts.len() == 1 {
            self.part();
        }
        let before = self.part_of(id).insert(id, value);
        self.len += usize::from(before.is_none());
        before
    }

    pub(crate) fn remove(&mut self, id: K) -> Option<V> {
        let removed = self.part_of(id).remove(&id);
        self.len -= usize::from(removed.is_some());
        removed
    }

    /// Returns all entries in the order of their ids.
    pub(crate) fn in_order(&self) -> Vec<(K, V)> {
        let mut all: Vec<_> =
            self.parts.iter().flatten().map(|(id, value)| (*id, *value)).collect();
        all.sort_unstable_by_key(|(id, _)| *id);
        all
    }
}

/// Hashes by multiplication, and folds the 128-bit product into 64 bits.
#[derive(Debug, Default)]
pub(crate) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, word: u64) {
        const MULTIPLIER: u128 = 0x9e37_79b9_7f4a_7c15;
        let product = u128::from(self.0 ^ word) * MULTIPLIER;
        let (low, high) = (product & u128::from(u64::MAX), product >> 64);
        self.0 = u64::try_from(low ^ high).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_listed_in_order_and_can_be_removed() {
        let mut map = IdMap::default();
        for id in [5_u64, 1, 9] {
            assert_eq!(map.insert(id, id * 2), None);
        }
        assert_eq!(map.insert(5, 0), Some(10));
        assert_eq!(map.in_order(), [(1, 2), (5, 0), (9, 18)]);
        assert_eq!((map.remove(1), map.get(1), map.get(9)), (Some(2), None, Some(18)));
        assert!(map.contains(9) && map.len() == 2);
    }

    #[test]
    fn a_map_that_is_split_keeps_all_entries() {
        let mut map = IdMap::default();
        let count = 3 * LARGE as u64;
        for id in (0..count).rev() {
            assert_eq!(map.insert(id, id + 1), None);
        }
        assert_eq!(map.insert(7, 8), Some(8));
        assert_eq!((map.parts.len(), map.len()), (PARTS, 3 * LARGE));
        let ids = map.in_order().into_iter().map(|(id, _)| id);
        assert!(ids.eq(0..count));
        for id in 0..count {
            assert_eq!((map.get(id), map.remove(id)), (Some(id + 1), Some(id + 1)));
        }
        assert_eq!((map.len(), map.get(7)), (0, None));
    }
}
