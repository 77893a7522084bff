//! Encodes large responses in chunks. Each chunk is encoded only when the connection is ready to send it.
//!
//! The gRPC library, tonic, encodes a whole message into one buffer. That doubles the memory of a response,
//! and a stream keeps its largest buffer until it is closed. The store therefore bypasses tonic's encoder for
//! large responses, and for all responses on a `BatchCommands` stream.
//!
//! A response is large because of one repeated field, such as the pairs of a scan. A protobuf decoder merges
//! concatenated messages, and appends their repeated fields. So the response is encoded without that field,
//! followed by one message for each element. Each element is freed as soon as it is encoded.

use std::iter;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use proto::kvrpcpb::*;
use proto::tikvpb::BatchCommandsResponse;
use proto::tikvpb::batch_commands_response::{Response as Batched, response::Cmd};
use tonic::body::Body;
use tonic::codegen::http::HeaderMap;
use tonic::{Request, Response, Status};

/// The size in bytes at which a chunk of an encoded response is full. A chunk can be larger, because an
/// element, such as a key-value pair, is never split between two chunks.
const CHUNK_BYTES: usize = 64 << 10;
/// The size in bytes up to which a response is encoded in one buffer.
const UNCHUNKED_BYTES_MAX: usize = 256 << 10;
/// The size of the header of a gRPC message: a compression flag, and the length in four bytes.
const HEADER_BYTES: usize = 5;

/// The consecutive chunks of one gRPC message.
type Chunks = Box<dyn Iterator<Item = Bytes> + Send>;

/// A marker on a request that allows its response to be encoded in chunks. Without the marker, tonic encodes
/// the response in one piece.
///
/// Only the middleware [`super::ResponseMemoryLayer`] can send a chunked response ([`ChunkedBody`]). That
/// middleware therefore adds the marker to the extensions of the requests that pass through it.
#[derive(Clone, Copy)]
pub(super) struct AcceptsChunks;

impl AcceptsChunks {
    /// Returns the `AcceptsChunks` marker from the extensions of `request`, if it is there.
    pub(super) fn of<R>(request: &Request<R>) -> Option<AcceptsChunks> {
        request.extensions().get().copied()
    }

    /// Arranges for a large gRPC `response` to be sent in chunks. Returns a small response unchanged.
    ///
    /// For a large response, this replaces the protobuf payload with an empty one, and attaches the real
    /// payload as a [`ChunkedBody`]. The server's middleware later sends that body instead.
    pub(super) fn split<A: ChunkableResponse>(
        self,
        mut response: Response<A>,
    ) -> Result<Response<A>, Status> {
        let length = response.get_ref().encoded_len();
        if length > UNCHUNKED_BYTES_MAX {
            let chunks = encode(header(length)?, std::mem::take(response.get_mut()));
            response.extensions_mut().insert(ChunkedBody::new(stream::iter(chunks.map(Ok))));
        }
        Ok(response)
    }
}

/// An HTTP body that yields an encoded response chunk by chunk. It is attached to the response as an
/// extension, and is sent instead of the body that tonic encodes. The `Arc` and the `Mutex` are needed only
/// because extensions must be cloneable.
#[derive(Clone)]
pub(super) struct ChunkedBody(Arc<Mutex<Body>>);

impl ChunkedBody {
    /// Creates a body that sends `chunks`, followed by a gRPC status. If `chunks` yields an error, the body
    /// ends there with that status. Otherwise the status is `Ok`.
    pub(super) fn new(chunks: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> ChunkedBody {
        let next = |chunks: Option<BoxStream<'static, _>>| async move {
            let mut chunks = chunks?;
            Some(match chunks.next().await.unwrap_or_else(|| Err(Status::ok(""))) {
                Ok(chunk) => (Ok(Frame::data(chunk)), Some(chunks)),
                Err(status) => (trailers(&status), None),
            })
        };
        let frames = stream::unfold(Some(chunks.boxed()), next).fuse();
        ChunkedBody(Arc::new(Mutex::new(Body::new(StreamBody::new(frames)))))
    }

