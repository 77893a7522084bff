//! Wire and disk messages, one module for each protobuf package.
//!
//! | module | what travels in it |
//! |---|---|
//! | [`eraftpb`] | messages between Raft peers, log entries, hard state, snapshots |
//! | [`metapb`] | stores, regions, peers |
//! | [`raft_serverpb`] | what a store keeps on disk, and the envelope around a Raft message |
//! | [`raft_cmdpb`] | commands inside the Raft log |
//! | [`disk_usage`] | how full a store's disk is |
//! | [`errorpb`] | region errors |
//! | [`kvrpcpb`] | the client's requests and answers |
//! | [`pdpb`] | requests to the scheduler |
//! | [`tikvpb`] | many of the client's requests in one message |
//! | [`recoverypb`] | reports between stores and the scheduler, and forced recovery; not part of kvproto |
//!
//! Every other name and number is the one that kvproto and raft-rs use, so that the official clients understand us; what we
//! do not need is not declared. The handouts' word *schedulerpb* is an alias of [`pdpb`]. The gRPC services of `tikvpb.proto`
//! and `pdpb.proto` are checked at build time; code for them belongs to the server, so that the Raft part of the course
//! never compiles a gRPC stack.

/// Where this tree is. Only read, so that cargo tells two trees apart that share a target folder: see `.cargo/config.toml`.
const _: Option<&str> = option_env!("TINYKV_TREE");

/// Declares one module per protobuf package, filled with the code that `build.rs` generated.
macro_rules! packages {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {$(
        $(#[$doc])*
        #[allow(missing_docs, clippy::all, clippy::too_many_lines)]
        pub mod $name {
            include!(concat!(env!("OUT_DIR"), "/", stringify!($name), ".rs"));
        }
    )*};
}

packages! {
    /// Messages between Raft peers, log entries, hard state, snapshots.
    eraftpb,
    /// Stores, regions, peers.
    metapb,
    /// Reports between stores and the scheduler, and forced recovery.
    recoverypb,
    /// How full a store's disk is.
    disk_usage,
    /// Region errors.
    errorpb,
    /// The client's requests and answers.
    kvrpcpb,
    /// Commands inside the Raft log.
    raft_cmdpb,
    /// What a store keeps on disk, and the envelope around a Raft message.
    raft_serverpb,
    /// Requests to the scheduler.
    pdpb,
    /// Many of the client's requests in one message.
    tikvpb,
}

pub use pdpb as schedulerpb;

impl metapb::Peer {
    /// A peer that votes.
    pub const fn voter(id: u64, store_id: u64) -> metapb::Peer {
        metapb::Peer { id, store_id, role: metapb::PeerRole::Voter as i32 }
    }

    /// A peer that only receives the log.
    pub const fn learner(id: u64, store_id: u64) -> metapb::Peer {
        metapb::Peer { id, store_id, role: metapb::PeerRole::Learner as i32 }
    }

    /// Whether it only receives the log.
    pub fn is_learner(&self) -> bool {
        self.role() == metapb::PeerRole::Learner
    }
}
