//! Decides at which keys a region may be split.
//!
//! Transactions store their keys in an order-preserving encoding (`encode_key`). TiKV's official
//! transactional clients decode region boundaries, and fail on a boundary that is not in this encoding. A
//! split cannot be undone, so a bad boundary must be rejected before the split.

use bytes::Bytes;
use kv::codec::{encode_key, encoded_len, first_key_from};
use kv::raftstore::command::{AdminCommand, Command, CommandBody};
use proto::metapb::Region;
use proto::recoverypb::KeyFormat;
use tonic::Status;

use super::{KeyFormats, Rejection};
use crate::status::Board;

impl KeyFormats {
    /// Checks that `region` may be split at `keys`.
    ///
    /// A split can harm transactions: for example, their clients decode region boundaries, and fail on one
    /// that is a raw (unencoded) key. Such a split is allowed only if the cluster serves raw requests, that
    /// is, if its key format is raw or mixed. If the format is still undecided, the split sets it to raw,
    /// unless the existing data requires another format.
    pub(crate) async fn admit_split(&self, region: &Region, keys: &[Bytes]) -> Result<(), Status> {
        let advice = "Split at a transactional key with `region split --txn`";
        self.check_split(region, keys, advice).await
    }

    /// Rejects `command` if it is a split that would harm transactions in a cluster that is reserved for
    /// them. An example is a split at a raw (unencoded) key, which transactional clients cannot decode. All
    /// other commands pass. The region to split is looked up in `board`, the store's shared status.
    pub(crate) async fn admit_command(&self, command: &Command, board: &Board) -> Result<(), Status> {
        let CommandBody::Admin(AdminCommand::Split(split)) = command.body() else { return Ok(()) };
        let keys: Vec<Bytes> = split.cuts.iter().map(|cut| cut.key.clone()).collect();
        let peer = board.peer(command.header.region_id);
        let peer = peer
            .ok_or_else(|| Status::not_found("cannot split the region: this store has no replica of it"))?;
        self.admit_split(&peer.region, &keys).await
    }

    /// Returns the keys for an automatic split of `region`. `keys` are stored keys that divide it evenly.
    ///
    /// A cluster that serves only raw requests uses `keys` unchanged. In any other cluster, each key is
    /// rounded up to a valid transactional (encoded) key, because transactional clients decode region
    /// boundaries.
    ///
    /// The encoding works in groups of eight bytes, so rounding cannot separate raw keys that share their
    /// first eight bytes. A region full of such keys is split at the unchanged `keys`, provided that the
    /// cluster allows raw requests.
    pub(crate) async fn choose_split_keys(
        &self,
        region: &Region,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Bytes>, Status> {
        if self.refresh().await == KeyFormat::Raw {
            return Ok(keys);
        }
        let encoded = keys.iter().map(|key| Bytes::from(encode_key(&first_key_from(key))));
        let mut encoded: Vec<Bytes> = encoded.filter(|key| is_inside(region, key)).collect();
        encoded.dedup();
        if !encoded.is_empty() {
            return Ok(encoded);
        }
        let advice = "The region is too large, but can only be split at a raw key, because no \
                      transactional key lies between its raw keys. Move the raw keys to another cluster";
        self.check_split(region, &keys, advice).await.map(|()| keys)
    }

    async fn check_split(&self, region: &Region, keys: &[Bytes], advice: &str) -> Result<(), Status> {
        // The raftstore rejects such a split, so it must not decide the format.
        if !keys.iter().all(|key| is_inside(region, key)) {
            return Ok(());
        }
        let Some(key) = keys.iter().find(|key| is_damaging(region, key)) else { return Ok(()) };
        let rejection = match self.claim(KeyFormat::Raw).await {
            Ok(true) => return Ok(()),
            Ok(false) => self.rejection(
                &format!("cannot split at the raw key \"{}\"", key.escape_ascii()),
                "transactional, and transactional clients need encoded keys as region boundaries",
                advice,
            ),
            Err(rejection) => rejection,
        };
        Err(match rejection {
            Rejection::Invalid(message) => Status::invalid_argument(message),
            Rejection::Unavailable(message) => Status::unavailable(message),
        })
    }
}

fn is_inside(region: &Region, key: &Bytes) -> bool {
    *key > region.start_key && (region.end_key.is_empty() || *key < region.end_key)
}

/// Returns whether a split of `region` at `key` would harm transactions. It does so in two cases:
///
/// - It would put a key's lock and its versions into different regions.
/// - `key` is not an encoded key, so transactional clients could not decode the new boundary. This does not
///   count if the region already has such a boundary.
fn is_damaging(region: &Region, key: &[u8]) -> bool {
    let is_raw = |boundary: &[u8]| !boundary.is_empty() && encoded_len(boundary) != Some(boundary.len());
    match encoded_len(key) {
        // Bytes after an encoded key would separate that key's lock from its versions.
        Some(length) => length < key.len(),
        // Official clients already cannot use a region with a raw boundary, and our client does not mind.
        None => !is_raw(&region.start_key) && !is_raw(&region.end_key),
    }
}
