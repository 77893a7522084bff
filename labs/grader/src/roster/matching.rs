//! Finds the students in a roster that a submitter or a partner's name refers to.

use super::{Roster, Student};
use crate::download::names::split_copy;
use crate::download::{Platform, Submitter};

/// The students in the roster that match a submitter.
#[derive(Default)]
pub struct Found {
    /// The matching students, as indices into the roster. More than one means that the match is ambiguous.
    pub students: Vec<usize>,
    /// Whether the match is based only on the student's name, which is less reliable because two people may
    /// share it.
    pub by_name: bool,
}

impl Roster {
    /// Returns the students in the roster who match `submitter`. Tries the id, the login, the email address
    /// and the name, in this order. `platform` determines which kind of id the submitter has.
    pub fn find(&self, platform: Platform, submitter: &Submitter) -> Found {
        let Submitter { name, id, login, email, label } = submitter;
        // A number in the current roster takes precedence over the same number in an earlier one.
        let by_id = match platform {
            Platform::Canvas => self.select(|student| same_id(&student.canvas_id, id)),
            Platform::Moodle => or(self.select(|student| same_id(&student.moodle_id, id)), || {
                self.select(|student| student.former_moodle_ids.contains(id))
            }),
            _ => self.select(|student| same_id(&student.id, id)),
        };
        let students = or(by_id, || self.by_account(login));
        let students = or(students, || self.by_account(email));
        let students = or(students, || self.by_label(label));
        if !students.is_empty() {
            return Found { students, by_name: false };
        }
        let mut named = self.by_name(name);
        // Moodle puts the name of the group and a hyphen before the name.
        for (at, _) in name.match_indices('-').filter(|_| platform == Platform::Moodle) {
            named = or(named, || self.by_name(&name[at + 1..]));
        }
        // A student with another id in the same system is another person.
        named.retain(|n| match platform {
            Platform::Canvas => self.students[*n].canvas_id.is_empty(),
            _ => true,
        });
        // The roster's id may be the platform's number, but that is not certain enough to overrule a name.
        let numbered = self.select(|student| student.canvas_id.is_empty() && same_id(&student.id, id));
        if numbered.iter().any(|n| named.contains(n)) || (named.is_empty() && platform == Platform::Canvas) {
            return Found { students: or(numbered, || self.by_account(name)), by_name: false };
        }
        Found { students: named, by_name: true }
    }

    /// Returns the roster indices of a team's members, if `submitter` is named after that team.
    pub fn find_team(&self, submitter: &Submitter) -> Vec<usize> {
        let names = [&submitter.name, split_copy(&submitter.label).0].map(|name| words(name).concat());
        self.select(|student| !student.team.is_empty() && names.contains(&words(&student.team).concat()))
    }

    /// Returns the roster indices of the students who match `text`, which may be an id, a login, an email
    /// address or a name.
    pub(super) fn by_text(&self, text: &str) -> Vec<usize> {
        let found = or(self.by_account(text), || self.select(|student| same_id(&student.canvas_id, text)));
        or(found, || self.by_name(text))
    }

    fn by_label(&self, label: &str) -> Vec<usize> {
        let label = split_copy(label).0;
        let mut found = self.by_text(label);
        // GitHub Classroom and Blackboard put the assignment before the login.
        for (at, mark) in label.match_indices(['-', '_']) {
            let account: fn(&Student) -> &str = if mark == "-" { |s| &s.github } else { |s| &s.login };
            found = or(found, || self.select(|student| same_text(account(student), &label[at + 1..])));
        }
        found
    }

    fn by_account(&self, text: &str) -> Vec<usize> {
        let found = self.select(|student| same_id(&student.id, text));
        let found = or(found, || self.select(|s| same_text(&s.login, text) || same_text(&s.github, text)));
        let found = or(found, || self.select(|student| same_text(&student.email, text)));
        let has_user = |address: &str| address.split_once('@').is_some_and(|(user, _)| same_text(user, text));
        or(found, || self.select(|student| has_user(&student.email) || has_user(&student.login)))
    }

    fn by_name(&self, name: &str) -> Vec<usize> {
        let wanted = words(name);
        self.select(|student| same_name(&wanted, words(&student.name)))
    }

    fn select(&self, is_match: impl Fn(&Student) -> bool) -> Vec<usize> {
        (0..self.students.len()).filter(|n| is_match(&self.students[*n])).collect()
    }
}

fn or(found: Vec<usize>, next: impl FnOnce() -> Vec<usize>) -> Vec<usize> {
    if found.is_empty() { next() } else { found }
}

pub(super) fn same_text(one: &str, other: &str) -> bool {
    !one.is_empty() && one.eq_ignore_ascii_case(other)
}

/// Compares ids without their leading zeros, which spreadsheets remove.
pub(super) fn same_id(one: &str, other: &str) -> bool {
    same_text(one, other) || same_text(one.trim_start_matches('0'), other.trim_start_matches('0'))
}

/// Returns whether two names of a person consist of the same words, in any order. `wanted` may lack spaces,
/// as in Canvas's `doejane`.
fn same_name(wanted: &[String], mut known: Vec<String>) -> bool {
    let joined = wanted.concat();
    let is_rotation = (0..known.len()).any(|at| known[at..].concat() + &known[..at].concat() == joined);
    let mut wanted = wanted.to_vec();
    wanted.sort();
    known.sort();
    !wanted.is_empty() && (is_rotation || wanted == known)
}

/// Splits `name` into lowercase ASCII words.
pub(super) fn words(name: &str) -> Vec<String> {
    let ascii = deunicode::deunicode(name).to_lowercase().replace('\'', "");
    ascii
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .map(Into::into)
        .collect()
}
