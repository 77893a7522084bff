//! The scheduler in the simulated world: its real core, at the other end of a network that delays words and loses some.
//!
//! Leaders tell it of their regions; stores and clients ask it, and whoever gets no answer asks again. When it starts again, it
//! knows only what it has saved.

mod restored;

use std::collections::BTreeMap;

use bytes::Bytes;
use harness::rng::Stream;
use harness::slab::Slab;
use kv::raftstore::command::{AdminCommand, ChangePeer, Cut, Split};
use kv::txn::time::LOGICAL_BITS;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::StoreStats;
use raft::Role;
use scheduler::Cluster;
use scheduler::cluster::ClusterConfig;
use scheduler::operator::Instruction;
use scheduler::placement::Options;
use scheduler::regions::RegionInfo;
use scheduler::tso::AHEAD_MS;
use verdict::RegionKnobs;

use super::desk::Got;
use super::event::Event;
use super::world::{Stop, World};
use crate::witness::answer;

/// Ids from here on are given to regions and peers: no number means two things in a story.
const FIRST_ID: u64 = 1_000;
/// A client that gets no answer asks again so much later.
const AGAIN_US: u64 = 30_000;
/// Longest way of a word when all is well.
const CALM_US: u64 = 2_000;

/// Room on a store's disk, as it tells the scheduler.
const DISK: u64 = 1 << 30;
/// A scheduler that does in a second what others do in an hour.
const HASTY: Options = Options {
    is_manual: false,
    repairs: true,
    balances_regions: true,
    balances_leaders: true,
    disconnected_ms: 500,
    down_ms: 1_500,
    operator_ms: 2_000,
    balance_ms: 50,
    moves_max: 4,
    repairs_max: 16,
    transfers_max: 32,
    warm_up_ms: 300,
};

/// What a scheduler has saved.
pub type Saved = BTreeMap<Vec<u8>, Vec<u8>>;

/// The scheduler.
pub struct Scheduler {
    /// What it knows. It is code under test: all that the world hears of it goes through [`answer`].
    core: Cluster,
    /// What it has saved.
    disk: Saved,
    /// When it was last started from a copy or from nothing, in milliseconds.
    restored_ms: Option<u64>,
    /// What it is started with.
    options: Options,
    /// So far may restarts have taken timestamps ahead of the clock.
    skipped_ms: u64,
    /// So much of that the clock has made up for.
    made_up_ms: u64,
    /// Words on their way to it, and from it.
    words: Slab<Word>,
    /// Draws made so far.
    draws: u64,
}

/// A process of a store: a word for an earlier one of the same store concerns nobody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// Position of the store.
    pub store: usize,
    /// Its life.
    pub life: u64,
}

