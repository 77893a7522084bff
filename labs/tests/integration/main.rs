//! The integration tests of `lab` and the stamper. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod attacks;
mod builds;
mod cargo_test;
mod command;
mod common;
mod hunts;
mod make;
mod pages;
mod queue;
mod reports;
mod stamping;
