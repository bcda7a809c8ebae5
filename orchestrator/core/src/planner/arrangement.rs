//! Finds the shallowest shape of a small tree, with as few members as possible that get another
//! parent. Surplus roots get one, too.
//!
//! The levels are filled from the top. Each one first keeps the children of the level above. Then
//! members from further down are added, or take the places of weaker ones, until the slots of the
//! level suffice for all others on the levels that are left. In the end, members that need another
//! parent anyway get the shallowest slots that are free.
//!
//! Which member is added next decides how many move, but not how deep the tree is. So each of
//! [`ORDERS`] is tried, and the result with the fewest moves counts. It must be possible to make
//! these moves one after the other, each only once: see [`super::steps`].

use core::cmp::Reverse;

use super::steps::Moves;

/// How many pairs of members are tried to make moves possible, times the number of members.
const MAX_SWAPS: usize = 1000;

/// The index of a member's parent; `None` for a root.
pub(super) type Above = Option<usize>;

/// A member of a tree.
#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) above: Above,
    /// How many children it will be able to have.
    pub(super) capacity: u32,
    /// Whether it has to keep its parent.
    pub(super) is_fixed: bool,
}

/// What to look at first to find the next member for a level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    /// Members that can have many children.
    Strong,
    /// Members that have no place on the remaining levels, with those that bring many others along.
    Large,
    /// The same, but strong ones before those that bring others along.
    Misplaced,
    /// Members that bring many others along, even if they have a place themselves.
    Heavy,
}

const ORDERS: [Order; 4] = [Order::Strong, Order::Large, Order::Misplaced, Order::Heavy];

/// What a new shape of a tree should achieve besides being shallow.
#[derive(Debug, Clone, Copy)]
pub(super) struct Aim {
    /// The number of roots that should move below others.
    pub(super) surplus: usize,
    /// The greatest depth of a tree with fewer roots.
    pub(super) max_depth: usize,
}

/// Returns the parent of each member in the best tree that was found, or `None` if no better one was
/// found. A tree with fewer roots is better, then a shallower one. `fits` tells whether a member may
/// get this parent.
pub(super) fn shallowest(
    members: &[Member],
    aim: Aim,
    fits: &impl Fn(usize, Above) -> bool,
) -> Option<Vec<Above>> {
    let above: Vec<Above> = members.iter().map(|member| member.above).collect();
    let roots = above.iter().filter(|above| above.is_none()).count();
    let deepest = depths(&above).into_iter().max().unwrap_or(0);
    (roots.saturating_sub(aim.surplus)..=roots).find_map(|count| {
        let deepest = if count < roots { aim.max_depth + 1 } else { deepest };
        (1..deepest).find_map(|depth| {
            let drafts = [false, true].into_iter().flat_map(|lifts_roots| {
                ORDERS.into_iter().filter_map(move |order| {
                    let mut draft = Draft::new(members, fits, order);
                    draft.fill(count, depth, lifts_roots)?;
                    draft.tidy(depth);
                    draft.resolve_conflicts(depth)?;
                    Some(draft.above)
                })
            });
            drafts.min_by_key(|above| moved(members, above).count())
        })
    })
}

/// The members whose parent changes.
pub(super) fn moved<'a>(
    members: &'a [Member],
    above: &'a [Above],
) -> impl Iterator<Item = usize> + 'a {
    (0..members.len()).filter(|at| members[*at].above != above[*at])
}

/// The depth of each member; 1 for a root. In a circle, it is greater than the number of members.
pub(super) fn depths(above: &[Above]) -> Vec<usize> {
    let way = |at: usize| core::iter::successors(Some(at), |at| above[*at]);
    let most = above.len() + 1;
    (0..above.len()).map(|at| way(at).take(most).count()).collect()
}

/// A new shape of the tree that is being made.
struct Draft<'a, F> {
    members: &'a [Member],
    fits: &'a F,
    order: Order,
    above: Vec<Above>,
    /// The members without a place yet, the strongest first.
    rest: Vec<usize>,
}

impl<'a, F: Fn(usize, Above) -> bool> Draft<'a, F> {
    fn new(members: &'a [Member], fits: &'a F, order: Order) -> Self {
        let mut rest: Vec<usize> = (0..members.len()).collect();
        rest.sort_by_key(|at| Reverse(members[*at].capacity));
        Self { members, fits, order, above: vec![None; members.len()], rest }
    }

