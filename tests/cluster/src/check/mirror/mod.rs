//! The checker's copies of each store's databases, built from its write batches: one as the store reads them,
//! and one as a power loss would leave them.

pub mod kv;
pub mod raft;

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;

use ::kv::engine::{Cf, Op, Read};
use bytes::Bytes;
use prost::Message;

use super::keys::LocalKey;
use super::observe::Db;

/// A parsed write batch: the last change to each Raft log or metadata key, and the changes to user data in
/// order.
#[derive(Debug, Default)]
pub struct Changes {
    /// The changes to Raft log and metadata keys; `None` is a deletion.
    pub local: BTreeMap<SortedKey, (LocalKey, Option<Bytes>)>,
    /// The data changes, as key and new value; `None` is a deletion.
    pub data: Vec<(super::history::DataKey, Option<Bytes>)>,
    /// The encoded region states that the batch puts, in order. A region may have several.
    pub region_states: Vec<Bytes>,
    /// A key of a log entry or of user data that the batch puts into the wrong database or column family, if
    /// there is one. Other keys that the store never reads are ignored, because their number is bounded.
    pub misplaced_key: Option<Bytes>,
}

/// The encoded database key of either a Raft log entry or a metadata record. These keys sort by region, and
/// then by log index.
pub type SortedKey = Bytes;

impl Changes {
    /// Parses the operations of a batch written to `db`.
    pub fn from_batch(db: Db, ops: &[Op]) -> Changes {
        let mut changes = Changes::default();
        for op in ops {
            let (cf, key, value) = match op {
                Op::Put { cf, key, value } => (*cf, key, Some(value)),
                Op::Delete { cf, key } => (*cf, key, None),
            };
            changes.add(db, cf, key.clone(), value.cloned());
        }
        changes
    }

    /// Reads all `contents` of `db`, as if one batch had written them.
    ///
    /// # Errors
    /// A description of the read that failed.
    pub fn load(db: Db, contents: &dyn Read) -> Result<Changes, String> {
        let mut all = Changes::default();
        for cf in Cf::ALL {
            for pair in contents.range(cf, Unbounded, Unbounded).map_err(|error| error.to_string())? {
                let (key, value) = pair.map_err(|error| error.to_string())?;
                all.add(db, cf, key, Some(value));
            }
        }
        Ok(all)
    }

    fn add(&mut self, db: Db, cf: Cf, key: Bytes, value: Option<Bytes>) {
        let local = LocalKey::parse(&key).filter(|_| cf == Cf::Raft);
        if let Some(local) = local.filter(|local| local.belongs_to(db)) {
            self.region_states.extend(value.clone().filter(|_| matches!(local, LocalKey::RegionState(_))));
            self.local.insert(key, (local, value));
        } else if cf != Cf::Raft && db == Db::Kv {
            self.data.push((super::history::DataKey { cf, key }, value));
        } else if value.is_some() && (cf != Cf::Raft || matches!(local, Some(LocalKey::Log(..)))) {
            self.misplaced_key = Some(key);
        }
    }
}

fn decode_record<M: Message + Default>(
    value: &Option<Bytes>,
    label: &str,
    region_id: u64,
) -> Result<Option<M>, String> {
    let decode = |value: &Bytes| M::decode(value.clone());
    let message = value.as_ref().map(decode).transpose();
    message.map_err(|error| format!("the {label} of region {region_id} cannot be read: {error}"))
}
