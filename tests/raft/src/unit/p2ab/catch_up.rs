//! How a leader brings followers up to date.

use proto::eraftpb::MessageType::{MsgAppend, MsgSnapshot};
use raft::{Index, Term};

use crate::unit::fixture::{Setup, allow_panic};
use crate::unit::model_follower::ModelFollower;
use crate::unit::msg::{at, describe_log, ids};
use crate::unit::{Check, Promise, ensure, msg, situations};

/// > After a rejection that is not stale, the leader moves `next` back no further than the hint requires, and
/// > retries immediately. Every follower in figure 7 of the paper then catches up without waiting for a tick.
const FIGURE_7: Promise = Promise::new(
    "§5.3, figure 7, 2a-replication.md#rejections",
    "whatever a follower's log looks like, the leader makes it equal to its own: it goes back to where the logs agree, and \
     sends what follows",
    "a follower that missed entries could never catch up",
);

/// The terms of the leader's entries in figure 7 of the Raft paper.
const FIGURE_7_LEADER: &[Term] = &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
const FIGURE_7_FOLLOWERS: [(&str, &[Term]); 8] = [
    ("a", &[1, 1, 1, 4, 4, 5, 5, 6, 6]),
    ("b", &[1, 1, 1, 4]),
    ("c", &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6]),
    ("d", &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7]),
    ("e", &[1, 1, 1, 4, 4, 4, 4]),
    ("f", &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3]),
    ("without entries", &[]),
    ("that shares nothing", &[2, 2, 3, 3]),
];

/// Tests that every follower in figure 7 of the Raft paper ends up with the leader's log. Each follower is
/// tested twice. In the first run, its rejections tell the leader where its log ends. In the second run, they
/// make the leader move back one entry at a time.
pub fn followers_of_figure_7_catch_up() -> Check {
    for (name, log) in FIGURE_7_FOLLOWERS {
        for model in [ModelFollower::new(2, log), ModelFollower::with_poor_hints(2, log)] {
            let mut peer = Setup::bare(1, 3).log(FIGURE_7_LEADER).hard(7, 0, 0).start()?;
            peer.win_election()?;
            let mut models = [model];
            peer.catch_up(&mut models)?;
            let (leader_log, follower_log) = (describe_log(&peer.log()), describe_log(&models[0].log()));
            let logs_match = models[0].entries() == peer.disk_entries();
            ensure!(
                FIGURE_7,
                logs_match,
                "follower {name} of figure 7 should have caught up, but the leader's log \
                 is {leader_log} and the follower's is {follower_log}; {}",
                msg::compare_entries(&peer.disk_entries(), models[0].entries())
            );
            ensure!(
                FIGURE_7,
                peer.commit() == 11,
                "follower {name} has the leader's whole log; state now: {}",
                peer.describe()
            );
        }
    }
    Ok(())
}

/// > After a rejection that is not stale, the leader moves `next` back no further than the hint requires, and
/// > retries immediately.
const RETRIES: Promise = Promise::new(
    "§5.3, 2a-replication.md#rejections",
    "after a rejection, the leader lowers the follower's next index and retries immediately",
    "catching up would take one heartbeat interval for each step back, or never end",
);

pub fn refused_append_is_tried_again_at_once() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1, 1, 1, 1, 1]).start()?;
    peer.win_election()?;
    // This prompts a leader that has not sent its first append yet.
    peer.receive(msg::heartbeat_ok(2, 1, 2))?;
    let mut last = Index::MAX;
    for round in 1..=3 {
        let sent = peer.take_messages_of_type(MsgAppend);
        let retry = sent.iter().rfind(|append| append.to == 2).map(|append| append.index);
        let sent_text = msg::describe_all(&sent);
        ensure!(
            RETRIES,
            retry.is_some_and(|index| index < last),
            "in round {round}, after follower 2 rejected an append, the leader sent it {sent_text}"
        );
        let Some(index) = retry.filter(|&index| index > 0) else { return Ok(()) };
        last = index;
        peer.receive(msg::append_reject(2, 1, 2, index, at(index - 1, 1)))?;
    }
    situations::owned_in_replication(situations::Responses::Once)
}

