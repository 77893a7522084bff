//! The integration tests of the Raft suite. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod extensions;
mod worker;
