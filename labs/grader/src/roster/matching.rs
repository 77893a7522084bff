//! Decides which students of a roster made a submission. If the evidence is contradictory, it does not guess.

use std::collections::{HashMap, HashSet};

use super::Student;
use super::index::{Index, Key, looks_like_team, or_else_if_empty, union};
use crate::download::names::{is_assignment_word, is_participant_word, split_copy_number};
use crate::download::{Platform, Submitter};
use crate::table::{simplified, words};

/// The students in the roster that match a submitter.
#[derive(Default)]
pub struct Found {
    /// The matching students, as indices into the roster. More than one means that the match is ambiguous.
    pub students: Vec<usize>,
    /// Whether the match is based only on the student's name, which is less reliable because two people may
    /// share it.
    pub by_name: bool,
}

/// The result of matching one submitter. Students are indices into the roster.
#[derive(Default)]
pub(crate) struct Match {
    /// The students who get the points.
    pub students: Vec<usize>,
    /// The students who may be meant, if that is uncertain.
    pub candidates: Vec<usize>,
    /// Why some or all of the submitters are unknown.
    pub problem: Option<String>,
    /// A discrepancy that does not make the match uncertain.
    pub note: Option<String>,
    /// Whether only the name has matched.
    pub is_by_name_only: bool,
}

impl From<Match> for Found {
    fn from(found: Match) -> Found {
        let students = if found.candidates.len() > 1 { found.candidates } else { found.students };
        Found { students, by_name: found.is_by_name_only }
    }
}

impl Match {
    pub fn of(students: Vec<usize>) -> Match {
        Match { students, ..Match::default() }
    }

    pub fn uncertain(candidates: Vec<usize>, problem: String) -> Match {
        Match { candidates, problem: Some(problem), ..Match::default() }
    }
}

/// Matches the submitters of one assignment.
pub(crate) struct Matcher<'a> {
    index: Index<'a>,
    /// The texts that precede the account or name of several students or teams, such as `cs451-raft-`.
    shared_prefixes: HashSet<&'a str>,
    /// The names that several accounts have.
    shared_names: HashSet<&'a str>,
    /// Whether a submitter's number shows that the platform's numbers are not the roster's student ids.
    has_other_numbers: bool,
}

