//! Tests of the cost of replication. They count sent entries and messages rather than time, so that the
//! result is the same on every machine. The limits are those in the course book. A correct leader stays at a
//! quarter of each limit, so a small difference never fails a test.

use std::collections::VecDeque;

use proto::eraftpb::MessageType::MsgPropose;
use proto::eraftpb::{Entry, Message};
use raft::Term;

use crate::unit::fixture::{HEARTBEAT, Peer, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::net::Net;
use crate::unit::{Check, Convention, Promise, advise, ensure, msg};

/// Maximum number of times that an entry may be sent to one follower, on average.
const COPIES_MAX: usize = 4;
/// Number of proposals per scenario.
const PROPOSALS: usize = 50;
/// Maximum number of messages that the test delivers between a leader and its follower. If they are still
/// exchanging messages after that, the test fails.
const DELIVERIES_MAX: usize = 20_000;

/// A leader, its follower 2, and the messages in flight between them, oldest first. Follower 3 never
/// responds.
struct LeaderAndFollower {
    leader: Peer,
    model: ModelFollower,
    in_flight: VecDeque<Message>,
    /// Entries sent to the follower, each copy counted.
    entries_sent: usize,
}

impl LeaderAndFollower {
    /// Returns a leader and its follower with many unacknowledged appends in flight. Brings the follower up
    /// to date, and then makes `PROPOSALS` proposals, `batch_size` per message. A failure is reported as a
    /// violation of the requirement `promise`.
    fn with_appends_in_flight(promise: Promise, batch_size: usize) -> Check<LeaderAndFollower> {
        let mut leader = Setup::bare(1, 3).start()?;
        leader.win_election()?;
        let mut line = LeaderAndFollower {
            leader,
            model: ModelFollower::new(2, &[]),
            in_flight: VecDeque::new(),
            entries_sent: 0,
        };
        line.deliver_all(promise)?;
        line.entries_sent = 0;
        for first in (0..PROPOSALS).step_by(batch_size) {
            let data = (first..first + batch_size).map(|number| format!("p{number}").into());
            let entries = data.map(|data| Entry { data, ..Entry::default() }).collect();
            line.leader.receive(Message { entries, ..msg::local(MsgPropose, 1) })?;
            line.collect_messages();
        }
        Ok(line)
    }

    /// Moves the messages that the leader has sent into the in-flight queue.
    fn collect_messages(&mut self) {
        for message in self.leader.take_messages().into_iter().filter(|message| message.to == self.model.id) {
            self.entries_sent += message.entries.len();
            self.in_flight.push_back(message);
        }
    }

    /// Delivers messages between the leader and its follower until none is left. If they never stop, fails
    /// with a violation of the requirement `promise`.
    fn deliver_all(&mut self, promise: Promise) -> Check {
        for _ in 0..DELIVERIES_MAX {
            self.collect_messages();
            let Some(message) = self.in_flight.pop_front() else { return Ok(()) };
            if message.to == self.model.id {
                self.in_flight.extend(self.model.answer(&message)?);
            } else {
                self.leader.receive(message)?;
            }
        }
        Err(promise.broken(format!(
            "a leader and its follower are still exchanging messages after {DELIVERIES_MAX} deliveries"
        )))
    }

    /// Checks that the follower has the leader's whole log, and was sent at most `COPIES_MAX` times as many
    /// entries as were proposed. A failure is reported as a violation of the requirement `promise`. `context`
    /// describes the test's situation, and begins the failure message.
    fn ensure_few_copies_sent(&self, promise: Promise, context: &str) -> Check {
        let LeaderAndFollower { leader, model, entries_sent: sent, .. } = self;
        let follower_len = model.entries().len();
        ensure!(
            promise,
            model.entries() == leader.disk_entries(),
            "{context}; the follower holds {follower_len} entries; {}",
            msg::compare_entries(&leader.disk_entries(), model.entries())
        );
        let is_within_limit = *sent <= COPIES_MAX * PROPOSALS;
        ensure!(
            promise,
            is_within_limit,
            "{context}; {sent} entries were sent to the follower for {PROPOSALS} proposals"
        );
        Ok(())
    }
}

/// > A follower should receive each entry about once, even if its responses are late or an append is lost.
/// > The limit is four copies on average.
const DELAYED_RESPONSES: Promise = Promise::new(
    "2a-replication.md#flow-control",
    "a follower whose responses are delayed is sent each entry about once, and at most four times on \
     average",
    "the busier the group, the more bandwidth would go to resent entries, which delays responses further",
);

/// The test delays all append responses until after the last proposal. A heartbeat response arrives before
/// them.
pub fn late_answers_cost_no_copies() -> Check {
    for batch_size in [1, 25] {
        let mut line = LeaderAndFollower::with_appends_in_flight(DELAYED_RESPONSES, batch_size)?;
        line.leader.receive(msg::heartbeat_ok(2, 1, 1))?;
        line.deliver_all(DELAYED_RESPONSES)?;
        line.ensure_few_copies_sent(
            DELAYED_RESPONSES,
            &format!("{batch_size} proposals arrived at once, and all responses were delayed"),
        )?;
    }
    Ok(())
}

/// > A follower should receive each entry about once, even if its responses are late or an append is lost.
/// > The limit is four copies on average.
const ONE_LOSS: Promise = Promise::new(
    "2a-replication.md#flow-control",
    "after one lost append, the entries that follow it are resent about once; each is sent at most four \
     times on average",
    "a slightly lossy network would be flooded with resent entries, and lose even more",
);

/// The test drops one of many in-flight appends, so that the follower rejects the later ones.
pub fn one_loss_costs_few_copies() -> Check {
    for lost in [0, 10, 40] {
        let mut line = LeaderAndFollower::with_appends_in_flight(ONE_LOSS, 1)?;
        line.in_flight.remove(lost.min(line.in_flight.len().saturating_sub(1)));
        line.deliver_all(ONE_LOSS)?;
        for _ in 0..4 * HEARTBEAT {
            line.leader.tick(1)?;
            line.deliver_all(ONE_LOSS)?;
        }
        line.ensure_few_copies_sent(ONE_LOSS, &format!("the in-flight append at position {lost} was lost"))?;
    }
    Ok(())
}

/// > A follower that lacks four entries should therefore be sent only a few, however long the log is.
const SMALL_GAP: Promise = Promise::new(
    "§5.3, 2a-replication.md#conflicts",
    "the cost of catching up depends on the entries that a follower lacks, not on the length of the log",
    "a follower that missed four entries would be sent thousands",
);

/// The test uses long logs that differ only in their last entries.
pub fn small_gap_costs_little() -> Check {
    const SHARED_PREFIX_LEN: usize = 300;
    let suffixes: [(&str, &[Term]); 4] = [
        ("none of them", &[]),
        ("two of them", &[3, 3]),
        ("none, but 4 conflicting ones", &[2; 4]),
        ("none, but 10 conflicting ones", &[2; 10]),
    ];
    for (name, end) in suffixes {
        let leader_log = [&[1; SHARED_PREFIX_LEN][..], &[3; 4]].concat();
        let follower_log = [&[1; SHARED_PREFIX_LEN][..], end].concat();
        let log =
            |id, terms: &[Term]| Setup::bare(id, 3).log(terms).hard(3, 0, SHARED_PREFIX_LEN as u64 - 10);
        let mut net = Net::start([log(1, &leader_log), log(2, &leader_log), log(3, &follower_log)])?;
        net.elect(1)?;
        net.run_heartbeats(1, 3)?;
        let logs_match = net.peer(3).disk_entries() == net.peer(1).disk_entries();
        ensure!(
            SMALL_GAP,
            logs_match,
            "of the leader's last 4 entries, follower 3 had {name}, and its log still differs from the \
             leader's; state now: {}; {}",
            net.describe(),
            msg::compare_entries(&net.peers[&1].disk_entries(), &net.peers[&3].disk_entries())
        );
        let sent = [2, 3].map(|follower| net.sent.entries.get(&follower).copied().unwrap_or(0));
        ensure!(
            SMALL_GAP,
            sent.iter().all(|sent| *sent <= 50),
            "the log has {} entries, and follower 2 had all of them. Of the last 4, follower 3 had {name}. \
             The numbers of entries sent to the two followers were {sent:?}",
            leader_log.len()
        );
    }
    Ok(())
}

/// > An idle group exchanges at most eight messages per follower and heartbeat interval
const IDLE_TRAFFIC: Convention = Convention::new(
    "conventions.md#replication",
    "an idle group exchanges at most eight messages per follower and heartbeat interval",
    "ten thousand idle groups on one machine would keep it busy",
);

/// The test counts the messages of an idle group whose followers are up to date.
pub fn calm_group_is_quiet() -> Check {
    let mut net = Net::bare(5)?;
    net.elect(1)?;
    for data in ["a", "b", "c"] {
        net.propose(1, data)?;
    }
    net.run_heartbeats(1, 2)?;
    let (before, intervals) = (net.sent.messages, 20);
    net.run_heartbeats(1, intervals)?;
    let sent = net.sent.messages - before;
    let is_within_limit = sent <= 4 * 8 * intervals as usize;
    advise!(
        IDLE_TRAFFIC,
        is_within_limit,
        "an idle group with four followers sent {sent} messages in {intervals} heartbeat intervals"
    );
    Ok(())
}
