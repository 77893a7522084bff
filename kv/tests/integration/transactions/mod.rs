//! Tests the client's transactions against a store in the same process.

mod link;
mod rounds;
mod sequences;
