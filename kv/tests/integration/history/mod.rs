//! Tests that the cost of a request depends on the size of its result, and not on how often the keys were
//! written, locked or deleted before. The tests count the operations of a model of the storage engine, so
//! they do not depend on the speed of the machine.

mod pointers;
mod requests;
mod resolving;
mod store;
