//! Fault injection.
//!
//! | file | faults |
//! |---|---|
//! | `inject.rs` | the faults of a plan: crashes, pauses, network partitions, slow and full disks |
//! | `strays.rs` | old messages that are delivered again |
//! | `restores.rs` | directories that are lost, or restored from a copy |
//! | `bootstrap.rs` | a power loss during the bootstrap of a store |

pub mod bootstrap;
mod inject;
pub(super) mod restores;
pub(super) mod strays;
