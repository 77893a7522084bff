//! Resolves store ids to addresses, and caches the scheduler's responses.
//!
//! An address is looked up again after a connection to it fails. If the scheduler is unavailable, the cached
//! address stays in use, so that stores can still reconnect to each other.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use proto::metapb::StoreState;
use runtime::tls::Security;

use client::pd::{self, Pd};

/// The timeout of a lookup when there is a cached address to fall back on.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

/// Finds the address of a store.
pub struct Resolver {
    pd: Pd,
    cache: Mutex<BTreeMap<u64, CachedAddress>>,
}

/// A cached address of a store.
#[derive(Clone)]
struct CachedAddress {
    address: Arc<str>,
    /// Whether a connection to this address has failed since it was looked up.
    is_stale: bool,
}

/// An error from resolving a store's address.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request to the scheduler failed. The caller may retry later.
    #[error(transparent)]
    Pd(#[from] pd::Error),
    /// The store has left the cluster permanently, so a retry is pointless.
    #[error("store {0} has left the cluster")]
    Tombstone(u64),
}

impl Resolver {
    /// Creates a resolver that queries the scheduler `pd`.
    pub fn new(pd: Pd) -> Resolver {
        Resolver { pd, cache: Mutex::default() }
    }

    /// Returns the TLS settings for connections to stores.
    pub(crate) fn security(&self) -> &Security {
        self.pd.security()
    }

    /// Returns the address of `store_id`. Uses the cached address unless a connection to it has failed, and
    /// also if the scheduler is unavailable.
    ///
    /// # Errors
    /// The scheduler is unavailable and no address is cached, or the store is unknown or a tombstone.
    pub async fn resolve(&self, store_id: u64) -> Result<Arc<str>, Error> {
        let cached = self.cache().get(&store_id).cloned();
        let mut pd = self.pd.clone();
        let store = match cached {
            None => pd.store(store_id).await?,
            Some(CachedAddress { address, is_stale: false }) => return Ok(address),
            Some(CachedAddress { address, .. }) => {
                match tokio::time::timeout(LOOKUP_TIMEOUT, pd.store(store_id)).await {
                    Err(_) | Ok(Err(pd::Error::Unavailable { .. })) => return Ok(address),
                    Ok(result) => result?,
                }
            }
        };
        if store.state() == StoreState::Tombstone {
            return Err(Error::Tombstone(store_id));
        }
        let address: Arc<str> = store.address.into();
        self.cache().insert(store_id, CachedAddress { address: address.clone(), is_stale: false });
        Ok(address)
    }

    /// Marks the cached address of a store as suspect after a failed connection. The store may have moved, so
    /// the next lookup queries the scheduler.
    pub fn mark_stale(&self, store_id: u64) {
        if let Some(cached) = self.cache().get_mut(&store_id) {
            cached.is_stale = true;
        }
    }

    fn cache(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, CachedAddress>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
