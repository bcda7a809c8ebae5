//! Compares a segment with its parts.

use espalier_media::{HashedObject, ObjectHasher, ObjectKind};

/// Checks whether a sequence of bytes consists of the given parts, in order.
pub(crate) struct PartsCheck<'a> {
    left: std::slice::Iter<'a, HashedObject>,
    current: Option<(&'a HashedObject, ObjectHasher)>,
    same: bool,
}

impl<'a> PartsCheck<'a> {
    pub(crate) fn new(parts: &'a [HashedObject]) -> Self {
        let mut check = Self { left: parts.iter(), current: None, same: true };
        check.next();
        check
    }

    fn next(&mut self) {
        let next = self.left.find(|part| part.length > 0);
        self.current = next.map(|part| (part, ObjectHasher::of(ObjectKind::Part)));
    }

    /// Adds the next bytes.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && self.same {
            let Some((part, hasher)) = &mut self.current else {
                self.same = false;
                return;
            };
            let left = usize::try_from(part.length - hasher.length()).unwrap_or(usize::MAX);
            let (head, rest) = bytes.split_at(bytes.len().min(left));
            self.same = hasher.push(head).is_ok();
            bytes = rest;
            if hasher.length() == part.length
                && let Some((part, hasher)) = self.current.take()
            {
                self.same &= hasher.finish() == *part;
                self.next();
            }
        }
    }

    /// Returns whether the bytes were exactly those of all parts.
    pub(crate) fn finish(self) -> bool {
        self.same && self.current.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashed(bytes: &[u8]) -> HashedObject {
        let mut hasher = ObjectHasher::of(ObjectKind::Part);
        hasher.push(bytes).expect("short");
        hasher.finish()
    }

    #[test]
    fn a_segment_is_its_parts_one_after_the_other() {
        let (one, other) = (vec![1; 40_000], vec![2; 70_000]);
        let parts = [hashed(&one), hashed(&[]), hashed(&other)];
        let is_same = |bytes: &[u8]| {
            let mut check = PartsCheck::new(&parts);
            bytes.chunks(9_000).for_each(|piece| check.push(piece));
            check.finish()
        };
        let whole = [one.as_slice(), other.as_slice()].concat();
        assert!(is_same(&whole));
        assert!(!is_same(&whole[1..]), "another beginning");
        assert!(!is_same(&whole[..100_000]), "too short");
        assert!(!is_same(&[&whole[..], &[2]].concat()), "too long");
        assert!(!is_same(&[other, one].concat()), "another order");
    }
}
