//! The work and the problems that a run leaves to the next, in `class/job/state.toml`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::class::calendar::Times;
use crate::files;

const FILE: &str = "state.toml";
/// The newest version of the file that this grader can read. Format 1 had a file for each field, and no version.
const VERSION: i64 = 2;
const FORMAT_1_FILES: [&str; 4] = ["schedule", "collected", "pending", "inputs"];
/// The file from which `labs/grader/job/run` learns, without the grader, that a run has nothing to do.
const IDLE_FILE: &str = "idle";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    version: i64,
    /// The parent of the job's last commit, unless the job has not read all commits up to it. If the branch's last
    /// commit has another parent, the instructor has changed something.
    pub parent: Option<String>,
    /// The time of the last whole collection, in seconds since 1970. `None` asks for one.
    pub collected: Option<i64>,
    /// The targets that remain to be graded.
    pub pending: BTreeSet<String>,
    /// The graded targets that have submissions without a result.
    pub incomplete: BTreeSet<String>,
    /// The version of the course and the target whose tests were last built ahead of their deadline.
    pub rehearsed: String,
    /// The titles of the last run's problems, without their causes.
    pub problems: Vec<String>,
    pub schedule: Times,
    /// The targets whose feedback remains to be returned, each with the repositories that have it.
    pub feedback: BTreeMap<String, BTreeSet<String>>,
}

impl State {
    /// Reads the state in `folder`. A damaged one is replaced, because a run can derive it from the other files.
    pub fn read(folder: &Path) -> Result<State> {
        let read = |name: &str| {
            let file = folder.join(name);
            let bytes = if files::exists(&file)? { std::fs::read(&file) } else { Ok(Vec::new()) };
            let bytes = bytes.with_context(|| format!("cannot read {}", file.display()))?;
            anyhow::Ok(String::from_utf8_lossy(&bytes).into_owned())
        };
        let table: toml::Table = read(FILE)?.parse().unwrap_or_default();
        let version = table.get("version").and_then(toml::Value::as_integer).unwrap_or(1);
        ensure!(
            version <= VERSION,
            "class/job/{FILE} has version {version}, but this grader reads up to version {VERSION}: use a newer grader"
        );
        let mut state = State { version: VERSION, ..table.try_into().unwrap_or_default() };
        // The other fields of format 1 do not matter, because the upgrade is a change that makes all work due.
        let time = |line: &str| {
            line.split_once(' ').and_then(|(time, target)| Some((time.parse().ok()?, target.into())))
        };
        state.schedule.extend(read("schedule")?.lines().filter_map(time));
        Ok(state)
    }

    /// Writes this state into `folder`. `idle` has the time until which no run has work, and the hash of the key.
    pub fn write(&self, folder: &Path, idle: Option<(i64, &str)>) -> Result<()> {
        std::fs::create_dir_all(folder)?;
        files::put(&folder.join(FILE), &toml::to_string(self)?)?;
        match idle.zip(self.parent.as_ref()) {
            Some(((until, key), parent)) => {
                files::put(&folder.join(IDLE_FILE), &format!("{parent} {until} {key}\n"))?
            }
            None => files::remove(&folder.join(IDLE_FILE))?,
        }
        FORMAT_1_FILES.iter().try_for_each(|name| files::remove(&folder.join(name)))
    }

    /// Returns whether the last run in `folder` has left no work for the time `now`, with the key that has this hash.
    pub fn is_idle(folder: &Path, key: &str, now: i64) -> bool {
        let line = course::read_text(folder.join(IDLE_FILE)).unwrap_or_default();
        matches!(Vec::from_iter(line.split_whitespace())[..], [_, until, hash] if hash == key && until.parse().is_ok_and(|until: i64| now < until))
    }

    /// Returns the targets that have a collection after the time `from` and up to `to`, in the order of the first.
    pub fn targets_between(&self, from: i64, to: i64) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let times =
            self.schedule.iter().filter(|(time, target)| from < *time && *time <= to && seen.insert(target));
        times.map(|(_, target)| target.clone()).collect()
    }

    /// Returns the time of the first collection after `now`.
    pub fn next_collection(&self, now: i64) -> Option<i64> {
        self.schedule.iter().map(|(time, _)| *time).find(|time| *time > now)
    }

    /// Returns whether the last run has left work or a problem.
    pub fn is_unfinished(&self) -> bool {
        !(self.pending.is_empty() && self.feedback.is_empty() && self.problems.is_empty())
    }
}
