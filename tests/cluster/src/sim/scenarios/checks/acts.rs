//! The three acts of the play (see [`harness::patience`]), as a cluster plays them.

use std::collections::BTreeMap;

use harness::links::Weather;
use harness::patience::{self, DOWN_MS, GRACE_US, Patience, WATCH_US};
use harness::plan::TICK_US;
use harness::rng::Stream;
use harness::rule::{Rule, Violation};
use kv::raftstore::context::PeerStatus;
use raft::Role;
use verdict::{Knobs, Request};

use super::settled::describe;
use crate::sim::World;
use crate::sim::world::event::{Duty, Event};
use crate::sim::world::laws;
use crate::sim::world::scheduler_core::Core;
use crate::sim::world::stop::Stop;
use crate::sim::world::store::Store;
use crate::sim::world::story::What;

/// Entries that a compacted log may have beyond its thresholds: what came since it was last looked at.
const SPARE_ENTRIES: u64 = 40;

/// Somebody asks for everything so often until all agree. In between, what that has set going comes to rest.
const WAKE_US: u64 = 50 * WATCH_US;

/// Where in the play we are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// First act.
    Chaos,
    /// Second act: everything works again, and the cluster must agree.
    Settle,
    /// Clients look at everything, and each writes once.
    Serve,
    /// Third act: the leader is dying, and will be back.
    Fall { leader: usize, life: u64 },
    /// Logs are compacted in peace.
    Tidy,
    /// The curtain.
    Over,
}

/// The director.
pub struct Acts {
    stage: Stage,
    /// The last act has been played.
    fell: bool,
    /// The cluster is not called settled before.
    settles_at: u64,
    /// When clients were last asked to serve as witnesses.
    pub serves_since: u64,
    patience: Patience<Progress>,
    /// What kept a cluster of many regions from being settled when the director last looked, and how often that has changed.
    unrest: (String, u64),
    /// Where the log of each peer begins, by its id; those that have left count as well, or a cluster would seem to go back.
    log_starts: BTreeMap<u64, u64>,
    /// Cuts of the plan that are in force.
    pub cuts: Vec<(usize, Vec<(u64, u64)>)>,
}

/// How far the cluster is; any growth counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    applied: u64,
    committed: u64,
    truncated: u64,
    done: u64,
    calls: u64,
}

impl patience::Progress for Progress {
    fn grew_since(&self, before: &Progress) -> bool {
        self.applied > before.applied
            || self.committed > before.committed
            || self.truncated > before.truncated
            || self.done > before.done
            || self.calls > before.calls
    }

    fn best(&self, before: &Progress) -> Progress {
        Progress {
            applied: self.applied.max(before.applied),
            committed: self.committed.max(before.committed),
            truncated: self.truncated.max(before.truncated),
            done: self.done.max(before.done),
            calls: self.calls.max(before.calls),
        }
    }
}

impl Acts {
    /// Before the curtain rises.
    pub fn new(knobs: &Knobs) -> Acts {
        // A store whose ticks are long waits as long for whatever it does again, such as sending a snapshot.
        let slowest = knobs.tick_percent.iter().copied().max().unwrap_or(100).max(100);
        let tick_us = TICK_US * slowest / 100;
        Acts {
            stage: Stage::Chaos,
            fell: false,
            settles_at: 0,
            serves_since: u64::MAX,
            patience: Patience::new(u64::from(knobs.election_ticks) * tick_us, Progress::default()),
            unrest: Default::default(),
            log_starts: BTreeMap::new(),
            cuts: Vec::new(),
        }
    }

    /// The run has nothing more to show.
    pub fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// Nothing new is to begin: the run could end in the middle of it.
    pub fn is_closing(&self) -> bool {
        self.stage == Stage::Tidy
    }

    /// The faults are over.
    pub fn healed(&self) -> bool {
        self.stage != Stage::Chaos
    }
}

