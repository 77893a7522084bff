//! The clients and administrators that use the simulated cluster.
//!
//! | file | contents |
//! |---|---|
//! | `client.rs`, `request.rs`, `steady.rs` | clients of the raw API, and their requests |
//! | `teller.rs`, `desk.rs` | transaction clients, and the simulated link that [`kv::client`] runs on |
//! | `money.rs`, `garbage.rs` | their programs: transactions and garbage collection |
//! | `cache.rs`, `route.rs` | how both kinds of clients find a region's leader |
//! | `reshape.rs` | splits, membership changes and leader transfers |

mod cache;
pub(super) mod client;
mod desk;
mod garbage;
pub(super) mod money;
pub(super) mod request;
mod reshape;
mod route;
pub(super) mod steady;
pub(super) mod teller;
