//! The integration tests of the scheduler's server. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod bad_input;
mod connections;
mod failed_writes;
mod grpc;
mod slow_writes;
