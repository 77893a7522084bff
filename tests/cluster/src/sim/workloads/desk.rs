//! The way of a simulated transaction to the world. Its program is that of the real client ([`kv::client`]): whatever it waits for lies on a
//! desk until the world has seen to it.

use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;

use bytes::Bytes;
use kv::client::{Call, Link, Lost};
use kv::service::KvService;
use kv::storage;
use prost::Message as _;
use proto::kvrpcpb::Context;

use crate::sim::world::reply::Reply;

/// Attempts of a client before it gives up.
const ATTEMPTS_MAX: u32 = 60;

/// What a program waits for.
pub enum Want {
    /// A timestamp.
    Timestamp,
    /// The end of the region that holds a key.
    RegionEnd(Bytes),
    /// An answer of the region that holds a key.
    Answer(Bytes, Serve),
    /// A little time, after so many attempts.
    Rest(u32),
    /// That the safe point moves.
    SafePoint(u64),
}

/// Has a store serve a request; then tells the answer, encoded, or why there is none.
pub type Serve = Box<dyn FnOnce(&KvService, Context, Box<dyn FnOnce(Result<Bytes, Reply>) + Send>) + Send>;

/// What it gets.
#[derive(Debug)]
pub enum Got {
    /// A timestamp.
    Timestamp(u64),
    /// The end of a region.
    RegionEnd(Bytes),
    /// An answer, encoded.
    Answer(Bytes),
    /// None.
    Lost(Lost),
    /// It has rested.
    Rested,
}

/// A desk.
#[derive(Default)]
pub struct Desk {
    /// What is wanted.
    pub want: Option<Want>,
    /// What has come.
    pub got: Option<Got>,
    /// The time.
    pub now_us: u64,
    /// What the client's clock gains, in percent.
    pub skew_percent: i8,
    /// Answers that have come so far.
    pub answers: u64,
}

/// A desk as both sides hold it.
#[derive(Clone, Default)]
pub struct SharedDesk(Arc<Mutex<Desk>>);

impl SharedDesk {
    /// The desk.
    pub fn lock(&self) -> MutexGuard<'_, Desk> {
        self.0.lock().expect("no code under test runs under this lock")
    }

    /// Has the scheduler move the safe point.
    pub async fn move_safe_point(&self, safe_point: u64) {
        self.ask(Want::SafePoint(safe_point)).await;
    }

    fn ask(&self, want: Want) -> impl Future<Output = Got> + Send + use<> {
        let desk = self.clone();
        desk.lock().want = Some(want);
        poll_fn(move |_| desk.lock().got.take().map_or(Poll::Pending, Poll::Ready))
    }
}

fn lost(why: &str) -> Lost {
    Lost { may_have_effect: true, is_refused: false, why: why.to_owned() }
}

impl Link for SharedDesk {
    async fn timestamp(&mut self) -> Result<u64, Lost> {
        match self.ask(Want::Timestamp).await {
            Got::Timestamp(ts) => Ok(ts),
            _ => Err(lost("no timestamp")),
        }
    }

    async fn region_end(&mut self, key: &[u8]) -> Result<Bytes, Lost> {
        match self.ask(Want::RegionEnd(Bytes::copy_from_slice(key))).await {
            Got::RegionEnd(end) => Ok(end),
            _ => Err(lost("no region")),
        }
    }

    async fn send<C: Call>(&mut self, key: &[u8], mut call: C) -> Result<C::Answer, Lost> {
        let serve: Serve = Box::new(move |service, context, told| {
            call.set_context(context);
            let callback = move |answer: storage::Result<C::Answer>| {
                told(match answer {
                    Ok(mut answer) => match C::take_region_error(&mut answer) {
                        Some(error) => Err(Reply::RegionError(error.into())),
                        None => Ok(answer.encode_to_vec().into()),
                    },
                    Err(error) => Err(error.into()),
                });
            };
            call.serve(service, Box::new(callback));
        });
        match self.ask(Want::Answer(Bytes::copy_from_slice(key), serve)).await {
            Got::Answer(answer) => C::Answer::decode(answer).map_err(|_| lost("the answer cannot be read")),
            Got::Lost(lost) => Err(lost),
            _ => Err(lost("no answer")),
        }
    }

    fn now_ms(&self) -> u64 {
        let desk = self.lock();
        desk.now_us * 100_u64.saturating_add_signed(desk.skew_percent.into()) / 100_000
    }

    async fn rest(&mut self, attempts: u32) -> bool {
        self.ask(Want::Rest(attempts)).await;
        attempts < ATTEMPTS_MAX
    }
}
