//! Records evidence of what stores and their components do ([`harness::evidence`]), so that a result can be
//! re-verified.
//!
//! Stores act mostly through side effects, so these are recorded along with each return value. The *verifier*
//! is a process that contains none of the code under test. It replays the recorded side effects on its own
//! disks, network and checkers.
//!
//! A unit test follows one rule: anything that runs the code under test, or reads state that only that code
//! changes, happens inside a [`call`], and correctness is decided outside it. When students run tests
//! themselves, nothing is recorded and a `call` just runs its closure.

mod answers;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Weak;

use bytes::Bytes;
use harness::answer::Answer;
use harness::evidence::{self, Mode};

/// The marker type that selects this crate's implementations of `Answer`, the trait that serializes recorded
/// results.
pub enum OfCluster {}

/// A type that can be serialized into the recording (the *evidence*) from which the grader verifies a test
/// result without the code under test.
pub trait Evidence: Answer<OfCluster> {}

impl<T: Answer<OfCluster>> Evidence for T {}

/// A function that replays one serialized side effect.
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

/// Runs `ask`, and records its side effects and result. The process that verifies the recording does not run
/// `ask`. It passes each side effect that was recorded before `ask` returned or panicked to `repeat`, and
/// then reads the result.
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

/// A guard that records side effects until it is dropped, including by a panic.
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
    /// Returns a relay whose side effects the verifier applies to `target` with `repeat`.
    ///
    /// # Panics
    /// If called inside a [`call`], because the verifier does not run that code.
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

    /// Records a side effect of the code under test on this relay's disk, network or client.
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

    /// Runs `ask` on the wrapped object inside a [`call`], which records the result for verification.
    pub fn call<A: Evidence>(&self, ask: impl FnOnce(&T) -> A) -> A {
        call(|| ask(self.inner()))
    }

    /// Runs `ask` with mutable access to the wrapped object inside a [`call`], which records the result for
    /// verification.
    pub fn call_mut<A: Evidence>(&mut self, ask: impl FnOnce(&mut T) -> A) -> A {
        call(|| ask(self.0.as_mut().expect(NOBODY)))
    }

    /// Returns a reference to the wrapped object. Use it only inside a [`call`], because the object does not
    /// exist when a recording is verified.
    pub fn inner(&self) -> &T {
        self.0.as_ref().expect(NOBODY)
    }

    /// Returns the wrapped object. Use it only inside a [`call`], because the object does not exist when a
    /// recording is verified.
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
