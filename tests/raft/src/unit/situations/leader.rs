//! A leader with model followers, and the promises that hold after each of its inputs.

use proto::eraftpb::Message;
use proto::eraftpb::MessageType::{MsgAppend, MsgAppendResponse, MsgHeartbeatResponse, MsgSnapshot};
use raft::{Config, Index, PeerId, ProgressState, ProgressStatus, SnapshotStatus};

use super::driver::{Driver, ID};
use super::election;
use crate::core::Input;
use crate::unit::model_follower::ModelFollower;
use crate::unit::{Check, Convention, Promise, Scoped, advise, ensure, msg};

/// > A successful response raises `matched` to the response's `index`
///
/// > `next` is at most the last index plus one.
const TRACKS_PROGRESS: Scoped = Promise::new(
    "2a-replication.md#responses",
    "a member's match index covers its latest acknowledgement, and its next index is within the log",
    "entries would never be committed, or the leader would try to send entries that do not exist",
)
.needed();
/// > `matched` never decreases during a term
const MATCH_NEVER_DECREASES: Convention = Convention::new(
    "conventions.md#replication",
    "a delayed acknowledgement does not lower the match index",
    "the leader would send entries again that the member has",
)
.owned_by("2ab::late_success_does_not_lower_match");
/// > A leader commits an entry once a majority has stored it and the entry is from the leader's own term
///
/// > The leader counts itself, so in a group of one it commits immediately.
const COMMITS: Scoped = Promise::new(
    "2a-replication.md#commit",
    "a leader commits an entry of its term once a majority of the voters has it, whatever the learners have",
    "clients would wait for a commit that is already possible",
)
.needed();
/// > The leader then checks whether it can commit more entries, and sends this follower any entries that it
/// > still lacks.
///
/// > A leader gives each proposed entry, even one without data, the next index and the current term, appends
/// > it to its log, and sends it to all other members.
const SENDS_WITHOUT_TICK: Scoped = Promise::new(
    "2a-replication.md#responses, 2a-replication.md#append",
    "a member that has acknowledged all its appends is sent the next entries without waiting for a tick",
    "every entry would wait for a heartbeat",
)
.needed();
/// > A new leader immediately appends an empty entry of its own term, and sends it to all other members.
const NO_OP: Scoped = Promise::new(
    "2a-replication.md#append",
    "after every election, the leader appends an entry of its term",
    "earlier entries would not be committed until a client writes",
)
.needed();
/// > A new leader immediately appends an empty entry of its own term, and sends it to all other members.
const NO_OP_SENT: Scoped = Promise::new(
    "2a-replication.md#append",
    "a new leader immediately sends its empty entry to all voters and learners",
    "the first commit of each term would wait for a heartbeat",
)
.owned_by("2ab::new_leader_appends_an_empty_entry");
/// > An append carries the leader's commit index
const APPEND_CARRIES_COMMIT: Scoped = Promise::new(
    "2a-replication.md#commit",
    "every append carries the commit index",
    "the member would apply entries late",
)
.owned_by("2ab::appends_tell_the_commit");
/// > If a follower that may lack entries responds to a heartbeat, the leader sends it an append, even while
/// > it waits in the Probe state or its window is full.
const RESUMES: Scoped = Promise::new(
    "2a-replication.md#flow-control",
    "a heartbeat response ends the pause of a member that may lack entries",
    "one lost message would stall replication",
)
.owned_by("2ab::lost_appends_are_sent_again");
/// > If the commit index did not change, the leader sends nothing to the other followers.
const NO_BROADCAST_WITHOUT_COMMIT: Scoped = Promise::new(
    "2a-replication.md#responses",
    "an acknowledgement that commits nothing causes no message to other followers",
    "the number of messages would grow with the square of the group's size",
)
.owned_by("2ab::answer_that_commits_nothing_is_no_news");
/// > A rejection of an index at or below `matched` changes nothing.
///
/// > If the network delivers a follower's rejection twice, the second copy must change nothing. A rejection
/// > counts only if it refers to the append that the leader is currently trying, not to one that it has
/// > already retried.
const STALE: Scoped = Promise::new(
    "2a-replication.md#rejections",
    "a rejection of an append that was acknowledged or already retried does not change the follower's \
     progress",
    "late rejections would undo the leader's progress, or multiply its appends",
)
.owned_by("2ab::late_refusal_changes_nothing");
/// > After a rejection that is not stale, the leader moves `next` back no further than the hint requires, and
/// > retries immediately.
const RETRIES: Scoped = Promise::new(
    "2a-replication.md#rejections",
    "when a voter or a learner rejects the latest append, the leader retries immediately",
    "each step back would cost a heartbeat interval",
)
.owned_by("2ab::refused_append_is_tried_again_at_once");
/// > the leader moves `next` back no further than the hint requires
const BACKS_UP_TO_HINT: Scoped = Promise::new(
    "2a-replication.md#rejections",
    "after a rejection, the leader goes back no further than the hint requires",
    "the leader would send entries again that the member has",
)
.owned_by("2ab::leader_goes_back_no_further_than_needed");
/// > It sends one append, and waits for the response.
///
/// > At most `max_inflight_messages` appends with entries are in flight, and no more are sent once they total
/// > `max_inflight_bytes`.
///
/// > A response frees the slots of all appends that it acknowledges.
const WINDOW: Scoped = Promise::new(
    "2a-replication.md#flow-control",
    "the unacknowledged appends to a member are at most max_inflight_messages, and one while it is probed",
    "a slow follower would be flooded",
)
.owned_by("2ab::unanswered_appends_are_limited");
/// > no more are sent once they total `max_inflight_bytes`.
const WINDOW_BYTES: Scoped = Promise::new(
    "2a-replication.md#flow-control",
    "a member gets no more entries once its unacknowledged appends total max_inflight_bytes",
    "a slow follower would be flooded",
)
.owned_by("2ab::unanswered_bytes_are_limited");
/// > An append carries at most `max_message_bytes` of entry data, but always at least one entry if there is
/// > one to send.
const MESSAGE_SIZE_LIMIT: Scoped = Promise::new(
    "2a-replication.md#flow-control",
    "an append with several entries carries at most max_message_bytes of data",
    "a message could be too large for the transport",
)
.owned_by("2ab::appends_respect_the_byte_limit");
/// > A follower whose next entry is still in the leader's log gets entries, and never a snapshot.
const NO_NEEDLESS_SNAPSHOT: Scoped = Promise::new(
    "2c-snapshots.md#send",
    "a member whose next entry is in the log gets no snapshot",
    "snapshots are by far the largest messages",
)
.owned_by("2c-raft::follower_within_the_log_gets_entries");
/// > In this state, the leader sends the follower only heartbeats
///
/// > Delayed responses to earlier appends do not end the state.
const PAUSED_DURING_SNAPSHOT: Scoped = Promise::new(
    "2c-snapshots.md#send",
    "until a snapshot is acknowledged or reported, its receiver gets only heartbeats",
    "the follower could reject the appends, and be sent another snapshot",
)
.owned_by("2c-raft::one_snapshot_at_a_time");
/// > The leader continues with the entries after the snapshot.
const CONTINUES_AFTER_SNAPSHOT: Scoped = Promise::new(
    "2c-snapshots.md#send",
    "once a snapshot has arrived, the receiver's next index is after it",
    "the follower would be sent the snapshot again",
)
.owned_by("2c-raft::entries_follow_the_snapshot");
/// > The leader sends another snapshot when the follower next responds.
///
/// > Send nothing, and retry when the follower next responds.
const RESENDS: Scoped = Promise::new(
    "2c-snapshots.md#send",
    "after a failed transfer, the leader sends another snapshot when the follower next responds",
    "the follower would catch up late, or never",
)
.owned_by("2c-raft::failed_snapshot_is_sent_again");
/// > A call of `report_snapshot` that comes after the follower's acknowledgement changes nothing.
const LATE_REPORT: Scoped = Promise::new(
    "2c-snapshots.md#send",
    "a report about a snapshot that the follower has acknowledged changes nothing",
    "replication to a healthy follower would pause",
)
.owned_by("2c-raft::late_report_changes_nothing");

