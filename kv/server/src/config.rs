//! The options of a store, and the checks that reject combinations that cannot work.
//!
//! `docs/src/configuration.md` describes the file, and takes each option's description from its doc comment.
//! A new option goes into [`ServerConfig`], as `docs/src/HACKING.md` describes.

mod file;
mod keys;
mod ranges;
mod security;

use std::path::PathBuf;

use anyhow::{Result, bail};
use kv::config::RaftStoreConfig;
use kv::service::{LatchLimits, ResponseLimits, ServiceLimits};
use runtime::address;
use serde::{Deserialize, Serialize};

pub use security::SecurityConfig;

/// The options of a store: all sections of its configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The section `[server]`: options of the process and its connections.
    pub server: ServerConfig,
    /// The section `[raftstore]`: options of Raft and of regions.
    pub raftstore: RaftStoreConfig,
    /// The section `[security]`: the paths of the certificates.
    pub security: SecurityConfig,
}

/// The addresses that a store advertises once it is listening.
#[derive(Clone, Debug)]
pub struct Addresses {
    /// The gRPC address for clients and other stores.
    pub store: String,
    /// The address of the status page, or an empty string if the page is disabled.
    pub status: String,
}

/// The options of a store's process and its connections.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ServerConfig {
    /// The address to listen on for clients and other stores. With port 0, the system picks a port.
    pub addr: String,
    /// The address that the scheduler, clients and other stores use, if it differs from `addr`. It is
    /// required if `addr` is a wildcard such as `0.0.0.0`.
    pub advertise_addr: Option<String>,
    /// The address of the status page and the metrics. An empty string disables them.
    pub status_addr: String,
    /// The store's data directory, which no other process may use. It is required.
    pub path: PathBuf,
    /// The scheduler's address, or several addresses separated by commas. It is required unless `standalone`
    /// is set.
    pub scheduler: String,
    /// Serves requests from one engine, without Raft, a scheduler or replicas. Part 1 of the course
    /// builds this mode.
    pub standalone: bool,
    /// The log level: `error`, `warn`, `info`, `debug` or `trace`. The variable `LOG_LEVEL` overrides it.
    pub loglevel: String,
    /// The maximum size of one request, or of one message from another store. A larger one is rejected with
    /// the gRPC status `OutOfRange`.
    pub request_bytes_max: usize,
    /// The memory for all requests that are being received, and for decoded ones of 256 KiB or more until they are
    /// served. Further requests are rejected with the gRPC status `ResourceExhausted`, have no effect, and can be
    /// retried.
    pub requests_bytes_max: u64,
    /// The maximum size of the keys and values in one response to a scan or a batch get. A larger response is
    /// rejected with an error that says how many key-value pairs fit. A response with a single pair is always
    /// allowed. By default, one response may use all the memory for responses (`answers_bytes_max`), because
    /// TiKV's clients request a fixed number of pairs at a time.
    pub answer_bytes_max: u64,
    /// The memory for the keys and values of all responses that are not yet completely sent. While it is used
    /// up, further requests are rejected with `ServerIsBusy`. Encoding and the allocator's overhead can make
    /// the actual memory use up to twice as high.
    pub answers_bytes_max: u64,
    /// The memory for all writes that have no response yet. Further writes are rejected with `ServerIsBusy`.
    pub writes_bytes_max: u64,
    /// The maximum number of writes that wait for another write to the same key or range. Further writes are
    /// rejected with `ServerIsBusy`.
    pub writes_waiting_max: usize,
    /// The time after which the store abandons a request, in milliseconds, even if the client's deadline is
    /// later.
    pub request_timeout_ms: u64,
    /// The maximum number of requests in flight on one connection or on one `BatchCommands` stream.
    pub requests_per_connection_max: u32,
    /// The maximum number of open connections. The store lowers it if its file descriptor limit is too low,
    /// because it reserves descriptors for its databases.
    pub connections_max: usize,
    /// The maximum size of the entries that are queued for one other store. Further entries are dropped, and
    /// Raft resends them. One message always fits. Messages without entries have their own, smaller queue.
    pub raft_queue_bytes_max: usize,
    /// The maximum backoff between attempts to connect to another store, in milliseconds.
    pub reconnect_ms_max: u64,
    /// The size of the chunks in which a snapshot is sent. It must fit into `request_bytes_max`.
    pub snapshot_chunk_bytes: usize,
    /// The disk space to keep free, because a full disk stops a store. A region accepts all writes while a
    /// majority of its stores have this much free space. Otherwise it accepts only deletions. A store with
    /// less than half of this space also rejects deletions, and the followers on it accept no log entries. 0
    /// disables the check.
    pub reserve_bytes: u64,
    /// The time for which old versions of transactional keys are kept, in milliseconds. Transactions that
    /// began earlier are rejected. With 0, versions are kept until a client advances the safe point. Use the
    /// same value on all stores.
    pub version_life_ms: u64,
    /// The time that a stopping store gets to transfer its leaderships and to finish open requests, in
    /// milliseconds.
    pub shutdown_grace_ms: u64,
}

