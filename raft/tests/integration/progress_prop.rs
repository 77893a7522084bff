//! Property tests that compare a leader's `Progress` for one follower with a model of that follower.
//!
//! The follower's log may differ from the leader's after some index. Messages between the two are lost,
//! duplicated and reordered. The `Progress` must never claim more than the follower has, and once the network
//! is reliable, the follower must receive the whole log.

use std::collections::VecDeque;

use proptest::prelude::*;
use raft::{InflightMax, Progress, ProgressState};

/// An append in flight, with the entries after index `prev` up to and including `last`.
#[derive(Clone, Copy, Debug)]
struct Append {
    prev: u64,
    last: u64,
}

/// A follower's response that is in flight.
#[derive(Clone, Copy, Debug)]
enum Response {
    Accepted(u64),
    Rejected { prev: u64, hint: u64 },
    Heartbeat,
}

#[derive(Clone, Debug)]
enum Step {
    /// The leader appends an entry to its own log, and sends an append unless the follower is paused.
    Propose,
    /// The leader sends an append of at most two entries, unless the follower is paused.
    Send,
    /// The follower receives the append at position `at` among those in flight. With `copy`, a duplicate
    /// stays in flight.
    Arrive { at: usize, copy: bool },
    /// The leader receives the response at position `at` among those in flight. With `copy`, a duplicate
    /// stays in flight.
    Response { at: usize, copy: bool },
    /// The append at position `at` among those in flight is lost.
    Lose { at: usize },
    /// The response at position `at` among those in flight is lost.
    LoseResponse { at: usize },
    /// The follower responds to a heartbeat.
    Heartbeat,
    /// The transport reports the follower as unreachable.
    Unreachable,
}

fn step() -> impl Strategy<Value = Step> {
    let at = 0..8_usize;
    let copy = || prop::bool::weighted(0.2);
    prop_oneof![
        3 => Just(Step::Propose),
        3 => Just(Step::Send),
        5 => (at.clone(), copy()).prop_map(|(at, copy)| Step::Arrive { at, copy }),
        5 => (at.clone(), copy()).prop_map(|(at, copy)| Step::Response { at, copy }),
        2 => at.clone().prop_map(|at| Step::Lose { at }),
        1 => at.prop_map(|at| Step::LoseResponse { at }),
        2 => Just(Step::Heartbeat),
        1 => Just(Step::Unreachable),
    ]
}

const MAX_INFLIGHT: usize = 3;
/// The data size of one entry, in bytes. It is chosen so that four entries in flight reach the byte limit in
/// `MAX`, and three do not.
const BYTES: u64 = 10;
const MAX: InflightMax = InflightMax { messages: MAX_INFLIGHT, bytes: 35, lost_after: 1 };

struct Link {
    progress: Progress,
    leader_last: u64,
    /// The last index at which the follower's log matches the leader's.
    last_matching: u64,
    /// The last index of the follower's log.
    follower_last: u64,
    appends: VecDeque<Append>,
    responses: VecDeque<Response>,
}

impl Link {
    fn new(leader_last: u64, last_matching: u64, extra: u64) -> Link {
        Link {
            progress: Progress::new(leader_last + 1, MAX),
            leader_last,
            last_matching: last_matching.min(leader_last),
            follower_last: last_matching.min(leader_last) + extra,
            appends: VecDeque::new(),
            responses: VecDeque::new(),
        }
    }

    fn send(&mut self, allow_empty: bool) -> bool {
        let prev = self.progress.next - 1;
        let last = self.leader_last.min(prev + 2);
        if self.progress.is_paused() || (last == prev && !allow_empty) {
            return false;
        }
        self.progress.on_sent(last, BYTES * (last - prev));
        self.appends.push_back(Append { prev, last });
        true
    }

    /// Updates the simulated leader's record of the follower's progress when the follower's response arrives.
    /// This imitates what the real leader does in `replication.rs`.
    fn on_response(&mut self, response: Response) {
        match response {
            Response::Accepted(index) => {
                let has_advanced = self.progress.maybe_update(index);
                match self.progress.state {
                    ProgressState::Probe
                        if self.progress.matched == index && index + 1 >= self.progress.next =>
                    {
                        self.progress.become_replicate()
                    }
                    ProgressState::Replicate => self.progress.free_inflight(index),
                    ProgressState::Probe | ProgressState::Snapshot => {}
                }
                if has_advanced {
                    while self.send(false) {}
                }
            }
            Response::Rejected { prev, hint } => {
                if self.progress.maybe_decrease(prev, hint) {
                    if self.progress.state == ProgressState::Replicate {
                        self.progress.become_probe();
                    }
                    self.send(true);
                }
            }
            Response::Heartbeat => {
                self.progress.probe_sent = false;
                self.progress.free_oldest_inflight();
                if self.progress.matched < self.leader_last {
                    self.send(true);
                }
            }
        }
    }

