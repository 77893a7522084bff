//! The backtrace of another thread on Linux: a signal makes the thread capture its own.
//!
//! Capturing allocates memory, so the handler deadlocks if the signal has interrupted the allocator. That
//! costs only the remaining samples, because the process runs just for this backtrace and then exits.

use std::backtrace::Backtrace;
use std::ffi::{c_int, c_void};
use std::sync::Mutex;
use std::thread::{JoinHandle, sleep};
use std::time::Duration;

use vmm_sys_util::signal::{Killable as _, SIGRTMIN, register_signal_handler};

const SAMPLES: usize = 16;
/// The time between two checks for a sample.
const PAUSE: Duration = Duration::from_millis(5);
/// The number of checks after which the thread is assumed not to deliver a sample.
const CHECKS_MAX: usize = 300;

static CAPTURED: Mutex<Option<Backtrace>> = Mutex::new(None);

/// Returns the functions that stay on the stack of `thread`, innermost first, or none if sampling fails.
pub(crate) fn stuck_frames<T>(thread: &JoinHandle<T>) -> Vec<String> {
    if register_signal_handler(SIGRTMIN(), capture).is_err() {
        return Vec::new();
    }
    (0..SAMPLES).map_while(|_| sample_stack(thread)).reduce(common_frames).unwrap_or_default()
}

extern "C" fn capture<Info>(_: c_int, _: *mut Info, _: *mut c_void) {
    let backtrace = Backtrace::force_capture();
    if let Ok(mut captured) = CAPTURED.lock() {
        *captured = Some(backtrace);
    }
}

fn sample_stack<T>(thread: &JoinHandle<T>) -> Option<Vec<String>> {
    thread.kill(SIGRTMIN()).ok()?;
    let backtrace = (0..CHECKS_MAX).find_map(|_| {
        sleep(PAUSE);
        CAPTURED.lock().ok()?.take()
    })?;
    Some(verdict::backtrace::symbols(&backtrace))
}

/// Returns the outer frames that both stacks have.
fn common_frames(mut first: Vec<String>, second: Vec<String>) -> Vec<String> {
    let count =
        first.iter().rev().zip(second.iter().rev()).take_while(|(first, second)| first == second).count();
    first.split_off(first.len() - count)
}
