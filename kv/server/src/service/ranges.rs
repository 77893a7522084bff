//! Serves the requests that delete a key range. One such request may need several calls to `KvService`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::{Client, Options};
use kv::client::Link;
use kv::codec::{encode_key, first_key_from};
use kv::engine::Cf;
use kv::service::{KvService, into_response};
use proto::kvrpcpb::*;
use proto::recoverypb::KeyFormat;
use tonic::{Response, Status};

use super::Service;
use super::execute::{execute, status};
use super::views::View;

impl Service {
    /// Deletes a range of raw keys.
    ///
    /// Raw keys share the column family `default` with the values of transactions. In a cluster that does not
    /// allow raw data, the deletion protects those values: it skips every key that has the form of a
    /// transactional key. It does not reject the request. In a cluster that allows raw data, it deletes all
    /// keys in the range.
    ///
    /// If the cluster's key format is still undecided, such keys are skipped at first. If there were any, the
    /// store tries to reserve the cluster for raw data, and deletes them too if that succeeds.
    pub(super) async fn delete_raw_range(
        &self,
        request: RawDeleteRangeRequest,
    ) -> Result<Response<RawDeleteRangeResponse>, Status> {
        const NAME: &str = "RawDeleteRange";
        let pool = self.pools.delete_range(&request);
        if let Some(admission) = &self.admission
            && Cf::of_client(&request.cf) == Some(Cf::Default)
            && !matches!(admission.formats.cached(), KeyFormat::Raw | KeyFormat::Mixed)
        {
            let has_skipped = Arc::new(AtomicBool::new(false));
            let raw_only = pool.with_raw_view(View::Raw(has_skipped.clone()));
            let response =
                execute(self, &raw_only, NAME, request.clone(), KvService::raw_delete_range).await?;
            if !has_skipped.load(Ordering::Relaxed)
                || *response.get_ref() != RawDeleteRangeResponse::default()
            {
                return Ok(response);
            }
            match admission.formats.claim(KeyFormat::Raw).await {
                Ok(true) => {}
                Ok(false) => return Ok(response),
                Err(error) => {
                    return into_response(Err(error.into()))
                        .map(Response::new)
                        .map_err(|error| status(&error));
                }
            }
        }
        execute(self, pool, NAME, request, KvService::raw_delete_range).await
    }

    /// Deletes all versions of a range of transactional keys in one region.
    pub(super) async fn delete_txn_range(
        &self,
        request: DeleteRangeRequest,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        if let Err(error) = self.resolve_secondary_locks(&request).await {
            return into_response(Err(error)).map(Response::new).map_err(|error| status(&error));
        }
        execute(self, self.pools.delete_range(&request), "KvDeleteRange", request, KvService::kv_delete_range)
            .await
    }

    /// Deletes all versions of a range of transactional keys, in all regions. The deletion goes through each
    /// region's leader and Raft log, which keeps the replicas equal at every log index. This differs from
    /// TiKV, where each store deletes its own files directly.
    pub(super) async fn destroy_range(
        &self,
        request: UnsafeDestroyRangeRequest,
    ) -> Result<Response<UnsafeDestroyRangeResponse>, Status> {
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
