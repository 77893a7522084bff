//! Chooses the submission that counts for each student in one assignment, or finds why that is not possible.

use std::collections::{BTreeSet, HashMap, HashSet};

use labs::submission::unused;

use super::attempts::{Attempt, latest};
use super::index::RepositoryIndex;
use super::memberships::Memberships;
use super::owners::{Assignment, Owners};
use super::policy::{OVERRIDES, Policy, SETTINGS, SUBMISSIONS, key};
use crate::class::actions::{Action, Problem, blocking_problem, review_notes};
use crate::class::entry::{Entry, OUTDATED};
use crate::results::report::{Report, Status};
use crate::results::store::{Grade, ResultStore, Standing};
use crate::sources::download::graph::Graph;
use crate::sources::roster::Student;
use crate::submission::intake::UNUSED_CODE;
use crate::submission::prepare::{UNREADABLE, solved_tree_message};

/// The submissions for one assignment with their results and owners. A submission is identified by its index.
pub struct Submissions<'a> {
    pub attempts: Vec<Attempt<'a>>,
    /// The result of each submission.
    pub entries: Vec<Entry>,
    pub assignment: Assignment,
    /// The commits of each collected repository.
    pub graphs: HashMap<RepositoryIndex, Graph<'a>>,
    pub memberships: Memberships<'a>,
    /// The students for whom `submissions.csv` chooses a commit, by the commit's name.
    chosen_commits: HashMap<&'a str, Vec<usize>>,
    /// The students with the teams that they had for this assignment.
    students: Vec<Student>,
    /// Each student's own submissions.
    own_submissions: Vec<Vec<usize>>,
    /// For each student, the submissions with code that may be that student's.
    pub possible_submissions: Vec<Vec<usize>>,
    /// The teams in the roster of which a member has submitted code, in lowercase.
    teams_with_code: HashSet<String>,
    /// Whether a submission that may have code has an unknown submitter.
    has_unmatched: bool,
    /// The names that `submissions.csv` ignores.
    ignored: HashSet<String>,
}

/// The submission that counts for one student.
#[derive(Default)]
pub struct Choice {
    /// The latest submission, or several with the same points. `None` if the points are unknown, and empty if
    /// the student has submitted no code.
    pub counted_submissions: Option<Vec<usize>>,
    /// The explanation for the gradebook, if one is needed.
    pub remark: String,
    /// The kind of problem, if the instructor should look at the remark.
    pub problem: Option<Problem>,
}

impl Choice {
    /// Returns the choice for a student whose points are unknown.
    pub fn unknown(problem: Problem, remark: impl Into<String>) -> Choice {
        Choice { counted_submissions: None, remark: remark.into(), problem: Some(problem) }
    }
}

