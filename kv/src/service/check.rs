//! Validation of request fields. A failed check returns [`Error::Invalid`] with a message for the client's
//! developer.

use crate::engine::{Cf, KEY_BYTES_MAX};
use crate::storage::{Error, Result};

/// Maximum number of pairs that one raw scan may request.
pub const SCAN_LIMIT_MAX: u32 = 10_240;

/// Parses the column family name in a request. An empty name means `default`.
///
/// # Errors
/// [`Error::Invalid`] if the name is not empty, `default`, `lock` or `write`.
pub fn column_family(name: &str) -> Result<Cf> {
    Cf::of_client(name).ok_or_else(|| {
        Error::Invalid(format!("there is no column family {name:?}: choose default, lock or write"))
    })
}

/// Validates the key of a raw read or write.
///
/// # Errors
/// [`Error::Invalid`] if it is empty or too long.
pub fn check_key(key: &[u8]) -> Result<()> {
    if key.is_empty() {
        return Err(Error::Invalid("the key is empty".to_owned()));
    }
    check_scan_key(key)
}

/// Maximum length of a transactional key, in bytes. It is lower than the engine's limit, because the key must
/// still fit after it is encoded and a timestamp is appended.
pub const TXN_KEY_BYTES_MAX: usize = 58_000;

/// Validates a key that a transaction reads or writes.
///
/// # Errors
/// [`Error::Invalid`] if it is empty or too long.
pub fn check_txn_key(key: &[u8]) -> Result<()> {
    if key.is_empty() {
        return Err(Error::Invalid("the key is empty".to_owned()));
    }
    check_txn_scan_key(key)
}

/// Validates the start or end key of a transactional scan. An empty key means unbounded.
///
/// # Errors
/// [`Error::Invalid`] if it is too long.
pub fn check_txn_scan_key(key: &[u8]) -> Result<()> {
    if key.len() <= TXN_KEY_BYTES_MAX {
        return Ok(());
    }
    let bytes = key.len();
    Err(Error::Invalid(format!(
        "the key is {bytes} bytes long, but the limit in a transaction is {TXN_KEY_BYTES_MAX}"
    )))
}

/// Validates the start or end key of a raw key range. An empty key means unbounded.
///
/// # Errors
/// [`Error::Invalid`] if it is too long.
pub fn check_scan_key(key: &[u8]) -> Result<()> {
    if key.len() <= KEY_BYTES_MAX {
        return Ok(());
    }
    Err(Error::Invalid(format!("the key is {} bytes long, but the limit is {KEY_BYTES_MAX}", key.len())))
}

/// Validates the limit of a scan, and returns it as a number of pairs.
///
/// # Errors
/// [`Error::Invalid`] unless it is between 1 and [`SCAN_LIMIT_MAX`].
pub fn check_limit(limit: u32) -> Result<usize> {
    if !(1..=SCAN_LIMIT_MAX).contains(&limit) {
        return Err(Error::Invalid(format!(
            "the scan limit is {limit}, and must be between 1 and {SCAN_LIMIT_MAX}"
        )));
    }
    Ok(usize::try_from(limit).expect("SCAN_LIMIT_MAX fits into usize"))
}

/// Rejects a request that sets a TTL. The store does not expire values, so accepting a TTL would mislead the
/// client.
///
/// # Errors
/// [`Error::Invalid`] if `ttl` is not 0.
pub fn check_ttl(ttl: u64) -> Result<()> {
    if ttl == 0 {
        Ok(())
    } else {
        Err(Error::Invalid("a TTL (time to live) is not supported: set ttl to 0".to_owned()))
    }
}
