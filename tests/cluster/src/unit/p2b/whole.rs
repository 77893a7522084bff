//! A store as it is run: with the default way of reading, with more than one region, and under load.

use std::collections::BTreeMap;

use kv::config::ReadMode;
use kv::engine::Cf;
use kv::raftstore::context::{Commands as _, StoreEvent};
use kv::raftstore::system::Job;
use raft::Role;
use raft_tests::unit::msg;

use super::by_quorum::{self, BY_INDEX};
use crate::unit::fixture::ask::{Answer, Ask};
use crate::unit::fixture::power::{Db, Deed, Tail};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, ME, REGION, THREE, TWO, apply_state, command, command_to, data, get, put, put_entry, region,
    region_beside, snap, text,
};
use crate::unit::{Check, Promise, ensure};

/// Reads that a quorum's word makes safe; then the same at a leader that was deposed meanwhile.
pub fn confirmed_reads_are_served() -> Check {
    let mut setup = Setup::new(3);
    setup.config.read_mode = ReadMode::Index;
    let mut store = setup.serving()?;
    for n in 1..=3 {
        let value = n.to_string();
        let write = store.is_asked(command(&[put("a", &value)]));
        store.replicates()?;
        ensure!(BY_INDEX, write.succeeded(), "put {n} heard {}", write.describe());
        let reads = [store.is_asked(command(&[get("a")])), store.is_asked(command(&[snap()]))];
        store.runs()?;
        let silent = reads.iter().all(|read| read.answer().is_none());
        ensure!(BY_INDEX, silent, "no follower has answered since the reads came; they heard something");
        store.replicates()?;
        let found = reads[0].response().and_then(|response| response.responses.into_iter().next());
        let found = found.and_then(|response| response.get).map(|get| get.value);
        ensure!(
            BY_INDEX,
            found.as_ref().is_some_and(|found| *found == value),
            "a is {value}, and all followers have answered; the read heard {}",
            reads[0].describe()
        );
        let view = matches!(reads[1].answer(), Some(Answer::Said(result, _)) if result.snapshot.is_some());
        ensure!(BY_INDEX, view, "all followers have answered; a Snap heard {}", reads[1].describe());
    }
    // The second read comes while a quorum is asked for the first. One follower answers, and nothing else happens.
    let reads = [1, 2].map(|_| {
        let read = store.is_asked(command(&[get("a")]));
        store.runs().map(|()| read)
    });
    store.replicates_to(&[TWO])?;
    for (n, read) in (1..).zip(reads) {
        let read = read?;
        ensure!(
            BY_INDEX,
            read.succeeded(),
            "two of three have answered all; read {n} of 2 heard {}",
            read.describe()
        );
    }
    let (term, base) = (store.term(), store.last_index());
    let read = store.is_asked(command(&[get("a")]));
    store.runs()?;
    store.is_sent(term + 1, (base, term), &[put_entry(base + 1, term + 1, "a", "new")], base + 1);
    store.runs()?;
    let refused = read.response().is_some() && !read.succeeded();
    ensure!(
        BY_INDEX,
        refused,
        "another peer leads since the read came; the client heard {}",
        read.describe()
    );
    by_quorum::reads_are_confirmed_in_turn()?;
    by_quorum::reads_wait_for_what_is_committed()?;
    by_quorum::lease_is_shared()?;
    by_quorum::lease_is_not_shared_in_a_split()
}

const ROLE: Promise = Promise::new(
    "2b-store.md#ready",
    "whoever asks this store for a region hears at once who leads it, as soon as a Ready has told",
    "clients wait for a leader that has long been replaced, and writes queue up where they can never succeed",
);

