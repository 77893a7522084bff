//! The scenarios of a leader with one slow member. After every step, each response that the slow member has
//! ever sent arrives late, and then again, at a copy of the leader.

use proto::eraftpb::MessageType::{MsgAppend, MsgAppendResponse, MsgHeartbeatResponse, MsgSnapshot};
use proto::eraftpb::{ConfState, HardState, Message};
use raft::{Config, Index, PeerId, SnapshotStatus};

use super::driver::{Driver, ID};
use super::leader::Group;
use crate::core::CoreApi;
use crate::disk::Disk;
use crate::unit::fixture::allow_panic;
use crate::unit::model_follower::ModelFollower;
use crate::unit::msg::{self, at};
use crate::unit::{Check, Promise, Scoped, ensure, story};

/// The member that responds promptly. It is a voter, unless the leader is the only one.
const PROMPT_MEMBER: PeerId = 2;
/// The most heartbeat intervals that a member may need to catch up once nothing is lost.
const HEARTBEAT_INTERVALS_MAX: usize = 12;
/// The most round trips of one exchange. No correct leader reaches it with logs as short as these.
const ROUNDS_MAX: usize = 200;

/// > Lost appends and lost responses must never stall replication permanently.
///
/// > If a message with a new commit index is lost, the next heartbeats, or the appends that their responses
/// > trigger, deliver it.
const CATCHES_UP: Scoped = Promise::new(
    "2a-replication.md#flow-control, 2a-replication.md#commit",
    "whatever was lost, delayed or duplicated, a member that responds soon has the leader's log and commit \
     index",
    "the member would stay behind until the next election",
)
.needed();
/// > Any response to an append or a heartbeat counts, even a rejection
const RESPONSES_KEEP_LEADER: Scoped = Promise::new(
    "2a-extensions.md#check-quorum",
    "with check-quorum, a leader stays the leader while a majority responds, even if the responses report \
     nothing new",
    "the leader of a healthy but idle group would step down",
)
.needed();

/// One step of a scenario. It concerns the slow member, unless it says otherwise.
#[derive(Clone, Copy)]
enum Step {
    /// The peer wins the next term, and the prompt member catches up.
    Elect,
    /// The leader learns of a higher term.
    Depose,
    Restart,
    /// This many entries are proposed, and the prompt member acknowledges them.
    Propose(usize),
    /// A heartbeat interval passes.
    Beat,
    /// The member responds to its messages once.
    Respond,
    /// The member handles its messages, but its responses are delayed.
    Delay,
    /// The member responds until it gets no more messages, or gets a snapshot.
    Exchange,
    Lose,
    LoseOneAppend,
    Unreachable,
    /// The leader compacts all but this many of its entries.
    Compact(Index),
    /// The storage starts or stops reporting that its snapshot is not ready.
    Busy(bool),
    /// The caller reports the outcome of the snapshot in flight, if there is one.
    Report(SnapshotStatus),
    /// The leader's state machine stops applying entries.
    Lag,
}

use Step::*;

#[rustfmt::skip]
const APPENDS: &[Step] = &[
    // The first probes.
    Elect, Delay, Beat, Respond, Respond, Respond, Delay, Beat, Exchange,
    // A gap in a full window, and the probes after it.
    Propose(4), LoseOneAppend, Respond, Delay, Beat, Exchange,
    // A probe from the index of an earlier rejection.
    Propose(1), Lose, Beat, Exchange, Propose(1), Unreachable, Exchange,
    // Delayed acknowledgements.
    Propose(3), Delay, Unreachable, Beat, Exchange,
    // Later terms.
    Depose, Elect, Exchange, Restart, Elect,
];