/// > After a rejection that is not stale, the leader moves `next` back no further than the hint requires, and
/// > retries immediately.
const HINT: Promise = Promise::new(
    "§5.3, 2a-replication.md#rejections",
    "a leader backs up no further than a rejection requires, and does not resend entries that the follower \
     is likely to have",
    "a follower that misses two entries could be sent the whole log, or a snapshot",
);

/// The test uses a follower that lacks the end of a long log and gives a good hint.
pub fn leader_goes_back_no_further_than_needed() -> Check {
    let log = [70; 60];
    let mut peer = Setup::bare(1, 3).log(&log).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &log[..50])];
    peer.catch_up(&mut models)?;
    ensure!(
        HINT,
        models[0].last() == at(61, 71),
        "the follower should have all 61 entries, but its log ends at index {}",
        models[0].last().index
    );
    let appends = msg::of_kind(&models[0].heard, MsgAppend);
    let lowest = appends.iter().map(|append| append.index).min().unwrap_or(0);
    ensure!(
        HINT,
        lowest >= 20,
        "the follower's rejection hinted that it has 50 of the 61 entries, but the leader backed up to an \
         append after index {lowest}"
    );
    situations::owned_in_replication(situations::Responses::Once)
}

/// > Lost appends and lost responses must never stall replication permanently. If a follower that may lack
/// > entries responds to a heartbeat, the leader sends it an append, even while it waits in the Probe state
/// > or its window is full.
const LOST_APPENDS_RESENT: Promise = Promise::new(
    "§5.3, 2a-replication.md#flow-control",
    "lost appends are resent within a few heartbeat intervals",
    "one lost message would leave a follower behind forever",
);

/// The test drops all appends for a while.
pub fn lost_appends_are_sent_again() -> Check {
    let log = [1; 9];
    let mut peer = Setup::bare(1, 3).log(&log).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &log), ModelFollower::new(3, &log)];
    peer.exchange_with(&mut models)?;
    for data in ["a", "b", "c"] {
        peer.propose(data)?;
        peer.take_messages();
    }
    peer.exchange_for(4, &mut models)?;
    for model in &models {
        let follower_log = describe_log(&model.log());
        let logs_match = model.entries() == peer.disk_entries();
        ensure!(
            LOST_APPENDS_RESENT,
            logs_match,
            "the appends of 3 proposals were lost; 4 heartbeat intervals later, follower {} holds \
             {follower_log}; {}",
            model.id,
            msg::compare_entries(&peer.disk_entries(), model.entries())
        );
    }
    ensure!(
        LOST_APPENDS_RESENT,
        peer.commit() == 13,
        "every peer holds 13 entries; state now: {}",
        peer.describe()
    );
    situations::owned_in_replication(situations::Responses::Once)
}

/// The test delivers all appends, but drops the responses for a while.
pub fn lost_answers_are_made_up_for() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
    for data in ["a", "b", "c"] {
        peer.propose(data)?;
        for message in peer.take_messages() {
            if let Some(model) = models.iter_mut().find(|model| model.id == message.to) {
                model.answer(&message)?;
            }
        }
    }
    peer.exchange_for(4, &mut models)?;
    let all_logs_match = models.iter().all(|model| model.entries() == peer.disk_entries());
    ensure!(
        LOST_APPENDS_RESENT,
        all_logs_match && peer.commit() == 4,
        "the append responses were lost for a while, and 4 heartbeat intervals have passed since; state \
         now: {}; {}",
        peer.describe(),
        ModelFollower::describe_all(&models)
    );
    Ok(())
}

/// > If the leader temporarily cannot read its log, it sends neither entries nor a snapshot, and retries
/// > later.
const UNREADABLE: Promise = Promise::new(
    "2a-replication.md#flow-control",
    "while its log is temporarily unreadable, a leader sends nothing from it; once it is readable, the \
     leader sends the entries within a few heartbeat intervals",
    "one failed read would hang the leader, or leave a follower behind forever",
);

