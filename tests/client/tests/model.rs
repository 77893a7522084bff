//! Checks that the model of the stores responds to random requests exactly as a real store does.

use std::sync::{Arc, mpsc};

use bytes::Bytes;
use client_tests::store::{Store, validate};
use harness::timestamps::at_ms;
use kv::client::Call;
use kv::engine::MemEngine;
use kv::service::KvService;
use kv::storage::StandaloneStorage;
use percolator::{Request, Response};
use proptest::prelude::*;
use proto::kvrpcpb::*;

fn key() -> impl Strategy<Value = Bytes> {
    prop::sample::select(&["a", "b", "c"][..]).prop_map(Bytes::from)
}

/// Generates requests of five transactions. Each has its own start and commit timestamp, as the scheduler
/// guarantees.
fn request() -> impl Strategy<Value = Request> {
    let value = prop::option::of(prop::sample::select(&["", "x", "y"][..]).prop_map(Bytes::from));
    let writes = prop::collection::btree_map(key(), value, 0..3);
    (0..9, 1u64..6, key(), writes, 0u64..90, any::<bool>()).prop_map(
        |(kind, txn, key, writes, time, flag)| {
            let (start_version, commit_version, now) =
                (at_ms(10 * txn), at_ms(10 * txn + 15), at_ms(time) + 1);
            let keys: Vec<Bytes> = writes.keys().cloned().collect();
            let mutation = |(key, value): (Bytes, Option<Bytes>)| {
                let op = if value.is_some() { Op::Put } else { Op::Del }.into();
                Mutation { op, key, value: value.unwrap_or_default() }
            };
            match kind {
                0 => GetRequest { key, version: now, context: None }.into(),
                1 => {
                    let (start_key, end_key) = (key, keys.last().cloned().unwrap_or_default());
                    ScanRequest {
                        start_key,
                        end_key,
                        limit: txn as u32 - 1,
                        version: now,
                        ..Default::default()
                    }
                    .into()
                }
                2 | 3 => CommitRequest { start_version, keys, commit_version, context: None }.into(),
                4 => BatchRollbackRequest { start_version, keys, context: None }.into(),
                5 => {
                    let request = CheckTxnStatusRequest {
                        primary_key: key,
                        lock_ts: start_version,
                        ..Default::default()
                    };
                    CheckTxnStatusRequest { current_ts: now, rollback_if_not_exist: flag, ..request }.into()
                }
                6 => {
                    let commit_version = if flag { commit_version } else { 0 };
                    ResolveLockRequest { start_version, commit_version, keys, ..Default::default() }.into()
                }
                _ => {
                    let mutations = writes.into_iter().map(mutation).collect();
                    PrewriteRequest {
                        mutations,
                        primary_lock: key,
                        start_version,
                        lock_ttl: time / 2,
                        ..Default::default()
                    }
                    .into()
                }
            }
        },
    )
}

fn serve<C: Call>(service: &KvService, request: C) -> C::Answer {
    let (sender, receiver) = mpsc::channel();
    request.serve(service, Box::new(move |response| sender.send(response).expect("the test waits")));
    receiver.recv().expect("the store responds").expect("the request is valid")
}

/// Removes the wording of an error, which the model does not imitate.
fn without_text(mut response: Response) -> Response {
    if let Response::Commit(CommitResponse { error: Some(error), .. })
    | Response::BatchRollback(BatchRollbackResponse { error: Some(error), .. }) = &mut response
    {
        for text in [&mut error.retryable, &mut error.abort] {
            *text = text.is_empty().to_string();
        }
    }
    response
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn the_model_responds_like_a_real_store(requests in prop::collection::vec(request(), 1..30)) {
        let service = KvService::new(Arc::new(StandaloneStorage::new(Arc::new(MemEngine::new()))));
        let mut model = Store::default();
        for request in requests {
            prop_assert_eq!(validate(&request), Ok(()));
            let expected = match request.clone() {
                Request::Get(request) => Response::Get(serve(&service, request)),
                Request::Scan(request) => Response::Scan(serve(&service, request)),
                Request::Prewrite(request) => Response::Prewrite(serve(&service, request)),
                Request::Commit(request) => Response::Commit(serve(&service, request)),
                Request::BatchRollback(request) => Response::BatchRollback(serve(&service, request)),
                Request::CheckTxnStatus(request) => Response::CheckTxnStatus(serve(&service, request)),
                Request::ResolveLock(request) => Response::ResolveLock(serve(&service, request)),
            };
            let (response, _) = model.execute(&request, &|_| true);
            prop_assert_eq!(without_text(response), without_text(expected), "{:?}", request);
        }
    }
}
