//! Evidence of stores and their pieces ([`harness::evidence`]). They answer little, and do much: so beside each answer, what they do to their
//! surroundings is written down, as *deeds*. A judge has none of the code under test. It does the same in its place, to its own disks,
//! network and checks.
//!
//! An exact test keeps to one rule: whatever runs code under test, or looks at what only that code changes, stands in a [`call`]; and what
//! is right is decided outside. When students grade themselves, a call is just that.

mod answers;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Weak;

use bytes::Bytes;
use harness::answer::Answer;
use harness::evidence::{self, Mode};

/// Whose answers these are.
pub enum OfCluster {}

/// What can be written down.
pub trait Evidence: Answer<OfCluster> {}

impl<T: Answer<OfCluster>> Evidence for T {}

/// Does a deed again, as it was written down.
type Repeat = Box<dyn Fn(&[u8])>;

thread_local! {
    /// Whether code is at work whose deeds are written down. What it does while it is taken down concerns nobody.
    static IS_WATCHED: Cell<bool> = const { Cell::new(false) };
    /// A judge's end of each [`Relay`].
    static RELAYS: RefCell<BTreeMap<usize, Repeat>> = const { RefCell::new(BTreeMap::new()) };
}

/// What code under test answers to `ask`, where it has no surroundings.
pub fn answer<T: Evidence>(ask: impl FnOnce() -> T) -> T {
    evidence::answer(ask, T::write, T::read)
}

/// What code under test answers to `ask`. A judge does not ask: it has `repeat` do what that code did until it answered, or panicked.
pub fn watch<T: Evidence, D: Evidence>(ask: impl FnOnce() -> T, repeat: &dyn Fn(D)) -> T {
    if evidence::mode() == Mode::Read {
        std::iter::from_fn(|| answer(|| None)).for_each(repeat);
    }
    answer(|| {
        let _watch = (evidence::mode() == Mode::Written).then(Watch::begin);
        ask()
    })
}

/// Code under test does something to its surroundings.
pub fn note<D: Evidence>(deed: impl FnOnce() -> D) {
    if IS_WATCHED.get() {
        answer(|| Some(deed()));
    }
}

/// Deeds are written down until this goes, by a panic, too.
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
        // Follows the last deed, whatever their type.
        answer(|| None::<()>);
    }
}

/// What code under test answers in an exact test. A call within another one is a part of that.
pub fn call<T: Evidence>(ask: impl FnOnce() -> T) -> T {
    let repeat = |(id, deed): (usize, Bytes)| RELAYS.with_borrow(|relays| relays[&id](&deed));
    if IS_WATCHED.get() { ask() } else { watch(ask, &repeat) }
}

/// Brings deeds from one of an exact test's disks, networks or clients to the same one of a judge.
pub struct Relay<D> {
    id: usize,
    deed: PhantomData<fn(D)>,
}

impl<D: Evidence> Relay<D> {
    /// A judge has `repeat` do each deed to `target`.
    ///
    /// # Panics
    /// Within a [`call`], where no judge comes by.
    pub fn to<T: 'static>(target: Weak<T>, repeat: impl Fn(&T, D) + 'static) -> Relay<D> {
        assert!(!IS_WATCHED.get(), "surroundings are made outside of calls");
        // Its place in the evidence, which no other has.
        let id = answer(evidence::length);
        if evidence::mode() == Mode::Read {
            let repeat = move |mut deed: &[u8]| {
                if let Some(target) = target.upgrade() {
                    repeat(&target, D::read(&mut deed).expect("the deed is of another kind"));
                }
            };
            RELAYS.with_borrow_mut(|relays| relays.insert(id, Box::new(repeat)));
        }
        Relay { id, deed: PhantomData }
    }

    /// This is done to the target.
    pub fn note(&self, deed: impl FnOnce() -> D) {
        note(|| {
            let mut written = Vec::new();
            deed().write(&mut written);
            (self.id, Bytes::from(written))
        });
    }
}

/// An object of the code under test, which is reached by calls alone. As an answer it stays where it is: a judge gets an empty one.
pub struct Tested<T>(Option<T>);

const NOBODY: &str = "a judge asks nobody";

impl<T> Tested<T> {
    /// Keeps what a [`call`] has made.
    pub fn new(object: T) -> Tested<T> {
        Tested(Some(object))
    }

    /// A [`call`] to it.
    pub fn call<A: Evidence>(&self, ask: impl FnOnce(&T) -> A) -> A {
        call(|| ask(self.inner()))
    }

    /// A [`call`] that may change it.
    pub fn call_mut<A: Evidence>(&mut self, ask: impl FnOnce(&mut T) -> A) -> A {
        call(|| ask(self.0.as_mut().expect(NOBODY)))
    }

    /// The object, within a [`call`].
    pub fn inner(&self) -> &T {
        self.0.as_ref().expect(NOBODY)
    }

    /// The same, for good.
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