/// What the scheduler hears, and what it says.
#[derive(Clone, Debug)]
pub enum Word {
    /// A leader tells of its region, in its term.
    Heartbeat {
        /// Its store.
        from: Process,
        /// The region.
        info: RegionInfo,
    },
    /// A store tells that it lives.
    Alive {
        /// Which.
        store_id: u64,
    },
    /// A leader is to change its region.
    Instruct {
        /// Its store.
        to: Process,
        /// The region.
        region: Region,
        /// Who leads it.
        leader: Peer,
        /// What is wanted.
        instruction: Instruction,
    },
    /// A region has grown too large: ids for its parts are asked for.
    AskSplit {
        /// Who asks.
        from: Process,
        /// The region.
        region: Region,
        /// Who leads it.
        leader: Peer,
        /// Where it is to be cut.
        keys: Vec<Bytes>,
    },
    /// Here they are.
    SplitIds {
        /// Who has asked.
        to: Process,
        /// The region.
        region: Region,
        /// Who leads it.
        leader: Peer,
        /// Where it is cut, with the ids.
        split: Split,
    },
    /// A peer asks whether it is a member.
    IsMember {
        /// Who asks.
        from: Process,
        /// The region.
        region_id: u64,
        /// The peer.
        peer: Peer,
    },
    /// It is none.
    Gone {
        /// Who has asked.
        to: Process,
        /// The region.
        region_id: u64,
        /// The peer.
        peer_id: u64,
        /// Since these members.
        since: RegionEpoch,
    },
    /// A client asks for a timestamp.
    Now {
        /// Which of those that have transactions.
        teller: usize,
        /// Its wish.
        wish: u64,
    },
    /// Here it is.
    Timestamp {
        /// Who has asked.
        teller: usize,
        /// Its wish.
        wish: u64,
        /// Greater than all before.
        ts: u64,
    },
    /// A client that has transactions asks who holds a key.
    Find {
        /// Which.
        teller: usize,
        /// Its wish.
        wish: u64,
        /// The key.
        key: Bytes,
    },
    /// This region does, as far as is known.
    Found {
        /// Who has asked.
        teller: usize,
        /// Its wish.
        wish: u64,
        /// The region, with its leader.
        info: Option<RegionInfo>,
    },
    /// A client asks who holds a key, or those below it.
    Where {
        /// Which client.
        client: usize,
        /// The key.
        key: Bytes,
        /// The keys right below it are meant.
        below: bool,
    },
    /// This region does, as far as is known.
    There {
        /// Which client.
        client: usize,
        /// The region, with its leader.
        info: Option<RegionInfo>,
    },
}

impl Scheduler {
    /// The scheduler of a new cluster of so many stores, of which the first few have the first region.
    pub fn new(stores: u64, knobs: &RegionKnobs) -> Scheduler {
        let mut core = Cluster::new(ClusterConfig { cluster_id: 42, replicas: knobs.replicas as usize });
        (1..FIRST_ID).for_each(|_| _ = core.alloc_id());
        let options = Options { is_manual: !knobs.places, ..HASTY };
        core.set_options(options);
        let mut scheduler = Scheduler {
            core,
            disk: BTreeMap::new(),
            restored_ms: None,
            options,
            skipped_ms: 0,
            made_up_ms: 0,
            words: Slab::default(),
            draws: 0,
        };
        (1..=stores).for_each(|id| scheduler.register(id));
        scheduler
    }

    /// A store joins the cluster.
    pub fn register(&mut self, id: u64) {
        let store = Store { id, address: format!("n{id}"), ..Store::default() };
        self.core.put_store(store, 0, 1).expect("a new id, and an address of its own");
        self.saved();
    }

    /// What it has decided is on its disk.
    fn saved(&mut self) {
        for change in self.core.take_changes() {
            match change.value {
                Some(value) => self.disk.insert(change.key, value),
                None => self.disk.remove(&change.key),
            };
        }
    }

    /// It is killed between two words, and starts again.
    pub fn restart(&mut self) {
        self.saved();
        self.core = Cluster::load(self.disk.clone()).ok().flatten().expect("it reads what it has written");
        self.core.set_options(self.options);
        self.skipped_ms += AHEAD_MS;
    }

    /// Locks do not age until the clock has caught up with the timestamps. Nobody waits for that when the faults are over.
    pub fn heal(&mut self) {
        self.made_up_ms = self.skipped_ms;
    }

    /// Position of the store that a word is for, if it is for one.
    pub fn receiver(&self, slot: usize) -> Option<usize> {
        match self.words.get(slot) {
            Word::SplitIds { to, .. } | Word::Gone { to, .. } | Word::Instruct { to, .. } => Some(to.store),
            _ => None,
        }
    }

    /// All regions that it knows, in order.
    pub fn regions(&self) -> Vec<RegionInfo> {
        answer(|| self.core.scan_regions(b"", b"", usize::MAX).into_iter().flatten().cloned().collect())
    }

    /// The region that holds a key.
    pub fn region_at(&self, key: &[u8]) -> Option<RegionInfo> {
        answer(|| self.find(key, false))
    }