/// An upper bound, in bytes, on the memory that one response needs on top of the keys and values that it
/// returns.
const RESPONSE_OVERHEAD_BYTES: u64 = 16 << 20;

impl Default for ServerConfig {
    fn default() -> ServerConfig {
        ServerConfig {
            addr: "127.0.0.1:20160".to_owned(),
            advertise_addr: None,
            status_addr: "127.0.0.1:20180".to_owned(),
            path: PathBuf::new(),
            scheduler: String::new(),
            standalone: false,
            loglevel: "info".to_owned(),
            request_bytes_max: 32 << 20,
            requests_bytes_max: 512 << 20,
            answer_bytes_max: ServiceLimits::default().answer.bytes_max,
            answers_bytes_max: ServiceLimits::default().answers_bytes_max,
            writes_bytes_max: ServiceLimits::default().writes.bytes_max,
            writes_waiting_max: ServiceLimits::default().writes.waiting_max,
            request_timeout_ms: 10_000,
            requests_per_connection_max: 1024,
            connections_max: 10_000,
            raft_queue_bytes_max: 32 << 20,
            reconnect_ms_max: 1000,
            snapshot_chunk_bytes: 1 << 20,
            reserve_bytes: 256 << 20,
            version_life_ms: 600_000,
            shutdown_grace_ms: 5000,
        }
    }
}

impl Config {
    /// Checks that each option is valid, and that the options are consistent with each other.
    ///
    /// # Errors
    /// The error lists every invalid option, and says how to correct it.
    pub fn validate(&self) -> Result<()> {
        let mut problems = self.server.problems();
        if let Err(kv::config::InvalidConfig(raftstore_problems)) = self.raftstore.validate() {
            problems.extend(raftstore_problems);
        }
        let longest =
            self.raftstore.raft_entry_bytes_max.saturating_add(self.raftstore.raft_message_bytes_max);
        // A Raft message holds at least one entry, however large, and also needs space for its envelope.
        if (self.server.request_bytes_max as u64) < longest.saturating_add(1 << 16) {
            problems.push(format!(
                "request_bytes_max is {}, too small for a Raft message of raft_entry_bytes_max + \
                 raft_message_bytes_max ({longest} bytes) plus 64 KiB: raise request_bytes_max, or lower \
                 the other two options",
                self.server.request_bytes_max
            ));
        }
        problems.extend(self.memory_problems());
        if problems.is_empty() {
            return Ok(());
        }
        bail!("the configuration is invalid:\n  {}", problems.join("\n  "))
    }
}

impl Config {
    /// Returns the limits on the size and memory of client responses and pending writes.
    pub fn service_limits(&self) -> ServiceLimits {
        let server = &self.server;
        ServiceLimits {
            answer: ResponseLimits { bytes_max: server.answer_bytes_max, ..ServiceLimits::default().answer },
            answers_bytes_max: server.answers_bytes_max,
            write_bytes_max: self.raftstore.raft_entry_bytes_max,
            writes: LatchLimits {
                waiting_max: server.writes_waiting_max,
                bytes_max: server.writes_bytes_max,
            },
        }
    }

