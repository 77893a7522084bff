//! Tests of log replication with learners, check-quorum, reads and lazy commit. With lazy commit, a leader
//! sends no separate message to announce a commit.

use proto::eraftpb::MessageType::{MsgAppend, MsgHeartbeat, MsgReadIndexResp};
use raft::Role;

use crate::unit::fixture::{ELECTION, HEARTBEAT, Mode, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::{Check, Convention, Promise, advise, ensure, msg, situations};

/// > Every `election_ticks`, a leader becomes a follower unless a majority of the voters, including itself,
/// > has responded since the previous check.
///
/// > Any response to an append or a heartbeat counts, even a rejection, and even from a follower that waits
/// > for a snapshot.
const RESPONSES_KEEP_LEADER: Promise = Promise::new(
    "thesis §6.2, 2a-extensions.md#check-quorum",
    "any response shows that a follower is alive: with check-quorum, a leader stays leader while a majority \
     responds",
    "healthy leaders would step down again and again",
);

/// The test lets one of two followers respond, either only to heartbeats or only to appends.
pub fn any_answer_keeps_a_leader() -> Check {
    for responded_kind in [MsgHeartbeat, MsgAppend] {
        let mut peer = Setup::bare(1, 3).mode(Mode::CheckQuorum).start()?;
        peer.win_election()?;
        let mut models = [ModelFollower::new(2, &[])];
        peer.exchange_with(&mut models)?;
        for tick in 1..=4 * ELECTION {
            peer.propose("a")?;
            peer.tick(1)?;
            for message in
                peer.take_messages_of_type(responded_kind).into_iter().filter(|message| message.to == 2)
            {
                if let Some(response) = models[0].answer(&message)? {
                    peer.receive(response)?;
                }
            }
            let is_leader = peer.role() == Role::Leader;
            let kind = responded_kind.as_str_name();
            ensure!(
                RESPONSES_KEEP_LEADER,
                is_leader,
                "for {tick} ticks, follower 2 has responded to each {kind}, and to nothing else; state now: \
                 {}",
                peer.describe()
            );
        }
    }
    rejections_count_for_check_quorum()?;
    situations::responses_keep_a_leader()
}

/// Tests that with check-quorum, rejections of appends count as signs of life, so that the leader stays
/// leader. The test drops the first append, so that a follower responds only with rejections.
fn rejections_count_for_check_quorum() -> Check {
    let mut peer = Setup::bare(1, 3).mode(Mode::CheckQuorum).leader()?;
    let term = peer.term();
    peer.receive(msg::append_ok(2, 1, term, 1))?;
    for tick in 1..=4 * ELECTION {
        peer.propose("a")?;
        peer.tick(1)?;
        let last = peer.status().last.index;
        peer.receive(msg::append_reject(2, 1, term, last - 1, msg::at(1, term)))?;
        let is_leader = peer.role() == Role::Leader;
        ensure!(
            RESPONSES_KEEP_LEADER,
            is_leader,
            "for {tick} ticks, follower 2 has rejected appends, and responded to nothing else; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > The leader notes its commit index as the read index, and immediately sends heartbeats with a new
/// > `context`.
///
/// > Once a majority of the voters, including the leader, has repeated it, that read and all earlier ones are
/// > confirmed.
///
/// > The leader responds to a forwarded read with one `MsgReadIndexResp`, which has the same entry and the
/// > read index in `index`.
const READS: Promise = Promise::new(
    "thesis §6.4, 2a-extensions.md#read-index",
    "for a read request, a leader sends a round of heartbeats with a new context, and responds once a \
     majority has echoed that context",
    "a store could not serve reads, or would serve stale ones",
);

/// The test lets a follower request a read index on behalf of its client.
pub fn read_is_confirmed_by_heartbeats() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
    peer.exchange_with(&mut models)?;
    for context in ["first", "second"] {
        peer.propose("a")?;
        peer.exchange_with(&mut models)?;
        let commit = peer.commit();
        models[0].heard.clear();
        peer.receive(msg::read_index(2, 1, 1, context))?;
        peer.exchange_with(&mut models)?;
        let responses = msg::of_kind(&models[0].heard, MsgReadIndexResp);
        let is_confirmed = responses.len() == 1
            && responses.iter().all(|response| {
                response.index == commit
                    && response.entries.first().is_some_and(|entry| entry.data == context)
            });
        let received_text = msg::describe_all(&models[0].heard);
        ensure!(
            READS,
            is_confirmed,
            "the commit index is {commit}, follower 2 requested a read, and all heartbeats got responses; \
             the leader sent it {received_text}; the indexes and contexts of the responses are {:?}",
            Vec::from_iter(
                responses.iter().map(|sent| (sent.index, sent.entries.first().map(|entry| &entry.data)))
            )
        );
    }
    no_read_before_the_first_commit()
}

/// > A peer drops the request if it knows no leader, or is a leader that has not committed an entry of its
/// > own term.
const FIRST_COMMIT: Promise = Promise::new(
    "thesis §6.4, 2a-extensions.md#read-index",
    "a leader confirms no read at its commit index until it has committed an entry of its own term",
    "the previous leader may have committed more, so the read could miss an acknowledged write",
);

/// Requests a read from a new leader whose heartbeats get responses, and whose appends are lost. The leader
/// may also keep the request, or respond with the index of its own first entry.
fn no_read_before_the_first_commit() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1, 1]).hard(1, 0, 1).leader()?;
    let mut model = ModelFollower::new(2, &[1, 1]);
    peer.receive(msg::read_index(2, 1, 2, "a read"))?;
    peer.tick(HEARTBEAT)?;
    let mut sent = peer.take_messages();
    for heartbeat in msg::of_kind(&sent, MsgHeartbeat).into_iter().filter(|heartbeat| heartbeat.to == 2) {
        model.answer(heartbeat)?.into_iter().try_for_each(|response| peer.receive(response))?;
    }
    sent.extend(peer.take_messages());
    for response in msg::of_kind(&sent, MsgReadIndexResp) {
        ensure!(
            FIRST_COMMIT,
            response.index >= 2,
            "the leader of term 2 has inherited 2 entries, and has not committed its own entry 3, but \
             confirmed a read at index {}",
            response.index
        );
    }
    Ok(())
}

