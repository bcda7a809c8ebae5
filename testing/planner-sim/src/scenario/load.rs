//! Reads scenarios and rejects invalid ones.

use std::path::Path;

use espalier_orchestrator_core::TrackIndex;
use espalier_orchestrator_core::standalone::TreeId;

use super::{Group, Scenario};

macro_rules! built_in {
    ($($name:literal)*) => {
        [$(($name, include_str!(concat!("../../scenarios/", $name, ".toml")))),*]
    };
}

/// The built-in scenarios by name.
const BUILT_IN: [(&str, &str); 19] = built_in![
    "steady" "premiere" "prototype" "flash" "flash-w1" "flash-w4" "flash-warm" "region-loss"
    "asn-loss" "diurnal" "free-riders" "stripes" "abr" "nat-hostile"
    "final-whistle" "devices" "sports" "budget" "relays"
];

/// Why a scenario could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ScenarioError {
    /// The name is neither a built-in scenario nor a readable file.
    #[error("{name} is neither a file nor one of the built-in scenarios: {}", names())]
    Unknown {
        /// The requested name.
        name: String,
        /// Why the file could not be read.
        #[source]
        source: std::io::Error,
    },
    /// The text is not valid TOML, or does not have the fields of a scenario.
    #[error("{name} is not a scenario")]
    Malformed {
        /// The scenario's name or file.
        name: String,
        /// The error with its position in the text.
        #[source]
        source: Box<toml::de::Error>,
    },
    /// A value is invalid.
    #[error("{name}: {problem}")]
    Impossible {
        /// The scenario's name or file.
        name: String,
        /// What is invalid.
        problem: String,
    },
}

fn names() -> String {
    Scenario::built_in().collect::<Vec<_>>().join(", ")
}

