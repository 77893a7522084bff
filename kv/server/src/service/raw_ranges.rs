//! Serves the raw requests that scan or delete a key range.
//!
//! Raw keys share the column family `default` with the values of transactions. Unless the cluster allows raw data
//! there, these requests skip every key that has the form of a transactional key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kv::engine::Cf;
use kv::service::KvService;
use kv::storage::Callback;
use proto::kvrpcpb::*;
use proto::recoverypb::KeyFormat;
use rpc::Caller;

use super::Service;
use super::admission::HasAccess;
use super::execute::{MeteredResponse, Reply, execute, reject};
use super::read_pools::Pool;
use super::views::View;

impl Service {
    pub(super) async fn scan_raw_range(&self, request: RawScanRequest) -> Reply<RawScanResponse> {
        let (claim, pool) = (self.claim_of_scan(&request.cf), self.pools.scan(&request));
        self.execute_on_raw_keys(claim, pool, "RawScan", request, KvService::raw_scan).await
    }

    pub(super) async fn scan_raw_ranges(&self, request: RawBatchScanRequest) -> Reply<RawBatchScanResponse> {
        let (claim, pool) = (self.claim_of_scan(&request.cf), self.pools.scan(&request));
        self.execute_on_raw_keys(claim, pool, "RawBatchScan", request, KvService::raw_batch_scan).await
    }

    pub(super) async fn delete_raw_range(
        &self,
        request: RawDeleteRangeRequest,
    ) -> Reply<RawDeleteRangeResponse> {
        let (claim, pool) =
            (is_default(&request.cf).then_some(KeyFormat::Raw), self.pools.delete_range(&request));
        self.execute_on_raw_keys(claim, pool, "RawDeleteRange", request, KvService::raw_delete_range).await
    }

    /// A client's scan claims no key format. A backup, a restore and a store must see every stored pair.
    fn claim_of_scan(&self, cf: &str) -> Option<KeyFormat> {
        (self.caller == Caller::Client && is_default(cf)).then_some(KeyFormat::Undecided)
    }

    /// Works like [`execute`], but skips the values of transactions unless `claim` is `None`.
    ///
    /// This store's copy of the key format may be outdated or undecided. So if a key was skipped, the store has the
    /// format decided, by the stored data or else by `claim`. Unless it is transactional, the request runs again.
    async fn execute_on_raw_keys<R: HasAccess + Clone, A: MeteredResponse>(
        &self,
        claim: Option<KeyFormat>,
        pool: &Pool,
        name: &str,
        request: R,
        start: fn(&KvService, R, Callback<A>),
    ) -> Reply<A> {
        if let (Some(admission), Some(claim)) = (&self.admission, claim)
            && !matches!(admission.formats.cached(), KeyFormat::Raw | KeyFormat::Mixed)
        {
            let has_skipped = Arc::new(AtomicBool::new(false));
            let raw_only = pool.with_raw_view(View::Raw(has_skipped.clone()));
            let response = execute(self, &raw_only, name, request.clone(), start).await?;
            if !has_skipped.load(Ordering::Relaxed) || response.get_ref().region_error().is_some() {
                return Ok(response);
            }
            match Box::pin(admission.formats.decide_format(claim)).await {
                Ok(KeyFormat::Transactional) => return Ok(response),
                Ok(_) => {}
                Err(rejection) => return reject(rejection),
            }
        }
        execute(self, pool, name, request, start).await
    }
}

fn is_default(cf: &str) -> bool {
    Cf::of_client(cf) == Some(Cf::Default)
}