#[rustfmt::skip]
const SNAPSHOTS: &[Step] = &[
    // The first entry that the member lacks is the first one in the log.
    Elect, Exchange, Propose(1), Lose, Compact(1), Beat, Exchange,
    // The snapshot is ahead of both the compacted entries and the delayed acknowledgements.
    Propose(2), Delay, Propose(2), Lose, Compact(2), Unreachable, Beat, Exchange,
    Delay, Report(SnapshotStatus::Finish), Beat, Exchange,
    // A second snapshot is not ready, then fails, and is then acknowledged.
    Propose(2), Lose, Compact(0), Busy(true), Beat, Exchange, Busy(false), Beat, Exchange,
    Lose, Report(SnapshotStatus::Failure), Beat, Exchange, Propose(1), Respond, Exchange,
    // The log is compacted beyond a snapshot in flight. The next one is in flight when the term ends.
    Propose(1), Lose, Compact(0), Beat, Exchange, Propose(1), Compact(0), Respond, Depose, Elect,
    // The snapshot is behind the commit index.
    Lose, Lag, Propose(2), Compact(0), Beat, Exchange, Respond,
];

/// A scenario in progress.
#[derive(Clone)]
struct Run {
    group: Group,
}

impl Run {
    /// Starts a group of four, of which the first `voters` are voters. The log of member 3 conflicts with the
    /// leader's, and that of member 4 is short.
    fn start(api: CoreApi, voters: PeerId, slow_member: PeerId, config: Config) -> Check<Run> {
        let log = [1, 1, 1, 3, 3];
        let members = ConfState { voters: (1..=voters).collect(), learners: (voters + 1..=4).collect() };
        let mut disk = Disk::with_conf_state(members);
        disk.append(&msg::entries(1, &log));
        disk.set_hard_state(HardState { term: 3, ..HardState::default() });
        disk.sync();
        let models = [
            ModelFollower::new(2, &log),
            ModelFollower::with_poor_hints(3, &[1, 1, 2, 2, 2, 2]),
            ModelFollower::new(4, &[1]),
        ];
        Ok(Run { group: Group::new(Driver::start(api, config, disk)?, slow_member, models) })
    }

    /// Runs `steps`, and calls `check` with all responses so far after each step that affects the leader.
    fn run_steps(mut self, steps: &[Step], check: fn(&Run, &[Message]) -> Check) -> Check {
        let mut messages: Vec<Message> = Vec::new();
        for &step in steps {
            for response in self.step(step)? {
                if !messages.contains(&response) {
                    messages.push(response);
                }
            }
            if !matches!(step, Lose | LoseOneAppend | Lag) {
                check(&self, &messages)?;
            }
        }
        Ok(())
    }

    /// Carries out `step`, and returns the slow member's responses.
    fn step(&mut self, step: Step) -> Check<Vec<Message>> {
        let (slow_member, group) = (self.group.slow_member, &mut self.group);
        match step {
            Elect => group.elect()?,
            Depose => group.deliver(&msg::append_reject(
                PROMPT_MEMBER,
                ID,
                group.leader.status().term + 1,
                0,
                at(0, 0),
            ))?,
            Restart => group.leader.restart()?,
            Propose(count) => (0..count).try_for_each(|_| group.propose())?,
            Beat => group.run_heartbeat_interval()?,
            Respond => return self.respond(slow_member),
            Delay => return self.handle_inbox(slow_member),
            Exchange => return self.exchange(slow_member, true),
            Lose => self.drop_messages_to(slow_member),
            LoseOneAppend => {
                story::note(format!("the first append to member {slow_member} is lost"));
                let inbox = &mut group.member(slow_member).inbox;
                let first =
                    inbox.iter().position(|sent| msg::is(sent, MsgAppend) && !sent.entries.is_empty());
                drop(first.map(|first| inbox.remove(first)));
            }
            Unreachable => group.report_unreachable(slow_member)?,
            Compact(kept_entries) => {
                group.leader.compact(group.leader.status().last.index.saturating_sub(kept_entries))?
            }
            Busy(is_busy) => {
                story::note(format!(
                    "the snapshot of peer {ID} is {}",
                    if is_busy { "not ready" } else { "ready" }
                ));
                group.leader.disk_mut().snapshot_busy = is_busy;
            }
            Lag => group.leader.stop_applying(),
            Report(status) if group.member(slow_member).link.snapshot.is_some() => {
                group.report_snapshot(slow_member, status)?
            }
            Report(_) => {}
        }
        if !self.group.member(PROMPT_MEMBER).inbox.is_empty() {
            story::branch(|| self.exchange(PROMPT_MEMBER, false).map(drop))?;
            story::note(format!(
                "member {PROMPT_MEMBER} responds to all its messages; now {}",
                self.group.leader.describe()
            ));
        }
        Ok(Vec::new())
    }