impl<'a> Matcher<'a> {
    /// Creates a matcher for `submitters`, who are all submitters of one assignment.
    pub fn new(students: &'a [Student], submitters: impl IntoIterator<Item = &'a Submitter>) -> Matcher<'a> {
        let index = Index::new(students);
        let (mut prefixes, mut names) = (HashMap::new(), HashMap::new());
        let (mut shared_prefixes, mut shared_names) = (HashSet::new(), HashSet::new());
        let mut has_other_numbers = false;
        for by in submitters {
            let (named, numbered) = (index.by_name(&by.name), index.get(Key::Id, &by.id));
            has_other_numbers |= !named.is_empty() && !numbered.iter().any(|n| named.contains(n));
            let accounts = prefix_splits(&by.label).filter(|(_, rest)| {
                !index.get(Key::Login, rest).is_empty() || !index.by_team(rest).is_empty()
            });
            let people = prefix_splits(&by.name).filter(|(_, rest)| !index.by_name(rest).is_empty());
            for (prefix, rest) in accounts.chain(people) {
                shared_prefixes.extend((*prefixes.entry(prefix).or_insert(rest) != rest).then_some(prefix));
            }
            shared_names.extend((*names.entry(&by.name).or_insert(&by.id) != &by.id).then_some(&*by.name));
        }
        Matcher { index, shared_prefixes, shared_names, has_other_numbers }
    }

    /// Returns the student or the team that `by` stands for.
    pub fn match_person_or_team(&self, platform: Platform, by: &Submitter) -> Match {
        let (person, team) = (self.match_person(platform, by), self.match_team(by));
        if team.is_empty() {
            return person;
        }
        // Canvas and Brightspace also say which member submitted. Moodle's number is that of the group.
        let (member, namesakes) = match platform {
            Platform::Canvas => (self.index.get(Key::CanvasId, &by.id), self.index.by_name(&by.name)),
            Platform::Plain if !by.name.is_empty() => (self.index.by_name(&by.name), Vec::new()),
            Platform::Moodle => (Vec::new(), self.index.by_name(&by.name)),
            _ => (Vec::new(), union(person.students.clone(), person.candidates.clone())),
        };
        let is_in_team = |students: &[usize]| students.iter().any(|n| team.contains(n));
        if namesakes.is_empty() && (member.is_empty() || is_in_team(&member)) {
            Match::of(team)
        } else if is_in_team(&namesakes) {
            person
        } else {
            let others = self.student_titles(&union(member.clone(), namesakes.clone()));
            let problem = format!("{} means both a team and {others}, who is not in that team", title(by));
            Match::uncertain(union(team, union(member, namesakes)), problem)
        }
    }

    /// Returns the members of the team after which `by` is named.
    pub fn match_team(&self, by: &Submitter) -> Vec<usize> {
        let label = split_copy_number(&by.label).0;
        // The number in `handin-2` is not that of a team.
        let ends = self.without_prefix(label).filter(|end| end.contains(char::is_alphabetic));
        let texts = [&*by.name, label, &by.login].into_iter().chain(ends);
        texts.map(|text| self.index.by_team(text)).find(|team| !team.is_empty()).unwrap_or_default()
    }

    /// Returns the one student that `by` stands for.
    pub fn match_person(&self, platform: Platform, by: &Submitter) -> Match {
        let (named, numbered) = (self.by_name(platform, by), self.by_id(platform, by));
        let accounts = [self.by_login(platform, by), self.index.by_account(&by.email)];
        let has_account = accounts.iter().any(|found| !found.is_empty());
        let evidence: Vec<_> = accounts.into_iter().chain([numbered]).filter(|all| !all.is_empty()).collect();
        let Some(all) = evidence.iter().cloned().reduce(union) else {
            return self.by_name_alone(platform, by, named);
        };
        let common: Vec<usize> =
            all.iter().copied().filter(|n| evidence.iter().all(|e| e.contains(n))).collect();
        let [one] = common[..] else {
            let problem = format!("{} is ambiguous: it matches {}", title(by), self.student_titles(&all));
            return Match::uncertain(all, problem);
        };
        let student = &self.index.students[one];
        let is_anonymous = is_participant_word(&by.name) || self.shared_names.contains(&*by.name);
        if named.contains(&one)
            || named.is_empty()
                && (platform == Platform::Moodle && is_anonymous || may_be_same_name(platform, by, student))
        {
            return Match::of(vec![one]);
        }
        let problem = format!("{} has the id or account of {}, but another name", title(by), student.title());
        match platform {
            _ if !named.is_empty() => Match::uncertain(union(named, vec![one]), problem),
            _ if has_account => Match { note: Some(problem), ..Match::of(vec![one]) },
            // Canvas's id is that of a person even if the name is that of a team.
            Platform::Canvas => Match { problem: Some(problem + MAY_BE_TEAM), ..Match::of(vec![one]) },
            _ => Match::uncertain(vec![one], problem + MAY_BE_TEAM),
        }
    }

    fn by_name_alone(&self, platform: Platform, by: &Submitter, mut named: Vec<usize>) -> Match {
        let students = self.index.students;
        // A student with another id in the same system is another person.
        named.retain(|n| platform != Platform::Canvas || students[*n].canvas_id.is_empty());
        // The roster's id may be the platform's number, but that is not certain enough to overrule a name.
        let mut numbered = self.index.get(Key::Id, &by.id);
        numbered.retain(|n| {
            let fits = named.is_empty()
                && platform == Platform::Canvas
                && may_be_same_name(platform, by, &students[*n]);
            !self.has_other_numbers && students[*n].canvas_id.is_empty() && (named.contains(n) || fits)
        });
        if named.is_empty() && platform == Platform::Canvas {
            numbered = or_else_if_empty(numbered, || self.index.by_account(&by.name));
        }
        let by_name = numbered.is_empty();
        let found = or_else_if_empty(numbered, || named);
        let problem = match found[..] {
            // Brightspace puts the name of the team before that of the member who submitted.
            [_] if platform == Platform::Plain && !by.name.is_empty() && !by.label.is_empty() => {
                let problem = format!("`{}` is not in the roster{MAY_BE_TEAM}", by.label);
                return Match { problem: Some(problem), is_by_name_only: by_name, ..Match::of(found) };
            }
            [_] => return Match { is_by_name_only: by_name, ..Match::of(found) },
            [] if by.id.starts_with("anon_") => {
                "the submission is anonymous: turn off anonymous grading, and download it again".to_owned()
            }
            [] if is_participant_word(&by.name) => {
                "the submission is anonymous: pass this assignment's grading worksheet as the roster"
                    .to_owned()
            }
            [] => format!("{} is not in the roster: add or correct the student, or the team", title(by)),
            _ => format!("{} is ambiguous, because several students have this name", title(by)),
        };
        Match { is_by_name_only: by_name, ..Match::uncertain(found, problem) }
    }

    fn by_id(&self, platform: Platform, by: &Submitter) -> Vec<usize> {
        match platform {
            Platform::Canvas => self.index.get(Key::CanvasId, &by.id),
            Platform::Moodle => {
                let [current, former] =
                    [Key::MoodleId, Key::FormerMoodleId].map(|key| self.index.get(key, &by.id));
                let named = self.index.by_name(&by.name);
                let named = |all: &[usize]| all.iter().copied().filter(|n| named.contains(n)).collect();
                or_else_if_empty(
                    or_else_if_empty(or_else_if_empty(named(&current), || named(&former)), || {
                        current.clone()
                    }),
                    || former.clone(),
                )
            }
            _ => self.index.get(Key::Id, &by.id),
        }
    }

    fn by_login(&self, platform: Platform, by: &Submitter) -> Vec<usize> {
        let label = split_copy_number(&by.label).0;
        let first = |texts: Vec<&str>| {
            texts.iter().map(|text| self.index.get(Key::Login, text)).find(|found| !found.is_empty())
        };
        // Without Blackboard's receipt, the username may be longer than the file names suggest.
        let has_no_receipt = platform == Platform::Blackboard && by.name.is_empty();
        let longer = prefix_splits(label)
            .map(|(_, rest)| rest)
            .filter(|rest| has_no_receipt && rest.ends_with(&by.login));
        let found = first(longer.chain([&*by.login]).collect()).unwrap_or_default();
        let found = or_else_if_empty(or_else_if_empty(found, || self.index.by_account(&by.login)), || {
            self.index.by_text(label)
        });
        or_else_if_empty(found, || first(self.without_prefix(label).collect()).unwrap_or_default())
    }

    fn by_name(&self, platform: Platform, by: &Submitter) -> Vec<usize> {
        let mut found = self.index.by_name(&by.name);
        // Older versions of Moodle put the group and a hyphen before the name. `Mary-Jo Li` is not `Jo Li`.
        for (prefix, rest) in prefix_splits(&by.name).filter(|_| platform == Platform::Moodle) {
            let is_group = looks_like_team(prefix)
                || self.shared_prefixes.contains(prefix)
                || !self.index.by_team(prefix).is_empty();
            found = or_else_if_empty(found, || if is_group { self.index.by_name(rest) } else { Vec::new() });
        }
        found
    }

    /// Returns the rest of `label` after each prefix that names an assignment, longest first. Other prefixes
    /// may belong to a login: `mary-jo` is not `jo`.
    fn without_prefix<'b>(&self, label: &'b str) -> impl Iterator<Item = &'b str> {
        let has_digit = |word: &str| word.contains(|c: char| c.is_ascii_digit());
        let names_assignment = move |prefix: &str| match &words(prefix)[..] {
            [classroom, _] if has_digit(classroom) && !is_assignment_word(classroom) => true,
            words => words.last().is_some_and(|word| has_digit(word) || is_assignment_word(word)),
        };
        let known = prefix_splits(label)
            .filter(move |(head, _)| self.shared_prefixes.contains(head) || names_assignment(head));
        known.map(|(_, rest)| rest)
    }

    fn student_titles(&self, students: &[usize]) -> String {
        students.iter().take(5).map(|n| self.index.students[*n].title()).collect::<Vec<_>>().join(" and ")
    }
}

