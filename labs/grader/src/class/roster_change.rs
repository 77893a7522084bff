//! Replaces the roster without changing who owns a submission.

use super::attempts::Attempt;
use super::ledger::Ledger;
use super::owners::match_by_roster;
use super::policy::Policy;
use crate::sources::roster::Roster;

impl Ledger {
    /// Replaces the list of students that is kept in `class.toml` with `roster`. Does nothing if `roster` is
    /// `None`. Students keep the submissions that the old list has matched to them, even if they have
    /// dropped. Each assignment keeps its teams until `Ledger::begin` is called for it after this function.
    pub fn update_roster(&mut self, roster: Option<Roster>) {
        let Some(mut roster) = roster else { return };
        self.remember_matches();
        let former = self.enrolment.everyone();
        roster.inherit(&former);
        self.enrolment.update(&roster);
        let all_students = self.enrolment.everyone();
        if all_students.with_teams_of(&former) != all_students {
            for target in self.targets.keys() {
                self.former_teams.entry(target.clone()).or_insert_with(|| former.clone());
            }
        }
        (self.roster, self.has_new_roster) = (Some(roster), true);
    }

    /// Records the student to whom the current roster matches each submission.
    fn remember_matches(&mut self) {
        let Some(roster) = &self.roster else { return };
        self.enrolment.update(roster);
        let (history, policy, mut changes) = (self.enrolment.history(), Policy::default(), Vec::new());
        for target in self.targets.keys() {
            let attempts = Attempt::attempts_for(self, target, &policy);
            let former = self.former_teams(target).map(|former| history.everyone.with_teams_of(former));
            let students = &former.as_ref().unwrap_or(&history.everyone).students;
            let assignment = match_by_roster(students, &history, &attempts, &policy);
            let owners = assignment.expect("only the instructor's files can contain mistakes").owners;
            changes.extend(owners.into_iter().flat_map(|owners| owners.new_matches));
        }
        changes.into_iter().for_each(|(key, student)| self.enrolment.remember(key, student));
    }
}
