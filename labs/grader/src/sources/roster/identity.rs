//! Recognises the students of one roster in another.

use std::collections::HashMap;

use super::index::ideographs;
use super::{Roster, Student};
use crate::sources::download::names::participant_number;
use crate::sources::table::words;

/// The attributes that tell two students apart, in a form that can be compared. Unknown ones are empty.
pub struct Identity {
    identifiers: [String; 5],
    name: String,
    /// The texts that identify a student unless an attribute differs, the most reliable first.
    hints: [String; 3],
}

impl Identity {
    pub fn of(student: &Student) -> Identity {
        let is_anonymous = participant_number(&student.name) == Some(&student.moodle_id);
        let mut words = if is_anonymous { Vec::new() } else { words(&student.name) };
        words.sort();
        let name = words.join(" ") + &String::from_iter(ideographs(&student.name));
        let row = if name.is_empty() {
            String::new()
        } else {
            [&*student.name, &student.section, &student.team].join("\n")
        };
        Identity {
            identifiers: student.identifiers(),
            hints: [student.moodle_id.clone(), row, name.clone()],
            name,
        }
    }

    pub fn has_name_of(&self, other: &Identity) -> bool {
        !self.name.is_empty() && self.name == other.name
    }

    /// Returns the number of attributes that are known for both students, and differ.
    pub fn differences(&self, other: &Identity) -> usize {
        let pairs = self.identifiers.iter().zip(&other.identifiers).chain([(&self.name, &other.name)]);
        pairs.filter(|(left, right)| !left.is_empty() && !right.is_empty() && left != right).count()
    }
}

impl Roster {
    /// Returns the index that each student has in `other`. No two students get the same index.
    pub(crate) fn positions_in(&self, other: &Roster) -> Vec<Option<usize>> {
        let sides = [self, other].map(|roster| Vec::from_iter(roster.students.iter().map(Identity::of)));
        let mut positions = sides.each_ref().map(|side| vec![None; side.len()]);
        let Some(Identity { identifiers, hints, .. }) = sides[0].first() else { return Vec::new() };
        for pass in 0..identifiers.len() + hints.len() {
            let hint = pass.checked_sub(identifiers.len());
            let mut by_key = HashMap::<&str, [Vec<usize>; 2]>::new();
            for (side, students) in sides.iter().enumerate() {
                for (n, student) in students.iter().enumerate().filter(|(n, _)| positions[side][*n].is_none())
                {
                    let key = hint.map_or_else(|| &student.identifiers[pass], |hint| &student.hints[hint]);
                    by_key.entry(key).or_default()[side].push(n);
                }
            }
            by_key.remove("");
            for [left, right] in by_key.values() {
                let (&[left], &[right]) = (&left[..], &right[..]) else { continue };
                if hint.is_none() || sides[0][left].differences(&sides[1][right]) == 0 {
                    (positions[0][left], positions[1][right]) = (Some(right), Some(left));
                }
            }
        }
        let [positions, _] = positions;
        positions
    }
}
