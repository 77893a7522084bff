//! Lists all byte limits of a store: those of the raftstore, and those of the server around it.

use kv::limits::{Limits, Per};

use crate::config::Config;
use crate::transport::URGENT_BYTES_MAX;

impl Config {
    /// Returns all byte limits of a store with this configuration.
    pub fn limits(&self) -> Limits {
        let (server, mut limits) = (&self.server, Limits::of(&self.raftstore));
        let (request, chunk) = (server.request_bytes_max as u64, server.snapshot_chunk_bytes as u64);
        limits.add(
            "request_bytes_max",
            request,
            Per::Piece,
            "one request, or one message from another store",
        );
        let requests = "all requests that are being received";
        limits.add("requests_bytes_max", server.requests_bytes_max, Per::Store, requests);
        limits.add(
            "answer_bytes_max",
            server.answer_bytes_max,
            Per::Piece,
            "the keys and values of one response",
        );
        limits.add("snapshot_chunk_bytes", chunk, Per::Piece, "one chunk of a snapshot in flight");
        let responses = "the pairs of all responses that are being sent";
        // The excess covers the chunks that are being sent, and memory that the allocator has not yet reused.
        limits.add_over(
            "answers_bytes_max",
            (server.answers_bytes_max, server.answers_bytes_max),
            Per::Store,
            responses,
        );
        let writes = "all writes that have no response yet";
        limits.add("writes_bytes_max", server.writes_bytes_max, Per::Store, writes);
        let queue = "entries that are queued for another store";
        limits.add("raft_queue_bytes_max", server.raft_queue_bytes_max as u64, Per::OtherStore, queue);
        let urgent = "other messages that are queued for another store; not configurable";
        limits.add("urgent queue", URGENT_BYTES_MAX as u64, Per::OtherStore, urgent);
        let reserve = "space that is kept free";
        limits.add("reserve_bytes", server.reserve_bytes, Per::Disk, reserve);
        limits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_list_includes_every_byte_size_option() {
        let limits = Config::default().limits();
        let options = toml::Table::try_from(Config::default()).unwrap();
        let options = options.values().filter_map(|table| table.as_table()).flat_map(|table| table.keys());
        // The size of a region limits its data, not the store's memory. A rate limit is not a size.
        let is_size = |name: &&String| !name.starts_with("region_") && !name.ends_with("_per_second");
        let in_bytes: Vec<_> = options.filter(|name| name.contains("bytes")).filter(is_size).collect();
        assert!(in_bytes.len() > 12, "{in_bytes:?}");
        for option in in_bytes {
            assert!(limits.all().iter().any(|limit| limit.name == option), "{option} is not listed");
        }
    }
}