impl Scenario {
    /// Returns the names of the built-in scenarios.
    pub fn built_in() -> impl Iterator<Item = &'static str> {
        BUILT_IN.iter().map(|(name, _)| *name)
    }

    /// Reads a built-in scenario by its name, or else a file.
    ///
    /// # Errors
    /// If there is neither, or if the scenario is invalid.
    pub fn load(name: &str) -> Result<Self, ScenarioError> {
        let built_in = BUILT_IN.iter().find(|(known, _)| *known == name);
        let text = match built_in {
            Some((_, text)) => (*text).to_owned(),
            None => std::fs::read_to_string(Path::new(name)).map_err(|source| {
                let name = name.to_owned();
                ScenarioError::Unknown { name, source }
            })?,
        };
        Self::parse(name, &text)
    }

    /// Reads a scenario from TOML. `name` appears in errors.
    ///
    /// # Errors
    /// If the scenario is invalid.
    pub fn parse(name: &str, text: &str) -> Result<Self, ScenarioError> {
        let scenario: Self = toml::from_str(text).map_err(|source| ScenarioError::Malformed {
            name: name.to_owned(),
            source: Box::new(source),
        })?;
        match scenario.problem() {
            None => Ok(scenario),
            Some(problem) => Err(ScenarioError::Impossible { name: name.to_owned(), problem }),
        }
    }

    /// Changes the number of viewers, and scales a flash crowd accordingly.
    #[must_use]
    pub fn with_peers(mut self, peers: u32) -> Self {
        if let Some(flash) = &mut self.arrivals.flash {
            let scaled = u64::from(flash.peers) * u64::from(peers) / u64::from(self.peers.max(1));
            flash.peers = u32::try_from(scaled).unwrap_or(u32::MAX).max(1);
        }
        self.peers = peers;
        self
    }

    /// Returns the target number of roots in each tree.
    pub fn target_roots(&self) -> u32 {
        self.of_the_peers(self.channel.target_roots_per_million)
    }

    /// Returns how many whole streams the planner may take from the CDN; `None` means no limit.
    pub fn cdn_budget(&self) -> Option<u32> {
        let budget = self.channel.cdn_budget_per_million;
        budget.map(|budget| self.of_the_peers(budget))
    }

    fn of_the_peers(&self, per_million: u32) -> u32 {
        let part = u64::from(self.peers) * u64::from(per_million);
        u32::try_from(part / 1_000_000).unwrap_or(u32::MAX).max(1)
    }

    /// Returns the channel's trees: one for each stripe of each track.
    pub(crate) fn trees(&self) -> Vec<TreeId> {
        let tracks = (0..).map(TrackIndex).zip(&self.channel.tracks);
        let tree = |track, stripe| TreeId { track, stripe };
        tracks
            .flat_map(|(track, _)| (0..self.channel.stripes).map(move |stripe| tree(track, stripe)))
            .collect()
    }

    /// Returns the arrivals per second and viewer that keep the size of each group constant.
    pub(crate) fn turnovers(&self) -> impl Iterator<Item = f64> + Clone {
        self.groups
            .iter()
            .map(|group| group.session.as_ref().map_or(0.0, |session| group.share / session.mean()))
    }

    fn problem(&self) -> Option<String> {
        let share = |x: f64| (0.0..=1.0).contains(&x);
        let all: f64 = self.groups.iter().map(|group| group.share).sum();
        let tracks: f64 = self.channel.tracks.iter().map(|track| track.share).sum();
        let rules = [
            (self.peers > 0, "peers must not be 0"),
            (self.seconds > 0, "seconds must not be 0"),
            ((all - 1.0).abs() < 1e-6, "the groups' shares must add up to 1"),
            ((tracks - 1.0).abs() < 1e-6, "the tracks' shares must add up to 1"),
            (self.channel.tracks.len() <= 8, "more than 8 tracks"),
            (self.past_seconds <= 1_000_000, "past_seconds must not exceed 1,000,000"),
            ((1..=8).contains(&self.channel.stripes), "there must be 1 to 8 stripes"),
            (
                self.arrivals.premiere.is_none()
                    || (self.arrivals.flash.is_none() && self.arrivals.day.is_none()),
                "a premiere cannot have a flash crowd or a daily cycle",
            ),
            (
                share(self.nat.port_restricted + self.nat.symmetric + self.nat.no_udp),
                "the NAT classes' shares must not exceed 1",
            ),
        ];
        let broken = rules.iter().find(|(holds, _)| !holds);
        let group = |group: &Group| {
            let is_valid = group
                .session
                .iter()
                .all(|session| session.sigma > 0.0 && session.mean().is_normal());
            let shape = (!is_valid).then_some("mu must be a number and sigma a positive one");
            let is_valid = group.upload_bps.is_none_or(|bps| bps >= 0.0);
            let upload = (!is_valid).then_some("upload_bps must not be negative");
            let shares = [group.consumers, group.usable];
            let shares =
                (!shares.into_iter().all(share)).then_some("a share must be between 0 and 1");
            let ends = group.share == 0.0 || group.session.is_some();
            let ends = (!ends).then_some("viewers must leave at some time");
            let problem = shape.or(upload).or(shares).or(ends)?;
            Some(format!("group {}: {problem}", group.name))
        };
        let broken = broken.map(|(_, problem)| (*problem).to_owned());
        broken.or_else(|| self.groups.iter().find_map(group))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn every_built_in_scenario_is_one_and_has_its_name() {
        for name in Scenario::built_in() {
            let scenario = Scenario::load(name).unwrap();
            assert_eq!(scenario.name, name);
        }
    }

    #[test]
    fn impossible_scenarios_are_refused() {
        let text = include_str!("../../scenarios/steady.toml");
        for (from, to) in [
            ("share = 1.0", "share = 0.5"),
            ("peers = 1_000_000", "peers = 0"),
            ("sigma = 1.5443", "sigma = -1.0"),
        ] {
            assert!(text.contains(from), "{from}");
            let error = Scenario::parse("changed", &text.replace(from, to)).unwrap_err();
            assert_matches!(error, ScenarioError::Impossible { .. });
        }
        let unknown = text.replace("peers = ", "pears = ");
        let error = Scenario::parse("changed", &unknown).unwrap_err();
        assert_matches!(error, ScenarioError::Malformed { .. });
        assert!(Scenario::load("no-such-scenario").is_err());
    }

    #[test]
    fn a_crowd_grows_with_the_audience() {
        let flash = Scenario::load("flash").unwrap();
        let peers = flash.peers;
        let crowd = flash.arrivals.flash.unwrap().peers;
        let larger = flash.with_peers(peers * 3);
        assert_eq!(larger.arrivals.flash.unwrap().peers, crowd * 3);
    }
}
