//! Decides which students of a roster made a submission. If the evidence is contradictory, it does not guess.

use std::collections::{HashMap, HashSet};

use super::Student;
use super::index::{Index, Key, looks_like_team, or_else_if_empty, union};
use crate::sources::download::names::{is_assignment_word, is_participant_word, split_copy_number};
use crate::sources::download::{Platform, Submitter};
use crate::sources::table::{simplified, words};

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
    fn from(matched: Match) -> Found {
        let students = if matched.candidates.len() > 1 { matched.candidates } else { matched.students };
        Found { students, by_name: matched.is_by_name_only }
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
        for submitter in submitters {
            let (name_matches, id_matches) =
                (index.by_name(&submitter.name), index.get(Key::Id, &submitter.id));
            has_other_numbers |=
                !name_matches.is_empty() && !id_matches.iter().any(|n| name_matches.contains(n));
            let accounts = prefix_splits(&submitter.label).filter(|(_, rest)| {
                !index.get(Key::Login, rest).is_empty() || !index.by_team(rest).is_empty()
            });
            let people = prefix_splits(&submitter.name).filter(|(_, rest)| !index.by_name(rest).is_empty());
            for (prefix, rest) in accounts.chain(people) {
                shared_prefixes.extend((*prefixes.entry(prefix).or_insert(rest) != rest).then_some(prefix));
            }
            shared_names.extend(
                (*names.entry(&submitter.name).or_insert(&submitter.id) != &submitter.id)
                    .then_some(&*submitter.name),
            );
        }
        Matcher { index, shared_prefixes, shared_names, has_other_numbers }
    }

    /// Returns the student or the team that `submitter` stands for.
    pub fn match_person_or_team(&self, platform: Platform, submitter: &Submitter) -> Match {
        let (person, team) = (self.match_person(platform, submitter), self.match_team(submitter));
        if team.is_empty() {
            return person;
        }
        // Canvas and Brightspace also say which member submitted. Moodle's number is that of the group.
        let (member, namesakes) = match platform {
            Platform::Canvas => {
                (self.index.get(Key::CanvasId, &submitter.id), self.index.by_name(&submitter.name))
            }
            Platform::Plain if !submitter.name.is_empty() => {
                (self.index.by_name(&submitter.name), Vec::new())
            }
            Platform::Moodle => (Vec::new(), self.index.by_name(&submitter.name)),
            _ => (Vec::new(), union(person.students.clone(), person.candidates.clone())),
        };
        let is_in_team = |students: &[usize]| students.iter().any(|n| team.contains(n));
        if namesakes.is_empty() && (member.is_empty() || is_in_team(&member)) {
            Match::of(team)
        } else if is_in_team(&namesakes) {
            person
        } else {
            let others = self.student_titles(&union(member.clone(), namesakes.clone()));
            let problem =
                format!("{} means both a team and {others}, who is not in that team", title(submitter));
            Match::uncertain(union(team, union(member, namesakes)), problem)
        }
    }

    /// Returns the members of the team after which `submitter` is named.
    pub fn match_team(&self, submitter: &Submitter) -> Vec<usize> {
        let label = split_copy_number(&submitter.label).0;
        // The number in `handin-2` is not that of a team.
        let suffixes = self.without_prefix(label).filter(|suffix| suffix.contains(char::is_alphabetic));
        let texts = [&*submitter.name, label, &submitter.login].into_iter().chain(suffixes);
        texts.map(|text| self.index.by_team(text)).find(|team| !team.is_empty()).unwrap_or_default()
    }

    /// Returns the one student that `submitter` stands for.
    pub fn match_person(&self, platform: Platform, submitter: &Submitter) -> Match {
        let (name_matches, id_matches) = (self.by_name(platform, submitter), self.by_id(platform, submitter));
        let accounts = [self.by_login(platform, submitter), self.index.by_account(&submitter.email)];
        let has_account = accounts.iter().any(|matches| !matches.is_empty());
        let evidence: Vec<_> =
            accounts.into_iter().chain([id_matches]).filter(|matches| !matches.is_empty()).collect();
        let Some(candidates) = evidence.iter().cloned().reduce(union) else {
            return self.by_name_alone(platform, submitter, name_matches);
        };
        let common: Vec<usize> =
            candidates.iter().copied().filter(|n| evidence.iter().all(|e| e.contains(n))).collect();
        let [student_index] = common[..] else {
            let problem =
                format!("{} is ambiguous: it matches {}", title(submitter), self.student_titles(&candidates));
            return Match::uncertain(candidates, problem);
        };
        let student = &self.index.students[student_index];
        let is_anonymous =
            is_participant_word(&submitter.name) || self.shared_names.contains(&*submitter.name);
        if name_matches.contains(&student_index)
            || name_matches.is_empty()
                && (platform == Platform::Moodle && is_anonymous
                    || may_be_same_name(platform, submitter, student))
        {
            return Match::of(vec![student_index]);
        }
        let problem =
            format!("{} has the id or account of {}, but another name", title(submitter), student.title());
        match platform {
            _ if !name_matches.is_empty() => {
                Match::uncertain(union(name_matches, vec![student_index]), problem)
            }
            _ if has_account => Match { note: Some(problem), ..Match::of(vec![student_index]) },
            // Canvas's id is that of a person even if the name is that of a team.
            Platform::Canvas => {
                Match { problem: Some(problem + MAY_BE_TEAM), ..Match::of(vec![student_index]) }
            }
            _ => Match::uncertain(vec![student_index], problem + MAY_BE_TEAM),
        }
    }

    fn by_name_alone(
        &self,
        platform: Platform,
        submitter: &Submitter,
        mut name_matches: Vec<usize>,
    ) -> Match {
        let students = self.index.students;
        // A student with another id in the same system is another person.
        name_matches.retain(|n| platform != Platform::Canvas || students[*n].canvas_id.is_empty());
        // The roster's id may be the platform's number, but that is not certain enough to overrule a name.
        let mut id_matches = self.index.get(Key::Id, &submitter.id);
        id_matches.retain(|n| {
            let may_be_same_person = name_matches.is_empty()
                && platform == Platform::Canvas
                && may_be_same_name(platform, submitter, &students[*n]);
            !self.has_other_numbers
                && students[*n].canvas_id.is_empty()
                && (name_matches.contains(n) || may_be_same_person)
        });
        if name_matches.is_empty() && platform == Platform::Canvas {
            id_matches = or_else_if_empty(id_matches, || self.index.by_account(&submitter.name));
        }
        let by_name = id_matches.is_empty();
        let matches = or_else_if_empty(id_matches, || name_matches);
        let problem = match matches[..] {
            // Brightspace puts the name of the team before that of the member who submitted.
            [_] if platform == Platform::Plain
                && !submitter.name.is_empty()
                && !submitter.label.is_empty() =>
            {
                let problem = format!("`{}` is not in the roster{MAY_BE_TEAM}", submitter.label);
                return Match { problem: Some(problem), is_by_name_only: by_name, ..Match::of(matches) };
            }
            [_] => return Match { is_by_name_only: by_name, ..Match::of(matches) },
            [] if submitter.id.starts_with("anon_") => {
                "the submission is anonymous: turn off anonymous grading, and download it again".to_owned()
            }
            [] if is_participant_word(&submitter.name) => {
                "the submission is anonymous: pass this assignment's grading worksheet as the roster"
                    .to_owned()
            }
            [] => {
                format!("{} is not in the roster: add or correct the student, or the team", title(submitter))
            }
            _ => format!("{} is ambiguous, because several students have this name", title(submitter)),
        };
        Match { is_by_name_only: by_name, ..Match::uncertain(matches, problem) }
    }

    fn by_id(&self, platform: Platform, submitter: &Submitter) -> Vec<usize> {
        match platform {
            Platform::Canvas => self.index.get(Key::CanvasId, &submitter.id),
            Platform::Moodle => {
                let [current, former] =
                    [Key::MoodleId, Key::FormerMoodleId].map(|key| self.index.get(key, &submitter.id));
                let name_matches = self.index.by_name(&submitter.name);
                let with_matching_name = |candidates: &[usize]| {
                    candidates.iter().copied().filter(|n| name_matches.contains(n)).collect()
                };
                or_else_if_empty(
                    or_else_if_empty(
                        or_else_if_empty(with_matching_name(&current), || with_matching_name(&former)),
                        || current.clone(),
                    ),
                    || former.clone(),
                )
            }
            _ => self.index.get(Key::Id, &submitter.id),
        }
    }

    fn by_login(&self, platform: Platform, submitter: &Submitter) -> Vec<usize> {
        let label = split_copy_number(&submitter.label).0;
        let first = |texts: Vec<&str>| {
            texts.iter().map(|text| self.index.get(Key::Login, text)).find(|matches| !matches.is_empty())
        };
        // Without Blackboard's receipt, the username may be longer than the file names suggest.
        let has_no_receipt = platform == Platform::Blackboard && submitter.name.is_empty();
        let with_prefixes = prefix_splits(label)
            .map(|(_, rest)| rest)
            .filter(|rest| has_no_receipt && rest.ends_with(&submitter.login));
        let matches = first(with_prefixes.chain([&*submitter.login]).collect()).unwrap_or_default();
        let matches =
            or_else_if_empty(or_else_if_empty(matches, || self.index.by_account(&submitter.login)), || {
                self.index.by_text(label)
            });
        or_else_if_empty(matches, || first(self.without_prefix(label).collect()).unwrap_or_default())
    }

    fn by_name(&self, platform: Platform, submitter: &Submitter) -> Vec<usize> {
        let mut matches = self.index.by_name(&submitter.name);
        // Older versions of Moodle put the group and a hyphen before the name. `Mary-Jo Li` is not `Jo Li`.
        for (prefix, rest) in prefix_splits(&submitter.name).filter(|_| platform == Platform::Moodle) {
            let is_group = looks_like_team(prefix)
                || self.shared_prefixes.contains(prefix)
                || !self.index.by_team(prefix).is_empty();
            matches =
                or_else_if_empty(matches, || if is_group { self.index.by_name(rest) } else { Vec::new() });
        }
        matches
    }

    /// Returns the rest of `label` after each prefix that names an assignment, longest first. Other prefixes
    /// may belong to a login: `mary-jo` is not `jo`.
    fn without_prefix<'b>(&self, label: &'b str) -> impl Iterator<Item = &'b str> {
        let has_digit = |word: &str| word.contains(|c: char| c.is_ascii_digit());
        let names_assignment = move |prefix: &str| match &words(prefix)[..] {
            [classroom, _] if has_digit(classroom) && !is_assignment_word(classroom) => true,
            words => words.last().is_some_and(|word| has_digit(word) || is_assignment_word(word)),
        };
        let known_prefixes = prefix_splits(label)
            .filter(move |(head, _)| self.shared_prefixes.contains(head) || names_assignment(head));
        known_prefixes.map(|(_, rest)| rest)
    }

    fn student_titles(&self, students: &[usize]) -> String {
        students.iter().take(5).map(|n| self.index.students[*n].title()).collect::<Vec<_>>().join(" and ")
    }
}