impl World<'_> {
    /// The director looks at the cluster.
    pub fn on_watch(&mut self) -> Result<(), Stop> {
        self.queue.push(self.now + WATCH_US, Event::Watch);
        match self.acts.stage {
            Stage::Chaos => {
                self.heal()?;
                self.acts.settles_at = self.now + GRACE_US;
                self.enter(Stage::Settle);
            }
            Stage::Settle => {
                if self.now >= self.acts.settles_at && self.agrees() && self.are_clients_idle() {
                    self.ask_everything();
                    self.enter(Stage::Serve);
                } else if self.plan.knobs.store.beyond.limits.contains_key("hibernate_ticks") {
                    self.wake_everybody();
                }
            }
            Stage::Serve => self.serve()?,
            Stage::Fall { leader, life } => self.fall(leader, life),
            Stage::Tidy => {
                if self.is_tidy() {
                    self.enter(Stage::Over);
                }
            }
            Stage::Over => {}
        }
        if self.acts.is_over() {
            return self.check_end();
        }
        self.check_progress()
    }

    /// Ends all faults: everything runs, at the speed it should, and every message arrives.
    fn heal(&mut self) -> Result<(), Stop> {
        self.told(usize::MAX, What::Heal);
        self.net.links.heal();
        self.net.links.weather = Weather::of(&self.plan.knobs).calm();
        self.acts.cuts.clear();
        self.slow_machines = false;
        let calls = {
            let mut shared = self.shared();
            shared.heal();
            shared.stores.iter().map(|store| store.disk_calls).collect()
        };
        self.disk_calls = calls;
        self.clients.forget_plans();
        self.tellers.forget_plans();
        self.scheduler.iter_mut().for_each(|scheduler| scheduler.call(Core::heal));
        for i in 0..self.stores.len() {
            self.stores[i].tick_us = TICK_US;
            self.stores[i].clogs = 0;
            (self.stores[i].slow_write_us, self.stores[i].slow_apply_us) = (0, 0);
            self.unclog(i);
            if self.stores[i].paused > 0 {
                self.stores[i].paused = 0;
                self.catch_up(i)?;
            }
            self.start(i)?;
        }
        Ok(())
    }

    fn enter(&mut self, stage: Stage) {
        self.acts.stage = stage;
        let progress = self.progress();
        self.acts.patience.renew(self.now, progress);
    }

    /// Regions that sleep do not notice that their leader is gone. Somebody who asks wakes them up.
    fn wake_everybody(&mut self) {
        let is_time = self.now.is_multiple_of(WAKE_US);
        if is_time && self.are_clients_idle() && !self.agrees() {
            let keys = self.plan.knobs.store.keys;
            self.add_request(0, Request::Scan { from: 0, to: keys, limit: keys + 1, reverse: false });
        }
    }

    /// Whether no client has anything under way.
    fn are_clients_idle(&self) -> bool {
        self.clients.are_idle() && self.tellers.are_idle()
    }

    /// The clients look at every key, and each writes one.
    fn ask_everything(&mut self) {
        self.acts.serves_since = self.now;
        self.audit();
        let (keys, clients) = (self.plan.knobs.store.keys, self.clients.all.len());
        for key in 0..keys {
            self.add_request(key as usize % clients, Request::Get { key });
        }
        self.add_request(0, Request::Scan { from: 0, to: keys, limit: keys + 1, reverse: false });
        for client in 0..clients {
            self.add_request(client, Request::Put { key: client as u64 % keys });
        }
    }

    /// Every request is answered, and everybody agrees on what came of it.
    fn serve(&mut self) -> Result<(), Stop> {
        if let Some(request) = self.clients.unanswered.first()
            && self.layers.liveness
        {
            let seen = format!(
                "all stores run, every message arrives, and yet after {} ms there is no answer to {request}",
                self.plan.knobs.store.timeout_ms
            );
            return Err(Violation { rule: &laws::ANSWERS, node: 0, seen }.into());
        }
        if self.are_clients_idle() && self.agrees() {
            if self.acts.fell {
                self.enter(Stage::Tidy);
            } else if let Some(leader) = self.leader() {
                self.begin_fall(leader);
            }
        }
        Ok(())
    }

    /// The last requests are under way, clients go idle, and the leader dies in the middle of its work.
    fn begin_fall(&mut self, leader: usize) {
        self.acts.fell = true;
        self.acts.serves_since = u64::MAX;
        let life = self.stores[leader].life;
        let calls = self.noise.below(Stream::Fuse, 0, 0, 16);
        self.light_fuse(leader, calls, DOWN_MS);
        for client in 0..self.clients.all.len() {
            self.add_request(client, Request::Put { key: client as u64 % self.plan.knobs.store.keys });
        }
        self.enter(Stage::Fall { leader, life });
    }

    /// A fuse that did not burn down by itself is helped along.
    fn fall(&mut self, leader: usize, life: u64) {
        if self.stores[leader].life == life && self.stores[leader].is_up() {
            if self.now > self.acts.patience.since + 100_000 || self.are_clients_idle() {
                self.die(leader, true, DOWN_MS);
            }
            return;
        }
        if self.stores[leader].is_up() {
            self.acts.settles_at = self.now;
            self.enter(Stage::Settle);
        }
    }

    /// Everybody follows one leader, has all of its log, and has applied it.
    fn agrees(&self) -> bool {
        self.unrest().is_none()
    }

    /// Logs are as short as they should be.
    fn is_tidy(&self) -> bool {
        let knobs = &self.plan.knobs;
        let most = knobs.compact_entries.max(knobs.store.log_gc_count_limit) + SPARE_ENTRIES;
        // Data of regions that are gone is deleted in the background.
        let clears =
            |store: &Store| self.scheduler.is_some() && store.is_up() && store.due[Duty::Region as usize];
        if self.stores.iter().any(clears) {
            return false;
        }
        knobs.store.log_gc_ticks == 0
            || (self.agrees()
                && self
                    .statuses()
                    .all(|peer| self.may_rest(&peer) || peer.raft.last.index <= truncated(&peer) + most))
    }

    /// Whether nothing shortens the log of this peer until more is written: its leader got its own by a snapshot, and it is short.
    fn may_rest(&self, peer: &PeerStatus) -> bool {
        self.scheduler.is_some() && peer.raft.role != Role::Leader
    }

    fn progress(&mut self) -> Progress {
        let mut progress = Progress { done: self.clients.done() as u64, ..Progress::default() };
        if self.scheduler.is_some() {
            // Logs of many regions grow by themselves, and go with their peers: what counts is that something else is in the way.
            let log_starts: Vec<_> = self.statuses().map(|peer| (peer.peer.id, truncated(&peer))).collect();
            self.acts.log_starts.extend(log_starts);
            progress.truncated = self.acts.log_starts.values().sum();
            progress.calls = self.acts.unrest.1 + self.pieces;
            return progress;
        }
        for peer in self.statuses() {
            progress.applied += peer.apply_state.applied_index;
            progress.committed += peer.raft.commit;
            progress.truncated += truncated(&peer);
        }
        progress.calls = self.transfers.len() as u64 + self.comings_and_goings;
        progress
    }

    /// Something must move, or the cluster is stuck.
    fn check_progress(&mut self) -> Result<(), Stop> {
        if self.scheduler.is_some() {
            let unrest = self.unrest().map_or(String::new(), |unrest| unrest.place());
            if self.acts.unrest.0 != unrest {
                self.acts.unrest = (unrest, self.acts.unrest.1 + 1);
            }
        }
        let progress = self.progress();
        if !self.acts.patience.is_over(self.now, progress) {
            return Ok(());
        }
        if !self.layers.liveness {
            self.acts.stage = Stage::Over;
            return self.check_end();
        }
        let (rule, node, seen) = self.why_stuck();
        Err(Violation { rule, node, seen }.into())
    }

    /// Which promise a cluster breaks in which nothing moves any more.
    fn why_stuck(&self) -> (&'static Rule, u64, String) {
        let ms = self.acts.patience.most_ms();
        let state = self.statuses().map(|peer| describe(&peer)).collect::<Vec<_>>().join("; ");
        let quiet = format!("for {ms} virtual ms, though all stores run and every message arrives: {state}");
        if let Some(unrest) = self.unrest() {
            let (rule, node, seen) = unrest.told();
            return (rule, node, format!("{seen} {quiet}"));
        }
        let leads = self.leader().map_or(0, |i| i as u64 + 1);
        if self.acts.stage == Stage::Tidy {
            return (&laws::COMPACTS, leads, format!("the log is not compacted {quiet}"));
        }
        let waiting = self.clients.under_way().join("; ");
        (&laws::ANSWERS, leads, format!("{waiting}: no answer {quiet}"))
    }

    /// What must hold when everything has come to rest.
    fn check_end(&mut self) -> Result<(), Stop> {
        self.close_history();
        {
            let mut shared = self.shared();
            shared.checker.end_of_run();
            if let Some(violation) = shared.checker.violation().filter(|_| self.layers.invariants) {
                return Err(violation.clone().into());
            }
        }
        if self.layers.invariants {
            self.check_replicas()?;
            self.check_leftovers()?;
        }
        self.check_transactions()?;
        self.check_history()
    }
}

fn truncated(peer: &PeerStatus) -> u64 {
    peer.apply_state.truncated_state.as_ref().map_or(0, |state| state.index)
}
