//! Tests of region heartbeats that are late, duplicated, or sent by deposed leaders.

use harness::rng::Rng;
use proto::metapb::{Peer, Region, RegionEpoch};
use scheduler::regions::{RegionInfo, Regions};

use crate::unit::fixture::words::{describe_region, text};
use crate::unit::{Check, Convention, Fail, Promise, advise, ensure, story};
use crate::witness::{Tested, call};

/// Returns a region heartbeat from a leader in `term`. `epoch` is the version and the `conf_ver`.
fn region_heartbeat(id: u64, range: (&str, &str), epoch: (u64, u64), term: u64) -> RegionInfo {
    let peers = vec![Peer::voter(id * 10 + 1, 1), Peer::voter(id * 10 + 2, 2)];
    let region = Region {
        id,
        start_key: text(range.0),
        end_key: text(range.1),
        region_epoch: Some(RegionEpoch { version: epoch.0, conf_ver: epoch.1 }),
        peers,
    };
    RegionInfo { leader: region.peers.first().copied(), region, term, ..RegionInfo::default() }
}

/// > the scheduler accepts a region heartbeat only if it knows of nothing newer for any key in the region's
/// > range.
///
/// > A heartbeat is stale if accepting it would replace newer information, either about the same region or
/// > about any key in its range.
const ACCEPTS_NEWEST: Promise = Promise::new(
    "3c-scheduler.md#heartbeats, scheduler::regions::Regions::check_newest",
    "a region heartbeat is accepted unless the scheduler knows something newer about its region or its keys",
    "the scheduler would never learn where some keys are",
);

/// Passes the region heartbeat `info` to the scheduler's region table, and fails the test if it is rejected.
pub(super) fn accept_heartbeat(regions: &mut Tested<Regions>, info: &RegionInfo) {
    if let Some(reason) =
        regions.call_mut(|regions| regions.update(info.clone()).err().map(|reason| reason.to_string()))
    {
        ACCEPTS_NEWEST.broken(format!("{} is rejected: {reason}", describe_region(&info.region))).raise();
    }
}

/// Returns a region table that has accepted these heartbeats in order. Clears the event log first.
fn table_with(heartbeats: &[RegionInfo]) -> Tested<Regions> {
    story::forget();
    let mut regions = call(|| Tested::new(Regions::default()));
    for info in heartbeats {
        story::note(format!("the scheduler knows {}, term {}", describe_region(&info.region), info.term));
        accept_heartbeat(&mut regions, info);
    }
    regions
}

/// Checks that a scheduler that knows the heartbeats `known` accepts `info` exactly if `is_new` is set.
fn check_heartbeat(promise: &Promise, known: &[RegionInfo], info: &RegionInfo, is_new: bool) -> Check {
    let is_accepted = table_with(known).call(|regions| regions.check_newest(info).is_ok());
    let [expected, actual] =
        [is_new, is_accepted].map(|accepted| if accepted { "accepted" } else { "rejected" });
    ensure!(
        promise,
        is_accepted == is_new,
        "the heartbeat for {}, term {}, should be {expected}, but is {actual}",
        describe_region(&info.region),
        info.term
    );
    Ok(())
}

/// > A heartbeat is stale if its `version` or its `conf_ver` is lower than the known one.
///
/// > A repeated heartbeat is not stale.
const REJECTS_OLD_EPOCH: Promise = Promise::new(
    "3c-scheduler.md#heartbeats, scheduler::regions::Regions::check_newest",
    "a heartbeat is stale if either its version or its conf_ver is lower than the known one",
    "the scheduler would forget a split or a membership change, and send clients to the wrong store",
);

/// Tests that the scheduler rejects a region heartbeat with a lower version or `conf_ver` than it knows.
/// The epochs of one region never have a lower and a higher counter at once, so the test leaves that out.
pub fn old_epochs_are_refused() -> Check {
    let known = [region_heartbeat(1, ("a", "m"), (5, 5), 7)];
    for (epoch, is_new) in [((5, 5), true), ((6, 5), true), ((5, 6), true), ((4, 5), false), ((5, 4), false)]
    {
        for term in [9, 7] {
            check_heartbeat(
                &REJECTS_OLD_EPOCH,
                &known,
                &region_heartbeat(1, ("a", "m"), epoch, term),
                is_new,
            )?;
        }
    }

    Ok(())
}

