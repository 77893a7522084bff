//! The gRPC services of the store and of the scheduler, apart from their messages so that the Raft part of the course never
//! compiles a gRPC stack.
//!
//! | module | service | who serves it |
//! |---|---|---|
//! | [`tikvpb`] | `Tikv`: raw and transactional requests of clients, and the streams between stores | every store |
//! | [`controlpb`] | `Control`: what `tinykv-ctl` asks of a region's peer | every store |
//! | [`controlpb`] | `Placement`: stores that leave, and what is being moved | the scheduler |
//! | [`recoverypb`] | `SchedulerRecovery`: reports of stores, lost stores, holds on the GC safe point | the scheduler |
//! | [`recoverypb`] | `StoreRecovery`: forced recovery of replicas | every store |
//! | [`pdpb`] | `PD`: members, timestamps, ids, stores and regions | the scheduler |
//! | [`etcdserverpb`] | `KV` and `Lease`: where several schedulers keep their state, and elect one of them | etcd |
//!
//! [`streams`] has the metadata that the streams between stores carry.
//!
//! Names are kvproto's, so that official clients find them; the handouts' words *tinykvpb* and *schedulerpb* are aliases.

mod released;
pub mod streams;

#[doc(hidden)]
pub use released::{numbers, page};
#[doc(hidden)]
pub use runtime::{address, connections, descriptors, hosts, program, text};

/// The store's service: `Tikv`.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, rust_2018_idioms)]
pub mod tikvpb {
    include!(concat!(env!("OUT_DIR"), "/tikvpb.rs"));
}

/// What operators ask a store, `Control`, and the scheduler, `Placement`.
#[allow(missing_docs, clippy::all, clippy::too_many_lines, rust_2018_idioms)]
pub mod controlpb {
    include!(concat!(env!("OUT_DIR"), "/controlpb.rs"));
}

/// The services for recovery: `SchedulerRecovery` and `StoreRecovery`.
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
