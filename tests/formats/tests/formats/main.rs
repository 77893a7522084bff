//! Tests that stored data survives: that of earlier releases still opens, a newer format is rejected, and neither
//! a rolling upgrade nor an I/O error loses a write. The fixtures are checked in. The script `write-fixtures.sh`
//! produced them by running the programs of each release.

#![allow(clippy::unwrap_used)]

mod grading;
mod io_errors;
mod newer;
#[allow(dead_code)]
#[path = "../../../../kv/server/tests/integration/support/preload.rs"]
mod preload;
mod rolling;
#[allow(dead_code)]
#[path = "../../../../kv/server/tests/integration/support/site.rs"]
mod site;
mod stores;
mod support;
