//! Assigns each submission to its students. The students come from the roster or, without a roster, are
//! derived from the names of the submissions.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use anyhow::{Context, Result, ensure};

use super::attempts::Attempt;
use super::enrolment::History;
use super::policy::{Policy, SETTINGS, SUBMISSIONS};
use crate::sources::download::{Platform, Submitter, names};
use crate::sources::roster::index::{Index, union};
use crate::sources::roster::matching::{Match, Matcher, title};
use crate::sources::roster::{Student, TEAM_MAX};
use crate::sources::time::Time;

/// The students who get credit for a submission, and the problems in identifying them.
#[derive(Default, PartialEq)]
pub struct Owners {
    /// The students who get credit for the submission, as indices into the roster.
    pub students: Vec<usize>,
    /// The students whom each submitter stands for. Empty if the instructor has named the students.
    pub by_submitter: Vec<Vec<usize>>,
    /// One message for each submitter who could not be identified.
    pub problems: Vec<String>,
    /// The students whom an ambiguous submitter may stand for.
    pub candidates: Vec<usize>,
    /// The students who enrolled after the submission was matched, and whom it fits too.
    pub namesakes: Vec<usize>,
    /// The key and the student of each certain match that is not remembered yet.
    pub new_matches: Vec<(String, usize)>,
    /// Discrepancies that do not make a match uncertain.
    pub notes: Vec<String>,
}

/// The owners of the submissions for one assignment, and its teams.
#[derive(PartialEq)]
pub struct Assignment {
    /// The owners of each submission.
    pub owners: Vec<Owners>,
    /// For each student, the others whose submissions count for that student too.
    pub partners: Vec<Vec<usize>>,
    /// For a student who has enrolled late, a submission of another student that may be this one's.
    pub claims: HashMap<usize, usize>,
}