impl<'a> Submissions<'a> {
    pub fn new(
        results: &ResultStore,
        mut attempts: Vec<Attempt<'a>>,
        mut assignment: Assignment,
        students: Vec<Student>,
        policy: &Policy,
    ) -> anyhow::Result<Self> {
        let mut chosen_commits = HashMap::new();
        // A commit belongs to the students of its repository, which also has the problems in matching them.
        for (n, name) in
            attempts.iter().enumerate().filter_map(|(n, attempt)| Some((n, attempt.repository()?)))
        {
            let repository = attempts.binary_search_by_key(&name, |attempt| attempt.name);
            let students =
                repository.map(|index| assignment.owners[index].students.clone()).unwrap_or_default();
            let assigned_owners =
                std::mem::replace(&mut assignment.owners[n], Owners { students, ..Owners::default() });
            chosen_commits
                .extend(attempts[n].correction.map(|_| (attempts[n].name, assigned_owners.students)));
        }
        let target = attempts.first().map(|attempt| attempt.target);
        let ignored =
            policy.corrections.iter().filter(|row| Some(&*row.scope.target) == target && row.is_ignored());
        let ignored = ignored.map(|row| key(&row.submission)).collect();
        let (mut own_submissions, mut teams_with_code, mut has_unmatched) =
            (vec![Vec::new(); students.len()], HashSet::new(), false);
        let mut possible_submissions = own_submissions.clone();
        for (n, (attempt, owners)) in attempts.iter().zip(&assignment.owners).enumerate() {
            let is_open = attempt.record.has_code && attempt.details.is_some();
            owners
                .candidates
                .iter()
                .filter(|_| is_open)
                .for_each(|student| possible_submissions[*student].push(n));
            owners.students.iter().for_each(|student| own_submissions[*student].push(n));
            if may_have_code(attempt) {
                teams_with_code
                    .extend(owners.students.iter().map(|student| students[*student].team.to_lowercase()));
                has_unmatched |= !owners.problems.is_empty();
            }
        }
        teams_with_code.remove("");
        let entries = attempts.iter().map(|attempt| entry(results, attempt)).collect::<Result<_, _>>()?;
        let graphs = (0..)
            .map(RepositoryIndex)
            .zip(&attempts)
            .filter_map(|(n, attempt)| Some((n, Graph::new(attempt.timeline?))));
        let graphs: HashMap<_, _> = graphs.collect();
        for (RepositoryIndex(repository), graph) in &graphs {
            for node in graph.nodes.iter() {
                let name = node.commit.name(attempts[*repository].name);
                let commit = attempts.binary_search_by_key(&&*name, |attempt| attempt.name).ok();
                commit.zip(node.push_time).into_iter().for_each(|(n, time)| attempts[n].set_push_time(time));
            }
        }
        Ok(Submissions {
            graphs,
            memberships: Memberships::new(&attempts, &assignment, policy),
            chosen_commits,
            attempts,
            entries,
            assignment,
            students,
            own_submissions,
            possible_submissions,
            teams_with_code,
            has_unmatched,
            ignored,
        })
    }

    /// Replaces each result that `is_outdated` with an error.
    pub fn discard_outdated(&mut self, is_outdated: impl Fn(&Grade, &Report) -> bool) {
        for (entry, attempt) in self.entries.iter_mut().zip(&self.attempts) {
            if entry.grade().is_some_and(|(grade, report)| is_outdated(grade, report)) {
                entry.graded =
                    Err(format!("{OUTDATED}: run `grade-all` on {} again", attempt.download_name()));
            }
        }
    }

    /// Returns the index of the submission `name`.
    pub fn index_of(&self, name: &str) -> Option<usize> {
        self.attempts.binary_search_by_key(&name, |attempt| attempt.name).ok()
    }

    pub fn is_ignored(&self, name: &str) -> bool {
        self.ignored.contains(name)
    }

    /// Returns whether the instructor has chosen the `commit` with this name for `student`.
    pub fn is_chosen_for(&self, commit: &str, student: usize) -> bool {
        self.chosen_commits.get(commit).is_some_and(|students| students.contains(&student))
    }

    /// Records that the row which chooses `commit` for `student` has taken effect, if there is one.
    pub fn use_choice(&self, commit: &str, student: usize) {
        let chosen = self.index_of(commit).filter(|_| self.is_chosen_for(commit, student));
        chosen.and_then(|n| self.attempts[n].correction).into_iter().for_each(|row| row.is_used.set(true));
    }

    /// Returns a student of the roster, or a dropped one.
    pub fn student(&self, student: usize) -> &Student {
        &self.students[student]
    }

    /// Returns the students who get credit for the submission `n`, with their partners.
    pub fn team_of(&self, n: usize) -> BTreeSet<usize> {
        let owners = self.assignment.owners[n].students.iter();
        owners
            .flat_map(|student| self.assignment.partners[*student].iter().chain([student]))
            .copied()
            .collect()
    }

    /// Returns the submissions of `student` and of that student's partners.
    pub fn shared_with(&self, student: usize) -> BTreeSet<usize> {
        let members = self.assignment.partners[student].iter().chain([&student]);
        members.flat_map(|member| &self.own_submissions[*member]).copied().collect()
    }

