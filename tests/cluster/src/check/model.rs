//! The reference model of a region's data: a single-copy, crash-free key-value store that applies the
//! committed log.

use std::collections::BTreeMap;

use bytes::Bytes;
use harness::rng::fold_bytes;
use kv::engine::Cf;
use proto::metapb::Region;
use proto::raft_cmdpb::{AdminCmdType, CmdType, RaftCmdRequest, Request};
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

    /// Describes the first key at which the pairs in `found`, given by their digests, differ from the data as
    /// of `index`.
    pub fn describe_difference(&self, index: Index, found: &BTreeMap<DataKey, Digest>) -> String {
        let differs = |key: &&DataKey| {
            self.value_at(key, index).map(|value| pair_digest(key, value)) != found.get(key).copied()
        };
        let Some(key) = self.versions.keys().chain(found.keys()).filter(differs).min() else {
            return "no single key differs".to_owned();
        };
        let expected = match self.value_at(key, index) {
            Some(value) => format!("{key} should be {}", format_value(Some(value))),
            None => format!("{key} should be absent"),
        };
        let Some(digest) = found.get(key) else { return format!("{expected}, but is absent") };
        let versions = self.versions.get(key).into_iter().flatten();
        let mut values = versions.filter_map(|(since, value)| Some((since, value.as_ref()?)));
        match values.rfind(|(_, value)| pair_digest(key, value) == *digest) {
            Some((since, value)) => {
                format!("{expected}, but is {}, its value as of index {since}", format_value(Some(value)))
            }
            None => format!("{expected}, but has a value that no applied entry has given it"),
        }
    }

    /// Applies the command at `index`. Returns whether it takes effect, which requires that its epoch matches
    /// `region` and that all its keys are in range.
    pub fn apply(&mut self, index: Index, request: &RaftCmdRequest, region: &Region) -> bool {
        if !has_current_epoch(request, region)
            || !request.requests.iter().all(|request| is_within_region(request, region))
        {
            return false;
        }
        for request in &request.requests {
            self.execute(index, request, region);
        }
        true
    }

    /// Applies a split at `index`: moves the keys of the new region `part` out of this model, and returns
    /// them as the model of `part`, whose log begins at `base`.
    pub fn split_off(&mut self, index: Index, part: &Region, base: Index) -> Model {
        let mut born = Model::default();
        let moved: Vec<(DataKey, Bytes)> = self
            .versions
            .iter()
            .filter(|(key, _)| contains_key(part, &key.key))
            .filter_map(|(key, versions)| Some((key.clone(), versions.last()?.1.clone()?)))
            .collect();
        for (key, value) in moved {
            self.set_value(index, key.clone(), None);
            born.set_value(base, key, Some(value));
        }
        born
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

/// Returns whether the epoch of `request` matches `region`. The type of the command determines whether
/// `version`, `conf_ver`, both or neither are compared.
fn has_current_epoch(request: &RaftCmdRequest, region: &Region) -> bool {
    let (version, conf_ver) = match request.admin_request.as_ref().map(|admin| admin.cmd_type()) {
        None => (true, false),
        Some(
            AdminCmdType::InvalidAdmin
            | AdminCmdType::CompactLog
            | AdminCmdType::ComputeHash
            | AdminCmdType::VerifyHash,
        ) => (false, false),
        Some(AdminCmdType::ChangePeer) => (false, true),
        Some(AdminCmdType::Split | AdminCmdType::BatchSplit | AdminCmdType::TransferLeader) => (true, true),
    };
    let meant = request.header.as_ref().and_then(|header| header.region_epoch).unwrap_or_default();
    let now = region.region_epoch.unwrap_or_default();
    (!version || meant.version == now.version) && (!conf_ver || meant.conf_ver == now.conf_ver)
}

/// Returns whether `key` is in the range of `region`.
pub fn contains_key(region: &Region, key: &Bytes) -> bool {
    *key >= region.start_key && (region.end_key.is_empty() || *key < region.end_key)
}

fn is_within_region(request: &Request, region: &Region) -> bool {
    let is_before_end = |key: &Bytes| region.end_key.is_empty() || *key < region.end_key;
    let holds = |key: &Bytes| contains_key(region, key);
    match request.cmd_type() {
        CmdType::Put => request.put.as_ref().is_none_or(|put| holds(&put.key)),
        CmdType::Delete => request.delete.as_ref().is_none_or(|delete| holds(&delete.key)),
        CmdType::Get => request.get.as_ref().is_none_or(|get| holds(&get.key)),
        CmdType::DeleteRange => request.delete_range.as_ref().is_none_or(|range| {
            let end = &range.end_key;
            let ends_within = is_before_end(end) || *end == region.end_key;
            holds(&range.start_key) && (end.is_empty() || (*end >= region.start_key && ends_within))
        }),
        CmdType::Snap | CmdType::Invalid => true,
    }
}