/// The end of the message about a name that may be that of a team.
const MAY_BE_TEAM: &str = ": if that is a team, add a `team` column to the roster";

/// Returns whether the name of `by` may be another spelling of the name of `student`.
fn may_be_same_name(platform: Platform, by: &Submitter, student: &Student) -> bool {
    let (own, known) = (words(&by.name), words(&student.name));
    let is_within = |some: &[String], all: &[String]| some.iter().all(|word| all.contains(word));
    let joined = simplified(&by.name);
    let is_an_end = |word: &String| word.len() > 1 && (joined.starts_with(word) || joined.ends_with(word));
    match platform {
        _ if own.is_empty() => true,
        _ if looks_like_team(&by.name) => !known.is_empty() && is_within(&known, &own) && own.len() > 2,
        Platform::Canvas => known.is_empty() || known.iter().any(is_an_end) && !joined.starts_with("team"),
        Platform::Moodle => is_within(&known, &own) || own.len() > 1 && is_within(&own, &known),
        _ => known.is_empty() || known.iter().any(|word| own.contains(word)),
    }
}

/// Splits `text` after each hyphen or underscore.
fn prefix_splits(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.match_indices(['-', '_']).map(|(at, _)| text.split_at(at + 1))
}

/// Returns the text by which a message refers to `by`.
pub(crate) fn title(by: &Submitter) -> String {
    let known = [&by.name, &by.login, &by.email, &by.label].into_iter().find(|text| !text.is_empty());
    match known {
        Some(text) if !by.id.is_empty() => format!("{text} (id {})", by.id),
        text => text.unwrap_or(&by.id).clone(),
    }
}
