//! The clients and administrators that use the simulated cluster.
//!
//! | file | contents |
//! |---|---|
//! | `client.rs`, `request.rs`, `scan.rs`, `steady.rs` | clients of the raw API, and their requests |
//! | `txn_client.rs`, `link.rs` | transaction clients, and the simulated link that [`kv::client`] runs on |
//! | `transactions.rs`, `garbage.rs` | the transactions and garbage collections that those clients run |
//! | `routing.rs` | request routing and retries: the real client's policy, and the one of graded tests |
//! | `reshape.rs` | splits, membership changes and leader transfers |

pub(super) mod client;
mod garbage;
pub(super) mod link;
pub(super) mod request;
mod reshape;
mod routing;
mod scan;
pub(super) mod steady;
pub(super) mod transactions;
pub(super) mod txn_client;