/// The test makes the leader's disk temporarily unreadable while a follower lacks all entries. The leader may
/// also stop with a panic.
pub fn unreadable_log_is_sent_later() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1; 9]).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[])];
    // The first proposal makes the leader read the entries that it inherited.
    peer.propose("first")?;
    peer.core.storage_mut().unreadable = true;
    let result = allow_panic(|| {
        peer.exchange_for(2, &mut models)?;
        // The leader may accept or reject this proposal.
        peer.propose("a")?;
        peer.exchange_for(2, &mut models)
    });
    if result.transpose()?.is_none() {
        return unreadable_log_is_not_cut_off();
    }
    let sent = msg::of_kind(&models[0].heard, MsgSnapshot).len();
    ensure!(
        UNREADABLE,
        sent == 0,
        "the log was only temporarily unreadable, but follower 2 was sent {sent} snapshots"
    );
    peer.core.storage_mut().unreadable = false;
    peer.exchange_for(4, &mut models)?;
    let (follower_len, leader_len) = (models[0].entries().len(), peer.log().len());
    ensure!(
        UNREADABLE,
        models[0].entries() == peer.disk_entries(),
        "the log has been readable again for 4 heartbeat intervals; follower 2 has {follower_len} of \
         {leader_len} entries"
    );
    unreadable_log_is_not_cut_off()
}

/// > It deletes nothing else, even if it cannot read its log.
const UNREADABLE_ENTRIES_KEPT: Promise = Promise::new(
    "§5.3, 2a-replication.md#conflicts",
    "entries are removed only if they conflict: a temporarily unreadable entry must not be treated as \
     missing",
    "the later entries that the follower has acknowledged would be lost",
);

/// Tests that a disk read error does not make a follower truncate its log. The follower has four entries, and
/// receives entries 1 and 2 again while it cannot read their terms from disk. It may reject the append or
/// panic, but must not drop entries 3 and 4.
fn unreadable_log_is_not_cut_off() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1; 4]).start()?;
    peer.core.storage_mut().terms_unreadable = true;
    let result = peer.receive_allowing_panic(msg::append(2, 1, 1, at(0, 0), &[1, 1], 0));
    peer.core.storage_mut().terms_unreadable = false;
    if result {
        let last = peer.status().last;
        ensure!(
            UNREADABLE_ENTRIES_KEPT,
            last == at(4, 1),
            "the log had 4 entries, and entries 1 and 2 were resent while it was unreadable; now its last \
             entry is {last:?}"
        );
    }
    Ok(())
}

/// > If a follower that may lack entries responds to a heartbeat, the leader sends it an append, even while
/// > it waits in the Probe state or its window is full.
///
/// > If a message with a new commit index is lost, the next heartbeats, or the appends that their responses
/// > trigger, deliver it.
const REJOINS: Promise = Promise::new(
    "§5.3, 2a-replication.md#flow-control, 2a-replication.md#commit",
    "heartbeats alone are enough to make a follower catch up after it was unreachable",
    "the follower would lag until the next client write, and add no fault tolerance until then",
);

/// The test lets one follower miss all entries. The leader notices its return only through a heartbeat
/// response.
pub fn returning_follower_catches_up() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1, 1]).start()?;
    peer.win_election()?;
    let mut reachable = [ModelFollower::new(2, &[1, 1])];
    for number in 0..20 {
        peer.propose(&format!("p{number}"))?;
        peer.exchange_with(&mut reachable)?;
    }
    let mut models = [reachable[0].clone(), ModelFollower::new(3, &[1])];
    peer.exchange_for(4, &mut models)?;
    let follower_log = describe_log(&models[1].log());
    ensure!(
        REJOINS,
        models[1].entries() == peer.disk_entries(),
        "4 heartbeat intervals after its return, follower 3 holds {follower_log}; {}",
        msg::compare_entries(&peer.disk_entries(), models[1].entries())
    );
    ensure!(
        REJOINS,
        models[1].commit == 23,
        "all 23 entries should be committed; the commit index of follower 3 is {}, and the leader's is {}",
        models[1].commit,
        peer.commit()
    );
    ensure!(REJOINS, ids(&[1, 1]).iter().all(|id| peer.log().contains(id)), "the leader's log changed");
    situations::catch_up_in_other_groups()
}