    /// Chooses the submission among `shared` that determines the grade of `student`.
    pub fn choose(&self, student: usize, shared: &BTreeSet<usize>, policy: &Policy) -> Choice {
        let with_code: Vec<usize> =
            shared.iter().copied().filter(|n| self.attempts[*n].record.has_code).collect();
        let latest = latest(&with_code, |n| &self.attempts[n], policy);
        let own_submissions: Vec<usize> =
            latest.iter().copied().filter(|n| self.own_submissions[student].contains(n)).collect();
        let counted = if own_submissions.is_empty() { &latest } else { &own_submissions };
        let Some(first) = counted.first().copied() else {
            return self.choose_without_code(student, shared, policy);
        };
        let have_different_points = |submissions: &[usize]| {
            submissions
                .iter()
                .any(|n| points_by_part(&self.entries[*n]) != points_by_part(&self.entries[submissions[0]]))
        };
        let names = latest.iter().map(|n| self.attempts[*n].name).collect::<Vec<_>>().join(", ");
        let conflict =
            format!("the submissions {names} have different points, and it is unknown which is the latest");
        if have_different_points(counted) {
            return Choice::unknown(
                Problem::Conflict,
                format!("{conflict}: give their times in {SUBMISSIONS}"),
            );
        }
        if let Some(n) =
            self.possible_submissions[student].iter().find(|n| have_different_points(&[first, **n]))
        {
            let remark =
                format!("the unmatched submission {} may be this student's too", self.attempts[*n].name);
            return Choice::unknown(Problem::Conflict, remark);
        }
        if let Some(entry) = counted.iter().find_map(|n| self.why_may_deserve_more(*n)) {
            return Choice::unknown(Problem::Review, entry);
        }
        let remarks = [
            blocking_problem(&self.entries[first]).map(|(problem, _)| problem.title().to_lowercase()),
            own_submissions.is_empty().then(|| {
                format!("the partner's submission {} is used for the grade", self.attempts[first].name)
            }),
            have_different_points(&latest).then_some(conflict),
        ];
        Choice {
            counted_submissions: Some(counted.clone()),
            remark: remarks.into_iter().flatten().collect::<Vec<_>>().join(", "),
            problem: have_different_points(&latest).then_some(Problem::Conflict),
        }
    }

    /// Decides about a student for whom no code was found. `shared` holds the submissions of the student's
    /// team.
    fn choose_without_code(&self, student: usize, shared: &BTreeSet<usize>, policy: &Policy) -> Choice {
        let team = &self.students[student].team;
        let remark = if let Some(n) = shared.iter().find(|n| may_have_code(&self.attempts[**n])) {
            let reason = &self.attempts[*n].record.remark;
            return Choice::unknown(
                Problem::Missing,
                format!("{reason}: grade the code, or enter the points in {OVERRIDES}"),
            );
        } else if let Some(n) = self.assignment.claims.get(&student) {
            let remark = format!(
                "no submission was found, but {} may be this student's, although an earlier roster has \
                 another match: name its student in {SUBMISSIONS}",
                self.attempts[*n].name
            );
            return Choice::unknown(Problem::Missing, remark);
        } else if self.has_unmatched {
            return Choice::unknown(
                Problem::Missing,
                "no submission was found, but an unmatched one may be this student's",
            );
        } else if policy.teams.is_none() && self.teams_with_code.contains(&team.to_lowercase()) {
            let question = format!(
                "no submission, but another member of `{team}` has one: write `teams = true` in {SETTINGS} \
                 if they share it, and `teams = false` if not"
            );
            return Choice::unknown(Problem::Missing, question);
        } else if shared.is_empty() {
            "no submission"
        } else {
            "the submission contains no code: it is empty or has only documents"
        };
        Choice {
            counted_submissions: Some(Vec::new()),
            remark: remark.to_owned(),
            problem: Some(Problem::Missing),
        }
    }