/// What has passed between the leader and one member in the current term.
#[derive(Clone, Default)]
pub struct Link {
    acknowledged: Index,
    /// The index in the acknowledgement that has arrived last.
    last_acknowledged: Index,
    /// The highest index that an append or a delivered snapshot has covered.
    highest_sent_index: Index,
    /// The previous index of the latest append, while the leader must be waiting for its response.
    probe_index: Option<Index>,
    /// The last index and the size of each append that must still count as in flight.
    inflight: Vec<(Index, u64)>,
    /// The index of the snapshot in flight.
    pub snapshot: Option<Index>,
    /// Whether the member has acknowledged the latest snapshot.
    pub has_installed_snapshot: bool,
    /// Whether the latest snapshot has failed, and no other has been sent.
    has_snapshot_failed: bool,
}

/// A member other than the leader.
#[derive(Clone)]
pub struct Member {
    pub model: ModelFollower,
    /// The messages that are on their way to the member.
    pub inbox: Vec<Message>,
    pub link: Link,
}

/// The peer under test, and the members 2, 3 and so on.
#[derive(Clone)]
pub struct Group {
    pub leader: Driver,
    pub members: Vec<Member>,
    /// Whether the leader has reported the state `Replicate`. Only then is it held to its reports of `Probe`.
    is_pipelining: bool,
    /// Whether no response has arrived while the leader had messages pending. Only then is it known what the
    /// leader knew when it created each message.
    is_in_order: bool,
    /// The leader's commit index before its latest input.
    commit: Index,
    /// The member whose messages the event log shows.
    pub slow_member: PeerId,
}

