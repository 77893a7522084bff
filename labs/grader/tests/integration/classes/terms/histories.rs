//! Generates terms in which teams use branches, tags, merges, rebases, solved trees and wrong clocks, and
//! change their members. Other people push to a branch and open a pull request, and two assistants collect
//! and grade. The oracle bounds each cell by what was really on the server at each hour. It does not look at
//! the dates of commits.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::classes::changes::term;
use crate::classes::git::at;
use crate::classes::stub::Term;

const STUDENTS: [&str; 4] = ["ann", "bob", "cyd", "dee"];
const TEAMS: [&str; 2] = ["red", "blue"];
/// The references, each with the person who pushes to it.
const REFERENCES: [(&str, &str); 6] = [
    ("refs/heads/main", "student"),
    ("refs/heads/feature", "student"),
    ("refs/heads/master", "student"),
    ("refs/tags/done", "student"),
    ("refs/heads/feedback", "assistant"),
    ("refs/pull/1/head", "visitor"),
];
const PULL_REQUEST: usize = 5;
/// Each part, with the first hour after its deadline.
const PARTS: [(&str, i64); 2] = [("2aa", 6 * 24), ("2ac", 20 * 24)];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Edit {
    Work,
    Readme,
    /// Writes a function of 3a, which halves the points.
    LaterPart,
    Amend,
    /// Merges the next branch, whose last commit is the second parent.
    Merge,
    /// Merges the next branch, whose last commit is the first parent.
    Pull,
    MergePullRequest,
    /// Continues in a tree in which both parts are solved.
    SolvedTree,
    Rebase,
    DeleteBranch,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Push {
        team: usize,
        branch: usize,
        edit: Edit,
        points: u32,
        clock_error: i64,
    },
    /// Collects all teams, or only one.
    Collect {
        only: Option<usize>,
    },
    SwitchAssistant,
    Grade,
}

/// The time around one deadline.
#[derive(Clone, Debug)]
struct Period {
    swaps_members: bool,
    before: Vec<Step>,
    /// The collection at the deadline, unless it is missed.
    at_deadline: Option<Step>,
    after: Vec<Step>,
}

fn period() -> impl Strategy<Value = Period> {
    use Edit::{
        Amend, DeleteBranch, LaterPart, Merge, MergePullRequest, Pull, Readme, Rebase, SolvedTree, Work,
    };
    let steps = || {
        let common = [Work, Work, Work, Readme, LaterPart, Amend, Merge, Pull, Rebase, DeleteBranch];
        let edit = select([&common[..], &common, &[MergePullRequest, MergePullRequest, SolvedTree]].concat());
        let step =
            (0..20, select(&[0, 0, 1][..]), select(&[0, 0, 0, 0, 1, 1, 2, 3, 4, 5, 5][..]), edit, 1..=5u32);
        let step = step.prop_map(|(kind, team, branch, edit, fifths)| {
            let push = |clock_error| Step::Push { team, branch, edit, points: fifths * 20, clock_error };
            match kind {
                0 => Step::Collect { only: None },
                1 => Step::Collect { only: Some(team) },
                2 => Step::SwitchAssistant,
                3 => Step::Grade,
                4 => push(60),
                5 | 6 => push(-60),
                _ => push(0),
            }
        });
        proptest::collection::vec(step, 3..10)
    };
    (any::<bool>(), steps(), 0..8usize, steps()).prop_map(|(swaps_members, before, kind, after)| Period {
        swaps_members,
        before,
        at_deadline: (kind != 7).then_some(Step::Collect { only: (kind == 6).then_some(1) }),
        after,
    })
}

