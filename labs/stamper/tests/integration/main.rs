//! The integration tests of the stamper. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod pages;
mod scope;
mod stamping;
