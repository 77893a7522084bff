//! Records what the stores under test do, so that the grader need not trust the process that runs a student's
//! code ([`harness::evidence`]).
//!
//! The recording holds each call's return value and its side effects, such as disk writes and sent messages.
//! A second process, the *verifier*, contains none of the student's code. It repeats the test, and replays
//! the recording on its own disks, network and checkers.
//!
//! A unit test must therefore wrap in a [`call`] everything that runs the code under test or reads state that
//! only that code changes. Assertions belong outside the `call`, because the verifier skips what is inside.
//! When students run tests themselves, nothing is recorded and a `call` just runs its closure.

mod answers;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Weak;

use bytes::Bytes;
use harness::answer::Answer;
use harness::evidence::{self, Mode};

/// A marker type, used as the type parameter of `Answer`, the trait that serializes recorded results. Rust's
/// orphan rule requires such a local type before this crate can implement the trait for other crates' types.
pub enum OfCluster {}

/// A type that can be serialized into the recording (the *evidence*) from which the grader verifies a test
/// result without the code under test.
pub trait Evidence: Answer<OfCluster> {}

impl<T: Answer<OfCluster>> Evidence for T {}

/// A function that decodes one recorded action of the code under test, such as a disk write, and performs it
/// again.
type Repeat = Box<dyn Fn(&[u8])>;

thread_local! {
    /// Whether the side effects of the code under test are being recorded. Recording is off while that code's
    /// objects are being dropped.
    static IS_WATCHED: Cell<bool> = const { Cell::new(false) };
    /// The function that replays the recorded side effects of each [`Relay`], by relay id. Used by the
    /// process that verifies a recorded test.
    static RELAYS: RefCell<BTreeMap<usize, Repeat>> = const { RefCell::new(BTreeMap::new()) };
}

/// Runs `ask`, which must have no side effects, and records its result. The process that verifies the
/// recording reads that result instead of running `ask`.
pub fn answer<T: Evidence>(ask: impl FnOnce() -> T) -> T {
    evidence::answer(ask, T::write, T::read)
}

/// Runs `ask`, a call to the code under test. During grading, it also records the call's side effects and
/// result, so that a second process can verify the test.
///
/// That second process does not run `ask`. It calls `repeat` on each recorded side effect, even if `ask` went
/// on to panic, and then returns the recorded result.
pub fn watch<T: Evidence, D: Evidence>(ask: impl FnOnce() -> T, repeat: &dyn Fn(D)) -> T {
    if evidence::mode() == Mode::Read {
        std::iter::from_fn(|| answer(|| None)).for_each(repeat);
    }
    answer(|| {
        let _watch = (evidence::mode() == Mode::Written).then(Watch::begin);
        ask()
    })
}

/// Records a side effect of the code under test.
pub fn note<D: Evidence>(side_effect: impl FnOnce() -> D) {
    if IS_WATCHED.get() {
        answer(|| Some(side_effect()));
    }
}

/// A guard that keeps the recording of side effects switched on while it lives. Dropping it ends the
/// recording, so a panic ends it too.
struct Watch;

impl Watch {
    fn begin() -> Watch {
        IS_WATCHED.set(true);
        Watch
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        IS_WATCHED.set(false);
        // Mark the end of the side effects. `None` has the same encoding for every type.
        answer(|| None::<()>);
    }
}

/// Runs code under test in a unit test, and records its side effects and result. A nested call is part of the
/// outer one.
pub fn call<T: Evidence>(ask: impl FnOnce() -> T) -> T {
    let repeat = |(id, side_effect): (usize, Bytes)| RELAYS.with_borrow(|relays| relays[&id](&side_effect));
    if IS_WATCHED.get() { ask() } else { watch(ask, &repeat) }
}

/// A channel that records what the code under test does to one of a unit test's disks, networks or clients.
/// The process that verifies the recording replays these side effects on its own copy of that object.
pub struct Relay<D> {
    id: usize,
    side_effect: PhantomData<fn(D)>,
}

impl<D: Evidence> Relay<D> {
    /// Creates a `Relay`, which records what the code under test does to `target`, such as a test's disk. The
    /// grader's verifying process later calls `repeat` to perform each recorded action on its own `target`.
    ///
    /// # Panics
    /// If called inside a [`call`]. The verifying process skips the closure of a `call`, so it would lack the
    /// relay.
    pub fn to<T: 'static>(target: Weak<T>, repeat: impl Fn(&T, D) + 'static) -> Relay<D> {
        assert!(
            !IS_WATCHED.get(),
            "create a Relay outside witness::call, because the verifier does not run the code inside a call"
        );
        // The current offset in the evidence serves as a unique id.
        let id = answer(evidence::length);
        if evidence::mode() == Mode::Read {
            let repeat = move |mut side_effect: &[u8]| {
                if let Some(target) = target.upgrade() {
                    repeat(
                        &target,
                        D::read(&mut side_effect)
                            .expect("the recorded side effect does not have the type that its relay expects"),
                    );
                }
            };
            RELAYS.with_borrow_mut(|relays| relays.insert(id, Box::new(repeat)));
        }
        Relay { id, side_effect: PhantomData }
    }

    /// Records one action of the code under test on a test's disk, network or client, so that the grader can
    /// replay it when it verifies the test.
    pub fn note(&self, side_effect: impl FnOnce() -> D) {
        note(|| {
            let mut written = Vec::new();
            side_effect().write(&mut written);
            (self.id, Bytes::from(written))
        });
    }
}

/// A wrapper around an object of the code under test, which allows access only through calls whose results
/// are recorded. The object is not serialized, so the process that verifies the recording gets an empty
/// placeholder.
pub struct Tested<T>(Option<T>);

const NOBODY: &str = "the verifier must not run the code under test";

impl<T> Tested<T> {
    /// Wraps an object of the code under test. It must have been created inside a [`call`].
    pub fn new(object: T) -> Tested<T> {
        Tested(Some(object))
    }

    /// Runs `ask` on the object under test. It goes through [`call`], which records the result so that the
    /// grader can replay the test without the student's code.
    pub fn call<A: Evidence>(&self, ask: impl FnOnce(&T) -> A) -> A {
        call(|| ask(self.inner()))
    }

    /// Runs `ask` with mutable access to the wrapped object inside a [`call`], which records the result for
    /// verification.
    pub fn call_mut<A: Evidence>(&mut self, ask: impl FnOnce(&mut T) -> A) -> A {
        call(|| ask(self.0.as_mut().expect(NOBODY)))
    }

    /// Returns a reference to the object under test. Use it only in a closure passed to [`call`]. The grader
    /// replays each test in a process without the student's code, where the object does not exist and such
    /// closures are skipped.
    pub fn inner(&self) -> &T {
        self.0.as_ref().expect(NOBODY)
    }

    /// Returns the object under test. Use it only in a closure passed to [`call`]. The grader replays each
    /// test in a process without the student's code, where the object does not exist and such closures are
    /// skipped.
    pub fn into_inner(self) -> T {
        self.0.expect(NOBODY)
    }
}

impl<T> Answer<OfCluster> for Tested<T> {
    fn write(&self, _: &mut Vec<u8>) {}

    fn read(_: &mut &[u8]) -> Option<Tested<T>> {
        Some(Tested(None))
    }
}
