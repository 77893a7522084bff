//! Stores the evidence about collected repositories in the output folder. Evidence is only ever added.
//!
//! Each assignment has its own file, so that its cells change only when it is graded again.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::files;
use crate::files::put;
use crate::results::store::ResultStore;
use crate::sources::collection::{member, submitter};
use crate::sources::download::Submitter;
use crate::sources::download::timeline::{Commit, Member, Sighting, Timeline};
use crate::sources::roster::Roster;
use crate::sources::time::Time;

const FOLDER: &str = "repositories";
/// The folder in which format 4 stored the default branches.
const FORMAT_4_FOLDER: &str = "commits";

/// The timelines by assignment, and by the name of the repository's submission. A repository has the same name in all
/// assignments.
#[derive(Debug, Default)]
pub struct Timelines(BTreeMap<String, BTreeMap<String, Timeline>>);

impl Timelines {
    /// Reads the timelines of `target` from the output folder `out`. `students` returns the submitters of a repository.
    pub fn load(
        &mut self,
        out: &Path,
        target: &str,
        students: impl Fn(&str) -> Vec<Submitter>,
    ) -> Result<()> {
        let mut timelines = read(&file(out, FOLDER, target))?;
        if timelines.is_empty() {
            let old: BTreeMap<String, DefaultBranch> = read(&file(out, FORMAT_4_FOLDER, target))?;
            let last = old.values().filter_map(|branch| branch.collected).max_by_key(|time| time.seconds());
            for (name, branch) in old {
                let timeline = branch.upgrade(&students(&name), last.unwrap_or_else(Time::now));
                timelines.insert(name, timeline);
            }
        }
        self.0.insert(target.to_owned(), timelines);
        Ok(())
    }

    pub fn get(&self, target: &str, name: &str) -> Option<&Timeline> {
        self.0.get(target)?.get(name)
    }

    /// Returns the time of the last collection with which `target` was graded.
    pub fn last_graded(&self, target: &str) -> Option<Time> {
        let times = self.0.get(target)?.values().flat_map(|timeline| &timeline.graded);
        times.copied().max_by_key(|time| time.seconds())
    }

    /// Adds to the timelines of `target` what release 0.5.0 has not recorded. `roster` has the assignment's teams.
    pub fn complete_format_4(&mut self, target: &str, roster: Option<&Roster>, results: &ResultStore) {
        for (name, timeline) in self.0.get_mut(target).into_iter().flatten() {
            // A repository without points may have its work on a branch that was not read.
            let has_points = |commit: &Commit| {
                let report = results
                    .grade_for(&commit.name(name), target)
                    .and_then(|grade| results.report(grade).ok()?.ok());
                report.is_some_and(|report| report.parts.iter().any(|part| part.points > 0))
            };
            if let Some(branch) = timeline.unread_branches.pop()
                && !timeline.commits.iter().any(has_points)
            {
                timeline.error =
                    Some(format!("its branch `{branch}` is not graded yet: run `grade-all` again"));
            }
            // A shared address shows a team. Students with separate repositories have the teams of the roster.
            for sighting in timeline.collections.iter_mut().chain(&mut timeline.failures) {
                if let ([old @ Member { team: None, .. }], Some(Roster { students })) =
                    (&mut sighting.members[..], roster)
                    && let Some(n) = students.iter().position(|student| submitter(student) == old.student)
                {
                    *old = member(students, n);
                }
            }
        }
    }

    /// Returns the names of the commits that `text` may stand for in `target`. Like git, it accepts any four
    /// or more leading digits of the id, as in `jdoe@1a2b3c4`.
    pub fn commits_named(&self, target: &str, text: &str) -> Vec<String> {
        let Some((stem, digits)) = text.rsplit_once('@').filter(|(_, digits)| digits.len() >= 4) else {
            return Vec::new();
        };
        let (repository, digits) = (format!("{stem}.git"), digits.to_lowercase());
        let commits = self.get(target, &repository).into_iter().flat_map(|timeline| &timeline.commits);
        commits
            .filter(|commit| commit.id.starts_with(&digits))
            .map(|commit| commit.name(&repository))
            .collect()
    }

    /// Adds `timeline` to the evidence for `target`, together with all stored evidence about the same repository.
    /// Returns the name of the repository's submission, which is usually `stem.git`, and the completed timeline.
    pub fn add(&mut self, target: &str, stem: &str, mut timeline: Timeline) -> (String, Timeline) {
        let name = self.name_for(stem, &timeline);
        self.0.values().filter_map(|by_name| by_name.get(&name)).for_each(|stored| timeline.merge(stored));
        timeline.graded.extend(self.get(target, &name).into_iter().flat_map(|stored| &stored.graded));
        timeline.graded.sort_by_key(|time| time.seconds());
        timeline.graded.dedup();
        self.0.entry(target.to_owned()).or_default().insert(name.clone(), timeline.clone());
        (name, timeline)
    }

