//! The kinds of forbidden constructs, and their explanations for students.

/// A kind of Rust construct that student code must not use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Forbidden {
    /// Student code uses `unsafe` or assembly, which is forbidden.
    Unsafe,
    /// Student code declares a mutable global variable, which is forbidden.
    GlobalState,
    /// Student code installs a logger or sets the log level, which is forbidden.
    Logger,
    /// Student code accesses the file system, which is forbidden.
    Files,
    /// Student code uses sockets, child processes or other operating system services, which is forbidden.
    System,
    /// Student code starts a thread, which is forbidden.
    Threads,
    /// Student code catches panics, which is forbidden.
    Panics,
    /// Student code makes the compiler read a file or an environment variable, as `include_str!` and `env!`
    /// do. This is forbidden.
    CompileTimeInput,
    /// Student code redefines an assertion macro such as `assert!`, which is forbidden.
    Assertions,
    /// Imports that would hide the use of a forbidden module from the scan of student code.
    HiddenImport,
}

impl Forbidden {
    /// Returns the message that tells a student why this construct is forbidden, and what to do instead.
    pub fn message(self) -> &'static str {
        match self {
            Forbidden::Unsafe => {
                "Unsafe code is not allowed, because it can modify the tests that run in the same process. \
                 Use safe Rust."
            }
            Forbidden::GlobalState => {
                "A mutable global variable is not allowed, because all simulated peers would share it. \
                 Keep the state in a struct field. An immutable `static` is fine."
            }
            Forbidden::Logger => {
                "Setting the logger or its level is not allowed, because all simulated peers would share it. \
                 Use only the `log` macros."
            }
            Forbidden::Files => {
                "File access is not allowed, because the grader's sandbox blocks it and a simulated crash would \
                 not affect it. Use the storage that the function receives."
            }
            Forbidden::System => {
                "Sockets, pipes, child processes and `std::os` are not allowed, because the grader's sandbox \
                 blocks them. Send messages through the given interfaces."
            }
            Forbidden::Threads => {
                "Starting a thread is not allowed, because the simulation could not replay the run. \
                 Do the work in the calling thread."
            }
            Forbidden::Panics => {
                "Catching panics or replacing the panic hook is not allowed, because the tests detect failures \
                 by their panics. Return a `Result` instead."
            }
            Forbidden::CompileTimeInput => {
                "`include!`, `include_str!`, `include_bytes!`, `#[path]` and `env!` are not allowed, because the \
                 grader has neither your other files nor your environment. Declare a module with `mod`, or use \
                 `option_env!`."
            }
            Forbidden::Assertions => {
                "A macro with the name of a standard assertion is not allowed, because it would disable the \
                 checks in given code. Choose another name."
            }
            Forbidden::HiddenImport => {
                "Renaming `std`, `thread` or `process`, or importing them with `*`, is not allowed, because it \
                 hides forbidden items from this check. Import each item by its name."
            }
        }
    }
}

/// Forbidden constructs with their line numbers.
pub type Found = Vec<(usize, Forbidden)>;
