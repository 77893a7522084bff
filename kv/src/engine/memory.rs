//! An in-memory engine that is built on ordered maps and persists nothing. Tests use it as the reference for
//! the other engines.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, RwLock};

use bytes::Bytes;

use super::{Cf, Engine, Iter, Op, Read, Result, Snapshot, WriteBatch, check_key, is_empty_range};

type Map = BTreeMap<Bytes, Bytes>;

/// An engine in memory. A clone shares its data.
#[derive(Clone, Debug, Default)]
pub struct MemEngine {
    // Copy-on-write: a reader clones the `Arc` and releases the lock, so an iterator never blocks a writer. A
    // writer copies a map only while a reader still holds the old one.
    data: Arc<RwLock<Arc<Data>>>,
}

/// The contents of all column families at one point in time.
#[derive(Clone, Debug, Default)]
struct Data {
    cfs: [Arc<Map>; Cf::ALL.len()],
}

impl MemEngine {
    /// Creates an empty engine.
    pub fn new() -> MemEngine {
        MemEngine::default()
    }

    fn current(&self) -> Arc<Data> {
        self.data.read().expect("the lock is not poisoned").clone()
    }
}

impl Read for MemEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.current().get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'_>> {
        Ok(Box::new(self.current().pairs(cf, lower, upper)))
    }
}

impl Engine for MemEngine {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        batch.check_keys()?;
        let mut data = self.data.write().expect("the lock is not poisoned");
        let data = Arc::make_mut(&mut data);
        for op in batch.into_ops() {
            data.apply(op);
        }
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn snapshot(&self) -> Snapshot {
        self.current()
    }
}

impl Data {
    fn pairs(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Pairs {
        let map = self.cfs[cf as usize].clone();
        Pairs { map, lower: lower.map(Bytes::copy_from_slice), upper: upper.map(Bytes::copy_from_slice) }
    }

    fn apply(&mut self, op: Op) {
        match op {
            Op::Put { cf, key, value } => {
                Arc::make_mut(&mut self.cfs[cf as usize]).insert(key, value);
            }
            Op::Delete { cf, key } => {
                Arc::make_mut(&mut self.cfs[cf as usize]).remove(&key);
            }
        }
    }
}

impl Read for Data {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        check_key(key)?;
        Ok(self.cfs[cf as usize].get(key).cloned())
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'_>> {
        Ok(Box::new(self.pairs(cf, lower, upper)))
    }
}

/// An iterator over a key range of the in-memory engine. It owns the ordered map that it reads, so it cannot
/// also store an iterator that borrows that map. Instead it stores the bounds of the unread keys, and
/// searches the map again for each pair.
struct Pairs {
    map: Arc<Map>,
    lower: Bound<Bytes>,
    upper: Bound<Bytes>,
}

impl Pairs {
    fn remaining(&self) -> Option<std::collections::btree_map::Range<'_, Bytes, Bytes>> {
        let lower = self.lower.as_ref().map(Bytes::as_ref);
        let upper = self.upper.as_ref().map(Bytes::as_ref);
        // `BTreeMap::range` panics on a range that ends before it begins.
        if is_empty_range(lower, upper) { None } else { Some(self.map.range::<[u8], _>((lower, upper))) }
    }
}

impl Iterator for Pairs {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Result<(Bytes, Bytes)>> {
        let (key, value) = self.remaining()?.next().map(|(key, value)| (key.clone(), value.clone()))?;
        self.lower = Bound::Excluded(key.clone());
        Some(Ok((key, value)))
    }
}

impl DoubleEndedIterator for Pairs {
    fn next_back(&mut self) -> Option<Result<(Bytes, Bytes)>> {
        let (key, value) = self.remaining()?.next_back().map(|(key, value)| (key.clone(), value.clone()))?;
        self.upper = Bound::Excluded(key.clone());
        Some(Ok((key, value)))
    }
}
