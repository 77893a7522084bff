//! A client of a cluster: finds regions and leaders through the scheduler, and tries again where that is safe.
//!
//! | what happens | what the client does |
//! |---|---|
//! | *not leader*, with the leader's name | goes there at once |
//! | any other region error, or a store that cannot be reached | forgets the region, waits a little, asks the scheduler |
//! | the connection breaks, or no answer comes in time, *after* the request was sent | nobody knows whether a write took effect: repeats it only if told to ([`Options::repeat_unknown`]) |
//!
//! Region errors are safe: they say that the command had no effect. No other error is, unless it proves it; the table is
//! `verdict.rs`. A compare-and-swap whose outcome is unknown is never repeated: the second answer would tell of what the first
//! attempt did.

mod store;
mod transaction;
mod verdict;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kv::client::Call;
use proto::kvrpcpb::*;
use proto::{errorpb, metapb};

use crate::pd::{self, Pd, RegionInfo};
use store::Store;

/// First wait before another attempt; each next one is twice as long, …
const WAIT_MIN: Duration = Duration::from_millis(5);
/// … up to this.
const WAIT_MAX: Duration = Duration::from_millis(200);

/// How patient a client is.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Longest time for one operation, all attempts together.
    pub timeout: Duration,
    /// Longest wait for one answer.
    pub attempt_timeout: Duration,
    /// Whether a put or a delete is repeated when nobody knows whether it took effect. Harmless if nobody else writes the key.
    pub repeat_unknown: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            timeout: Duration::from_secs(15),
            attempt_timeout: Duration::from_secs(2),
            repeat_unknown: true,
        }
    }
}

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It has had no effect.
    #[error("no answer within {seconds:.0} s; the last attempt failed so: {last}")]
    Timeout {
        /// How long it was tried.
        seconds: f64,
        /// Why the last attempt failed.
        last: String,
    },
    /// Nobody knows whether it took effect.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    /// The request itself is wrong.
    #[error("refused: {0}")]
    Refused(String),
}

/// A client. One operation at a time; clone it for more.
#[derive(Clone)]
pub struct Client {
    pd: Pd,
    began: Instant,
    /// When the first of several attempts ended.
    first_attempt: Instant,
    options: Options,
    regions: BTreeMap<Bytes, RegionInfo>,
    stores: BTreeMap<u64, Store>,
}

/// Why one attempt failed.
#[derive(Debug)]
enum Failure {
    /// Without effect; try again.
    Again(String),
    /// The same, and the leader is known.
    Leader(metapb::Peer),
    /// The same, as the region has changed: what has become of it, and which store says so.
    Regions(Vec<metapb::Region>, u64),
    /// Nobody knows.
    Unknown(String),
    /// Trying again does not help.
    Refused(String),
}

impl Failure {
    /// The same, with the name of the store.
    fn of_store(self, store_id: u64) -> Failure {
        let name = |why: String| format!("store {store_id}: {why}");
        match self {
            Failure::Again(why) => Failure::Again(name(why)),
            Failure::Unknown(why) => Failure::Unknown(name(why)),
            Failure::Refused(why) => Failure::Refused(name(why)),
            Failure::Leader(_) | Failure::Regions(..) => self,
        }
    }
}

impl Client {
    /// A client of the cluster whose scheduler is at `address`.
    ///
    /// # Errors
    /// A scheduler that does not answer.
    pub async fn connect(address: &str, options: Options) -> Result<Client, pd::Error> {
        Ok(Client::new(Pd::connect(address).await?, options))
    }

    /// A client of the cluster of this scheduler.
    pub fn new(pd: Pd, options: Options) -> Client {
        Client {
            pd,
            began: Instant::now(),
            first_attempt: Instant::now(),
            options,
            regions: BTreeMap::new(),
            stores: BTreeMap::new(),
        }
    }

    /// Its connection to the scheduler.
    pub fn pd(&mut self) -> &mut Pd {
        &mut self.pd
    }

    /// Connects to the stores that can be reached, so that clones of this client share the connections.
    pub async fn connect_to_stores(&mut self) {
        for store in self.pd.stores().await.unwrap_or_default() {
            // A request that needs this store reports the error.
            let _ = self.store(store.id).await;
        }
    }

