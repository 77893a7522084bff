//! Tests that the stored data of earlier releases still opens. The test data is checked in. The script
//! `write-fixtures.sh` produced it by running the programs of each release.

#![allow(clippy::unwrap_used)]

mod grading;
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
mod sweep;
