//! The checker, which verifies every call to a peer and every message and write that the peer produces.
//!
//! | module | contents |
//! |---|---|
//! | [`rules`] | the text of every rule, with its section in the paper |
//! | `relation` | the executable specification, which checks single transitions and identifies the faulty call |
//! | `invariant` | properties of the whole group over time, one file each; their history is kept in `ghost` |
//! | `judge` | decides whether a violated rule fails the run |
//! | `observe` | updates the checker's record of what each peer has received, sent and returned |
//!
//! The specification is a *relation*, not a second implementation. Batching, pipelining, optional hints,
//! eager or lazy commit broadcasts, extra messages, dropped requests, late responses and different timeouts
//! are all legal. A rule may fail a run only if *no* correct implementation could have behaved as observed.
//!
//! The checker compares a peer's observable state ([`raft::Status`] and the terms of its log) before and
//! after each call, and inspects its `Ready`s. It checks each message twice: against the peer's state when a
//! `Ready` returns it, and against the durable state when it is sent.

mod describe;
mod ghost;
mod invariant;
mod judge;
mod observe;
mod peers;
mod relation;
pub mod rules;
#[cfg(test)]
mod tests;
mod view;

use std::hash::{Hash, Hasher};

use proto::eraftpb::{Entry, Message};
use raft::{Config, Error, Index, LogId, Ready};
use verdict::Layers;

use crate::core::{Core, Input};
use crate::disk::{Disk, Image};
use ghost::GroupHistory;
use judge::{RuleSettings, Verdict, record_advisory};
use view::PeerView;

#[cfg(any(feature = "fixtures", feature = "simulations"))]
pub(crate) use describe::status_changes;
pub use describe::{
    describe_contents, describe_entries, describe_message, describe_status, role_name, with_status,
};
pub use harness::rule::{Rule, Violation};
pub use peers::PEERS_MAX;
#[cfg(feature = "fixtures")]
pub(crate) use relation::timer::timeout_ticks_max;

/// The group's configuration, as far as the checker needs it.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    /// Ids of the Raft group's voters when the test run begins.
    pub voters: Vec<u64>,
    /// The minimum election timeout, in ticks, as in `raft::Config`.
    pub election_ticks: u32,
    /// The heartbeat interval, in ticks, as in `raft::Config`.
    pub heartbeat_ticks: u32,
    /// Whether a leader steps down if no quorum responds for an election timeout, as in `raft::Config`.
    pub check_quorum: bool,
}

/// The checker that verifies every call to the peers of one Raft group, with all of its recorded state. Cheap
/// to clone while logs are short.
#[derive(Clone, Debug)]
pub(crate) struct Checker {
    settings: RuleSettings,
    history: GroupHistory,
    /// The checker's record of each peer's log, messages and durable state, indexed by peer id. Element 0 is
    /// unused.
    views: Vec<PeerView>,
    findings: Vec<Violation>,
    timeouts: invariant::random_timer::ObservedTimeouts,
}

// Hash only the state that affects future checks; see `GroupHistory`.
impl Hash for Checker {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.history.hash(state);
    }
}

impl Checker {
    /// Creates the checker for a new Raft group. `layers` selects the kinds of checks that are enabled.
    ///
    /// # Panics
    /// If a voter's id is not below [`PEERS_MAX`].
    pub fn new(setup: Setup, layers: Layers) -> Checker {
        let highest = setup.voters.iter().copied().max().unwrap_or(0);
        assert!(
            (highest as usize) < PEERS_MAX,
            "the peer id {highest} is too high: the checker supports only ids below PEERS_MAX"
        );
        let Setup { election_ticks, heartbeat_ticks, check_quorum, .. } = setup;
        Checker {
            settings: RuleSettings { layers, election_ticks, heartbeat_ticks, check_quorum },
            history: GroupHistory::default(),
            views: Vec::new(),
            findings: Vec::new(),
            timeouts: Default::default(),
        }
    }

    /// Returns the violations of `Should` rules (recommendations that never fail a run) so far, at most one
    /// per rule and peer.
    pub fn findings(&self) -> &[Violation] {
        &self.findings
    }

    /// Returns the highest index that the group is known to have committed.
    pub fn committed(&self) -> Index {
        self.history.commit()
    }

    /// Returns the number of terms that have had a leader.
    pub fn leaders(&self) -> u64 {
        self.history.leader_count()
    }

    /// Returns the peer that was seen to lead `term`.
    pub fn leader_of(&self, term: raft::Term) -> Option<u64> {
        self.history.leader_of(term)
    }

    /// Records that `leader`, a peer that the test only imitates, leads `term`.
    #[cfg(feature = "fixtures")]
    pub(crate) fn assume_leader(&mut self, term: raft::Term, leader: u64) {
        self.history.record_leader(term, leader);
    }

    /// Checks the rules that can be decided only at the end of a run.
    ///
    /// # Errors
    /// The rule that the run breaks.
    pub fn end_of_run(&mut self) -> Result<(), Violation> {
        let (is_random, seen) = self.timeouts.check_randomized();
        match is_random || !self.settings.layers.liveness {
            true => Ok(()),
            false => Err(Violation { rule: &rules::RANDOM_TIMER, node: 0, seen }),
        }
    }

    fn view(&mut self, id: u64) -> &mut PeerView {
        assert!(
            (id as usize) < PEERS_MAX,
            "the peer id {id} is too high: the checker supports only ids below PEERS_MAX"
        );
        if self.views.len() <= id as usize {
            self.views.resize_with(id as usize + 1, PeerView::default);
        }
        &mut self.views[id as usize]
    }

