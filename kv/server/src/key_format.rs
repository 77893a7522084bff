//! Keeps raw requests and transactions from damaging each other's data.
//!
//! Both use the same column families and regions, so a cluster normally serves only one of the two kinds.
//! That choice is its [`KeyFormat`]. It is made by the first request that could damage data of the other
//! kind, such as a transactional write. From then on, requests that could damage data of the chosen kind are
//! rejected.
//!
//! | file | content |
//! |---|---|
//! | `survey.rs` | finds out what data exists before the format is decided |
//! | `boundaries.rs` | the keys at which a region may be split |
//! | `conflicts.rs` | which raw keys conflict with transactions |
//! | this one | a store's copy of the format |

mod boundaries;
mod conflicts;
mod survey;

pub(crate) use conflicts::{conflicts_with_transactions, is_transactional_key};

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use kv::engine::Cf;
use kv::storage::Storage;
use proto::recoverypb::KeyFormat;
use tokio::sync::Mutex;

use client::pd::Pd;

/// The timeout for fetching the cluster's key format (raw, transactional or mixed) from the scheduler. After
/// it, the store uses its cached format to decide whether to reject a request.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason why a store rejected a request before executing it. The request has had no effect.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    /// The request is not allowed, and a retry does not help.
    #[error("{0}")]
    Invalid(String),
    /// The store cannot tell whether the request is allowed, because the scheduler or a region that it must
    /// read is unavailable. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// Where a store finds out whether it may serve raw requests, transactions or both: from the scheduler, or
/// from its own data. This setting is called the *key format*.
#[derive(Clone)]
enum Authority {
    /// In a cluster, the scheduler stores the key format.
    Scheduler(Pd),
    /// The storage of a standalone store, which has no scheduler to ask. After every start, the store
    /// inspects this data to decide whether it may serve raw requests, transactions or both.
    Data(Arc<dyn Storage>),
}

/// A store's cache of the key format, which says whether raw requests, transactions or both are allowed.
/// Clones share the cache.
#[derive(Clone)]
pub(crate) struct KeyFormats {
    authority: Authority,
    cached: Arc<AtomicI32>,
    /// A lock that is held while the store works out whether raw requests or transactions are allowed. That
    /// can need a scan of the existing data, and the lock lets concurrent requests share one scan.
    decision_lock: Arc<Mutex<()>>,
}

impl KeyFormats {
    pub(crate) fn of_cluster(pd: Pd) -> KeyFormats {
        KeyFormats {
            authority: Authority::Scheduler(pd),
            cached: Arc::default(),
            decision_lock: Arc::default(),
        }
    }

    pub(crate) fn standalone(storage: Arc<dyn Storage>) -> KeyFormats {
        KeyFormats {
            authority: Authority::Data(storage),
            cached: Arc::default(),
            decision_lock: Arc::default(),
        }
    }

    /// Returns the key format (raw, transactional, mixed or undecided) that this store has cached, without
    /// contacting the scheduler.
    pub(crate) fn cached(&self) -> KeyFormat {
        KeyFormat::try_from(self.cached.load(Ordering::Relaxed)).unwrap_or_default()
    }

    /// Fetches the cluster's key format (raw, transactional, mixed or undecided) from the scheduler. Returns
    /// the cached format if the scheduler does not respond.
    pub(crate) async fn refresh(&self) -> KeyFormat {
        if let Authority::Scheduler(mut pd) = self.authority.clone()
            && let Ok(Ok(format)) =
                tokio::time::timeout(REFRESH_TIMEOUT, pd.claim_key_format(KeyFormat::Undecided, false)).await
        {
            self.cached.store(format.into(), Ordering::Relaxed);
        }
        self.cached()
    }

    /// Checks that the cluster's key format (raw, transactional or mixed) allows transactional writes. If the
    /// format is still undecided, it is set now: to match the data that the cluster already holds, or to
    /// transactional if there is none.
    pub(crate) async fn admit_transactional_write(&self) -> Result<(), Rejection> {
        if self.claim(KeyFormat::Transactional).await? {
            Ok(())
        } else {
            Err(self.transactions_disabled_error())
        }
    }

