//! The entries about single repositories. The instructor can acknowledge each, so that no run fails for it again.

use std::collections::BTreeMap;

use crate::class::NOT_FETCHED;
use crate::class::actions::{Action, Problem};
use crate::class::scores::Sheet;

pub fn not_fetched((name, error): &(String, String)) -> Action {
    Action::coded(
        Problem::Missing,
        name,
        format!("the repository {NOT_FETCHED} ({error})"),
        &(name, NOT_FETCHED),
    )
}

pub fn public(name: &str) -> Action {
    let what = "anyone can read the repository, so it gets no feedback: have it made private".to_owned();
    Action::coded(Problem::Review, name, what, &(name, "public"))
}

pub fn without_feedback(target: &str, (name, error): &(String, String)) -> Action {
    let what = format!("the feedback for {target} was not pushed ({error})");
    Action::coded(Problem::Review, name, what, &(name, target))
}

/// Returns one of the open entries of `sheets` for each repository that cannot be fetched.
pub fn not_fetched_in<'a>(sheets: &[&'a Sheet]) -> Vec<&'a Action> {
    let actions = sheets.iter().flat_map(|sheet| &sheet.actions).filter(|action| action.needs_action());
    let named = actions.filter_map(|action| {
        let name = action.what.split_once(NOT_FETCHED)?.0.rsplit(": ").next()?;
        Some((name, action))
    });
    BTreeMap::from_iter(named).into_values().collect()
}
