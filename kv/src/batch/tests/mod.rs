//! Tests of the batch system: stepped manually, on threads, and under a model checker. With the feature
//! `shuttle`, only the model checker's tests run.

#[cfg_attr(feature = "shuttle", allow(dead_code))]
mod kit;
#[cfg(not(feature = "shuttle"))]
mod mailbox;
#[cfg(not(feature = "shuttle"))]
mod manual;
#[cfg(feature = "shuttle")]
mod proof;
#[cfg(not(feature = "shuttle"))]
mod rounds;
#[cfg(not(feature = "shuttle"))]
mod threads;
