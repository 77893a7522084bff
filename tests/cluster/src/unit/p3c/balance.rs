//! Which region moves where, and when none does.

use std::collections::BTreeMap;

use harness::rng::Dice;
use proto::eraftpb::ConfChangeType;
use scheduler::operator::{Instruction, Operator, Progress};
use scheduler::placement::Options;

use super::town::{MIB, Town, Trouble, region};
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::call;

const EVEN: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a region moves from the store that bears most to the one that bears least",
    "the fullest store stays the fullest, and its disk is the first to have no room",
);

/// The fullest and the emptiest are not the first or the last, and others are too full as well.
pub fn from_the_fullest_to_the_emptiest() -> Check {
    let table = [
        (vec![([1, 2], 30), ([1, 2], 30), ([1, 3], 30), ([1, 3], 10)], 4, (1, 4)),
        (vec![([3, 1], 30), ([3, 1], 30), ([3, 4], 30), ([3, 5], 10), ([5, 4], 20)], 5, (3, 2)),
        (vec![([2, 4], 20), ([2, 5], 20), ([4, 5], 20), ([5, 2], 30), ([5, 1], 20), ([3, 1], 5)], 5, (5, 3)),
    ];
    for (regions, stores, (fullest, emptiest)) in table {
        let mut town = Town::new(stores);
        for (peers, mib) in regions {
            town = town.with(&peers, mib);
        }
        let found = town.next_move();
        let right = found.is_some_and(|(_, from, to)| (from, to) == (fullest, emptiest));
        ensure!(
            EVEN,
            right,
            "store {fullest} bears most, {emptiest} least; the move (region, from, to) is {found:?}"
        );
    }
    Ok(())
}

const BYTES: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "what a store bears is the data of its regions, and not their number",
    "one store has ten large regions, another one ten that are nearly empty, and both are taken for equal",
);

/// Many small regions against few large ones.
pub fn data_counts_and_not_regions() -> Check {
    let mut town = Town::new(3).with(&[1, 2], 60).with(&[1, 2], 60).with(&[1, 2], 60);
    for _ in 0..6 {
        town = town.with(&[3], 2);
    }
    let found = town.next_move();
    let right = matches!(found, Some((_, 1 | 2, 3)));
    ensure!(BYTES, right, "3 bears 12 MiB in six regions, the others 180 in three; the move is {found:?}");
    let mut town = Town::new(5).with(&[1, 2], 90).with(&[1, 2], 90);
    for _ in 0..14 {
        town = town.with(&[3, 4], 10);
    }
    let found = town.next_move();
    let right = matches!(found, Some((1 | 2, 1 | 2, 5)));
    ensure!(
        BYTES,
        right,
        "1 and 2 bear 180 MiB in two regions, 3 and 4 bear 140 in 14; the move is {found:?}"
    );
    Ok(())
}

const HELPS: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a region moves only if its new store bears no more than the old one even afterwards",
    "the next look at the balance would send it back, and so on for ever: each time with all of its data",
);

/// Differences on both sides of the limit.
pub fn nothing_moves_to_and_fro() -> Check {
    for (own, moves) in [(0, true), (30, true), (31, false), (60, false)] {
        let mut town = Town::new(3).with(&[1, 2], 30).with(&[1, 2], 30).with(&[1, 2], 30);
        if own > 0 {
            town = town.with(&[3], own);
        }
        let found = town.next_move();
        let what = format!("stores 1 and 2 bear 90 MiB each, in regions of 30, and 3 bears {own}");
        ensure!(HELPS, found.is_some() == moves, "{what}; the move is {found:?}");
    }
    let found = Town::new(3).with(&[1, 2], 30).next_move();
    ensure!(HELPS, found.is_none(), "a single region of 30 MiB is to move to an empty store: {found:?}");
    let found = Town::new(3).with(&[1, 2], 0).next_move();
    ensure!(HELPS, found.is_none(), "a single region without data is to move to an empty store: {found:?}");
    Ok(())
}

const ONE_PEER: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a region never gets two peers on one store",
    "one disk that fails would take two replicas with it",
);

/// The emptiest store has a peer of everything that could move.
pub fn no_second_peer_on_a_store() -> Check {
    let mut town = Town::new(3).with(&[1, 2], 20).with(&[1, 2], 20).with(&[1, 3], 1).with(&[1, 3], 1);
    for _ in 0..10 {
        let Some(found) = town.next_move() else { return Ok(()) };
        let is_there = town.known(found.0).is_some_and(|info| info.has_peer_on(found.2));
        ensure!(ONE_PEER, !is_there, "region {} has a peer on store {} already", found.0, found.2);
        town.carry_out(found);
    }
    Ok(())
}