    /// Gives each member a place in a tree of this depth, with so many roots. Returns `None` if
    /// that is not possible. With `lifts_roots`, the strongest members become roots even
    /// if others suffice: sometimes only they can be reached.
    fn fill(&mut self, roots: usize, depth: usize, lifts_roots: bool) -> Option<()> {
        if !self.suffice(roots, depth) {
            return None;
        }
        let mut slots = vec![(None, roots)];
        for below in (0..depth).rev() {
            let lifts = lifts_roots && below + 1 == depth;
            let level = self.fill_level(&slots, below, lifts)?;
            slots = level.iter().map(|at| (Some(*at), self.room(*at))).collect();
        }
        self.rest.is_empty().then_some(())
    }

    fn is_fixed(&self, at: usize) -> bool {
        self.members[at].is_fixed
    }

    fn room(&self, at: usize) -> usize {
        self.members[at].capacity as usize
    }

    /// Fills a level that has so many others below it, and returns its members.
    fn fill_level(
        &mut self,
        slots: &[(Above, usize)],
        below: usize,
        lifts: bool,
    ) -> Option<Vec<usize>> {
        let mut level = Vec::new();
        let mut free = Vec::new();
        for (parent, room) in slots {
            let own = |at: &usize| self.members[*at].above == *parent;
            let mut own: Vec<usize> = self.rest.iter().copied().filter(own).collect();
            own.sort_by_key(|at| !self.is_fixed(*at));
            if own.len() > *room {
                // Some of the roots have to move below others.
                own.sort_by_cached_key(|at| self.rank_as_root(*at, below));
            }
            own.truncate(*room);
            free.extend(core::iter::repeat_n(*parent, room - own.len()));
            for at in own {
                self.place(at, *parent, &mut level);
            }
        }
        let mut lifts = lifts;
        while core::mem::take(&mut lifts) || !self.suffice(self.slots_of(&level), below) {
            let candidates = self.candidates(&level, below);
            let added = candidates.iter().find_map(|at| {
                let slot = free.iter().position(|parent| (self.fits)(*at, *parent))?;
                Some((*at, slot))
            });
            if let Some((at, slot)) = added {
                let parent = free.swap_remove(slot);
                self.place(at, parent, &mut level);
                continue;
            }
            let (at, weaker) =
                candidates.iter().find_map(|at| Some((*at, self.weaker(*at, &level)?)))?;
            let out = level.swap_remove(weaker);
            let parent = self.above[out];
            self.place(at, parent, &mut level);
            self.take_out(out);
        }
        Some(level)
    }

    /// The roots with the lowest rank remain roots.
    fn rank_as_root(&self, at: usize, below: usize) -> (bool, Reverse<usize>, Reverse<usize>) {
        let strong = Reverse(self.room(at));
        let large = Reverse(self.brings(at, below));
        match self.order {
            Order::Strong => (!self.is_fixed(at), strong, large),
            Order::Large | Order::Misplaced | Order::Heavy => (!self.is_fixed(at), large, strong),
        }
    }

    fn place(&mut self, at: usize, parent: Above, level: &mut Vec<usize>) {
        self.above[at] = parent;
        self.rest.retain(|other| *other != at);
        level.push(at);
    }

    fn take_out(&mut self, at: usize) {
        let capacity = self.members[at].capacity;
        let place = self.rest.partition_point(|other| self.members[*other].capacity >= capacity);
        self.rest.insert(place, at);
    }

    fn slots_of(&self, level: &[usize]) -> usize {
        level.iter().map(|at| self.room(*at)).sum()
    }

    /// Whether these slots are enough for the members without a place on so many levels, if the
    /// strongest come first.
    fn suffice(&self, mut slots: usize, levels: usize) -> bool {
        let mut rest = self.rest.iter();
        for _ in 0..levels {
            slots = rest.by_ref().take(slots).map(|at| self.room(*at)).sum();
        }
        rest.len() == 0
    }

    /// The members that may be added to a level, the best first.
    fn candidates(&self, level: &[usize], below: usize) -> Vec<usize> {
        let movable = |at: &usize| !self.is_fixed(*at);
        let mut found: Vec<usize> = self.rest.iter().copied().filter(movable).collect();
        found.sort_by_cached_key(|at| {
            let strong = Reverse(self.room(*at));
            let large = Reverse(self.brings(*at, below));
            let mut way = self.upwards(*at).take(below + 1);
            let has_place = way.any(|up| level.contains(&up));
            match self.order {
                Order::Strong => (strong, has_place, large, strong),
                Order::Large => (Reverse(0), has_place, large, strong),
                Order::Misplaced => (Reverse(0), has_place, strong, large),
                Order::Heavy => (Reverse(0), false, large, strong),
            }
        });
        found
    }