impl Group {
    pub fn new(
        leader: Driver,
        slow_member: PeerId,
        models: impl IntoIterator<Item = ModelFollower>,
    ) -> Group {
        let member = |model| Member { model, inbox: Vec::new(), link: Link::default() };
        Group {
            leader,
            members: models.into_iter().map(member).collect(),
            is_pipelining: false,
            is_in_order: true,
            commit: 0,
            slow_member,
        }
    }

    pub fn member(&mut self, id: PeerId) -> &mut Member {
        &mut self.members[id as usize - 2]
    }

    pub fn progress(&self, id: PeerId) -> Option<ProgressStatus> {
        self.leader.core().progress(id)
    }

    /// Makes the peer the leader of the next term.
    pub fn elect(&mut self) -> Check {
        self.members.iter_mut().for_each(|member| member.link = Link::default());
        election::win_election(&mut self.leader)?;
        let (sent, status) = (self.handle_readys()?, self.leader.status());
        ensure!(NO_OP, status.last.term == status.term, "now {}", self.leader.describe());
        self.members.iter().try_for_each(|member| self.check_sent(&NO_OP_SENT, member.model.id, &sent))
    }

    /// Lets one heartbeat interval pass, after which the leader may assume that appends were lost.
    pub fn run_heartbeat_interval(&mut self) -> Check {
        for _ in 0..self.leader.config.heartbeat_ticks {
            self.members.iter_mut().for_each(|member| member.link.inflight.clear());
            self.leader.tick(1)?;
            self.handle_readys()?;
        }
        Ok(())
    }

    pub fn propose(&mut self) -> Check {
        let last = self.leader.status().last.index;
        // A probe without entries may still be waiting for its response.
        let is_probed =
            |id| self.progress(id).is_some_and(|now| now.paused && now.state == ProgressState::Probe);
        let caught_up = self.members.iter().filter(|member| member.link.acknowledged == last);
        let expected_receivers: Vec<PeerId> =
            caught_up.map(|member| member.model.id).filter(|&id| !is_probed(id)).collect();
        if self.leader.propose()?.is_err() || !self.leader.is_leader() {
            return Ok(());
        }
        let sent = self.handle_readys()?;
        expected_receivers.into_iter().try_for_each(|id| self.check_sent(&SENDS_WITHOUT_TICK, id, &sent))
    }

