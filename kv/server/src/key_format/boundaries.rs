//! Decides at which keys a region may be split.
//!
//! Transactions store their keys in an order-preserving encoding (`encode_key`). TiKV's official
//! transactional clients decode region boundaries, and fail on a boundary that is not in this encoding. A
//! split cannot be undone, so a bad boundary must be rejected before the split.

use bytes::Bytes;
use kv::codec::{encode_key, encoded_len, first_key_from};
use kv::raftstore::command::{AdminCommand, Command, CommandBody};
use kv::raftstore::meta::region::check_key_in_region_exclusive;
use proto::metapb::Region;
use proto::recoverypb::KeyFormat;
use tonic::{Code, Status};

use super::{KeyFormats, Rejection};
use crate::status::Board;

/// The number of bytes of a key that a health report shows.
const SHOWN_KEY_BYTES: usize = 40;

impl KeyFormats {
    /// Checks that `region` may be split at `keys`.
    ///
    /// Some split keys break transactions. For example, transactional clients decode region boundaries, and
    /// fail on a boundary that is not an encoded key. A split at such a key is allowed only in a cluster that
    /// serves raw requests.
    ///
    /// A cluster may not have decided yet whether it serves raw requests, transactions or both. Such a split
    /// then makes it raw-only, unless it already holds transactional data.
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

    /// Returns the keys at which to split `region` automatically. `keys` are the candidates: stored keys that
    /// divide the region evenly.
    ///
    /// - A cluster that serves only raw requests uses the candidates unchanged.
    /// - In any other cluster, transactional clients must be able to decode the region boundaries. Each
    ///   candidate is therefore rounded up to a valid encoded key.
    /// - Rounding cannot separate raw keys that share their first eight bytes, because the encoding works in
    ///   groups of eight bytes. If a region is full of such keys and the cluster allows raw requests, the
    ///   candidates are used unchanged.
    ///
    /// # Errors
    /// `InvalidArgument`, with the cause and the remedy, if the region cannot be split until an administrator acts.
    pub(crate) async fn choose_split_keys(
        &self,
        region: &Region,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Bytes>, Status> {
        if keys.is_empty() {
            return Err(Status::invalid_argument(
                "the versions of one key fill it. Write that key less often, or lower version_life_ms",
            ));
        }
        if self.refresh().await == KeyFormat::Raw {
            return Ok(keys);
        }
        let encoded = keys.iter().map(|key| Bytes::from(encode_key(&first_key_from(key))));
        let mut encoded: Vec<Bytes> =
            encoded.filter(|key| check_key_in_region_exclusive(key, region).is_ok()).collect();
        encoded.dedup();
        if !encoded.is_empty() {
            return Ok(encoded);
        }
        match self.check_split(region, &keys, "").await {
            Err(status) if status.code() == Code::InvalidArgument => Err(Status::invalid_argument(format!(
                "it is full of raw keys such as \"{}\", and the cluster's key format allows only splits at \
                 transactional keys. Move the raw keys to another cluster. Or, unless TiKV's clients run transactions \
                 here, allow the split with `tinykv-ctl key-format mixed` (docs/src/key-formats.md#splits)",
                keys[0].slice(..keys[0].len().min(SHOWN_KEY_BYTES)).escape_ascii()
            ))),
            checked => checked.map(|()| keys),
        }
    }

    async fn check_split(&self, region: &Region, keys: &[Bytes], advice: &str) -> Result<(), Status> {
        // The raftstore rejects such a split, so it must not decide the format.
        if !keys.iter().all(|key| check_key_in_region_exclusive(key, region).is_ok()) {
            return Ok(());
        }
        let Some(key) = keys.iter().find(|key| separates_txn_records(region, key)) else { return Ok(()) };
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

/// Returns whether a split of `region` at `key` would break transactions. Transactions store a lock under the
/// encoded user key, and each version under that encoded key followed by a timestamp. So two kinds of `key`
/// are harmful:
///
/// - An encoded key followed by more bytes. The split would separate that key's lock from its versions.
/// - A key that is not encoded, because transactional clients cannot decode it as a region boundary. If the
///   region already has an undecodable boundary, a second one does no further harm, and the result is
///   `false`.
fn separates_txn_records(region: &Region, key: &[u8]) -> bool {
    let is_raw = |boundary: &[u8]| !boundary.is_empty() && encoded_len(boundary) != Some(boundary.len());
    match encoded_len(key) {
        // Bytes after an encoded key would separate that key's lock from its versions.
        Some(length) => length < key.len(),
        // Official clients already cannot use a region with a raw boundary, and our client does not mind.
        None => !is_raw(&region.start_key) && !is_raw(&region.end_key),
    }
}