/// Matches `attempts` to `students`, who are those of `history` with the teams of this assignment.
pub fn match_by_roster(
    students: &[Student],
    history: &History,
    attempts: &[Attempt<'_>],
    policy: &Policy,
) -> Result<Assignment> {
    let matches = attempts.iter().zip(match_submitters(students, attempts));
    let owners = matches.map(|(attempt, matches)| find_owners(attempt, matches, history, policy)).collect();
    let enrolled = students.len() - history.dropped.len();
    let mut assignment = apply_corrections(students, enrolled, attempts, owners, policy)?;
    let Assignment { owners, partners, claims } = &mut assignment;
    for (n, owners) in owners.iter_mut().enumerate().filter(|(n, _)| attempts[*n].correction.is_none()) {
        let team = || owners.students.iter().flat_map(|student| partners[*student].iter().chain([student]));
        let successors =
            team().chain(&owners.candidates).filter_map(|student| history.successors.get(student));
        claims.extend(successors.flatten().chain(&owners.namesakes).map(|student| (*student, n)));
        if let Some(student) = team().min().filter(|student| **student >= enrolled)
            && has_work_after(&attempts[n], history.dropped[student], !owners.new_matches.is_empty())
        {
            owners.notes.push(format!(
                "{} is no longer in the roster, and gets no grade",
                students[*student].title()
            ));
        }
    }
    Ok(assignment)
}

/// Returns whether `attempt` may have work from after its student was `dropped`, which the instructor could not know
/// of. It `is_new` if no earlier roster has seen it.
fn has_work_after(attempt: &Attempt<'_>, dropped: Time, is_new: bool) -> bool {
    match attempt.timeline {
        Some(timeline) => timeline.commits.iter().any(|commit| commit.date > dropped.unix_seconds()),
        None => is_new || attempt.time.is_some_and(|time| time.seconds() > dropped.seconds()),
    }
}

/// Returns the match for each submitter of each of `attempts`.
fn match_submitters(students: &[Student], attempts: &[Attempt<'_>]) -> Vec<Vec<Match>> {
    let matcher = Matcher::new(students, submitters(attempts));
    // The Moodle downloads whose participant numbers the roster knows.
    let mut numbered = HashSet::new();
    // Two accounts that match one student are two people, so a match by name alone is not enough for them.
    let mut accounts = BTreeMap::<_, BTreeSet<_>>::new();
    let mut matches: Vec<Vec<Match>> = Vec::new();
    for attempt in attempts {
        let (origin, is_assigned) = (&attempt.record.origin, attempt.correction.is_some());
        let attempt_matches: Vec<Match> = origin
            .submitters
            .iter()
            .map(|submitter| matcher.match_person_or_team(origin.platform, submitter))
            .collect();
        for (matched, submitter) in attempt_matches.iter().zip(&origin.submitters).filter(|_| !is_assigned) {
            if let ([student], false) = (&matched.students[..], submitter.name.is_empty()) {
                accounts.entry((*student, origin.platform)).or_default().insert((
                    &submitter.id,
                    &submitter.login,
                    &submitter.email,
                ));
                if has_participant_number(&students[*student], attempt, submitter) {
                    numbered.insert(&attempt.record.source);
                }
            }
        }
        matches.push(attempt_matches);
    }
    for (attempt, matches) in attempts.iter().zip(&mut matches) {
        let origin = &attempt.record.origin;
        let is_shared = |n: &usize| {
            accounts.get(&(*n, origin.platform)).is_some_and(|student_accounts| student_accounts.len() > 1)
                || numbered.contains(&attempt.record.source) && !students[*n].moodle_id.is_empty()
        };
        for (matched, submitter) in matches.iter_mut().zip(&origin.submitters) {
            if matched.is_by_name_only && matched.students.iter().any(is_shared) {
                let problem =
                    format!("{} is ambiguous, because several accounts have this name", title(submitter));
                *matched = Match::uncertain(matched.students.clone(), problem);
            }
        }
    }
    matches
}

fn has_participant_number(student: &Student, attempt: &Attempt<'_>, submitter: &Submitter) -> bool {
    attempt.record.origin.platform == Platform::Moodle
        && !submitter.id.is_empty()
        && (student.moodle_id == submitter.id || student.former_moodle_ids.contains(&submitter.id))
}

/// Combines the `matches` for the submitters of `attempt` with those of earlier rosters.
fn find_owners(attempt: &Attempt<'_>, matches: Vec<Match>, history: &History, policy: &Policy) -> Owners {
    let (mut owners, origin) = (Owners::default(), &attempt.record.origin);
    let students = &history.everyone.students;
    for (mut matched, submitter) in matches.into_iter().zip(&origin.submitters) {
        let key = attempt.key(submitter);
        match history.first_matches.get(&key).copied() {
            Some(first) if matched.students.contains(&first) => {}
            Some(first) if has_participant_number(&students[first], attempt, submitter) => {
                matched = Match::of(vec![first])
            }
            Some(first)
                if matched.candidates.contains(&first)
                    || matched.students.is_empty() && matched.candidates.is_empty() =>
            {
                owners.namesakes.extend(matched.candidates.iter().filter(|n| **n != first));
                matched = Match::of(vec![first]);
            }
            Some(first) => {
                let problem = format!(
                    "{} was matched to {}, but now fits another student",
                    title(submitter),
                    students[first].title()
                );
                matched = Match::uncertain(
                    union(union(matched.students, matched.candidates), vec![first]),
                    problem,
                );
            }
            None => {
                matched = without_dropped(matched, attempt, history, policy);
                if let ([student], None) = (&matched.students[..], &matched.problem) {
                    owners.new_matches.push((key, *student));
                }
            }
        }
        owners.by_submitter.push(matched.students.clone());
        owners.students = union(owners.students, matched.students);
        // A former student of a repository may be a row that has since been corrected or removed.
        let latest = attempt.timeline.and_then(|timeline| timeline.latest());
        if latest.is_some_and(|latest| latest.members.iter().all(|member| member.student != *submitter))
            || attempt.timeline.is_some_and(|timeline| timeline.is_retired) && matched.candidates.is_empty()
        {
            continue;
        }
        owners.candidates.extend(matched.candidates);
        owners.problems.extend(matched.problem);
        owners.notes.extend(matched.note);
    }
    if origin.submitters.is_empty() {
        owners.problems.push("the download does not say which student made this submission".to_owned());
    }
    let advice = format!(". You can also name its students in {SUBMISSIONS}, or write `ignore` there");
    owners.problems.iter_mut().for_each(|problem| problem.push_str(&advice));
    owners
}

/// Decides between namesakes if all but one of them had dropped the course before the time of `attempt`.
fn without_dropped(matched: Match, attempt: &Attempt<'_>, history: &History, policy: &Policy) -> Match {
    let had_dropped = |n: &usize| {
        let times = attempt.time.zip(history.dropped.get(n));
        times.is_some_and(|(time, dropped_at)| time.is_past(*dropped_at, 0, policy.zone.as_ref()))
    };
    let rest: Vec<usize> = matched.candidates.iter().copied().filter(|n| !had_dropped(n)).collect();
    if matched.is_by_name_only && matched.candidates.len() > 1 && rest.len() == 1 {
        Match::of(rest)
    } else {
        matched
    }
}

/// Derives the students from the submitters of all assignments `targets`, and matches the submissions to
/// them.
pub fn match_by_submitters(
    targets: &[Vec<Attempt<'_>>],
    policy: &Policy,
) -> Result<(Vec<Student>, Vec<Assignment>)> {
    // Moodle and Brightspace have other numbers for each assignment, so only the name links two targets.
    let mut shared_names = HashSet::new();
    for attempts in targets {
        let mut ids = HashMap::new();
        for submitter in submitters(attempts) {
            shared_names.extend(
                (*ids.entry(&submitter.name).or_insert(&submitter.id) != &submitter.id)
                    .then_some(&submitter.name),
            );
        }
    }
    let (mut students, mut index_by_key, mut owners) = (Vec::new(), HashMap::new(), Vec::new());
    for attempts in targets {
        let owners_of = |attempt: &Attempt<'_>| {
            let (mut owners, origin) = (Owners::default(), &attempt.record.origin);
            // A loose report may be anything, such as the assignment's text.
            let is_submission = attempt.record.has_code || !names::is_report(attempt.name);
            for submitter in
                origin.submitters.iter().filter(|_| is_submission && attempt.correction.is_none())
            {
                let new = student_from_submitter(
                    origin.platform,
                    submitter,
                    shared_names.contains(&submitter.name),
                );
                owners.students.push(*index_by_key.entry(format!("{new:?}")).or_insert_with(|| {
                    students.push(new);
                    students.len() - 1
                }));
            }
            Owners { by_submitter: owners.students.iter().map(|n| vec![*n]).collect(), ..owners }
        };
        owners.push(attempts.iter().map(owners_of).collect());
    }
    let assignments = targets
        .iter()
        .zip(owners)
        .map(|(attempts, owners)| apply_corrections(&students, students.len(), attempts, owners, policy));
    let assignments = assignments.collect::<Result<_>>()?;
    Ok((students, assignments))
}

fn submitters<'a>(attempts: &'a [Attempt<'_>]) -> impl Iterator<Item = &'a Submitter> {
    attempts.iter().flat_map(|attempt| &attempt.record.origin.submitters)
}

/// Applies the instructor's corrections to `owners`, and forms the teams. The first `enrolled` of
/// `students` are in the roster.
fn apply_corrections(
    students: &[Student],
    enrolled: usize,
    attempts: &[Attempt<'_>],
    mut owners: Vec<Owners>,
    policy: &Policy,
) -> Result<Assignment> {
    let index = Index::new(students);
    for (attempt, owners) in attempts.iter().zip(&mut owners) {
        if let Some(row) = attempt.correction {
            *owners = Owners {
                students: students_named_in(&index, &row.students).context(row.at.clone())?,
                ..Owners::default()
            };
        }
    }
    let partners = |(n, student): (usize, &Student)| {
        let mut partners = match policy.teams {
            Some(true) => union(student.partners.clone(), index.by_team(&student.team)),
            Some(false) => Vec::new(),
            None => student.partners.clone(),
        };
        partners.retain(|other| *other != n);
        ensure!(
            partners.iter().filter(|other| **other < enrolled).count() < TEAM_MAX
                || n >= enrolled
                || policy.teams != Some(true),
            "the team `{}` has {} students, and the limit is {TEAM_MAX}: if the roster lists tutorial \
             groups, write `teams = false` in {SETTINGS}",
            student.team,
            partners.len() + 1
        );
        Ok(partners)
    };
    let partners = students.iter().enumerate().map(partners).collect::<Result<_>>()?;
    Ok(Assignment { owners, partners, claims: HashMap::new() })
}

/// Returns the students whom a cell in one of the instructor's files names: one or more students, or a team.
pub fn students_named_in(index: &Index<'_>, cell: &str) -> Result<Vec<usize>> {
    // A mistyped student id must not select a team that has a number as its name.
    let team = if cell.contains(char::is_alphabetic) { index.by_team(cell) } else { Vec::new() };
    let people = index
        .students_named_in("student", cell)
        .or_else(|error| if team.is_empty() { Err(error) } else { Ok(team) })?;
    ensure!(!people.is_empty(), "`{cell}` names no student: write an id, a login or a name");
    Ok(people)
}

/// Creates a student record from `submitter`. `platform` determines which kind of id the submitter
/// has. An id that is valid for only one assignment is kept only if it `is_needed` to tell two students
/// apart.
fn student_from_submitter(platform: Platform, submitter: &Submitter, is_needed: bool) -> Student {
    let Submitter { name, id, login, email, label } = submitter.clone();
    let temporary_id = if is_needed { id.clone() } else { String::new() };
    let student = Student { name, login, email, ..Student::default() };
    match platform {
        Platform::Plain if student.name.is_empty() => Student { name: label, ..student },
        Platform::Canvas => Student { canvas_id: id, ..student },
        Platform::Moodle | Platform::Plain => Student { moodle_id: temporary_id, ..student },
        Platform::Blackboard | Platform::Gradescope => Student { id, ..student },
    }
}
