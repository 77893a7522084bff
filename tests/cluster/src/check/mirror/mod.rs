//! The checker's copies of each store's databases, built from its write batches: one as the store reads them,
//! and one as a power loss would leave them.

pub mod kv;
pub mod raft;

use std::collections::BTreeMap;

use ::kv::engine::Op;
use bytes::Bytes;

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
    /// A key that does not belong in this database, if the batch has one.
    pub misplaced: Option<Bytes>,
}

/// The encoded database key of either a Raft log entry or a metadata record. These keys sort by region, and
/// then by log index.
pub type SortedKey = Bytes;

impl Changes {
    /// Parses the operations of a batch written to `db`.
    pub fn of(db: Db, ops: &[Op]) -> Changes {
        let mut changes = Changes::default();
        for op in ops {
            let (cf, key, value) = match op {
                Op::Put { cf, key, value } => (*cf, key, Some(value)),
                Op::Delete { cf, key } => (*cf, key, None),
            };
            if cf != ::kv::engine::Cf::Raft {
                if db == Db::Raft {
                    changes.misplaced = Some(key.clone());
                }
                changes.data.push((super::history::DataKey { cf, key: key.clone() }, value.cloned()));
                continue;
            }
            match LocalKey::parse(key).filter(|local| local.belongs_to(db)) {
                Some(local) => {
                    changes.local.insert(key.clone(), (local, value.cloned()));
                }
                None => changes.misplaced = Some(key.clone()),
            }
        }
        changes
    }
}
