//! Part 1: standalone storage, and the raw handlers.
//!
//! | module | contents |
//! |---|---|
//! | `bench.rs` | [`bench::Bench`]: storage on an engine that counts accesses and injects failures and power loss |
//! | [`describe`] | readable text for responses and errors in failure reports |
//! | [`reader`] | a wrapper that records the results of the storage's reader for re-verification |
//! | [`shapes`] | write batches of every kind and size |
//! | `storage` | creates the storage under test, or a stand-in for a replay |
//! | [`table_reader`] | [`table_reader::TableReader`]: an in-memory reader, for testing handlers without a storage |
//! | the others | the tests, by topic |

pub mod bench;
pub mod course;
pub mod describe;
pub mod disk;
pub mod keys;
pub mod reader;
pub mod reading;
pub mod refusals;
pub mod scans;
pub mod shapes;
mod storage;
pub mod table_reader;
pub mod writing;
