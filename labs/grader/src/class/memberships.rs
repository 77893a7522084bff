//! Gathers the repositories and teams that the roster of each collection gave to each student.

use std::collections::{BTreeSet, HashMap};

use super::rosters::{self, Relation, RosterTime};
use crate::class::attempts::Attempt;
use crate::class::index::{RepositoryIndex, StudentIndex};
use crate::class::owners::Assignment;
use crate::class::policy::Policy;
use crate::class::schedule::ClassDeadlines;
use crate::download::timeline::{Member, Sighting};

pub type Repositories = BTreeSet<RepositoryIndex>;

/// The repositories of all students for one assignment.
pub struct Memberships<'a> {
    students: Vec<Student<'a>>,
    /// The students who have ever been in each team that shares its work.
    by_team: HashMap<&'a str, BTreeSet<StudentIndex>>,
    /// The setting `teams` in `policy.toml`.
    teams: Option<bool>,
}

/// One student's repositories over the term.
#[derive(Default)]
struct Student<'a> {
    /// The student's repository at each collection, oldest first.
    memberships: Vec<Membership<'a>>,
    /// The repositories that `submissions.csv` gives to the student.
    manually_assigned: Repositories,
    /// The student's partners in the gradebook's roster.
    partners: Vec<StudentIndex>,
}

/// A student's repository at one collection.
#[derive(Clone, Copy)]
struct Membership<'a> {
    repository: RepositoryIndex,
    sighting: &'a Sighting,
    member: &'a Member,
    /// Whether this was the student's last collection at a run of `grade-all`.
    was_graded: bool,
}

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
}

