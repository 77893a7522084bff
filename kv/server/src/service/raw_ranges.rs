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
        let skips = self.scan_skips(&request.cf);
        self.skipping_if(skips, self.pools.scan(&request), "RawScan", request, KvService::raw_scan).await
    }

    pub(super) async fn scan_raw_ranges(&self, request: RawBatchScanRequest) -> Reply<RawBatchScanResponse> {
        let (skips, pool) = (self.scan_skips(&request.cf), self.pools.scan(&request));
        self.skipping_if(skips, pool, "RawBatchScan", request, KvService::raw_batch_scan).await
    }

    pub(super) async fn delete_raw_range(
        &self,
        request: RawDeleteRangeRequest,
    ) -> Reply<RawDeleteRangeResponse> {
        let (skips, pool) = (is_default(&request.cf), self.pools.delete_range(&request));
        self.skipping_if(skips, pool, "RawDeleteRange", request, KvService::raw_delete_range).await
    }

    /// A backup, a restore and a store's survey of the data must see every stored pair.
    fn scan_skips(&self, cf: &str) -> bool {
        self.caller == Caller::Client && is_default(cf)
    }

    /// Works like [`execute`], but skips the values of transactions if `skips` is set.
    ///
    /// This store may not know yet that the cluster allows raw data, or the key format may be undecided. So if a key was
    /// skipped, the store claims the format for raw data, and executes the request again if that succeeds.
    async fn skipping_if<R: HasAccess + Clone, A: MeteredResponse>(
        &self,
        skips: bool,
        pool: &Pool,
        name: &str,
        request: R,
        start: fn(&KvService, R, Callback<A>),
    ) -> Reply<A> {
        if let Some(admission) = self.admission.as_ref().filter(|_| skips)
            && !matches!(admission.formats.cached(), KeyFormat::Raw | KeyFormat::Mixed)
        {
            let has_skipped = Arc::new(AtomicBool::new(false));
            let raw_only = pool.with_raw_view(View::Raw(has_skipped.clone()));
            let response = execute(self, &raw_only, name, request.clone(), start).await?;
            if !has_skipped.load(Ordering::Relaxed) || response.get_ref().region_error().is_some() {
                return Ok(response);
            }
            match admission.formats.claim(KeyFormat::Raw).await {
                Ok(true) => {}
                Ok(false) => return Ok(response),
                Err(rejection) => return reject(rejection),
            }
        }
        execute(self, pool, name, request, start).await
    }
}

fn is_default(cf: &str) -> bool {
    Cf::of_client(cf) == Some(Cf::Default)
}