const ABLE: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "no region comes to a store that is to leave, was silent for a while, does not keep up, or has no room",
    "the region would lose a replica with that store, or the store would get more of what it cannot bear",
);

/// The emptiest store cannot take anything; then there is another one.
pub fn stores_in_trouble_get_nothing() -> Check {
    for trouble in [Trouble::Leaves, Trouble::Silent, Trouble::Busy, Trouble::Full] {
        let town = |stores| Town::new(stores).with(&[1, 2], 30).with(&[1, 2], 30).with(&[1, 2], 30);
        let found = town(3).in_trouble(3, trouble).next_move();
        ensure!(ABLE, found.is_none(), "{trouble:?}: store 3 is to get a region: {found:?}");
        let found = town(4).in_trouble(3, trouble).next_move();
        let right = matches!(found, Some((_, _, 4)));
        ensure!(ABLE, right, "{trouble:?}: 3 cannot take anything, and 4 can; the move is {found:?}");
    }
    for (mut town, what) in [
        (Town::new(3), "all stores are empty"),
        (Town::new(1).in_trouble(1, Trouble::Leaves), "no store is up"),
    ] {
        story::note(what.to_owned());
        let found = town.next_move();
        ensure!(ABLE, found.is_none(), "{what}, and this is to move: {found:?}");
    }
    Ok(())
}

const NEXT: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "if no region of the fullest store can move, those of the next one are tried",
    "one store with a region that is too large to move would keep all others from being even",
);

/// The fullest stores have one region, larger than all else; and then regions of which only one can go.
pub fn the_next_store_is_tried() -> Check {
    let mut town = Town::new(5).with(&[1, 2], 500);
    for _ in 0..10 {
        town = town.with(&[3, 4], 20);
    }
    let found = town.next_move();
    let right = matches!(found, Some((2.., 3 | 4, 5)));
    ensure!(
        NEXT,
        right,
        "1 and 2 have a region of 500 MiB, which would only come back; 3 and 4 have ten of 20; 5 has nothing; the move is {found:?}"
    );
    let mut town = Town::new(3).with(&[3], 900);
    for mib in [100, 100, 100, 100, 100, 20, 100, 100, 100, 100, 100] {
        town = town.with(&[1, 2], mib);
    }
    let found = town.next_move();
    let right = matches!(found, Some((7, 1 | 2, 3)));
    ensure!(
        NEXT,
        right,
        "1 and 2 bear 120 MiB more than 3: only region 7, which has 20, does not come back; the move is {found:?}"
    );
    Ok(())
}

const PLANNED: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "what is under way counts as if it were done, and a region that moves is left alone",
    "everything would move at once to the store that is empty at this moment",
);

/// All moves that are begun before any of them is done.
pub fn moves_under_way_count() -> Check {
    // Twelve peers on four stores are three each; of many, only some move at a time.
    let most = Options::default().moves_max;
    check_moves(Town::new(4), 6, 3, |_| [1, 2])?;
    // With a third one, store 3 would bear more than those that the regions come from.
    check_moves(Town::new(3), 4, 2, |_| [1, 2])?;
    check_moves(Town::new(4), 60, most, |_| [1, 2])?;
    check_moves(Town::new(4).limited(2), 60, 2, |_| [1, 2])?;
    // Nearly all is on one store; then nearly all stores are full.
    check_moves(Town::new(9), 60, most, |n| [1, 2 + n % 8])?;
    check_moves(Town::new(9), 160, most, |n| [1 + n % 8, 1 + (n + 1) % 8])
}

/// So many regions, each on two stores: no store takes part in more moves than `most` at a time.
fn check_moves(mut town: Town, regions: u64, most: usize, homes: fn(u64) -> [u64; 2]) -> Check {
    for n in 0..regions {
        town = town.with(&homes(n), 10);
    }
    let mut placement = std::mem::take(&mut town.placement);
    let planned = call(|| {
        let mut last_id = 5_000;
        placement.balance(town.view(), &mut || {
            last_id += 1;
            last_id
        });
        for operator in placement.operators() {
            story::note(format!("region {}: {}", operator.region_id, operator.describe()));
        }
        Vec::from_iter(placement.operators().flat_map(Operator::moves))
    });
    let mut moves = BTreeMap::<u64, usize>::new();
    planned.into_iter().for_each(|(id, _)| *moves.entry(id).or_default() += 1);
    let what = format!("{regions} regions are on stores such as {:?}, and others have less", homes(0));
    ensure!(PLANNED, !moves.is_empty(), "{what}, and nothing moves");
    let is_fine = moves.values().all(|count| *count <= most);
    ensure!(
        PLANNED,
        is_fine,
        "{what}; at the same time, so many regions come to each store, or leave it: {moves:?}"
    );
    Ok(())
}