/// A follower, a leader, a follower of somebody else.
pub fn new_leaders_are_known() -> Check {
    let mut store = Setup::new(3).follower()?;
    let leads = |store: &Store| -> Option<u64> {
        let known = store.call(|store| store.local_reader().writable_region(REGION, region(3).region_epoch));
        match known {
            Ok(Some(_)) => Some(ME),
            Ok(None) => None,
            Err(kv::raftstore::Error::NotLeader { leader, .. }) => Some(leader.map_or(0, |peer| peer.id)),
            Err(_) => None,
        }
    };
    let told = leads(&store);
    ensure!(ROLE, told == Some(TWO), "peer {TWO} leads; the store knows of {told:?}");
    store.wins()?;
    store.replicates()?;
    let told = leads(&store);
    ensure!(ROLE, told == Some(ME), "its own peer {ME} leads; the store knows of {told:?}");
    store.hears(msg::heartbeat(THREE, ME, store.term() + 1, INIT));
    store.runs()?;
    let told = leads(&store);
    ensure!(ROLE, told == Some(THREE), "peer {THREE} has taken over; the store knows of {told:?}");
    let term = store.term();
    let changed = |term, role, leader_id| StoreEvent::RoleChanged {
        region_id: REGION,
        peer_id: ME,
        term,
        role,
        leader_id,
    };
    let events = store.events();
    for event in [changed(term - 1, Role::Leader, ME), changed(term, Role::Follower, THREE)] {
        ensure!(ROLE, events.contains(&event), "{event:?} was not told; told were {events:?}");
    }
    leaders_look_after_their_regions()
}

const JOBS: Promise = Promise::new(
    "2b-store.md#ready",
    "a new leader begins with its periodic jobs: it looks how large its region is, and, if that is configured, whether all replicas \
     hold the same",
    "regions grow without an end, and nobody notices that a replica is wrong",
);

/// Some ticks, with and without comparing replicas. Who is alone leads without having been seen as a candidate.
fn leaders_look_after_their_regions() -> Check {
    for (peers, every, compares) in [(3, 0, false), (3, 1, true), (1, 1, true)] {
        let mut setup = Setup::new(peers);
        setup.config.split_check_ticks = 2;
        setup.config.consistency_check_ticks = every;
        let mut store = setup.serving()?;
        store.is_asked(command(&[put("a", &"v".repeat(1_000))]));
        store.replicates()?;
        let last = store.last_index();
        for _ in 0..6 {
            store.ticks(1)?;
            store.replicates()?;
        }
        let grown = store.last_index() > last;
        ensure!(
            JOBS,
            grown == compares,
            "replicas are compared every {every} ticks (0: never), 6 ticks passed; the log ended at {last}, and ends at {}",
            store.last_index()
        );
        store.is_asked(command(&[put("b", "1")]));
        store.replicates()?;
        let bytes = store.status().map_or(0, |status| status.approximate_bytes);
        ensure!(JOBS, bytes >= 1_000, "a leader holds 1000 bytes, and has had time to look; it says {bytes}");
    }
    Ok(())
}

const APART: Promise = Promise::new(
    "2b-store.md#apply",
    "regions of one store share its rounds and its databases, and nothing else: what becomes of a command of one changes nothing \
     for another",
    "with a second region, writes that were acknowledged vanish, or come back after a restart",
);

