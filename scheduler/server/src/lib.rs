//! The scheduler's process: the gRPC services around the core, and its persistent storage.
//!
//! | module | purpose |
//! |---|---|
//! | [`leadership`] | serializes requests to the core, and holds back responses until their state is durable |
//! | [`durable`], [`disk`] | the storage interface, and its implementation on a fjall database |
//! | [`etcd`], `election` | the same state in etcd, and leader election among several schedulers |
//! | [`service`] | the services `pdpb.PD`, those of `controlpb`, and `recoverypb.SchedulerRecovery` |
//! | `control` | operators, instructions and stores as protocol messages |
//! | [`rebuild`] | starting again after the state was lost |
//! | `status` | the status page, metrics and health check, on the gRPC port |
//! | `health`, `events` | the cluster's problems in sentences; the log of changes to stores, and of ended operators |
//! | `conditions` | damaged replicas, certificates that expire, an unfinished restore, and the regions to wake |
//! | `storage_health` | whether the scheduler's own storage is stalled, slow or nearly full |
//! | [`flags`] | the command line |
//! | [`server`] | start-up, connection limits and graceful shutdown |
//!
//! After a failed write, the scheduler sends no response until it has loaded the state again, because only
//! then does it know which ids and timestamps are reserved. A single scheduler exits in that case, and one of
//! several becomes a standby.
//!
//! While there is no leader, stores and clients keep working with the regions that they already know. No
//! store can join, no transaction gets a timestamp, and clients that need to look up a region wait.

mod clock;
mod conditions;
mod control;
pub mod disk;
pub mod durable;
mod election;
pub mod etcd;
mod events;
pub mod flags;
mod guard;
mod health;
pub mod leadership;
pub mod rebuild;
pub mod server;
pub mod service;
mod status;
mod storage_health;
