//! The messages between gateways and the owner of a shard's cells.
//!
//! ```text
//!  peers ──► GatewaySessions ──ToOwner──► StreamRouter ───► CellSessions ──► CellEngine
//!    ▲             │       one stream per                     │  ▲                │
//!    └─────────────┘◄─ToGateway─ (gateway, shard) ────────────┘  └──── Assign ────┘
//! ```
//!
//! [`GatewaySessions`](crate::gateway::GatewaySessions) holds the sessions of one gateway in one
//! shard. Whenever its stream opens, it sends all of them, and then each change. The owner
//! acknowledges changes by number. [`CellSessions`](crate::owner::CellSessions) knows for one
//! cell which gateway holds each peer's session. It sends each assignment to the right gateway,
//! together with the gateways of the peer's neighbours. If an owner fails, each gateway sends its
//! sessions again to the next owner.
//!
//! Invariant: of a peer's sessions the greatest [`Attachment`] wins, over all gateways and in
//! whatever order the messages arrive.
//! Invariant: every message is idempotent, and only reports may be dropped.
//!
//! The state on both sides is not replicated: it is rebuilt from what the gateways send. This
//! module contains no transport and makes no decisions about trees.

mod held;
mod message;

pub use held::{follow, neighbours_held, remember};
pub use message::{
    Attached, Attachment, Change, PeerLocation, PeerUpdate, Refusal, ToGateway, ToOwner,
};

#[cfg(test)]
pub(crate) mod tests;