    fn drop_messages_to(&mut self, id: PeerId) {
        story::note(format!("the messages to member {id} are lost"));
        self.group.member(id).inbox.clear();
    }

    /// Lets member `id` handle its messages, and returns its responses.
    fn handle_inbox(&mut self, id: PeerId) -> Check<Vec<Message>> {
        let member = self.group.member(id);
        let mut responses = Vec::new();
        for message in std::mem::take(&mut member.inbox) {
            responses.extend(member.model.answer(&message)?);
        }
        member.model.heard.clear();
        Ok(responses)
    }

    fn respond(&mut self, id: PeerId) -> Check<Vec<Message>> {
        let responses = self.handle_inbox(id)?;
        responses.iter().try_for_each(|response| self.group.deliver(response))?;
        Ok(responses)
    }

    fn exchange(&mut self, id: PeerId, stops_at_snapshot: bool) -> Check<Vec<Message>> {
        let mut responses = Vec::new();
        for _ in 0..ROUNDS_MAX {
            let inbox = &self.group.member(id).inbox;
            if inbox.is_empty() || (stops_at_snapshot && inbox.iter().any(|sent| msg::is(sent, MsgSnapshot)))
            {
                return Ok(responses);
            }
            responses.extend(self.respond(id)?);
        }
        Err(CATCHES_UP.broken(format!(
            "peer {ID} and member {id} still exchange messages after {ROUNDS_MAX} round trips"
        )))
    }

    fn check_on_copy(&self, check: impl FnOnce(&mut Run) -> Check) -> Check {
        story::branch(|| check(&mut self.clone()))
    }

    /// Returns the outcomes that the caller could now report about a snapshot for the slow member.
    fn possible_reports(&self) -> &'static [SnapshotStatus] {
        let link = &self.group.members[self.group.slow_member as usize - 2].link;
        if link.snapshot.is_some() || link.has_installed_snapshot {
            &[SnapshotStatus::Finish, SnapshotStatus::Failure]
        } else {
            &[]
        }
    }

    /// Loses all messages to the slow member, and checks that heartbeats alone bring it up to date.
    fn check_catch_up(&mut self) -> Check {
        let slow_member = self.group.slow_member;
        if !self.group.leader.is_leader() {
            return Ok(());
        }
        self.drop_messages_to(slow_member);
        if self.group.leader.core().storage().snapshot_busy {
            self.step(Busy(false))?;
        }
        if self.group.member(slow_member).link.snapshot.is_some() {
            self.step(Report(SnapshotStatus::Failure))?;
        }
        for _ in 0..HEARTBEAT_INTERVALS_MAX {
            self.step(Beat)?;
            self.exchange(slow_member, false)?;
            let last = self.group.leader.status().last;
            let model = &self.group.member(slow_member).model;
            if (model.last(), model.commit) == (last, last.index) {
                return Ok(());
            }
        }
        let (leader, model) = (self.group.leader.describe(), &self.group.member(slow_member).model);
        let (last, commit) = (msg::describe_log(&[model.last()]), model.commit);
        Err(CATCHES_UP.broken(format!(
            "after {HEARTBEAT_INTERVALS_MAX} heartbeats, the log of member {slow_member} ends with {last}, \
             and its commit index is {commit}; {leader}"
        )))
    }
}

