//! Tests the limits on the total size of uncommitted entries and of unapplied entries.

use bytes::Bytes;
use proto::eraftpb::{Entry, HardState, Message, MessageType};
use raft::{Config, Error, MemStorage, RawNode};

use crate::unit::{leader, message_from, process_ready};

/// Returns a leader that allows at most 30 bytes of uncommitted entries.
fn leader_with_small_limit() -> RawNode<MemStorage> {
    leader(&Config { max_uncommitted_bytes: 30, ..Config::new(1) }, &[1, 2, 3])
}

fn accept(node: &mut RawNode<MemStorage>, index: u64) {
    node.step(Message { index, ..message_from(MessageType::MsgAppendResponse, 2) }).expect("no failure");
}

fn data(bytes: usize) -> Bytes {
    Bytes::from(vec![7; bytes])
}

#[test]
fn proposals_over_the_uncommitted_limit_are_rejected_until_entries_commit() {
    let mut node = leader_with_small_limit();
    for _ in 0..3 {
        assert_eq!(node.propose(data(10)), Ok(()));
    }
    let last = node.last_index();
    assert_eq!(node.propose(data(1)), Err(Error::TooMuchUncommitted(30)));
    assert_eq!(node.propose_conf_change(&Default::default()), Err(Error::TooMuchUncommitted(30)));
    assert_eq!(node.last_index(), last, "nothing was appended");
    accept(&mut node, last - 1);
    assert_eq!(node.propose(data(21)), Err(Error::TooMuchUncommitted(10)));
    assert_eq!(node.propose(data(20)), Ok(()), "20 are committed");
}

/// Checks that a proposal of any size is accepted while no other entry is uncommitted.
#[test]
fn proposal_of_any_size_is_accepted_when_nothing_is_uncommitted() {
    let mut node = leader_with_small_limit();
    assert_eq!(node.propose(data(1000)), Ok(()));
    assert_eq!(node.propose(data(1)), Err(Error::TooMuchUncommitted(1000)));
    let last = node.last_index();
    accept(&mut node, last);
    assert_eq!(node.propose(data(1000)), Ok(()));
}

/// Checks that an entry without data counts as one byte towards the limit on uncommitted bytes, because it
/// takes memory too.
#[test]
fn empty_proposals_count_towards_the_uncommitted_limit() {
    let mut node = leader_with_small_limit();
    let accepted = (0..100).take_while(|_| node.propose(Bytes::new()).is_ok()).count();
    assert_eq!(accepted, 30);
}

#[test]
fn follower_drops_a_proposal_before_checking_the_uncommitted_limit() {
    let config = Config { max_uncommitted_bytes: 0, ..Config::new(1) };
    let mut node = RawNode::new(&config, MemStorage::new(&[1, 2])).expect("a good configuration");
    assert_eq!(node.propose("x"), Err(Error::ProposalDropped));
}

/// Checks that the uncommitted entries of earlier leaders count towards a new leader's limit on uncommitted
/// bytes. Its own empty entry does not count, because no client proposed it.
#[test]
fn inherited_entries_count_towards_a_new_leaders_uncommitted_limit() {
    let start = |bytes: usize| {
        let mut disk = MemStorage::new(&[1, 2, 3]);
        disk.append(&[1, 2, 3].map(|index| Entry { index, term: 1, data: data(bytes), ..Entry::default() }));
        disk.set_hard_state(HardState { term: 1, vote: 0, commit: 1 });
        let config = Config { max_uncommitted_bytes: 30, ..Config::new(1) };
        let mut node = RawNode::new(&config, disk).expect("a good configuration");
        node.campaign().expect("nothing is refused");
        node.step(Message { term: 2, ..message_from(MessageType::MsgRequestVoteResponse, 2) })
            .expect("no failure");
        assert!(node.is_leader());
        process_ready(&mut node);
        node
    };
    let mut node = start(10);
    assert_eq!(node.propose(data(11)), Err(Error::TooMuchUncommitted(20)), "two of three are not committed");
    assert_eq!(node.propose(data(10)), Ok(()));
    node.step(Message { term: 2, index: 4, ..message_from(MessageType::MsgAppendResponse, 2) })
        .expect("no failure");
    assert_eq!(node.propose(data(20)), Ok(()), "all that was taken over is committed");

    let mut node = start(0);
    assert_eq!(node.propose(data(1000)), Ok(()), "there are empty entries only");
}

#[test]
fn all_proposals_are_accepted_without_an_uncommitted_limit() {
    let mut node = leader(&Config { max_uncommitted_bytes: u64::MAX, ..Config::new(1) }, &[1, 2, 3]);
    for _ in 0..10_000 {
        assert_eq!(node.propose(data(100_000)), Ok(()));
    }
}

/// Returns the leader of a one-member group, with ten committed but unapplied entries of 10 bytes each.
/// `max_unapplied_bytes` becomes the leader's configured limit on the size of unapplied entries.
fn leader_with_apply_backlog(max_unapplied_bytes: u64) -> RawNode<MemStorage> {
    let mut node = leader(&Config { max_unapplied_bytes, ..Config::new(1) }, &[1]);
    for _ in 0..10 {
        node.propose(data(10)).expect("it leads");
    }
    node
}

/// Takes a `Ready` and persists its entries, without applying any. Returns the index of the last committed
/// entry in that `Ready`, if it has one.
fn take(node: &mut RawNode<MemStorage>) -> Option<u64> {
    let ready = node.ready();
    node.storage_mut().append(&ready.entries);
    let last = ready.committed_entries.last().map(|entry| entry.index);
    node.advance(ready);
    last
}

#[test]
fn ready_withholds_committed_entries_at_the_unapplied_limit() {
    let mut node = leader_with_apply_backlog(25);
    assert_eq!(take(&mut node), Some(3), "20 bytes; the next entry does not fit");
    assert_eq!(node.unapplied_bytes(), 20);
    assert_eq!(take(&mut node), Some(4), "there is room for some, so one goes");
    assert_eq!(node.unapplied_bytes(), 30);
    assert!(!node.has_ready(), "or the caller would turn in circles");
    assert_eq!(take(&mut node), None);
    node.advance_apply(2);
    assert!(node.has_ready());
    assert_eq!(take(&mut node), Some(5));
    node.advance_apply(5);
    assert_eq!(node.unapplied_bytes(), 0);
    assert_eq!(take(&mut node), Some(7));
}

/// Checks that a `Ready` returns a committed entry of any size if all earlier entries are applied.
#[test]
fn ready_returns_one_entry_even_above_the_unapplied_limit() {
    let mut node = leader_with_apply_backlog(1);
    for index in 2..=11 {
        assert_eq!(take(&mut node), Some(index));
        assert_eq!(take(&mut node), None);
        node.advance_apply(index);
    }
    assert_eq!(take(&mut node), None);
    assert!(!node.has_ready());
}
