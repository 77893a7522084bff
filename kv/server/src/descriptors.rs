//! Divides the process's file descriptor limit between connections and engine files.
//!
//! Without a bound, connections could use all descriptors. An engine would then fail to open a file, which
//! stops the store.

/// Descriptors reserved for everything but incoming connections and engine files: listeners, journals, locks,
/// the scheduler, streams to other stores, snapshot files and the status page.
const RESERVED_FILES: usize = 96;
/// The extra file descriptors that are reserved for each engine, for table files that are being written and
/// write-ahead logs (journals) that are being replayed.
const ENGINE_SLACK: usize = 16;
/// The number of data files that each engine keeps open if there are enough descriptors.
const ENGINE_FILES: usize = 400;
/// The number of engines in a store: raftdb and kvdb.
const ENGINES: usize = 2;
/// The number of connections that a store allows even if descriptors are scarce.
const CONNECTIONS_MIN: usize = 8;

/// The division of file descriptors between connections and engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shares {
    /// The maximum number of incoming connections from clients and other stores.
    pub connections: usize,
    /// The maximum number of data files that each engine keeps open.
    pub engine_files: usize,
}

impl Shares {
    /// Divides this process's limit on open file descriptors between incoming connections and the storage
    /// engines' data files. Connections get at most `connections_max` descriptors.
    pub fn of_this_process(connections_max: usize) -> Shares {
        Shares::of(runtime::descriptors::limit(), connections_max)
    }

    fn of(limit: usize, connections_max: usize) -> Shares {
        let available = limit.saturating_sub(RESERVED_FILES);
        let engine_files = (available / 4).clamp(1, ENGINE_FILES);
        let connections = available.saturating_sub(ENGINES * (engine_files + ENGINE_SLACK));
        Shares { connections: connections.max(CONNECTIONS_MIN).min(connections_max), engine_files }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_enough_file_descriptors_for_the_engines() {
        for limit in [256, 1024, 4096, 20_000, 1 << 20] {
            let shares = Shares::of(limit, 10_000);
            let engines = ENGINES * (shares.engine_files + ENGINE_SLACK);
            assert!(shares.connections + engines + RESERVED_FILES <= limit, "{limit}: {shares:?}");
        }
        assert_eq!(Shares::of(256, 10_000), Shares { connections: 48, engine_files: 40 });
        assert_eq!(Shares::of(1 << 20, 10_000), Shares { connections: 10_000, engine_files: 400 });
        assert_eq!(Shares::of(0, 10_000).connections, CONNECTIONS_MIN);
    }
}