/// Delivers each of `responses` to a copy of `run`, and each possible report about a snapshot.
fn deliver_late(run: &Run, responses: &[Message]) -> Check {
    let (slow_member, term) = (run.group.slow_member, run.group.leader.status().term);
    let before = run.group.progress(slow_member);
    run.check_on_copy(|run| (0..3).try_for_each(|_| run.group.propose()))?;
    run.check_on_copy(Run::check_catch_up)?;
    // The leader drops responses of older terms whatever they contain, so the last few are enough.
    let stale_responses = responses.iter().rev().filter(|response| response.term < term).take(2);
    for response in responses.iter().filter(|response| response.term >= term).chain(stale_responses) {
        let mut is_new = false;
        run.check_on_copy(|run| {
            run.group.deliver(response)?;
            is_new = run.group.progress(slow_member) != before;
            if is_new {
                run.group.deliver(response)?;
                run.group.propose()?;
                run.check_catch_up()?;
            }
            Ok(())
        })?;
        if is_new && msg::is(response, MsgAppendResponse) && !response.reject {
            run.check_on_copy(|run| {
                drop(run.group.leader.propose()?);
                run.group.leader.take_ready()?;
                run.group.deliver(response)
            })?;
        }
    }
    run.possible_reports().iter().try_for_each(|&status| {
        run.check_on_copy(|run| {
            run.group.report_snapshot(slow_member, status).and_then(|()| run.check_catch_up())
        })
    })
}

/// Does what [`deliver_late`] does, without the slow checks that the member then catches up.
fn deliver_late_briefly(run: &Run, responses: &[Message]) -> Check {
    let (slow_member, term) = (run.group.slow_member, run.group.leader.status().term);
    let before = run.group.progress(slow_member);
    responses.iter().filter(|response| response.term == term).try_for_each(|response| {
        run.check_on_copy(|Run { group }| {
            group.deliver(response)?;
            if group.progress(slow_member) == before {
                Ok(())
            } else {
                group.deliver(response).and_then(|()| group.propose())
            }
        })
    })?;
    propose_and_report(run, responses)
}

/// Gives copies of `run` a few proposals, and each possible report about a snapshot.
fn propose_and_report(run: &Run, _: &[Message]) -> Check {
    run.check_on_copy(|run| (0..3).try_for_each(|_| run.group.propose()))?;
    run.possible_reports().iter().try_for_each(|&status| {
        run.check_on_copy(|Run { group }| group.report_snapshot(group.slow_member, status))
    })
}

/// Checks that each of `responses`, repeated in every heartbeat interval, keeps a copy of the leader in
/// office.
fn check_repeated_responses(run: &Run, responses: &[Message]) -> Check {
    let leader = &run.group.leader;
    let (status, Config { election_ticks, heartbeat_ticks, .. }) = (leader.status(), &leader.config);
    let counts_as_activity =
        |response: &&Message| matches!(response.msg_type(), MsgAppendResponse | MsgHeartbeatResponse);
    for response in responses
        .iter()
        .filter(counts_as_activity)
        .filter(|response| response.term == status.term && leader.is_leader())
    {
        let mut core = leader.core().clone();
        for tick in 0..2 * election_ticks {
            if tick % heartbeat_ticks == 0 {
                drop(core.step(response.clone()));
            }
            core.tick();
        }
        let role = core.status().role;
        ensure!(
            RESPONSES_KEEP_LEADER,
            role == status.role,
            "peer {ID} then received {} every {heartbeat_ticks} ticks, but became a {role:?}",
            msg::describe(response)
        );
    }
    Ok(())
}

/// Returns a configuration in which two entries fit into an append, and two appends into the window.
fn small_window_config() -> Config {
    Config { max_message_bytes: 7, max_inflight_messages: 2, max_ready_bytes: 7, ..Config::new(ID) }
}

fn byte_window_config() -> Config {
    Config { max_inflight_bytes: 5, lazy_commit: true, ..Config::new(ID) }
}

/// The responses that a leader gets in a scenario.
#[derive(Clone, Copy)]
pub enum Responses {
    /// Only those of the scenario's steps.
    Once,
    /// After each step, also all earlier ones.
    Repeated,
}

