//! Tests with several nodes in one process. They use real connections and a cluster whose
//! leadership the test controls.

mod changes;
mod cluster;
mod streams;
