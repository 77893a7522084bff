//! Finds the repositories in which a student has worked on a part, from the rosters of all collections.
//!
//! The roster of the collection at the part's deadline decides. Without such a collection, it is the roster with
//! which the part was first graded after its deadline.

use std::collections::{BTreeSet, HashMap};

use super::attempts::Attempt;
use super::owners::Assignment;
use super::policy::Policy;
use super::schedule::Schedule;
use crate::download::timeline::{Member, Sighting};
use crate::time::Time;

/// The maximum distance from a deadline at which a collection shows the teams of that deadline, in minutes.
const NEAR_MINUTES: i64 = 24 * 60;

/// The repositories of all students for one assignment. A repository is identified by the index of its submission.
pub struct Memberships<'a> {
    /// Each student's memberships, oldest first.
    by_student: Vec<Vec<Membership<'a>>>,
    /// The students who have ever been in each team that shares its work.
    by_team: HashMap<&'a str, BTreeSet<usize>>,
    /// The repositories that `submissions.csv` gives to each student.
    assigned: Vec<BTreeSet<usize>>,
    teams: Option<bool>,
}

/// A student's repository at one collection.
#[derive(Clone, Copy)]
struct Membership<'a> {
    repository: usize,
    sighting: &'a Sighting,
    member: &'a Member,
    /// Whether this was the student's last collection at a run of `grade-all`.
    was_graded: bool,
}

/// The repositories of one student for one part.
#[derive(Default)]
pub struct Repositories {
    pub counted: BTreeSet<usize>,
    /// The repository that the student shares with students of other teams, if there is one.
    pub shared_by_mistake: Option<usize>,
    pub alternatives: Vec<Alternative>,
}

/// Other repositories, which another roster gives to the student.
pub struct Alternative {
    pub repositories: BTreeSet<usize>,
    /// Whether that roster is newer than the one that decides.
    pub is_newer: bool,
    /// Whether the student's team differs too. Otherwise an address may have been corrected.
    pub is_other_team: bool,
    /// Whether the time of that roster suggests that it was meant for another part.
    pub is_for_other_part: bool,
}

