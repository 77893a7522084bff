//! The integration tests of the Raft core. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod env;
mod golden;
mod log_prop;
mod progress_prop;
mod quorum_prop;
mod unit;