    /// Returns an error message for each memory limit that is so low that a single request could be rejected
    /// forever, even on an idle store.
    fn memory_problems(&self) -> Vec<String> {
        let (server, entry) = (&self.server, self.raftstore.raft_entry_bytes_max);
        // A response may always hold one pair, however large, and needs some memory beyond the pair's bytes.
        let response_bytes = entry.saturating_add(RESPONSE_OVERHEAD_BYTES);
        let mut problems = Vec::new();
        if server.requests_bytes_max < server.request_bytes_max as u64 {
            problems.push(format!(
                "requests_bytes_max is {}, too small for one request of request_bytes_max ({}): raise \
                 requests_bytes_max",
                server.requests_bytes_max, server.request_bytes_max
            ));
        }
        if server.answers_bytes_max < response_bytes {
            problems.push(format!(
                "answers_bytes_max is {}, too small for one response: set it to at least {response_bytes}, \
                 or lower raft_entry_bytes_max",
                server.answers_bytes_max
            ));
        }
        if server.writes_bytes_max < entry {
            problems.push(format!(
                "writes_bytes_max is {}, too small for one write of raft_entry_bytes_max ({entry}): raise \
                 writes_bytes_max",
                server.writes_bytes_max
            ));
        }
        problems
    }
}

impl ServerConfig {
    fn address_problems(&self) -> impl Iterator<Item = String> {
        let advertised = self.advertise_addr.as_deref();
        // Nobody is told of a store that stands alone.
        let addr_check = match self.standalone && advertised.is_none() {
            true => address::check_listen(&self.addr)
                .map_err(|reason| format!("invalid addr {:?}: {reason}", self.addr)),
            false => address::check_server(&self.addr, advertised),
        };
        let is_set = |addr: &&str| !addr.is_empty();
        let status = Some(self.status_addr.as_str()).filter(is_set).into_iter();
        let status = status.map(|addr| ("status_addr", addr, address::check_listen(addr)));
        let schedulers =
            Some(self.scheduler.as_str()).filter(is_set).into_iter().flat_map(|list| list.split(','));
        let schedulers =
            schedulers.map(str::trim).map(|addr| ("scheduler", addr, address::check_connect(addr)));
        let other_problems = status.chain(schedulers).filter_map(|(name, addr, checked)| {
            checked.err().map(|reason| format!("invalid {name} {addr:?}: {reason}"))
        });
        addr_check.err().into_iter().chain(other_problems)
    }

    fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.path.as_os_str().is_empty() {
            problems.push("path is not set: pass the store's data directory with --path".to_owned());
        }
        if !self.standalone && self.scheduler.is_empty() {
            problems.push(
                "scheduler is not set: pass the scheduler's address with --scheduler, or run without \
                 replication with --standalone"
                    .to_owned(),
            );
        }
        problems.extend(self.address_problems());
        if self.loglevel.parse::<log::LevelFilter>().is_err() {
            problems.push(format!("loglevel is {:?}: use error, warn, info, debug or trace", self.loglevel));
        }
        let positive = [
            ("request_timeout_ms", self.request_timeout_ms, "every request would fail"),
            (
                "requests_per_connection_max",
                self.requests_per_connection_max.into(),
                "every request would wait forever",
            ),
            (
                "answer_bytes_max",
                self.answer_bytes_max,
                "every scan that returns two or more pairs would be rejected",
            ),
            (
                "writes_waiting_max",
                self.writes_waiting_max as u64,
                "two concurrent writes to one key could not both succeed",
            ),
            ("connections_max", self.connections_max as u64, "no client could connect to the store"),
            (
                "raft_queue_bytes_max",
                self.raft_queue_bytes_max as u64,
                "only one Raft message with log entries could be queued for a store at a time",
            ),
            (
                "reconnect_ms_max",
                self.reconnect_ms_max,
                "the store would reconnect to unreachable stores without a pause",
            ),
            (
                "snapshot_chunk_bytes",
                self.snapshot_chunk_bytes as u64,
                "a snapshot transfer would never finish",
            ),
        ];
        let zeros = positive.iter().filter(|(_, value, _)| *value == 0);
        problems
            .extend(zeros.map(|(name, _, reason)| format!("{name} is 0, so {reason}: set it to at least 1")));
        if self.snapshot_chunk_bytes.saturating_add(1 << 16) > self.request_bytes_max {
            problems.push(format!(
                "snapshot_chunk_bytes is {}, too large for one request of request_bytes_max ({}): lower \
                 snapshot_chunk_bytes",
                self.snapshot_chunk_bytes, self.request_bytes_max
            ));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use kv::config::ReadMode;

    use super::*;

    fn valid_config() -> Config {
        let mut config = Config::default();
        config.server.path = "data".into();
        config.server.scheduler = "127.0.0.1:2379".to_owned();
        config
    }

    fn validation_error(change: impl FnOnce(&mut Config)) -> String {
        let mut config = valid_config();
        change(&mut config);
        config.validate().unwrap_err().to_string()
    }

    #[test]
    fn default_config_requires_a_path_and_a_scheduler() {
        let error = Config::default().validate().unwrap_err().to_string();
        assert!(error.contains("--path") && error.contains("--scheduler"), "{error}");
        valid_config().validate().unwrap();
    }

    #[test]
    fn standalone_needs_no_scheduler() {
        let mut config = valid_config();
        config.server = ServerConfig { scheduler: String::new(), standalone: true, ..config.server };
        config.validate().unwrap();
    }

    #[test]
    fn config_file_overrides_only_the_options_it_sets() {
        let text = "[server]\npath = \"x\"\n[raftstore]\nread_mode = \"log\"\nraft_heartbeat_ticks = 3\n";
        let config = Config::parse(text).unwrap();
        assert_eq!(config.server.path, Path::new("x"));
        assert_eq!(config.raftstore.raft_heartbeat_ticks, 3);
        assert_eq!(config.raftstore.read_mode, ReadMode::Log);
        assert_eq!(config.server.addr, ServerConfig::default().addr);
    }

    #[test]
    fn reads_use_a_lease_only_on_request() {
        let read_mode = |keys: &str| {
            let raftstore = Config::parse(&format!("[raftstore]\n{keys}")).unwrap().raftstore;
            raftstore.validate().map(|()| raftstore.read_mode).ok()
        };
        assert_eq!(read_mode(""), Some(ReadMode::Index));
        assert_eq!(read_mode("raft_election_timeout_ticks = 5\nread_mode = 'lease'"), Some(ReadMode::Lease));
        assert_eq!(read_mode("raft_election_timeout_ticks = 4\nread_mode = 'lease'"), None);
    }

    #[test]
    fn unknown_options_and_wrong_types_are_rejected() {
        let error = format!("{:#}", Config::parse("[raftstore]\nraft_heartbeat_tics = 3\n").unwrap_err());
        assert!(error.contains("raft_heartbeat_tics"), "{error}");
        let error = format!("{:#}", Config::parse("[server]\naddr = 5\n").unwrap_err());
        assert!(error.contains("line 2"), "{error}");
    }

    #[test]
    fn invalid_options_are_rejected_with_advice() {
        let error = validation_error(|config| config.raftstore.raft_election_timeout_ticks = 1);
        assert!(error.contains("more than raft_heartbeat_ticks"), "{error}");
        let error = validation_error(|config| config.server.addr = "20160".to_owned());
        assert!(error.contains("host:port"), "{error}");
        let error = validation_error(|config| config.server.addr = "0.0.0.0:20160".to_owned());
        assert!(error.contains("--advertise-addr"), "{error}");
        let error =
            validation_error(|config| config.server.advertise_addr = Some("0.0.0.0:20160".to_owned()));
        assert!(error.contains("cannot connect to a wildcard address"), "{error}");
        let error = validation_error(|config| config.server.scheduler = "a:1, b:0".to_owned());
        assert!(error.contains("invalid scheduler \"b:0\""), "{error}");
        let error = validation_error(|config| config.server.scheduler = "a:1,b".to_owned());
        assert!(error.contains("invalid scheduler \"b\""), "{error}");
        let error = validation_error(|config| config.server.request_bytes_max = 1 << 20);
        assert!(error.contains("raft_entry_bytes_max"), "{error}");
        let error = validation_error(|config| config.server.answers_bytes_max = 8 << 20);
        assert!(error.contains("too small for one response"), "{error}");
        let error = validation_error(|config| config.server.writes_bytes_max = 1 << 20);
        assert!(error.contains("too small for one write"), "{error}");
        let error = validation_error(|config| config.server.loglevel = "loud".to_owned());
        assert!(error.contains("use error, warn, info, debug or trace"), "{error}");
        let error = validation_error(|config| config.server.snapshot_chunk_bytes = 0);
        assert!(error.contains("a snapshot transfer would never finish"), "{error}");
    }
}
