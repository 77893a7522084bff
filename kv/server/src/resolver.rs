//! Where the other stores are: answers of the scheduler, kept until they turn out to be wrong, and for as long as nobody knows
//! better. Stores that have lost sight of each other must find each other again while the scheduler is away.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use proto::metapb::StoreState;

use client::pd::{self, Pd};

/// Longest wait for the scheduler where there is an address to be tried.
const ASK_MAX: Duration = Duration::from_millis(500);

/// Finds the address of a store.
pub struct Resolver {
    pd: Pd,
    cache: Mutex<BTreeMap<u64, Known>>,
}

/// What the scheduler has said last of a store.
#[derive(Clone)]
struct Known {
    address: Arc<str>,
    /// The store did not answer there.
    is_doubtful: bool,
}

/// Why a store has no address.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Ask again later.
    #[error(transparent)]
    Pd(#[from] pd::Error),
    /// It left the cluster for good: do not ask again.
    #[error("store {0} has left the cluster")]
    Tombstone(u64),
}

impl Resolver {
    /// One that asks this scheduler.
    pub fn new(pd: Pd) -> Resolver {
        Resolver { pd, cache: Mutex::default() }
    }

    /// The address of `store_id`: from memory if there is no doubt about it, or if the scheduler does not answer.
    ///
    /// # Errors
    /// A scheduler that does not answer when it is asked for the first time, or a store that it does not know any more.
    pub async fn resolve(&self, store_id: u64) -> Result<Arc<str>, Error> {
        let known = self.cache().get(&store_id).cloned();
        let mut pd = self.pd.clone();
        let store = match known {
            None => pd.store(store_id).await?,
            Some(Known { address, is_doubtful: false }) => return Ok(address),
            Some(Known { address, .. }) => match tokio::time::timeout(ASK_MAX, pd.store(store_id)).await {
                Err(_) | Ok(Err(pd::Error::Unavailable { .. })) => return Ok(address),
                Ok(answer) => answer?,
            },
        };
        if store.state() == StoreState::Tombstone {
            return Err(Error::Tombstone(store_id));
        }
        let address: Arc<str> = store.address.into();
        self.cache().insert(store_id, Known { address: address.clone(), is_doubtful: false });
        Ok(address)
    }

    /// The store did not answer at its address: it may have moved, so the scheduler is to be asked the next time.
    pub fn doubt(&self, store_id: u64) {
        if let Some(known) = self.cache().get_mut(&store_id) {
            known.is_doubtful = true;
        }
    }

    /// The name of [`Resolver::doubt`] in the first release.
    #[doc(hidden)]
    pub fn forget(&self, store_id: u64) {
        self.doubt(store_id);
    }

    fn cache(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, Known>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
