//! Tests the latches in isolation, without a service or a storage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proptest::prelude::*;

use crate::engine::Cf;
use crate::service::{CommandId, LatchGuard, LatchLimits, LatchSet, LatchTableFull, Latches};
use crate::storage::KeyRange;

type Done = Arc<Mutex<Vec<&'static str>>>;
type Slot = Arc<Mutex<Option<LatchGuard>>>;

const NO_LIMITS: LatchLimits = LatchLimits { waiting_max: usize::MAX, bytes_max: u64::MAX };

fn keys(keys: &[&'static str]) -> LatchSet {
    LatchSet::Keys(Cf::Default, keys.iter().map(|key| Bytes::from_static(key.as_bytes())).collect())
}

fn range(start: &'static str, end: &'static str) -> LatchSet {
    LatchSet::Range(Cf::Default, KeyRange { start: start.into(), end: end.into() })
}

/// Requests the `wanted` latches. Once they are acquired, appends `name` to `done` and stores the guard in
/// the returned slot, from which the test can release it.
fn take(latches: &Latches, name: &'static str, wanted: LatchSet, done: &Done) -> Slot {
    let slot = Slot::default();
    let (kept, done) = (slot.clone(), done.clone());
    latches.acquire(wanted, 1, move |held| {
        done.lock().unwrap().push(name);
        *kept.lock().unwrap() = Some(held.unwrap());
    });
    slot
}

fn let_go(slot: &Slot) {
    let held = slot.lock().unwrap().take();
    drop(held.expect("it holds its latches"));
}

#[test]
fn keys_are_taken_in_the_order_of_arrival_and_others_pass_by() {
    let (latches, done) = (Latches::new(NO_LIMITS), Done::default());
    let a = take(&latches, "a", keys(&["a"]), &done);
    let ab = take(&latches, "ab", keys(&["a", "b"]), &done);
    let b = take(&latches, "b", keys(&["b"]), &done);
    let c = take(&latches, "c", keys(&["c"]), &done);
    let lock_a = LatchSet::Keys(Cf::Lock, BTreeSet::from([Bytes::from_static(b"a")]));
    let other_family = take(&latches, "lock", lock_a, &done);
    assert_eq!(*done.lock().unwrap(), ["a", "c", "lock"], "b waits behind ab, which came first");
    let_go(&a);
    assert_eq!(*done.lock().unwrap(), ["a", "c", "lock", "ab"]);
    let_go(&ab);
    assert_eq!(*done.lock().unwrap(), ["a", "c", "lock", "ab", "b"]);
    for slot in [b, c, other_family] {
        let_go(&slot);
    }
    assert!(latches.is_empty());
}

#[test]
fn a_range_keeps_its_own_keys_away_and_no_others() {
    let (latches, done) = (Latches::new(NO_LIMITS), Done::default());
    let b = take(&latches, "b", keys(&["b"]), &done);
    let range_bd = take(&latches, "b..d", range("b", "d"), &done);
    let c = take(&latches, "c", keys(&["c"]), &done);
    let others = ["a", "d", "z"].map(|key| take(&latches, key, keys(&[key]), &done));
    let beside = take(&latches, "d..", range("e", "f"), &done);
    let other_family = LatchSet::Range(Cf::Lock, KeyRange::default());
    let other_family = take(&latches, "lock", other_family, &done);
    assert_eq!(*done.lock().unwrap(), ["b", "a", "d", "z", "d..", "lock"]);
    let_go(&b);
    assert_eq!(done.lock().unwrap().last(), Some(&"b..d"));
    let_go(&range_bd);
    assert_eq!(done.lock().unwrap().last(), Some(&"c"));
    [c, beside, other_family].iter().chain(&others).for_each(let_go);
    assert!(latches.is_empty());
}

#[test]
fn a_long_queue_does_not_overflow_the_stack() {
    let latches = Latches::new(NO_LIMITS);
    let count = Arc::new(Mutex::new(0));
    let first = take(&latches, "first", keys(&["a"]), &Done::default());
    for _ in 0..100_000 {
        let count = count.clone();
        latches.acquire(keys(&["a"]), 1, move |held| {
            *count.lock().unwrap() += 1;
            drop(held);
        });
    }
    let_go(&first);
    assert_eq!(*count.lock().unwrap(), 100_000);
    assert!(latches.is_empty());
}

#[test]
fn what_is_too_much_is_refused_at_once_and_leaves_nothing_behind() {
    let latches = Latches::new(LatchLimits { waiting_max: 2, bytes_max: 10 });
    let told: Arc<Mutex<Vec<Option<LatchTableFull>>>> = Arc::default();
    let (held, done) = (Slot::default(), Done::default());
    let ask = |key: &'static str, bytes| {
        let (told, held) = (told.clone(), held.clone());
        latches.acquire(keys(&[key]), bytes, move |outcome| {
            told.lock().unwrap().push(outcome.as_ref().err().copied());
            if let Ok(one) = outcome {
                held.lock().unwrap().get_or_insert(one);
            }
        })
    };
    assert!(ask("a", 100).is_some(), "one that is alone always gets in");
    assert_eq!(ask("b", 1), None, "100 of 10 bytes are in use");
    let_go(&held);
    let first = take(&latches, "first", keys(&["a"]), &done);
    let second = ask("a", 1).expect("the first that waits");
    ask("a", 1).expect("the second that waits");
    assert_eq!(ask("a", 1), None, "two wait already");
    assert!(ask("z", 1).is_some(), "one that need not wait");
    assert_eq!(ask("z", 9), None, "bytes");
    latches.cancel(second);
    assert!(ask("a", 1).is_some(), "who has gone has left his place");
    let refused = told.lock().unwrap().iter().filter(|told| told.is_some()).count();
    assert_eq!(refused, 3);
    let_go(&first);
}

