//! File descriptors, of which a process may have so many: sockets and files take them from one heap. Connections that take all
//! of them keep the engine from opening a file, which stops the store.

/// For what is neither a connection of a client nor a file of an engine: listeners, journals, locks, the scheduler, the streams to
/// other stores, snapshot files, the status page.
const OTHERS: usize = 96;
/// An engine opens a few files besides those that it keeps open: tables being written, journals being replayed.
const ENGINE_SLACK: usize = 16;
/// Files of data that each engine keeps open where there is no shortage.
const ENGINE_FILES: usize = 400;
/// Engines of a store.
const ENGINES: usize = 2;
/// A store serves at least so many connections.
const CONNECTIONS_MIN: usize = 8;

/// Who may have how many descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shares {
    /// Connections of clients and other stores to this one.
    pub connections: usize,
    /// Files of data that each engine keeps open.
    pub engine_files: usize,
}

impl Shares {
    /// Shares out what this process may have, with `connections_max` connections at the most.
    pub fn of_this_process(connections_max: usize) -> Shares {
        Shares::of(runtime::descriptors::limit(), connections_max)
    }

    fn of(limit: usize, connections_max: usize) -> Shares {
        let rest = limit.saturating_sub(OTHERS);
        let engine_files = (rest / 4).clamp(1, ENGINE_FILES);
        let connections = rest.saturating_sub(ENGINES * (engine_files + ENGINE_SLACK));
        Shares { connections: connections.max(CONNECTIONS_MIN).min(connections_max), engine_files }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_takes_what_the_engines_need() {
        for limit in [256, 1024, 4096, 20_000, 1 << 20] {
            let shares = Shares::of(limit, 10_000);
            let engines = ENGINES * (shares.engine_files + ENGINE_SLACK);
            assert!(shares.connections + engines + OTHERS <= limit, "{limit}: {shares:?}");
        }
        assert_eq!(Shares::of(256, 10_000), Shares { connections: 48, engine_files: 40 });
        assert_eq!(Shares::of(1 << 20, 10_000), Shares { connections: 10_000, engine_files: 400 });
        assert_eq!(Shares::of(0, 10_000).connections, CONNECTIONS_MIN);
    }
}
