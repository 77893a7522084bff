//! The integration tests of the scheduler. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod cluster;
mod health;
mod rebuild;
mod recovery;