    /// Returns the entry for the submission `n`, if it may deserve more points than its result has.
    fn why_may_deserve_more(&self, n: usize) -> Option<String> {
        let (attempt, (_, report)) = (&self.attempts[n], self.entries[n].grade()?);
        let is_full = !report.parts.is_empty() && report.parts.iter().all(|part| part.points == part.max);
        // The grades that an earlier release has given stand until the submission is graded again.
        if is_full || attempt.details.is_none() {
            return None;
        }
        let advice = format!("grade a corrected copy, or enter the points in {OVERRIDES}");
        if report.errors.iter().any(|error| error.message.starts_with(UNREADABLE)) {
            return Some(format!("{} cannot be read: {advice}", attempt.name));
        }
        let remark =
            Some(&attempt.record.remark).filter(|remark| !remark.is_empty() && attempt.correction.is_none());
        self.unused_code(n).or(remark.map(|remark| format!("{remark}: {advice}")))
    }

    /// *Unused code*: returns the entry for the submission `n`, if it has another version of a graded file, and the
    /// instructor has not accepted its result.
    pub fn unused_code(&self, n: usize) -> Option<String> {
        let (attempt, (_, report)) = (&self.attempts[n], self.entries[n].grade()?);
        let place = report.notes.iter().find_map(|note| match &note.message {
            message if message.starts_with(UNUSED_CODE) => {
                Some(format!("{} is outside the submitted course tree", note.at))
            }
            message if message.starts_with(unused::MESSAGE) => {
                Some(format!("{} is a second version of a file", note.at))
            }
            _ => None,
        })?;
        attempt.correction.is_none().then(|| {
            format!(
                "in {}, {place}, and was not graded: grade a corrected copy, name the student in {SUBMISSIONS} to accept \
                 the result, or enter the points in {OVERRIDES}",
                attempt.name
            )
        })
    }

    /// Returns whether the tree of the submission `n` came with `part` solved, and the instructor has not accepted it.
    pub fn is_handed_out_solved(&self, n: usize, part: &str) -> bool {
        let mut notes = self.entries[n].grade().into_iter().flat_map(|(_, report)| &report.notes);
        self.attempts[n].correction.is_none() && notes.any(|note| note.message == solved_tree_message(part))
    }

    /// Returns the problems of each submission, such as a compile error or an unknown submitter. Compile
    /// errors, rejections and review notes of superseded attempts are left out. `choices` has each student's
    /// choice. A submission has no problem if it `is_decided` for each of its students.
    pub fn problems(&self, choices: &[Choice], is_decided: &dyn Fn(usize) -> bool) -> Vec<Action> {
        let mut actions = Vec::new();
        for (n, (attempt, owners)) in self.attempts.iter().zip(&self.assignment.owners).enumerate() {
            let mut problems: Vec<_> =
                owners.problems.iter().map(|reason| (Problem::Unmatched, reason.clone())).collect();
            if !may_have_code(attempt) && owners.students.is_empty() {
                problems = vec![(
                    Problem::Missing,
                    "only a document and no code was submitted under this name".to_owned(),
                )];
            }
            let is_superseded = |student: &usize| {
                // A dropped student has no choice.
                choices.get(*student).is_none_or(|choice| {
                    choice
                        .counted_submissions
                        .as_ref()
                        .is_some_and(|counted| !counted.is_empty() && !counted.contains(&n))
                })
            };
            let is_relevant = owners.students.is_empty() || !owners.students.iter().all(is_superseded);
            let is_counted =
                |choice: &Choice| choice.counted_submissions.iter().flatten().any(|index| *index == n);
            let team = self.team_of(n);
            let is_settled = !team.is_empty() && team.into_iter().all(is_decided);
            // The entry of a student whose points are unknown names the commit.
            if attempt.record.has_code
                && !is_settled
                && (attempt.repository().is_none() || choices.iter().any(is_counted))
            {
                let entry = &self.entries[n];
                let has_failed = |(problem, reason): &(Problem, String)| {
                    *problem == Problem::NotGraded && !reason.starts_with(OUTDATED)
                };
                problems.extend(blocking_problem(entry).filter(|problem| is_relevant || has_failed(problem)));
                problems.extend(review_notes(entry).filter(|_| is_relevant));
            }
            let remark = Some(&attempt.record.remark).filter(|remark| !remark.is_empty() && !is_settled);
            problems.extend(owners.notes.iter().chain(remark).map(|note| (Problem::Review, note.clone())));
            let student = owners.students.first().copied();
            actions.extend(
                problems.into_iter().map(|(kind, text)| Action::new(kind, attempt.name, text, student)),
            );
        }
        actions
    }

