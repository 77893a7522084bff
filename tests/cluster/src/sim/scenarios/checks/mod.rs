//! Checks of a whole run. The checks of each store's side effects are in [`crate::check`].
//!
//! | file | checks that |
//! |---|---|
//! | `acts.rs`, `settled.rs` | the cluster converges and serves requests after the faults end |
//! | `demand.rs` | the cluster makes progress during the faults |
//! | `budget.rs`, `memory.rs` | events, messages and memory stay bounded |
//! | `leftovers.rs` | deleted log entries are no longer on disk |

pub(in crate::sim) mod acts;
mod budget;
mod demand;
mod leftovers;
mod memory;
pub(in crate::sim) mod settled;