impl Responses {
    fn check(self) -> fn(&Run, &[Message]) -> Check {
        match self {
            Responses::Once => propose_and_report,
            Responses::Repeated => deliver_late_briefly,
        }
    }
}

/// Runs `scenario` only for the promises and conventions that the running test owns. Any other violation, or a
/// panic, is left to the test that runs the scenario in full.
pub fn only_owned(scenario: impl FnOnce() -> Check) -> Check {
    allow_panic(|| harness::scope::only_owned(scenario)).unwrap_or(Ok(()))
}

/// Part 2ab: the running test's own promises, in two elections.
pub fn owned_in_elections() -> Check {
    only_owned(|| {
        let Run { mut group } = Run::start(CoreApi::Bare, 3, 4, small_window_config())?;
        group.elect()?;
        group.leader.restart()?;
        group.elect()
    })
}

/// Part 2ab: the running test's own promises, while a voter or a learner needs entries.
pub fn owned_in_replication(responses: Responses) -> Check {
    [(4, 3, small_window_config()), (3, 4, byte_window_config())].into_iter().try_for_each(
        |(voters, slow_member, config)| {
            only_owned(|| {
                Run::start(CoreApi::Bare, voters, slow_member, config)?.run_steps(APPENDS, responses.check())
            })
        },
    )
}

/// Part 2c: the running test's own promises, while a voter or a learner needs snapshots.
pub fn owned_in_snapshots(responses: Responses) -> Check {
    [3, 4].into_iter().try_for_each(|slow_member| {
        only_owned(|| {
            Run::start(CoreApi::Raw, 3, slow_member, small_window_config())?
                .run_steps(SNAPSHOTS, responses.check())
        })
    })
}

/// Part 2ab: late responses of a voter that every majority needs.
pub fn responses_of_a_voter() -> Check {
    Run::start(CoreApi::Bare, 4, 3, small_window_config())?.run_steps(APPENDS, deliver_late)
}

/// Part 2ab: late responses of a learner, with a window that is limited in bytes, while applying lags.
pub fn responses_of_a_learner() -> Check {
    let mut run = Run::start(CoreApi::Bare, 3, 4, byte_window_config())?;
    run.group.leader.stop_applying();
    run.run_steps(APPENDS, deliver_late)
}

/// Part 2ab: a member catches up after every step, with a sole voter and in a group of three voters.
pub fn catch_up_in_other_groups() -> Check {
    [(1, 4), (3, 3)].into_iter().try_for_each(|(voters, slow_member)| {
        Run::start(CoreApi::Bare, voters, slow_member, small_window_config())?
            .run_steps(APPENDS, |run, _| run.check_on_copy(Run::check_catch_up))
    })
}

/// Part 2ab: every response counts for check-quorum, in every state of its sender's progress.
pub fn responses_keep_a_leader() -> Check {
    let config = Config { check_quorum: true, is_new: true, ..small_window_config() };
    let first_term = APPENDS.split(|step| matches!(step, Depose)).next().unwrap_or_default();
    Run::start(CoreApi::Bare, 3, 3, config)?.run_steps(first_term, check_repeated_responses)
}

/// Part 2ac: the `Ready`s of a leader that gets late responses while applying lags.
pub fn readys_of_a_leader() -> Check {
    let mut run = Run::start(CoreApi::Raw, 3, 3, small_window_config())?;
    run.group.leader.stop_applying();
    run.run_steps(APPENDS, deliver_late)
}

/// Part 2c: late responses and reports while a voter needs snapshots.
pub fn snapshots_for_a_voter() -> Check {
    Run::start(CoreApi::Raw, 3, 3, small_window_config())?.run_steps(SNAPSHOTS, deliver_late)
}

/// Part 2c: late responses and reports while a learner needs snapshots.
pub fn snapshots_for_a_learner() -> Check {
    Run::start(CoreApi::Raw, 3, 4, small_window_config())?.run_steps(SNAPSHOTS, deliver_late)
}
