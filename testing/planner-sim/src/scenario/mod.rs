//! Scenarios: an audience, a channel, and the events that affect them, read from a TOML
//! file.
//!
//! Each distribution in the file states its source. The built-in scenarios are files too, in
//! `testing/planner-sim/scenarios/`.

mod load;

pub use load::ScenarioError;

use espalier_orchestrator_core::{DeviceClass, TrackName};
use serde::Deserialize;

use super::distribution::Lognormal;

/// A scenario, with the fields of its file.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The name that reports use.
    pub name: String,
    /// What the scenario shows, in one sentence.
    pub about: String,
    /// The number of viewers at the beginning.
    pub peers: u32,
    /// The length of the measurement.
    pub seconds: u32,
    /// The length of the warm-up before the measurement. Viewers already join and leave during this
    /// time.
    pub warm_seconds: u32,
    /// The length of the past before the warm-up. The initial audience joins during this time.
    #[serde(default = "default_past_seconds")]
    pub past_seconds: u32,
    /// The channel and its policy.
    pub channel: Channel,
    /// The time from the assignment of a parent until its first byte, without the round trip.
    #[serde(default = "default_setup_ms")]
    pub setup_ms: u32,
    /// The viewers' NATs, which decide which peers can connect.
    #[serde(default)]
    pub nat: Nat,
    /// The groups of viewers and relays.
    #[serde(rename = "group")]
    pub groups: Vec<Group>,
    /// How the number of arrivals changes over time.
    #[serde(default)]
    pub arrivals: Arrivals,
    /// A mass event, in which part of the audience disappears at once.
    pub loss: Option<MassEventConfig>,
}

/// The channel and its policy.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Channel {
    /// The tracks, at most 8.
    #[serde(rename = "track")]
    pub tracks: Vec<Track>,
    /// Wire bytes per 1,000 payload bytes.
    pub overhead_permille: u32,
    /// The maximum number of children of a viewer. With several stripes, it is multiplied by their
    /// number.
    pub max_children: u32,
    /// The same limit for relays; by default the viewers' limit.
    #[serde(default)]
    pub max_relay_children: Option<u32>,
    /// The target number of roots in each tree, per million viewers. The result is at least one.
    pub target_roots_per_million: u32,
    /// The number of whole streams that the planner may take from the CDN, per million viewers; by
    /// default unlimited.
    #[serde(default)]
    pub cdn_budget_per_million: Option<u32>,
    /// The number of stripes of each track.
    #[serde(default = "one")]
    pub stripes: u8,
    /// The percentage of viewers that choose a track anew each minute. They may choose the same
    /// one.
    #[serde(default)]
    pub switch_percent_per_minute: f64,
}

/// A track of the channel.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Track {
    /// The track's name.
    pub name: TrackName,
    /// The payload rate in bit/s.
    pub rate_bps: u64,
    /// The fraction of viewers that start with this track.
    #[serde(default = "whole")]
    pub share: f64,
}

/// The viewers' NAT classes, and the exceptions to which of them can connect.
#[derive(Debug, Clone, PartialEq, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Nat {
    /// The fraction of viewers behind port-restricted NATs.
    pub port_restricted: f64,
    /// The fraction behind symmetric NATs.
    pub symmetric: f64,
    /// The fraction without UDP.
    pub no_udp: f64,
    /// How many of 1,000 pairs of peers fail to connect although their NATs allow it.
    pub failing_permille: u32,
    /// How many of 1,000 pairs of sides never connect although their NAT classes can. A side is one
    /// NAT class in one provider's network.
    #[serde(default)]
    pub closed_permille: u32,
    /// How many of 1,000 pairs of sides connect although their NAT classes cannot. Peers without
    /// UDP never connect.
    #[serde(default)]
    pub opened_permille: u32,
    /// Where these values were published, or a note that they are assumptions.
    pub source: String,
}

/// A group of similar viewers, or the channel's relays.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    /// The group's name.
    pub name: String,
    /// The fraction of the steady-state audience that belongs to this group; 0 for relays.
    #[serde(default)]
    pub share: f64,
    /// Where this fraction was published, or a note that it is an assumption.
    #[serde(default)]
    pub source: String,
    /// The number of relays per million viewers. They are present from the beginning to the end.
    #[serde(default)]
    pub relays_per_million: u32,
    /// The kind of device that the group uses.
    #[serde(default, with = "Device")]
    pub device: DeviceClass,
    /// How long a viewer stays, in seconds. Relays have none, because they never leave.
    pub session: Option<Lognormal>,
    /// The fraction that uploads nothing.
    pub consumers: f64,
    /// The uplink rate of the others, in bit/s on the wire; by default that of a random home.
    pub upload_bps: Option<f64>,
    /// The fraction of an uplink that a peer offers to others.
    pub usable: f64,
}

/// The names of the kinds of devices in a scenario.
#[derive(Deserialize)]
#[serde(remote = "DeviceClass", rename_all = "kebab-case")]
enum Device {
    Unknown,
    Desktop,
    Tv,
    Mobile,
    Server,
}

/// How the number of arrivals changes over time. By default, as many viewers join as leave.
#[derive(Debug, Clone, PartialEq, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Arrivals {
    /// A flash crowd.
    pub flash: Option<Flash>,
    /// A daily cycle of arrivals.
    pub day: Option<Day>,
    /// A premiere, where all viewers join at the start.
    pub premiere: Option<Premiere>,
}

/// A premiere: all viewers join shortly before the warm-up, and each viewer that leaves is replaced
/// by a new one.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Premiere {
    /// The time within which they join.
    pub over_seconds: u32,
}

/// A flash crowd.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Flash {
    /// When it begins, counted from the start of the measurement.
    pub at_seconds: u32,
    /// The time within which the crowd joins.
    pub over_seconds: u32,
    /// The number of viewers in the crowd.
    pub peers: u32,
}

/// A daily cycle of arrivals.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Day {
    /// The arrival rate in the evening, as a multiple of the rate at night.
    pub ratio: f64,
    /// The length of the day, in seconds.
    pub seconds: u32,
}

/// A mass event: part of the audience disappears at once.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MassEventConfig {
    /// When it happens, counted from the start of the measurement.
    pub at_seconds: u32,
    /// What fails.
    pub of: MassEventScope,
    /// The approximate fraction of the audience that disappears. Regions and providers are chosen
    /// so that their share is as close to it as possible.
    pub share: f64,
}

/// Which part of the audience disappears.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MassEventScope {
    /// One region.
    Region,
    /// Providers, one in each region.
    Providers,
    /// Viewers in all regions. They leave together because the programme is over.
    Viewers,
}

fn default_setup_ms() -> u32 {
    2_000
}

fn default_past_seconds() -> u32 {
    86_400
}

fn one() -> u8 {
    1
}

fn whole() -> f64 {
    1.0
}
