//! Handles what the code under test prints and logs: captures it for failure reports, and keeps it from
//! costing points.
//!
//! The supervisor connects a worker's standard output and standard error to one temporary file, and stops a
//! worker whose file grows too large. One `println!` in a function that runs millions of times would reach
//! that limit, so the worker *mutes* a noisy stream: it points the stream at `/dev/null`. Streams are not
//! muted from the start, because the report of a crash shows the last lines of the file.
//!
//! If the worker's environment has the variable `RUST_LOG`, [`capture`] turns the streams and the `log` crate
//! on for one run, and [`take`] returns the lines. The instructor's grader does not set the variable, so its
//! results never depend on what a student prints.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;

use log::LevelFilter;
use rustix::stdio::{dup2_stderr, dup2_stdout};

/// The size of the file at which one more stream is muted, in bytes.
const NOISY_BYTES: u64 = 1 << 20;
/// The maximum number of calls into the code under test between two checks of the file's size.
const CALLS_PER_CHECK_MAX: u32 = 256;
/// The maximum number of bytes that [`take`] returns. It keeps the newest.
const TAKEN_BYTES_MAX: u64 = 64 << 10;
/// The maximum length of a captured line, in characters.
const LINE_CHARS_MAX: usize = 400;

/// The maximum number of captured lines in the event log of a failure report. It shows the newest.
pub const REPORT_LINES: usize = 30;
/// The text that precedes a captured line in an event log.
pub const MARKER: &str = "│ ";

/// The streams that are muted. Standard error comes last, because it explains a stack overflow or an abort.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Muted {
    Neither,
    Stdout,
    Both,
}

/// The destination of the worker's output.
struct Sink {
    file: File,
    /// `/dev/null`, opened for reading only, which is all that the sandbox allows. Writes fail with `EBADF`,
    /// and the standard library treats that as success on its two output streams.
    null: File,
    muted: Muted,
    /// The most detailed level that `RUST_LOG` enables, or `None` if nothing is ever captured.
    level: Option<LevelFilter>,
    is_capturing: bool,
    /// The number of calls between two checks of the file's size. It doubles while the file stays empty.
    calls_per_check: u32,
    calls_left: u32,
    checked_bytes: u64,
}

thread_local! {
    static SINK: RefCell<Option<Sink>> = const { RefCell::new(None) };
}

/// Takes control of the process's output, on behalf of the tests that this thread runs. Does nothing if
/// standard output is not a file.
///
/// # Errors
/// A file descriptor cannot be opened or inspected.
pub fn install() -> io::Result<()> {
    let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    if !file.metadata()?.is_file() {
        return Ok(());
    }
    SINK.set(Some(Sink {
        file,
        null: File::open("/dev/null")?,
        muted: Muted::Neither,
        level: std::env::var("RUST_LOG").ok().map(|filter| Logger::install(&filter)),
        is_capturing: false,
        calls_per_check: 1,
        calls_left: 1,
        checked_bytes: 0,
    }));
    Ok(())
}

/// Prints the log records that `RUST_LOG` selects, in a process whose output is not captured.
pub fn log_to_stdout() {
    log::set_max_level(Logger::install(&std::env::var("RUST_LOG").unwrap_or_default()));
}

/// Counts a call into the code under test, and keeps the file small.
pub fn count_call() {
    with_sink(|sink| {
        sink.calls_left -= 1;
        if sink.calls_left == 0 {
            sink.check_size();
        }
    });
}

/// Calls `run`, during which [`take`] returns what is printed and logged.
pub fn capture<T>(run: impl FnOnce() -> T) -> T {
    /// Ends the capture, also if `run` panics.
    struct CaptureGuard;

    impl Drop for CaptureGuard {
        fn drop(&mut self) {
            with_sink(|sink| sink.set_capturing(false));
        }
    }

    with_sink(|sink| sink.set_capturing(true));
    let _end = CaptureGuard;
    run()
}

