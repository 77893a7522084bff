//! The event log of the current unit test, with one line per event.
//!
//! The log is thread-local rather than part of the peers, so that it survives when a panic in student code
//! drops them.

mod repeats;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;

use crate::output;

/// Maximum number of lines kept. A full log loses its second quarter, so that it still shows how an endless
/// exchange began.
const LOG_LINES_MAX: usize = 800;
/// Maximum number of effects that one line lists.
const EFFECTS_MAX: usize = 8;
/// The number of lines at the end of a unit test's event log in which a failure report also shows events that
/// changed nothing. Such events are normally hidden, but at the end the lack of a reaction may be the bug.
const TAIL: usize = 3;

/// One line of the event log.
#[derive(Clone, Default, PartialEq)]
struct Line {
    text: String,
    /// The number of effects that the event has had.
    effect_count: usize,
    /// The peer at which the event happened, or 0 if it concerns no single peer.
    peer: u64,
    /// The sender of the received message, or 0 if the event is not a message.
    from: u64,
    /// Whether the event changed nothing.
    is_noop: bool,
    /// What the code under test printed between the previous line and this one.
    output_before: Vec<String>,
}

thread_local! {
    /// The lines are shared, because [`branch`] copies the log for each of thousands of cases.
    static LINES: RefCell<Vec<Rc<Line>>> = const { RefCell::new(Vec::new()) };
    /// The options that differ from their defaults, by the name of the peer or store that has them.
    static OPTIONS: RefCell<BTreeMap<String, String>> = const { RefCell::new(BTreeMap::new()) };
}

/// Records the configuration with which `owner`, such as `peer 1`, has started. A failure report begins with
/// the fields in which `config` differs from `default`, however long the event log is.
///
/// Call it after [`note_start`], which forgets the options of an earlier scenario.
pub fn note_options<C: Debug>(owner: &str, config: &C, default: &C) {
    let (config, default) = (format!("{config:?}"), format!("{default:?}"));
    let default = split_debug_fields(&default);
    let mut changed = split_debug_fields(&config);
    changed.retain(|field| !default.contains(field));
    OPTIONS
        .with_borrow_mut(|options| options.insert(owner.to_owned(), changed.join(", ").replace(": ", " = ")));
}

/// Splits the `Debug` form of a struct into its fields.
fn split_debug_fields(debug: &str) -> Vec<&str> {
    let body = debug.split_once('{').and_then(|(_, rest)| rest.strip_suffix('}')).unwrap_or(debug);
    let mut depth = 0;
    let is_separator = |c: char| {
        depth += i32::from("{([".contains(c)) - i32::from("})]".contains(c));
        c == ',' && depth == 0
    };
    body.split(is_separator).map(str::trim).collect()
}

/// Returns one line for each set of options that are not at their defaults, and forgets them.
pub fn take_options() -> Vec<String> {
    let mut owners: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (owner, options) in OPTIONS.take().into_iter().filter(|(_, options)| !options.is_empty()) {
        owners.entry(options).or_default().push(owner);
    }
    owners
        .into_iter()
        .map(|(options, owners)| format!("options of {}: {options}", owners.join(", ")))
        .collect()
}

/// Appends `text` to the running test's event log, as a line that belongs to no particular peer.
pub fn note(text: String) {
    note_at(0, 0, text);
}

/// Adds `text` to the unit test's event log, as an event at `peer`. If the event is the receipt of a message,
/// `from` is the sender's id, and otherwise 0.
pub fn note_at(peer: u64, from: u64, text: String) {
    LINES.with_borrow_mut(|lines| {
        if lines.len() == LOG_LINES_MAX {
            let gap = Line { text: "... more events omitted".to_owned(), ..Line::default() };
            lines.splice(LOG_LINES_MAX / 4..LOG_LINES_MAX / 2, [Rc::new(gap)]);
        }
        lines.push(Rc::new(Line { text, peer, from, output_before: output::take(), ..Line::default() }));
    });
}

/// Adds something that the code under test did to the newest line, as in `event ⇒ effect; effect`. Starts a
/// new line if the newest is not about `peer`. Does not call `describe` if the line is full.
pub fn note_effect(peer: u64, describe: impl FnOnce() -> String) {
    if LINES.with_borrow(|lines| lines.last().is_none_or(|line| line.peer != peer)) {
        note_at(peer, 0, format!("peer {peer}"));
    }
    change_last_line(|line| {
        match line.effect_count {
            0 => line.text.extend([" ⇒ ", &describe()]),
            1..EFFECTS_MAX => line.text.extend(["; ", &describe()]),
            EFFECTS_MAX => line.text.push_str("; …"),
            _ => {}
        }
        line.effect_count += 1;
        line.is_noop = false;
    });
}

fn change_last_line(change: impl FnOnce(&mut Line)) {
    LINES.with_borrow_mut(|lines| lines.last_mut().map(Rc::make_mut).map(change));
}

/// Adds a line for the first start of `peer` to the unit test's event log. If the log already mentions that
/// peer, the test has begun a new scenario, so the log is cleared first.
pub fn note_start(peer: u64, text: String) {
    LINES.with_borrow_mut(|lines| {
        if lines.iter().any(|line| line.peer == peer) {
            lines.clear();
            OPTIONS.take();
        }
    });
    note_at(peer, 0, text);
}

/// Marks the newest line of the current test's event log as an event without any effect. A failure report
/// omits such lines, except near the end of the log.
pub fn was_idle() {
    change_last_line(|line| line.is_noop = true);
}