    pub fn report_unreachable(&mut self, id: PeerId) -> Check {
        let link = &mut self.member(id).link;
        (link.probe_index, link.inflight) = (None, Vec::new());
        drop(
            self.leader
                .call(&format!("is told that member {id} is unreachable"), Input::ReportUnreachable(id))?,
        );
        self.handle_readys().map(drop)
    }

    pub fn report_snapshot(&mut self, id: PeerId, status: SnapshotStatus) -> Check {
        let before = self.progress(id);
        let link = &mut self.member(id).link;
        let (snapshot, is_late) = (link.snapshot.take(), link.has_installed_snapshot);
        link.has_snapshot_failed = snapshot.is_some() && status == SnapshotStatus::Failure;
        let delivered = snapshot.filter(|_| status == SnapshotStatus::Finish);
        link.highest_sent_index = link.highest_sent_index.max(delivered.unwrap_or(0));
        let description = format!("is told that the snapshot for member {id} ended with {status:?}");
        drop(self.leader.call(&description, Input::ReportSnapshot(id, status))?);
        self.handle_readys()?;
        let after = self.progress(id);
        ensure!(
            LATE_REPORT,
            !is_late || after == before,
            "the progress was {before:?}, and is now {after:?}"
        );
        delivered.map_or(Ok(()), |index| self.check_replication_continues(id, index))
    }

    /// Delivers a member's response, which may be late or duplicated.
    pub fn deliver(&mut self, response: &Message) -> Check {
        let (status, from, was_settled) = (self.leader.status(), response.from, self.leader.is_settled);
        let before = self.progress(from).filter(|_| response.term == status.term);
        let sent = election::deliver_and_check(&mut self.leader, response)?;

        self.is_in_order &= was_settled;
        let Some(before) = before else { return self.route_messages(&sent) };
        let is_append = msg::is(response, MsgAppendResponse);
        let (accepts, rejects) = (is_append && !response.reject, is_append && response.reject);
        let link = &mut self.member(from).link;
        let old = link.clone();
        if accepts && before.state == ProgressState::Replicate {
            link.inflight.retain(|&(last, _)| last > response.index);
        } else {
            link.inflight.clear();
        }
        if accepts {
            link.acknowledged = link.acknowledged.max(response.index);
            link.last_acknowledged = response.index;
            link.has_installed_snapshot |= link.snapshot.take_if(|index| *index <= response.index).is_some();
        }
        self.route_messages(&sent)?;
        if !was_settled || self.leader.core().storage().snapshot_busy {
            return Ok(());
        }
        if accepts {
            self.check_acknowledgement(response, &old, status.commit, &sent)
        } else if rejects {
            self.check_rejection(response, &old, before, &sent)
        } else if msg::is(response, MsgHeartbeatResponse) {
            self.check_heartbeat_response(from, &old, before, &sent)
        } else {
            Ok(())
        }
    }

    fn check_heartbeat_response(
        &self,
        from: PeerId,
        old: &Link,
        before: ProgressStatus,
        sent: &[Message],
    ) -> Check {
        let status = self.leader.status();
        if old.has_snapshot_failed && old.acknowledged + 1 < status.first_index {
            let is_sent = sent.iter().any(|sent| sent.to == from && msg::is(sent, MsgSnapshot));
            ensure!(RESENDS, is_sent, "peer {ID} sent {}", msg::describe_all(sent));
        }
        // One free slot may not be enough for a window that is limited in bytes.
        let counts_slots = self.leader.config.max_inflight_bytes == Config::new(ID).max_inflight_bytes;
        let is_due =
            before.paused && counts_slots && old.snapshot.is_none() && old.acknowledged < status.last.index;
        if is_due { self.check_sent(&RESUMES, from, sent) } else { Ok(()) }
    }