    /// An id that nobody has.
    pub fn new_id(&mut self) -> u64 {
        answer(|| self.core.alloc_id())
    }

    /// The region that holds a key, or the keys right below it.
    fn find(&self, key: &[u8], below: bool) -> Option<RegionInfo> {
        let at = self.core.region_at(key).ok()?;
        if below && at.region.start_key == key { self.core.region_before(key).ok() } else { Some(at) }
            .cloned()
    }

    /// Answers a word, if it is to be answered.
    fn reply(&mut self, word: Word, now_ms: u64) -> Option<Word> {
        if !self.is_informed(now_ms) && !matches!(word, Word::Where { .. } | Word::Find { .. }) {
            return None;
        }
        match word {
            Word::Heartbeat { from: to, info } => {
                let (region, leader) = (info.region.clone(), info.leader?);
                // An error is old news: those who know better have been heard already.
                self.core.region_heartbeat(info).ok()?;
                let instruction = self.core.instruct(region.id, now_ms)?;
                Some(Word::Instruct { to, region, leader, instruction })
            }
            Word::Alive { store_id } => {
                let stats = StoreStats { store_id, capacity: DISK, available: DISK, ..StoreStats::default() };
                let told = self.core.store_heartbeat(stats, now_ms);
                told.expect("all stores have registered");
                self.core.balance(now_ms);
                None
            }
            Word::AskSplit { from: to, region, leader, keys } => {
                let split = self.cut(&region, keys, false)?;
                Some(Word::SplitIds { to, region, leader, split })
            }
            Word::IsMember { from: to, region_id, peer } => {
                let known = &self.core.region(region_id).ok()?.region;
                let since = known.region_epoch.unwrap_or_default();
                let is_member = known.peers.iter().any(|member| member.id == peer.id);
                (!is_member).then_some(Word::Gone { to, region_id, peer_id: peer.id, since })
            }
            Word::Where { client, key, below } => Some(Word::There { client, info: self.find(&key, below) }),
            Word::Now { teller, wish } => {
                let time_ms = self.time_ms(now_ms);
                let stamp = self.core.timestamp(1, time_ms).ok()?;
                let ts = ((stamp.physical as u64) << LOGICAL_BITS) + stamp.logical as u64;
                Some(Word::Timestamp { teller, wish, ts })
            }
            Word::Find { teller, wish, key } => {
                Some(Word::Found { teller, wish, info: self.find(&key, false) })
            }
            Word::SplitIds { .. }
            | Word::Gone { .. }
            | Word::There { .. }
            | Word::Instruct { .. }
            | Word::Timestamp { .. }
            | Word::Found { .. } => None,
        }
    }

    /// A split of `region` at these keys, with ids for what is new.
    pub fn split(&mut self, region: &Region, keys: Vec<Bytes>, right_derive: bool) -> Option<Split> {
        answer(|| self.cut(region, keys, right_derive))
    }

    fn cut(&mut self, region: &Region, keys: Vec<Bytes>, right_derive: bool) -> Option<Split> {
        let ids = self.core.ask_split(region, keys.len() as u32).ok()?;
        let cut = |(key, ids): (Bytes, proto::pdpb::SplitId)| Cut {
            key,
            region_id: ids.new_region_id,
            peer_ids: ids.new_peer_ids,
        };
        Some(Split { cuts: keys.into_iter().zip(ids).map(cut).collect(), right_derive })
    }
}

