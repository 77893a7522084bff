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

/// A type that a test can receive from student code, because its values can be serialized.
///
/// The grader runs each test twice. The first run records every value that the student's code returns. The
/// second run lacks that code and reads the recorded values instead, so the student's code cannot tamper with
/// its checks.
pub trait Evidence: Answer<OfCluster> {}

impl<T: Answer<OfCluster>> Evidence for T {}

/// A function that decodes one recorded action of the code under test, such as a disk write, and performs it
/// again.
type ReplayFn = Box<dyn Fn(&[u8])>;

thread_local! {
    /// Whether the side effects of the code under test are being recorded. Recording is off while that code's
    /// objects are being dropped.
    static IS_WATCHED: Cell<bool> = const { Cell::new(false) };
    /// The functions that replay recorded actions of student code, such as disk writes, on a test's fake
    /// disks, networks and clients. Each such object has a [`Relay`], whose id is the key. The map is used
    /// only while the grader repeats a test without the student's code.
    static RELAYS: RefCell<BTreeMap<usize, ReplayFn>> = const { RefCell::new(BTreeMap::new()) };
}

/// Runs `invoke` and returns its result. `invoke` must have no side effects.
///
/// The grader runs each test twice. In the first run, this function also records the result. In the second
/// run, which lacks the student's code, it skips `invoke` and returns the recorded result.
pub fn answer<T: Evidence>(invoke: impl FnOnce() -> T) -> T {
    evidence::record_or_replay(invoke, T::write, T::read)
}

/// Runs `invoke`, a call into student code, and returns its result. The grader runs each test twice, and this
/// function behaves differently in each run:
///
/// 1. The first run executes `invoke`. It records the result and the side effects, such as disk writes.
/// 2. The second run lacks the student's code and skips `invoke`. It passes each recorded side effect to
///    `repeat`, even if `invoke` later panicked. It then returns the recorded result.
pub fn watch<T: Evidence, D: Evidence>(invoke: impl FnOnce() -> T, repeat: &dyn Fn(D)) -> T {
    if evidence::mode() == Mode::Read {
        std::iter::from_fn(|| answer(|| None)).for_each(repeat);
    }
    answer(|| {
        let _watch = (evidence::mode() == Mode::Written).then(RecordingGuard::begin);
        invoke()
    })
}

/// Appends an action of student code, such as a disk write, to the recording from which the grader later
/// repeats the test. The closure `side_effect` builds a description of the action. It runs only while a
/// recording is being made.
pub fn note<D: Evidence>(side_effect: impl FnOnce() -> D) {
    if IS_WATCHED.get() {
        answer(|| Some(side_effect()));
    }
}

/// A guard that switches on the recording of what student code does, such as its disk writes and sent
/// messages. Dropping the guard switches the recording off, which also happens during a panic.
struct RecordingGuard;

impl RecordingGuard {
    fn begin() -> RecordingGuard {
        IS_WATCHED.set(true);
        RecordingGuard
    }
}

impl Drop for RecordingGuard {
    fn drop(&mut self) {
        IS_WATCHED.set(false);
        // Mark the end of the side effects. `None` has the same encoding for every type.
        answer(|| None::<()>);
    }
}

/// Runs `invoke`, a unit test's call into student code, and returns its result.
///
/// During grading, the result and side effects such as disk writes are recorded, so that the grader can
/// repeat the test without the student's code. If `invoke` itself uses this function, the inner result is not
/// recorded separately.
pub fn call<T: Evidence>(invoke: impl FnOnce() -> T) -> T {
    let repeat = |(id, side_effect): (usize, Bytes)| RELAYS.with_borrow(|relays| relays[&id](&side_effect));
    if IS_WATCHED.get() { invoke() } else { watch(invoke, &repeat) }
}

/// A recorder of what student code does to one fake disk, network or client in a unit test.
///
/// To verify a result, the grader runs the test a second time without the student's code. In that run, the
/// recorded actions are replayed on the fake object, so that the test's checks see the same state.
pub struct Relay<D> {
    id: usize,
    side_effect: PhantomData<fn(D)>,
}

impl<D: Evidence> Relay<D> {
    /// Creates a recorder of what student code does to `target`, such as a test's fake disk.
    ///
    /// The grader later runs the test a second time without the student's code. In that run, `repeat` is
    /// called to perform each recorded action on `target`.
    ///
    /// # Panics
    /// Panics if used inside the closure passed to [`call`]. The second run skips such closures, so it would
    /// never create this recorder.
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

/// A wrapper around an object that student code implements. Tests reach the object only through methods that
/// record each result.
///
/// The grader runs each test a second time without the student's code. In that run, the wrapper holds `None`,
/// and its methods return the recorded results.
pub struct Tested<T>(Option<T>);

const NOT_IN_VERIFIER: &str = "the verifier must not run the code under test";

impl<T> Tested<T> {
    /// Wraps `object`, which student code implements, so that the grader can record the results of all calls
    /// to it. Create the object inside a closure passed to [`call`]. The grader skips those closures when it
    /// repeats the test without the student's code.
    pub fn new(object: T) -> Tested<T> {
        Tested(Some(object))
    }

    /// Runs `invoke` on the object under test. It goes through [`call`], which records the result so that the
    /// grader can replay the test without the student's code.
    pub fn call<A: Evidence>(&self, invoke: impl FnOnce(&T) -> A) -> A {
        call(|| invoke(self.inner()))
    }

    /// Runs the closure `invoke` with mutable access to the student-implemented object in this wrapper, and
    /// returns the closure's result. During grading, the result is also recorded, so that the grader can
    /// repeat the test without the student's code.
    pub fn call_mut<A: Evidence>(&mut self, invoke: impl FnOnce(&mut T) -> A) -> A {
        call(|| invoke(self.0.as_mut().expect(NOT_IN_VERIFIER)))
    }

    /// Returns a reference to the object under test. Use it only in a closure passed to [`call`]. The grader
    /// replays each test in a process without the student's code, where the object does not exist and such
    /// closures are skipped.
    pub fn inner(&self) -> &T {
        self.0.as_ref().expect(NOT_IN_VERIFIER)
    }

    /// Returns the object under test. Use it only in a closure passed to [`call`]. The grader replays each
    /// test in a process without the student's code, where the object does not exist and such closures are
    /// skipped.
    pub fn into_inner(self) -> T {
        self.0.expect(NOT_IN_VERIFIER)
    }
}

impl<T> Answer<OfCluster> for Tested<T> {
    fn write(&self, _: &mut Vec<u8>) {}

    fn read(_: &mut &[u8]) -> Option<Tested<T>> {
        Some(Tested(None))
    }
}
