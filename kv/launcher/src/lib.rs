//! Starts and observes processes on this machine, for local clusters, tests and benchmarks.

mod browser;
mod etcd;
mod ports;
mod process;
mod skip;
mod small_disk;
pub mod usage;

pub use browser::run_in_browser;
pub use etcd::Etcd;
pub use ports::free_addresses;
pub use process::{Process, TIMEOUT, retry, signal};
pub use rustix::process::Signal;
pub use skip::{is_ci, skip};
pub use small_disk::SmallDisk;