/// Commands for two regions in the same rounds, some of them refused; then a power cut, with every combination of what is kept.
pub fn regions_share_a_store() -> Check {
    let mut setup = Setup::new(1);
    setup.region.end_key = text("m");
    setup.beside = Some(region_beside());
    let mut store = setup.serving()?;
    let beside = region_beside();
    let mut good: Vec<Ask> = Vec::new();
    for n in 1..=4 {
        let value = n.to_string();
        good.push(store.is_asked(command(&[put("a", &value), put(&format!("a{n}"), "v")])));
        let wrong = [
            store.is_asked(command(&[put("a", "wrong"), put("x", "wrong")])),
            store.is_asked(command_to(&beside, &[put("x", "wrong"), put("a", "wrong")])),
        ];
        good.push(store.is_asked(command_to(&beside, &[put("x", &value), put(&format!("x{n}"), "v")])));
        store.runs()?;
        for (what, ask) in [("m", &wrong[0]), ("beside", &wrong[1])] {
            let refused = ask.response().is_some() && !ask.succeeded();
            ensure!(
                APART,
                refused,
                "a key of the other region was put ({what}); the client heard {}",
                ask.describe()
            );
        }
    }
    for ask in &good {
        ensure!(APART, ask.succeeded(), "a put of its own region heard {}", ask.describe());
    }
    let expected: BTreeMap<String, String> = (1..=4)
        .flat_map(|n| [(format!("a{n}"), "v".to_owned()), (format!("x{n}"), "v".to_owned())])
        .chain(["a", "x"].map(|key| (key.to_owned(), "4".to_owned())))
        .collect();
    let found = data(&store.data(), Cf::Default);
    ensure!(APART, found == expected, "both regions put their keys four times; the data is {found:?}");
    for kv in Tail::ALL {
        let mut reborn = store.reborn(Tail::Lost, kv)?;
        reborn.wins()?;
        reborn.ticks(30)?;
        let found = data(&reborn.data(), Cf::Default);
        ensure!(APART, found == expected, "after a power cut (kvdb's tail {kv:?}) the data is {found:?}");
    }
    Ok(())
}

const MAJORITY: Promise = Promise::new(
    "2b-store.md#propose",
    "a majority that is connected serves its clients, however far one follower has fallen behind",
    "the failure of one store, which replication is there for, stops all of them",
);

/// Peer 103 hears nothing, while the other follower answers everything.
pub fn majority_serves_while_a_follower_is_away() -> Check {
    let mut store = Setup::new(3).serving()?;
    for n in 1..=300 {
        let request = if n % 10 == 0 { get("k") } else { put("k", &n.to_string()) };
        let ask = store.is_asked(command(&[request]));
        store.replicates_to(&[TWO])?;
        ensure!(
            MAJORITY,
            ask.succeeded(),
            "two of three peers are well, the third lacks {n} entries; the client heard {}",
            ask.describe()
        );
    }
    Ok(())
}

const GOES_ON: Promise = Promise::new(
    "2b-store.md#ready",
    "what is committed is applied and answered without waiting for a tick, however much comes at once",
    "Raft hands out only so much that it has not heard to be applied: a burst of writes stands still until something else happens",
);

/// More at once than Raft hands out before it hears what is applied, and no tick.
pub fn a_burst_is_applied_at_once() -> Check {
    let mut setup = Setup::new(1);
    setup.config.raft_unapplied_bytes_max = 2 << 20;
    let mut store = setup.serving()?;
    let value = "v".repeat(400 << 10);
    let asks: Vec<Ask> = (0..12).map(|n| store.is_asked(command(&[put(&n.to_string(), &value)]))).collect();
    store.runs()?;
    for (n, ask) in (1..).zip(&asks) {
        ensure!(
            GOES_ON,
            ask.succeeded(),
            "12 puts of 400 KiB came at once, 2 MiB may be handed out and not reported; put {n} heard {}",
            ask.describe()
        );
    }
    let asks: Vec<Ask> = (0..1_500).map(|n| store.is_asked(command(&[put(&n.to_string(), "1")]))).collect();
    store.runs()?;
    let late = asks.iter().find(|ask| !ask.succeeded());
    ensure!(
        GOES_ON,
        late.is_none(),
        "1500 short puts came at once; one of them heard {}",
        late.map_or(String::new(), Ask::describe)
    );
    // Raft hands the short one out alone, which is too little to be reported: only the peer knows that there is more.
    store.ticks(1)?;
    let [_, long] = [1, 3 << 20].map(|bytes| store.is_asked(command(&[put("k", &"v".repeat(bytes))])));
    store.runs()?;
    ensure!(GOES_ON, long.succeeded(), "a short put came with one of 3 MiB, which heard {}", long.describe());
    Ok(())
}

const TURNS: Promise = Promise::new(
    "2b-store.md#write",
    "what a command writes is counted (`count_written`): a region that has written its share of a round leaves the rest for the next",
    "one region with much to write keeps all others of its store waiting",
);