    /// Returns the names of the submissions that count in none of the students' `choices`. One may still count while the
    /// choice of one of its students is unknown, or while it is an upload without a student.
    pub fn superseded(&self, choices: &[Choice]) -> BTreeSet<String> {
        let counted = HashSet::<&usize>::from_iter(
            choices.iter().filter_map(|choice| choice.counted_submissions.as_ref()).flatten(),
        );
        let is_known =
            |student: &usize| choices.get(*student).is_none_or(|choice| choice.counted_submissions.is_some());
        let unused = self.attempts.iter().enumerate().filter(|(n, attempt)| {
            let team = self.team_of(*n);
            (attempt.is_collected() || !team.is_empty()) && !counted.contains(n) && team.iter().all(is_known)
        });
        unused.map(|(_, attempt)| attempt.name.to_owned()).collect()
    }

    /// Returns whether the submission `n` had more points in `part` before its files changed.
    pub fn has_lost_points(&self, n: usize, part: &str) -> bool {
        let replaced_points = self.attempts[n].details.and_then(|details| details.replaced_points.get(part));
        let now = points_by_part(&self.entries[n]).into_iter().flatten().find(|(id, _)| *id == part);
        replaced_points.is_some_and(|replaced_points| *replaced_points > now.map_or(0, |(_, points)| points))
    }

    /// Returns whether all tests of `part` have found the submission `n` unsolved.
    pub fn is_untouched(&self, n: usize, part: &str) -> bool {
        let tests = self.entries[n].grade().into_iter().flat_map(|(_, report)| &report.tests);
        let mut tests = tests.filter(|test| test.part() == part).peekable();
        tests.peek().is_some() && tests.all(|test| test.status == Status::NotImplemented)
    }

    /// Returns whether a test of `part` has reached an unwritten function in the submission `n`.
    pub fn calls_unwritten_code(&self, n: usize, part: &str) -> bool {
        let mut tests = self.entries[n].grade().into_iter().flat_map(|(_, report)| &report.tests);
        tests.any(|test| test.part() == part && test.status == Status::NotImplemented)
    }

    /// Returns whether the submission `n` does not compile or is rejected.
    pub fn has_run_no_tests(&self, n: usize) -> bool {
        self.entries[n]
            .grade()
            .is_some_and(|(grade, _)| matches!(grade.status, Standing::Broken | Standing::Rejected))
    }

    /// Returns the fraction of the points of `part` that the submission `n` has earned, if it is known.
    pub fn earned_fraction(&self, n: usize, part: &str) -> Option<f64> {
        let (_, report) = self.entries[n].grade()?;
        match report.parts.iter().find(|points| points.part == part) {
            Some(points) => Some(f64::from(points.points) / f64::from(points.max.max(1))),
            None => self.has_run_no_tests(n).then_some(0.0),
        }
    }
}

/// Returns whether the submission has code, or a link to it.
fn may_have_code(attempt: &Attempt<'_>) -> bool {
    attempt.record.has_code || !attempt.record.remark.is_empty() || attempt.timeline.is_some()
}

fn entry(results: &ResultStore, attempt: &Attempt<'_>) -> anyhow::Result<Entry> {
    let graded = match (&attempt.record.error, results.grade_for(attempt.name, attempt.target)) {
        (Some(error), _) => Err(error.clone()),
        (None, None) => Err("this submission is not graded yet: run `grade-all` again".to_owned()),
        (None, Some(grade)) => {
            results.report(grade)?.map(|report| (grade.clone(), report)).map_err(|error| format!("{error:#}"))
        }
    };
    Ok(Entry { name: attempt.name.to_owned(), graded })
}

/// Returns the id and the points of each part in which a submission earned points, for comparing two
/// submissions. Returns `None` if the submission has no result.
fn points_by_part(entry: &Entry) -> Option<Vec<(&str, u32)>> {
    let earned = entry.grade()?.1.parts.iter().filter(|part| part.points > 0);
    Some(earned.map(|part| (part.part.as_str(), part.points)).collect())
}