    /// Handles an append on the follower, and queues an acknowledgement or a rejection.
    fn on_append(&mut self, append: Append) {
        if append.prev <= self.last_matching {
            if append.last > self.last_matching {
                self.last_matching = append.last;
                self.follower_last = append.last;
            }
            self.responses.push_back(Response::Accepted(append.last));
        } else {
            let hint = append.prev.min(self.follower_last);
            self.responses
                .push_back(Response::Rejected { prev: append.prev, hint: hint.min(append.prev - 1) });
        }
    }

    fn take(&mut self, step: &Step) {
        match step {
            Step::Propose => {
                self.leader_last += 1;
                self.send(true);
            }
            Step::Send => {
                self.send(true);
            }
            Step::Arrive { at, copy } => {
                if let Some(append) = pick(&mut self.appends, *at, *copy) {
                    self.on_append(append);
                }
            }
            Step::Response { at, copy } => {
                if let Some(response) = pick(&mut self.responses, *at, *copy) {
                    self.on_response(response);
                }
            }
            Step::Lose { at } => drop(pick(&mut self.appends, *at, false)),
            Step::LoseResponse { at } => drop(pick(&mut self.responses, *at, false)),
            Step::Heartbeat => self.responses.push_back(Response::Heartbeat),
            Step::Unreachable => {
                if self.progress.state == ProgressState::Replicate {
                    self.progress.become_probe();
                }
            }
        }
    }

    fn check(&self, matched_before: u64) {
        self.progress.check();
        let progress = &self.progress;
        assert!(
            progress.matched <= self.last_matching,
            "believes {} of {}",
            progress.matched,
            self.last_matching
        );
        assert!(progress.matched >= matched_before, "what matches never decreases");
        assert!(progress.next <= self.leader_last + 1, "nothing is sent that is not there");
    }
}

fn pick<T: Copy>(in_flight: &mut VecDeque<T>, at: usize, copy: bool) -> Option<T> {
    let at = at % in_flight.len().max(1);
    if copy { in_flight.get(at).copied() } else { in_flight.remove(at) }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, ..ProptestConfig::default() })]

    /// Checks that the leader's match index for the follower never decreases and never exceeds what the
    /// follower has. Then checks that replication completes once no more messages are lost.
    #[test]
    fn match_index_never_exceeds_the_followers_log_and_converges(
        (leader_last, last_matching, extra) in (0..8_u64, 0..8_u64, 0..8_u64),
        steps in prop::collection::vec(step(), 0..60),
    ) {
        let mut link = Link::new(leader_last, last_matching, extra);
        for step in &steps {
            let matched = link.progress.matched;
            link.take(step);
            link.check(matched);
        }

        // From here on, no message is lost. After a few heartbeats, the follower must have the whole log, and
        // the leader must know that.
        for round in 0..40 {
            link.take(&Step::Heartbeat);
            while !link.appends.is_empty() || !link.responses.is_empty() {
                link.take(&Step::Arrive { at: 0, copy: false });
                link.take(&Step::Response { at: 0, copy: false });
            }
            if link.progress.matched == link.leader_last {
                return Ok(());
            }
            assert!(round < 39, "no progress: {:?} of {}", link.progress, link.leader_last);
        }
    }

    /// Checks that only one append is in flight in the `Probe` state, and at most `MAX_INFLIGHT` in the
    /// `Replicate` state. Each heartbeat response may allow one more.
    #[test]
    fn appends_in_flight_stay_within_their_limits(proposals in 1..20_u64, heartbeats in 0..3_u64) {
        let mut link = Link::new(1, 1, 0);
        link.take(&Step::Propose);
        for _ in 0..proposals {
            link.take(&Step::Propose);
        }
        assert_eq!(link.appends.len(), 1, "a probe");
        link.take(&Step::Arrive { at: 0, copy: false });
        link.take(&Step::Response { at: 0, copy: false });
        assert!(link.appends.len() <= MAX_INFLIGHT, "{}", link.appends.len());
        for _ in 0..proposals {
            link.take(&Step::Propose);
        }
        assert!(link.appends.len() <= MAX_INFLIGHT, "{}", link.appends.len());
        for _ in 0..heartbeats {
            link.on_response(Response::Heartbeat);
        }
        assert!(link.appends.len() <= MAX_INFLIGHT + heartbeats as usize, "one more for each sign of life");
    }
}

