//! The gRPC services of the store and the scheduler. They are in a separate crate from their messages, so
//! that the Raft part of the course never compiles a gRPC stack.
//!
//! | module | service | served by |
//! |---|---|---|
//! | [`tikvpb`] | `Tikv`: raw and transactional requests of clients, and the streams between stores | every store |
//! | [`controlpb`] | `Control`: admin commands from `tinykv-ctl` to a region's peer | every store |
//! | [`controlpb`] | `Placement`: decommissioning, operators and scheduling options | the scheduler |
//! | [`controlpb`] | `Monitoring`: the health of the cluster | the scheduler |
//! | [`controlpb`] | `Conditions`: certificates that expire, and an unfinished restore; see [`conditions`] | the scheduler |
//! | [`controlpb`] | `Deadlocks`: the transactions that wait for locks | the scheduler |
//! | [`recoverypb`] | `SchedulerRecovery`: reports of stores, lost stores, holds on the GC safe point | the scheduler |
//! | [`recoverypb`] | `StoreRecovery`: forced recovery of replicas | every store |
//! | [`pdpb`] | `PD`: members, timestamps, ids, stores and regions | the scheduler |
//! | [`etcdserverpb`] | `KV` and `Lease`: shared state and leader election for schedulers | etcd, and partly the scheduler |
//!
//! [`streams`] has the metadata that the streams between stores carry. [`fields`] and [`unsupported`] say
//! what happens to the parts of kvproto that are left out, and [`items`] bounds the memory of a request.
//!
//! The names match kvproto, so that the official TiKV clients find the services. `tinykvpb` and
//! `schedulerpb`, which the handouts use, are aliases.

mod caller;
mod codec;
pub mod conditions;
pub mod fields;
pub mod items;
pub mod streams;
pub mod unsupported;

pub use caller::Caller;

/// The metadata key that marks a `GetRegionResponse` for whose region the scheduler knows no leader. Its `leader` is
/// only the peer to try first. If there is none, its header has an error.
pub const GUESSED_LEADER: &str = "tinykv-guessed-leader";

/// The store's service: `Tikv`.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, rust_2018_idioms)]
pub mod tikvpb {
    include!(concat!(env!("OUT_DIR"), "/tikvpb.rs"));
}

/// The server side of the service `Tikv`, as a store serves it. Unlike the plain server in [`tikvpb`], it
/// decodes each request as a [`fields::Decoded`], which includes the fields that the `.proto` files leave
/// out.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, rust_2018_idioms)]
pub mod served {
    include!(concat!(env!("OUT_DIR"), "/served/tikvpb.rs"));
}

/// The administration services: `Control` on a store, and `Placement` and `Monitoring` on the scheduler.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, rust_2018_idioms)]
pub mod controlpb {
    include!(concat!(env!("OUT_DIR"), "/controlpb.rs"));
}

/// The gRPC services that protect a cluster from lost or restored data directories: `SchedulerRecovery` on
/// the scheduler, and `StoreRecovery` on each store.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, rust_2018_idioms)]
pub mod recoverypb {
    include!(concat!(env!("OUT_DIR"), "/recoverypb.rs"));
}

/// The scheduler's service: `PD`.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, rust_2018_idioms)]
pub mod pdpb {
    include!(concat!(env!("OUT_DIR"), "/pdpb.rs"));
}

/// The services of etcd that schedulers use.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, rust_2018_idioms)]
pub mod etcdserverpb {
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
}

pub use pdpb as schedulerpb;
pub use tikvpb as tinykvpb;
