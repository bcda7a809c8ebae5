//! Tests of Raft groups, of real nodes, and of their certificates.

mod certificates;
mod groups;
mod nodes;