    pub(super) fn take(self) -> Body {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn trailers(status: &Status) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

/// A response that can be encoded in chunks, by splitting up its long repeated field (such as the pairs of a
/// scan) if it has one.
pub(super) trait ChunkableResponse: Message + Default + 'static {
    /// Removes the list of results, such as a scan's key-value pairs, from this response. Returns one new
    /// response for each result, which holds only that result.
    fn take_elements(&mut self) -> Box<dyn Iterator<Item = Self> + Send> {
        Box::new(iter::empty())
    }
}

/// Implements [`ChunkableResponse`], the trait for encoding a response in chunks, for two groups of response
/// types:
///
/// - `long:` types hold a list of results that can be large. Each is written as `Type.field in Variant`.
///   `field` is that list, and `Variant` is the variant of [`Cmd`] that wraps the type in a batch of
///   responses.
/// - `short:` types have no such list, and are encoded in one piece.
macro_rules! listings {
    (long: $($long:ident.$field:ident in $cmd:ident,)*; short: $($short:ident,)*) => {
        $(impl ChunkableResponse for $short {})*

        $(impl ChunkableResponse for $long {
            fn take_elements(&mut self) -> Box<dyn Iterator<Item = Self> + Send> {
                let elements = std::mem::take(&mut self.$field).into_iter();
                Box::new(elements.map(|element| $long { $field: vec![element], ..$long::default() }))
            }
        })*

        /// Returns chunks that hold the bytes `head`, followed by the encoded fields of `response`, which is
        /// one of the responses in a `BatchCommands` message.
        fn encode_batched(mut head: Vec<u8>, response: Batched) -> Chunks {
            match response {
                $(Batched { cmd: Some(Cmd::$cmd(inner)), refusal: None } => {
                    let empty = Batched { cmd: Some(Cmd::$cmd($long::default())), refusal: None };
                    begin_field(&mut head, &empty, inner.encoded_len());
                    encode(head, inner)
                })*
                response => encode_unchunked(head, &response),
            }
        }
    };
}

listings! {
    long:
        RawScanResponse.kvs in RawScan,
        RawBatchGetResponse.pairs in RawBatchGet,
        RawBatchScanResponse.kvs in RawBatchScan,
        ScanResponse.pairs in Scan,
        BatchGetResponse.pairs in BatchGet,
        ScanLockResponse.locks in ScanLock,
        PessimisticLockResponse.values in PessimisticLock,
        FullPrewriteResponse.errors in Prewrite,
    ;
    short:
        RawGetResponse, RawPutResponse, RawDeleteResponse, RawBatchPutResponse, RawBatchDeleteResponse,
        RawDeleteRangeResponse, RawCasResponse, GetResponse, CommitResponse, BatchRollbackResponse,
        PessimisticRollbackResponse, CheckTxnStatusResponse, ResolveLockResponse, TxnHeartBeatResponse,
        CleanupResponse, DeleteRangeResponse, UnsafeDestroyRangeResponse,
}

/// Encodes a batch of responses as one gRPC message, and returns the message in chunks.
///
/// A batch is sent as soon as a large response is added to it, so only its last response can be large. That
/// response is split into several chunks. All earlier responses go into the first chunk.
pub(super) fn encode_batch(mut batch: BatchCommandsResponse) -> Result<Chunks, Status> {
    let length = batch.encoded_len();
    let mut head = header(length)?;
    let Some(last) = batch.responses.pop_if(|_| length > UNCHUNKED_BYTES_MAX) else {
        return Ok(encode_unchunked(head, &batch));
    };
    append(&mut head, &batch);
    let empty = BatchCommandsResponse { responses: vec![Batched::default()], request_ids: Vec::new() };
    begin_field(&mut head, &empty, last.encoded_len());
    Ok(encode_batched(head, last))
}

/// Encodes `response` in chunks. The later chunks hold the response's list of results, such as a scan's
/// key-value pairs, and are encoded on demand. The first chunk holds the bytes `head`, followed by all other
/// fields.
fn encode(mut head: Vec<u8>, mut response: impl ChunkableResponse) -> Chunks {
    let mut elements = response.take_elements();
    let next = move || {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        while chunk.len() < CHUNK_BYTES
            && let Some(element) = elements.next()
        {
            append(&mut chunk, &element);
        }
        (!chunk.is_empty()).then(|| chunk.into())
    };
    append(&mut head, &response);
    Box::new(iter::once(head.into()).chain(iter::from_fn(next)))
}

/// Returns a single chunk that holds the bytes `head`, followed by the encoded `message`.
fn encode_unchunked(mut head: Vec<u8>, message: &impl Message) -> Chunks {
    append(&mut head, message);
    Box::new(iter::once(head.into()))
}

/// Returns the header of an uncompressed gRPC message of `length` bytes.
fn header(length: usize) -> Result<Vec<u8>, Status> {
    let too_large = |_| {
        Status::out_of_range(format!("a response of {length} bytes exceeds gRPC's 4 GiB: ask for fewer keys"))
    };
    let mut header = Vec::with_capacity(HEADER_BYTES + length.min(UNCHUNKED_BYTES_MAX));
    header.push(0);
    header.extend(u32::try_from(length).map_err(too_large)?.to_be_bytes());
    Ok(header)
}

fn append(buffer: &mut Vec<u8>, message: &impl Message) {
    buffer.reserve(message.encoded_len());
    message.encode_raw(buffer);
}

/// Appends the header of a protobuf field to `buffer`: the field's key, and `length` as the size of its
/// content. The caller then appends the content, which is a nested message.
///
/// The field's key is taken from `empty`. Pass the enclosing message type with only the wanted field set, and
/// with an empty message in that field. This encodes as the key and a zero length. The function keeps the
/// key, and replaces the zero with `length`.
fn begin_field(buffer: &mut Vec<u8>, empty: &impl Message, length: usize) {
    append(buffer, empty);
    buffer.pop();
    prost::encode_length_delimiter(length, buffer).expect("a vector grows as needed");
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn pairs(count: usize) -> Vec<KvPair> {
        let pair = |n: usize| KvPair { key: n.to_string().into(), value: vec![7; n].into(), error: None };
        (0..count).map(pair).collect()
    }

    /// Encodes a batch of responses that ends with `last`, checks that decoding yields the same batch, and
    /// returns the encoded chunks.
    fn round_trip(last: Cmd) -> Vec<Bytes> {
        let first = Cmd::RawScan(RawScanResponse { kvs: pairs(3), ..Default::default() });
        let responses = [first, last].map(|cmd| Batched { cmd: Some(cmd), refusal: None }).into();
        let batch = BatchCommandsResponse { responses, request_ids: vec![7, 300] };
        let chunks: Vec<Bytes> = encode_batch(batch.clone()).unwrap().collect();
        let bytes = chunks.concat();
        let (head, message) = bytes.split_at(HEADER_BYTES);
        assert_eq!(head, [&[0][..], &(message.len() as u32).to_be_bytes()].concat());
        assert!(BatchCommandsResponse::decode(message).unwrap() == batch);
        chunks
    }

    #[test]
    fn a_large_response_is_encoded_in_small_chunks_and_decodes_unchanged() {
        let error = Some(KeyError { abort: "another field".to_owned(), ..Default::default() });
        // Empty values must keep their positions, which match those of `not_founds`.
        let values: Vec<Bytes> = pairs(1000).into_iter().map(|pair| pair.value).collect();
        let not_founds = values.iter().map(Bytes::is_empty).collect();
        for last in [
            Cmd::RawScan(RawScanResponse { kvs: pairs(1000), ..Default::default() }),
            Cmd::Scan(ScanResponse { pairs: pairs(1000), error, ..Default::default() }),
            Cmd::PessimisticLock(PessimisticLockResponse { values, not_founds, ..Default::default() }),
        ] {
            assert!(round_trip(last).iter().all(|chunk| chunk.len() < 2 * CHUNK_BYTES));
        }
    }

    #[test]
    fn a_small_response_and_a_single_value_are_one_chunk() {
        let small = RawScanResponse { kvs: pairs(10), ..Default::default() };
        assert_eq!(round_trip(Cmd::RawScan(small)).len(), 1);
        let value = RawGetResponse { value: vec![7; 1 << 20].into(), ..Default::default() };
        assert_eq!(round_trip(Cmd::RawGet(value)).len(), 1);
    }
}
