//! Tests that the cost of a request depends on its result, and not on the history of the keys. The tests count
//! the work of a model of the engine, so they do not depend on the speed of the machine.

#![allow(clippy::unwrap_used)]

mod pointers;
mod requests;
mod resolving;
mod store;