    fn check_acknowledgement(
        &self,
        response: &Message,
        old: &Link,
        commit: Index,
        sent: &[Message],
    ) -> Check {
        let (status, Message { from, index, .. }) = (self.leader.status(), response);
        let is_quiet = status.commit > commit || sent.iter().all(|sent| sent.to == *from);
        ensure!(NO_BROADCAST_WITHOUT_COMMIT, is_quiet, "peer {ID} sent {}", msg::describe_all(sent));
        // A late acknowledgement below the place that is being probed need not end the probe's pause.
        let is_below_probe =
            |now: ProgressStatus| now.state == ProgressState::Probe && now.paused && *index + 1 < now.next;
        match old.snapshot {
            None if self.progress(*from).is_some_and(is_below_probe) => Ok(()),
            Some(snapshot) if snapshot <= *index && *index + 1 >= status.first_index => {
                self.check_replication_continues(*from, snapshot)
            }
            None if *index > old.acknowledged
                && (old.highest_sent_index..status.last.index).contains(index) =>
            {
                self.check_sent(&SENDS_WITHOUT_TICK, *from, sent)
            }
            _ => Ok(()),
        }
    }

    fn check_rejection(
        &self,
        response: &Message,
        old: &Link,
        before: ProgressStatus,
        sent: &[Message],
    ) -> Check {
        let Some(after) = self.progress(response.from) else { return Ok(()) };
        let is_unchanged = if response.index <= before.matched {
            // A leader that probes from its match index cannot tell this rejection from a current one.
            let is_probe = before.state == ProgressState::Probe;
            (is_probe && response.index + 1 == before.next)
                || (after.next == before.next && (after.state == before.state || is_probe))
        } else if self.is_pipelining && before.state == ProgressState::Probe && response.index >= before.next
        {
            after == before && !(before.paused && replicates_to(response.from, sent))
        } else if old.probe_index == Some(response.index) {
            let may_match = |index: &Index| {
                self.leader.core().log_term(*index).is_none_or(|term| term <= response.log_term)
            };
            let hinted = (0..=response.reject_hint.min(response.index - 1)).rfind(may_match).unwrap_or(0);
            // After pipelining, a leader may go back to its match index, which is at most one window.
            let is_within_hint = after.next > hinted
                || before.state != ProgressState::Probe
                || after.state != ProgressState::Probe;
            ensure!(
                BACKS_UP_TO_HINT,
                is_within_hint || !self.is_pipelining,
                "the logs may match at index {hinted}, but the progress is {after:?}"
            );
            return self.check_sent(&RETRIES, response.from, sent);
        } else {
            true
        };
        ensure!(
            STALE,
            is_unchanged,
            "the progress was {before:?}, and is now {after:?}; peer {ID} sent {}",
            msg::describe_all(sent)
        );
        Ok(())
    }

    fn check_sent(&self, promise: &Scoped, to: PeerId, sent: &[Message]) -> Check {
        ensure!(
            promise,
            replicates_to(to, sent),
            "peer {ID} sent no append to member {to}, whose progress is {:?}",
            self.progress(to)
        );
        Ok(())
    }

    fn check_replication_continues(&self, id: PeerId, snapshot: Index) -> Check {
        let progress = self.progress(id);
        let is_past_snapshot = progress.is_none_or(|now| now.next > snapshot);
        ensure!(
            CONTINUES_AFTER_SNAPSHOT,
            is_past_snapshot,
            "the snapshot is at index {snapshot}, and the progress is {progress:?}"
        );
        Ok(())
    }

    /// Handles the leader's `Ready`s, and returns the messages that it has sent.
    pub fn handle_readys(&mut self) -> Check<Vec<Message>> {
        self.leader.handle_readys()?;
        let sent = self.leader.take_messages();
        self.route_messages(&sent)?;
        Ok(sent)
    }