    /// The value of `key`, if there is one.
    ///
    /// # Errors
    /// See [`Error`]; so for all operations.
    pub async fn get(&mut self, cf: &str, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let request = RawGetRequest { context: None, key: key.to_vec().into(), cf: cf.to_owned() };
        let answer = self.call(key, request).await?;
        refused(&answer.error)?;
        Ok((!answer.not_found).then_some(answer.value))
    }

    /// Sets `key` to `value`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn put(&mut self, cf: &str, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let (cf, value) = (cf.to_owned(), value.to_vec().into());
        let request = RawPutRequest { context: None, key: key.to_vec().into(), value, cf, ttl: 0 };
        refused(&self.call(key, request).await?.error)
    }

    /// Removes `key`, if it is there.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&mut self, cf: &str, key: &[u8]) -> Result<(), Error> {
        let request = RawDeleteRequest { context: None, key: key.to_vec().into(), cf: cf.to_owned() };
        refused(&self.call(key, request).await?.error)
    }

    /// Sets `key` to `value` if it is `previous` (`None`: not there). Returns whether it was, and what it was.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn compare_and_swap(
        &mut self,
        cf: &str,
        key: &[u8],
        previous: Option<&[u8]>,
        value: &[u8],
    ) -> Result<(bool, Option<Bytes>), Error> {
        let request = RawCasRequest {
            context: None,
            key: key.to_vec().into(),
            value: value.to_vec().into(),
            previous_not_exist: previous.is_none(),
            previous_value: previous.unwrap_or_default().to_vec().into(),
            cf: cf.to_owned(),
        };
        let answer = self.call(key, request).await?;
        refused(&answer.error)?;
        Ok((answer.succeed, (!answer.previous_not_exist).then_some(answer.previous_value)))
    }

    /// At most `limit` pairs of `start..end` in order (to the last, if `end` is empty), over as many regions as need be.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn scan(
        &mut self,
        cf: &str,
        start: &[u8],
        end: &[u8],
        limit: u32,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let (mut found, mut from) = (Vec::new(), Bytes::copy_from_slice(start));
        loop {
            let request = RawScanRequest {
                start_key: from.clone(),
                limit: limit - found.len() as u32,
                cf: cf.to_owned(),
                end_key: Bytes::copy_from_slice(end),
                ..RawScanRequest::default()
            };
            let answer = self.call(&from, request).await?;
            found.extend(answer.kvs.into_iter().map(|pair| (pair.key, pair.value)));
            // The region that answered is still in the cache.
            let region_end = self.cached(&from).map(|info| info.region.end_key.clone()).unwrap_or_default();
            let is_last = region_end.is_empty() || (!end.is_empty() && region_end.as_ref() >= end);
            if is_last || found.len() as u32 >= limit {
                return Ok(found);
            }
            from = region_end;
        }
    }

    /// Sends `request` to the leader of the region that holds `key`, again and again until it is answered.
    async fn call<R: Call>(&mut self, key: &[u8], request: R) -> Result<R::Answer, Error> {
        let start = Instant::now();
        let mut wait = WAIT_MIN;
        let mut may_have_effect = false;
        loop {
            let last = match self.attempt(key, request.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(Failure::Leader(leader)) if self.follow(key, leader) => {
                    "the leader has changed".to_owned()
                }
                Err(Failure::Regions(regions, store_id)) => {
                    self.forget(key);
                    self.learn(regions, store_id);
                    "the region has changed".to_owned()
                }
                Err(Failure::Leader(_)) => {
                    self.forget(key);
                    "the leader is not one of the peers that the scheduler knows".to_owned()
                }
                Err(Failure::Again(why)) => {
                    self.forget(key);
                    why
                }
                Err(Failure::Unknown(why))
                    if R::IS_READ || (self.options.repeat_unknown && R::MAY_REPEAT) =>
                {
                    self.forget(key);
                    may_have_effect = !R::IS_READ;
                    why
                }
                Err(Failure::Unknown(why)) => {
                    self.forget(key);
                    return Err(Error::Unknown(why));
                }
                // Of this attempt; an earlier one may have got through.
                Err(Failure::Refused(why)) if may_have_effect => return Err(Error::Unknown(why)),
                Err(Failure::Refused(why)) => return Err(Error::Refused(why)),
            };
            if start.elapsed() + wait > self.options.timeout {
                if may_have_effect {
                    return Err(Error::Unknown(last));
                }
                return Err(Error::Timeout { seconds: start.elapsed().as_secs_f64(), last });
            }
            tokio::time::sleep(wait).await;
            wait = (wait * 2).min(WAIT_MAX);
        }
    }

    async fn attempt<R: Call>(&mut self, key: &[u8], mut request: R) -> Result<R::Answer, Failure> {
        let info = self.region(key).await?;
        let region = &info.region;
        let leader =
            info.leader.ok_or_else(|| Failure::Again(format!("region {} has no leader", region.id)))?;
        let store = self.store(leader.store_id).await?;
        request.set_context(Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: Some(leader),
            ..Context::default()
        });
        let mut answer = match store.send(request, self.options.attempt_timeout).await {
            Ok(answer) => answer,
            Err(failure) => {
                self.stores.remove(&leader.store_id);
                return Err(failure.of_store(leader.store_id));
            }
        };
        match R::take_region_error(&mut answer) {
            None => Ok(answer),
            Some(errorpb::Error {
                not_leader: Some(errorpb::NotLeader { leader: Some(leader), .. }),
                ..
            }) => Err(Failure::Leader(leader)),
            Some(errorpb::Error { epoch_not_match: Some(now), .. }) if !now.current_regions.is_empty() => {
                Err(Failure::Regions(now.current_regions, leader.store_id))
            }
            Some(error) if error.raft_entry_too_large.is_some() => Err(Failure::Refused(error.message)),
            Some(error) => Err(Failure::Again(format!("store {}: {}", leader.store_id, error.message))),
        }
    }

    async fn region(&mut self, key: &[u8]) -> Result<RegionInfo, Failure> {
        if let Some(known) = self.cached(key) {
            return Ok(known.clone());
        }
        let info = self.pd.region_at(key).await.map_err(|error| match error {
            pd::Error::Refused(why) => Failure::Refused(why),
            _ => Failure::Again(error.to_string()),
        })?;
        if info.leader.is_some() {
            self.regions.insert(info.region.start_key.clone(), info.clone());
        }
        Ok(info)
    }

    fn cached(&self, key: &[u8]) -> Option<&RegionInfo> {
        let (_, info) =
            self.regions.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        let end = &info.region.end_key;
        (end.is_empty() || key < end.as_ref()).then_some(info)
    }

    /// Remembers the leader of the region that holds `key`; `false` if that is not one of its peers.
    fn follow(&mut self, key: &[u8], leader: metapb::Peer) -> bool {
        let Some(info) = self.cached(key).filter(|info| info.region.peers.contains(&leader)).cloned() else {
            return false;
        };
        self.regions.insert(info.region.start_key.clone(), RegionInfo { leader: Some(leader), ..info });
        true
    }

    /// Remembers what a region has become. Whoever leads one part most likely leads them all.
    fn learn(&mut self, regions: Vec<metapb::Region>, store_id: u64) {
        for region in regions {
            let leader = region.peers.iter().find(|peer| peer.store_id == store_id).copied();
            if leader.is_some() {
                self.regions.insert(region.start_key.clone(), RegionInfo { region, leader });
            }
        }
    }

    fn forget(&mut self, key: &[u8]) {
        if let Some(start) = self.cached(key).map(|info| info.region.start_key.clone()) {
            self.regions.remove(&start);
        }
    }

    /// A connection to a store. It is made before anything is sent: a failure here has no effect.
    async fn store(&mut self, store_id: u64) -> Result<Store, Failure> {
        if let Some(known) = self.stores.get(&store_id) {
            return Ok(known.clone());
        }
        let store = self.pd.store(store_id).await.map_err(|error| Failure::Again(error.to_string()))?;
        let connected = Store::connect(&store.address).await;
        let connected = connected.map_err(|failure| failure.of_store(store_id))?;
        self.stores.insert(store_id, connected.clone());
        Ok(connected)
    }
}

fn refused(error: &str) -> Result<(), Error> {
    if error.is_empty() { Ok(()) } else { Err(Error::Refused(error.to_owned())) }
}
