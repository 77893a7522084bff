//! Tests the peer storage and its workers on a simulated disk with power losses: the order of writes, the
//! data that survives, and crash recovery.

pub mod disk;
mod init;
mod log;
mod model;
mod node;
mod on_fjall;
mod power;
mod snapshot;
mod worker;
