//! Wire and disk messages, one module for each protobuf package.
//!
//! | module | contents |
//! |---|---|
//! | [`eraftpb`] | messages between Raft peers, log entries, hard state, snapshots |
//! | [`metapb`] | stores, regions, peers |
//! | [`raft_serverpb`] | a store's on-disk states, and the envelope around a Raft message |
//! | [`raft_cmdpb`] | commands inside the Raft log |
//! | [`disk_usage`] | how full a store's disk is |
//! | [`errorpb`] | region errors |
//! | [`kvrpcpb`] | client requests and responses |
//! | [`pdpb`] | requests to the scheduler |
//! | [`tikvpb`] | batches of client requests and responses |
//! | [`recoverypb`] | reports between stores and the scheduler, and forced recovery; not part of kvproto |
//!
//! All other names and field numbers match kvproto and raft-rs, so that the official TiKV clients work with
//! TinyKV. Unused messages and fields are omitted. The name `schedulerpb`, which the handouts use, is an
//! alias of [`pdpb`]. The gRPC services in `tikvpb.proto` and `pdpb.proto` are generated in `tinykv-rpc`,
//! so that the Raft part of the course never compiles a gRPC stack.

mod debug;

pub use debug::Shortened;

/// The path of this source tree. It is read only so that cargo can distinguish two trees that share a target
/// directory; see `.cargo/config.toml`.
const _: Option<&str> = option_env!("TINYKV_TREE");

/// Declares one module per protobuf package, filled with the code that `tests/generated.rs` writes.
macro_rules! packages {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {$(
        $(#[$doc])*
        #[allow(missing_docs, clippy::all, clippy::too_many_lines)]
        pub mod $name {
            include!(concat!("generated/", stringify!($name), ".rs"));
        }
    )*};
}

packages! {
    /// Messages between Raft peers, log entries, hard state, snapshots.
    eraftpb,
    /// Protobuf messages that describe the cluster's stores, regions and peers.
    metapb,
    /// Reports between stores and the scheduler, and forced recovery.
    recoverypb,
    /// The protobuf enum with which a store reports whether its disk usage is normal, almost full or full.
    disk_usage,
    /// Region errors.
    errorpb,
    /// Client requests and responses, both raw and transactional.
    kvrpcpb,
    /// Commands inside the Raft log.
    raft_cmdpb,
    /// A store's on-disk states, and the envelope around a Raft message.
    raft_serverpb,
    /// Requests to the scheduler.
    pdpb,
    /// Batches of client requests and responses, for the `BatchCommands` stream.
    tikvpb,
}

pub use pdpb as schedulerpb;

impl metapb::Peer {
    /// Creates a peer with the voter role.
    pub const fn voter(id: u64, store_id: u64) -> metapb::Peer {
        metapb::Peer { id, store_id, role: metapb::PeerRole::Voter as i32 }
    }

    /// Creates a peer with the learner role: it receives the log, but does not vote.
    pub const fn learner(id: u64, store_id: u64) -> metapb::Peer {
        metapb::Peer { id, store_id, role: metapb::PeerRole::Learner as i32 }
    }

    /// Returns whether this peer is a learner, which receives the log but does not vote.
    pub fn is_learner(&self) -> bool {
        self.role() == metapb::PeerRole::Learner
    }
}

impl From<kvrpcpb::PrewriteResponse> for kvrpcpb::FullPrewriteResponse {
    fn from(kvrpcpb::PrewriteResponse { region_error, errors }: kvrpcpb::PrewriteResponse) -> Self {
        Self { region_error, errors, one_pc_commit_ts: 0 }
    }
}

impl From<kvrpcpb::FullPrewriteResponse> for kvrpcpb::PrewriteResponse {
    fn from(
        kvrpcpb::FullPrewriteResponse { region_error, errors, .. }: kvrpcpb::FullPrewriteResponse,
    ) -> Self {
        Self { region_error, errors }
    }
}
