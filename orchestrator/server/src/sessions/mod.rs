//! The sessions of peers: their admission, the tasks that read their messages, and their end.

mod admission;
mod counted_viewer;
mod hooks;
mod locator;
mod send_queues;
mod session;
mod signal_rates;
mod site_watch;
mod withdrawal;

pub(crate) use admission::{Admission, PeerNode};
pub(crate) use hooks::{NewSession, PeerAddresses, SessionHooks};
pub(crate) use locator::Locator;
pub(crate) use send_queues::{SendOutcome, SendQueues};
pub(crate) use signal_rates::SignalRates;
pub(crate) use site_watch::{UNKNOWN_SITE, UNKNOWN_SUBNET, needs_local_address};
pub(crate) use withdrawal::TOKEN_OF;
