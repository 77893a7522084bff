//! The scheduler as a process: gRPC around the pure core, and the files it keeps.
//!
//! | file | what it tells |
//! |---|---|
//! | [`leadership`] | the core while it may be asked: answers wait until what they rest on is safe |
//! | [`durable`], [`disk`] | the core's state, and a fjall database that keeps it |
//! | [`etcd`], [`election`] | the same state in etcd, and several schedulers, of which one leads |
//! | [`service`] | the services `pdpb.PD`, `controlpb.Placement` and `recoverypb.SchedulerRecovery`, one method for each request |
//! | [`control`] | operators, instructions and stores as protocol messages |
//! | [`rebuild`] | starting again after the state was lost |
//! | [`status`] | a page for people, metrics and health, at the same address |
//! | [`flags`] | the command line |
//! | [`server`] | binding, serving, stopping; how many connections there may be |
//!
//! After a failed write nothing leaves any more: no answer, on no stream, until the state has been read again: so it is known what has
//! been given away. Alone, a scheduler ends then; among others, it follows.
//!
//! While no scheduler leads, stores and clients that know their regions go on; no store can join, and clients that look for a leader wait.

mod clock;
pub mod control;
pub mod disk;
pub mod durable;
pub mod election;
pub mod etcd;
pub mod flags;
mod guard;
pub mod leadership;
pub mod rebuild;
pub mod server;
pub mod service;
pub mod status;