    /// Puts `sent` into the members' inboxes, and checks the messages and the leader's state.
    fn route_messages(&mut self, sent: &[Message]) -> Check {
        let status = self.leader.status();
        for message in sent {
            self.member(message.to).inbox.push(message.clone());
            if self.is_in_order {
                self.on_sent(message, status.first_index)?;
            }
        }
        self.commit = status.commit;
        if !self.leader.is_leader() {
            return Ok(());
        }
        let (voters, mut stored) = (self.leader.core().conf_state().voters, vec![status.last.index]);
        for Member { model, link, .. } in &self.members {
            let progress = self.leader.core().progress(model.id);
            let is_valid = |now: ProgressStatus| {
                // The next index has no use while a snapshot is in flight.
                let is_in_log = (1..=status.last.index + 1).contains(&now.next);
                (link.last_acknowledged..=link.acknowledged).contains(&now.matched)
                    && (is_in_log || now.state == ProgressState::Snapshot)
            };
            let (id, acknowledged) = (model.id, link.acknowledged);
            let observed = || {
                format!("member {id} has acknowledged index {acknowledged}, and its progress is {progress:?}")
            };
            ensure!(TRACKS_PROGRESS, progress.is_some_and(is_valid), "{}", observed());
            let matched = progress.map_or(0, |now| now.matched);
            advise!(MATCH_NEVER_DECREASES, matched == acknowledged, "{}", observed());
            self.is_pipelining |= progress.is_some_and(|now| now.state == ProgressState::Replicate);
            stored.extend(voters.contains(&model.id).then_some(matched));
        }
        stored.sort_unstable();
        let index = stored[(stored.len() - 1) / 2];
        let is_committable = index > status.commit && self.leader.core().log_term(index) == Some(status.term);
        ensure!(COMMITS, !is_committable, "a majority has index {index}; {}", self.leader.describe());
        Ok(())
    }

    /// Checks and records a message of the leader. `first_index` is that of the leader's log.
    fn on_sent(&mut self, message: &Message, first_index: Index) -> Check {
        let config = &self.leader.config;
        let probes = self.is_pipelining
            && self.progress(message.to).is_some_and(|now| now.state == ProgressState::Probe);
        let link = &mut self.members[message.to as usize - 2].link;
        let observed = || format!("peer {ID} sent {}", msg::describe(message));
        let commit = if msg::is(message, MsgAppend) { self.commit } else { 0 };
        ensure!(
            APPEND_CARRIES_COMMIT,
            message.commit >= commit,
            "{}, which should carry the commit index {commit}",
            observed()
        );
        if !is_append_or_snapshot(message) {
            return Ok(());
        }
        ensure!(PAUSED_DURING_SNAPSHOT, link.snapshot.is_none(), "{}", observed());
        if msg::is(message, MsgSnapshot) {
            ensure!(
                NO_NEEDLESS_SNAPSHOT,
                link.acknowledged + 1 < first_index,
                "{}, although its log starts at {first_index}",
                observed()
            );
            let snapshot = Some(msg::snapshot_id(message).index);
            *link = Link {
                snapshot,
                acknowledged: link.acknowledged,
                highest_sent_index: link.highest_sent_index,
                ..Link::default()
            };
            return Ok(());
        }
        (link.probe_index, link.highest_sent_index) =
            (Some(message.index), link.highest_sent_index.max(msg::end_of(message)));
        if message.entries.is_empty() {
            return Ok(());
        }
        let bytes = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
        ensure!(
            MESSAGE_SIZE_LIMIT,
            message.entries.len() == 1 || bytes <= config.max_message_bytes,
            "{}, with {bytes} bytes",
            observed()
        );
        let (count, inflight_bytes) =
            (link.inflight.len(), link.inflight.iter().map(|(_, bytes)| bytes).sum::<u64>());
        let fits = count < if probes { 1 } else { config.max_inflight_messages };
        ensure!(WINDOW, fits, "{}, although {count} appends were in flight", observed());
        ensure!(
            WINDOW_BYTES,
            inflight_bytes < config.max_inflight_bytes,
            "{}, although {inflight_bytes} bytes were in flight",
            observed()
        );
        link.inflight.push((msg::end_of(message), bytes));
        Ok(())
    }
}

fn is_append_or_snapshot(message: &Message) -> bool {
    matches!(message.msg_type(), MsgAppend | MsgSnapshot)
}

fn replicates_to(id: PeerId, sent: &[Message]) -> bool {
    sent.iter().any(|message| message.to == id && is_append_or_snapshot(message))
}
