//! Turns similar submissions into entries about their students.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::actions::{Action, Problem};
use super::choice::Submissions;
use super::ledger::Target;
use crate::similarity::winnowing::{SimilarPair, Source, repository_of};

/// Returns the most similar pair that `target` has for each two teams, and for each team and other source. Also returns
/// their entries, whose codes stay the same whichever submissions of those students are similar.
pub fn find(name: &str, target: &Target, submissions: &Submissions<'_>) -> (Vec<SimilarPair>, Vec<Action>) {
    let attempts = submissions.attempts.iter().enumerate();
    let attempts = attempts.filter(|(_, attempt)| attempt.record.has_code || attempt.is_collected());
    let teams: HashMap<&str, _> = attempts
        .map(|(n, attempt)| (attempt.name.trim_end_matches(".git"), submissions.team_of(n)))
        .collect();
    // A commit that no cell needs any longer still belongs to its repository.
    let team = |name: &str| teams.get(name.trim_end_matches(".git")).or(teams.get(repository_of(name)));
    let is_relevant = |pair: &&SimilarPair| match pair.names.each_ref().map(|name| team(name)) {
        [Some(first), Some(second)] => first.is_disjoint(second),
        // The other side is another class or a solution, unless it is a submission that no longer counts.
        _ => pair.names.iter().all(|name| team(name).is_some() || !target.submissions.contains_key(name)),
    };
    // The name and the id of each student, or else the name of the source.
    let side = |name: &String| match team(name).filter(|team| !team.is_empty()) {
        Some(team) => {
            let students = team.iter().map(|n| submissions.student(*n));
            BTreeSet::from_iter(
                students.map(|student| (student.title().to_owned(), student.shown_id().to_owned())),
            )
        }
        None => BTreeSet::from([(repository_of(name).to_owned(), String::new())]),
    };
    let mut pairs = Vec::from_iter(target.similar.iter().filter(is_relevant).cloned());
    pairs.sort_by_key(|pair| (pair.source() == Source::Submission, std::cmp::Reverse(pair.percent)));
    let (mut seen, mut actions) = (HashSet::new(), Vec::new());
    pairs.retain(|pair| {
        let mut sides = pair.names.each_ref().map(side);
        if pair.source() == Source::Submission {
            sides.sort();
        }
        let is_new = seen.insert(sides.clone());
        if is_new && pair.source() != Source::SolvedTree {
            let titles = sides
                .each_ref()
                .map(|side| Vec::from_iter(side.iter().map(|(title, _)| &**title)).join(", "));
            actions.push(Action::coded(
                Problem::Copy,
                &titles.join(" and "),
                describe(pair),
                &(name, &sides),
            ));
        }
        is_new
    });
    (pairs, actions)
}

/// Returns whether the instructor has acknowledged the entry of `pair`, which then is not among `actions`.
pub fn is_reviewed(pair: &SimilarPair, actions: &[Action]) -> bool {
    let what = describe(pair);
    !actions.iter().any(|action| action.what == what)
}

fn describe(SimilarPair { names: [one, other], percent, .. }: &SimilarPair) -> String {
    format!("{one} shares {percent}% with {other}: see \"Similar submissions\" on the class page")
}
