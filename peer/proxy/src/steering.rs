//! Applies the pathway clones of content steering for the player (RFC 8216bis, section 7.2).
//!
//! A player would put a clone's host into our local URLs. So it is told to use the clone's base pathway,
//! and the proxy loads that pathway's playlists from the clone.

use espalier_media::hls::Pathway;
use serde_json::Value;
use url::Url;

/// How many clones and priorities of a manifest are used.
const MAX_PATHWAYS: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Steering {
    /// The URL of the next manifest.
    pub(crate) uri: Option<String>,
    priority: Vec<String>,
    clones: Vec<Value>,
}

impl Steering {
    /// Takes a manifest that was loaded from `base`, and returns the one for the player.
    pub(crate) fn update(&mut self, body: &[u8], base: &Url) -> Option<String> {
        let mut manifest: serde_json::Map<_, _> = serde_json::from_slice(body).ok()?;
        self.priority = serde_json::from_value(manifest.remove("PATHWAY-PRIORITY")?).ok()?;
        let clones =
            manifest.remove("PATHWAY-CLONES").and_then(|it| serde_json::from_value(it).ok());
        // Players remember the clones of earlier manifests.
        let earlier = std::mem::replace(&mut self.clones, clones.unwrap_or_default());
        let kept: Vec<_> = earlier.into_iter().filter(|it| !self.clones.contains(it)).collect();
        self.clones.extend(kept);
        self.clones.truncate(MAX_PATHWAYS);
        self.priority.truncate(MAX_PATHWAYS);
        if let Some(next) =
            manifest.remove("RELOAD-URI").and_then(|it| base.join(it.as_str()?).ok())
        {
            self.uri = Some(next.into());
        }
        let mut bases: Vec<_> = self.priority.iter().map(|id| self.lineage(id).0).collect();
        let mut seen = std::collections::BTreeSet::new();
        bases.retain(|it| seen.insert(*it));
        manifest.insert("PATHWAY-PRIORITY".to_owned(), bases.into());
        Some(Value::Object(manifest).to_string())
    }

    /// Returns the player's parameters for the steering server, with the pathway that is really in use.
    pub(crate) fn report(&self, query: &str) -> String {
        let pairs = url::form_urlencoded::parse(query.as_bytes()).map(|(name, value)| {
            let base = value.trim_matches('"');
            let used = self
                .priority
                .iter()
                .find(|id| name == "_HLS_pathway" && self.lineage(id).0 == base);
            (name, used.map_or_else(|| value.to_string(), |id| value.replace(base, id)))
        });
        url::form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
    }

    /// Returns a playlist's URLs in its pathway and in the clones of that, the preferred one first.
    pub(crate) fn urls(&self, uri: &str, pathway: &Pathway) -> Vec<String> {
        let related =
            self.priority.iter().map(|id| self.lineage(id)).filter(|it| it.0 == pathway.id);
        let cloned = related.filter_map(|(_, rules)| {
            rules
                .iter()
                .try_rfold(uri.to_owned(), |uri, rule| replaced(&uri, rule, &pathway.stable_id))
        });
        let all: Vec<_> = cloned.collect();
        if all.is_empty() { vec![uri.to_owned()] } else { all }
    }

    /// Returns the pathway from which `id` descends, and the replacements on the way there.
    fn lineage<'a>(&'a self, mut id: &'a str) -> (&'a str, Vec<&'a Value>) {
        let mut rules = Vec::new();
        while rules.len() < MAX_PATHWAYS
            && let Some(clone) = self.clones.iter().find(|it| it["ID"] == id)
        {
            rules.push(&clone["URI-REPLACEMENT"]);
            id = clone["BASE-ID"].as_str().unwrap_or_default();
        }
        (id, rules)
    }
}

fn replaced(uri: &str, rule: &Value, stable_id: &str) -> Option<String> {
    let lists = ["PER-VARIANT-URIS", "PER-RENDITION-URIS"];
    if let Some(own) = lists.iter().find_map(|it| rule[it][stable_id].as_str()) {
        return Some(own.to_owned());
    }
    let mut url = Url::parse(uri).ok()?;
    if let Some(host) = rule["HOST"].as_str() {
        url::quirks::set_host(&mut url, host).ok()?;
    }
    for (name, value) in rule["PARAMS"].as_object().into_iter().flatten() {
        let pair = format!("{name}={}", value.as_str()?);
        let others = url.query().into_iter().flat_map(|it| it.split('&'));
        let pairs: Vec<_> =
            others.filter(|it| it.split('=').next() != Some(name)).chain([&*pair]).collect();
        url.set_query(Some(&pairs.join("&")));
    }
    Some(url.into())
}
