//! Looks up students by id, login, email address, name or team, in constant time.

use std::collections::HashMap;

use anyhow::{Result, bail};

use super::student::{Student, without_leading_zeros};
use crate::sources::table::{self, simplified, words};
use crate::text::plain;

/// Maximum number of words of a name whose rotations are indexed.
const NAME_WORDS_MAX: usize = 12;
/// Words for a team, without accents.
const TEAM_WORDS: [&str; 9] =
    ["team", "gruppe", "groupe", "group", "grupo", "gruppo", "groep", "equipo", "equipe"];

/// The attributes by which students are looked up.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Key {
    Id,
    CanvasId,
    MoodleId,
    FormerMoodleId,
    /// The username or the GitHub username.
    Login,
    Email,
    /// The part of an email address before the `@`.
    Mailbox,
    Name,
    Team,
}

/// The students of a roster by each [`Key`]. All results are indices into the roster, in ascending order.
pub struct Index<'a> {
    pub students: &'a [Student],
    keys: HashMap<(Key, String), Vec<usize>>,
}

impl<'a> Index<'a> {
    pub fn new(students: &'a [Student]) -> Index<'a> {
        let mut index = Index { students, keys: HashMap::new() };
        for (n, student) in students.iter().enumerate() {
            let mut add = |key, text: &str| {
                let matches = index.keys.entry(normalized(key, text)).or_default();
                matches.extend((!text.is_empty() && matches.last() != Some(&n)).then_some(n));
            };
            add(Key::Id, &student.id);
            add(Key::CanvasId, &student.canvas_id);
            add(Key::MoodleId, &student.moodle_id);
            student.former_moodle_ids.iter().for_each(|id| add(Key::FormerMoodleId, id));
            add(Key::Login, &student.login);
            add(Key::Login, &student.github);
            add(Key::Email, &student.email);
            for address in [&student.email, &student.login] {
                add(Key::Mailbox, address.split_once('@').unwrap_or_default().0);
            }
            add(Key::Team, &simplified(&student.team));
            // Canvas writes `doejane`, so the rotations are needed besides the sorted words.
            let mut name = words(&student.name);
            for _ in 0..name.len().min(NAME_WORDS_MAX) {
                name.rotate_left(1);
                add(Key::Name, &name.concat());
            }
            name.sort();
            add(Key::Name, &name.join(" "));
        }
        index
    }

    /// Returns the students whose attribute `key` is `text`. Case and the leading zeros of ids are ignored.
    pub fn get(&self, key: Key, text: &str) -> Vec<usize> {
        self.keys.get(&normalized(key, text)).cloned().unwrap_or_default()
    }

    /// Returns the students who have `text` as their id or login, or else as their email address or mailbox.
    pub fn by_account(&self, text: &str) -> Vec<usize> {
        let matches = union(self.get(Key::Id, text), self.get(Key::Login, text));
        or_else_if_empty(or_else_if_empty(matches, || self.get(Key::Email, text)), || {
            self.get(Key::Mailbox, text)
        })
    }

    /// Returns the students whose name has the words of `name`, in any order and with any accents.
    pub fn by_name(&self, name: &str) -> Vec<usize> {
        let mut sorted = words(name);
        sorted.sort();
        let mut matches =
            union(self.get(Key::Name, &simplified(name)), self.get(Key::Name, &sorted.join(" ")));
        let name_ideographs = ideographs(name);
        matches.retain(|n| {
            [&name_ideographs, &Vec::new()].contains(&&ideographs(&self.students[*n].name))
                || name_ideographs.is_empty()
        });
        matches
    }

    /// Returns the students who match `text`, which may be an id, a login, an email address or a name.
    pub fn by_text(&self, text: &str) -> Vec<usize> {
        or_else_if_empty(or_else_if_empty(self.by_account(text), || self.get(Key::CanvasId, text)), || {
            self.by_name(text)
        })
    }

    /// Returns the members of the team `name`. `Team 7` also finds a team that the roster calls `7`.
    pub fn by_team(&self, name: &str) -> Vec<usize> {
        let key = simplified(name);
        let number = TEAM_WORDS.iter().find_map(|word| key.strip_prefix(word)).unwrap_or_default();
        let mut members = or_else_if_empty(self.get(Key::Team, &key), || self.get(Key::Team, number));
        // The teams `1-12` and `11-2` have the same key.
        let team = |n: &usize| words(&self.students[*n].team);
        if members.iter().any(|n| team(n) != team(&members[0])) {
            members.retain(|n| team(n) == words(name));
        }
        members
    }

    /// Returns the one or more students whom `cell` names. `role` is the word for them in an error.
    pub fn students_named_in(&self, role: &str, cell: &str) -> Result<Vec<usize>> {
        let mut people = Vec::new();
        for segment in cell.split([';', '|', '&', '/']).flat_map(|segment| segment.split(" and ")) {
            // A comma separates either two people or the parts of one name.
            let is_single_student = !self.by_text(segment.trim()).is_empty();
            for text in segment
                .split(|c| c == ',' && !is_single_student)
                .map(str::trim)
                .filter(|text| !text.is_empty())
            {
                match self.by_text(&table::id(text)?)[..] {
                    [person] => people.push(person),
                    [] => bail!(
                        "the {role} `{}` is not in the roster: correct or remove the name, or add the student",
                        plain(text)
                    ),
                    _ => bail!(
                        "the {role} `{}` matches several students: use an email address or id",
                        plain(text)
                    ),
                }
            }
        }
        Ok(people)
    }
}

/// Returns the sorted ideographs of `name`. Different Chinese and Japanese names often have the same
/// transliteration.
pub fn ideographs(name: &str) -> Vec<char> {
    let mut matches: Vec<char> = name.chars().filter(|c| ('\u{3400}'..='\u{9fff}').contains(c)).collect();
    matches.sort_unstable();
    matches
}

fn normalized(key: Key, text: &str) -> (Key, String) {
    let is_id = matches!(key, Key::Id | Key::CanvasId | Key::MoodleId);
    (key, if is_id { without_leading_zeros(text) } else { text }.to_lowercase())
}

/// Returns whether `name` has a digit or a word for a team, which the name of a person has not.
pub fn looks_like_team(name: &str) -> bool {
    name.contains(|c: char| c.is_ascii_digit())
        || words(name).iter().any(|word| TEAM_WORDS.contains(&&**word))
}

/// Returns `matches`, or the result of `next` if `matches` is empty.
pub fn or_else_if_empty(matches: Vec<usize>, next: impl FnOnce() -> Vec<usize>) -> Vec<usize> {
    if matches.is_empty() { next() } else { matches }
}

pub fn union(mut first: Vec<usize>, second: Vec<usize>) -> Vec<usize> {
    first.extend(second);
    first.sort_unstable();
    first.dedup();
    first
}
