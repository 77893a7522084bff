//! Runs a closure in a transaction, and again after each conflict.

use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

use kv::client::backoff;
use tokio::sync::oneshot;

use super::Client;
use super::transaction::{Transaction, TransactionError};

type BoxError = Box<dyn Error + Send + Sync>;

/// The reason why [`Client::in_transaction`] or [`Client::transact`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransactError {
    /// The transaction failed. Only after [`TransactionError::Unknown`] may it have committed.
    #[error(transparent)]
    Failed(#[from] TransactionError),
    /// The closure returned this error of its own, and the transaction was rolled back.
    #[error("{0}")]
    Aborted(BoxError),
}

impl Client {
    /// Runs `body` in a transaction, commits it, and returns the result of `body`. Write `body` as
    /// `|mut txn| async move { … }`, and let it capture references.
    ///
    /// After a conflict, starts again with a new transaction, until
    /// [`Options::timeout`](super::Options::timeout) has passed. That includes a conflict that `body` has
    /// converted to an error of its own. So `body` may run several times, and should have no effect outside
    /// the transaction.
    ///
    /// # Errors
    /// See [`TransactError`]. If the handle outlives `body`, nothing is committed.
    pub async fn in_transaction<T, F>(
        &self,
        mut body: impl FnMut(TransactionHandle) -> F,
    ) -> Result<T, TransactError>
    where
        F: Future<Output = Result<T, BoxError>>,
    {
        let mut attempts = Attempts::new(self.options.timeout);
        loop {
            let (owner, mut receiver) = oneshot::channel();
            let result = body(TransactionHandle(Some((self.begin().await?, owner)))).await;
            let Ok(txn) = receiver.try_recv() else {
                let reason =
                    "the closure has returned, but its transaction is still in use: drop the handle first";
                return Err(TransactError::Aborted(result.err().unwrap_or_else(|| reason.into())));
            };
            if let Some(value) = attempts.finish(txn, result).await? {
                return Ok(value);
            }
        }
    }

    /// Works like [`Client::in_transaction`], with an async closure that borrows the transaction. If the
    /// closure borrows anything else, the compiler cannot prove that the future is `Send`, and so it cannot
    /// be spawned.
    ///
    /// # Errors
    /// See [`TransactError`].
    pub async fn transact<T>(
        &self,
        mut body: impl AsyncFnMut(&mut Transaction) -> Result<T, BoxError>,
    ) -> Result<T, TransactError> {
        let mut attempts = Attempts::new(self.options.timeout);
        loop {
            let mut txn = self.begin().await?;
            let result = body(&mut txn).await;
            if let Some(value) = attempts.finish(txn, result).await? {
                return Ok(value);
            }
        }
    }
}

/// The [`Transaction`] of a closure in [`Client::in_transaction`]. Dropping the handle gives the transaction
/// back to that function, which ends it.
#[non_exhaustive]
pub struct TransactionHandle(Option<(Transaction, oneshot::Sender<Transaction>)>);

impl Deref for TransactionHandle {
    type Target = Transaction;

    fn deref(&self) -> &Transaction {
        &self.0.as_ref().expect("the handle has not been dropped").0
    }
}

impl DerefMut for TransactionHandle {
    fn deref_mut(&mut self) -> &mut Transaction {
        &mut self.0.as_mut().expect("the handle has not been dropped").0
    }
}

impl Drop for TransactionHandle {
    fn drop(&mut self) {
        if let Some((txn, owner)) = self.0.take() {
            // If the owner is gone, dropping the transaction rolls it back.
            drop(owner.send(txn));
        }
    }
}

/// The retry state of one closure.
struct Attempts {
    started_at: Instant,
    timeout: Duration,
    retries: u32,
}

impl Attempts {
    fn new(timeout: Duration) -> Attempts {
        Attempts { started_at: Instant::now(), timeout, retries: 0 }
    }

    /// Commits or rolls back `txn`, in which the closure has returned `result`. Returns `None`, after a
    /// backoff, if the closure should run again.
    async fn finish<T>(
        &mut self,
        mut txn: Transaction,
        result: Result<T, BoxError>,
    ) -> Result<Option<T>, TransactError> {
        let error = match result {
            Ok(value) => match txn.commit().await {
                Ok(_) => return Ok(Some(value)),
                Err(error) => error,
            },
            Err(error) => {
                let conflict = txn.conflict.take().or_else(|| conflict_in(&*error));
                txn.rollback().await;
                match conflict {
                    Some(conflict) => conflict,
                    None => *error.downcast::<TransactionError>().map_err(TransactError::Aborted)?,
                }
            }
        };
        if !matches!(error, TransactionError::Conflict(_)) || self.started_at.elapsed() >= self.timeout {
            return Err(error.into());
        }
        // Jitter keeps transactions that have conflicted from retrying at the same time.
        let percent = RandomState::new().hash_one(self.retries) % 100;
        tokio::time::sleep(backoff(self.retries) * percent as u32 / 100).await;
        self.retries += 1;
        Ok(None)
    }
}

/// Returns the conflict among the causes of `error`, if there is one.
fn conflict_in(error: &(dyn Error + 'static)) -> Option<TransactionError> {
    match error.downcast_ref() {
        Some(conflict @ TransactionError::Conflict(_)) => Some(conflict.clone()),
        _ => conflict_in(error.source()?),
    }
}
