//! The simulated world: one seed decides a whole run of a cluster under faults, in virtual time.
//!
//! | file | what it tells |
//! |---|---|
//! | `profile.rs`, `swarm.rs`, `script.rs` | what a test may meet, and how a seed becomes a plan |
//! | `event.rs`, `world.rs` | what happens, and when |
//! | `store.rs`, `machine.rs`, `seam.rs`, `work.rs` | one store at its seams: input, duties, effects, death |
//! | `deed.rs` | what stores do, written down for a judge |
//! | `net.rs`, `transfer.rs` | messages and snapshots on their way |
//! | `client.rs`, `request.rs` | what clients ask for, and what they make of the answers |
//! | `faults.rs`, `strays.rs`, `restores.rs` | what goes wrong |
//! | `scheduler.rs`, `scheduler_core.rs`, `word.rs`, `reshape.rs`, `many.rs` | clusters whose regions split and move |
//! | `teller.rs`, `desk.rs`, `money.rs` | clients that have transactions |
//! | `garbage.rs` | how old versions go |
//! | `cache.rs`, `route.rs` | what clients know of the regions, and whom they ask |
//! | `modes.rs` | the modes that the product offers, in a student's runs |
//! | `beyond.rs`, `leases.rs`, `load.rs`, `harsh.rs`, `limits.rs` | plans beyond the course |
//! | `demand.rs`, `memory.rs` | what is demanded while faults go on |
//! | `bootstrap.rs` | what goes wrong before the cluster is one |
//! | `settled.rs`, `acts.rs`, `laws.rs`, `budget.rs`, `leftovers.rs` | the three acts, and what is demanded of a healed cluster |
//! | `play.rs`, `story.rs` | from a run to a verdict, and to words |
//!
//! Entry point: [`profile::StoreTest`] as a [`Simulation`](harness::simulation::Simulation).

mod acts;
mod beyond;
pub mod bootstrap;
mod budget;
mod cache;
mod client;
mod deed;
mod demand;
mod desk;
pub mod event;
mod faults;
mod garbage;
mod harsh;
pub mod laws;
mod leases;
mod leftovers;
mod limits;
mod load;
mod machine;
pub mod many;
mod memory;
mod modes;
mod money;
mod net;
mod play;
pub mod profile;
mod request;
mod reshape;
mod restores;
mod route;
mod scheduler;
mod scheduler_core;
pub mod script;
mod seam;
mod settled;
mod store;
mod story;
mod strays;
mod swarm;
mod teller;
mod transfer;
mod word;
mod work;
mod world;
