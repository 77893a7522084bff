//! The *workspace* is a temporary folder with the instructor's copy of the course, and the student trees made
//! from it. They share the build folder of the course under test, so that the libraries are compiled once.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use course::tree;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::manual::Rule;
use crate::page::Command;

/// The name of the instructor's tree.
const INSTRUCTOR: &str = "tinykv";
/// The folders with templates and fixtures, which must not pass for the files that a command writes.
const NOT_SEARCHED: [&str; 3] = [".git", "labs/grader", "tests/formats"];
/// The time after which a command counts as hanging.
const TIMEOUT: Duration = Duration::from_secs(3600);
const LINES_SHOWN: usize = 25;
/// The problem of a command whose program the test may not start.
pub const NOT_RUNNABLE: &str = "the test does not start this program: add `<!-- not run: REASON -->`";

pub struct Workspace<'a> {
    folder: PathBuf,
    target: PathBuf,
    /// The script that creates each tree.
    trees: &'a BTreeMap<String, String>,
}

impl<'a> Workspace<'a> {
    /// Creates a workspace in `folder`, with a copy of the course at `root`.
    pub fn new(root: &Path, folder: PathBuf, trees: &'a BTreeMap<String, String>) -> Result<Workspace<'a>> {
        let instructor = folder.join(INSTRUCTOR);
        tree::write(&tree::of_course(root, &[])?, &instructor, false)?;
        // The course does not need these files, but the instructor's book links to them.
        tree::write(&tree::files(&root.join("deploy"), &[])?, &instructor.join("deploy"), false)?;
        let target = labs::grade::build::target_folder(root);
        let workspace = Workspace { folder, target, trees };
        workspace.set_up(INSTRUCTOR)?;
        Ok(workspace)
    }

    /// Returns the folder of the tree `name`, which is created on first use.
    pub fn tree(&self, name: &str) -> Result<PathBuf> {
        if !self.folder.join(name).exists() {
            self.set_up(name)?;
        }
        Ok(self.folder.join(name))
    }

    fn set_up(&self, name: &str) -> Result<()> {
        println!("creating the tree {name}");
        let script = self.trees.get(name).with_context(|| format!("manual.toml has no tree `{name}`"))?;
        self.expect_success(&self.folder.join(INSTRUCTOR), script)
            .with_context(|| format!("cannot create {name}"))
    }

    /// Runs `command` in `tree`, and fails unless it does what `rule` says.
    pub fn check(&self, tree: &str, command: &Command, rule: &Rule) -> Result<()> {
        ensure!(command.is_runnable(), NOT_RUNNABLE);
        for needed_tree in &rule.needs {
            self.tree(needed_tree)?;
        }
        let folder = self.tree(tree)?;
        let run = || self.run(&folder, &format!("{}\n{}", rule.before, command.text), rule);
        let (status, output) =
            command.edit.as_ref().map_or_else(run, |edit| edit.while_applied(&folder, run))?;
        // A sentence such as "`make watch` grades on each save" only names the target, which asks for its variables.
        if command.is_in_prose && output.contains(&format!("*** {} needs ", command.text)) {
            return Ok(());
        }
        compare(status, &output, rule)?;
        self.expect_success(&folder, &rule.after)
            .with_context(|| format!("afterwards, `{}` fails", rule.after))
    }

    /// Returns the targets that make knows in `tree`.
    pub fn make_targets(&self, tree: &str) -> Result<BTreeSet<String>> {
        let (_, database) = self.run(&self.tree(tree)?, "make -pq help", &Rule::default())?;
        let lists = database.lines().filter_map(|line| line.strip_prefix(".PHONY: "));
        Ok(lists.flat_map(str::split_whitespace).map(str::to_owned).collect())
    }

    /// Returns all files and folders below the folders `names` of the workspace.
    pub fn paths<'n>(&self, names: impl Iterator<Item = &'n String>) -> Result<Vec<PathBuf>> {
        let (mut paths, mut pending) = (Vec::new(), Vec::from_iter(names.map(|name| self.folder.join(name))));
        while let Some(path) = pending.pop() {
            if path.is_dir() && !NOT_SEARCHED.iter().any(|name| path.ends_with(name)) {
                for entry in fs::read_dir(&path)? {
                    pending.push(entry?.path());
                }
            }
            paths.extend(path.exists().then_some(path));
        }
        Ok(paths)
    }

    fn expect_success(&self, folder: &Path, script: &str) -> Result<()> {
        let (status, output) = self.run(folder, script, &Rule::default())?;
        compare(status, &output, &Rule::default())
    }

    /// Runs `script` in `folder`. Returns its exit status, which is `None` after an interruption, and its output.
    fn run(&self, folder: &Path, script: &str, rule: &Rule) -> Result<(Option<i32>, String)> {
        let (input, log) = (tempfile::NamedTempFile::new()?, tempfile::NamedTempFile::new()?);
        fs::write(&input, &rule.input)?;
        let mut shell = self.shell();
        shell.args(["-ec", script]).current_dir(folder).stdin(File::open(&input)?);
        shell.stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?);
        if rule.interrupt {
            shell.process_group(0);
        }
        let (mut child, started_at) = (shell.spawn().context("cannot start bash")?, Instant::now());
        loop {
            let status = child.try_wait()?;
            let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
            if let Some(status) = status {
                return Ok((status.code(), output));
            }
            if rule.interrupt && output.contains(&rule.prints) || started_at.elapsed() > TIMEOUT {
                // SIGINT is ignored below a shell's background job, and the programs treat SIGTERM alike.
                kill_process_group(Pid::from_child(&child), Signal::TERM).or_else(|_| child.kill())?;
                child.wait()?;
                return Ok((None, output));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns a shell without the variables of make and cargo, and without the user's git configuration.
    fn shell(&self) -> std::process::Command {
        let is_kept = |name: &str| {
            ["PATH", "HOME", "TMPDIR", "CARGO_HOME", "RUSTUP_HOME"].contains(&name)
                || name.starts_with("SSL_")
                || name.to_lowercase().ends_with("_proxy")
        };
        let mut shell = std::process::Command::new("bash");
        shell.env_clear().envs(std::env::vars().filter(|(name, _)| is_kept(name)));
        shell.env("GIT_CONFIG_GLOBAL", "/dev/null").env("CARGO_TARGET_DIR", &self.target);
        shell.env("BUILT", self.target.join("debug"));
        shell.envs(["CARGO_INSTALL_ROOT", "XDG_DATA_HOME"].map(|name| (name, self.folder.join(".local"))));
        shell
    }
}

/// Fails unless `status` and `output` are those of `rule`. The error's cause is the end of the output.
fn compare(status: Option<i32>, output: &str, rule: &Rule) -> Result<()> {
    let expected = (!rule.interrupt).then_some(rule.status);
    let describe =
        |status: Option<i32>| status.map_or("an interruption".into(), |code| format!("status {code}"));
    let problem = if status != expected {
        format!("it ended with {} instead of {}", describe(status), describe(expected))
    } else if !output.contains(&rule.prints) {
        format!("it did not print `{}`", rule.prints)
    } else {
        return Ok(());
    };
    let lines = Vec::from_iter(output.lines());
    Err(anyhow!("\n{}", lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")).context(problem))
}