#[derive(Clone, Default)]
struct Commit {
    /// The hour at which the commit has reached the server.
    pushed: i64,
    points: [u32; 2],
    /// The points before the work on a later part, if that is the last work.
    finished: [u32; 2],
    later_edits: u32,
    parents: Vec<usize>,
    /// Whether the commit or an ancestor has come from a solved tree.
    is_solved: bool,
    /// The hour at which the commit has entered the history of a branch or tag.
    on_branch_or_tag: Option<i64>,
    /// Whether `main` has ever led to the commit through first parents.
    was_on_main: bool,
}

#[derive(Default)]
struct Server {
    commits: Vec<Commit>,
    branches: BTreeMap<usize, usize>,
    has_wrong_clock: bool,
}

impl Server {
    /// Records the places that the commits have at `hour`.
    fn record_places(&mut self, hour: i64) {
        let tips = self.branches.iter().filter(|(reference, _)| **reference != PULL_REQUEST);
        let mut pending = Vec::from_iter(tips.map(|(_, tip)| *tip));
        while let Some(commit) = pending.pop().map(|index| &mut self.commits[index]) {
            if commit.on_branch_or_tag.is_none() {
                commit.on_branch_or_tag = Some(hour);
                pending.extend(&commit.parents);
            }
        }
        let mut next = Some(self.branches[&0]);
        while let Some(commit) = next.map(|index| &mut self.commits[index]) {
            (commit.was_on_main, next) = (true, commit.parents.first().copied());
        }
    }
}

/// The truth about a part whose deadline has passed.
struct Deadline {
    teams: [usize; 4],
    /// For each team, the points of the best reference at the deadline, if the team was collected then.
    collected_points: [Option<u32>; 2],
    /// Each student's last cell without an entry.
    cells: [f64; 4],
}

struct Run {
    term: Term,
    hour: i64,
    teams: [usize; 4],
    servers: [Server; 2],
    deadlines: Vec<Deadline>,
    /// The students who have changed teams.
    moved_students: BTreeSet<usize>,
}

impl Run {
    fn apply(&mut self, step: Step, part: usize) -> Result<(), TestCaseError> {
        match step {
            Step::Push { team, branch, edit, points, clock_error } => {
                if let Some(commit) = self.edit(team, branch, edit, (part, points)) {
                    self.push(team, branch, commit, clock_error);
                }
            }
            Step::Collect { only } => _ = self.enrol(only).collect(at(self.hour)),
            Step::SwitchAssistant => _ = self.enrol(None).switch_folders().collect(at(self.hour)),
            Step::Grade => self.grade()?,
        }
        self.hour += 5;
        Ok(())
    }

    fn enrol(&self, only_team: Option<usize>) -> &Term {
        let students = STUDENTS
            .iter()
            .zip(self.teams)
            .filter(|(_, team)| only_team.is_none_or(|only_team| only_team == *team));
        let rows = students.map(|(student, team)| format!("\n{student},{0},@{0}", TEAMS[team]));
        self.term.enrol(&format!("login,team,repository{}", String::from_iter(rows)))
    }

    /// Returns the commit that `edit` makes, if it makes one. A new branch starts at `main`.
    fn edit(
        &mut self,
        team: usize,
        branch: usize,
        edit: Edit,
        (part, points): (usize, u32),
    ) -> Option<Commit> {
        let Server { commits, branches, .. } = &mut self.servers[team];
        let other = if edit == Edit::MergePullRequest { PULL_REQUEST } else { (branch + 1) % 2 };
        let [tip, other] = [branch, other].map(|n| *branches.get(&n).unwrap_or(&branches[&0]));
        let mut commit = Commit { parents: vec![tip], ..commits[tip].clone() };
        match edit {
            Edit::DeleteBranch if branch > 0 => {
                branches.remove(&branch)?;
                self.term.git(TEAMS[team], &["update-ref", "-d", REFERENCES[branch].0], "");
                return None;
            }
            Edit::Readme | Edit::DeleteBranch => return Some(commit),
            Edit::LaterPart => {
                let points = commit.points.map(|points| points / 2);
                return Some(Commit { points, later_edits: commit.later_edits + 1, ..commit });
            }
            Edit::Amend => commit.parents.clone_from(&commits[tip].parents),
            Edit::Merge | Edit::MergePullRequest if tip != other => commit.parents = vec![tip, other],
            Edit::Pull if tip != other => commit.parents = vec![other, tip],
            Edit::Rebase => commit.parents = vec![other],
            Edit::SolvedTree => (commit.is_solved, commit.points) = (true, [100; 2]),
            Edit::Work | Edit::Merge | Edit::MergePullRequest | Edit::Pull => {}
        }
        commit.is_solved |= commit.parents.iter().any(|parent| commits[*parent].is_solved);
        if ![Edit::Rebase, Edit::SolvedTree].contains(&edit) {
            commit.points[part] = points;
        }
        let later_edits = commit.parents.first().map_or(0, |parent| commits[*parent].later_edits);
        Some(Commit { finished: commit.points, later_edits, ..commit })
    }

