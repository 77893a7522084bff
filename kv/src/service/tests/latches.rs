//! Tests the latches in isolation, without a service or a storage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proptest::prelude::*;

use crate::engine::Cf;
use crate::service::{CommandId, LatchGuard, LatchLimits, LatchSet, LatchTableFull, Latches};
use crate::storage::KeyRange;

type Acquired = Arc<Mutex<Vec<&'static str>>>;
type Slot = Arc<Mutex<Option<LatchGuard>>>;

const NO_LIMITS: LatchLimits = LatchLimits { waiting_max: usize::MAX, bytes_max: u64::MAX };

fn keys(keys: &[&'static str]) -> LatchSet {
    LatchSet::Keys(Cf::Default, keys.iter().map(|key| Bytes::from_static(key.as_bytes())).collect())
}

fn range(start: &'static str, end: &'static str) -> LatchSet {
    LatchSet::Range(Cf::Default, KeyRange { start: start.into(), end: end.into() })
}

/// Requests the `wanted` latches. Once they are acquired, appends `name` to `acquired` and stores the guard
/// in the returned slot, from which the test can release it.
fn acquire_named(latches: &Latches, name: &'static str, wanted: LatchSet, acquired: &Acquired) -> Slot {
    let slot = Slot::default();
    let (guard_slot, acquired) = (slot.clone(), acquired.clone());
    latches.acquire(wanted, 1, move |guard| {
        acquired.lock().unwrap().push(name);
        *guard_slot.lock().unwrap() = Some(guard.unwrap());
    });
    slot
}

fn release(slot: &Slot) {
    let guard = slot.lock().unwrap().take();
    drop(guard.expect("it holds its latches"));
}

#[test]
fn latches_are_granted_in_arrival_order_without_blocking_other_keys() {
    let (latches, acquired) = (Latches::new(NO_LIMITS), Acquired::default());
    let a = acquire_named(&latches, "a", keys(&["a"]), &acquired);
    let ab = acquire_named(&latches, "ab", keys(&["a", "b"]), &acquired);
    let b = acquire_named(&latches, "b", keys(&["b"]), &acquired);
    let c = acquire_named(&latches, "c", keys(&["c"]), &acquired);
    let lock_a = LatchSet::Keys(Cf::Lock, BTreeSet::from([Bytes::from_static(b"a")]));
    let other_family = acquire_named(&latches, "lock", lock_a, &acquired);
    assert_eq!(*acquired.lock().unwrap(), ["a", "c", "lock"], "b waits behind ab, which came first");
    release(&a);
    assert_eq!(*acquired.lock().unwrap(), ["a", "c", "lock", "ab"]);
    release(&ab);
    assert_eq!(*acquired.lock().unwrap(), ["a", "c", "lock", "ab", "b"]);
    for slot in [b, c, other_family] {
        release(&slot);
    }
    assert!(latches.is_empty());
}

#[test]
fn range_latch_blocks_only_keys_in_its_range() {
    let (latches, acquired) = (Latches::new(NO_LIMITS), Acquired::default());
    let b = acquire_named(&latches, "b", keys(&["b"]), &acquired);
    let range_bd = acquire_named(&latches, "b..d", range("b", "d"), &acquired);
    let c = acquire_named(&latches, "c", keys(&["c"]), &acquired);
    let others = ["a", "d", "z"].map(|key| acquire_named(&latches, key, keys(&[key]), &acquired));
    let disjoint_range = acquire_named(&latches, "d..", range("e", "f"), &acquired);
    let other_family = LatchSet::Range(Cf::Lock, KeyRange::default());
    let other_family = acquire_named(&latches, "lock", other_family, &acquired);
    assert_eq!(*acquired.lock().unwrap(), ["b", "a", "d", "z", "d..", "lock"]);
    release(&b);
    assert_eq!(acquired.lock().unwrap().last(), Some(&"b..d"));
    release(&range_bd);
    assert_eq!(acquired.lock().unwrap().last(), Some(&"c"));
    [c, disjoint_range, other_family].iter().chain(&others).for_each(release);
    assert!(latches.is_empty());
}

#[test]
fn a_long_queue_does_not_overflow_the_stack() {
    let latches = Latches::new(NO_LIMITS);
    let count = Arc::new(Mutex::new(0));
    let first = acquire_named(&latches, "first", keys(&["a"]), &Acquired::default());
    for _ in 0..100_000 {
        let count = count.clone();
        latches.acquire(keys(&["a"]), 1, move |guard| {
            *count.lock().unwrap() += 1;
            drop(guard);
        });
    }
    release(&first);
    assert_eq!(*count.lock().unwrap(), 100_000);
    assert!(latches.is_empty());
}

#[test]
fn request_over_the_limits_is_rejected_immediately_and_leaks_nothing() {
    let latches = Latches::new(LatchLimits { waiting_max: 2, bytes_max: 10 });
    let outcomes: Arc<Mutex<Vec<Option<LatchTableFull>>>> = Arc::default();
    let (guard_slot, acquired) = (Slot::default(), Acquired::default());
    let try_acquire = |key: &'static str, bytes| {
        let (outcomes, guard_slot) = (outcomes.clone(), guard_slot.clone());
        latches.acquire(keys(&[key]), bytes, move |outcome| {
            outcomes.lock().unwrap().push(outcome.as_ref().err().copied());
            if let Ok(guard) = outcome {
                guard_slot.lock().unwrap().get_or_insert(guard);
            }
        })
    };
    assert!(try_acquire("a", 100).is_some(), "one that is alone always gets in");
    assert_eq!(try_acquire("b", 1), None, "100 of 10 bytes are in use");
    release(&guard_slot);
    let first = acquire_named(&latches, "first", keys(&["a"]), &acquired);
    let second = try_acquire("a", 1).expect("the first that waits");
    try_acquire("a", 1).expect("the second that waits");
    assert_eq!(try_acquire("a", 1), None, "two wait already");
    assert!(try_acquire("z", 1).is_some(), "one that need not wait");
    assert_eq!(try_acquire("z", 9), None, "bytes");
    latches.cancel(second);
    assert!(try_acquire("a", 1).is_some(), "who has gone has left his place");
    let rejected = outcomes.lock().unwrap().iter().filter(|rejection| rejection.is_some()).count();
    assert_eq!(rejected, 3);
    release(&first);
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
    let key_set = (cf(), prop::collection::btree_set(key().prop_map(Bytes::from), 1..4))
        .prop_map(|(cf, keys)| LatchSet::Keys(cf, keys));
    let range = (cf(), key(), key())
        .prop_map(|(cf, start, end)| LatchSet::Range(cf, KeyRange { start: start.into(), end: end.into() }));
    let wanted = prop_oneof![3 => key_set, 1 => range];
    let ends = prop::collection::vec(any::<(bool, prop::sample::Index)>(), 0..4);
    let step = (prop::collection::vec(wanted, 1..4), ends);
    prop::collection::vec(step.prop_map(|(wanted, ends)| Step { wanted, ends }), 1..40)
}

