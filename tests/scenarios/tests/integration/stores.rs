//! Scenarios for parts 2b, 2c and 3b. `planted.rs` names a bug that each of them catches.

use scenarios::*;

#[test]
fn a_minority_acknowledges_no_write() {
    scenarios::cluster(5, |cluster| {
        cluster.put("k", "first");
        let old = cluster.leader("k");
        cluster.partition(&[old, cluster.others(old)[0]]);
        let lost = cluster.send_put(old, "k", "lost");
        cluster.put("k", "second");
        cluster.heal();
        assert_ne!(cluster.response(lost), Response::Done);
        cluster.run_until(|cluster| cluster.value_on(old, "k").as_deref() == Some("second"));
    });
}

#[test]
fn a_deposed_leader_serves_no_stale_read() {
    scenarios::cluster(3, |cluster| {
        cluster.put("k", "old");
        let old = cluster.leader("k");
        cluster.partition(&[old]);
        let read = cluster.send_get(old, "k");
        cluster.put("k", "new");
        cluster.heal();
        assert_eq!(cluster.response(read), Response::Failed);
        assert_eq!(cluster.get("k").as_deref(), Some("new"));
    });
}

#[test]
fn writes_survive_a_power_loss_of_all_stores() {
    scenarios::cluster(3, |cluster| {
        cluster.put("a", "1");
        cluster.put("b", "2");
        cluster.delete("a");
        (1..=3).for_each(|store| cluster.cut_power(store));
        (1..=3).for_each(|store| cluster.restart(store));
        assert_eq!(cluster.scan("", ""), ["b=2"]);
    });
}

#[test]
fn a_snapshot_replaces_the_data_of_a_lagging_store() {
    scenarios::cluster(3, |cluster| {
        cluster.put("old", "1");
        cluster.run_until(|cluster| cluster.value_on(3, "old").as_deref() == Some("1"));
        cluster.crash(3);
        cluster.delete("old");
        cluster.put("new", "2");
        cluster.compact_log("new");
        cluster.restart(3);
        cluster.run_until(|cluster| cluster.value_on(3, "new").as_deref() == Some("2"));
        cluster.restart(3);
        assert_eq!(cluster.value_on(3, "old"), None);
    });
}

#[test]
fn a_lost_snapshot_is_sent_again() {
    scenarios::cluster(3, |cluster| {
        cluster.partition(&[3]);
        cluster.put("k", "v");
        cluster.compact_log("k");
        cluster.run_for(50);
        cluster.heal();
        cluster.drop_messages(|packet| packet.is(MessageType::MsgSnapshot));
        cluster.run_for(500);
        assert_eq!(cluster.value_on(3, "k"), None);
        cluster.heal();
        cluster.run_until(|cluster| cluster.value_on(3, "k").as_deref() == Some("v"));
    });
}

#[test]
fn every_store_can_take_the_leadership() {
    scenarios::cluster(3, |cluster| {
        for store in 1..=3 {
            cluster.transfer_leader("k", store);
            let put = cluster.send_put(store, "k", &store.to_string());
            assert_eq!(cluster.response(put), Response::Done);
        }
        assert_eq!(cluster.get("k").as_deref(), Some("3"));
    });
}

#[test]
fn a_region_moves_to_other_stores() {
    scenarios::cluster_with_spares(3, 2, |cluster| {
        cluster.put("k", "v");
        for (from, to) in [(1, 4), (2, 5)] {
            cluster.add_peer("k", to);
            cluster.run_until(|cluster| cluster.value_on(to, "k").as_deref() == Some("v"));
            cluster.remove_peer("k", from);
            cluster.run_until(|cluster| cluster.peer_on(from, "k").is_none());
            cluster.run_until(|cluster| cluster.value_on(from, "k").is_none());
        }
        cluster.crash(3);
        assert_eq!(cluster.get("k").as_deref(), Some("v"));
    });
}

#[test]
fn a_partitioned_store_learns_of_a_split() {
    scenarios::cluster(3, |cluster| {
        cluster.put("a", "1");
        cluster.partition(&[3]);
        cluster.split("m");
        cluster.put("z", "2");
        cluster.heal();
        cluster.run_until(|cluster| cluster.value_on(3, "z").as_deref() == Some("2"));
        (1..=3).for_each(|store| cluster.restart(store));
        assert_eq!(cluster.region("a").end_key, "m");
        assert_eq!(cluster.scan("", ""), ["a=1", "z=2"]);
    });
}
