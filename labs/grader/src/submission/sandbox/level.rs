//! How strongly a process is confined, and what kind of process it is.

use std::fmt;

/// The strength of the sandbox, named after the strongest mechanism in use. Each variant includes those
/// before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The weakest sandbox level: the student's code runs only with resource limits, and with its environment
    /// variables cleared.
    Limits,
    /// The middle sandbox level: in addition to the resource limits, a seccomp filter restricts the system
    /// calls that the student's code can make.
    Seccomp,
    /// The strongest sandbox level: in addition to seccomp, Linux's Landlock restricts file access. The value
    /// is the Landlock ABI version in use, one of [`super::LANDLOCK_LEVELS`].
    Landlock(u8),
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Level::Limits => f.write_str("limits"),
            Level::Seccomp => f.write_str("seccomp"),
            Level::Landlock(abi) => write!(f, "landlock-{abi}"),
        }
    }
}

/// The kind of process that runs in the grader's sandbox. It determines what the process is allowed to do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A test process, which runs student code.
    Worker,
    /// A build process, which reads student code but does not run it: cargo, rustc, the linker, or the shell
    /// that starts them.
    Compiler,
}
