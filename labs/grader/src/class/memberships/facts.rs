//! Gathers the repository and the team that the roster of each collection gave to each student.

use std::collections::{BTreeSet, HashMap};

use super::rosters::RosterTime;
use super::teams::Team;
use crate::class::attempts::Attempt;
use crate::class::index::{RepositoryIndex, StudentIndex};
use crate::class::owners::{Assignment, Owners};
use crate::class::policy::Policy;
use crate::sources::download::timeline::{Member, Sighting};

pub type Repositories = BTreeSet<RepositoryIndex>;

/// The repositories of all students for one assignment.
pub struct Memberships<'a> {
    pub(super) students: Vec<Student<'a>>,
    /// The students who have ever been in each team that shares its work.
    by_team: HashMap<&'a str, BTreeSet<StudentIndex>>,
    /// The setting `teams` in `policy.toml`.
    teams: Option<bool>,
}

/// One student's repositories over the term.
#[derive(Default)]
pub(super) struct Student<'a> {
    /// The student's repository at each collection, oldest first.
    pub memberships: Vec<Membership<'a>>,
    /// The repositories that `submissions.csv` gives to the student.
    pub manually_assigned: Repositories,
    /// The student's partners in the gradebook's roster.
    pub partners: Vec<StudentIndex>,
}

/// A student's repository at one collection.
#[derive(Clone, Copy)]
pub(super) struct Membership<'a> {
    pub repository: RepositoryIndex,
    sighting: &'a Sighting,
    member: &'a Member,
    /// Whether this was the student's last collection at a run of `grade-all`.
    was_graded: bool,
}

impl<'a> Memberships<'a> {
    pub fn new(attempts: &[Attempt<'a>], assignment: &Assignment, policy: &Policy) -> Memberships<'a> {
        let students = assignment.partners.iter().map(|partners| Student {
            partners: partners.iter().copied().map(StudentIndex).collect(),
            ..Student::default()
        });
        let mut class =
            Memberships { students: students.collect(), by_team: HashMap::new(), teams: policy.teams };
        for (index, (attempt, owners)) in attempts.iter().zip(&assignment.owners).enumerate() {
            class.add_repository(RepositoryIndex(index), attempt, owners);
        }
        for student in &mut class.students {
            student.memberships.sort_by_key(Membership::second);
            student.forget_mistyped_addresses(attempts);
            student.mark_graded_collections(attempts);
        }
        class
    }

    /// Adds the memberships in `repository`, unless its `attempt` is an upload.
    fn add_repository(&mut self, repository: RepositoryIndex, attempt: &Attempt<'a>, owners: &Owners) {
        let Some(timeline) = attempt.timeline else { return };
        for student in owners.students.iter().filter(|_| attempt.correction.is_some()) {
            self.students[*student].manually_assigned.insert(repository);
        }
        for (submitter, students) in attempt.record.origin.submitters.iter().zip(&owners.by_submitter) {
            for sighting in timeline.sightings() {
                let Some(member) = sighting.members.iter().find(|member| member.student == *submitter) else {
                    continue;
                };
                let membership = Membership { repository, sighting, member, was_graded: false };
                students.iter().for_each(|student| self.add(StudentIndex(*student), membership));
            }
        }
    }

    fn add(&mut self, student: StudentIndex, membership: Membership<'a>) {
        let teams = self.sharing_teams(membership.member);
        if !membership.member.lacks_address || !teams.is_empty() {
            self.students[student.0].memberships.push(membership);
        }
        teams.into_iter().for_each(|team| _ = self.by_team.entry(team).or_default().insert(student));
    }

    /// Returns the names of the groups with which `member` shares all work.
    fn sharing_teams(&self, member: &'a Member) -> Vec<&'a str> {
        let team = member.team.as_deref().filter(|_| self.teams == Some(true));
        let partners = (self.teams != Some(false)).then_some(&*member.partners);
        team.into_iter().chain(partners).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the repository of `membership`, and those that the student's teammates had at that time.
    pub(super) fn with_teammates(&self, membership: &Membership<'a>) -> Repositories {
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

    /// Returns whether another student has had `repository` before `student` first had it.
    pub(super) fn was_anothers(&self, repository: RepositoryIndex, student: StudentIndex) -> bool {
        let since = |student: &Student<'_>| {
            student
                .memberships
                .iter()
                .find(|membership| membership.repository == repository)
                .map(Membership::second)
        };
        let own = since(&self.students[student.0]);
        self.students.iter().filter_map(since).any(|second| Some(second) < own)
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

    /// Returns what the roster of `membership` says about the student's team.
    pub(super) fn team(&self, membership: &Membership<'a>) -> Team<'a> {
        let Membership { member, sighting, .. } = membership;
        Team {
            name: member.team.as_ref().map(|team| format!("{team}{}", member.partners)),
            same_address: sighting.members.iter().map(|member| &member.student).collect(),
            are_unrelated: member.is_unrelated && self.teams != Some(true),
        }
    }
}

impl Student<'_> {
    /// *Mistyped address*: removes each repository that could never be fetched, if a later roster gives its students
    /// another one.
    fn forget_mistyped_addresses(&mut self, attempts: &[Attempt<'_>]) {
        let all = self.memberships.clone();
        self.memberships.retain(|old| {
            let replaces = |new: &Membership<'_>| {
                new.second() > old.second()
                    && new.repository != old.repository
                    && new.sighting.members == old.sighting.members
            };
            attempts[old.repository.0].timeline.is_some_and(|timeline| !timeline.collections.is_empty())
                || !all.iter().any(replaces)
        });
    }

    /// Marks the last collection before each run of `grade-all` on one of the student's repositories.
    fn mark_graded_collections(&mut self, attempts: &[Attempt<'_>]) {
        let repositories =
            Repositories::from_iter(self.memberships.iter().map(|membership| membership.repository));
        let timelines = repositories.iter().filter_map(|repository| attempts[repository.0].timeline);
        for run in timelines.flat_map(|timeline| &timeline.graded) {
            if let Some(last) =
                self.memberships.iter_mut().rfind(|membership| membership.second() <= run.seconds())
            {
                last.was_graded = true;
            }
        }
    }
}

impl Membership<'_> {
    pub fn time(&self) -> RosterTime {
        RosterTime { minute: self.sighting.time.minutes(), was_graded: self.was_graded }
    }

    fn second(&self) -> i64 {
        self.sighting.time.seconds()
    }
}
