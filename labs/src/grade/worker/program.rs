//! The command line and environment of a test process (worker).

use std::path::PathBuf;

use verdict::Watchdog;

/// The program that runs tests.
#[derive(Clone, Debug)]
pub struct Program {
    /// Path of the executable.
    pub path: PathBuf,
    /// The command-line arguments.
    pub args: Vec<String>,
    /// The complete environment of the process. No other variables are inherited.
    pub env: Vec<(String, String)>,
}

impl Program {
    /// Returns this command with `RUST_LOG` set, which makes the worker put printed and logged lines into its
    /// failure reports. As with `env_logger`, only errors are logged by default.
    pub fn capturing_output(mut self) -> Program {
        self.env.push(("RUST_LOG".into(), std::env::var("RUST_LOG").unwrap_or_else(|_| "error".into())));
        self
    }

    /// Returns a copy of this command whose worker has a watchdog with the given `task`.
    pub(crate) fn with_watchdog(&self, task: Watchdog) -> Program {
        let mut program = self.clone();
        program.env.push((Watchdog::VARIABLE.into(), task.encode()));
        program
    }

    /// Returns this command with the prefix `starter` in front. The prefix is a launcher, such as a sandbox,
    /// that executes the program.
    pub fn by(self, starter: &[String]) -> Program {
        let [first, rest @ ..] = starter else { return self };
        let path = self.path.display().to_string();
        let args = rest.iter().cloned().chain([path]).chain(self.args).collect();
        Program { path: first.into(), args, env: self.env }
    }
}