impl<'a> Memberships<'a> {
    pub fn new(attempts: &[Attempt<'a>], assignment: &Assignment, policy: &Policy) -> Memberships<'a> {
        let students = assignment.partners.iter().map(|partners| Student {
            partners: partners.iter().copied().map(StudentIndex).collect(),
            ..Student::default()
        });
        let mut class_memberships =
            Memberships { students: students.collect(), by_team: HashMap::new(), teams: policy.teams };
        for (repository, (attempt, owners)) in
            (0..).map(RepositoryIndex).zip(attempts.iter().zip(&assignment.owners))
        {
            let Some(timeline) = attempt.timeline else { continue };
            if attempt.correction.is_some() {
                owners.students.iter().for_each(|student| {
                    _ = class_memberships.students[*student].manually_assigned.insert(repository)
                });
            }
            for (submitter, students) in attempt.record.origin.submitters.iter().zip(&owners.by_submitter) {
                for sighting in timeline.sightings() {
                    let Some(member) = sighting.members.iter().find(|member| member.student == *submitter)
                    else {
                        continue;
                    };
                    let membership = Membership { repository, sighting, member, was_graded: false };
                    students
                        .iter()
                        .for_each(|student| class_memberships.add(StudentIndex(*student), membership));
                }
            }
        }
        for Student { memberships, .. } in &mut class_memberships.students {
            memberships.sort_by_key(Membership::second);
            let repositories =
                Repositories::from_iter(memberships.iter().map(|membership| membership.repository));
            let timelines = repositories.iter().filter_map(|repository| attempts[repository.0].timeline);
            for run in timelines.flat_map(|timeline| &timeline.graded) {
                if let Some(last) =
                    memberships.iter_mut().rfind(|membership| membership.second() <= run.seconds())
                {
                    last.was_graded = true;
                }
            }
        }
        class_memberships
    }

    fn add(&mut self, student: StudentIndex, membership: Membership<'a>) {
        let teams = self.sharing_teams(membership.member);
        if !membership.member.lacks_address || !teams.is_empty() {
            self.students[student.0].memberships.push(membership);
        }
        teams.into_iter().for_each(|team| _ = self.by_team.entry(team).or_default().insert(student));
    }

    /// Returns the repositories of `student` for the part with `deadlines`.
    pub fn of(&self, student: StudentIndex, deadlines: ClassDeadlines) -> Assigned {
        let partners = self.students[student.0].partners.iter();
        let partner_repositories =
            partners.flat_map(|partner| self.assign(*partner, &Repositories::new(), deadlines).deciding);
        self.assign(student, &partner_repositories.collect(), deadlines)
    }

    /// Does what [`Memberships::of`] does. `partner_repositories` are the repositories of the partners in the
    /// gradebook's roster.
    fn assign(
        &self,
        student: StudentIndex,
        partner_repositories: &Repositories,
        deadlines: ClassDeadlines,
    ) -> Assigned {
        let Student { memberships, manually_assigned, .. } = &self.students[student.0];
        // *Named repository*
        if !manually_assigned.is_empty() {
            return Assigned { deciding: manually_assigned.clone(), ..Assigned::default() };
        }
        let times = Vec::from_iter(memberships.iter().map(|membership| RosterTime {
            minute: membership.sighting.time.minutes(),
            was_graded: membership.was_graded,
        }));
        let Some(roster) = rosters::deciding(&times, deadlines) else {
            return Assigned { deciding: partner_repositories.clone(), ..Assigned::default() };
        };
        let deciding = &memberships[roster.0];
        let mut assigned = Assigned {
            deciding: self.with_teammates(deciding),
            shared_without_team: self.is_shared_without_team(deciding).then_some(deciding.repository),
            alternatives: Vec::new(),
        };
        // Release 0.5.0 did not record who shares separate repositories.
        if deciding.member.team.is_none() && !deciding.is_shared() {
            assigned.deciding.extend(partner_repositories);
        }
        for (roster, relation) in rosters::compared(&times, roster, deadlines) {
            let other_membership = &memberships[roster.0];
            let is_other_team = self.is_other_team(deciding, other_membership);
            assigned.add(Alternative {
                repositories: self.with_teammates(other_membership),
                relation,
                is_other_team,
            });
        }
        // The gradebook's roster may name new partners. Students with a common address have no other
        // repository.
        if !deciding.is_shared() {
            assigned.add(Alternative {
                repositories: &assigned.deciding | partner_repositories,
                relation: Relation { is_newer: true, is_for_other_part: true },
                is_other_team: true,
            });
        }
        assigned
    }

    /// Returns the names of the groups with which `member` shares all work.
    fn sharing_teams(&self, member: &'a Member) -> Vec<&'a str> {
        let team = member.team.as_deref().filter(|_| self.teams == Some(true));
        let partners = Some(&*member.partners).filter(|_| self.teams != Some(false));
        team.into_iter().chain(partners).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the repository of `membership`, and those that the student's teammates had at that time.
    fn with_teammates(&self, membership: &Membership<'a>) -> Repositories {
        let mut repositories = Repositories::from([membership.repository]);
        for team in self.sharing_teams(membership.member) {
            let memberships_at_collection =
                self.by_team[team].iter().filter_map(|student| self.nearest(*student, membership.second()));
            let teammates = memberships_at_collection
                .filter(|other_membership| self.sharing_teams(other_membership.member).contains(&team));
            repositories.extend(teammates.map(|teammate| teammate.repository));
        }
        repositories
    }

    /// Returns the membership of `student` whose collection is nearest to `second`.
    fn nearest(&self, student: StudentIndex, second: i64) -> Option<&Membership<'a>> {
        let memberships = &self.students[student.0].memberships;
        let last_before =
            memberships.partition_point(|membership| membership.second() < second).saturating_sub(1);
        memberships[last_before..]
            .iter()
            .take(2)
            .min_by_key(|membership| membership.second().abs_diff(second))
    }

    fn is_shared_without_team(&self, membership: &Membership<'_>) -> bool {
        membership.member.is_unrelated && self.teams != Some(true)
    }

    /// Returns whether the student's team differs between two rosters.
    fn is_other_team(&self, first: &Membership<'_>, other_membership: &Membership<'_>) -> bool {
        if let Some((first, other_membership)) = first.team_name().zip(other_membership.team_name())
            && !(first.is_empty() && other_membership.is_empty())
        {
            return first != other_membership;
        }
        // The rosters name no teams, so only shared addresses show them. An address that only one roster
        // shares, between unrelated students, is a wrong address.
        let is_team =
            |membership: &Membership<'_>| membership.is_shared() && !self.is_shared_without_team(membership);
        let [students, other_students] = [first, other_membership]
            .map(|membership| membership.sighting.members.iter().map(|member| &member.student));
        !students.eq(other_students)
            && (is_team(first)
                || is_team(other_membership)
                || first.is_shared() && other_membership.is_shared())
    }
}

impl Assigned {
    /// Adds `new` unless it has the deciding repositories. Rosters that agree make one alternative, which is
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

impl Membership<'_> {
    fn second(&self) -> i64 {
        self.sighting.time.seconds()
    }

    /// Returns whether the roster gives the repository to several students.
    fn is_shared(&self) -> bool {
        self.sighting.members.len() > 1
    }

    /// Returns a text that identifies the team and the partners, and is empty without them. Release 0.5.0
    /// recorded none.
    fn team_name(&self) -> Option<String> {
        self.member.team.as_ref().map(|team| format!("{team}{}", self.member.partners))
    }
}
