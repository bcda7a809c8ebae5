//! The gateway: the part of a node that peers connect to.
//!
//! ```text
//!  peers ──► GatewaySessions ── changes, reports ──► the owner of the shard's cells
//!    ▲            │  │  ▲                                      │
//!    └────────────┘  │  └───────── assignments ────────────────┘
//!                    └──► signals to other gateways
//! ```
//!
//! [`GatewaySessions`] is an engine: it takes events and the time and returns commands. It holds
//! the sessions of all cells of one shard at this node. When a stream to the owner opens, it
//! sends all of them, and changes from then on. It passes signals between two peers if an
//! assignment of at least one of them names the other.
//!
//! The shell:
//!
//! - passes each event with a method of that name: cells with `add_cell` and `end_cell`;
//!   sessions with `add_session`, `update_peer`, `report`, `signal`, `leave` and `remove_session`;
//!   the shard's owner with `set_owner`, its messages with `receive`, and the end of the stream to
//!   it with `stream_lost`; signals of other gateways with `signal_forwarded` and `forward_failed`.
//! - opens and ends the stream to the owner as `poll_stream` says, after the events about it and at
//!   `poll_stream_due`.
//! - calls `deliver_signals` after each event and whenever a session's queue may have room again,
//!   and `expire_signals` at `poll_signals_due`.
//! - then executes all commands of `poll_command`, before the next event.
//! - sends what `poll_transmit` returns while the stream has room, and asks again after each event
//!   and at `poll_reports_due`. The first message of a stream opens it.
//! - applies [`demote_relay`] and [`enter_cell`] before `add_session`, and [`locate_by_round_trip`]
//!   when it has measured a round trip.
//!
//! Invariant: only the newest of a peer's sessions sends and receives.
//! Invariant: a peer is sent nothing before its Welcome. It is welcomed only after it has proven
//! that its id is its own, or after the owner has admitted it.
//!
//! The node and the cluster simulator run the same engine. There is no transport and no clock here.

mod command;
mod owner_stream;
mod pending_signals;
mod session;
mod sessions;
mod signals;

pub use command::{AddError, EndReason, ForwardedSignal, GatewayCommand, StreamFull};
pub use owner_stream::ReplaceStream;
pub use session::{demote_relay, enter_cell, locate_by_round_trip};
pub use sessions::{GatewaySessions, NewSession};
