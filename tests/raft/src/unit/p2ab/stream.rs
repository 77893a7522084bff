//! The stream of appends to followers that keep up.

use proto::eraftpb::MessageType::MsgAppend;
use raft::ProgressState;

use crate::unit::fixture::{Peer, Setup};
use crate::unit::mate::Mate;
use crate::unit::{Check, Promise, ensure, msg};

/// The leader of term 1, and its followers, who hold its empty entry.
fn leader(setup: Setup) -> Check<(Peer, Vec<Mate>)> {
    let mut peer = setup.start()?;
    peer.wins()?;
    let mut mates: Vec<Mate> = peer.others().into_iter().map(|id| Mate::new(id, &[])).collect();
    peer.serves(&mut mates)?;
    Ok((peer, mates))
}

const CLOSED: Promise = Promise::new(
    "§5.3",
    "a refusal that is news is answered at once by what is missing, also if more appends are on their way",
    "one lost append, and its follower lags until the next heartbeat",
);

/// The first of three appends is lost; the follower refuses the others. No tick passes, and the other follower is silent.
pub fn gap_in_the_stream_is_closed_at_once() -> Check {
    let (mut peer, mut mates) = leader(Setup::bare(1, 3))?;
    for number in 1..=3 {
        peer.proposes(&format!("p{number}"))?;
    }
    let sent = peer.sends_kind(MsgAppend);
    let mut refused = false;
    for append in sent.iter().filter(|append| append.to == 2).skip(1) {
        if let Some(answer) = mates[0].answer(append)? {
            refused |= answer.reject;
            peer.hears(answer)?;
        }
    }
    peer.serves(&mut mates[..1])?;
    // Who sends one append at a time hears no refusal: there it takes a heartbeat.
    let (held, same) = (mates[0].entries().len(), mates[0].entries() == peer.disk_entries());
    ensure!(
        CLOSED,
        same || !refused,
        "the first of 3 appends was lost, 2 refused the others; without any tick, it holds {held} of 4 entries"
    );
    Ok(())
}

const NO_PLACE: Promise = Promise::new(
    "handout",
    "an append without entries takes no place among those that may be on their way",
    "news of commits would hold up the entries behind them",
);

/// Commits are told and not answered; then something is proposed. One append with entries may be on its way.
pub fn empty_appends_take_no_place() -> Check {
    let mut setup = Setup::bare(1, 3);
    setup.config.max_inflight_messages = 1;
    let (mut peer, _) = leader(setup)?;
    peer.proposes("a")?;
    for follower in [2, 3] {
        peer.hears(msg::append_ok(follower, 1, 1, 2))?;
    }
    let told = peer.sends_kind(MsgAppend);
    let states = [2, 3].map(|follower| peer.progress(follower).map(|progress| progress.state));
    peer.proposes("b")?;
    let sent = peer.sends_kind(MsgAppend);
    for (follower, state) in [2, 3].into_iter().zip(states) {
        let gets = sent.iter().any(|append| append.to == follower && !append.entries.is_empty());
        // Who probes waits for the answer to any append.
        ensure!(
            NO_PLACE,
            gets || !matches!(state, Some(ProgressState::Replicate)),
            "{follower} has answered for all entries, after which it was sent {}; then \"b\" was proposed, and sent: {}",
            msg::describe_all(&told),
            msg::describe_all(&sent)
        );
    }
    Ok(())
}

const NO_NEWS: Promise = Promise::new(
    "handout",
    "an answer that commits nothing is no news for other followers",
    "every answer would cost a message to everybody, and those would be answered, too",
);

/// Two of four followers hold an entry, which commits it; then the others say that they do, too.
pub fn answer_that_commits_nothing_is_no_news() -> Check {
    let (mut peer, _) = leader(Setup::bare(1, 5))?;
    peer.proposes("a")?;
    for follower in [2, 3] {
        peer.hears(msg::append_ok(follower, 1, 1, 2))?;
    }
    ensure!(NO_NEWS, peer.commit() == 2, "three of five hold 2; {}", peer.describe());
    peer.sends();
    for follower in [4, 5] {
        peer.hears(msg::append_ok(follower, 1, 1, 2))?;
        let mut sent = peer.sends_kind(MsgAppend);
        sent.retain(|append| append.to != follower);
        ensure!(
            NO_NEWS,
            sent.is_empty(),
            "2 was committed already when {follower} answered for it; to others it sent {}",
            msg::describe_all(&sent)
        );
    }
    late_answer_to_a_probe_is_no_news()
}

/// The first answer of a follower in this term comes when its entry is committed already.
fn late_answer_to_a_probe_is_no_news() -> Check {
    let mut peer = Setup::bare(1, 3).leader()?;
    peer.hears(msg::append_ok(3, 1, 1, 1))?;
    peer.sends();
    peer.hears(msg::append_ok(2, 1, 1, 1))?;
    let sent = peer.sends_kind(MsgAppend);
    let right = sent.iter().all(|append| append.to == 2);
    ensure!(
        NO_NEWS,
        right,
        "1 was committed already when 2 answered for it; it sent {}",
        msg::describe_all(&sent)
    );
    Ok(())
}

const TOLD: Promise = Promise::new(
    "§5.3",
    "an append tells how far the leader has committed",
    "under load, followers would apply an entry a heartbeat later, or never",
);

/// Each proposal is committed before the next one.
pub fn appends_tell_the_commit() -> Check {
    let (mut peer, mut mates) = leader(Setup::bare(1, 3))?;
    for index in 2..=4 {
        let (commit, data) = (peer.commit(), format!("p{index}"));
        peer.proposes(&data)?;
        peer.serves(&mut mates)?;
        for mate in &mates {
            let holds = |entries: &[proto::eraftpb::Entry]| entries.iter().any(|entry| entry.data == data);
            let append = mate.heard.iter().find(|message| holds(&message.entries));
            let told = append.map(|append| append.commit);
            ensure!(
                TOLD,
                told.is_some_and(|told| (commit..index).contains(&told)),
                "{commit} was committed when {index} was proposed; the append to {} said {told:?}",
                mate.id
            );
        }
    }
    Ok(())
}
