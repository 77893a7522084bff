//! One part of the course: how much of it is written, and the command that grades it.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A part that students write.
pub struct Part {
    pub id: &'static str,
    /// The packages in which its functions are.
    pub packages: &'static [&'static str],
    /// Whether the course is complete without it.
    pub is_optional: bool,
    /// The lines that name its first function.
    pub first_step: &'static str,
    /// The file of each function, and the body with which it was handed out.
    pub holes: &'static [(&'static str, &'static str)],
    /// The name of each test, whether it belongs to an optional exercise, and the number of its task.
    pub tests: &'static [(&'static str, bool, Option<usize>)],
}

impl Part {
    /// Returns [`Part::first_step`], with the line at which the function's body is now.
    pub fn next_step(&self) -> String {
        let is_first = |hole: &&(&str, &str)| {
            let path = hole.1.split('"').nth(1).and_then(|label| label.split(' ').nth(1));
            path.is_some_and(|path| self.first_step.contains(&format!("{path},")))
        };
        let Some((file, body)) = self.holes.iter().find(is_first) else { return self.first_step.to_owned() };
        let text = std::fs::read_to_string(root().join(file)).unwrap_or_default();
        let line = text.lines().position(|line| line.contains(body)).map(|index| format!(":{}", index + 1));
        self.first_step.replacen(file, &format!("{file}{}", line.unwrap_or_default()), 1)
    }

    /// Returns the number of functions that still have the body with which they were handed out. Any doubt counts as
    /// an edit, because `lab` then examines the part. Unlike `lab`, this needs no build.
    pub fn count_unwritten(&self) -> usize {
        let compact = |text: &str| String::from_iter(text.split_ascii_whitespace());
        let is_unwritten = |&(n, hole): &(usize, &(&str, &str))| {
            let text = std::fs::read_to_string(root().join(hole.0)).unwrap_or_default();
            // Two stubs in a file may be equal.
            let equal_before = self.holes[..n].iter().filter(|other| *other == hole).count();
            compact(&text).matches(&format!("{{{}}}", compact(hole.1))).count() > equal_before
        };
        self.holes.iter().enumerate().filter(is_unwritten).count()
    }
}

/// Returns the command that grades `part` as `make` does. `tests` are the names of some of its tests, with commas.
pub fn grade(part: &str, tests: Option<&str>) -> Command {
    let mut lab = command("sh");
    lab.args(["labs/run", "--profile=quick", "labs", "lab", "grade", part]);
    lab.args(tests.into_iter().flat_map(|tests| ["--test", tests]));
    lab
}

/// Returns a command that starts `program` in the top folder.
pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    // Some editors set this for their own cargo. Builds with and without it replace each other.
    command.env_remove("RUSTC_BOOTSTRAP");
    // The variables that cargo has set for this package must not reach the builds of other packages.
    for (variable, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|start| variable.to_string_lossy().starts_with(start))
        {
            command.env_remove(variable);
        }
    }
    command
}

/// Returns the top folder of the tree.
pub fn root() -> PathBuf {
    // With this variable, cargo compiles the crate again if another tree has used the target folder.
    let _ = option_env!("TINYKV_TREE");
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
