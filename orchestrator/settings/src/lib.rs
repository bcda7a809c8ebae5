//! What a channel stores for the features on top of the node: an experiment, prices, a rehearsal and
//! labels.
//!
//! The node keeps and replicates these values, so they are part of its data format. It does not know the
//! features that use them. All times are milliseconds since the Unix epoch.

mod experiment;
mod prices;
mod run;
pub mod times;

pub use experiment::{Draw, Experiment};
pub use prices::{GIGABYTE, Prices};
pub use run::Run;

/// The label of a website's channels.
pub const WEBSITE_LABEL: &str = "espalier/setup";
/// The label of a channel with a password. Its value is the password's id.
pub const PASSWORD_LABEL: &str = "espalier/password";
/// The label of a recording's channel. Its value is the name of the stream.
pub const RECORDING_LABEL: &str = "espalier/recording";