/// The end of the message about a name that may be that of a team.
const MAY_BE_TEAM: &str = ": if that is a team, add a `team` column to the roster";

/// Returns whether the name of `submitter` may be another spelling of the name of `student`.
fn may_be_same_name(platform: Platform, submitter: &Submitter, student: &Student) -> bool {
    let (submitter_words, student_words) = (words(&submitter.name), words(&student.name));
    let is_subset =
        |subset: &[String], superset: &[String]| subset.iter().all(|word| superset.contains(word));
    let joined = simplified(&submitter.name);
    let is_prefix_or_suffix =
        |word: &String| word.len() > 1 && (joined.starts_with(word) || joined.ends_with(word));
    match platform {
        _ if submitter_words.is_empty() => true,
        _ if looks_like_team(&submitter.name) => {
            !student_words.is_empty()
                && is_subset(&student_words, &submitter_words)
                && submitter_words.len() > 2
        }
        Platform::Canvas => {
            student_words.is_empty()
                || student_words.iter().any(is_prefix_or_suffix) && !joined.starts_with("team")
        }
        Platform::Moodle => {
            is_subset(&student_words, &submitter_words)
                || submitter_words.len() > 1 && is_subset(&submitter_words, &student_words)
        }
        _ => student_words.is_empty() || student_words.iter().any(|word| submitter_words.contains(word)),
    }
}

/// Splits `text` after each hyphen or underscore.
fn prefix_splits(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.match_indices(['-', '_']).map(|(offset, _)| text.split_at(offset + 1))
}

/// Returns the text by which a message refers to `submitter`.
pub(crate) fn title(submitter: &Submitter) -> String {
    let first_non_empty = [&submitter.name, &submitter.login, &submitter.email, &submitter.label]
        .into_iter()
        .find(|text| !text.is_empty());
    match first_non_empty {
        Some(text) if !submitter.id.is_empty() => format!("{text} (id {})", submitter.id),
        text => text.unwrap_or(&submitter.id).clone(),
    }
}