    pub(crate) fn before_boot(&mut self, id: u64, disk: &Disk, config: &Config) {
        self.view(id);
        let Checker { views, history, .. } = self;
        observe::init_view(&mut views[id as usize], history, id, disk.view(), config);
    }

    pub(crate) fn boot_failed(&mut self, id: u64, error: &Error) -> Violation {
        Violation {
            rule: &rules::RESTART,
            node: id,
            seen: format!("peer {id} fails to start from its disk: {error}"),
        }
    }

    pub(crate) fn after_boot(&mut self, id: u64, core: &Core) -> Verdict {
        let view = &mut self.views[id as usize];
        let post = core.status();
        check_status_is_plausible(&self.settings, id, &post)?;
        invariant::restart::check_recovered_state(&self.settings, view, &self.history, id, &post, core)?;
        view.now = post;
        view.term_record_mut(post.term).vote = post.vote;
        Ok(())
    }

    pub(crate) fn after_call(
        &mut self,
        id: u64,
        input: Input<'_>,
        result: &raft::Result<()>,
        core: &Core,
    ) -> Verdict {
        let Checker { settings, history, views, findings, timeouts } = self;
        let view = &mut views[id as usize];
        let post = core.status();
        check_status_is_plausible(settings, id, &post)?;
        let pre = view.now;
        observe::record_responses(view, history, input);
        let change = observe::log_change(view, input, &post, core);
        let pre_group = view.group;
        observe::update_membership(view, input, &change, core);
        let is_rejected = result.is_err();
        let case = relation::Transition {
            id,
            input,
            is_rejected,
            pre: &pre,
            post: &post,
            core,
            view,
            history,
            log_change: change,
            pre_group,
        };
        relation::check_transition(settings, &case)?;
        relation::advice::check_recommendations(&case, findings);
        let proven_match = relation::proven_match_index(&case);
        relation::timer::check_election_timer(settings, &case)?;
        timeouts.record_timeout(&case);
        observe::update_view(view, input, &pre, &post, change, proven_match, core);
        relation::timer::update_timers(view, input, &pre, &post);
        invariant::check_invariants(settings, history, view, id, &pre)
    }

    pub(crate) fn after_compaction(&mut self, id: u64, core: &Core) -> Verdict {
        let view = &mut self.views[id as usize];
        view.now.first_index = core.status().first_index;
        Ok(())
    }

    pub(crate) fn check_no_pending_work(&mut self, id: u64, core: &Core) -> Verdict {
        let (view, status) = (&self.views[id as usize], core.status());
        relation::ready::check_no_pending_work(&self.settings, view, id, &status)?;
        relation::advice::check_responses(&self.settings, view, id, &mut self.findings);
        relation::advice::check_commits(view, id, core, &status, &mut self.findings);
        relation::leading::check_idle_leader(&self.settings, view, id)
    }

    pub(crate) fn on_ready(&mut self, id: u64, ready: &Ready, core: &Core) -> Verdict {
        self.after_call(id, Input::Ready, &Ok(()), core)?;
        let Checker { settings, history, views, findings, .. } = self;
        let view = &mut views[id as usize];
        relation::ready::check_soft_and_hard_state(settings, view, id, ready, findings)?;
        relation::ready::check_snapshot(settings, view, id, ready)?;
        relation::ready::check_entries(settings, view, history, id, ready)?;
        invariant::conf_change::check_one_pending_conf_change(settings, view, id, ready)?;
        relation::messages::check_messages(settings, view, history, id, ready, findings)?;
        relation::leading::check_heartbeat_interval(settings, view, id, ready)?;
        relation::ready::check_committed_entries(settings, view, id, ready)?;
        invariant::read::check_read_states(settings, view, id, ready)?;
        observe::record_sent_messages(view, ready);
        Ok(())
    }

    pub(crate) fn on_durable(&mut self, id: u64, durable: &Image, from: Index) {
        self.view(id).durable.refresh(durable, from);
    }

    pub(crate) fn on_send(&mut self, id: u64, message: &Message) -> Verdict {
        let Checker { settings, history, views, .. } = self;
        invariant::durable::check_durable_before_send(settings, &views[id as usize], id, message)?;
        invariant::one_vote::check_one_vote_per_term(settings, history, id, message)?;
        invariant::committed::check_sent_commit_index(settings, history, views, id, message)
    }

    pub(crate) fn on_apply(&mut self, id: u64, entry: &Entry, digest: u64) -> Verdict {
        let Checker { settings, history, views, .. } = self;
        let at = LogId { term: entry.term, index: entry.index };
        invariant::committed::check_applied_entry(settings, history, views, id, at, digest)
    }
}

/// An upper bound on plausible terms and indexes. No correct run reaches it.
const PLAUSIBLE_MAX: u64 = u64::MAX / 2;

/// Checks that a peer's status has plausible values, so that the checker's own arithmetic cannot fail on
/// them.
fn check_status_is_plausible(settings: &RuleSettings, id: u64, status: &raft::Status) -> Verdict {
    let raft::Status { term, commit, applied, first_index, last, .. } = *status;
    let numbers = [term, commit, applied, first_index, last.term, last.index];
    settings.ensure(
        numbers.iter().all(|number| *number < PLAUSIBLE_MAX),
        &rules::COMMIT_MONOTONIC,
        id,
        || {
            format!(
                "Peer {id} reports an impossible status: term {term}, commit index {commit}, applied index \
             {applied}, and a log from {first_index} to {last:?}"
            )
        },
    )
}
