//! The reference model of a region's data: a single-copy, crash-free key-value store that applies the
//! committed log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use harness::rng::fold_bytes;
use kv::engine::Cf;
use prost::Message;
use proto::eraftpb::{ConfChange, Entry, EntryType};
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::{AdminCmdType, AdminRequest, ChangePeerRequest, CmdType, RaftCmdRequest, Request};
use raft::Index;

use super::history::{DataKey, format_value};

/// A hash of a set of key-value pairs: the sum of the hashes of the pairs. Equal data has equal hashes, in
/// whatever order it was written.
pub type Digest = u128;

/// Returns the digest of one key-value pair.
pub fn pair_digest(key: &DataKey, value: &[u8]) -> Digest {
    let half = |seed: u64| {
        let digest = fold_bytes(seed ^ key.cf as u64, &key.key);
        harness::rng::mix(fold_bytes(digest, value))
    };
    u128::from(half(0x6a09_e667_f3bc_c908)) << 64 | u128::from(half(0xbb67_ae85_84ca_a73b))
}

/// The data of one region, with the history of every key.
#[derive(Debug, Default)]
pub struct Model {
    /// Every value that each key has had, with the index at which it was set.
    versions: BTreeMap<DataKey, Vec<(Index, Option<Bytes>)>>,
    digest: Digest,
}

impl Model {
    /// Returns a hash of the key-value data that the region should hold now, according to the checker's
    /// reference copy.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns the value of `key` as of `index`.
    pub fn value_at(&self, key: &DataKey, index: Index) -> Option<&Bytes> {
        let versions = self.versions.get(key)?;
        let count = versions.partition_point(|&(since, _)| since <= index);
        versions[..count].last()?.1.as_ref()
    }

    /// Returns the digest of `key` and its value as of `index`, or `None` if it is absent.
    pub fn digest_of(&self, key: &DataKey, index: Index) -> Option<Digest> {
        self.value_at(key, index).map(|value| pair_digest(key, value))
    }

    /// Returns the keys of `region` at which the pairs in `found`, given by their digests, differ from the data
    /// as of `index`.
    pub fn differing_keys(
        &self,
        index: Index,
        region: &Region,
        found: &BTreeMap<DataKey, Digest>,
    ) -> BTreeSet<DataKey> {
        let keys = self.versions.keys().chain(found.keys()).filter(|key| contains_key(region, &key.key));
        keys.filter(|key| self.digest_of(key, index) != found.get(key).copied()).cloned().collect()
    }

    /// Describes how the pair with the digest `found` differs from the value of `key` as of `index`.
    pub fn describe_key(&self, index: Index, key: &DataKey, found: Option<Digest>) -> String {
        let expected = match self.value_at(key, index) {
            Some(value) => format!("{key} should be {}", format_value(Some(value))),
            None => format!("{key} should be absent"),
        };
        let Some(digest) = found else { return format!("{expected}, but is absent") };
        let versions = self.versions.get(key).into_iter().flatten();
        let mut values = versions.filter_map(|(since, value)| Some((since, value.as_ref()?)));
        match values.rfind(|(_, value)| pair_digest(key, value) == digest) {
            Some((since, value)) => {
                format!("{expected}, but is {}, its value as of index {since}", format_value(Some(value)))
            }
            None => format!("{expected}, but has a value that no applied entry has given it"),
        }
    }

    /// Executes the command at `index` of the log of `region`.
    pub fn apply(&mut self, index: Index, request: &RaftCmdRequest, region: &Region) {
        for request in &request.requests {
            self.execute(index, request, region);
        }
    }

    /// Undoes all changes after `index`.
    pub fn rewind(&mut self, index: Index) {
        self.versions.values_mut().for_each(|versions| versions.retain(|&(since, _)| since <= index));
        let digests = self.versions.keys().filter_map(|key| self.digest_of(key, index));
        self.digest = digests.fold(0, Digest::wrapping_add);
    }

    /// Applies a split at `index`: moves the keys of the new region `part` out of this model, and returns
    /// them as the model of `part`, whose log begins at `base`.
    pub fn split_off(&mut self, index: Index, part: &Region, base: Index) -> Model {
        let mut new_model = Model::default();
        let moved: Vec<(DataKey, Bytes)> = self
            .versions
            .iter()
            .filter(|(key, _)| contains_key(part, &key.key))
            .filter_map(|(key, versions)| Some((key.clone(), versions.last()?.1.clone()?)))
            .collect();
        for (key, value) in moved {
            self.set_value(index, key.clone(), None);
            new_model.set_value(base, key, Some(value));
        }
        new_model
    }

    fn execute(&mut self, index: Index, request: &Request, region: &Region) {
        if let Some(put) = &request.put
            && let Some(key) = data_key(&put.cf, &put.key)
        {
            self.set_value(index, key, Some(put.value.clone()));
        } else if let Some(delete) = &request.delete
            && let Some(key) = data_key(&delete.cf, &delete.key)
        {
            self.set_value(index, key, None);
        } else if let Some(range) = &request.delete_range
            && let Some(first) = data_key(&range.cf, &range.start_key)
        {
            let end = if range.end_key.is_empty() { &region.end_key } else { &range.end_key };
            let is_before_end = |key: &DataKey| key.cf == first.cf && (end.is_empty() || key.key < *end);
            let keys: Vec<DataKey> = self
                .versions
                .range(first.clone()..)
                .map(|(key, _)| key.clone())
                .take_while(is_before_end)
                .collect();
            keys.into_iter().for_each(|key| self.set_value(index, key, None));
        }
    }

