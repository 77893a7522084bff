//! The integration tests of the grader. They are one program, so that they are linked once.

#![allow(clippy::unwrap_used)]

mod classes;
mod course;
mod formats;
mod leaks;
mod report;
mod submissions;