    /// Checks that the cluster's key format, which says whether it serves raw requests, transactions or both,
    /// allows a transactional read. If the format is undecided, a read leaves it so.
    pub(crate) async fn admit_transactional_read(&self) -> Result<(), Rejection> {
        if self.cached() == KeyFormat::Raw && Box::pin(self.refresh()).await == KeyFormat::Raw {
            return Err(self.transactions_disabled_error());
        }
        Ok(())
    }

    /// Checks whether a raw write to `cf` is allowed although it [could damage the data of
    /// transactions](conflicts_with_transactions). It is allowed only if the cluster serves raw requests.
    ///
    /// A cluster may not have decided yet which kinds of requests it serves. This call then decides: the
    /// cluster serves the kinds whose data it already holds, or only raw requests if it holds no data.
    pub(crate) async fn admit_raw_write(&self, cf: Cf) -> Result<(), Rejection> {
        if self.claim(KeyFormat::Raw).await? {
            return Ok(());
        }
        Err(match cf {
            Cf::Default => self.rejection(
                "cannot write a raw key that consists of an encoded key and a timestamp",
                "transactional, and transactions store their values under such keys",
                "Use another key",
            ),
            _ => self.rejection(
                &format!("cannot write raw keys to the column family {:?}", cf.name()),
                "transactional, and transactions store their records there",
                "Use the column family \"default\"",
            ),
        })
    }

    /// Returns whether the cluster's key format allows requests of the `requested` kind, raw or
    /// transactional. If the format is undecided, it is first set from the existing data, or to `requested`
    /// if there is none.
    ///
    /// # Errors
    /// [`Rejection::Unavailable`] if the format is undecided and cannot be decided now.
    pub(crate) async fn claim(&self, requested: KeyFormat) -> Result<bool, Rejection> {
        let allows = |format| format == requested || format == KeyFormat::Mixed;
        // The slow path is boxed to keep the future of every request small.
        Ok(allows(self.cached()) || allows(Box::pin(self.decide_format(requested)).await?))
    }

    /// Returns the current key format. If it is undecided, it is first set from the existing data, or to `requested`
    /// if there is none.
    pub(crate) async fn decide_format(&self, requested: KeyFormat) -> Result<KeyFormat, Rejection> {
        // Another store may have decided, or the administrator may have changed the format a moment ago.
        let format = self.refresh().await;
        if format != KeyFormat::Undecided {
            return Ok(format);
        }
        let (this, guard) = (self.clone(), self.decision_lock.clone().lock_owned().await);
        // A survey can outlast the request that needs it. Its own task lets the client's retry use the
        // result.
        let decision = tokio::spawn(async move {
            let _guard = guard;
            match this.cached() {
                KeyFormat::Undecided => this.survey_and_claim(requested).await,
                decided => Ok(decided),
            }
        });
        decision.await.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
            Rejection::Unavailable(format!(
                "the cluster's key format (raw or transactional) is not set yet, and cannot be determined \
                 now: {error}"
            ))
        })
    }

    async fn survey_and_claim(&self, requested: KeyFormat) -> anyhow::Result<KeyFormat> {
        let format = match self.authority.clone() {
            Authority::Scheduler(mut pd) => {
                let findings = survey::cluster(&pd, requested).await?;
                pd.claim_key_format(findings.format(requested), false).await?
            }
            Authority::Data(storage) => survey::standalone(&*storage).await?.format(requested),
        };
        self.cached.store(format.into(), Ordering::Relaxed);
        if format == KeyFormat::Mixed {
            log::warn!(
                "both raw requests and transactions are allowed (the key format is mixed), so raw requests \
                 can overwrite the data of transactions"
            );
        }
        Ok(format)
    }

    fn transactions_disabled_error(&self) -> Rejection {
        self.rejection(
            "cannot run transactions",
            "raw, because a region was split at a raw key, or a raw request wrote to keys that transactions \
             use",
            "Use raw requests",
        )
    }

    fn rejection(&self, failure: &str, format: &str, advice: &str) -> Rejection {
        Rejection::Invalid(match self.authority {
            Authority::Scheduler(_) => format!(
                "{failure}: the cluster's key format is {format}. {advice}, or see \
                 `tinykv-ctl key-format --help`"
            ),
            Authority::Data(_) => {
                format!("{failure}: the store's key format is {format}. {advice}, or use a separate store")
            }
        })
    }
}
