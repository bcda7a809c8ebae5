//! Decides whether a player's request means a signed object: by its URL, its date and evidence from its
//! bytes, never by a sequence number. Browsers have the same rules, and both run
//! `proto/vectors/matcher.json`.
//!
//! A request with the signer's URL and no credentials means that object. Any other viewer must first get
//! the signed bytes from its own CDN, which also shows how its URLs differ. That evidence holds until
//! the next discontinuity, so ads are never sampled. At a CDN without ranges, a parameter for the session is
//! ignored once the audience has shown that everybody gets the same bytes.
//!
//! Other bytes before that proof may be a watermark, an ad or a regional programme. They raise a [`Doubt`],
//! which ends when the evidence changes.
//!
//! Behind live, they may also mean that the recording was replaced. They then *refute* the signed version: the
//! viewer needs equal bytes and samples even for the signer's URLs, until the signer begins a new epoch.
//!
//! Each kind of track needs its own matcher: equal audio says nothing about the video.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use espalier_media::{ByteRange, Descriptor, ObjectKey, ObjectKind};

use crate::urls::{Difference, Field, Urls, by_analogy, server};

/// How many equal segments a viewer with credentials needs. A/B watermarks agree in every second one.
const PROOFS: u32 = 6;
/// So many are enough for a viewer that samples each segment, once the audience has shown that there is no mark.
const VOUCHED_PROOFS: u32 = 2;
/// Each strike of a doubt asks for as many more, up to so many strikes.
const MAX_STRIKES: u32 = 4;
/// The signer may read nothing while a viewer stays out of the tree, so the viewer tries again after a pause of
/// so many requests. It doubles with each try.
const FIRST_PAUSE: u32 = 4;
/// The longest such pause. Each strike after the first adds one.
const LONGEST_PAUSE: u32 = 64;
/// The viewer reports a doubt for at least so many requests, so that the finding outlasts a try.
const REPORTED: u32 = 30;
/// For how many tracks the evidence is kept. A second player may show a preview.
const MAX_PAIRS: usize = 2;
/// How many responses are kept until their objects are signed.
const MAX_EVIDENCE: usize = 8;
/// How many bytes they may have beside the newest.
const MAX_EVIDENCE_BYTES: usize = 24 << 20;
/// Dates within this time are equal.
const EQUAL_DATES_MS: u64 = 1_000;
/// Up to this time, they may have drifted.
const DRIFTED_DATES_MS: u64 = 10_000;
/// How many of the newest objects show how a track's names change.
const EXAMPLES: usize = 4;
/// A player follows the live edge if it has had one of so many newest segments.
const FOLLOWED: u64 = 3;

/// The segments or the parts of a track, in order.
type Objects = [Arc<Descriptor>];

#[derive(Debug, Clone)]
pub(crate) struct Requested {
    pub(crate) url: String,
    pub(crate) range: Option<ByteRange>,
    /// Whether cookies or headers tell the CDN who the viewer is.
    pub(crate) has_credentials: bool,
    pub(crate) date_ms: Option<i64>,
    pub(crate) discontinuity: u64,
}

/// A whole response from the viewer's CDN.
#[derive(Debug)]
pub(crate) struct Evidence {
    pub(crate) request: Requested,
    pub(crate) is_redirected: bool,
    pub(crate) body: Bytes,
}

#[derive(Debug)]
pub(crate) enum Verdict {
    Serve(Arc<Descriptor>),
    /// Serve the object if a sample from the viewer's URL agrees.
    Sample(Arc<Descriptor>),
    /// The request is for an object that follows this one.
    Wait(Arc<Descriptor>),
    /// It is for one that is older than the known ones.
    Past,
    /// It goes to the CDN, even if an object has its name.
    Cdn(Option<ObjectKey>),
}

/// The latest request that had the bytes of an object.
#[derive(Debug)]
struct Pair {
    request: Requested,
    object: Arc<Descriptor>,
    /// The viewer's value in each field that differs, or `None` if it may be anything.
    fields: BTreeMap<Field, Option<String>>,
    is_redirected: bool,
}

impl Pair {
    /// Returns whether the CDN can tell from a request who the viewer is.
    fn is_personal(&self, request: &Requested) -> bool {
        request.has_credentials || self.fields.keys().any(|field| *field != Field::Host)
    }

    /// Returns whether the URLs differ only in a session. A token may select a regional programme at any time.
    fn has_only_sessions(&self) -> bool {
        self.fields.keys().all(
            |field| matches!(field, Field::Parameter(name) if name.to_lowercase().contains("session")),
        )
    }
}

