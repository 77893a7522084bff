//! The graded tests of part 5, the transaction client.
//!
//! The client runs against a model of a cluster, so its grade does not depend on the student's earlier parts.
//! Unit tests and simulations share the model and the checks for harm. They differ in how they choose faults.
//!
//! | module | contents |
//! |---|---|
//! | [`suite`] | the list of tests, and their points |
//! | `unit` | scripted cases, most of which try a fault at every call of an operation |
//! | `sim` | concurrent transactions under faults that are drawn from a seed |
//! | `world` | virtual time and the network, which connect the following modules |
//! | `process` | runs the code under test, and records what it does for re-verification |
//! | `cluster`, [`store`] | the model: regions, leaders and timestamps; locks and write records |
//! | `monitor`, `rules` | the checks of the client's guarantees |
//! | `log`, `describe` | the event log and the trace |

mod cluster;
mod describe;
mod log;
mod monitor;
mod process;
mod rules;
mod sim;
pub mod store;
pub mod suite;
mod unit;
mod world;