/// Runs `check`, which tries one of several continuations of a scenario. If it passes, the event log returns
/// to its earlier state, so that a failure report shows only the continuation that failed.
///
/// # Errors
/// The error of `check`.
pub fn branch<E>(check: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
    let saved_lines = LINES.with_borrow(Vec::clone);
    check()?;
    LINES.set(saved_lines);
    Ok(())
}

/// Clears the event log.
pub fn forget() {
    LINES.take();
    OPTIONS.take();
    output::take();
}

/// Clears the test's event log. Returns its last `max_lines` relevant lines, oldest first, and its total
/// number of lines. Repeated lines are folded.
///
/// A line is relevant if it is about a peer that the failure message `observation` mentions as `peer N`. If
/// such a line shows a message from another peer, that sender's earlier lines are relevant too. If
/// `observation` mentions no peer, the lines of all peers are relevant. The newest lines that the code under
/// test has printed are returned as well, and so are the options of [`note_options`]. Neither counts towards
/// `max_lines`.
pub fn take_last(max_lines: usize, observation: &str) -> (Vec<String>, u64) {
    let lines = LINES.take();
    let mut relevant_peers: BTreeSet<u64> =
        observation.split("peer ").skip(1).filter_map(leading_number).collect();
    let all_peers_relevant = relevant_peers.is_empty();
    let mut output_lines_left = output::REPORT_LINES;
    let mut newest = |printed: &[String]| {
        let count = printed.len().min(output_lines_left);
        output_lines_left -= count;
        printed.iter().rev().take(count).map(|text| format!("{}{text}", output::MARKER)).collect::<Vec<_>>()
    };
    let mut relevant = newest(&output::take());
    for (nth, run) in lines.chunk_by(|a, b| a == b && b.output_before.is_empty()).rev().enumerate() {
        let line = &run[0];
        let is_relevant = all_peers_relevant || line.peer == 0 || relevant_peers.contains(&line.peer);
        if is_relevant && (nth < TAIL || !line.is_noop || run.len() > 1) {
            relevant_peers.insert(line.from);
            relevant.push(match run.len() {
                1 => line.text.clone(),
                count => format!("{} ({count} times)", line.text),
            });
        }
        relevant.extend(newest(&line.output_before));
    }
    relevant.reverse();
    let mut shown = repeats::fold(&relevant);
    let is_event = |text: &String| !text.starts_with(output::MARKER);
    let mut excess = max_lines..shown.iter().filter(|text| is_event(text)).count();
    shown.retain(|text| !is_event(text) || excess.next().is_none());
    ([take_options(), shown].concat(), lines.len() as u64)
}

fn leading_number(text: &str) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    text[..end].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_log_keeps_only_the_relevant_peers() {
        forget();
        for peer in 1..=4 {
            note_start(peer, format!("{peer} starts"));
        }
        note_at(1, 0, "1 campaigns".into());
        note_at(2, 1, "2 hears 1".into());
        note_at(4, 3, "4 hears 3".into());
        note_at(2, 1, "2 hears a heartbeat".into());
        was_idle();
        note_at(3, 0, "3 ticks".into());
        note("the network is cut".into());
        note_at(2, 0, "2 ticks".into());
        let (lines, count) = take_last(6, "peer 2 leads nobody");
        assert_eq!(
            lines,
            ["1 starts", "2 starts", "1 campaigns", "2 hears 1", "the network is cut", "2 ticks"]
        );
        assert_eq!(count, 11);
        assert_eq!(take_last(6, ""), (Vec::new(), 0));
    }

    #[test]
    fn event_log_starts_with_non_default_options() {
        #[derive(Debug)]
        #[expect(dead_code, reason = "only `Debug` reads the fields")]
        struct Config {
            ticks: (u32, u32),
            pre_vote: bool,
        }
        let default = Config { ticks: (10, 2), pre_vote: false };
        forget();
        note_start(1, "starts".into());
        note_options("peer 1", &Config { pre_vote: true, ..default }, &default);
        note_options("peer 2", &Config { ticks: (10, 3), ..default }, &default);
        note_options("peer 3", &default, &default);
        note("ticks".into());
        let expected = ["options of peer 1: pre_vote = true", "options of peer 2: ticks = (10, 3)", "ticks"];
        assert_eq!(take_last(1, "").0, expected);
    }

    #[test]
    fn effects_follow_their_event_and_equal_events_are_counted() {
        forget();
        for _ in 0..10 {
            note_at(1, 0, "1 ticks".into());
            was_idle();
        }
        note_effect(1, || "campaigns".into());
        note_effect(1, || "sends".into());
        (0..100).for_each(|n| note_effect(2, || n.to_string()));
        assert_eq!(
            take_last(9, "").0,
            ["1 ticks (9 times)", "1 ticks ⇒ campaigns; sends", "peer 2 ⇒ 0; 1; 2; 3; 4; 5; 6; 7; …"]
        );
    }

    #[test]
    fn endless_message_loop_does_not_push_its_cause_out_of_the_event_log() {
        forget();
        note("cause".into());
        (0..10 * LOG_LINES_MAX).for_each(|n| note(["ping", "pong"][n % 2].into()));
        assert_eq!(take_last(12, "").0[..3], ["cause", "ping", "pong"]);
    }

    #[test]
    fn starting_a_second_raft_group_resets_the_event_log() {
        forget();
        note_start(1, "first".into());
        note_start(2, "first".into());
        note_start(1, "second".into());
        assert_eq!(take_last(9, "").0, ["second"]);
    }
}