    /// Returns the name of the stored repository with the address of `new`, or else the first name from
    /// `stem.git`, `stem_2.git` and so on that no other repository has.
    fn name_for(&self, stem: &str, new: &Timeline) -> String {
        let mut stored = self.0.values().flatten();
        if let Some((name, _)) = stored.find(|(_, old)| !new.address.is_empty() && old.address == new.address)
        {
            return name.clone();
        }
        let students = new.students();
        // Format 4 has no addresses, and an address that has never worked identifies nothing.
        let is_same = |old: &Timeline| match old.collections.last() {
            Some(last) => {
                old.address.is_empty() && new.collections.iter().any(|sighting| sighting.time == last.time)
            }
            None => old.students().iter().all(|student| students.contains(student)),
        };
        let mut names =
            [format!("{stem}.git")].into_iter().chain((2..).map(|number| format!("{stem}_{number}.git")));
        names
            .find(|name| self.0.values().filter_map(|by_name| by_name.get(name)).all(is_same))
            .unwrap_or_default()
    }

    /// Stores `timelines` for `target` in the output folder `out`. [`Timelines::add`] must have completed them.
    pub fn save(&mut self, out: &Path, target: &str, timelines: &BTreeMap<String, Timeline>) -> Result<()> {
        if timelines.is_empty() {
            return Ok(());
        }
        let stored = self.0.entry(target.to_owned()).or_default();
        stored.extend(timelines.clone());
        std::fs::create_dir_all(out.join(FOLDER))?;
        put(&file(out, FOLDER, target), &serde_json::to_string(stored)?)
    }
}

fn file(out: &Path, folder: &str, target: &str) -> PathBuf {
    out.join(folder).join(format!("{}.json", target.replace(['/', '.'], "_")))
}

fn read<T: DeserializeOwned>(file: &Path) -> Result<BTreeMap<String, T>> {
    if !files::exists(file)? {
        return Ok(BTreeMap::new());
    }
    serde_json::from_str(&course::read_text(file)?).with_context(|| {
        format!("cannot read {}: restore it, or delete it and grade each collection again", file.display())
    })
}

/// A repository in format 4.
#[derive(Default, Deserialize)]
#[serde(default)]
struct DefaultBranch {
    /// The first parents, in the order in which they were seen.
    commits: Vec<SeenCommit>,
    collected: Option<Time>,
    error: Option<String>,
    rewritten: Vec<Time>,
    other_branches: Vec<String>,
    is_retired: bool,
    has_unrelated_students: bool,
}

#[derive(Deserialize)]
struct SeenCommit {
    id: String,
    time: Time,
    seen: Time,
    missed: Option<Time>,
}

impl DefaultBranch {
    /// Returns the same evidence as a timeline. `last` is the time of the class's last collection.
    fn upgrade(self, students: &[Submitter], last: Time) -> Timeline {
        let times = self.commits.iter().flat_map(|commit| commit.missed.into_iter().chain([commit.seen]));
        let mut times = Vec::from_iter(times.chain(self.collected));
        times.sort_by_key(|time| time.seconds());
        times.dedup();
        let mut timeline =
            Timeline { unread_branches: self.other_branches, graded: vec![last], ..Timeline::default() };
        let (mut head, mut known_ids) = (None, HashSet::new());
        for time in times {
            let is_rewritten = self.rewritten.contains(&time);
            head.take_if(|_| is_rewritten);
            for SeenCommit { id, time, .. } in self.commits.iter().filter(|commit| commit.seen == time) {
                let (parents, date) = (Vec::from_iter(head.replace(id.clone())), time.unix_seconds());
                let commit = Commit { id: id.clone(), parents, date, code: id.clone(), ..Commit::default() };
                timeline.commits.extend(known_ids.insert(id).then_some(commit));
            }
            timeline.collections.push(Sighting { head: head.clone(), is_rewritten, ..Sighting::at(time) });
        }
        timeline.error = self.error.filter(|_| !self.is_retired);
        timeline.failures.extend(timeline.error.is_some().then(|| Sighting::at(last)));
        if let Some(latest) = timeline.failures.last_mut().or(timeline.collections.last_mut()) {
            latest.members = Member::without_teams(students, self.has_unrelated_students);
        }
        timeline
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the timeline of a repository of `login`, which was collected at `second`, or could never be
    /// fetched.
    fn timeline(address: &str, login: &str, second: Option<i64>) -> Timeline {
        let student = Submitter { login: login.to_owned(), ..Submitter::default() };
        let time = Time::from_unix_seconds(second.unwrap_or(0)).unwrap();
        let sightings =
            vec![Sighting { members: Member::without_teams(&[student], false), ..Sighting::at(time) }];
        let (collections, failures) =
            if second.is_some() { (sightings, Vec::new()) } else { (Vec::new(), sightings) };
        Timeline { address: address.to_owned(), collections, failures, ..Timeline::default() }
    }

    #[test]
    fn stored_repository_names_are_stable_and_unique() {
        for (case, stem, stored, expected) in [
            ("the same address", "red", timeline("x/ann", "bo", Some(1)), "red.git"),
            ("another address", "ann", timeline("x/other", "ann", Some(9)), "ann_2.git"),
            ("format 4, the same collection", "ann", timeline("", "ann", Some(9)), "ann.git"),
            ("format 4, another collection", "ann", timeline("", "ann", Some(1)), "ann_2.git"),
            ("the student's failed address", "ann", timeline("x/typo", "ann", None), "ann.git"),
            ("a namesake's failed address", "ann", timeline("x/typo", "ann2", None), "ann_2.git"),
        ] {
            let mut timelines = Timelines::default();
            timelines.add("project2aa", stem, stored);
            assert_eq!(
                timelines.add("project2ab", "ann", timeline("x/ann", "ann", Some(9))).0,
                expected,
                "{case}"
            );
        }
    }
}
