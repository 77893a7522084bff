//! Tests which configurations `Config::validate` and `RawNode::new` reject.

use proto::eraftpb::{Entry, HardState};
use raft::{Config, Error, MemStorage, RawNode, ReadMode};

fn validation_error(change: impl Fn(&mut Config)) -> String {
    let mut config = Config::new(1);
    change(&mut config);
    match (config.validate(), RawNode::new(&config, MemStorage::new(&[1]))) {
        (Err(Error::InvalidConfig(reason)), Err(Error::InvalidConfig(start_reason))) => {
            assert_eq!(reason, start_reason, "starting refuses for the same reason");
            reason
        }
        other => panic!("accepted: {other:?}"),
    }
}

#[test]
fn default_config_is_valid() {
    assert_eq!(Config::new(7).validate(), Ok(()));
}

#[test]
fn each_validation_error_names_its_field() {
    assert!(validation_error(|config| config.id = 0).contains("id"));
    assert!(validation_error(|config| config.heartbeat_ticks = 0).contains("heartbeat_ticks"));
    assert!(validation_error(|config| config.election_ticks = 2).contains("election_ticks"));
    assert!(validation_error(|config| config.election_ticks = 1).contains("election_ticks"));
    assert!(
        validation_error(|config| config.election_ticks = u32::MAX).contains("election_ticks"),
        "twice is no number"
    );
    assert!(validation_error(|config| config.max_inflight_messages = 0).contains("max_inflight_messages"));
    assert!(validation_error(|config| config.max_inflight_bytes = 0).contains("max_inflight_bytes"));
    assert!(validation_error(|config| config.max_unapplied_bytes = 0).contains("max_unapplied_bytes"));
    assert!(validation_error(|config| config.read_mode = ReadMode::Lease).contains("check_quorum"));
    assert!(
        validation_error(|config| config.pre_vote = true).contains("check_quorum"),
        "pre-vote alone keeps a dead leader"
    );
    let enable_lease = |config: &mut Config, election, heartbeat| {
        (config.check_quorum, config.read_mode) = (true, ReadMode::Lease);
        (config.election_ticks, config.heartbeat_ticks) = (election, heartbeat);
    };
    assert!(
        validation_error(|config| enable_lease(config, 3, 1)).contains("Lease"),
        "1 tick of lease, over before the next heartbeat"
    );
    assert!(validation_error(|config| enable_lease(config, 10, 8)).contains("Lease"));
}

/// Checks that a leader's lease ends before any voter may vote again. A voter waits for at least
/// `election_ticks - 1` of its own ticks, and its clock may run 10% faster than the leader's.
#[test]
fn lease_ends_before_any_voter_may_vote_again() {
    for election_ticks in 1..200 {
        let config = Config { election_ticks, ..Config::new(1) };
        let lease_in_fast_ticks = u64::from(config.lease_ticks()) * 10;
        assert!(lease_in_fast_ticks <= u64::from(election_ticks - 1) * 9, "{election_ticks}");
    }
    assert_eq!(Config::new(1).lease_ticks(), 8);
}

#[test]
fn lease_reads_with_check_quorum_are_valid() {
    let config = Config { check_quorum: true, read_mode: ReadMode::Lease, ..Config::new(1) };
    assert_eq!(config.validate(), Ok(()));
}

/// Checks that a peer does not start with an applied index above its commit index. Only committed entries are
/// applied, so such a state machine must belong to another peer.
#[test]
fn applied_index_beyond_the_commit_index_is_rejected() {
    let mut disk = MemStorage::new(&[1]);
    disk.append(&[Entry { index: 1, term: 1, ..Entry::default() }]);
    disk.set_hard_state(HardState { term: 1, vote: 1, commit: 1 });
    let start = |applied| RawNode::new(&Config { applied, ..Config::new(1) }, disk.clone());
    assert!(start(1).is_ok());
    assert!(matches!(start(2), Err(Error::InvalidConfig(reason)) if reason.contains("applied index 2")));
}

/// Checks that a starting peer returns only the committed entries after `Config::applied` for applying.
#[test]
fn applied_entries_are_not_returned_again_after_a_restart() {
    let mut disk = MemStorage::new(&[1]);
    let entries: Vec<Entry> = (1..=4).map(|index| Entry { index, term: 1, ..Entry::default() }).collect();
    disk.append(&entries);
    disk.set_hard_state(HardState { term: 1, vote: 1, commit: 4 });
    for applied in 0..=4 {
        let config = Config { applied, ..Config::new(1) };
        let mut node = RawNode::new(&config, disk.clone()).expect("a good configuration");
        assert_eq!(node.ready().committed_entries, entries[applied as usize..]);
    }
}