/// Four commits wait at the apply side, each with more than a round's share.
pub fn a_region_takes_turns() -> Check {
    let mut setup = Setup::new(3);
    setup.config.apply_round_bytes_max = 1_000;
    let mut store = setup.follower()?;
    let value = "v".repeat(2_000);
    let entries: Vec<_> = (6..=9).map(|index| put_entry(index, 6, &format!("k{index}"), &value)).collect();
    store.is_sent(6, (INIT, 5), &entries, INIT);
    store.runs()?;
    for commit in 6..=9 {
        store.hears(msg::heartbeat(TWO, ME, 6, commit));
        store.runs_but(|job| matches!(job, Job::Apply(_)))?;
    }
    store.apply_round();
    let applied = apply_state(&store.data()).applied_index;
    ensure!(
        TURNS,
        (6..9).contains(&applied),
        "four commits of 2000 bytes wait, a round's share is 1000 bytes; one round has applied up to {applied}"
    );
    store.runs()?;
    let applied = apply_state(&store.data()).applied_index;
    ensure!(TURNS, applied == 9, "then it has all the time it wants, and has applied up to {applied}");
    Ok(())
}

const PROPORTION: Promise = Promise::new(
    "2b-store.md#costs",
    "work is in proportion: for each entry, a store writes and syncs a few times, and sends each message once",
    "a store that does everything twice has half of the throughput, and nobody can say why",
);

/// What a store did for some entries, and what is far too much.
fn check_proportion(store: &Store, entries: usize, sent: usize, who: &str) -> Check {
    let mut done: BTreeMap<&str, usize> = BTreeMap::new();
    for deed in store.disks.power.deeds() {
        let what = match deed {
            Deed::Wrote(Db::Raft, batch) => {
                *done.entry("bytes in raftdb").or_default() += batch.bytes();
                "writes of raftdb"
            }
            Deed::Wrote(Db::Kv, _) => "writes of kvdb",
            Deed::Synced(Db::Raft) => "syncs of raftdb",
            Deed::Synced(Db::Kv) => "syncs of kvdb",
        };
        *done.entry(what).or_default() += 1;
    }
    done.insert("messages", sent);
    // Several times what it takes.
    let most = [
        ("bytes in raftdb", 1_000),
        ("writes of raftdb", 6),
        ("writes of kvdb", 4),
        ("syncs of raftdb", 6),
        ("syncs of kvdb", 2),
        ("messages", 20),
    ];
    for (what, most) in most {
        let count = done.get(what).copied().unwrap_or(0);
        ensure!(
            PROPORTION,
            count <= most * entries,
            "a {who} did {done:?} for {entries} entries: {count} {what}"
        );
    }
    Ok(())
}

/// Entries one by one, at a leader and at a follower.
pub fn work_is_in_proportion() -> Check {
    const ENTRIES: usize = 60;
    let mut leader = Setup::new(3).serving()?;
    leader.disks.power.forget();
    let mut sent = 0;
    for n in 0..ENTRIES {
        leader.is_asked(command(&[put("k", &n.to_string())]));
        sent += leader.replicates()?;
    }
    check_proportion(&leader, ENTRIES, sent, "leader")?;
    let mut follower = Setup::new(3).follower()?;
    follower.disks.power.forget();
    let mut sent = 0;
    for index in 6..6 + ENTRIES as u64 {
        let prev = (index - 1, if index == 6 { 5 } else { 6 });
        follower.is_sent(6, prev, &[put_entry(index, 6, "k", &index.to_string())], index - 1);
        follower.runs()?;
        sent += follower.sends().len();
    }
    // One answer for each append; the rest is for cores that say more than they have to.
    ensure!(
        PROPORTION,
        2 * sent < 3 * ENTRIES,
        "{ENTRIES} appends came, and the follower sent {sent} messages"
    );
    check_proportion(&follower, ENTRIES, sent, "follower")
}
