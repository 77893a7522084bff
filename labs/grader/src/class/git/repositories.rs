//! Chooses among the repositories that the rosters give to a student.

use std::cmp::Reverse;

use super::caveats::{self, Caveat};
use super::commits::{self, Selection};
use super::facts::{Context, Repository};
use crate::class::actions::Problem;
use crate::class::choice::Choice;
use crate::class::memberships::{Alternative, Repositories};
use crate::class::policy::{SETTINGS, SUBMISSIONS};
use crate::sources::download::graph::Node;

/// The best commit in some repositories.
pub struct Outcome<'a> {
    pub repositories: Repositories,
    pub selection: Selection<'a>,
    /// The caveats, each with the names of the submissions that it concerns.
    pub caveats: Vec<(Caveat, String)>,
}

/// The facts about a compared roster that gives the student other repositories than the deciding one.
#[derive(Clone, Copy, Debug)]
struct Disagreement {
    change: Change,
    /// Whether the compared roster is the newer one.
    is_newer: bool,
    /// Whether the compared roster is for another part: by its time, or because it is newer and its
    /// repositories have only commits from after the deadline.
    is_for_other_part: bool,
    /// The percentage of the points with the deciding roster, if it is known.
    deciding: Option<f64>,
    /// The percentage of the points with the compared roster, if it is known.
    compared: Option<f64>,
    /// Whether the older roster's repositories give no points, or have no commits.
    is_older_empty: bool,
    /// Whether the newer roster gives the student a repository that another student has had before.
    has_changed_hands: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    /// The student has the same team, or none.
    Address,
    Team,
}

/// The rules for a [`Disagreement`], in the order in which they apply.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Rule {
    /// *Corrected address*: the newer roster counts.
    CorrectedAddress,
    /// *Equal points*: the deciding roster counts.
    EqualPoints,
    /// *Later team*: the deciding roster counts, with an entry.
    LaterTeam,
    /// *Other part*: the deciding roster counts, with an entry.
    OtherPart,
    /// *Conflict*: the cell is empty.
    Conflict,
}

fn rule_for(facts: Disagreement) -> Rule {
    let compared_is_not_better =
        facts.compared.is_some_and(|compared| compared <= facts.deciding.unwrap_or(0.0));
    match facts.change {
        Change::Address if facts.is_older_empty && !facts.has_changed_hands => Rule::CorrectedAddress,
        _ if facts.deciding.is_some() && facts.deciding == facts.compared => Rule::EqualPoints,
        Change::Team if facts.is_newer => Rule::LaterTeam,
        Change::Team if facts.is_for_other_part => Rule::OtherPart,
        Change::Address if facts.is_for_other_part && compared_is_not_better => Rule::OtherPart,
        Change::Team | Change::Address => Rule::Conflict,
    }
}

/// Chooses the commit among those of all repositories of the student.
pub fn choose<'a>(context: &Context<'a, '_>) -> Outcome<'a> {
    let assigned = context.submissions.memberships.of(context.student, context.schedule.class_deadlines());
    let mut needed_commits = Vec::new();
    let mut outcome = best_of(context, &assigned.deciding, &mut needed_commits);
    for alternative in &assigned.alternatives {
        let compared = best_of(context, &alternative.repositories, &mut needed_commits);
        match rule_for(disagreement(context, &outcome, &compared, alternative)) {
            Rule::CorrectedAddress if alternative.relation.is_newer => outcome = compared,
            Rule::CorrectedAddress | Rule::EqualPoints => {}
            Rule::LaterTeam | Rule::OtherPart => {
                let names = format!("{}, not {}", outcome.names(context), compared.names(context));
                outcome.caveats.push((Caveat::OtherRoster, names));
            }
            Rule::Conflict => {
                let remark = format!(
                    "the rosters disagree on whether the student's work is in {} or in {}: name all students of the \
                     right repository in {SUBMISSIONS}",
                    outcome.describe(context),
                    compared.describe(context)
                );
                outcome.selection.unknown = Some(Choice::unknown(Problem::Conflict, remark));
            }
        }
    }
    outcome.selection.needed = needed_commits;
    // *Shared without a team*
    if let Some(shared) = assigned.shared_without_team.filter(|shared| outcome.repositories.contains(shared))
    {
        outcome.selection.notes.push(format!(
            "students who are no team in the roster share {}: name its students in {SUBMISSIONS}, or write \
             `teams = true` in {SETTINGS}",
            context.name(shared)
        ));
    }
    if let Some(counted) = outcome.selection.counted {
        outcome.caveats.extend(caveats::about_date(context, counted));
    }
    outcome
}