/// Checks that appends stay paused while a snapshot is in flight, even after a heartbeat response, until the
/// snapshot has arrived or failed.
#[test]
fn appends_are_paused_while_a_snapshot_is_in_flight() {
    let mut progress = Progress::new(5, MAX);
    progress.become_snapshot(4);
    assert!(progress.is_paused());
    progress.probe_sent = false;
    progress.free_oldest_inflight();
    assert!(progress.is_paused());

    let mut arrived = progress.clone();
    arrived.become_probe();
    assert_eq!((arrived.next, arrived.is_paused()), (5, false), "taken to have arrived");

    let mut failed = progress.clone();
    failed.pending_snapshot = 0;
    failed.become_probe();
    assert_eq!((failed.next, failed.is_paused()), (1, false), "back to what is known");
}

/// Checks that a delayed rejection of an old append does not change the leader's progress for the follower.
/// Acting on it would only slow replication down.
#[test]
fn stale_rejections_do_not_change_progress() {
    let mut probe = Progress::new(9, MAX);
    assert!(probe.maybe_decrease(8, 4));
    let after = probe.clone();
    assert_eq!(after.next, 5);
    for rejected in [8, 3, 0] {
        assert!(
            !probe.maybe_decrease(rejected, 0),
            "only the answer to the last probe counts, not that for {rejected}"
        );
    }
    assert_eq!(probe, after);

    let mut replicate = Progress::new(9, MAX);
    assert!(replicate.maybe_update(6));
    replicate.become_replicate();
    replicate.on_sent(8, 1);
    let after = replicate.clone();
    for rejected in [6, 2] {
        assert!(!replicate.maybe_decrease(rejected, 0), "{rejected} is known to match");
    }
    assert_eq!(replicate, after);
    assert!(replicate.maybe_decrease(8, 0));
    assert_eq!(replicate.next, 7);
}

/// Checks that a switch between the `Probe`, `Replicate` and `Snapshot` states empties the window of appends
/// in flight.
#[test]
fn progress_state_change_empties_the_inflight_window() {
    for (messages, bytes) in [(1, u64::MAX), (9, 5)] {
        let mut progress = Progress::new(1, InflightMax { messages, bytes, lost_after: 1 });
        assert!(progress.maybe_update(1));
        progress.become_replicate();
        progress.on_sent(2, 5);
        assert!(progress.is_paused());
        progress.become_probe();
        assert!(!progress.is_paused());
        progress.become_replicate();
        assert!(!progress.is_paused());
    }
}

/// Checks that the window is full once the bytes in flight reach its limit. An append response frees the
/// appends that it acknowledges, and a heartbeat response frees the oldest one.
#[test]
fn inflight_window_is_full_at_its_byte_limit() {
    let mut progress = Progress::new(1, InflightMax { messages: 9, bytes: 10, lost_after: 1 });
    assert!(progress.maybe_update(1));
    progress.become_replicate();
    progress.on_sent(2, 9);
    assert!(!progress.is_paused(), "9 of 10");
    progress.on_sent(3, 100);
    assert!(progress.is_paused(), "the message that reaches the limit still goes");
    progress.free_inflight(2);
    assert!(progress.is_paused(), "100 are left");
    progress.free_oldest_inflight();
    assert!(!progress.is_paused());
    progress.check();
}

/// Checks when a leader gives up on an unacknowledged append. The leader is at its limit of appends in
/// flight, and the follower responds only to heartbeats. The follower may just be slow, so the oldest append
/// must count as lost only after the configured number of heartbeat responses (`lost_after`).
#[test]
fn oldest_append_counts_as_lost_after_the_configured_heartbeat_responses() {
    let mut progress = Progress::new(1, InflightMax { messages: 2, bytes: u64::MAX, lost_after: 3 });
    assert!(progress.maybe_update(1));
    progress.become_replicate();
    let is_paused_after_heartbeat = |progress: &mut Progress| {
        progress.free_oldest_inflight();
        progress.is_paused()
    };
    progress.on_sent(2, 0);
    assert!(!is_paused_after_heartbeat(&mut progress), "there is room still");
    progress.on_sent(3, 0);
    assert!(
        is_paused_after_heartbeat(&mut progress) && is_paused_after_heartbeat(&mut progress),
        "two answers to heartbeats"
    );
    progress.free_inflight(2);
    progress.on_sent(4, 0);
    assert!(
        is_paused_after_heartbeat(&mut progress) && is_paused_after_heartbeat(&mut progress),
        "an answer to an append begins the count anew"
    );
    assert!(!is_paused_after_heartbeat(&mut progress));
    progress.check();
}
