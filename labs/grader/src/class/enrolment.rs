//! Remembers every student whom a roster has listed, and the submissions that were matched to each.

use std::collections::{BTreeSet, HashMap};

use serde::{Deserialize, Serialize};

use crate::sources::roster::identity::Identity;
use crate::sources::roster::index::union;
use crate::sources::roster::{Roster, Student};
use crate::sources::time::Time;

/// The students of all rosters so far.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Enrolment {
    /// The number of different rosters so far.
    rosters: u32,
    /// The students of the current roster in its order, and then the dropped students.
    people: Vec<Person>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Person {
    /// The number of the roster that added the student.
    joined: u32,
    /// The number of the roster that dropped the student, and the time at which the grader read it.
    dropped: Option<(u32, Time)>,
    /// The keys of the submissions that an earlier roster has matched to the student.
    submissions: BTreeSet<String>,
    /// The student's row in the last roster that had one.
    student: Student,
}

/// What earlier rosters add to the current one. Students are indices into `everyone`.
pub struct History {
    /// The students of the current roster, and then the dropped students.
    pub everyone: Roster,
    /// For each dropped student, the time by which the student had left.
    pub dropped: HashMap<usize, Time>,
    /// For each dropped student, the enrolled students who may be the same person with a corrected row.
    pub successors: HashMap<usize, Vec<usize>>,
    /// The student to whom each submission was first matched, by the submission's key.
    pub first_matches: HashMap<String, usize>,
}

impl Enrolment {
    /// Makes `roster` the current one.
    pub fn update(&mut self, roster: &Roster) {
        let enrolled = self.people.iter().filter(|person| person.dropped.is_none());
        if enrolled.map(|person| &person.student).eq(&roster.students) {
            return;
        }
        self.rosters += 1;
        let all_students = self.everyone();
        let former = std::mem::take(&mut self.people);
        let mut new_positions = HashMap::new();
        for (student, position) in roster.students.iter().zip(roster.positions_in(&all_students)) {
            new_positions.extend(position.map(|n| (n, self.people.len())));
            let old = position.map(|n| &former[n]);
            self.people.push(Person {
                joined: old.filter(|old| old.dropped.is_none()).map_or(self.rosters, |old| old.joined),
                dropped: None,
                submissions: old.map(|old| old.submissions.clone()).unwrap_or_default(),
                student: student.clone(),
            });
        }
        for (n, person) in former.into_iter().enumerate() {
            new_positions.entry(n).or_insert_with(|| {
                self.people
                    .push(Person { dropped: person.dropped.or(Some((self.rosters, Time::now()))), ..person });
                self.people.len() - 1
            });
        }
        for Person { student, .. } in &mut self.people[roster.students.len()..] {
            student.partners =
                student.partners.iter().filter_map(|n| new_positions.get(n).copied()).collect();
        }
    }

    /// Records that the submission with `key` belongs to `student`.
    pub fn remember(&mut self, key: String, student: usize) {
        self.people[student].submissions.insert(key);
    }

    /// Returns the enrolled and the dropped students. A dropped student keeps the last partners.
    pub fn everyone(&self) -> Roster {
        let mut students: Vec<Student> = self.people.iter().map(|person| person.student.clone()).collect();
        for (n, person) in self.people.iter().enumerate().filter(|(_, person)| person.dropped.is_some()) {
            students[n].partners.sort_unstable();
            for partner in &person.student.partners {
                let Some(partner) = students.get_mut(*partner) else { continue };
                partner.partners = union(std::mem::take(&mut partner.partners), vec![n]);
            }
        }
        Roster { students }
    }

    pub fn history(&self) -> History {
        let (mut all_students, mut dropped) = (self.everyone(), HashMap::new());
        let (mut successors, mut first_matches) = (HashMap::new(), HashMap::new());
        let identities: Vec<Identity> = all_students.students.iter().map(Identity::of).collect();
        let mut numbers = BTreeSet::new();
        for (n, person) in self.people.iter().enumerate() {
            let is_number_reused = !numbers.insert(&person.student.moodle_id);
            if let Some((roster, time)) = person.dropped {
                dropped.insert(n, time);
                let Some(later_entries) = self.successors(n, roster, &identities) else {
                    all_students.students[n] = Student::default();
                    continue;
                };
                successors.insert(n, later_entries);
                let Student { moodle_id, former_moodle_ids, .. } = &mut all_students.students[n];
                former_moodle_ids.extend(is_number_reused.then(|| std::mem::take(moodle_id)));
            }
            first_matches.extend(person.submissions.iter().map(|key| (key.clone(), n)));
        }
        History { everyone: all_students, dropped, successors, first_matches }
    }

    /// Returns the enrolled students who may be the student `n`, whom the roster number `roster` has dropped.
    /// Returns `None` if only the roster's columns seem to have changed, so that `n` should be disregarded.
    fn successors(&self, n: usize, roster: u32, identities: &[Identity]) -> Option<Vec<usize>> {
        let (person_identity, others) = (&identities[n], || self.people.iter().zip(identities).enumerate());
        let has_namesake = others().any(|(other_index, (other, identity))| {
            other_index != n && other.joined < roster && person_identity.has_name_of(identity)
        });
        let mut matches = Vec::new();
        for (other_index, (other, identity)) in
            others().filter(|(_, (other, _))| other.dropped.is_none() && other.joined >= roster)
        {
            match person_identity.differences(identity) {
                0 if !has_namesake => return None,
                0 | 1 if other.joined == roster || person_identity.has_name_of(identity) => {
                    matches.push(other_index)
                }
                _ => {}
            }
        }
        Some(matches)
    }
}
