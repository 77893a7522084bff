//! Part 1: standalone storage, and the raw handlers.
//!
//! | module | what |
//! |---|---|
//! | `bench.rs` | [`bench::Bench`]: storage on an engine that counts, fails and loses power as a test wishes |
//! | [`reader`] | the storage's reader, as a judge can follow it |
//! | [`shapes`] | writes of every shape and size |
//! | [`shelf`] | [`shelf::Shelf`]: a reader of our own, for handlers without any storage |
//! | the others | the tests, by topic |

pub mod bench;
pub mod course;
pub mod disk;
pub mod keys;
pub mod reader;
pub mod reading;
pub mod refusals;
pub mod scans;
pub mod shapes;
pub mod shelf;
pub mod writing;
