//! The client for the requests that a store sends on its own behalf.
//!
//! The checks that guard clients' requests send requests themselves. If those passed the same checks, each would cause
//! further ones without end. This client is [`Caller::Store`], which the restore gate does not check.

use client::pd::Pd;
use client::{Client, Options};
use rpc::Caller;

/// Returns a client with the default options.
pub(crate) fn new(pd: Pd) -> Client {
    with_options(pd, Options::default())
}

pub(crate) fn with_options(pd: Pd, options: Options) -> Client {
    Client::new(pd, options).with_caller(Caller::Store)
}
