//! Implements `tinykv-ctl accept-loss`, which lets a stopped standalone store start without the writes that its journals
//! have lost.
//!
//! Each column family reaches its table files at another time, so a lost batch can survive in some of them. That breaks
//! what a transaction's records say about each other, which this command repairs.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Bound::Unbounded;
use std::path::Path;
use std::sync::{Arc, mpsc};

use anyhow::{Context, Result, bail};
use kv::codec::{decode_key, encode_version, split_version};
use kv::engine::{Cf, Engine, FjallEngine, Read, WriteBatch};
use kv::storage::{Reader, StandaloneStorage, Storage};
use kv::txn::mvcc::{Kind, Lock, MvccReader, Write};
use progress::Progress;
use runtime::disk::{RAFT_DIR, SNAP_DIR, exists};
use runtime::text::readable;

use crate::inspect::find_kvdb;

/// Accepts the loss of the store at `path`, and returns the text that describes it.
///
/// # Errors
/// The directory holds no standalone store, is in use, or has other damage.
pub(crate) fn accept_loss(path: &Path) -> Result<String> {
    let kvdb = find_kvdb(path)?;
    if exists(&path.join(RAFT_DIR))? || exists(&path.join(SNAP_DIR))? {
        bail!(
            "{} belongs to a store of a cluster, whose vote could make the other stores lose the same writes: \
             replace the store (docs/src/recover-store.md)",
            path.display()
        );
    }
    let mut text = match FjallEngine::accept_loss(&kvdb, &Cf::ALL)? {
        Some(loss) => format!(
            "the store can start, without the damaged or missing writes and {} intact batches after them. {} has \
             its journals as they were",
            loss.dropped_batches,
            loss.copy.display()
        ),
        None => "the store's journals have lost no writes".to_owned(),
    };
    let lost_keys = repair(&FjallEngine::open(&kvdb, &Cf::ALL)?)
        .context("the store has damage outside its journals, and needs a backup (docs/src/backup.md)")?;
    if !lost_keys.is_empty() {
        text += "\nthese transactional keys have lost a value, which now reads as a deletion:";
        lost_keys.iter().try_for_each(|key| write!(text, "\n{}", readable(key)))?;
    }
    Ok(text)
}

/// Reads all data. Removes the locks of finished transactions, and turns each put whose value is missing into a delete.
/// Returns the keys of those puts.
fn repair(engine: &FjallEngine) -> Result<BTreeSet<Vec<u8>>> {
    let (mut batch, mut lost_keys) = (WriteBatch::new(), BTreeSet::new());
    let (progress, reader) = (Progress::new("reading all keys", 0), reader_of(engine)?);
    let mut is_lost = |key: &[u8], start_ts: u64| {
        let is_lost = engine.get(Cf::Default, &encode_version(key, start_ts))?.is_none();
        lost_keys.extend(is_lost.then(|| key.to_vec()));
        anyhow::Ok(is_lost)
    };
    for cf in Cf::ALL {
        progress.detail(cf.name());
        for pair in engine.range(cf, Unbounded, Unbounded)? {
            let (stored, record) = pair?;
            if cf == Cf::Write
                && let Some(key) = split_version(&stored).and_then(|(encoded, _)| decode_key(encoded))
                && let Ok(write @ Write { kind: Kind::Put, short_value: None, .. }) =
                    Write::decode(record.clone())
                && is_lost(&key, write.start_ts)?
            {
                batch.put(cf, stored, Write { kind: Kind::Delete, ..write }.encode());
            } else if cf == Cf::Lock
                && let (Some(key), Ok(lock)) = (decode_key(&stored), Lock::decode(record))
            {
                if MvccReader::new(&*reader).current_write(&key, lock.ts)?.is_some() {
                    batch.delete(cf, stored);
                } else if lock.kind == Kind::Put && lock.short_value.is_none() && is_lost(&key, lock.ts)? {
                    batch.put(cf, stored, Lock { kind: Kind::Delete, ..lock }.encode());
                }
            }
        }
    }
    engine.write(batch)?;
    engine.sync()?;
    Ok(lost_keys)
}

/// Returns a reader of `engine`. It uses only the trait [`Storage`], because students design the rest of the storage.
fn reader_of(engine: &FjallEngine) -> Result<Box<dyn Reader>> {
    let (sender, receiver) = mpsc::channel();
    let storage = StandaloneStorage::new(Arc::new(engine.clone()));
    storage.async_snapshot(&Default::default(), Box::new(move |reader| drop(sender.send(reader))));
    Ok(receiver.recv()??)
}