    fn upwards(&self, at: usize) -> impl Iterator<Item = usize> + '_ {
        core::iter::successors(Some(at), |at| self.members[*at].above)
    }

    /// How many members without a place are in the member's subtree, up to this many levels below
    /// it.
    fn brings(&self, top: usize, levels: usize) -> usize {
        let in_subtree = |at: &&usize| self.upwards(**at).take(levels + 1).any(|up| up == top);
        self.rest.iter().filter(in_subtree).count()
    }

    /// The place in the level of the weakest member whose position this one can take.
    fn weaker(&self, at: usize, level: &[usize]) -> Option<usize> {
        let weaker = (0..level.len()).filter(|place| {
            let other = level[*place];
            !self.is_fixed(other)
                && self.room(other) < self.room(at)
                && (self.fits)(at, self.above[other])
        });
        // A member cannot take the place of one above it while that one has to move below it.
        weaker.min_by_key(|place| {
            let other = level[*place];
            (self.room(other), self.upwards(at).any(|up| up == other))
        })
    }

    /// Lets members keep their parents where the tree does not get too deep, and gives the others
    /// the shallowest free slots.
    fn tidy(&mut self, depth: usize) {
        let mut moved: Vec<usize> = moved(self.members, &self.above).collect();
        let before = depths(&self.above);
        moved.sort_by_key(|at| before[*at]);
        for at in &moved {
            // A new root stays one, so that their number does not change.
            let old = self.members[*at].above.filter(|_| self.above[*at].is_some());
            let keeps = old.is_some_and(|old| {
                self.has_room(old) && !self.is_below(old, *at) && {
                    let depths = depths(&self.above);
                    depths[old] + self.height(*at) <= depth
                }
            });
            if keeps {
                self.above[*at] = old;
            }
        }
        moved.retain(|at| self.above[*at] != self.members[*at].above);
        for at in moved {
            let depths = depths(&self.above);
            let higher = (0..self.members.len()).filter(|parent| {
                depths[*parent] + 1 < depths[at]
                    && self.has_room(*parent)
                    && (self.fits)(at, Some(*parent))
            });
            if let Some(parent) = higher.min_by_key(|parent| depths[*parent]) {
                self.above[at] = Some(parent);
            }
        }
    }

    /// Makes sure that all members can reach their places. If some cannot, members swap places.
    fn resolve_conflicts(&mut self, depth: usize) -> Option<()> {
        let mut stuck = self.stuck(&self.above);
        let mut swaps = 0;
        while stuck > 0 {
            let moved: Vec<usize> = moved(self.members, &self.above).collect();
            let others = (0..self.members.len()).filter(|at| !self.is_fixed(*at));
            let pairs = others.flat_map(|other| moved.iter().map(move |one| (*one, other)));
            let better = pairs
                .filter(|(one, other)| one != other)
                .filter_map(|(one, other)| self.swapped(one, other, depth))
                .take((MAX_SWAPS / self.members.len()).saturating_sub(swaps))
                .inspect(|_| swaps += 1)
                .map(|above| (self.stuck(&above), above))
                .find(|(left, _)| *left < stuck);
            (stuck, self.above) = better?;
        }
        Some(())
    }

    fn stuck(&self, above: &[Above]) -> usize {
        let now = self.members.iter().map(|member| member.above).collect();
        let capacities: Vec<usize> = (0..self.members.len()).map(|at| self.room(at)).collect();
        Moves::between(now, above, &capacities).make_all()
    }

    /// The shape in which two members have each other's parents, if the tree is not too deep then.
    fn swapped(&self, one: usize, other: usize, depth: usize) -> Option<Vec<Above>> {
        let mut above = self.above.clone();
        above.swap(one, other);
        let fit = above[one] != self.above[one]
            && (self.fits)(one, above[one])
            && (self.fits)(other, above[other])
            && !self.is_below(one, other)
            && !self.is_below(other, one);
        (fit && depths(&above).into_iter().max() <= Some(depth)).then_some(above)
    }

    fn has_room(&self, parent: usize) -> bool {
        let children = self.above.iter().filter(|above| **above == Some(parent));
        children.count() < self.room(parent)
    }

    fn is_below(&self, at: usize, top: usize) -> bool {
        core::iter::successors(Some(at), |at| self.above[*at]).any(|up| up == top)
    }

    /// The number of levels of a member's subtree.
    fn height(&self, top: usize) -> usize {
        let depths = depths(&self.above);
        let below = (0..self.members.len()).filter(|at| self.is_below(*at, top));
        let deepest = below.map(|at| depths[at]).max().unwrap_or(0);
        deepest + 1 - depths[top]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Makes a tree whose members join one after the other. Each has the number of children that it
    /// can have, and a number that selects its parent among those with a free slot.
    fn grow(newcomers: &[(u32, usize)]) -> Vec<Member> {
        let mut members: Vec<Member> = Vec::new();
        for (capacity, choice) in newcomers {
            let children = |at: usize| members.iter().filter(move |it| it.above == Some(at));
            let open: Vec<usize> = (0..members.len())
                .filter(|at| children(*at).count() < members[*at].capacity as usize)
                .collect();
            members.push(Member {
                above: open.get(choice % open.len().max(1)).copied(),
                capacity: *capacity,
                is_fixed: choice.is_multiple_of(7),
            });
        }
        members
    }

    fn aim(surplus: usize) -> Aim {
        Aim { surplus, max_depth: 64 }
    }

    fn now(members: &[Member]) -> Vec<Above> {
        members.iter().map(|member| member.above).collect()
    }

    fn deepest(above: &[Above]) -> usize {
        depths(above).into_iter().max().unwrap_or(0)
    }

    #[test]
    fn strong_members_rise_with_few_moves() {
        for (capacities, depth, most) in [
            (vec![2; 12], 4, 5),
            (vec![2, 2, 1, 0], 3, 1),
            // The third one becomes the root.
            (vec![1, 1, 4, 0], 2, 3),
            (vec![1; 5], 5, 0),
        ] {
            let chain: Vec<Member> = capacities
                .iter()
                .enumerate()
                .map(|(at, capacity)| Member {
                    above: at.checked_sub(1),
                    capacity: *capacity,
                    is_fixed: false,
                })
                .collect();
            let above = shallowest(&chain, aim(0), &|_, _| true).unwrap_or_else(|| now(&chain));
            assert_eq!(deepest(&above), depth, "{capacities:?}: {above:?}");
            let moves = moved(&chain, &above).count();
            assert!(moves <= most, "{capacities:?}: {above:?}");
        }
    }

    #[test]
    fn a_member_rises_with_all_that_are_below_it() {
        // Members with two children each. Those that stay are below the one that has to rise.
        let above = [None, Some(0), Some(1), Some(2), Some(2), Some(3), Some(3), Some(5), Some(5)];
        let chain = above.into_iter().enumerate().map(|(at, above)| Member {
            above,
            capacity: 2,
            is_fixed: [2, 5, 6].contains(&at),
        });
        let members: Vec<Member> = chain.collect();
        let after = shallowest(&members, aim(0), &|_, _| true).unwrap();
        assert_eq!(deepest(&after), 4);
        assert_eq!(moved(&members, &after).collect::<Vec<_>>(), [3]);
    }

    proptest! {
        #[test]
        fn a_new_shape_is_better_and_can_be_reached(
            newcomers in proptest::collection::vec((0_u32..4, any::<usize>()), 1..24),
            surplus in 0_usize..4,
        ) {
            let members = grow(&newcomers);
            let before = now(&members);
            let roots = |above: &[Above]| above.iter().filter(|it| it.is_none()).count();
            let surplus = surplus.min(roots(&before) - 1);
            if let Some(after) = shallowest(&members, aim(surplus), &|_, _| true) {
                let extent = |above: &[Above]| (roots(above), deepest(above));
                prop_assert!(extent(&after) < extent(&before));
                prop_assert!(roots(&after) + surplus >= roots(&before));
                for (at, member) in members.iter().enumerate() {
                    let children = after.iter().filter(|above| **above == Some(at)).count();
                    prop_assert!(children <= member.capacity as usize);
                    prop_assert!(!member.is_fixed || after[at] == member.above);
                }
                let capacities: Vec<usize> = members.iter().map(|member| member.capacity as usize).collect();
                prop_assert_eq!(Moves::between(before, &after, &capacities).make_all(), 0);
            }
        }
    }
}
