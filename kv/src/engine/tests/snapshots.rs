//! Tests what a snapshot of [`FjallEngine`] shows when it overlaps with other operations of the engine. Each
//! test forces one particular order of events.

use std::ops::Bound::Unbounded;
use std::thread;

use fjall::AbstractTree as _;

use super::super::{Cf, Engine, FjallEngine, Read, WriteBatch};
use super::{flush_and_compact, wait_until};

fn put(engine: &FjallEngine, cf: Cf, value: &str) {
    let mut batch = WriteBatch::new();
    batch.put(cf, "key", value.to_owned());
    engine.write(batch).unwrap();
}

/// Stalls a commit, lets a compaction finish meanwhile, and checks that readers do not see the commit's batch
/// yet. The stalled commit holds fjall's journal lock, as an fsync does, so the test also shows that reads do
/// not need that lock.
#[test]
fn a_compaction_during_a_commit_does_not_expose_the_batch() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path().join("kv"), &Cf::ALL).unwrap();
    put(&engine, Cf::Default, "old");
    put(&engine, Cf::Lock, "other");
    // The tree is flushed directly, so that the background thread stays idle.
    engine.keyspace_of(Cf::Lock).tree.flush_active_memtable(0).unwrap();
    let db = engine.database();
    let snapshot = thread::scope(|scope| {
        // A commit takes this lock after it has written the journal and before it changes a memtable.
        let _stall = db.supervisor.keyspaces.write().unwrap();
        let batch_seqno = db.seqno();
        scope.spawn(|| put(&engine, Cf::Default, "new"));
        wait_until("the commit has its sequence number", || db.seqno() > batch_seqno);
        engine.keyspace_of(Cf::Lock).major_compact().unwrap();
        assert_eq!(engine.get(Cf::Default, b"key").unwrap().unwrap(), "old");
        assert_eq!(engine.range(Cf::Default, Unbounded, Unbounded).unwrap().count(), 1);
        engine.snapshot()
    });
    assert_eq!(snapshot.get(Cf::Default, b"key").unwrap().unwrap(), "old");
    assert_eq!(engine.get(Cf::Default, b"key").unwrap().unwrap(), "new");
}

#[test]
fn a_snapshot_of_a_reopened_empty_engine_does_not_invalidate_later_snapshots() {
    // The outcome depends on the order of sequence numbers in a hash map, so the test varies them.
    for writes in 1..=8 {
        let root = super::directory();
        let path = root.path().join("kv");
        drop(FjallEngine::open(&path, &Cf::ALL).unwrap());
        let engine = FjallEngine::open(&path, &Cf::ALL).unwrap();
        let empty = engine.snapshot();
        let mut snapshots = Vec::new();
        for round in 0..12 {
            (0..writes).for_each(|_| put(&engine, Cf::Default, &round.to_string()));
            snapshots.push(engine.snapshot());
            flush_and_compact(&engine, Cf::Default);
        }
        assert_eq!(empty.get(Cf::Default, b"key").unwrap(), None);
        for (round, snapshot) in snapshots.iter().enumerate() {
            assert_eq!(snapshot.get(Cf::Default, b"key").unwrap().unwrap(), round.to_string());
        }
    }
}
