//! Catches panics of the code under test, together with their source location.

use std::any::Any;
use std::backtrace::Backtrace;
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Once};

use verdict::backtrace;

/// The prefix of a `todo!` panic message, before the text that names the unimplemented function.
const TODO_PREFIX: &str = "not yet implemented: ";

/// Maximum number of bytes kept of a panic message.
const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// The crates in which students write code.
const STUDENT_CRATES: [&str; 4] = ["kv", "percolator", "raft", "scheduler"];

/// A caught panic.
#[derive(Clone, Debug, Default)]
pub struct Panic {
    /// The panic message.
    pub message: String,
    /// Source file and line, as in `raft/src/log.rs:88`; empty if not known.
    pub place: String,
    /// The stack, in a student's own run. Its symbols are looked up only for a report.
    pub stack: Option<Arc<Backtrace>>,
}

impl Panic {
    /// Returns the panic's location and message, and the students' functions on its stack.
    pub fn describe(&self) -> String {
        let mut symbols = self.stack.as_deref().map(backtrace::symbols).unwrap_or_default();
        symbols.retain(|symbol| backtrace::is_in(symbol, |name| STUDENT_CRATES.contains(&name)));
        let paths = backtrace::item_paths(symbols.iter());
        let functions = if paths.is_empty() { String::new() } else { backtrace::describe(&paths) };
        format!("{}: {}{functions}", self.place, self.message)
    }

    /// Returns the text of the `todo!` that caused this panic, if one did.
    pub fn not_implemented(&self) -> Option<&str> {
        self.message.strip_prefix(TODO_PREFIX)
    }

    /// Returns whether the worker raised this panic in place of a call that would not return.
    pub fn is_interruption(&self) -> bool {
        self.message == crate::calls::INTERRUPTED
    }

    /// Returns whether the panic happened in the harness rather than in the code under test.
    pub fn is_ours(&self) -> bool {
        ["tests/harness/", "tests/raft/", "tests/cluster/", "tests/client/", "tests/verdict/"]
            .iter()
            .any(|folder| self.place.starts_with(folder))
    }
}

thread_local! {
    static LAST: RefCell<Option<Panic>> = const { RefCell::new(None) };
    /// Whether this thread is inside `catch`. Panics outside it are printed as usual.
    static CATCHING: Cell<bool> = const { Cell::new(false) };
}

/// Number of panics that happened outside `catch`, on any thread.
static UNCAUGHT_PANICS: AtomicUsize = AtomicUsize::new(0);

/// Returns the number of panics outside `catch`, on any thread, since `catch` was first called.
pub fn elsewhere() -> usize {
    UNCAUGHT_PANICS.load(Ordering::SeqCst)
}

/// Calls `body`, and catches a panic in it. Nothing is printed.
///
/// # Errors
/// The message and source location of the panic, if `body` panics.
pub fn catch<T>(body: impl FnOnce() -> T) -> Result<T, Panic> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let default_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if CATCHING.try_with(Cell::get).unwrap_or(false) {
                record_panic(info);
            } else {
                UNCAUGHT_PANICS.fetch_add(1, Ordering::SeqCst);
                default_hook(info);
            }
        }));
    });
    LAST.set(None);
    let outer = CATCHING.replace(true);
    let caught = catch_unwind(AssertUnwindSafe(body));
    CATCHING.set(outer);
    caught.map_err(|payload| {
        let recorded = LAST.take();
        // A payload may be anything, and may even panic when it is dropped.
        let message = payload_text(payload.as_ref());
        std::mem::forget(payload);
        recorded.unwrap_or(Panic { message, ..Panic::default() })
    })
}

fn record_panic(info: &PanicHookInfo<'_>) {
    let place =
        info.location().map_or(String::new(), |location| format!("{}:{}", location.file(), location.line()));
    // Only a student's own runs set this variable. In the instructor's sandbox, a worker opens no more files.
    let stack = std::env::var_os("RUST_LOG").map(|_| Arc::new(Backtrace::force_capture()));
    let panic = Panic { message: payload_text(info.payload()), place, stack };
    // Keep the first panic, which is the cause, and ignore those during unwinding.
    let _ = LAST.try_with(|last| last.borrow_mut().get_or_insert(panic).message.len());
}

fn payload_text(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
    let text = text.unwrap_or("a panic without a message");
    text[..text.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_is_caught_with_its_source_location() {
        let caught = catch(|| panic!("boom {}", 7)).expect_err("it panics");
        assert_eq!(caught.message, "boom 7");
        assert!(caught.place.contains("panics.rs:"), "{}", caught.place);
        assert_eq!(catch(|| 5).expect("it does not panic"), 5);
    }

    #[test]
    fn todo_panic_is_recognised_as_not_implemented() {
        let panic =
            Panic { message: "not yet implemented: 2aa: raft::Raft::tick".into(), ..Panic::default() };
        assert_eq!(panic.not_implemented(), Some("2aa: raft::Raft::tick"));
    }
}
