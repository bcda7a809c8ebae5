//! Tests the engine without a shell. The agent tests it with its real HTTP server and client, and the
//! audience simulator with relay engines and drawn streams.

mod catalogue;
mod conformance;
mod demand;
mod vectors;
