//! Unit tests of part 3c, the scheduler: which region heartbeats to accept, and which regions to move.

pub mod balance;
pub mod heartbeats;
pub mod random_clusters;
pub mod test_cluster;