/// *Better repository*: returns the best commit of a team's `repositories`. If the points of one are unknown,
/// so are the team's, unless another has full points on time. Adds the commits whose results this needs to
/// `needed_commits`.
fn best_of<'a>(
    context: &Context<'a, '_>,
    repositories: &Repositories,
    needed_commits: &mut Vec<String>,
) -> Outcome<'a> {
    let rank = |selection: &Selection<'_>| {
        selection.counted.map(|commit| (commit.percent, Reverse(commit.late_days)))
    };
    let mut best = Selection::default();
    let mut all_facts = Vec::from_iter(repositories.iter().map(|repository| context.repository(*repository)));
    // *Chosen commit*: no other is tried, also in a partner's repository.
    let has_chosen = |facts: &Result<Repository<'_>, Choice>| {
        facts.as_ref().is_ok_and(|facts| facts.commits.iter().any(|commit| commit.is_chosen))
    };
    if all_facts.iter().any(has_chosen) {
        all_facts.retain(has_chosen);
    }
    for facts in all_facts {
        let mut selection = match facts {
            Ok(facts) => commits::select(&facts),
            Err(entry) => Selection { unknown: Some(entry), ..Selection::default() },
        };
        needed_commits.append(&mut selection.needed);
        best.notes.append(&mut selection.notes);
        if selection.unknown.is_none() && rank(&selection) > rank(&best) {
            best.counted = selection.counted;
        }
        best.unknown = best.unknown.or(selection.unknown);
    }
    if best.counted.is_some_and(|commit| commit.percent >= 100.0 && commit.late_days == 0) {
        best.unknown = None;
    }
    Outcome { repositories: repositories.clone(), selection: best, caveats: Vec::new() }
}

/// Gathers the facts about `alternative`, whose outcome is `compared`.
fn disagreement<'a>(
    context: &Context<'a, '_>,
    deciding: &Outcome<'a>,
    compared: &Outcome<'a>,
    alternative: &Alternative,
) -> Disagreement {
    let is_newer = alternative.relation.is_newer;
    let older = if is_newer { deciding } else { compared };
    let has_begun_later = is_newer && compared.commits(context).all(|commit| context.is_late(commit.time));
    Disagreement {
        has_changed_hands: alternative.has_changed_hands,
        change: if alternative.is_other_team { Change::Team } else { Change::Address },
        is_newer,
        is_for_other_part: alternative.relation.is_for_other_part || has_begun_later,
        deciding: deciding.known_percent(),
        compared: compared.known_percent(),
        is_older_empty: older.known_percent() == Some(0.0) || older.commits(context).next().is_none(),
    }
}

impl<'a> Outcome<'a> {
    fn known_percent(&self) -> Option<f64> {
        self.selection.unknown.is_none().then(|| self.selection.percent())
    }

    fn commits(&self, context: &Context<'a, '_>) -> impl Iterator<Item = &'a Node<'a>> {
        self.repositories.iter().flat_map(|repository| context.graph(*repository).nodes.iter())
    }

    fn names(&self, context: &Context<'_, '_>) -> String {
        Vec::from_iter(self.repositories.iter().map(|repository| context.name(*repository))).join(" and ")
    }

    /// Returns the names, the addresses and the points of the repositories.
    fn describe(&self, context: &Context<'_, '_>) -> String {
        let addresses =
            self.repositories.iter().map(|repository| &context.graph(*repository).timeline.address);
        let mut details = Vec::from_iter(addresses.filter(|address| !address.is_empty()).cloned());
        details.push(
            self.known_percent().map_or("unknown points".to_owned(), |percent| format!("{percent:.0}%")),
        );
        format!("{} ({})", self.names(context), details.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::Change::{Address, Team};
    use super::Rule::{Conflict, CorrectedAddress, EqualPoints, LaterTeam, OtherPart};
    use super::*;

    #[test]
    fn roster_disagreement_is_settled_by_the_first_matching_rule() {
        for (change, compared_roster, deciding, compared, expected) in [
            (Address, "newer", Some(0.0), Some(60.0), CorrectedAddress),
            (Address, "older", Some(60.0), Some(0.0), CorrectedAddress),
            (Address, "newer", Some(60.0), Some(60.0), EqualPoints),
            (Team, "older", Some(60.0), Some(60.0), EqualPoints),
            (Team, "newer", Some(0.0), Some(60.0), LaterTeam),
            (Team, "older, other part", Some(40.0), Some(60.0), OtherPart),
            (Address, "newer, other part", Some(60.0), Some(40.0), OtherPart),
            (Address, "newer, other part", Some(40.0), Some(60.0), Conflict),
            (Address, "newer, other part", Some(60.0), None, Conflict),
            (Address, "newer", Some(60.0), Some(40.0), Conflict),
            (Address, "newer", None, None, Conflict),
            (Team, "older", Some(60.0), Some(0.0), Conflict),
        ] {
            let is_newer = compared_roster.starts_with("newer");
            let facts = Disagreement {
                change,
                is_newer,
                is_for_other_part: compared_roster.ends_with("other part"),
                deciding,
                compared,
                is_older_empty: (if is_newer { deciding } else { compared }) == Some(0.0),
                has_changed_hands: false,
            };
            assert_eq!(rule_for(facts), expected, "{facts:?}");
        }
    }
}
