//! Tests that a scenario can be graded: the grader's second process must reach the same result from the recorded
//! outputs of the code under test.

use cluster_tests::added::scenarios::*;
use harness::evidence;
use harness::simulation::{Played, Simulation, Wrong};
use raft_tests::added::Scenario;
use raft_tests::added::scenarios::{group, raw_node_group};
use verdict::Layers;

fn play(body: fn()) -> Played {
    let test = Scenario::new("2aa::added::test", body);
    test.play(&test.draw_plan(7), Layers::ALL, false)
}

fn assert_replays(body: fn()) {
    evidence::write();
    let recorded = play(body);
    evidence::read(evidence::written());
    let replayed = play(body);
    assert!(
        recorded.result.is_ok() && replayed.result.is_ok(),
        "{:?}, {:?}",
        recorded.result,
        replayed.result
    );
    assert_eq!(recorded.hash, replayed.hash);
}

#[test]
fn every_step_of_a_group_is_replayed() {
    assert_replays(|| {
        group(3, |group| group.campaign(2));
        raw_node_group(3, |group| {
            let (leader, command) = (group.leader(), group.commit());
            assert!(group.has_applied(leader, command) && group.log(leader).contains(&command.id));
            group.drop_messages(|packet| packet.is(MessageType::MsgAppend));
            group.propose(leader);
            group.heal();
            group.compact_log(leader);
            let added = group.add_peer();
            group.transfer_leader(added);
            group.remove_peer(leader);
            group.cut_power(added);
            group.restart(added);
        });
    });
}

#[test]
fn every_step_of_a_cluster_is_replayed() {
    assert_replays(|| {
        cluster_with_spares(3, 1, |cluster| {
            cluster.put("a", "1");
            cluster.partition(&[3]);
            cluster.delete("b");
            cluster.compact_log("a");
            cluster.heal();
            cluster.split("m");
            cluster.add_peer("a", 4);
            cluster.run_until(|cluster| cluster.value_on(4, "a").is_some());
            cluster.transfer_leader("a", 4);
            cluster.remove_peer("a", 1);
            let get = cluster.send_get(4, "a");
            assert_eq!(cluster.response(get), Response::Value(Some("1".into())));
            cluster.crash(2);
            assert!(cluster.value_on(2, "a").is_some() && cluster.peer_on(2, "a").is_none());
            assert_eq!(cluster.scan("", ""), ["a=1"]);
        });
    });
}

#[test]
fn a_later_scenario_does_not_hide_a_failure() {
    let failed = play(|| (1..=2).for_each(|size| group(size, |_| assert_eq!(size, 2))));
    assert!(matches!(failed.result, Err(Wrong::Broken(_))));
    let failed_afterwards = play(|| {
        group(1, |_| {});
        panic!("an assertion after the scenario");
    });
    assert!(matches!(failed_afterwards.result, Err(Wrong::Panicked(..))));
}
