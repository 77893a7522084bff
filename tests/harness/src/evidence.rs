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
//! A test package supports this if all of its calls to the code under test go through [`record_or_replay`].

use std::cell::{Cell, RefCell};

/// Whether calls to the code under test are simply run, recorded, or replayed from a recording. The grader
/// records a test in one process, and verifies it by replaying it in another that lacks the student's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The normal mode: tests call the student's code directly, and its return values are not saved.
    Used,
    /// The recording mode: tests call the student's code, and its return values are written to a buffer. The
    /// grader later repeats the test from that buffer, in a process that lacks the student's code.
    Written,
    /// The replay mode: the student's code does not run. Wherever the test would call it, the test instead
    /// gets the value that this call returned in an earlier run of the same test.
    Read,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Used) };
    /// The serialized values that the student's code has returned to the current test. A recording run
    /// appends to this buffer, and a replay reads from it.
    static RECORDING: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    /// The read position in `RECORDING` during a replay, in bytes. `RECORDING` holds the values that the
    /// student's code returned in an earlier run of the test.
    static POSITION: Cell<usize> = const { Cell::new(0) };
}

/// The byte that precedes a call's result in the recording if the call returned, rather than panicked.
const RETURNED: u8 = 1;
const PANICKED: u8 = 0;

/// Returns how this thread treats calls into the student's code:
///
/// - `Used`: the code runs normally.
/// - `Written`: the code runs, and its return values are recorded.
/// - `Read`: the code does not run, and the recorded values are returned instead.
///
/// The grader first records a test. It then verifies the result by replaying the test in a process that lacks
/// the student's code.
pub fn mode() -> Mode {
    MODE.get()
}

/// Returns the size so far, in bytes, of the recording of what the code under test has returned. During a
/// replay, it is the number of bytes consumed. Tests that search many states exhaustively use it to stop
/// before the recording becomes too large.
pub fn length() -> usize {
    match MODE.get() {
        Mode::Used => 0,
        Mode::Written => RECORDING.with_borrow(Vec::len),
        Mode::Read => POSITION.get(),
    }
}

/// Starts recording the return values of the code under test on this thread.
pub fn write() {
    RECORDING.take();
    MODE.set(Mode::Written);
}

/// Stops recording the return values of the code under test, and returns them in encoded form.
pub fn written() -> Vec<u8> {
    MODE.set(Mode::Used);
    RECORDING.take()
}

/// Starts replaying the recorded return values `recording` on this thread instead of calling the code under
/// test.
pub fn read(recording: Vec<u8>) {
    RECORDING.set(recording);
    POSITION.set(0);
    MODE.set(Mode::Read);
}

/// Runs `call`, a call to the code under test, and returns its result. While a test is being recorded,
/// `write` also appends the result to the recording.
///
/// While a recording is being replayed, `call` is not run. Instead, `read` decodes the next result in the
/// recording, or returns `None` if the bytes are invalid.
///
/// # Panics
/// If `call` panics, or panicked when it was recorded. Also if the replay finds no valid result of this type.
pub fn record_or_replay<T>(
    call: impl FnOnce() -> T,
    write: fn(&T, &mut Vec<u8>),
    read: fn(&mut &[u8]) -> Option<T>,
) -> T {
    crate::output::count_call();
    let _call = crate::calls::CallGuard::begin();
    match MODE.get() {
        Mode::Used => call(),
        Mode::Written => {
            let panic = PanicRecorder;
            let value = call();
            std::mem::forget(panic);
            RECORDING.with_borrow_mut(|recording| {
                recording.push(RETURNED);
                write(&value, recording);
            });
            value
        }
        Mode::Read => RECORDING.with_borrow(|recording| {
            let mut remaining = recording.get(POSITION.get()..).unwrap_or_default();
            let (tag, rest) = remaining.split_first().expect(
                "cannot replay this call: the recording of the tested code's return values has ended",
            );
            remaining = rest;
            POSITION.set(recording.len() - remaining.len());
            assert_eq!(
                *tag, RETURNED,
                "the code under test panicked in this call when its return values were recorded"
            );
            let value = read(&mut remaining).expect(
                "cannot replay this call: the next recorded return value of the code under test has a \
                 different type",
            );
            POSITION.set(recording.len() - remaining.len());
            value
        }),
    }
}

/// A guard that is held during a call to the code under test. If the call panics, dropping the guard notes
/// the panic in the recording, so that a replay can panic at the same point.
struct PanicRecorder;

impl Drop for PanicRecorder {
    fn drop(&mut self) {
        RECORDING.with_borrow_mut(|recording| recording.push(PANICKED));
    }
}

#[cfg(test)]
mod tests {
    use super::{MODE, Mode, read, write, written};
    use crate::panics::catch;

    fn record_or_replay(call: impl FnOnce() -> u8) -> u8 {
        let read = |from: &mut &[u8]| from.split_off_first().copied();
        super::record_or_replay(call, |value, out| out.push(*value), read)
    }

    #[test]
    fn recorded_return_values_are_replayed_in_order() {
        write();
        assert_eq!([record_or_replay(|| 3), record_or_replay(|| 4)], [3, 4]);
        assert!(catch(|| record_or_replay(|| panic!("no"))).is_err());
        record_or_replay(|| 5);
        let written = written();
        assert_eq!(record_or_replay(|| 6), 6, "it is used, and forgotten");
        read(written);
        assert_eq!([record_or_replay(|| 0), record_or_replay(|| 0)], [3, 4]);
        assert!(catch(|| record_or_replay(|| 0)).is_err(), "it panicked");
        assert_eq!(record_or_replay(|| 0), 5);
        assert!(catch(|| record_or_replay(|| 0)).is_err(), "that is all");
        MODE.set(Mode::Used);
    }
}