impl World<'_> {
    /// Says a word to the scheduler, or has it say one. Nothing happens in a world without one.
    pub fn say(&mut self, word: Word) {
        let (knobs, noise) = (&self.plan.knobs.store.beyond.regions, self.noise);
        let is_calm = self.acts.healed();
        let Some(scheduler) = &mut self.scheduler else { return };
        scheduler.draws += 1;
        let draw = 2 * scheduler.draws;
        let most = if is_calm { knobs.scheduler_us.min(CALM_US) } else { knobs.scheduler_us };
        let after_us = 1 + noise.below(Stream::Scheduler, 0, draw, most + 1);
        if !is_calm && noise.chance(Stream::Scheduler, 0, draw + 1, knobs.scheduler_loss_ppm) {
            if let Word::Where { client, .. } | Word::There { client, .. } = word {
                self.queue.push(self.now + after_us + AGAIN_US, Event::Ask { client });
            }
            return;
        }
        let slot = scheduler.words.hold(word);
        self.queue.push(self.now + after_us, Event::Word { slot });
    }

    /// A word arrives.
    pub fn on_word(&mut self, slot: usize) -> Result<(), Stop> {
        let Some(scheduler) = &mut self.scheduler else { return Ok(()) };
        match scheduler.words.take(slot) {
            Word::SplitIds { to, region, leader, split } => {
                self.at_process(to, "ids for a split", |running| {
                    let refused = running.router.split_region(
                        &region,
                        leader,
                        split,
                        kv::raftstore::msg::Callback::none(),
                    );
                    refused.expect("the store has chosen its keys itself");
                })
            }
            Word::Gone { to, region_id, peer_id, since } => {
                self.at_process(to, "word that a peer is gone", |running| {
                    running.router.report_gone(region_id, peer_id, since);
                })
            }
            Word::There { client, info } => {
                self.learn_place(client, info);
                Ok(())
            }
            Word::Timestamp { teller, wish, ts } => self.give(teller, wish, Got::Timestamp(ts)),
            Word::Found { teller, wish, info } => self.find_region(teller, wish, info),
            Word::Instruct { to, region, leader, instruction } => {
                if self.stores[to.store].life != to.life || self.acts.is_closing() {
                    return Ok(());
                }
                let admin = match instruction {
                    Instruction::ChangePeer(change_type, peer) => {
                        AdminCommand::ChangePeer(ChangePeer { change_type, peer })
                    }
                    Instruction::TransferLeader(to) => AdminCommand::TransferLeader { to },
                };
                self.ask_leader(&region, leader, admin)
            }
            question => {
                let reply = answer(|| scheduler.reply(question, self.now / 1_000));
                scheduler.saved();
                reply.into_iter().for_each(|reply| self.say(reply));
                Ok(())
            }
        }
    }

    fn at_process(
        &mut self,
        to: Process,
        call: &'static str,
        act: impl FnOnce(&mut super::store::Running),
    ) -> Result<(), Stop> {
        if self.stores[to.store].life != to.life { Ok(()) } else { self.at(to.store, call, act) }
    }

    /// The leaders on a store tell of their regions, now and from time to time.
    pub fn on_heartbeat(&mut self, i: usize) {
        let heartbeat_ms = self.plan.knobs.store.beyond.regions.heartbeat_ms;
        self.queue.push(self.now + heartbeat_ms * 1_000, Event::Heartbeat { store: i });
        self.send_report(i);
        if self.plan.knobs.store.beyond.regions.places && self.stores[i].is_up() && self.stores[i].paused == 0
        {
            self.say(Word::Alive { store_id: i as u64 + 1 });
        }
        self.tell_regions(i);
    }

    /// The leaders on a store tell of their regions.
    pub fn tell_regions(&mut self, i: usize) {
        if self.scheduler.is_none() || self.stores[i].paused > 0 {
            return;
        }
        let from = Process { store: i, life: self.stores[i].life };
        for peer in self.peers(i).into_iter().filter(|peer| peer.raft.role == Role::Leader) {
            let info = RegionInfo {
                region: Region::clone(&peer.region),
                leader: Some(peer.peer),
                term: peer.raft.term,
                pending: peer.pending,
                down: peer.down,
                bytes: peer.approximate_bytes,
            };
            self.say(Word::Heartbeat { from, info });
        }
    }
}