    fn push(&mut self, team: usize, branch: usize, commit: Commit, clock_error: i64) {
        let (server, (name, person), date) =
            (&mut self.servers[team], REFERENCES[branch], at(self.hour + clock_error));
        let mark = server.commits.len() + 1;
        let mut script =
            format!("commit {name}\nmark :{mark}\ncommitter {person} <{person}@x> {date} +0000\ndata 0\n");
        for (word, parent) in ["from", "merge"].iter().zip(&commit.parents) {
            script += &format!("{word} :{}\n", parent + 1);
        }
        let Commit { points: [first, second], later_edits, .. } = commit;
        let code = format!(
            "// 2aa earns {first}\n// 2ac earns {second}\nfn has_unapplied_conf_change() {{ {later_edits} }}"
        );
        let solved = commit.is_solved.then(|| ("labs/stamped.toml", "open = ['2b']".to_owned()));
        for (file, text) in
            [("raft/src/election.rs", code), ("README.md", mark.to_string())].into_iter().chain(solved)
        {
            script += &format!("M 644 inline {file}\ndata {}\n{text}\n", text.len());
        }
        let marks = self.term.path(TEAMS[team]).display().to_string();
        let marks = [format!("--import-marks-if-exists={marks}"), format!("--export-marks={marks}")];
        self.term.git(TEAMS[team], &["fast-import", "--quiet", "--force", &marks[0], &marks[1]], &script);
        server.branches.insert(branch, server.commits.len());
        server.commits.push(Commit {
            pushed: self.hour,
            on_branch_or_tag: None,
            was_on_main: false,
            ..commit
        });
        server.record_places(self.hour);
        server.has_wrong_clock |= clock_error != 0;
    }

    fn pass_deadline(&mut self, part: usize, collection: Option<Step>) -> Result<(), TestCaseError> {
        self.hour = PARTS[part].1;
        let collected_points = [0, 1].map(|team| {
            let Server { commits, branches, .. } = &self.servers[team];
            let is_collected =
                matches!(collection, Some(Step::Collect { only }) if only.is_none_or(|only| only == team));
            // Later work in a pull request does not make a commit of the repository a candidate.
            let points = |(reference, tip): (&usize, &usize)| match *reference {
                PULL_REQUEST => commits[*tip].points[part],
                _ => commits[*tip].finished[part],
            };
            branches.iter().map(points).max().filter(|_| is_collected)
        });
        self.deadlines.push(Deadline { teams: self.teams, collected_points, cells: [0.0; 4] });
        collection.into_iter().chain([Step::Grade]).try_for_each(|step| self.apply(step, part))
    }