/// > With an equal epoch, it is stale if its term is lower than the known term, because a leader with a
/// > higher term was elected later. A term of 0 means that the heartbeat reports no term, and is not
/// > compared.
const REJECTS_OLD_TERM: Promise = Promise::new(
    "3c-scheduler.md#heartbeats",
    "a heartbeat from a leader with a lower term than the known leader's is rejected",
    "a partitioned leader that does not know that it was deposed would be reported to all clients as the \
     leader",
);

pub fn deposed_leaders_are_refused() -> Check {
    let known = [region_heartbeat(1, ("a", "m"), (5, 5), 7)];
    for (term, is_new) in [(7, true), (8, true), (6, false), (0, true)] {
        check_heartbeat(&REJECTS_OLD_TERM, &known, &region_heartbeat(1, ("a", "m"), (5, 5), term), is_new)?;
    }
    Ok(())
}

/// > A heartbeat is stale if its range overlaps another known region whose `version` is higher.
///
/// > A range includes its start key and excludes its end key, so adjacent regions do not overlap. An empty
/// > end key means that the range has no upper bound.
const REJECTS_OVERLAP: Promise = Promise::new(
    "3c-scheduler.md#heartbeats",
    "a heartbeat is stale if its range overlaps another region with a higher version",
    "a key would be assigned to a region that has since split it off",
);

fn four_regions() -> [RegionInfo; 4] {
    [
        region_heartbeat(1, ("", "d"), (3, 1), 7),
        region_heartbeat(2, ("d", "m"), (6, 1), 7),
        region_heartbeat(3, ("m", "t"), (8, 1), 7),
        region_heartbeat(4, ("t", ""), (2, 1), 7),
    ]
}

/// Checks each case against a map of four regions. A case is a heartbeat, whether it is new, and the reason.
fn check_overlaps(promise: &Promise, cases: &[(RegionInfo, bool, &str)]) -> Check {
    let known = four_regions();
    cases.iter().try_for_each(|(info, is_new, reason)| {
        check_heartbeat(promise, &known, info, *is_new)
            .map_err(|fail| Fail { seen: format!("{}: {reason}", fail.seen), ..fail })
    })
}

/// Tests that the heartbeat of an unknown region is rejected if its range overlaps a region with a higher
/// version. Overlapping regions never have the same version, so the test leaves that out.
pub fn keys_that_others_hold_are_not_taken() -> Check {
    let unknown = |range, epoch, term| region_heartbeat(9, range, epoch, term);
    check_overlaps(
        &REJECTS_OVERLAP,
        &[
            (unknown(("e", "f"), (5, 1), 7), false, "region 2 has version 6, and holds these keys"),
            (unknown(("e", "f"), (7, 1), 7), true, "it is newer than region 2"),
            (unknown(("a", "e"), (4, 1), 7), false, "it is newer than region 1, and older than region 2"),
            (
                unknown(("a", "d"), (4, 1), 7),
                true,
                "it shares no key with region 2, because end keys are exclusive",
            ),
            (unknown(("t", "x"), (4, 1), 7), true, "it starts where region 3 ends"),
            (unknown(("s", ""), (5, 1), 7), false, "region 3 has version 8, and holds the key s"),
            (unknown(("", ""), (7, 9), 9), false, "it covers all keys, and is older than region 3"),
            (unknown(("", ""), (9, 1), 1), true, "it is newer than all known regions"),
        ],
    )
}

/// > By convention, a heartbeat of a known region is checked for overlaps too.
const CHECKS_GROWN_RANGE: Convention = Convention::new(
    "3c-scheduler.md#heartbeats",
    "the heartbeat of a known region whose range has grown is stale exactly if it overlaps a region with a \
     higher version",
    "the map would be correct only as long as no region's range ever grows",
);