/// A key with its column family.
type Key = (Cf, &'static str);
/// All running and waiting commands in arrival order, each with its id and the keys that it needs.
type ActiveCommands = BTreeMap<u64, (CommandId, BTreeSet<Key>)>;

/// Returns the keys that lie in `wanted`, which is a set of keys or a key range. A range holds infinitely
/// many keys, so the result is limited to eleven sample keys: the six that the test uses, and five near them.
fn covered_keys(wanted: &LatchSet) -> BTreeSet<Key> {
    let sample_keys = ["", "a", "aa", "b", "bb", "c", "cc", "d", "dd", "e", "ee"];
    let is_wanted = |key: &str| match wanted {
        LatchSet::Keys(_, keys) => keys.contains(key.as_bytes()),
        LatchSet::Range(_, KeyRange { start, end }) => {
            key.as_bytes() >= start && (end.is_empty() || key.as_bytes() < end)
        }
    };
    let (LatchSet::Keys(cf, _) | LatchSet::Range(cf, _)) = wanted;
    sample_keys.into_iter().filter(|key| is_wanted(key)).map(|key| (*cf, key)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    /// At all times, a command runs if and only if it shares no key with an earlier command that has not
    /// ended.
    #[test]
    fn command_runs_exactly_when_no_earlier_command_shares_a_key(steps in steps()) {
        let latches = Latches::new(NO_LIMITS);
        let running: Arc<Mutex<BTreeMap<u64, LatchGuard>>> = Arc::default();
        // The reference model: a plain list of the commands that have not ended.
        let mut active = ActiveCommands::new();
        let mut count = 0;
        for step in steps {
            for wanted in step.wanted {
                count += 1;
                let (name, running_guards) = (count, running.clone());
                let covered = covered_keys(&wanted);
                let id = latches.acquire(wanted, 1, move |guard| {
                    running_guards.lock().unwrap().insert(name, guard.unwrap());
                });
                active.insert(name, (id.unwrap(), covered));
                check(&latches, &running, &active)?;
            }
            for (is_release, index) in step.ends {
                let running_ids: BTreeSet<u64> = running.lock().unwrap().keys().copied().collect();
                let candidates: Vec<u64> =
                    active.keys().copied().filter(|name| running_ids.contains(name) == is_release).collect();
                if candidates.is_empty() {
                    continue;
                }
                let name = *index.get(&candidates);
                let (id, _) = active.remove(&name).unwrap();
                if is_release {
                    let guard = running.lock().unwrap().remove(&name);
                    drop(guard);
                } else {
                    latches.cancel(id);
                }
                check(&latches, &running, &active)?;
            }
        }
        // No command starves: releasing the running commands one by one lets all the others run.
        let next = || running.lock().unwrap().pop_first();
        while let Some((name, guard)) = next() {
            active.remove(&name);
            drop(guard);
            check(&latches, &running, &active)?;
        }
        prop_assert!(latches.is_empty() && active.is_empty(), "{} wait for ever", active.len());
    }
}

fn check(
    latches: &Latches,
    running: &Mutex<BTreeMap<u64, LatchGuard>>,
    active: &ActiveCommands,
) -> std::result::Result<(), TestCaseError> {
    let mut claimed_keys: BTreeSet<Key> = BTreeSet::new();
    let mut expected = BTreeSet::new();
    for (name, (_, covered)) in active {
        if claimed_keys.is_disjoint(covered) {
            expected.insert(*name);
        }
        claimed_keys.extend(covered);
    }
    let running_ids: BTreeSet<u64> = running.lock().unwrap().keys().copied().collect();
    prop_assert_eq!(running_ids, expected);
    prop_assert_eq!(latches.len(), active.len());
    Ok(())
}
