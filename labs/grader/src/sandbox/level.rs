//! How strongly a process is confined, and what kind of process it is.

use std::fmt;

/// The strength of the sandbox, named after the strongest mechanism in use. Each variant includes those
/// before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Resource limits and a cleared environment.
    Limits,
    /// A seccomp filter.
    Seccomp,
    /// Landlock, at one of [`super::LANDLOCK_LEVELS`].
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

/// The kind of process that is confined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A test process, which runs student code.
    Worker,
    /// A build process, which reads student code but does not run it: cargo, rustc, the linker, or the shell
    /// that starts them.
    Compiler,
}
