//! Tests of an apply FSM whose engine fails a read, but still accepts writes.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use kv::engine::{self, Cf, Engine, Iter, Read, Snapshot, WriteBatch};

use crate::unit::fixture::applying::Applying;
use crate::unit::fixture::words::{apply_state, command, data, delete_range_cf, entry, put_entry, region};
use crate::unit::{Check, Promise, ensure, story};

/// > or if the execution returns `Error::Engine`
///
/// > Every peer applies each entry once, in log order, with the same result.
const STOPS_STORE: Promise = Promise::new(
    "kv::raftstore::operation::apply_committed::Apply::apply_entry, 2b-store.md#invariants-to-keep-in-mind, \
     kv::raftstore::operation::apply_committed::Apply::handle_committed_entries",
    "an entry that fails because of the engine stops the store, and does not count as applied",
    "the other replicas would execute it, and this one would diverge permanently",
);

/// A wrapper around kvdb whose scans fail.
struct FailingScanEngine(Arc<dyn Engine>);

impl Read for FailingScanEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> engine::Result<Option<Bytes>> {
        self.0.get(cf, key)
    }

    fn range(&self, _: Cf, _: Bound<&[u8]>, _: Bound<&[u8]>) -> engine::Result<Iter<'_>> {
        Err(std::io::Error::other("the disk cannot be read").into())
    }
}

impl Engine for FailingScanEngine {
    fn write(&self, batch: WriteBatch) -> engine::Result<()> {
        self.0.write(batch)
    }

    fn sync(&self) -> engine::Result<()> {
        self.0.sync()
    }

    fn snapshot(&self) -> Snapshot {
        self.0.snapshot()
    }
}

/// Checks that a range deletion that cannot find its keys is not skipped like an invalid command.
pub(super) fn engine_error_is_no_rejection() -> Check {
    let mut fsm = Applying::with_kvdb(region(3), |kvdb| Arc::new(FailingScanEngine(kvdb)))?;
    story::note("every scan of kvdb fails; entry 6 puts the key b, and entry 7 deletes a..c".to_owned());
    fsm.apply_entries(6, &[put_entry(6, 6, "b", "1")]);
    fsm.apply_entries(6, &[entry(7, 6, &command(&[delete_range_cf("", "a", "c")]))]);
    let image = fsm.data();
    // A solution may find the keys in an engine snapshot, which still works.
    let is_skipped = apply_state(&image).applied_index == 7 && !data(&image, Cf::Default).is_empty();
    ensure!(STOPS_STORE, !is_skipped, "entry 7 could not delete the key b, but kvdb records it as applied");
    Ok(())
}
