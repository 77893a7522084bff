//! Decides whether a student has another team in one roster than in another.

use crate::sources::download::Submitter;

/// What one roster says about a student's team.
#[derive(Clone, Debug)]
pub struct Team<'a> {
    /// A text that identifies the team and the partners, and is empty without them. Release 0.5.0 recorded none.
    pub name: Option<String>,
    /// The students with the same address, including this one.
    pub same_address: Vec<&'a Submitter>,
    /// Whether they belong to different teams, and the instructor has not confirmed that they share their work.
    pub are_unrelated: bool,
}

impl Team<'_> {
    /// Returns whether the roster gives the student's repository to several students.
    pub fn shares_address(&self) -> bool {
        self.same_address.len() > 1
    }
}

/// Returns whether the team differs between two rosters.
pub fn differ(first: &Team<'_>, second: &Team<'_>) -> bool {
    let is_team = |team: &Team<'_>| team.shares_address() && !team.are_unrelated;
    match (&first.name, &second.name) {
        // *Named teams*: if a roster names a team, the names decide.
        (Some(first), Some(second)) if !(first.is_empty() && second.is_empty()) => first != second,
        // *Same students*: otherwise only shared addresses show the teams.
        _ if first.same_address == second.same_address => false,
        // *Wrong address*: unrelated students who share an address in only one roster are no team.
        _ => is_team(first) || is_team(second) || first.shares_address() && second.shares_address(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_decide_and_otherwise_shared_addresses() {
        let [ann, bo, cy] =
            ["ann", "bo", "cy"].map(|login| Submitter { login: login.into(), ..Submitter::default() });
        let team = |name: Option<&str>, others: &[_], are_unrelated| Team {
            name: name.map(str::to_owned),
            same_address: [&[&ann], others].concat(),
            are_unrelated,
        };
        for (first, second, expected) in [
            (team(Some("a"), &[], false), team(Some("b"), &[], false), true),
            (team(Some("a"), &[&bo], false), team(Some("a"), &[&cy], false), false),
            (team(None, &[&bo], false), team(Some("a"), &[&bo], false), false),
            (team(Some(""), &[], false), team(Some(""), &[&bo], false), true),
            (team(Some(""), &[], false), team(Some(""), &[&bo], true), false),
            (team(None, &[&bo], true), team(None, &[&cy], true), true),
        ] {
            assert_eq!(
                [differ(&first, &second), differ(&second, &first)],
                [expected; 2],
                "{first:?}, {second:?}"
            );
        }
    }
}
