//! Every limit in bytes of a store's process: those of its raftstore, and those of what is around it.

use kv::limits::{Limits, Per};

use crate::config::Config;
use crate::transport::URGENT_BYTES_MAX;

impl Config {
    /// Every limit in bytes of a store with these options.
    pub fn limits(&self) -> Limits {
        let (server, mut limits) = (&self.server, Limits::of(&self.raftstore));
        let (request, chunk) = (server.request_bytes_max as u64, server.snapshot_chunk_bytes as u64);
        limits.add(
            "request_bytes_max",
            request,
            Per::Piece,
            "one request, or one message of another store, as it comes in",
        );
        let requests = "all requests that are coming in; further ones are refused: `ResourceExhausted`";
        limits.add("requests_bytes_max", server.requests_bytes_max, Per::Store, requests);
        limits.add("answer_bytes_max", server.answer_bytes_max, Per::Piece, "keys and values of one answer");
        limits.add("snapshot_chunk_bytes", chunk, Per::Piece, "one piece of a snapshot on its way");
        let answers = "pairs of all answers that are under way; further requests are refused: `ServerIsBusy`";
        // Encoding takes as much again for a moment.
        limits.add_over(
            "answers_bytes_max",
            (server.answers_bytes_max, server.answers_bytes_max),
            Per::Store,
            answers,
        );
        let writes = "all writes that have no answer yet; further ones are refused: `ServerIsBusy`";
        limits.add("writes_bytes_max", server.writes_bytes_max, Per::Store, writes);
        let queue = "entries on their way to another store; further ones get lost, and Raft sends them again";
        limits.add("raft_queue_bytes_max", server.raft_queue_bytes_max as u64, Per::OtherStore, queue);
        let urgent = "everything else on its way to another store; not to be set";
        limits.add("urgent queue", URGENT_BYTES_MAX as u64, Per::OtherStore, urgent);
        let reserve = "stays free: writes are refused while too few stores have so much, and below half of it a store takes no \
                       entries of a leader";
        limits.add("reserve_bytes", server.reserve_bytes, Per::Disk, reserve);
        limits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_for_operators_states_every_limit_and_their_sum() {
        let page = include_str!("../../../docs/src/operating.md");
        let limits = Config::default().limits();
        let table = limits.table();
        assert!(page.contains(&table), "docs/src/operating.md should have this table:\n{table}");
        let total = kv::limits::human(limits.total(1, 2));
        let sum = format!("With one region and two other stores they come to {total}");
        assert!(page.contains(&sum), "docs/src/operating.md should say: {sum}");
    }

    #[test]
    fn no_limit_in_bytes_is_left_out() {
        let limits = Config::default().limits();
        let options = toml::Table::try_from(Config::default()).unwrap();
        let options = options.values().filter_map(|table| table.as_table()).flat_map(|table| table.keys());
        // How large a region may become is a matter of its data, and not of a store's memory. A rate is no size.
        let is_size = |name: &&String| !name.starts_with("region_") && !name.ends_with("_per_second");
        let in_bytes: Vec<_> = options.filter(|name| name.contains("bytes")).filter(is_size).collect();
        assert!(in_bytes.len() > 12, "{in_bytes:?}");
        for option in in_bytes {
            assert!(limits.all().iter().any(|limit| limit.name == option), "{option} is not listed");
        }
    }
}