/// Returns the lines that were printed or logged since the last call. Returns none outside of [`capture`].
pub fn take() -> Vec<String> {
    with_sink(|sink| if sink.is_capturing { sink.take_lines() } else { Vec::new() }).unwrap_or_default()
}

/// Discards all further output of the process. Any thread may call this.
pub(crate) fn mute_all_threads() {
    if let Ok(null) = File::open("/dev/null") {
        let _ = (dup2_stdout(&null), dup2_stderr(&null));
    }
}

fn with_sink<T>(change: impl FnOnce(&mut Sink) -> T) -> Option<T> {
    SINK.with_borrow_mut(|sink| sink.as_mut().map(change))
}

// Errors are ignored below, because losing output must not fail a test.
impl Sink {
    fn file_size(&self) -> u64 {
        self.file.metadata().map_or(0, |metadata| metadata.len())
    }

    fn clear(&self) {
        // The file is in append mode, so the next write starts at offset 0.
        let _ = self.file.set_len(0);
    }

    fn check_size(&mut self) {
        let bytes = self.file_size();
        let is_quiet = bytes == std::mem::replace(&mut self.checked_bytes, bytes);
        self.calls_per_check = if is_quiet { (2 * self.calls_per_check).min(CALLS_PER_CHECK_MAX) } else { 1 };
        self.calls_left = self.calls_per_check;
        if bytes < NOISY_BYTES {
            return;
        }
        self.clear();
        if !self.is_capturing {
            self.muted = if self.muted == Muted::Neither { Muted::Stdout } else { Muted::Both };
            self.redirect_streams(self.muted);
        }
    }

    fn redirect_streams(&self, muted: Muted) {
        let _ = io::stdout().flush();
        let _ = dup2_stdout(if muted == Muted::Neither { &self.file } else { &self.null });
        let _ = dup2_stderr(if muted == Muted::Both { &self.null } else { &self.file });
    }

    fn set_capturing(&mut self, is_capturing: bool) {
        let Some(level) = self.level else { return };
        self.is_capturing = is_capturing;
        self.redirect_streams(if is_capturing { Muted::Neither } else { self.muted });
        self.clear();
        log::set_max_level(if is_capturing { level } else { LevelFilter::Off });
    }

    fn take_lines(&mut self) -> Vec<String> {
        let _ = io::stdout().flush();
        let size = self.file_size();
        if size == 0 {
            return Vec::new();
        }
        let start = size.saturating_sub(TAKEN_BYTES_MAX);
        let mut bytes = vec![0; (size - start) as usize];
        let _ = self.file.read_exact_at(&mut bytes, start);
        self.clear();
        String::from_utf8_lossy(&bytes).lines().map(sanitize_line).collect()
    }
}

/// Removes the control characters from `line`, and cuts it off after [`LINE_CHARS_MAX`] characters.
fn sanitize_line(line: &str) -> String {
    let mut chars = line.chars().map(|c| if c == '\t' { ' ' } else { c }).filter(|c| !c.is_control());
    let mut truncated: String = chars.by_ref().take(LINE_CHARS_MAX).collect();
    truncated.extend(chars.next().map(|_| '…'));
    truncated
}

/// Prints the records of the `log` crate that `RUST_LOG` selects. They go through standard output, so that
/// they stay in order with printed lines.
struct Logger(env_filter::Filter);

impl Logger {
    /// Installs the logger, and returns the most detailed level that `filter` enables.
    fn install(filter: &str) -> LevelFilter {
        let filter = env_filter::Builder::new().parse(filter).build();
        let level = filter.filter();
        let _ = log::set_logger(Box::leak(Box::new(Logger(filter))));
        level
    }
}

impl log::Log for Logger {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        self.0.enabled(metadata)
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.0.matches(record) {
            let _ = writeln!(io::stdout(), "[{} {}] {}", record.level(), record.target(), record.args());
        }
    }

    fn flush(&self) {}
}