/// The viewer has got bytes of its own under the channel's names, before it had proved that it gets the same.
#[derive(Debug)]
struct Doubt {
    /// The last such request.
    request: Requested,
    /// How often such bytes have begun. An A/B watermark keeps coming back, but an ad comes once.
    strikes: u32,
    pause: u32,
    /// The number of requests since. It is the largest number if the doubt only asks for more proofs.
    age: u32,
}

impl Doubt {
    /// Returns for how many requests the viewer stays out of the tree.
    fn absence(&self) -> u32 {
        if self.strikes > 1 { LONGEST_PAUSE.saturating_mul(self.strikes - 1) } else { self.pause }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Matcher {
    urls: Urls,
    doubt: Option<Doubt>,
    /// Set if the CDN ignores `Range`, so that no samples can be taken.
    pub(crate) lacks_ranges: bool,
    /// Set while the player is behind live, or in a recording.
    pub(crate) is_shifted: bool,
    /// An object there for which the viewer's CDN has other bytes.
    refuted: Option<ObjectKey>,
    /// The latest one is last.
    pairs: Vec<Pair>,
    proofs: u32,
    was_proven: bool,
    /// Whether the audience has shown that the stream is unmarked, and whether the viewer relies on that.
    is_unmarked: bool,
    is_vouched: bool,
    evidence: Vec<Evidence>,
    /// How many of these responses came before the latest proof.
    outdated: usize,
    /// The newest object that the player has requested.
    last: Option<ObjectKey>,
}

impl Matcher {
    /// Returns whether the viewer gets bytes of its own under the channel's names.
    pub(crate) fn is_marked(&self) -> bool {
        self.doubt.as_ref().is_some_and(|doubt| doubt.age < doubt.absence().max(REPORTED))
    }

    /// Returns whether it leaves the tree for that reason, until its next try.
    pub(crate) fn stays_out(&self) -> bool {
        self.doubt.as_ref().is_some_and(|doubt| doubt.age < doubt.absence())
    }

    /// Returns whether the viewer gets the signed bytes, but cannot share them for want of samples.
    pub(crate) fn cannot_sample(&self) -> bool {
        let needs_samples = |pair: &Pair| !pair.fields.is_empty() && !self.ignores_session(pair);
        self.lacks_ranges && self.pairs.last().is_some_and(needs_samples)
    }

    fn ignores_session(&self, pair: &Pair) -> bool {
        self.lacks_ranges && self.is_vouched && !pair.is_redirected && pair.has_only_sessions()
    }

    /// Returns how many segments in a row were equal although the CDN knows who the viewer is.
    pub(crate) fn equal_segments(&self) -> u32 {
        let is_known = self.pairs.last().is_some_and(|pair| pair.is_personal(&pair.request));
        if is_known && self.doubt.is_none() { self.proofs } else { 0 }
    }

    /// Sets what the audience has shown. A viewer that already relies on it goes on sampling. Otherwise one
    /// ad would send a whole audience back to the CDN.
    pub(crate) fn vouch(&mut self, is_unmarked: bool) {
        self.is_unmarked = is_unmarked;
        self.is_vouched |= is_unmarked && self.equal_segments() >= VOUCHED_PROOFS;
    }

    /// Sets the policy's `viewer_address_parts`. Evidence about other parts is outdated.
    pub(crate) fn ignore(&mut self, expressions: &[String]) {
        let before = std::mem::replace(&mut self.urls, Urls::ignoring(expressions));
        self.pairs.retain(|_| before.ignores_the_same(&self.urls));
    }

    /// Learns from each request, also from one that the tree has no use for, whether a doubt is outdated.
    pub(crate) fn requested(&mut self, request: &Requested) {
        let is_over = |doubt: &mut Doubt| {
            doubt.strikes == 1 && doubt.request.discontinuity != request.discontinuity
        };
        self.doubt.take_if(is_over);
        if let Some(Doubt { request: Requested { url, .. }, strikes, age, .. }) = &mut self.doubt {
            let is_alike = *strikes > 1 || by_analogy(&request.url, url, url).is_some();
            *age = if is_alike { age.saturating_add(1) } else { u32::MAX };
        }
    }

    pub(crate) fn decide(&mut self, request: &Requested, track: &Objects) -> Verdict {
        let objects = current(track);
        if self.stays_out() {
            return Verdict::Cdn(None);
        }
        let Some(object) = self.find(request, objects, false) else {
            return self.place(request, objects);
        };
        let key = object.key;
        let is_past = self
            .last
            .is_some_and(|it| it.track == key.track && it.sequence != key.sequence && it > key);
        if !is_past {
            self.last = Some(key);
        }
        let is_exact = self.urls.differences(&request.url, &object.uri).is_empty();
        self.refuted.take_if(|refuted| refuted.track == key.track && refuted.epoch != key.epoch);
        let is_refuted = self.is_shifted && self.refuted.is_some();
        let is_plain = is_exact && !request.has_credentials && !is_refuted;
        let pair = self.pair_for(request, &object).or(self.pairs.last());
        let is_redirected = pair.is_some_and(|pair| pair.is_redirected);
        let can_sample = !self.lacks_ranges && !is_redirected;
        // Two more requests for each part would cost more than they save.
        let needs_no_sample = is_exact && (is_plain || !can_sample || key.track.is_parts())
            || pair.is_some_and(|pair| self.ignores_session(pair));
        if object.is_unread || !(is_plain || self.is_proven(request, &object)) {
            Verdict::Cdn(Some(key))
        } else if needs_no_sample && !is_refuted && is_certain(request, &object, objects, is_past) {
            Verdict::Serve(object)
        } else if can_sample {
            Verdict::Sample(object)
        } else {
            Verdict::Cdn(Some(key))
        }
    }

    /// Returns whether segments were equal, but not enough of them yet.
    pub(crate) fn is_proving(&self) -> bool {
        self.pairs.last().is_some_and(|pair| !self.is_proven(&pair.request, &pair.object))
    }

    /// Keeps a response for [`Self::weigh`].
    pub(crate) fn observe(&mut self, evidence: Evidence) {
        while self.evidence.len() >= MAX_EVIDENCE
            || self.evidence.iter().map(|it| it.body.len()).sum::<usize>() > MAX_EVIDENCE_BYTES
        {
            self.evidence.remove(0);
            self.outdated = self.outdated.saturating_sub(1);
        }
        self.evidence.push(evidence);
    }

    /// Compares the responses with what is signed by now. `equal` selects the objects that have a body's
    /// bytes. Returns whether there was one.
    pub(crate) fn weigh(
        &mut self,
        track: &Objects,
        equal: impl Fn(&Bytes, &Objects) -> Vec<Arc<Descriptor>>,
    ) -> bool {
        let (objects, mut has_proved) = (current(track), false);
        let outdated = std::mem::take(&mut self.outdated);
        for (position, evidence) in std::mem::take(&mut self.evidence).into_iter().enumerate() {
            let is_outdated = position < outdated;
            match &equal(&evidence.body, objects)[..] {
                [object] => {
                    self.prove(evidence, Arc::clone(object));
                    self.outdated = self.evidence.len();
                    has_proved = true;
                }
                [] if !self.contradicts(&evidence.request, objects, is_outdated) => {
                    self.outdated += usize::from(is_outdated);
                    self.evidence.push(evidence);
                }
                // Silence has the same bytes in many segments, which proves nothing.
                _ => {}
            }
        }
        has_proved
    }

    /// Records whether a sample agreed with its object.
    pub(crate) fn sampled(&mut self, request: Requested, object: Arc<Descriptor>, is_equal: bool) {
        let pair =
            self.pairs.extract_if(.., |pair| pair.object.key.track == object.key.track).last();
        self.pairs.extend(pair.map(|pair| Pair { request, object, ..pair }));
        self.pairs.retain(|_| is_equal);
    }

    /// Returns the URL at which the player would request an object, if the evidence shows it.
    pub(crate) fn own_url(&self, uri: &str) -> Option<String> {
        let pair = self.pairs.last().filter(|pair| !pair.is_redirected)?;
        by_analogy(uri, &pair.object.uri, &pair.request.url)
    }

    /// Returns the last URL that had signed bytes without a redirect.
    pub(crate) fn proven_url(&self) -> Option<&str> {
        self.pairs.last().filter(|pair| !pair.is_redirected).map(|pair| pair.request.url.as_str())
    }

    /// Returns the pair, unless a discontinuity or a change of rendition lies in between.
    fn pair_for(&self, request: &Requested, object: &Descriptor) -> Option<&Pair> {
        let run = |it: &Descriptor| (it.key.track, it.key.epoch, it.discontinuity_sequence);
        let pair = self.pairs.iter().find(|pair| run(&pair.object) == run(object));
        pair.filter(|it| it.request.discontinuity == request.discontinuity)
    }

    /// Returns the differences between the two URLs that the evidence does not explain.
    fn unexplained(&self, request: &Requested, object: &Descriptor) -> Vec<Difference> {
        let mut all = self.urls.differences(&request.url, &object.uri);
        if let Some(Pair { fields, .. }) = self.pair_for(request, object) {
            let is_other =
                |value: &Option<String>, own| value.as_ref().is_some_and(|it| *it != own);
            all.retain(|it| {
                fields.get(&it.field).is_none_or(|value| is_other(value, it.own.clone()))
            });
        }
        all
    }

    /// Returns the object with the request's name. Only the date can choose among several.
    fn find(
        &self,
        request: &Requested,
        objects: &Objects,
        ignores_query: bool,
    ) -> Option<Arc<Descriptor>> {
        let is_ignored = |it: &Difference| ignores_query && matches!(it.field, Field::Parameter(_));
        let ranged = objects.iter().filter(|it| it.byte_range == request.range);
        let named: Vec<_> =
            ranged.filter(|it| self.unexplained(request, it).iter().all(is_ignored)).collect();
        let is_unique = named.len() == 1;
        named.into_iter().find(|it| is_unique || is_same_date(request, it)).cloned()
    }

    /// Places a request without an object before or after the newest one.
    fn place(&self, request: &Requested, objects: &Objects) -> Verdict {
        let Some(newest) = objects.last() else { return Verdict::Cdn(None) };
        let order = self.order(request, newest, &self.changes(newest, objects));
        let is_plain =
            !request.has_credentials && self.pairs.last().is_none_or(|pair| pair.fields.is_empty());
        if order.is_lt() {
            Verdict::Past
        } else if order.is_gt()
            && !newest.is_unread
            && (is_plain || self.is_proven(request, newest))
        {
            Verdict::Wait(Arc::clone(newest))
        } else {
            Verdict::Cdn(None)
        }
    }

    /// Compares a request with the newest object. `Equal` means that nothing shows their order.
    fn order(&self, request: &Requested, newest: &Descriptor, changes: &[Difference]) -> Ordering {
        // Timestamps, hashes and signatures are new in each name, and say nothing about the order.
        let is_erratic = |field: &Field| {
            changes
                .iter()
                .any(|change| change.field.belongs_with(field) && change.order().is_none())
        };
        let (erratic, rest): (Vec<_>, Vec<_>) = self
            .unexplained(request, newest)
            .into_iter()
            .partition(|difference| is_erratic(&difference.field));
        let [own, other] =
            [request.range, newest.byte_range].map(|range| range.map_or(0, |range| range.offset));
        let numbers: Option<Vec<_>> = rest.iter().map(Difference::order).collect();
        let by_name = numbers.map(|orders| orders.first().copied().unwrap_or(own.cmp(&other)));
        if let Some(order) = by_name.filter(|order| order.is_ne()) {
            return order;
        }
        // Names without numbers are ordered by their dates, or else players request them in turn.
        let is_beside =
            rest.iter().all(|difference| matches!(difference.field, Field::Word { .. }));
        let has_no_counter = changes.iter().all(|change| is_erratic(&change.field));
        match later(request, newest) {
            Some(ms) if is_beside && !is_same_date(request, newest) => ms.cmp(&0),
            None if has_no_counter && rest.is_empty() && !erratic.is_empty() => Ordering::Greater,
            Some(_) | None => Ordering::Equal,
        }
    }

    /// Returns how the newest names differ from each other. There is nothing to learn from them unless
    /// the player follows them.
    fn changes(&self, newest: &Descriptor, objects: &Objects) -> Vec<Difference> {
        let mut had = self.pairs.iter().map(|pair| pair.object.key).chain(self.last);
        let is_followed = had.any(|key| {
            (key.track, key.epoch) == (newest.key.track, newest.key.epoch)
                && newest.key.sequence.saturating_sub(key.sequence) < FOLLOWED
        });
        if !is_followed {
            return Vec::new();
        }
        let examples = objects.iter().rev().take(EXAMPLES);
        examples
            .filter(|example| example.discontinuity_sequence == newest.discontinuity_sequence)
            .flat_map(|example| self.urls.differences(&example.uri, &newest.uri))
            .collect()
    }

    fn is_proven(&self, request: &Requested, object: &Descriptor) -> bool {
        self.pair_for(request, object).is_some_and(|pair| {
            let is_sampled =
                !(self.lacks_ranges || pair.is_redirected || object.key.track.is_parts());
            self.proofs >= self.needed_proofs()
                || self.is_vouched && is_sampled
                || !pair.is_personal(request)
        })
    }

    fn prove(
        &mut self,
        Evidence { request, is_redirected, .. }: Evidence,
        object: Arc<Descriptor>,
    ) {
        let before = self.pair_for(&request, &object);
        let mut fields = before.map(|it| it.fields.clone()).unwrap_or_default();
        for Difference { field, own, .. } in self.urls.differences(&request.url, &object.uri) {
            let is_fixed = match field {
                Field::Host => true,
                Field::Parameter(_) => false,
                Field::Folder(_) | Field::Word { .. } => {
                    fields.get(&field).is_none_or(|it| it.as_ref() == Some(&own))
                }
            };
            fields.insert(field, is_fixed.then_some(own));
        }
        if self.pairs.iter().all(|pair| pair.object.key.sequence != object.key.sequence) {
            self.proofs += 1;
        }
        // Another CDN may support ranges.
        self.lacks_ranges &=
            self.pairs.last().is_none_or(|pair| server(&pair.request.url) == server(&request.url));
        let is_proven = self.proofs >= self.needed_proofs();
        self.was_proven |= is_proven;
        self.doubt.take_if(|_| is_proven || fields.is_empty() && !request.has_credentials);
        self.pairs.retain(|pair| pair.object.key.track != object.key.track);
        self.pairs.drain(..self.pairs.len().saturating_sub(MAX_PAIRS - 1));
        self.pairs.push(Pair { request, object, fields, is_redirected });
        self.vouch(self.is_unmarked);
    }

    fn needed_proofs(&self) -> u32 {
        PROOFS * (1 + self.doubt.as_ref().map_or(0, |doubt| doubt.strikes.min(MAX_STRIKES)))
    }

    /// Handles a response that equals no object. Returns whether its object is signed.
    fn contradicts(&mut self, request: &Requested, objects: &Objects, is_outdated: bool) -> bool {
        let found = self.find(request, objects, true);
        if let Some(object) = found.as_ref().filter(|object| self.is_shifted && object.length > 0) {
            self.refuted = Some(object.key);
        }
        let Some(object) = found.filter(|it| is_certain(request, it, objects, false)) else {
            return false;
        };
        if object.length == 0 {
            return true;
        }
        let differences = self.urls.differences(&request.url, &object.uri);
        let has_own_url = differences.iter().any(|difference| difference.field != Field::Host);
        let is_suspect = !self.was_proven && (request.has_credentials || has_own_url);
        self.is_vouched = false;
        if is_outdated {
            // Equal bytes have followed, so this only asks for more of them.
            let request = request.clone();
            let doubt = Doubt { request, strikes: 1, pause: FIRST_PAUSE, age: u32::MAX };
            self.doubt = self.doubt.take().or(is_suspect.then_some(doubt));
            return true;
        }
        if is_suspect {
            self.raise_doubt(request);
        }
        self.pairs.clear();
        self.proofs = 0;
        true
    }

    fn raise_doubt(&mut self, request: &Requested) {
        let stays_out = self.stays_out();
        let (strikes, pause) = match &self.doubt {
            None => (1, FIRST_PAUSE),
            Some(doubt) if self.proofs > 0 => (doubt.strikes + 1, doubt.pause),
            Some(doubt) if stays_out => (doubt.strikes, doubt.pause),
            Some(doubt) => (doubt.strikes, doubt.pause.saturating_mul(2).min(LONGEST_PAUSE)),
        };
        self.doubt = Some(Doubt { request: request.clone(), strikes, pause, age: 0 });
    }
}

/// Returns the objects of a track's current epoch.
fn current(track: &Objects) -> &Objects {
    track.chunk_by(|one, next| one.key.epoch == next.key.epoch).next_back().unwrap_or_default()
}

/// Returns how much later the request is than a segment, in ms.
fn later(request: &Requested, object: &Descriptor) -> Option<i64> {
    let date = object.program_date_time_ms.filter(|_| object.key.kind == ObjectKind::Segment);
    Some(request.date_ms?.saturating_sub(date?))
}

fn is_same_date(request: &Requested, object: &Descriptor) -> bool {
    let most = EQUAL_DATES_MS.min(crate::whole_ms(object.duration) / 2);
    later(request, object).is_some_and(|it| it.unsigned_abs() <= most)
}

/// Returns whether the name cannot mean a newer file. Packagers use names again, in a cycle or after a
/// restart. The player then requests the name of the oldest object, or one that it has passed.
fn is_certain(request: &Requested, object: &Descriptor, objects: &Objects, is_past: bool) -> bool {
    let is_oldest = objects.first().is_some_and(|it| it.key.sequence == object.key.sequence);
    let is_far = later(request, object).is_some_and(|it| it.unsigned_abs() > DRIFTED_DATES_MS);
    let mut names = BTreeSet::new();
    is_same_date(request, object)
        || !(is_past || is_oldest || is_far)
            && objects.iter().all(|it| {
                names.insert((&it.uri, it.byte_range.map(|range| (range.offset, range.length))))
            })
}
