//! Creates the storage under test. At the open level, students write its constructor too, so the process that
//! verifies a recorded test must not call it.

use std::sync::Arc;

use harness::evidence::{self, Mode};
use kv::engine::Engine;
use kv::storage::{Callback, KeyRange, Modify, Reader, Result, StandaloneStorage, Storage};
use proto::kvrpcpb::Context;

/// Returns a `StandaloneStorage` on `engine`, or a stand-in if its results are replayed.
pub fn open(engine: Arc<dyn Engine>) -> Arc<dyn Storage> {
    if evidence::mode() == Mode::Read { Arc::new(Replayed) } else { Arc::new(StandaloneStorage::new(engine)) }
}

/// A storage that is never called, because its results come from a recording.
struct Replayed;

impl Storage for Replayed {
    fn async_snapshot(&self, _: &Context, _: Callback<Box<dyn Reader>>) {
        unreachable!("a replay does not call the storage")
    }

    fn async_write(&self, _: &Context, _: u64, _: Vec<Modify>, _: Callback<()>) {
        unreachable!("a replay does not call the storage")
    }

    fn writable_range(&self, _: &Context) -> Result<KeyRange> {
        unreachable!("a replay does not call the storage")
    }
}
