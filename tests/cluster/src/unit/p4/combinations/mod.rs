//! Tests that run each command on every combination of a lock and up to two write records.
//!
//! | module | contents |
//! |---|---|
//! | [`results`] | the tests that compare each response and its writes with the model |
//! | [`read_errors`] | the tests that make each read of each command fail in turn |
//! | `states.rs` | the state of one key, and the enumeration of the reachable states |
//! | `command.rs` | the commands, and how they call the code under test |
//! | `reply.rs` | the responses of all commands in one form, and how they are compared |
//! | `model.rs` | the results that the course book allows for a command |
//! | `region.rs` | the fixture: a region that holds the keys, and whose reads can fail |

mod command;
mod model;
pub mod read_errors;
mod region;
mod reply;
pub mod results;
mod states;