    fn set_value(&mut self, index: Index, key: DataKey, value: Option<Bytes>) {
        let old = self.versions.get(&key).and_then(|versions| versions.last()?.1.clone());
        if let Some(old) = old {
            self.digest = self.digest.wrapping_sub(pair_digest(&key, &old));
        } else if value.is_none() {
            return;
        }
        if let Some(value) = &value {
            self.digest = self.digest.wrapping_add(pair_digest(&key, value));
        }
        self.versions.entry(key).or_default().push((index, value));
    }
}

/// Combines the column family name `cf` and the `key` of a client's request into a `DataKey`, which
/// identifies one stored value. Returns `None` if clients may not use that column family.
pub fn data_key(cf: &str, key: &Bytes) -> Option<DataKey> {
    Some(DataKey { cf: Cf::of_client(cf)?, key: key.clone() })
}

/// Returns the command in `entry`, or `None` if it has none or cannot be decoded. If the context of a
/// `ConfChange` is not its command, returns one that has only the type of the change and the peer's id.
pub fn decode_command(entry: &Entry) -> Option<RaftCmdRequest> {
    let data = Some(entry.data.clone()).filter(|data| !data.is_empty())?;
    if entry.entry_type() == EntryType::EntryNormal {
        return RaftCmdRequest::decode(data).ok();
    }
    let ConfChange { change_type, node_id, context } = ConfChange::decode(data).ok()?;
    let command = RaftCmdRequest::decode(context).ok().filter(|command| command.admin_request.is_some());
    command.or_else(|| {
        let peer = Some(Peer { id: node_id, ..Peer::default() });
        let change_peer = Some(ChangePeerRequest { change_type, peer });
        let admin =
            AdminRequest { cmd_type: AdminCmdType::ChangePeer.into(), change_peer, ..Default::default() };
        Some(RaftCmdRequest { admin_request: Some(admin), ..RaftCmdRequest::default() })
    })
}

/// Returns the digest that `request` gives `key` if it is executed: `Some(None)` for a deletion, and `None` if
/// it does not write the key.
pub fn written_digest(request: &RaftCmdRequest, key: &DataKey) -> Option<Option<Digest>> {
    let is_cf = |cf: &str| Cf::of_client(cf) == Some(key.cf);
    request.requests.iter().rev().find_map(|request| {
        if let Some(put) = &request.put {
            return (put.key == key.key && is_cf(&put.cf)).then(|| Some(pair_digest(key, &put.value)));
        }
        if let Some(delete) = &request.delete {
            return (delete.key == key.key && is_cf(&delete.cf)).then_some(None);
        }
        let range = request.delete_range.as_ref()?;
        let is_inside = range.start_key <= key.key && (range.end_key.is_empty() || key.key < range.end_key);
        (is_inside && is_cf(&range.cf)).then_some(None)
    })
}

/// Returns whether `request` only reads.
pub fn is_read_only(request: &RaftCmdRequest) -> bool {
    let is_read = |request: &Request| matches!(request.cmd_type(), CmdType::Get | CmdType::Snap);
    request.admin_request.is_none() && request.requests.iter().all(is_read)
}

/// What a store may safely do with a committed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Execution {
    /// The write has the region's epoch and keys, so nothing justifies rejecting it.
    Required,
    /// The epoch is outdated, but the keys are still in the region. The reference solution executes the write
    /// if `has_current_version` is set.
    Optional {
        /// Whether only `conf_ver` is outdated.
        has_current_version: bool,
    },
    /// The write refers to keys outside the region.
    Forbidden,
}

impl Execution {
    /// Classifies `request`, which is applied to `region`. A command that writes no keys is `Required`.
    pub fn of(request: &RaftCmdRequest, region: &Region) -> Execution {
        if request.requests.is_empty() || is_read_only(request) {
            return Execution::Required;
        }
        let request_epoch =
            request.header.as_ref().and_then(|header| header.region_epoch).unwrap_or_default();
        let now = region.region_epoch.unwrap_or_default();
        let has_current_version = request_epoch.version == now.version;
        // An empty end key means the end of the range that the client knows.
        let mut ranges = request.requests.iter().filter_map(|request| request.delete_range.as_ref());
        let depends_on_range = ranges.any(|range| range.end_key.is_empty() && !region.end_key.is_empty());
        if !request.requests.iter().all(|request| is_within_region(request, region))
            || (depends_on_range && !has_current_version)
        {
            Execution::Forbidden
        } else if request_epoch == now {
            Execution::Required
        } else {
            Execution::Optional { has_current_version }
        }
    }
}

/// Returns whether `key` is in the range of `region`.
pub fn contains_key(region: &Region, key: &Bytes) -> bool {
    *key >= region.start_key && (region.end_key.is_empty() || *key < region.end_key)
}

fn is_within_region(request: &Request, region: &Region) -> bool {
    let is_before_end = |key: &Bytes| region.end_key.is_empty() || *key < region.end_key;
    let in_region = |key: &Bytes| contains_key(region, key);
    match request.cmd_type() {
        CmdType::Put => request.put.as_ref().is_none_or(|put| in_region(&put.key)),
        CmdType::Delete => request.delete.as_ref().is_none_or(|delete| in_region(&delete.key)),
        CmdType::Get => request.get.as_ref().is_none_or(|get| in_region(&get.key)),
        CmdType::DeleteRange => request.delete_range.as_ref().is_none_or(|range| {
            let end = &range.end_key;
            let ends_within = is_before_end(end) || *end == region.end_key;
            in_region(&range.start_key) && (end.is_empty() || (*end >= region.start_key && ends_within))
        }),
        CmdType::Snap | CmdType::Invalid => true,
    }
}
