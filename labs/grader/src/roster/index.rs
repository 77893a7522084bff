//! Looks up students by id, login, email address, name or team, in constant time.

use std::collections::HashMap;

use anyhow::{Result, bail};

use super::student::{Student, without_leading_zeros};
use crate::gradebook::plain;
use crate::table::{self, simplified, words};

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
                let found = index.keys.entry(normalized(key, text)).or_default();
                found.extend((!text.is_empty() && found.last() != Some(&n)).then_some(n));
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
        let found = union(self.get(Key::Id, text), self.get(Key::Login, text));
        or_else_if_empty(or_else_if_empty(found, || self.get(Key::Email, text)), || {
            self.get(Key::Mailbox, text)
        })
    }

    /// Returns the students whose name has the words of `name`, in any order and with any accents.
    pub fn by_name(&self, name: &str) -> Vec<usize> {
        let mut sorted = words(name);
        sorted.sort();
        let mut found = union(self.get(Key::Name, &simplified(name)), self.get(Key::Name, &sorted.join(" ")));
        let own = ideographs(name);
        found.retain(|n| {
            [&own, &Vec::new()].contains(&&ideographs(&self.students[*n].name)) || own.is_empty()
        });
        found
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
        for piece in cell.split([';', '|', '&', '/']).flat_map(|piece| piece.split(" and ")) {
            // A comma separates either two people or the parts of one name.
            let is_one = !self.by_text(piece.trim()).is_empty();
            for text in piece.split(|c| c == ',' && !is_one).map(str::trim).filter(|text| !text.is_empty()) {
                match self.by_text(&table::id(text)?)[..] {
                    [one] => people.push(one),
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
    let mut found: Vec<char> = name.chars().filter(|c| ('\u{3400}'..='\u{9fff}').contains(c)).collect();
    found.sort_unstable();
    found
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

/// Returns `found`, or the result of `next` if `found` is empty.
pub fn or_else_if_empty(found: Vec<usize>, next: impl FnOnce() -> Vec<usize>) -> Vec<usize> {
    if found.is_empty() { next() } else { found }
}

pub fn union(mut one: Vec<usize>, other: Vec<usize>) -> Vec<usize> {
    one.extend(other);
    one.sort_unstable();
    one.dedup();
    one
}
