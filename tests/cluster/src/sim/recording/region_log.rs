//! Selects the event log of a failure in a run whose regions change. The log follows the regions that the
//! violation names. It shows their admin events from the whole run, and then their most recent events.

use std::collections::{BTreeMap, BTreeSet};

use harness::record::event_line;
use verdict::{Event, EventKind};

/// The maximum number of admin events before the most recent events.
const ADMIN_LINES: usize = 24;
/// The number of most recent events that led to the failure.
const RECENT_LINES: usize = 12;
/// The number of final events that are added for a run that makes no progress.
const FINAL_LINES: usize = 6;

/// The facts about a failure that guide the selection.
pub struct Failure<'a> {
    /// The description of the violation.
    pub description: &'a str,
    /// The id of the store at fault, or 0 if no single store is.
    pub node: u64,
    /// Whether the run failed by making no progress.
    pub is_stuck: bool,
    /// Whether the violation is in the history that clients observed.
    pub concerns_clients: bool,
}

/// Returns the lines of the event log. `earlier_events` holds the positions of the events that led to the
/// failure, and `admin` those of the admin events, each with its regions.
pub fn select(
    events: &[Event],
    earlier_events: &[usize],
    admin: &[(usize, Vec<u64>)],
    failure: &Failure<'_>,
) -> Vec<String> {
    let regions = mentioned_region_ids(failure.description);
    let is_named = |region: &u64| regions.is_empty() || regions.contains(region);
    let is_on_failing_node = |event: &Event| failure.node == 0 || event.node == failure.node;
    let is_relevant = |at: &usize| match &events[*at] {
        event @ Event { kind: EventKind::Client, .. }
            if event.region == 0 || event.text.starts_with("client ") =>
        {
            regions.is_empty() || failure.concerns_clients
        }
        event if event.region == 0 => is_on_failing_node(event),
        event => is_named(&event.region),
    };
    let mut earlier_events: Vec<usize> = earlier_events.iter().copied().filter(is_relevant).rev().collect();
    earlier_events.dedup_by_key(|at| (events[*at].node, &events[*at].text));
    let mut recent: BTreeSet<usize> = earlier_events.into_iter().take(RECENT_LINES).collect();
    let first_recent = recent.first().copied().unwrap_or(events.len());
    if failure.is_stuck {
        let is_active = |at: &usize| {
            is_on_failing_node(&events[*at])
                && !matches!(events[*at].kind, EventKind::Tick | EventKind::Report | EventKind::Sync)
        };
        recent.extend((0..events.len()).rev().filter(is_relevant).filter(is_active).take(FINAL_LINES));
    }
    // Replicas repeat each other. Of the other stores, keep only the first that reaches each state.
    let mut first_stores = BTreeMap::new();
    let mut earlier = Vec::new();
    for (at, affected_regions) in admin {
        let event = &events[*at];
        let is_new = *first_stores.entry(&event.text).or_insert(event.node) == event.node
            || matches!(event.kind, EventKind::Client);
        let is_shown = if affected_regions.is_empty() {
            event.node == failure.node
        } else {
            affected_regions.iter().any(is_named) && (is_new || event.node == failure.node)
        };
        if is_shown && *at < first_recent {
            earlier.push(*at);
        } else if is_shown {
            recent.insert(*at);
        }
    }
    let regions_text = match &regions[..] {
        [] => "all regions".to_owned(),
        [region] => format!("region {region}"),
        _ => format!("the regions {regions:?}"),
    };
    let mut lines =
        format_section(events, &format!("earlier changes of {regions_text}"), &earlier, ADMIN_LINES);
    let recent = Vec::from_iter(recent);
    lines.extend(format_section(
        events,
        &format!("the last events of {regions_text}"),
        &recent,
        ADMIN_LINES + RECENT_LINES,
    ));
    lines
}

/// Formats the last `lines_max` of the events at the positions `selected`, below the heading `title`.
fn format_section(events: &[Event], title: &str, selected: &[usize], lines_max: usize) -> Vec<String> {
    let omitted = selected.len().saturating_sub(lines_max);
    let heading = match omitted {
        _ if selected.is_empty() => return Vec::new(),
        0 => format!("... {title}:"),
        _ => format!("... {title}, without the first {omitted}:"),
    };
    std::iter::once(heading).chain(selected[omitted..].iter().map(|at| event_line(&events[*at]))).collect()
}

/// Returns the ids that follow the word `region` in the description of a violation. The description of a
/// cluster that makes no progress ends with the state of all peers, which is ignored.
fn mentioned_region_ids(violation_text: &str) -> Vec<u64> {
    let cause = violation_text.split(" virtual ms").next().unwrap_or(violation_text).to_lowercase();
    let id = |rest: &str| rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok();
    Vec::from_iter(cause.split("region ").skip(1).filter_map(id).collect::<BTreeSet<u64>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(node: u64, region: u64, text: &str) -> Event {
        harness::record::event(0, (node, region), EventKind::Apply, text.to_owned())
    }

    #[test]
    fn old_admin_events_of_the_named_region_are_kept() {
        let mut events = vec![event(1, 8, "added"), event(2, 8, "added"), event(3, 8, "added")];
        events.push(event(3, 9, "other region"));
        events
            .extend((0..100).map(|n| {
                event(3, 8 + n % 2, &format!("{} {n}", ["commit", "other region"][n as usize % 2]))
            }));
        let admin = [(0, vec![8]), (1, vec![8]), (2, vec![8]), (3, vec![9])];
        let violation_text = "Region 8 is stuck for 900 virtual ms: region 9: n3 is leader";
        let failure =
            Failure { description: violation_text, node: 3, is_stuck: false, concerns_clients: false };
        let log = select(&events, &Vec::from_iter(0..events.len()), &admin, &failure).join("\n");
        assert!(log.contains("n1  added") && log.contains("n3  added") && !log.contains("n2"), "{log}");
        assert!(!log.contains("other region"), "{log}");
        assert_eq!(log.matches("commit").count(), RECENT_LINES);
    }
}
