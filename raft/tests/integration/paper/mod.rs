//! One test for each sentence of the Raft paper or thesis that states a guarantee. Each test's comment quotes
//! its sentence.
//!
//! "The paper" is *In Search of an Understandable Consensus Algorithm (Extended Version)*, Ongaro and
//! Ousterhout. "The thesis" is Ongaro's *Consensus: Bridging Theory and Practice*. Tests are in the order of
//! the sections. A quotation only identifies the sentence and may be shortened, so see the source for its
//! exact words.

mod bench;
mod election;
mod membership;
mod replication;
mod safety;
mod snapshot;
mod thesis;
mod transfer;
