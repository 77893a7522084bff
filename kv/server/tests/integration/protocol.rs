//! Tests the parts of TiKV's protocol that official clients rely on and our own client does not use: fields
//! and RPCs that are not supported, compression, and the GC safe point at the scheduler.
//!
//! `UPDATE_GOLDEN=1 cargo test --workspace --test integration protocol::` rewrites the tables of `docs/src/fields.md`.

use std::fmt::Write as _;
use std::path::Path;

use prost::Message;
use prost::encoding::{bytes as encoded_bytes, uint64};
use proto::kvrpcpb::*;
use proto::pdpb::{GetAllStoresRequest, RequestHeader, UpdateServiceGcSafePointRequest};
use proto::tikvpb::BatchCommandsResponse;
use rpc::etcdserverpb::cluster_client::ClusterClient;
use rpc::etcdserverpb::kv_client::KvClient;
use rpc::etcdserverpb::{MemberListRequest, RangeRequest};
use rpc::fields::{CONTEXT, Fields, REQUESTS, Treatment};
use rpc::pdpb::pd_client::PdClient;
use rpc::tikvpb::tikv_client::TikvClient;
use tonic::Code;
use tonic::codec::CompressionEncoding;
use tonic::transport::Channel;

use crate::support;
use crate::support::channel;
use crate::support::cluster::Cluster;
use crate::support::raw_codec::call;

/// Encodes a protobuf message that sets only the field `tag`, to the integer 2.
fn encode_field(tag: u32) -> Vec<u8> {
    let mut encoded = Vec::new();
    uint64::encode(tag, &2, &mut encoded);
    encoded
}

/// Encodes a message whose only field is `tag`, which holds the bytes `inner`.
fn encode_nested(tag: u32, inner: Vec<u8>) -> Vec<u8> {
    let mut encoded = Vec::new();
    encoded_bytes::encode(tag, &inner, &mut encoded);
    encoded
}

/// Returns the gRPC path of the method whose request type is named `message`. For example, `GetRequest` gives
/// `/tikvpb.Tikv/KvGet`.
fn path_of(message: &str) -> String {
    let name = match message.trim_end_matches("Request") {
        "RawCAS" => "RawCompareAndSwap".to_owned(),
        "PessimisticRollback" => "KVPessimisticRollback".to_owned(),
        name if name.starts_with("Raw") || ["UnsafeDestroyRange", "SplitRegion"].contains(&name) => {
            name.to_owned()
        }
        name => format!("Kv{name}"),
    };
    format!("/tikvpb.Tikv/{name}")
}

/// Sends the encoded `request` in a `BatchCommands` message. `tag` is the protobuf field number that
/// selects the type of command. Returns the response as an official TiKV client would decode it, formatted as
/// text.
async fn in_batch(store: Channel, tag: u32, request: Vec<u8>) -> String {
    let batch = [encode_nested(1, encode_nested(tag, request)), encode_field(2)].concat();
    let response = call(store, "/tikvpb.Tikv/BatchCommands", batch).await.unwrap();
    format!("{:?}", BatchCommandsResponse::decode(response).unwrap().responses[0].cmd)
}

fn rejected(fields: &Fields) -> impl Iterator<Item = (u32, String)> {
    let rejected = fields
        .fields
        .iter()
        .filter(|field| matches!(field.2, Treatment::Rejected(_) | Treatment::RejectedAboveOne(_)));
    rejected.map(|(tag, name, _)| (*tag, format!("{}.{name}", fields.message)))
}