    /// Grades the parts that are due, and checks their cells.
    fn grade(&mut self) -> Result<(), TestCaseError> {
        if self.deadlines.is_empty() {
            return Ok(());
        }
        PARTS[..self.deadlines.len()].iter().for_each(|(part, _)| _ = self.enrol(None).grade_commits(part));
        let scores = self.term.rewrite().unwrap();
        for (part, deadline) in self.deadlines.iter_mut().enumerate() {
            for (student, name) in STUDENTS.iter().enumerate() {
                let (team, actions) = (deadline.teams[student], &scores.targets[part].actions);
                let (server, collected_points) = (&self.servers[team], deadline.collected_points[team]);
                let has_entry = |text: &str| {
                    actions.iter().any(|action| action.who == *name && action.what.contains(text))
                };
                let context = format!("{name} in {} at hour {}: {actions:#?}", PARTS[part].0, self.hour);
                let Some(cell) = scores.rows[student].values[part] else {
                    let may_be_in_doubt = |commit: &Commit| {
                        let is_on_time_on_branch =
                            commit.on_branch_or_tag.is_some_and(|hour| hour < PARTS[part].1);
                        commit.points[part] > 0 && (commit.is_solved || !is_on_time_on_branch)
                    };
                    let has_reason = collected_points.is_none()
                        || has_entry("would give") && server.commits.iter().any(may_be_in_doubt)
                        || server.has_wrong_clock
                        || has_entry("more than 10")
                        || has_entry("on the folder");
                    prop_assert!(has_entry("") && has_reason, "empty for {context}");
                    continue;
                };
                if collected_points.is_none()
                    && (server.has_wrong_clock || self.moved_students.contains(&student))
                {
                    continue;
                }
                // Between two collections, a wrong clock can hide late days, but never the first.
                let days_max = if server.has_wrong_clock { 1 } else { 10 };
                let value = |commit: &Commit| {
                    let days = ((commit.pushed - PARTS[part].1).div_euclid(24) + 1).clamp(0, days_max);
                    // Without a collection at the deadline, the time of a merge is unknown.
                    let is_on_time = |hour| days == 0 && (hour < PARTS[part].1 || collected_points.is_none());
                    let has_clear_authorship =
                        commit.was_on_main && days > 0 || commit.on_branch_or_tag.is_some_and(is_on_time);
                    let points =
                        if has_clear_authorship && !commit.is_solved { commit.points[part] } else { 0 };
                    f64::from(points) * (10 - days) as f64 / 10.0
                };
                let max_points = server.commits.iter().map(value).fold(0.0, f64::max);
                let min_points =
                    collected_points.map_or(0.0, |points| deadline.cells[student].max(points.into()));
                prop_assert!(
                    (min_points..=max_points).contains(&cell),
                    "{cell} is not in {min_points}..={max_points} for {context}"
                );
                // The last commit of a late day is known only when that day is over.
                deadline.cells[student] =
                    if self.hour <= PARTS[part].1 + 5 { cell } else { deadline.cells[student] };
            }
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 12,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 100,
        ..ProptestConfig::default()
    })]

    #[test]
    #[ignore = "builds many git repositories"]
    fn on_time_work_keeps_its_points_and_only_commits_of_clear_authorship_count(periods in [period(), period()]) {
        let mut run = Run {
            term: term("", 0),
            hour: 0,
            teams: [0, 0, 1, 1],
            servers: Default::default(),
            deadlines: Vec::new(),
            moved_students: BTreeSet::new(),
        };
        (0..TEAMS.len()).for_each(|team| run.push(team, 0, Commit::default(), 0));
        run.apply(Step::Collect { only: None }, 0)?;
        for (part, period) in periods.into_iter().enumerate() {
            run.hour = PARTS[part].1 - 48;
            if period.swaps_members {
                run.teams.swap(1, 2);
                run.moved_students.extend([1, 2]);
            }
            period.before.into_iter().try_for_each(|step| run.apply(step, part))?;
            run.pass_deadline(part, period.at_deadline)?;
            period.after.into_iter().try_for_each(|step| run.apply(step, part))?;
        }
        run.apply(Step::Collect { only: None }, 1)?;
        run.grade()?;
    }
}