/// Tests the heartbeats of known regions next to newer ones, and with a range that has grown.
pub(crate) fn known_regions_are_checked_for_overlaps() -> Check {
    check_overlaps(
        &ACCEPTS_NEWEST,
        &[
            (region_heartbeat(2, ("d", "g"), (7, 1), 7), true, "region 2 has split"),
            (region_heartbeat(2, ("d", "m"), (6, 2), 7), true, "region 2 has other members"),
            (region_heartbeat(4, ("t", ""), (2, 1), 7), true, "region 4 is unchanged"),
        ],
    )?;
    for (info, is_new) in [
        (region_heartbeat(1, ("", "e"), (4, 1), 7), false),
        (region_heartbeat(1, ("", "e"), (7, 1), 7), true),
        (region_heartbeat(4, ("s", ""), (5, 1), 7), false),
    ] {
        let is_accepted = table_with(&four_regions()).call(|regions| regions.check_newest(&info).is_ok());
        advise!(
            CHECKS_GROWN_RANGE,
            is_accepted == is_new,
            "the heartbeat for {} overlaps {} region, but is {}",
            describe_region(&info.region),
            if is_new { "only an older" } else { "a newer" },
            if is_new { "rejected" } else { "accepted" }
        );
    }
    Ok(())
}

/// > the order in which heartbeats arrive does not matter: the information about a key never gets older, and
/// > it is current once the latest heartbeats have arrived.
const ANY_ORDER: Promise = Promise::new(
    "3c-scheduler.md#heartbeats",
    "however heartbeats are reordered or duplicated, the known version of each key's region never \
     decreases, and ends up the newest",
    "the network delays and duplicates messages, so the scheduler's region table would depend on chance",
);

pub fn news_in_any_order_end_in_the_newest() -> Check {
    let mut rng = Rng::new(0x3c, 1);
    for _ in 0..40 {
        let (heartbeats, last) = random_split_history(&mut rng);
        let mut regions = table_with(&[]);
        let mut versions = [0; 26];
        for _ in 0..4 * heartbeats.len() {
            let info = &heartbeats[rng.below(heartbeats.len() as u64) as usize];
            story::note(format!("heartbeat for {}", describe_region(&info.region)));
            regions.call_mut(|regions| _ = regions.update(info.clone()));
            for (version, letter) in versions.iter_mut().zip(b'a'..=b'z') {
                let Some(found) = regions.call(|regions| regions.at(&[letter]).cloned()) else { continue };
                let now = found.region.region_epoch.unwrap_or_default().version;
                let key = letter as char;
                ensure!(
                    ANY_ORDER,
                    now >= *version,
                    "the key {key} was in a region of version {version}, and is now in one of version {now}"
                );
                *version = now;
            }
        }
        for info in &last {
            regions.call_mut(|regions| _ = regions.update(info.clone()));
        }
        for info in &last {
            let found = regions
                .call(|regions| regions.get(info.region.id).cloned())
                .map(|found| describe_region(&found.region));
            let expected = describe_region(&info.region);
            let actual = found.clone().unwrap_or_default();
            ensure!(
                ANY_ORDER,
                found == Some(expected.clone()),
                "the scheduler should end up with {expected}, but has {actual:?}"
            );
        }
    }
    Ok(())
}

/// Starts with one region and splits it several times at random keys. Returns two lists of region heartbeats.
/// The first has one for every region version that ever existed, oldest first. The second has one for each
/// region that exists at the end.
fn random_split_history(rng: &mut Rng) -> (Vec<RegionInfo>, Vec<RegionInfo>) {
    let mut now = vec![("a".to_owned(), String::new(), 1, 1)];
    let heartbeat_of = |(start, end, id, version): &(String, String, u64, u64)| {
        region_heartbeat(*id, (start, end), (*version, 1), 7)
    };
    let mut heartbeats = vec![heartbeat_of(&now[0])];
    for id in 2..8 {
        let cut = char::from(b'b' + rng.below(24) as u8).to_string();
        let holds_cut =
            |(start, end, ..): &(String, String, u64, u64)| *start < cut && (end.is_empty() || cut < *end);
        let Some(at) = now.iter().position(holds_cut) else { continue };
        let (start, end, old, version) = now.swap_remove(at);
        now.push((start, cut.clone(), old, version + 1));
        now.push((cut, end, id, version + 1));
        heartbeats.extend(now[now.len() - 2..].iter().map(heartbeat_of));
    }
    (heartbeats, now.iter().map(heartbeat_of).collect())
}
