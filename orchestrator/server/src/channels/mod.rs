//! The channels that run at this node, with their cells and their signers.

pub(crate) mod coordinator;
pub(crate) mod directory;
mod error;
mod feature_state;
mod headcount;
mod observer;
mod policy_check;
pub(crate) mod signing;
mod stream_url;
mod streams;

pub(crate) use error::ChannelError;
pub(crate) use feature_state::FeatureState;
pub(crate) use headcount::Headcount;
pub(crate) use observer::{Condition, Observer};
pub(crate) use policy_check::check_policy;
pub(crate) use stream_url::StreamUrl;
pub(crate) use streams::{Stream, Streams};