const SAFE: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "the new peer comes, and has its data, before the old one goes",
    "for as long as the data takes, the region would have a replica less than it should",
);

/// What the leader is told first, and that there is time for the rest.
pub fn the_new_peer_comes_first() -> Check {
    let mut town = Town::new(3).with(&[1, 2], 30).with(&[1, 2], 30);
    let Some(mut operator) = town.propose() else {
        return Err(SAFE.broken("stores 1 and 2 have everything, 3 nothing, and nothing moves".to_owned()));
    };
    let info = town.known(operator.call(|operator| operator.region_id)).unwrap_or_default();
    let first = operator.call_mut(|operator| operator.advance(&info, &|_| true));
    story::note(format!("the plan is: {}", operator.call(Operator::describe)));
    let adds = matches!(
        first,
        Progress::Next(Instruction::ChangePeer(ConfChangeType::AddLearnerNode | ConfChangeType::AddNode, peer))
            if peer.store_id == 3 && info.region.peers.iter().all(|known| known.id != peer.id)
    );
    ensure!(SAFE, adds, "the leader is told first: {first:?}");
    let has_new_id =
        matches!(first, Progress::Next(Instruction::ChangePeer(_, peer)) if town.has_given_id(peer.id));
    ensure!(SAFE, has_new_id, "the new peer has no id of its own: {first:?}");
    ensure!(
        SAFE,
        operator.call(|operator| operator.is_in_time(town.view())),
        "the plan was made just now, and its time is over: it began at {} ms",
        operator.call(|operator| operator.began_ms)
    );
    Ok(())
}

const SICK: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a region moves only if it is well: it has a leader, all of its peers, and they have their data and are heard",
    "one peer more, or less, may be the one that a majority needs",
);

/// All regions of the full stores are unwell, each in its way.
pub fn regions_in_trouble_stay() -> Check {
    let mut town = Town::new(3);
    for (number, change) in [
        (1, "no leader"),
        (2, "a peer waits for its data"),
        (3, "a peer is silent"),
        (4, "a peer is missing"),
    ] {
        let mut info = region(number, &[1, 2], 30);
        match number {
            1 => info.leader = None,
            2 => info.pending = vec![info.region.peers[1].id],
            3 => info.down = vec![info.region.peers[1].id],
            _ => info.region.peers.truncate(1),
        }
        story::note(format!(
            "region {number} has {} MiB on the stores 1 and 2, and is not well: {change}",
            info.bytes / MIB
        ));
        town.learns(info);
    }
    let found = town.next_move();
    ensure!(SICK, found.is_none(), "no region is well, and this is to move: {found:?}");
    Ok(())
}

const RESTS: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "moves come to an end, and then no store bears much more than another",
    "a cluster that moves data for ever has no time for its clients",
);

/// Random regions on the first stores, until nothing moves any more.
pub fn the_balance_comes_to_rest() -> Check {
    let mut dice = Dice::new(0x3c, 2);
    for _ in 0..12 {
        let stores = dice.range(3, 6);
        let mut town = Town::new(stores);
        let (mut most, count) = (0, dice.range(10, 40));
        for _ in 0..count {
            let mib = dice.range(1, 30);
            most = most.max(mib);
            town = town.with(&[1, 2], mib);
        }
        let mut moves = 0;
        while let Some(found) = town.next_move() {
            town.carry_out(found);
            moves += 1;
            ensure!(
                RESTS,
                moves <= 4 * count,
                "{count} regions on {stores} stores, and after {moves} moves it goes on"
            );
        }
        let bears = |id: u64| call(|| town.view().load(id).weight) / MIB;
        let all: Vec<u64> = (1..=stores).map(bears).collect();
        let (fullest, emptiest) =
            (all.iter().copied().max().unwrap_or(0), all.iter().copied().min().unwrap_or(0));
        ensure!(
            RESTS,
            fullest - emptiest <= 2 * most,
            "nothing moves any more, and the stores bear {all:?} MiB, in regions of up to {most}"
        );
    }
    Ok(())
}
