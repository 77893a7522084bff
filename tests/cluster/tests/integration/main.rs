//! The tests that use the whole list of graded tests. As unit tests, they would make the compiler optimise every
//! graded test a second time.

#![allow(clippy::unwrap_used)]

mod regressions;
mod shrinking;
mod suite;
mod traces;
