//! Recording and replay of the return values of the code under test, so that the grader need not trust the
//! process that runs this code.
//!
//! Code that can write to its process's memory can make the process report a pass. A graded run is therefore
//! executed twice. The first worker runs the code under test and records every value that it returns. The
//! second worker does not contain that code, and replays the recorded values instead
//! ([`Job::Judge`](verdict::Job::Judge)). Both use the same checks and random draws, so the runs are
//! identical. Only correct return values pass the second run, and code that produces them deserves the
//! points.
//!
//! A test package supports this if all of its calls to the code under test go through [`answer`].

use std::cell::{Cell, RefCell};

/// The way in which the current thread handles return values of the code under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The code is called, and its return values are not recorded.
    Used,
    /// The code is called, and its return values are recorded.
    Written,
    /// The code is not called. Recorded return values are replayed instead.
    Read,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Used) };
    /// The return values recorded so far, or those to replay.
    static ANSWERS: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    /// Number of bytes of the recorded return values in `ANSWERS` that have been replayed.
    static AT: Cell<usize> = const { Cell::new(0) };
}

/// The byte that precedes a call's result in the recording if the call returned, rather than panicked.
const ANSWERED: u8 = 1;
const PANICKED: u8 = 0;

/// Returns whether the current thread records the return values of the code under test, replays them, or does
/// neither.
pub fn mode() -> Mode {
    MODE.get()
}

/// Returns the number of bytes of return values that were recorded or replayed so far. Search tests use it to
/// stop before the recording becomes too large.
pub fn length() -> usize {
    match MODE.get() {
        Mode::Used => 0,
        Mode::Written => ANSWERS.with_borrow(Vec::len),
        Mode::Read => AT.get(),
    }
}

/// Starts recording the return values of the code under test on this thread.
pub fn write() {
    ANSWERS.take();
    MODE.set(Mode::Written);
}

/// Stops recording the return values of the code under test, and returns them in encoded form.
pub fn written() -> Vec<u8> {
    MODE.set(Mode::Used);
    ANSWERS.take()
}

/// Starts replaying the recorded return values `answers` on this thread instead of calling the code under
/// test.
pub fn read(answers: Vec<u8>) {
    ANSWERS.set(answers);
    AT.set(0);
    MODE.set(Mode::Read);
}

/// Returns the result of `ask`, a call to the code under test, or its recorded result in replay mode. `write`
/// appends a result to the recording. `read` decodes one from the front, and returns `None` if the bytes are
/// invalid.
///
/// # Panics
/// If the code under test panics or panicked during recording, or if no valid result of this type is left to
/// replay.
pub fn answer<T>(
    ask: impl FnOnce() -> T,
    write: fn(&T, &mut Vec<u8>),
    read: fn(&mut &[u8]) -> Option<T>,
) -> T {
    match MODE.get() {
        Mode::Used => ask(),
        Mode::Written => {
            let panic = NotedPanic;
            let answer = ask();
            std::mem::forget(panic);
            ANSWERS.with_borrow_mut(|answers| {
                answers.push(ANSWERED);
                write(&answer, answers);
            });
            answer
        }
        Mode::Read => ANSWERS.with_borrow(|answers| {
            let mut left = answers.get(AT.get()..).unwrap_or_default();
            let (how, rest) = left.split_first().expect(
                "cannot replay this call: the recording of the tested code's return values has ended",
            );
            left = rest;
            AT.set(answers.len() - left.len());
            assert_eq!(
                *how, ANSWERED,
                "the code under test panicked in this call when its return values were recorded"
            );
            let answer = read(&mut left).expect(
                "cannot replay this call: the next recorded return value of the code under test has a \
                 different type",
            );
            AT.set(answers.len() - left.len());
            answer
        }),
    }
}

/// A guard that, if it is dropped during unwinding, adds to the recording that the call to the code under
/// test panicked.
struct NotedPanic;

impl Drop for NotedPanic {
    fn drop(&mut self) {
        ANSWERS.with_borrow_mut(|answers| answers.push(PANICKED));
    }
}

#[cfg(test)]
mod tests {
    use super::{MODE, Mode, read, write, written};
    use crate::panics::catch;

    fn answer(ask: impl FnOnce() -> u8) -> u8 {
        let read = |from: &mut &[u8]| {
            let (first, rest) = from.split_first()?;
            *from = rest;
            Some(*first)
        };
        super::answer(ask, |answer, out| out.push(*answer), read)
    }

    #[test]
    fn answers_are_read_as_they_were_written() {
        write();
        assert_eq!([answer(|| 3), answer(|| 4)], [3, 4]);
        assert!(catch(|| answer(|| panic!("no"))).is_err());
        answer(|| 5);
        let written = written();
        assert_eq!(answer(|| 6), 6, "it is used, and forgotten");
        read(written);
        assert_eq!([answer(|| 0), answer(|| 0)], [3, 4]);
        assert!(catch(|| answer(|| 0)).is_err(), "it panicked");
        assert_eq!(answer(|| 0), 5);
        assert!(catch(|| answer(|| 0)).is_err(), "that is all");
        MODE.set(Mode::Used);
    }
}