/// > Followers learn the commit index from the leader's appends and heartbeats, without waiting for another
/// > proposal.
const LAZY_COMMIT: Promise = Promise::new(
    "2a-replication.md#commit",
    "with `lazy_commit`, the leader commits as usual, and the next append or heartbeat carries the commit index",
    "followers would apply the last write only when a client writes again",
);
/// > A leader with the option `lazy_commit` sends no extra message just to announce a commit index
const NO_EXTRA_MESSAGE: Convention = Convention::new(
    "conventions.md#replication",
    "a leader with `lazy_commit` sends no message only to announce a commit index",
    "a store could not save these messages, which are up to half of all that it sends",
);

/// Tests that with `Config::lazy_commit`, a leader announces a new commit index only in its next append or
/// heartbeat, and sends no extra message for it. The test commits a proposal through one follower's
/// acknowledgement, then lets heartbeat intervals pass.
pub fn lazy_commit_needs_no_messages() -> Check {
    let mut setup = Setup::bare(1, 3).log(&[1]);
    setup.config.lazy_commit = true;
    let mut peer = setup.start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[1]), ModelFollower::new(3, &[1])];
    peer.exchange_for(1, &mut models)?;
    peer.propose("a")?;
    for message in peer.take_messages_of_type(MsgAppend).into_iter().filter(|message| message.to == 2) {
        if let Some(response) = models[0].answer(&message)? {
            peer.receive(response)?;
        }
    }
    ensure!(
        LAZY_COMMIT,
        peer.commit() == 3,
        "leader 1 and follower 2 have entry 3; state now: {}",
        peer.describe()
    );
    let sent = peer.take_messages();
    let has_empty_append =
        sent.iter().any(|message| msg::is(message, MsgAppend) && message.entries.is_empty());
    advise!(
        NO_EXTRA_MESSAGE,
        !has_empty_append,
        "entry 3 was committed, and nothing else happened, but the leader sent {}",
        msg::describe_all(&sent)
    );
    peer.exchange_for(2, &mut models)?;
    let all_know_commit = models.iter().all(|model| model.commit == 3);
    ensure!(
        LAZY_COMMIT,
        all_know_commit,
        "entry 3 is committed and two heartbeat intervals have passed; followers 2 and 3 have commit \
         indexes {:?}",
        models.map(|model| model.commit)
    );
    Ok(())
}

/// > Learners receive the log and the commit index, but do not count.
///
/// > If a follower that may lack entries responds to a heartbeat, the leader sends it an append, even while
/// > it waits in the Probe state or its window is full.
const LEARNERS: Promise = Promise::new(
    "thesis §4.2.1, 2a-replication.md#commit, 2a-replication.md#flow-control",
    "a learner receives the log and the commit index like any member, but does not count towards a majority",
    "a learner would never catch up enough to become a voter, or entries would be committed without a \
     majority of the voters",
);

/// The test replicates to learner 4 in a group of three voters. At first only the learner responds.
pub fn learner_gets_the_log_and_commits_nothing() -> Check {
    let mut peer = Setup::bare(1, 3).learners(&[4]).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(4, &[])];
    peer.exchange_with(&mut models)?;
    for data in ["a", "b"] {
        peer.propose(data)?;
        peer.exchange_with(&mut models)?;
    }
    let follower_log = msg::describe_entries(models[0].entries());
    let logs_match = models[0].entries() == peer.disk_entries();
    ensure!(
        LEARNERS,
        logs_match,
        "the leader has its empty entry and 2 proposals; before any tick, the learner 4 holds \
         {follower_log}; {}",
        msg::compare_entries(&peer.disk_entries(), models[0].entries())
    );
    ensure!(
        LEARNERS,
        peer.commit() == 0,
        "only leader 1 and the learner 4 have all 3 entries; state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(2, 1, 1, 3))?;
    ensure!(
        LEARNERS,
        peer.commit() == 3,
        "now voter 2 also has the 3 entries; state now: {}",
        peer.describe()
    );
    peer.exchange_for(2, &mut models)?;
    let commit = models[0].commit;
    ensure!(
        LEARNERS,
        commit == 3,
        "index 3 is committed and two heartbeat intervals have passed; learner 4 has commit index {commit}"
    );
    peer.propose("c")?;
    peer.take_messages();
    peer.exchange_for(4, &mut models)?;
    let follower_log = msg::describe_entries(models[0].entries());
    let logs_match = models[0].entries() == peer.disk_entries();
    ensure!(
        LEARNERS,
        logs_match,
        "the append of entry 4 was lost; 4 heartbeat intervals later, the learner 4 holds {follower_log}; {}",
        msg::compare_entries(&peer.disk_entries(), models[0].entries())
    );
    situations::responses_of_a_learner()
}
