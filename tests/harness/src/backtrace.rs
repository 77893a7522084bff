//! Takes the backtrace of the thread that runs a test, from another thread.
//!
//! The stack is sampled several times, and only the frames that all samples share are kept. For an endless
//! loop, the innermost of them is the function that contains the loop.

#[cfg(any(test, not(target_os = "linux")))]
mod sample;
#[cfg(target_os = "linux")]
mod signal;

#[cfg(not(target_os = "linux"))]
pub(crate) use sample::stuck_frames;
#[cfg(target_os = "linux")]
pub(crate) use signal::stuck_frames;
