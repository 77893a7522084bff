//! Serves the requests that delete a range of transactional keys.

use bytes::Bytes;
use client::{Client, Options};
use kv::client::{Error, Link, Transaction};
use kv::codec::{encode_key, first_key_from};
use kv::service::KvService;
use proto::kvrpcpb::*;
use tonic::{Response, Status};

use super::Service;
use super::execute::{Reply, execute, reject};
use crate::internal_client;
use crate::key_format::Rejection;

/// The number of keys that one transaction of [`Service::delete_with_transactions`] deletes.
const KEYS_PER_TRANSACTION: usize = 1024;
const SLOW_DELETION: &str = "while a backup or another reader holds the GC safe point, a deletion is slower, and waits \
                             for the locks in its range: see `tinykv-ctl status`";

impl Service {
    /// Deletes a range of transactional keys in one region.
    ///
    /// The old versions are deleted too, unless a backup or another reader holds the GC safe point. A backup takes its
    /// snapshot after its hold, so a deletion that finds no hold has started before every snapshot.
    pub(super) async fn delete_txn_range(&self, request: DeleteRangeRequest) -> Reply<DeleteRangeResponse> {
        if let Some(control) = self.control.as_ref().filter(|_| !request.notify_only) {
            let delete_if_held = async {
                if !control.pd().is_safe_point_held().await? {
                    return Ok(None);
                }
                self.delete_with_transactions(internal_client::new(control.pd()), &request).await.map(Some)
            };
            let reason = match tokio::time::timeout(self.timeout, delete_if_held).await {
                Ok(Ok(Some(response))) => return Ok(Response::new(response)),
                Ok(Ok(None)) => None,
                Ok(Err(error)) => Some(error.to_string()),
                Err(_) => Some(SLOW_DELETION.to_owned()),
            };
            if let Some(reason) = reason {
                return reject(Rejection::Unavailable(format!(
                    "cannot delete the whole range yet: {reason}"
                )));
            }
        }
        execute(self, self.pools.delete_range(&request), "KvDeleteRange", request, KvService::kv_delete_range)
            .await
    }

    /// Deletes the keys of `request` as a client would, which leaves their old versions to garbage collection.
    async fn delete_with_transactions(
        &self,
        mut client: Client,
        request: &DeleteRangeRequest,
    ) -> anyhow::Result<DeleteRangeResponse> {
        let (context, limit) = (request.context, KEYS_PER_TRANSACTION as u32);
        let (start_key, end_key) = (request.start_key.clone(), request.end_key.clone());
        let mut scan =
            ScanRequest { context, start_key, end_key, limit, key_only: true, ..Default::default() };
        loop {
            let mut txn = Transaction::begin(&mut client).await?;
            scan.version = txn.start_ts();
            let scanned =
                execute(self, self.pools.scan(&scan), "KvScan", scan.clone(), KvService::kv_scan).await?;
            let ScanResponse { region_error, error, pairs } = scanned.into_inner();
            // The locked keys are among these, and the prewrite waits for their transactions.
            let keys: Vec<Bytes> = pairs.into_iter().map(|pair| pair.key).collect();
            keys.iter().for_each(|key| txn.delete(key.clone()));
            match txn.commit().await {
                Err(Error::Conflict(_)) => continue,
                committed => committed?.commit_secondaries(&mut client).await,
            }
            let Some(last) = keys.get(KEYS_PER_TRANSACTION - 1) else {
                return Ok(DeleteRangeResponse { region_error, error: error.unwrap_or_default().abort });
            };
            scan.start_key = last.clone();
        }
    }

    /// Deletes a range of transactional keys, in all regions. The deletion goes through each
    /// region's leader and Raft log, which keeps the replicas equal at every log index. This differs from
    /// TiKV, where each store deletes its own files directly.
    pub(super) async fn destroy_range(
        &self,
        request: UnsafeDestroyRangeRequest,
    ) -> Reply<UnsafeDestroyRangeResponse> {
        let UnsafeDestroyRangeRequest { start_key, end_key, .. } = request;
        let request = DeleteRangeRequest { start_key, end_key, ..DeleteRangeRequest::default() };
        let error = if request.start_key.is_empty() || request.end_key.is_empty() {
            "UnsafeDestroyRange needs a start key and an end key".to_owned()
        } else if let Some(control) = &self.control {
            delete_in_all_regions(Client::new(control.pd(), Options::default()), request).await?
        } else {
            let DeleteRangeResponse { region_error, error } =
                self.delete_txn_range(request).await?.into_inner();
            region_error.map_or(error, |error| error.message)
        };
        Ok(Response::new(UnsafeDestroyRangeResponse { region_error: None, error }))
    }
}

/// Sends `request` to each region of its range. Returns an empty string if all regions succeed, and otherwise
/// the error message of the first region that rejects it.
async fn delete_in_all_regions(
    mut client: Client,
    mut request: DeleteRangeRequest,
) -> Result<String, Status> {
    let mut attempts = 0;
    while request.start_key < request.end_key {
        let key = encode_key(&request.start_key);
        let end = match client.send(&key, request.clone()).await {
            Ok(response) if !response.error.is_empty() => return Ok(response.error),
            Ok(_) => client.region_end(&key).await,
            Err(error) => Err(error),
        };
        match end {
            Ok(end) if end.is_empty() => break,
            Ok(end) => (request.start_key, attempts) = (first_key_from(&end).into(), 0),
            Err(_) if client.rest(attempts).await => attempts += 1,
            Err(error) => {
                return Err(Status::unavailable(format!("the range is only partly deleted: {}", error.why)));
            }
        }
    }
    Ok(String::new())
}