#[tokio::test(flavor = "multi_thread")]
async fn every_unsupported_field_is_rejected_by_name_in_a_call_and_in_a_batch() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(support::standalone(dir.path())).await.unwrap();
    let store = channel(running.addr).await;
    for fields in REQUESTS {
        let request_cases = rejected(fields).map(|(tag, name)| (encode_field(tag), name));
        let context_cases = rejected(&CONTEXT).map(|(tag, name)| (encode_nested(1, encode_field(tag)), name));
        let newer = fields
            .message
            .starts_with("Raw")
            .then(|| (encode_field(99), format!("field 99 of {}", fields.message)));
        for (request, name) in request_cases.chain(context_cases).chain(newer) {
            let error = format!("{:?}", call(store.clone(), &path_of(fields.message), request.clone()).await);
            assert!(error.contains(&name), "{}, {name}: {error}", fields.message);
            if fields.command != 0 {
                let error = in_batch(store.clone(), fields.command, request).await;
                assert!(error.contains(&name), "{}, {name}, in a batch: {error}", fields.message);
            }
        }
    }
    // Clients send a TTL of 0 for each key that has none.
    let pairs = vec![KvPair { key: "k".into(), ..KvPair::default() }];
    let put = [RawBatchPutRequest { pairs, ..Default::default() }.encode_to_vec(), encode_nested(6, vec![0])]
        .concat();
    assert_eq!(call(store, "/tikvpb.Tikv/RawBatchPut", put).await.unwrap(), "");
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_rpcs_are_rejected_with_the_feature_name() {
    let cluster = Cluster::start(1).await;
    let store = channel(cluster.stores[0].as_ref().unwrap().addr).await;
    let scheduler = channel(cluster.scheduler_addr()).await;
    for (server, path, feature) in [
        (&store, "/tikvpb.Tikv/Coprocessor", "the coprocessor"),
        (&store, "/tikvpb.Tikv/RawGetKeyTTL", "time to live"),
        (&store, "/tikvpb.Tikv/Future", "/tikvpb.Tikv/Future"),
        (&store, "/cdcpb.ChangeData/EventFeed", "change data capture"),
        (&scheduler, "/keyspacepb.Keyspace/LoadKeyspace", "keyspaces"),
        (&scheduler, "/pdpb.PD/GetClusterInfo", "GetClusterInfo"),
        (&scheduler, "/etcdserverpb.Lease/LeaseGrant", "etcd's API"),
    ] {
        let status = call(server.clone(), path, Vec::new()).await.unwrap_err();
        assert!(
            status.code() == Code::Unimplemented && status.message().contains(feature),
            "{path}: {status}"
        );
    }
    for (command, feature) in [(22, "the coprocessor"), (33, "async commit"), (19, "the scan limit is 0")] {
        let context = cluster.client().await.pd().region_at(b"").await.map(|info| Context {
            region_id: info.region.id,
            region_epoch: info.region.region_epoch,
            peer: info.region.peers.first().copied(),
            term: 0,
        });
        cluster.client().await.get("", b"wait for a leader").await.unwrap();
        let error =
            in_batch(store.clone(), command, encode_nested(1, context.unwrap().encode_to_vec())).await;
        assert!(error.contains(feature), "{error}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_may_be_compressed_and_a_response_may_fill_the_budget() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = support::standalone(dir.path());
    (config.server.answers_bytes_max, config.server.reserve_bytes) = (24 << 20, 0);
    let running = server::server::start(config).await.unwrap();
    let store = TikvClient::new(channel(running.addr).await).max_decoding_message_size(usize::MAX);
    for key in 1..=25u8 {
        let put =
            RawPutRequest { key: vec![key].into(), value: vec![key; 1 << 20].into(), ..Default::default() };
        let mut store =
            if key == 1 { store.clone().send_compressed(CompressionEncoding::Gzip) } else { store.clone() };
        assert_eq!(store.raw_put(put).await.unwrap().into_inner().error, "");
    }
    let status =
        store.clone().raw_scan(RawScanRequest { limit: 25, ..Default::default() }).await.unwrap_err();
    assert!(status.message().contains("answers_bytes_max, or ask for 23 or fewer"), "{status}");
    let response = store.clone().raw_scan(RawScanRequest { limit: 23, ..Default::default() }).await.unwrap();
    assert!(response.get_ref().kvs.len() == 23 && response.get_ref().kvs[0].value == vec![1; 1 << 20]);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scheduler_serves_the_safe_point_as_pd_does() {
    let cluster = Cluster::start(1).await;
    let (scheduler, mut pd) = (channel(cluster.scheduler_addr()).await, cluster.client().await.pd().clone());
    let header = Some(RequestHeader { cluster_id: pd.cluster_id() });
    let hold = async |name: &'static str, ttl, safe_point| {
        let request = UpdateServiceGcSafePointRequest { header, service_id: name.into(), ttl, safe_point };
        let response = PdClient::new(scheduler.clone()).update_service_gc_safe_point(request).await.unwrap();
        assert_eq!(response.get_ref().header.as_ref().unwrap().error, None);
        response.get_ref().min_safe_point
    };
    assert_eq!(hold("backup", i64::MAX, 100).await, 100);
    assert_eq!(hold("gc_worker", i64::MAX, 200).await, 100);
    assert_eq!(pd.update_gc_safe_point(200).await.unwrap(), 100);
    hold("backup", 0, 0).await;
    assert_eq!(pd.update_gc_safe_point(300).await.unwrap(), 300);
    assert_eq!(hold("too late", 60, 250).await, 300);

    let request = RangeRequest { key: "/tidb/store/gcworker/saved_safe_point".into(), ..Default::default() };
    assert_eq!(KvClient::new(scheduler.clone()).range(request).await.unwrap().get_ref().kvs[0].value, b"300");
    let members = ClusterClient::new(scheduler.clone()).member_list(MemberListRequest {}).await.unwrap();
    assert_eq!(members.get_ref().members[0].client_ur_ls, [format!("http://{}", cluster.scheduler_addr())]);
    let request = GetAllStoresRequest { header, exclude_tombstone_stores: true };
    assert_eq!(
        PdClient::new(scheduler).get_all_stores(request).await.unwrap().get_ref().stores[0].version,
        "6.5.0"
    );
    cluster.stop().await;
}

#[test]
fn the_reference_page_is_current() {
    const MARKER: &str = "<!-- generated from proto/rpc/src/fields/table.rs -->\n";
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/src/fields.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let mut expected = page[..page.find(MARKER).unwrap() + MARKER.len()].to_owned();
    for Fields { message, fields, .. } in [&CONTEXT].into_iter().chain(REQUESTS) {
        let served =
            fields.iter().filter(|field| field.2 == Treatment::Served).map(|field| format!("`{}`", field.1));
        let served = served.collect::<Vec<String>>().join(", ");
        writeln!(expected, "\n### {message}\n\n| field | treatment |\n|---|---|\n| {served} | Served. |")
            .unwrap();
        for (_, name, treatment) in *fields {
            match treatment {
                Treatment::Served => {}
                Treatment::Ignored(reason) => writeln!(expected, "| `{name}` | Ignored. {reason} |").unwrap(),
                Treatment::RejectedAboveOne(reason) => {
                    writeln!(expected, "| `{name}` | **Rejected** above 1: {reason}. |").unwrap()
                }
                Treatment::Rejected(reason) => {
                    writeln!(expected, "| `{name}` | **Rejected:** {reason}. |").unwrap()
                }
            }
        }
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(&path, expected).unwrap();
    }
    assert!(page == expected, "{} is stale: run this test with UPDATE_GOLDEN=1", path.display());
}
