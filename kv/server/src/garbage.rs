//! Old versions of keys go, so that a store does not fill with what nobody reads any more. How that is safe, while stores hear of it one after
//! the other, is told in `kv/src/service/garbage.rs`; here is who does it, and when:
//!
//! | who | when | what |
//! |---|---|---|
//! | the store that leads the first region | once per life of a version | has old transactions end, and moves the safe point |
//! | every store | at least ten times as often | asks for the safe point, and refuses what is older |
//! | every store | when it has heard of a new one | removes what the one before it allows, from the regions that it leads |
//!
//! Each row has a task of its own: to remove much takes long, and whoever does not hear of the safe point meanwhile would answer those from whom
//! others have taken what they ask for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::pd::Pd;
use client::{Client, Options};
use kv::client::resolve_locks;
use kv::raftstore::context::PeerStatus;
use kv::service::KvService;
use kv::txn::time;
use proto::recoverypb::KeyFormat;
use raft::Role;
use tokio::sync::{oneshot, watch};

use crate::service::View;
use crate::status::Board;
use crate::stopping::Stopping;

/// Longest wait between two questions for the safe point.
const ASK_AGAIN_MAX: Duration = Duration::from_secs(10);

/// Sees to it.
pub struct Collector {
    /// The scheduler, which keeps the safe point.
    pub pd: Pd,
    /// What this store leads.
    pub board: Arc<Board>,
    /// Removes what is old.
    pub service: KvService,
    /// What was replaced so long ago may go, in milliseconds; 0: this store does not move the safe point.
    pub life_ms: u64,
}

/// What is known of a region since it was looked at.
#[derive(Clone, Copy, Default)]
struct Looked {
    /// Up to this entry of its log.
    applied: u64,
    /// All of that was written before this timestamp.
    before: u64,
    /// Nothing is left that could go, until something is written.
    is_clean: bool,
}

impl Collector {
    /// Collects garbage until `stopping` says so.
    pub async fn run(self, stopping: Stopping) {
        tokio::select! {
            () = stopping.wait() => {}
            () = self.collect() => {}
        }
    }

    async fn collect(&self) {
        let (told, heard) = watch::channel(0);
        let service = self.service.clone();
        tokio::join!(
            listen(self.pd.clone(), self.wait(), |safe_point| {
                service.set_safe_point(safe_point);
                told.send_if_modified(|known| std::mem::replace(known, safe_point) != safe_point);
            }),
            self.move_again_and_again(),
            self.clean_again_and_again(heard),
        );
    }

    /// Time between two questions.
    fn wait(&self) -> Duration {
        match self.life_ms {
            0 => ASK_AGAIN_MAX,
            life_ms => ASK_AGAIN_MAX.min(Duration::from_millis(life_ms.div_ceil(10))),
        }
    }

    async fn clean_again_and_again(&self, mut heard: watch::Receiver<u64>) {
        let (mut before, mut regions) = (0, BTreeMap::new());
        while heard.changed().await.is_ok() {
            let safe_point = *heard.borrow_and_update();
            self.clean(&mut regions, before).await;
            before = safe_point;
        }
    }

    async fn move_again_and_again(&self) {
        loop {
            tokio::time::sleep(self.wait()).await;
            if self.life_ms > 0 && self.leads_the_first_region() {
                self.move_on().await;
            }
        }
    }

    /// One store does it: there is one first region.
    fn leads_the_first_region(&self) -> bool {
        led(self.board.peers()).any(|peer| peer.region.start_key.is_empty())
    }

    /// Returns whether the key format is known to allow transactions. In a raw cluster, a pair that looks like
    /// an old version belongs to a raw client.
    async fn may_collect(&self) -> bool {
        let format = self.pd.clone().claim_key_format(KeyFormat::Undecided, false).await;
        format.is_ok_and(|format| format != KeyFormat::Raw)
    }

    /// Moves the safe point, if it is far behind, to where all transactions have ended.
    async fn move_on(&self) {
        let mut pd = self.pd.clone();
        // Another store may have moved it a moment ago.
        let Ok(safe_point) = pd.gc_safe_point().await else { return };
        let Ok(now) = pd.timestamp().await else { return };
        let wanted = time::at_ms(time::physical_ms(now).saturating_sub(self.life_ms));
        if time::physical_ms(wanted) < time::physical_ms(safe_point).saturating_add(self.life_ms)
            || !self.may_collect().await
        {
            return;
        }
        let mut client = Client::new(self.pd.clone(), Options::default());
        let moved = match resolve_locks(&mut client, wanted).await {
            Ok(ended) => pd.update_gc_safe_point(ended).await.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        match moved {
            Ok(safe_point) => {
                log::debug!("transactions up to {safe_point} are over: what only they saw may go")
            }
            Err(why) => log::info!("old versions stay for now: {why}"),
        }
    }

    /// Removes from the regions that are led from here what nobody can see who began after `safe_point`.
    async fn clean(&self, known: &mut BTreeMap<u64, Looked>, safe_point: u64) {
        let Ok(now) = self.pd.clone().timestamp().await else { return };
        let service = View::Transactional.of(&self.service);
        let led: Vec<PeerStatus> = led(self.board.peers()).collect();
        known.retain(|region_id, _| led.iter().any(|peer| peer.region.id == *region_id));
        for peer in led.into_iter().filter(|_| safe_point > 0) {
            let applied = peer.apply_state.applied_index;
            let looked = known.entry(peer.region.id).or_default();
            if looked.applied != applied {
                *looked = Looked { applied, before: now, is_clean: false };
            }
            if !looked.is_clean && self.may_collect().await {
                let (sender, done) = oneshot::channel();
                service.collect_garbage(&peer, safe_point, Box::new(|result| drop(sender.send(result))));
                // What fails today is done with the next safe point.
                looked.is_clean = matches!(done.await, Ok(Ok(()))) && safe_point >= looked.before;
            }
        }
    }
}

/// Tells `on_heard` of the safe point, again and again.
async fn listen(mut pd: Pd, wait: Duration, on_heard: impl Fn(u64)) {
    loop {
        tokio::time::sleep(wait).await;
        // A scheduler that is away is asked again.
        if let Ok(safe_point) = pd.gc_safe_point().await {
            on_heard(safe_point);
        }
    }
}

fn led(peers: Vec<PeerStatus>) -> impl Iterator<Item = PeerStatus> {
    peers.into_iter().filter(|peer| peer.raft.role == Role::Leader)
}
