//! Keeps clients away from a cluster that holds only part of a backup, and a restore away from one that clients use.
//!
//! A restore is unfinished as long as the raw key [`RESTORE_MARKER`] exists. Reading that key for every request would
//! double its cost, so a store reads it only while its gate is *closed*, and opens the gate when it finds no key.
//! Closing a gate needlessly does no harm. These events close it:
//!
//! | event | covers |
//! |---|---|
//! | A restore connects, as it does to all stores before it writes data. | the stores that run |
//! | The store starts with the file [`CLOSED_FILE`]. | restarts |
//! | The scheduler reports a restore, or the store's own data has the key. | stores that were down or are new |

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use client::pd::Pd;
use client::{Client, Options};
use kv::client::Link;
use kv::engine::{Cf, Engine};
use proto::kvrpcpb::RawGetRequest;
use rpc::Caller;
use rpc::conditions::{NO_RESTORE, RESTORE_MARKER, unfinished_restore};
use runtime::disk::{exists, replace_file};
use tokio::sync::Mutex;

use crate::internal_client;
use crate::key_format::Rejection;

/// The empty file that a store's directory has while the gate is closed.
const CLOSED_FILE: &str = "restoring";
/// The timeout of one attempt to read the marker.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// A store's knowledge of whether a restore may be unfinished.
pub(crate) struct RestoreGate {
    directory: PathBuf,
    client: Client,
    is_closed: AtomicBool,
    /// The number of calls of [`RestoreGate::close`]. Its lock also orders the changes of the file.
    closings: Mutex<u64>,
}

impl RestoreGate {
    /// Loads the gate of the store in `directory`.
    pub(crate) fn load(directory: &Path, pd: Pd, kvdb: &dyn Engine) -> Result<RestoreGate> {
        let has_marker = kvdb.get(Cf::Default, RESTORE_MARKER.as_bytes())?.is_some();
        Ok(RestoreGate {
            directory: directory.to_owned(),
            client: internal_client::with_options(
                pd,
                Options { timeout: READ_TIMEOUT, ..Options::default() },
            ),
            is_closed: AtomicBool::new(has_marker || exists(&directory.join(CLOSED_FILE))?),
            closings: Mutex::default(),
        })
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Checks whether the store may serve a request of `caller`, other than one for the marker itself.
    pub(crate) async fn admit(&self, caller: Caller) -> Result<(), Rejection> {
        if caller == Caller::Store || (caller != Caller::Restore && !self.is_closed()) {
            return Ok(());
        }
        // The slow path is boxed to keep the future of every request small.
        match (caller, Box::pin(self.read_marker()).await?) {
            (Caller::Client | Caller::Backup, true) => Err(Rejection::Invalid(unfinished_restore())),
            (Caller::Restore, false) => Err(Rejection::Invalid(NO_RESTORE.to_owned())),
            _ => Ok(()),
        }
    }

    /// Returns whether the marker exists, and closes or opens the gate accordingly.
    pub(crate) async fn read_marker(&self) -> Result<bool, Rejection> {
        let closings_before = *self.closings.lock().await;
        let (mut client, key) = (self.client.clone(), RESTORE_MARKER.as_bytes());
        let get = RawGetRequest { key: key.into(), ..RawGetRequest::default() };
        // The first attempt may only find the new leader. The caller retries beyond that, with its own backoff.
        let response = match client.send(key, get.clone()).await {
            Err(_) => client.send(key, get).await,
            sent => sent,
        };
        let unavailable = |reason: String| {
            Rejection::Unavailable(format!("cannot check whether a restore is unfinished: {reason}"))
        };
        let response = response.map_err(|error| unavailable(error.why))?;
        if !response.error.is_empty() {
            return Err(unavailable(response.error));
        }
        if !response.not_found {
            self.close().await;
            return Ok(true);
        }
        // A restore that has closed the gate meanwhile may have written its marker after the read.
        let closings = self.closings.lock().await;
        if *closings == closings_before && self.is_closed.swap(false, Ordering::SeqCst) {
            // A file that stays costs the next start one read.
            _ = tokio::task::block_in_place(|| std::fs::remove_file(self.directory.join(CLOSED_FILE)));
        }
        Ok(false)
    }

    pub(crate) async fn close(&self) {
        let mut closings = self.closings.lock().await;
        *closings += 1;
        let create_file = || replace_file(&self.directory, CLOSED_FILE, "restoring.tmp", "");
        if !self.is_closed.swap(true, Ordering::SeqCst)
            && let Err(error) = tokio::task::block_in_place(create_file)
        {
            log::warn!("cannot record the unfinished restore in {}: {error}", self.directory.display());
        }
    }
}
