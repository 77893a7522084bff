//! Assigns each submission to its students. The students come from the roster or, without a roster, are
//! derived from the names of the submissions.

use std::collections::{BTreeMap, BTreeSet};

use super::ledger::{Ledger, Record, Target};
use crate::download::{Platform, Submitter, names};
use crate::roster::{Roster, Student};

/// The students who get credit for a submission, and the problems in identifying them.
#[derive(Default)]
pub struct Owners {
    /// The students who get credit for the submission, as indices into the roster.
    pub students: Vec<usize>,
    /// One message for each submitter who could not be identified.
    pub problems: Vec<String>,
    /// The roster indices of the possible matches for a submitter who could not be identified uniquely.
    pub candidates: Vec<usize>,
}

/// The students who get credit for each submission to one assignment, by the submission's name.
pub type Assignment<'a> = BTreeMap<&'a str, Owners>;

/// Matches submissions to students. Returns all students and, for each graded assignment in `ledger`, a map
/// from its submissions to their students.
pub fn assign(ledger: &Ledger) -> (Vec<Student>, Vec<Assignment<'_>>) {
    match &ledger.roster {
        Some(roster) => {
            (roster.students.clone(), ledger.targets.values().map(|t| by_roster(roster, t)).collect())
        }
        None => by_submitters(ledger),
    }
}

fn submitters(target: &Target) -> impl Iterator<Item = (&Record, &Submitter)> {
    target.submissions.values().flat_map(|record| record.origin.submitters.iter().map(move |by| (record, by)))
}

fn by_roster<'a>(roster: &Roster, target: &'a Target) -> Assignment<'a> {
    // Two accounts that match one student are two people, so a match by name alone is not enough for them.
    let mut accounts = BTreeMap::<_, BTreeSet<_>>::new();
    for (record, by) in submitters(target) {
        if let [student] = roster.find(record.origin.platform, by).students[..] {
            accounts
                .entry((student, record.origin.platform))
                .or_default()
                .insert((&by.id, &by.login, &by.email));
        }
    }
    let owners = |record: &Record| {
        let (mut owners, platform) = (Owners::default(), record.origin.platform);
        for by in &record.origin.submitters {
            let (found, who) = (roster.find(platform, by), student(platform, by));
            let team = roster.find_team(by);
            match found.students[..] {
                [] if !team.is_empty() => owners.students.extend(team),
                [] => owners.problems.push(format!(
                    "{} is not in the roster: add the student, or correct the id, login or name",
                    who.title()
                )),
                [one] if !found.by_name || accounts[&(one, platform)].len() == 1 => owners.students.push(one),
                _ => {
                    let id = if by.id.is_empty() { String::new() } else { format!(" (id {})", by.id) };
                    owners.problems.push(format!(
                        "{}{id} is ambiguous, because several people have this name: add their ids to the \
                         roster, or name the submission by login",
                        who.title()
                    ));
                    owners.candidates.extend(found.students);
                }
            }
        }
        if record.origin.submitters.is_empty() {
            owners.problems.push("the download does not say which student made this submission".to_owned());
        }
        owners
    };
    target.submissions.iter().map(|(name, record)| (name.as_str(), owners(record))).collect()
}

fn by_submitters(ledger: &Ledger) -> (Vec<Student>, Vec<Assignment<'_>>) {
    // Moodle numbers its participants separately for each assignment, so only the name links two targets.
    let mut shared_names = BTreeSet::new();
    for target in ledger.targets.values() {
        let mut ids = BTreeMap::new();
        for (_, by) in submitters(target) {
            if *ids.entry(&by.name).or_insert(&by.id) != &by.id {
                shared_names.insert(&by.name);
            }
        }
    }
    let (mut students, mut assignments) = (Vec::<Student>::new(), Vec::new());
    for target in ledger.targets.values() {
        let mut assignment = Assignment::new();
        for (name, record) in &target.submissions {
            let owners = assignment.entry(name).or_default();
            // A loose report may be anything, such as the assignment's text.
            for by in record.origin.submitters.iter().filter(|_| record.has_code || !names::is_report(name)) {
                let mut new = student(record.origin.platform, by);
                if !shared_names.contains(&by.name) {
                    new.moodle_id.clear();
                }
                let known = students.iter().position(|known| *known == new);
                owners.students.push(known.unwrap_or(students.len()));
                students.extend(known.is_none().then_some(new));
            }
        }
        assignments.push(assignment);
    }
    (students, assignments)
}

/// Creates a student record from the submitter `by`. `platform` determines which kind of id the submitter
/// has.
fn student(platform: Platform, by: &Submitter) -> Student {
    let Submitter { name, id, login, email, label } = by.clone();
    let student = Student { name, login, email, ..Student::default() };
    match platform {
        Platform::Plain => Student { name: label, ..student },
        Platform::Canvas => Student { canvas_id: id, ..student },
        Platform::Moodle => Student { moodle_id: id, ..student },
        Platform::Blackboard | Platform::Gradescope => Student { id, ..student },
    }
}
