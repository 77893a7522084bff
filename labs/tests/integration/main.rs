//! The integration tests of `lab`. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod accidents;
mod attacks;
mod builds;
mod cargo_test;
mod command;
mod common;
mod hunts;
mod make;
mod queue;
mod reports;