/// One step of a randomized test of the latch table, which gives commands exclusive access to keys. The step
/// first starts one command for each set or range of keys in `wanted`. It then finishes or cancels the
/// commands that `ends` selects.
#[derive(Clone, Debug)]
struct Step {
    wanted: Vec<LatchSet>,
    /// The commands to end in the second half of this test step. Each pair picks one command by a random
    /// index:
    ///
    /// - `(true, index)` picks among the commands that hold their latches. That command releases them.
    /// - `(false, index)` picks among the commands that wait for latches. That command is cancelled.
    ends: Vec<(bool, prop::sample::Index)>,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = || prop::sample::select(vec!["", "a", "b", "c", "d", "e"]);
    let cf = || prop::sample::select(vec![Cf::Default, Cf::Default, Cf::Lock]);
    let some = (cf(), prop::collection::btree_set(key().prop_map(Bytes::from), 1..4))
        .prop_map(|(cf, keys)| LatchSet::Keys(cf, keys));
    let range = (cf(), key(), key())
        .prop_map(|(cf, start, end)| LatchSet::Range(cf, KeyRange { start: start.into(), end: end.into() }));
    let wanted = prop_oneof![3 => some, 1 => range];
    let ends = prop::collection::vec(any::<(bool, prop::sample::Index)>(), 0..4);
    let step = (prop::collection::vec(wanted, 1..4), ends);
    prop::collection::vec(step.prop_map(|(wanted, ends)| Step { wanted, ends }), 1..40)
}

/// A key with its column family.
type Key = (Cf, &'static str);
/// All running and waiting commands in arrival order, each with its id and the keys that it needs.
type Here = BTreeMap<u64, (CommandId, BTreeSet<Key>)>;

/// Returns the keys that lie in `wanted`, which is a set of keys or a key range. A range holds infinitely
/// many keys, so the result is limited to eleven sample keys: the six that the test uses, and five near them.
fn touches(wanted: &LatchSet) -> BTreeSet<Key> {
    let universe = ["", "a", "aa", "b", "bb", "c", "cc", "d", "dd", "e", "ee"];
    let is_wanted = |key: &str| match wanted {
        LatchSet::Keys(_, keys) => keys.contains(key.as_bytes()),
        LatchSet::Range(_, KeyRange { start, end }) => {
            key.as_bytes() >= start && (end.is_empty() || key.as_bytes() < end)
        }
    };
    let (LatchSet::Keys(cf, _) | LatchSet::Range(cf, _)) = wanted;
    universe.into_iter().filter(|key| is_wanted(key)).map(|key| (*cf, key)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    /// At all times, a command runs if and only if it shares no key with an earlier command that has not
    /// ended.
    #[test]
    fn exactly_those_run_whose_keys_no_earlier_one_has(steps in steps()) {
        let latches = Latches::new(NO_LIMITS);
        let running: Arc<Mutex<BTreeMap<u64, LatchGuard>>> = Arc::default();
        // The reference model: a plain list of the commands that have not ended.
        let mut here = Here::new();
        let mut count = 0;
        for step in steps {
            for wanted in step.wanted {
                count += 1;
                let (name, kept) = (count, running.clone());
                let touched = touches(&wanted);
                let id = latches.acquire(wanted, 1, move |held| {
                    kept.lock().unwrap().insert(name, held.unwrap());
                });
                here.insert(name, (id.unwrap(), touched));
                check(&latches, &running, &here)?;
            }
            for (lets_go, index) in step.ends {
                let runs: BTreeSet<u64> = running.lock().unwrap().keys().copied().collect();
                let those: Vec<u64> = here.keys().copied().filter(|name| runs.contains(name) == lets_go).collect();
                if those.is_empty() {
                    continue;
                }
                let name = *index.get(&those);
                let (id, _) = here.remove(&name).unwrap();
                if lets_go {
                    let held = running.lock().unwrap().remove(&name);
                    drop(held);
                } else {
                    latches.cancel(id);
                }
                check(&latches, &running, &here)?;
            }
        }
        // No command starves: releasing the running commands one by one lets all the others run.
        let next = || running.lock().unwrap().pop_first();
        while let Some((name, held)) = next() {
            here.remove(&name);
            drop(held);
            check(&latches, &running, &here)?;
        }
        prop_assert!(latches.is_empty() && here.is_empty(), "{} wait for ever", here.len());
    }
}

fn check(
    latches: &Latches,
    running: &Mutex<BTreeMap<u64, LatchGuard>>,
    here: &Here,
) -> std::result::Result<(), TestCaseError> {
    let mut taken: BTreeSet<Key> = BTreeSet::new();
    let mut expected = BTreeSet::new();
    for (name, (_, touched)) in here {
        if taken.is_disjoint(touched) {
            expected.insert(*name);
        }
        taken.extend(touched);
    }
    let runs: BTreeSet<u64> = running.lock().unwrap().keys().copied().collect();
    prop_assert_eq!(runs, expected);
    prop_assert_eq!(latches.len(), here.len());
    Ok(())
}
