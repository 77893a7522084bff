//! Serves the two calls of etcd's API that TiKV's Go client sends to the scheduler. The client expects the
//! scheduler to offer them, because TiKV's own scheduler, PD, embeds etcd.
//!
//! The Go client uses etcd's API to fetch the garbage collection safe point. If that fails for 100 seconds,
//! the client rejects all reads.

use rpc::etcdserverpb::cluster_server::Cluster;
use rpc::etcdserverpb::kv_server::Kv;
use rpc::etcdserverpb::*;
use rpc::unsupported;
use tonic::{Request, Response};

use super::{Reply, Service};

/// The key under which clients expect the GC safe point, as a decimal number.
const SAFE_POINT_KEY: &[u8] = b"/tidb/store/gcworker/saved_safe_point";

impl Service {
    fn etcd_header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { cluster_id: self.cluster_id(), ..ResponseHeader::default() })
    }
}

#[tonic::async_trait]
impl Kv for Service {
    // A standby responds with `Unavailable`, after which an etcd client tries its next endpoint.
    async fn range(&self, request: Request<RangeRequest>) -> Reply<RangeResponse> {
        let RangeRequest { key, range_end, .. } = request.into_inner();
        if key != SAFE_POINT_KEY || !range_end.is_empty() {
            return Err(unsupported::status("/etcdserverpb.KV/Range"));
        }
        let safe_point = self.with_ready_cluster(|cluster, _| cluster.gc_safe_point()).await?;
        let pair = KeyValue { key, value: safe_point.to_string().into(), ..KeyValue::default() };
        Ok(Response::new(RangeResponse { header: self.etcd_header(), kvs: vec![pair], more: false }))
    }

    async fn put(&self, _: Request<PutRequest>) -> Reply<PutResponse> {
        Err(unsupported::status("/etcdserverpb.KV/Put"))
    }

    async fn txn(&self, _: Request<TxnRequest>) -> Reply<TxnResponse> {
        Err(unsupported::status("/etcdserverpb.KV/Txn"))
    }
}

#[tonic::async_trait]
impl Cluster for Service {
    // A client replaces its endpoints with this list, so only the leader, whose list is current, responds.
    async fn member_list(&self, _: Request<MemberListRequest>) -> Reply<MemberListResponse> {
        self.leadership()?;
        let members = self.members().all.into_iter().map(|member| Member {
            id: member.id,
            name: format!("scheduler at {}", member.address),
            client_ur_ls: vec![self.url_of(&member.address)],
        });
        Ok(Response::new(MemberListResponse { header: self.etcd_header(), members: members.collect() }))
    }
}
