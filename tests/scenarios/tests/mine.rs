//! Your own tests, which are never graded. `docs/src/writing-tests.md` explains how to write them.
//!
//! Run them with `cargo test --profile quick -p scenarios`.

use scenarios::*;

/// Needs part 2aa.
#[test]
fn the_majority_elects_a_new_leader() {
    scenarios::group(3, |group| {
        let old = group.leader();
        group.partition(&[old]);
        let new = group.leader();
        assert!(group.status(new).term > group.status(old).term);
        group.heal();
        group.run_until(|group| group.status(old).role == Role::Follower);
    });
}

/// Needs part 2ab.
#[test]
fn lost_appends_are_sent_again() {
    scenarios::group(3, |group| {
        let leader = group.leader();
        let follower = group.others(leader)[0];
        group.drop_messages(move |packet| packet.to == follower && packet.is(MessageType::MsgAppend));
        let command = group.commit();
        group.run_for(50);
        assert!(!group.has_applied(follower, command));
        group.heal();
        group.run_until(|group| group.has_applied(follower, command));
    });
}

/// Needs part 2b.
#[cfg(feature = "cluster")]
#[test]
fn a_deposed_leader_catches_up() {
    scenarios::cluster(3, |cluster| {
        cluster.put("k", "old");
        let deposed = cluster.leader("k");
        cluster.partition(&[deposed]);
        cluster.put("k", "new");
        assert_ne!(cluster.value_on(deposed, "k").as_deref(), Some("new"));
        cluster.heal();
        cluster.run_until(|cluster| cluster.value_on(deposed, "k").as_deref() == Some("new"));
    });
}

/// Needs part 3b.
#[cfg(feature = "cluster")]
#[test]
fn a_scan_crosses_regions() {
    scenarios::cluster(3, |cluster| {
        cluster.put("a", "1");
        cluster.put("z", "2");
        cluster.split("m");
        assert_ne!(cluster.region("a").id, cluster.region("z").id);
        assert_eq!(cluster.scan("", ""), ["a=1", "z=2"]);
    });
}
