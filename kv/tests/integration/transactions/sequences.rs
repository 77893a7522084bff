//! Compares every short sequence of a transaction's calls with a model, while another transaction writes the
//! same key at each point of the sequence.

use bytes::Bytes;
use kv::client::{Error, Link, Transaction};
use proto::kvrpcpb::{CommitRequest, Mutation, PrewriteRequest, ScanLockRequest};

use super::link::{LocalLink, run};

const KEY: &[u8] = b"k";
const LENGTH_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Get,
    GetAll,
    Scan,
    GetForUpdate,
    Put,
    Delete,
    /// Locks another key, which makes the transaction pessimistic, and may become its primary key.
    LockOtherKey,
    /// Another transaction writes the key and commits, unless the key is locked.
    ConcurrentWrite,
}

const CALLS: [Step; 7] =
    [Step::Get, Step::GetAll, Step::Scan, Step::GetForUpdate, Step::Put, Step::Delete, Step::LockOtherKey];

type Value = Option<Bytes>;

/// The expected behaviour. A write is based on the last value that the transaction has read from the store.
/// The commit must succeed exactly if that value is still the newest, because an update is lost otherwise.
#[derive(Default)]
struct Model {
    snapshot: Value,
    newest: Value,
    last_read: Value,
    written: Option<Value>,
    is_locked: bool,
}

impl Model {
    fn read(&mut self, stored: Value) -> Value {
        self.written.clone().unwrap_or_else(|| {
            self.last_read = stored.clone();
            stored
        })
    }
}

/// Sets the key in a transaction of its own. Returns `false`, and changes nothing, if the key is locked.
fn try_write(mut link: LocalLink, value: &'static str) -> bool {
    let start_version = run(link.timestamp()).unwrap();
    let mutations = vec![Mutation { key: KEY.into(), value: value.into(), ..Default::default() }];
    let prewrite =
        PrewriteRequest { mutations, primary_lock: KEY.into(), start_version, ..Default::default() };
    if !link.serve(prewrite).errors.is_empty() {
        return false;
    }
    let commit_version = run(link.timestamp()).unwrap();
    link.serve(CommitRequest { start_version, keys: vec![KEY.into()], commit_version, context: None })
        .error
        .is_none()
}

fn check(steps: &[Step], is_one_phase: bool) {
    let store = LocalLink::new();
    assert!(try_write(store.clone(), "first"));
    let first = Some(Bytes::from("first"));
    let mut model =
        Model { snapshot: first.clone(), newest: first.clone(), last_read: first, ..Model::default() };
    let mut link = store.clone();
    let mut txn = run(Transaction::begin(&mut link)).unwrap();
    txn.set_one_phase_commit(is_one_phase);
    for step in steps {
        match step {
            Step::Get | Step::GetAll | Step::Scan => {
                let found = match step {
                    Step::Get => run(txn.get(KEY)).unwrap(),
                    Step::GetAll => run(txn.get_all(&[KEY.into()])).unwrap().remove(0),
                    _ => run(txn.scan(b"", b"", 1)).unwrap().pop().map(|(_, value)| value),
                };
                assert_eq!(found, model.read(model.snapshot.clone()), "{steps:?}");
            }
            Step::GetForUpdate => {
                model.is_locked = true;
                assert_eq!(
                    run(txn.get_for_update(KEY)).unwrap(),
                    model.read(model.newest.clone()),
                    "{steps:?}"
                );
            }
            Step::Put => {
                txn.put(KEY, "own");
                model.written = Some(Some("own".into()));
            }
            Step::Delete => {
                txn.delete(KEY);
                model.written = Some(None);
            }
            Step::LockOtherKey => assert_eq!(run(txn.get_for_update(b"other")), Ok(None)),
            Step::ConcurrentWrite => {
                assert_eq!(try_write(store.clone(), "rival"), !model.is_locked, "{steps:?}");
                model.newest = if model.is_locked { model.newest } else { Some("rival".into()) };
            }
        }
    }
    let must_conflict = model.written.is_some() && model.last_read != model.newest;
    let expected = match run(txn.commit()) {
        Ok(committed) if !must_conflict => {
            run(committed.commit_secondaries(&mut link));
            model.written.unwrap_or(model.newest)
        }
        Err(Error::Conflict(_)) if must_conflict => model.newest,
        outcome => {
            panic!("{steps:?}, one phase: {is_one_phase}, must conflict: {must_conflict}: {outcome:?}")
        }
    };
    let locks = store.serve(ScanLockRequest { max_version: u64::MAX, ..Default::default() }).locks;
    let found = run(run(Transaction::begin(&mut link)).unwrap().get(KEY)).unwrap();
    assert_eq!((found, locks), (expected, vec![]), "{steps:?}");
}

fn check_all_that_start_with(calls: &[Step]) {
    for position in 0..=calls.len() {
        let steps = [&calls[..position], &[Step::ConcurrentWrite], &calls[position..]].concat();
        check(&steps, false);
        check(&steps, true);
    }
    if calls.len() < LENGTH_MAX {
        CALLS.iter().for_each(|call| check_all_that_start_with(&[calls, &[*call]].concat()));
    }
}

#[test]
fn a_commit_conflicts_exactly_if_it_would_lose_an_update() {
    check_all_that_start_with(&[]);
}
