//! Decides which repositories count for a student, and which are compared with them.

use super::facts::{Membership, Memberships, Repositories, Student};
use super::rosters::{self, Relation};
use super::teams;
use crate::class::index::{RepositoryIndex, StudentIndex};
use crate::class::schedule::ClassDeadlines;

/// The repositories that the rosters give to one student for one part.
#[derive(Default)]
pub struct Assigned {
    /// The repositories in the deciding roster.
    pub deciding: Repositories,
    /// The repository that the student shares with students of other teams, if there is one.
    pub shared_without_team: Option<RepositoryIndex>,
    pub alternatives: Vec<Alternative>,
}

/// The repositories in a compared roster, which differ from those in the deciding one.
pub struct Alternative {
    pub repositories: Repositories,
    pub relation: Relation,
    /// Whether the student's team differs too.
    pub is_other_team: bool,
    /// Whether the newer of the two rosters gives the student a repository that another student has had before.
    pub has_changed_hands: bool,
}

impl Memberships<'_> {
    /// Returns the repositories of `student` for the part with `deadlines`.
    pub fn of(&self, student: StudentIndex, deadlines: ClassDeadlines) -> Assigned {
        let partners = self.students[student.0].partners.iter();
        let of_partners =
            partners.flat_map(|partner| self.assign(*partner, &Repositories::new(), deadlines).deciding);
        self.assign(student, &of_partners.collect(), deadlines)
    }

    /// Applies the rules to `student`. `of_partners` are the repositories of the partners in the gradebook's roster.
    fn assign(
        &self,
        student: StudentIndex,
        of_partners: &Repositories,
        deadlines: ClassDeadlines,
    ) -> Assigned {
        let Student { memberships, manually_assigned, .. } = &self.students[student.0];
        let times = Vec::from_iter(memberships.iter().map(Membership::time));
        let roster = match rosters::deciding(&times, deadlines) {
            // *Named repository*: no roster matters.
            _ if !manually_assigned.is_empty() => return Assigned::only(manually_assigned.clone()),
            // *Never collected*: the partners' repositories count.
            None => return Assigned::only(of_partners.clone()),
            Some(roster) => roster,
        };
        // *Deciding roster*
        let (deciding, team) = (&memberships[roster.0], self.team(&memberships[roster.0]));
        let mut assigned = Assigned {
            shared_without_team: team.are_unrelated.then_some(deciding.repository),
            ..Assigned::only(self.with_teammates(deciding))
        };
        // *Compared rosters*
        for (roster, relation) in rosters::compared(&times, roster, deadlines) {
            let compared = &memberships[roster.0];
            let is_other_team = teams::differ(&team, &self.team(compared));
            let newer = if relation.is_newer { compared } else { deciding };
            let has_changed_hands =
                compared.repository != deciding.repository && self.was_anothers(newer.repository, student);
            // *Undone exchange*
            let is_undone = memberships.last().is_some_and(|last| last.repository == deciding.repository);
            if has_changed_hands && relation.is_newer && is_undone && !is_other_team {
                continue;
            }
            let repositories = self.with_teammates(compared);
            assigned.add(Alternative { repositories, relation, is_other_team, has_changed_hands });
        }
        // *New partners*: the gradebook's roster is a newer one. Students with a common address have no other
        // repository.
        if !team.shares_address() {
            let relation = Relation { is_newer: true, is_for_other_part: true };
            assigned.add(Alternative {
                repositories: &assigned.deciding | of_partners,
                relation,
                is_other_team: true,
                has_changed_hands: false,
            });
        }
        assigned
    }
}

impl Assigned {
    fn only(deciding: Repositories) -> Assigned {
        Assigned { deciding, ..Assigned::default() }
    }

    /// *Agreeing rosters*: adds `new` unless it has the deciding repositories. Rosters that agree make one alternative, which is
    /// for another part only if all of them are.
    fn add(&mut self, new: Alternative) {
        let is_equivalent = |old: &&mut Alternative| {
            old.repositories == new.repositories && old.relation.is_newer == new.relation.is_newer
        };
        match self.alternatives.iter_mut().find(is_equivalent) {
            Some(old) => old.relation.is_for_other_part &= new.relation.is_for_other_part,
            None if new.repositories == self.deciding => {}
            None => self.alternatives.push(new),
        }
    }
}