impl<'a> Memberships<'a> {
    pub fn new(attempts: &[Attempt<'a>], assignment: &Assignment, policy: &Policy) -> Memberships<'a> {
        let count = assignment.partners.len();
        let mut all = Memberships {
            by_student: vec![Vec::new(); count],
            by_team: HashMap::new(),
            assigned: vec![BTreeSet::new(); count],
            teams: policy.teams,
        };
        for (repository, (attempt, owners)) in attempts.iter().zip(&assignment.owners).enumerate() {
            let Some(timeline) = attempt.timeline else { continue };
            if attempt.correction.is_some() {
                owners.students.iter().for_each(|student| _ = all.assigned[*student].insert(repository));
            }
            for (by, students) in attempt.record.origin.submitters.iter().zip(&owners.by_submitter) {
                for sighting in timeline.sightings() {
                    let Some(member) = sighting.members.iter().find(|member| member.student == *by) else {
                        continue;
                    };
                    let membership = Membership { repository, sighting, member, was_graded: false };
                    students.iter().for_each(|student| all.add(*student, membership));
                }
            }
        }
        for own in &mut all.by_student {
            own.sort_by_key(|membership| membership.time().seconds());
            let repositories = BTreeSet::from_iter(own.iter().map(|membership| membership.repository));
            for run in repositories.iter().filter_map(|n| attempts[*n].timeline).flat_map(|own| &own.graded) {
                if let Some(last) = own.iter_mut().rfind(|own| own.time().seconds() <= run.seconds()) {
                    last.was_graded = true;
                }
            }
        }
        all
    }

    fn add(&mut self, student: usize, membership: Membership<'a>) {
        let teams = self.sharing_teams(membership.member);
        if !membership.member.lacks_address || !teams.is_empty() {
            self.by_student[student].push(membership);
        }
        teams.into_iter().for_each(|team| _ = self.by_team.entry(team).or_default().insert(student));
    }

    /// Returns the names of the groups with which `member` shares all work.
    fn sharing_teams(&self, member: &'a Member) -> Vec<&'a str> {
        let team = member.team.as_deref().filter(|_| self.teams == Some(true));
        let partners = Some(&*member.partners).filter(|_| self.teams != Some(false));
        team.into_iter().chain(partners).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the repositories of `student` for the part of `schedule`. The gradebook's roster names the `partners`.
    pub fn of(&self, student: usize, partners: &[usize], schedule: &Schedule<'_>) -> Repositories {
        if !self.assigned[student].is_empty() {
            return Repositories { counted: self.assigned[student].clone(), ..Repositories::default() };
        }
        let of_partners =
            BTreeSet::from_iter(partners.iter().flat_map(|n| self.of(*n, &[], schedule).counted));
        let all = &self.by_student[student];
        let offset = |own: &Membership<'_>| schedule.minutes_after_deadline(own.time());
        let is_past = |own: &Membership<'_>| offset(own).is_none_or(|minutes| minutes > 0);
        let is_near = |own: &Membership<'_>| offset(own).is_some_and(|minutes| minutes.abs() <= NEAR_MINUTES);
        let position = all.iter().position(|own| is_past(own) && (is_near(own) || own.was_graded));
        let Some(position) = position.or(all.len().checked_sub(1)) else {
            return Repositories { counted: of_partners, ..Repositories::default() };
        };
        let (deciding, last_before) = (&all[position], all[..position].iter().rposition(|own| !is_past(own)));
        let is_mistake = deciding.member.is_unrelated && self.teams != Some(true);
        let mut found = Repositories {
            counted: self.with_teammates(deciding),
            shared_by_mistake: is_mistake.then_some(deciding.repository),
            alternatives: Vec::new(),
        };
        // Release 0.5.0 did not record who shares separate repositories.
        if deciding.member.team.is_none() && !deciding.is_shared() {
            found.counted.extend(&of_partners);
        }
        for (n, other) in all.iter().enumerate().rev() {
            let (is_newer, is_around_deadline) =
                (n > position, schedule.deadline.is_some() && Some(n) >= last_before);
            let matters =
                is_newer || other.was_graded || is_around_deadline && (is_near(other) || !is_near(deciding));
            let repositories = matters.then(|| self.with_teammates(other));
            let Some(repositories) = repositories.filter(|others| *others != found.counted) else { continue };
            let is_for_other_part = if is_newer {
                schedule.is_after_later_deadline(other.time())
            } else {
                !other.was_graded
                    && !schedule.is_after_earlier_deadlines(other.time())
                    && !schedule.is_after_later_deadline(deciding.time())
            };
            let is_other_team = deciding.has_other_team(other, self.teams);
            found.add(Alternative { repositories, is_newer, is_other_team, is_for_other_part });
        }
        // Students with an address in common have no other repository to share.
        if !deciding.is_shared() {
            let repositories = &found.counted | &of_partners;
            found.add(Alternative {
                repositories,
                is_newer: true,
                is_other_team: true,
                is_for_other_part: true,
            });
        }
        found
    }

    /// Returns the repository of `own`, and those that the student's teammates had at that time.
    fn with_teammates(&self, own: &Membership<'a>) -> BTreeSet<usize> {
        let mut repositories = BTreeSet::from([own.repository]);
        let nearest = |student: &usize| {
            let (all, time) = (&self.by_student[*student], own.time().seconds());
            let before = all.partition_point(|other| other.time().seconds() < time).saturating_sub(1);
            all[before..].iter().take(2).min_by_key(|other| other.time().seconds().abs_diff(time))
        };
        for team in self.sharing_teams(own.member) {
            let then = self.by_team[team].iter().filter_map(nearest);
            let teammates = then.filter(|other| self.sharing_teams(other.member).contains(&team));
            repositories.extend(teammates.map(|other| other.repository));
        }
        repositories
    }
}

impl Repositories {
    fn add(&mut self, new: Alternative) {
        let is_same =
            |old: &&mut Alternative| old.repositories == new.repositories && old.is_newer == new.is_newer;
        match self.alternatives.iter_mut().find(is_same) {
            Some(old) => old.is_for_other_part &= new.is_for_other_part,
            None => self.alternatives.extend((new.repositories != self.counted).then_some(new)),
        }
    }
}

impl Membership<'_> {
    fn time(&self) -> Time {
        self.sighting.time
    }

    fn is_shared(&self) -> bool {
        self.sighting.members.len() > 1
    }

    /// Returns whether the student is in another team in `other`. `teams` is the setting in `policy.toml`.
    fn has_other_team(&self, other: &Membership<'_>, teams: Option<bool>) -> bool {
        let named = |own: &Member| own.team.as_ref().map(|team| [&**team, &own.partners].concat());
        if let Some((one, two)) = named(self.member).zip(named(other.member))
            && (one != two || !one.is_empty())
        {
            return one != two;
        }
        // The rosters name no teams, so only shared addresses show them.
        let [one, two] = [self, other].map(|own| own.sighting.members.iter().map(|member| &member.student));
        let is_team =
            |own: &Membership<'_>| own.is_shared() && (teams == Some(true) || !own.member.is_unrelated);
        !one.eq(two) && (is_team(self) || is_team(other) || self.is_shared() && other.is_shared())
    }
}
