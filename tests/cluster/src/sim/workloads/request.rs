//! Converts the requests of simulated clients into calls of a store's RPC handlers, and the responses into
//! entries of the client history.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv::engine::Cf;
use kv::service::KvService;
use kv::storage;
use proto::errorpb;
use proto::kvrpcpb::{
    Context, KvPair, RawCasRequest, RawCasResponse, RawDeleteRequest, RawDeleteResponse, RawGetRequest,
    RawGetResponse, RawPutRequest, RawPutResponse, RawScanRequest, RawScanResponse,
};
use verdict::Request;

use crate::check::history::{Answer, Call, DataKey, Range};
use crate::sim::world::reply::Reply;
use crate::sim::world::seam::IoHooks;

/// Converts the key number `key` into the column family and key that a raw client uses. Every fourth key is
/// in the write column family, and the rest are in the default one.
pub fn data_key(key: u64) -> DataKey {
    let cf = if key % 4 == 3 { Cf::Write } else { Cf::Default };
    DataKey { cf, key: Bytes::from(format!("k{key:03}")) }
}

/// Returns a value that is unique in the run, padded to at least `bytes` bytes.
pub fn unique_value(client: u64, number: u64, bytes: u64) -> Bytes {
    let mut value = format!("{client}.{number}");
    while (value.len() as u64) < bytes {
        value.push('.');
    }
    Bytes::from(value)
}

/// Converts a generated `request`, which names its keys by number, into a call with real keys and values.
/// `value` is the value to write. `last_seen_values` maps each key number to the last value that the client
/// saw, which a compare-and-swap uses as its expected value.
pub fn build_call(request: &Request, last_seen_values: &BTreeMap<u64, Option<Bytes>>, value: Bytes) -> Call {
    match *request {
        Request::Get { key } => Call::Get { key: data_key(key) },
        Request::Put { key } => Call::Put { key: data_key(key), value },
        Request::Delete { key } => Call::Delete { key: data_key(key) },
        Request::Cas { key } => {
            let expected = last_seen_values.get(&key).cloned().flatten();
            Call::Cas { key: data_key(key), expected, value }
        }
        Request::Scan { from, to, limit, reverse } => {
            let DataKey { cf, key } = data_key(from);
            let end = data_key(to.max(from)).key;
            Call::Scan(Range { cf, start: key, end, limit: limit.max(1) as usize, reverse })
        }
    }
}

/// Returns whether `call` can change data.
pub fn is_write(call: &Call) -> bool {
    match call {
        Call::Put { .. } | Call::Delete { .. } | Call::Cas { .. } => true,
        Call::Get { .. } | Call::Scan(_) => false,
    }
}

/// Passes the client request `call` to the matching RPC handler of a store's `service`. `context` names the
/// target region and peer.
///
/// The response is handed to `io_hooks`, which routes the store's output into the simulated network.
/// `attempt` is an id that matches the response to this request.
pub fn dispatch_to_service(
    service: &KvService,
    call: &Call,
    context: Context,
    io_hooks: IoHooks,
    attempt: usize,
) {
    let context = Some(context);
    match call {
        Call::Get { key: DataKey { cf, key } } => {
            let request = RawGetRequest { context, key: key.clone(), cf: cf.name().to_owned() };
            service.raw_get(
                request,
                reply_callback(io_hooks, attempt, |response: RawGetResponse| {
                    let value = (!response.not_found).then_some(response.value);
                    (response.region_error, response.error, Answer::Value(value))
                }),
            );
        }
        Call::Put { key: DataKey { cf, key }, value } => {
            let cf = cf.name().to_owned();
            let request = RawPutRequest { context, key: key.clone(), value: value.clone(), cf, ttl: 0 };
            service.raw_put(
                request,
                reply_callback(io_hooks, attempt, |response: RawPutResponse| {
                    (response.region_error, response.error, Answer::Done)
                }),
            );
        }
        Call::Delete { key: DataKey { cf, key } } => {
            let request = RawDeleteRequest { context, key: key.clone(), cf: cf.name().to_owned() };
            service.raw_delete(
                request,
                reply_callback(io_hooks, attempt, |response: RawDeleteResponse| {
                    (response.region_error, response.error, Answer::Done)
                }),
            );
        }
        Call::Cas { key: DataKey { cf, key }, expected, value } => {
            let request = RawCasRequest {
                context,
                key: key.clone(),
                value: value.clone(),
                previous_not_exist: expected.is_none(),
                previous_value: expected.clone().unwrap_or_default(),
                cf: cf.name().to_owned(),
            };
            service.raw_compare_and_swap(
                request,
                reply_callback(io_hooks, attempt, |response: RawCasResponse| {
                    let previous = (!response.previous_not_exist).then_some(response.previous_value);
                    (
                        response.region_error,
                        response.error,
                        Answer::Swapped { done: response.succeed, previous },
                    )
                }),
            );
        }
        Call::Scan(range) => dispatch_scan(service, range, context, io_hooks, attempt),
    }
}

fn dispatch_scan(
    service: &KvService,
    range: &Range,
    context: Option<Context>,
    io_hooks: IoHooks,
    attempt: usize,
) {
    let Range { cf, start, end, limit, reverse } = range.clone();
    // kvproto swaps the bounds of a reverse scan: it starts below `start_key` and ends at `end_key`.
    let (start_key, end_key) = if reverse { (end, start) } else { (start, end) };
    let request = RawScanRequest {
        context,
        start_key,
        limit: limit as u32,
        key_only: false,
        cf: cf.name().to_owned(),
        reverse,
        end_key,
    };
    service.raw_scan(
        request,
        reply_callback(io_hooks, attempt, |response: RawScanResponse| {
            let pairs = response.kvs.into_iter().map(|KvPair { key, value, .. }| (key, value));
            (response.region_error, String::new(), Answer::Pairs(pairs.collect()))
        }),
    );
}

fn reply_callback<R: 'static>(
    io_hooks: IoHooks,
    attempt: usize,
    read: impl FnOnce(R) -> (Option<errorpb::Error>, String, Answer) + Send + 'static,
) -> storage::Callback<R> {
    Box::new(move |result| {
        let reply = match result {
            Ok(response) => match read(response) {
                (Some(error), ..) => Reply::RegionError(error.into()),
                (None, error, _) if !error.is_empty() => Reply::Open(error),
                (None, _, answer) => Reply::Answer(answer),
            },
            Err(error) => error.into(),
        };
        io_hooks.queue_raw_response(attempt, reply);
    })
}
