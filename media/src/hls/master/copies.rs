//! Finds the media playlists that are the same stream at another CDN.
//!
//! With content steering (RFC 8216bis, section 7), a master playlist lists each variant once for
//! each pathway (`PATHWAY-ID`). The rendition groups of the pathways may have different names. An
//! older form lists the same tag again, followed by the address at another host. There too, each host
//! may have its own groups.
//!
//! Invariant: two variants of one pathway are never the same stream, unless their tags are equal
//! except for the names of groups that have the same renditions.

use std::collections::BTreeMap;

use crate::hls::line::Tag;

/// The attributes that are equal in all copies of a variant. Players compare them too.
const VARIANT: &[&str] =
    &["BANDWIDTH", "RESOLUTION", "FRAME-RATE", "CODECS", "VIDEO-RANGE", "HDCP-LEVEL"];
/// The attributes that are equal in all copies of a rendition.
const RENDITION: &[&str] =
    &["TYPE", "NAME", "LANGUAGE", "ASSOC-LANGUAGE", "CHARACTERISTICS", "CHANNELS", "FORCED"];
/// The attributes with which a variant names its rendition groups.
const GROUPS: [&str; 3] = ["AUDIO", "VIDEO", "SUBTITLES"];

/// The variants and renditions of a master playlist that have a media playlist.
#[derive(Default)]
pub(super) struct Copies {
    variants: Vec<Variant>,
    renditions: Vec<Rendition>,
}

struct Variant {
    track: usize,
    uri: String,
    /// The tag without the names of its groups.
    line: String,
    /// The pathways on which the variant is known.
    pathways: Vec<String>,
    traits: String,
    groups: [String; 3],
}

struct Rendition {
    track: usize,
    uri: String,
    line: String,
    group: String,
    traits: String,
}

/// Which tracks and groups are copies of others.
#[derive(Default)]
pub(super) struct Originals {
    /// The original of each track that is a copy, both by their index.
    pub(super) tracks: BTreeMap<usize, usize>,
    /// The original of each rendition group that is a copy, both by their name.
    pub(super) groups: BTreeMap<String, String>,
}

impl Copies {
    pub(super) fn variant(&mut self, tag: &Tag<'_>, uri: &str, track: usize) {
        let attributes = tag.attributes();
        let value = |name| attributes.get(name).unwrap_or_default().to_owned();
        self.variants.push(Variant {
            track,
            uri: uri.to_owned(),
            line: attributes.without(tag, &GROUPS),
            // The default of the specification.
            pathways: vec![attributes.get("PATHWAY-ID").unwrap_or(".").to_owned()],
            traits: attributes.traits(VARIANT),
            groups: GROUPS.map(value),
        });
    }

    pub(super) fn rendition(&mut self, tag: &Tag<'_>, uri: &str, track: usize) {
        let attributes = tag.attributes();
        self.renditions.push(Rendition {
            track,
            uri: uri.to_owned(),
            line: attributes.without(tag, &["URI"]),
            group: attributes.get("GROUP-ID").unwrap_or_default().to_owned(),
            traits: attributes.traits(RENDITION),
        });
    }

    /// Finds the original of each copy: the one that is listed first.
    pub(super) fn originals(self) -> Originals {
        let mut originals = Originals::default();
        let mut variants: Vec<Variant> = Vec::new();
        for variant in self.variants {
            let original = variants.iter_mut().find(|known| {
                let is_new = !known.pathways.contains(&variant.pathways[0]);
                is_new && known.traits == variant.traits || variant.repeats(known, &self.renditions)
            });
            let Some(original) = original else {
                variants.push(variant);
                continue;
            };
            original.pathways.extend(variant.pathways);
            originals.add(variant.track, original.track);
            for (copy, group) in variant.groups.into_iter().zip(&original.groups) {
                if copy != *group && !copy.is_empty() && !group.is_empty() {
                    originals.groups.insert(copy, group.clone());
                }
            }
        }
        let is_original = |it: &Rendition| !originals.groups.contains_key(&it.group);
        let (known, copies): (Vec<_>, Vec<_>) = self.renditions.into_iter().partition(is_original);
        for (at, copy) in known.iter().enumerate() {
            let same = |it: &&Rendition| it.line == copy.line && is_elsewhere(&it.uri, &copy.uri);
            if let Some(original) = known[..at].iter().find(same) {
                originals.add(copy.track, original.track);
            }
        }
        for copy in copies {
            let group = &originals.groups[&copy.group];
            let same = |it: &&Rendition| it.group == *group && it.traits == copy.traits;
            if let Some(original) = known.iter().find(same) {
                originals.add(copy.track, original.track);
            }
        }
        originals
    }
}

impl Variant {
    /// Returns whether this is the other variant at another host, with the same renditions.
    fn repeats(&self, other: &Self, renditions: &[Rendition]) -> bool {
        let mut groups = self.groups.iter().zip(&other.groups);
        self.line == other.line
            && is_elsewhere(&self.uri, &other.uri)
            && groups.all(|(one, other)| one == other || are_copies(one, other, renditions))
    }
}

/// Returns whether two groups have the same renditions at different hosts.
fn are_copies(one: &str, other: &str, renditions: &[Rendition]) -> bool {
    let members = |group: &str| renditions.iter().filter(|it| it.group == group).collect();
    let (one, other): (Vec<_>, Vec<_>) = (members(one), members(other));
    let has_copy = |it: &&Rendition| {
        other.iter().any(|copy| it.traits == copy.traits && is_elsewhere(&it.uri, &copy.uri))
    };
    !one.is_empty() && one.len() == other.len() && one.iter().all(has_copy)
}

impl Originals {
    fn add(&mut self, copy: usize, original: usize) {
        let original = self.tracks.get(&original).copied().unwrap_or(original);
        // A playlist that is listed several times may already be an original itself.
        if copy != original && !self.tracks.values().any(|known| *known == copy) {
            self.tracks.entry(copy).or_insert(original);
        }
    }
}

/// Returns whether two addresses have the same file name at different hosts.
fn is_elsewhere(one: &str, other: &str) -> bool {
    let parts = |uri: &str| {
        let path = uri.split(['?', '#']).next().unwrap_or_default().to_owned();
        let host = path.split('/').nth(2).unwrap_or_default().to_owned();
        let name = path.rsplit('/').next().unwrap_or_default().to_owned();
        (host, name)
    };
    let ((host, name), (other_host, other_name)) = (parts(one), parts(other));
    host != other_host && name == other_name
}
