//! Finds the wrong step of a run, and selects the events that a student reads.
//!
//! The wrong step is the first event that differs from the run of the reference solution. A difference can also be
//! harmless, or follow a violation that the trace does not show. Such a run gives a question only if its violation is
//! evident by itself: a response that is sent before the fsync that it depends on.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use anyhow::Result;
use stamper::rules;
use verdict::{Event, EventKind, Finding, Trace};

use super::random::draw;
use super::runs::Runs;

/// The maximum number of steps before the wrong one.
const STEPS_BEFORE_MAX: usize = 45;
/// The same for requests of transactions, each of which takes several lines.
const REQUESTS_BEFORE_MAX: usize = 16;
/// The possible numbers of steps after the wrong one, if the run has that many.
const STEPS_AFTER: Range<usize> = 4..20;
/// A run with fewer steps after the wrong one would give it away by its end.
const STEPS_AFTER_MIN: usize = 2;

/// The rules about what a trace lacks: the number of ticks, the fields of `Status` and `Progress`, the results of calls,
/// the log index of a read, and the layout of the databases.
const UNSUITABLE_RULES: &[&str] =
    &["R26", "R28", "R31", "R38", "R39", "R42", "R45", "R47", "S3", "S9", "S14", "S15", "S20"];
/// The rules that make a message wait for an fsync.
const FSYNC_RULES: &[&str] = &["R9", "R10", "R11"];

/// A run to show, and its answer.
pub struct Question {
    /// The steps, without a title and without the verdict.
    pub trace: Trace,
    /// Sentences that say what the steps leave out, and which options the peers have.
    pub notes: Vec<String>,
    /// The position of the wrong step in `trace`.
    pub wrong_at: usize,
    /// The positions of the steps that the peer takes together with the wrong one.
    pub same_step: Range<usize>,
    /// The event of the reference solution in place of the wrong step. `None` if that step is a response without an
    /// fsync, and the runs have differed before it.
    pub correct: Option<Event>,
    pub finding: Finding,
}

impl Question {
    /// Returns whether `other` has the same answer, apart from its numbers.
    pub fn repeats(&self, other: &Question) -> bool {
        let answer_text =
            |question: &Question| question.trace.events[question.wrong_at].text.replace(char::is_numeric, "");
        self.finding.rule == other.finding.rule && answer_text(self) == answer_text(other)
    }
}

/// Returns the ids of the rules whose violation is a step that a trace can show.
pub fn suitable_rules(root: &Path) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for file in rules::RULES {
        all.extend(rules::parse(&course::read_text(root.join(file))?)?);
    }
    all.retain(|rule| {
        ["Safety", "Contract"].contains(&&*rule.strength)
            && ["relation", "invariant", "history"].contains(&&*rule.layer)
            && !UNSUITABLE_RULES.contains(&&*rule.id)
    });
    Ok(all.into_iter().map(|rule| rule.id).collect())
}

/// Returns the question about `runs`, or `None` if they have no wrong step that a student can find quickly.
pub fn select(runs: Runs, seed: u64) -> Option<Question> {
    let events = &runs.faulty.events;
    let first = first_difference(events, &runs.correct)?;
    let (wrong_at, (mut shown, note)) =
        match choose_events(&runs, first, &simultaneous_events(events, first)) {
            Some(chosen) => (first, chosen),
            None => response_without_fsync(&runs)
                .and_then(|wrong_at| Some((wrong_at, peers(&runs, wrong_at)?)))?,
        };
    let same_step = simultaneous_events(events, wrong_at);
    let position = shown.iter().position(|at| *at == wrong_at)?;
    let same_step = count_before(&shown, same_step.start)..count_before(&shown, same_step.end);
    if shown.len() < same_step.end + STEPS_AFTER_MIN {
        return None;
    }
    shown.truncate(same_step.end + STEPS_AFTER.start + draw(seed, "end") as usize % STEPS_AFTER.len());
    let mut steps = Vec::from_iter(shown.iter().map(|at| events[*at].clone()));
    if runs.is_scheduled {
        renumber_times(&mut steps);
    }
    let active = BTreeSet::from_iter(steps.iter().map(|step| step.node).filter(|node| *node != 0));
    let nodes = if active.len() == 1 { Vec::from_iter(active) } else { runs.faulty.nodes.clone() };
    Some(Question {
        trace: Trace { nodes, events: steps, ..Trace::default() },
        notes: [runs.notes, vec![note]].concat(),
        wrong_at: position,
        same_step,
        correct: (wrong_at == first).then(|| runs.correct[wrong_at].clone()),
        finding: runs.finding,
    })
}

fn first_difference(faulty: &[Event], correct: &[Event]) -> Option<usize> {
    faulty.iter().zip(correct).position(|(one, other)| format!("{one:?}") != format!("{other:?}"))
}

/// Returns the position of the response at which the checks stop the run, if no fsync has followed its request. An
/// fsync of the wrong data does not count, because a trace does not show the data.
fn response_without_fsync(runs: &Runs) -> Option<usize> {
    let (events, finding) = (&runs.faulty.events, &runs.finding);
    let is_reported = |event: &Event| {
        let message = event.text.find("Msg").map_or("", |start| &event.text[start..]);
        matches!(event.kind, EventKind::Send { .. })
            && message.contains("Response")
            && finding.seen.contains(message)
    };
    // The checks may stop the run just after it has recorded the response.
    let sent = (runs.checked_events.saturating_sub(1)..events.len()).find(|at| is_reported(&events[*at]))?;
    let is_matching_request = |event: &Event| match (&event.kind, &events[sent].kind) {
        (EventKind::Receive { from, name, .. }, EventKind::Send { to, name: response, .. }) => {
            from == to && response.strip_suffix("Response") == Some(name)
        }
        _ => false,
    };
    let mut earlier = events[..sent].iter().rev().filter(|event| event.node == finding.node);
    let cause = earlier.find(|event| is_matching_request(event) || matches!(event.kind, EventKind::Sync))?;
    (FSYNC_RULES.contains(&&*finding.rule) && is_matching_request(cause)).then_some(sent)
}

/// Returns the positions of the events that one peer has at the same time as event `at`: an input and its effects.
fn simultaneous_events(events: &[Event], at: usize) -> Range<usize> {
    let is_same = |other: &&Event| (other.node, other.at_us) == (events[at].node, events[at].at_us);
    at - events[..at].iter().rev().take_while(is_same).count()
        ..at + events[at..].iter().take_while(is_same).count()
}

/// Returns the positions of the events that explain the `wrong_at` one, with all later ones of their kind,
/// and a note that describes the choice.
fn choose_events(runs: &Runs, wrong_at: usize, same_step: &Range<usize>) -> Option<(Vec<usize>, String)> {
    let (events, correct) = (&runs.faulty.events, &runs.correct[wrong_at]);
    let step = &events[wrong_at];
    let is_same_moment = (correct.node, correct.at_us) == (step.node, step.at_us);
    // A check may stop the run before it records a start, a request or a message.
    let is_recorded_late = matches!(step.kind, EventKind::Start | EventKind::Client | EventKind::Send { .. });
    let is_violation =
        (same_step.start + usize::from(!is_recorded_late)..=same_step.end).contains(&runs.checked_events);
    // A wrong result shows a violation that is hidden in a store, or that is checked only at the end of the run.
    let is_wrong_result = is_same_moment && is_same_request(step, correct);
    match step.kind {
        EventKind::Transaction(_) => {
            (is_violation || is_wrong_result).then(|| transactions(events, wrong_at))
        }
        _ if is_wrong_result && has_one_correct_result(events, wrong_at) => raw_requests(events, wrong_at),
        _ if is_violation && runs.finding.node == step.node && (is_same_moment || is_request(step)) => {
            peers(runs, wrong_at)
        }
        _ => None,
    }
}

fn positions(events: &[Event], is_shown: impl Fn(&Event) -> bool) -> Vec<usize> {
    (0..events.len()).filter(|at| is_shown(&events[*at])).collect()
}

fn count_before(shown: &[usize], position: usize) -> usize {
    shown.partition_point(|at| *at < position)
}

/// Chooses the latest requests that have the transaction or a key of the `wrong_at` one.
fn transactions(events: &[Event], wrong_at: usize) -> (Vec<usize>, String) {
    let name = |event: &Event| {
        if let EventKind::Transaction(request) = &event.kind {
            Some(request.transaction.clone())
        } else {
            None
        }
    };
    let (keys, transaction) = (keys_of(&events[wrong_at]), name(&events[wrong_at]));
    let mut shown = positions(events, |event| {
        name(event).is_some() && (name(event) == transaction || !keys_of(event).is_disjoint(&keys))
    });
    shown.drain(..count_before(&shown, wrong_at).saturating_sub(REQUESTS_BEFORE_MAX));
    let note = "The page shows some of the run's requests, each with the records of its keys. A transaction is named by \
        its start timestamp.";
    (shown, note.to_owned())
}

/// Chooses the requests of the raw clients, or only those for the key of the `wrong_at` one.
fn raw_requests(events: &[Event], wrong_at: usize) -> Option<(Vec<usize>, String)> {
    let keys = keys_of(&events[wrong_at]);
    let all = (positions(events, is_request), "every request");
    let subset =
        (positions(events, |event| is_request(event) && keys_of(event) == keys), "the requests for one key");
    let (shown, note) =
        [all, subset].into_iter().find(|(shown, _)| count_before(shown, wrong_at) <= STEPS_BEFORE_MAX)?;
    let legend = "All keys are absent at first. write:k003 is k003 in the column family write, the dots in a value are \
        padding, and 0x is an empty value.";
    Some((shown, format!("The page shows {note}, and nothing of what the stores do in between. {legend}")))
}

/// Chooses the events of the peers in the region of the `wrong_at` one, or only the latest ones of its own
/// peer.
fn peers(runs: &Runs, wrong_at: usize) -> Option<(Vec<usize>, String)> {
    let (events, step) = (&runs.faulty.events, &runs.faulty.events[wrong_at]);
    let first_region = events.iter().map(|event| event.region).find(|region| *region != 0).unwrap_or(0);
    let region = if step.region == 0 { first_region } else { step.region };
    // An event of a whole store has the state of its first region.
    let is_in_region = |event: &Event| {
        event.region == region || event.region == 0 && (region == first_region || event.role == '-')
    };
    let is_shown = |event: &Event| is_in_region(event) && !is_idle(event, runs.is_scheduled);
    let left_out = if runs.is_scheduled {
        "ticks that change nothing"
    } else {
        "heartbeats, and ticks that change nothing"
    };
    let fsyncs =
        if region == first_region { "shows every fsync, and leaves out" } else { "leaves out fsyncs," };
    let all = positions(events, is_shown);
    if count_before(&all, wrong_at) <= STEPS_BEFORE_MAX {
        return Some((all, format!("The page {fsyncs} {left_out}.")));
    }
    let mut peer_events = positions(events, |event| is_shown(event) && event.node == step.node);
    let excess = count_before(&peer_events, wrong_at).saturating_sub(STEPS_BEFORE_MAX);
    // Every step of a shrunk schedule matters. Only the check of a single transition needs no other peer's steps.
    if runs.is_scheduled && (excess > 0 || runs.finding.layer != "relation") {
        return None;
    }
    // The earlier ranges and epochs are needed to judge a new one.
    let first = peer_events.get(excess).copied().unwrap_or(0);
    peer_events.retain(|at| *at >= first || matches!(events[*at].kind, EventKind::Metadata(_)));
    let has_request = peer_events[..count_before(&peer_events, wrong_at)]
        .iter()
        .any(|at| is_same_request(&events[*at], step));
    let note = format!("The page shows a part of the run of n{}. It {fsyncs} {left_out}.", step.node);
    (has_request || !is_request(step)).then_some((peer_events, note))
}

fn is_idle(event: &Event, is_scheduled: bool) -> bool {
    match &event.kind {
        EventKind::Send { name, .. } | EventKind::Receive { name, .. } => {
            !is_scheduled && name.contains("Heartbeat")
        }
        EventKind::Lose { .. } | EventKind::Transaction(_) => true,
        _ => ["tick", "writes nothing"].contains(&&*event.text) || event.text.ends_with("cannot be reached"),
    }
}

/// Returns whether `event` is a request of a store's client, or its response.
fn is_request(event: &Event) -> bool {
    matches!(event.kind, EventKind::Transaction(_)) || event.text.starts_with("client ")
}

/// Returns whether two events are about the same request, whatever its response.
fn is_same_request(one: &Event, other: &Event) -> bool {
    let request = |event: &Event| {
        let request = event.text.split(['→', '⇒']).next().unwrap_or_default();
        request.split_once(": ").map_or(request, |(_, request)| request).to_owned()
    };
    is_request(one) && is_request(other) && request(one) == request(other)
}

/// Returns whether event `at` is the response to a get, and the last write of its key overlapped neither that get nor
/// another write.
fn has_one_correct_result(events: &[Event], at: usize) -> bool {
    let (get, keys) = (&events[at].text, keys_of(&events[at]));
    let Some((client, _)) = get.split_once("receives: get ") else { return false };
    let Some(sent) = events[..at].iter().rposition(|event| event.text.starts_with(client)) else {
        return false;
    };
    let is_write =
        |event: &Event| is_request(event) && !event.text.contains(": get ") && keys_of(event) == keys;
    let writes = positions(&events[..at], is_write);
    let count = |verb: &str| writes.iter().filter(|write| events[**write].text.contains(verb)).count();
    let is_last_unambiguous = match writes[..] {
        [.., request, response] => events[request].text.contains(" sends ") && response < sent,
        _ => true,
    };
    is_last_unambiguous && count(" sends ") == count(" receives: ")
}

/// Returns the keys of a request. Those of raw clients are called `k000` and so on.
fn keys_of(event: &Event) -> BTreeSet<&str> {
    if let EventKind::Transaction(request) = &event.kind {
        return request.keys.iter().map(|records| &*records.key).collect();
    }
    let is_key = |word: &&str| word.strip_prefix('k').is_some_and(|number| number.parse::<u64>().is_ok());
    // A scan also returns other keys than it names.
    event.text.split([' ', ':']).filter(is_key).filter(|_| !event.text.contains("scan")).collect()
}

/// Puts the inputs of a schedule one millisecond apart. Its gaps would show where the shrunk run ends.
fn renumber_times(steps: &mut [Event]) {
    for (moment, at_us) in
        steps.chunk_by_mut(|one, next| one.at_us == next.at_us).zip((1_000..).step_by(1_000))
    {
        moment.iter_mut().for_each(|step| step.at_us = at_us);
    }
}

#[cfg(test)]
mod tests {
    use verdict::Strength;

    use super::*;

    /// Returns the position of the wrong step in a run of `texts`, each of which happens a millisecond after the last. The
    /// reference solution takes the step `correct`, and the checks stop the run after `checked_events`.
    fn wrong_step(texts: &[&str], correct: (usize, &str), checked_events: usize) -> Option<usize> {
        let event = |(at_us, text): (u64, &&str)| {
            let kind = match text.split(' ').next() {
                Some("client") => EventKind::Client,
                Some("sends") => EventKind::Send { message: 0, to: 2, name: "MsgAppendResponse".into() },
                Some("receives") => EventKind::Receive { message: 0, from: 2, name: "MsgAppend".into() },
                Some("syncs") => EventKind::Sync,
                _ => EventKind::Apply,
            };
            let (text, log) = (text.to_string(), Vec::new());
            Event {
                at_us,
                node: 1,
                region: 0,
                kind,
                text,
                role: 'F',
                term: 1,
                vote: 0,
                commit: 0,
                durable: None,
                durable_by_region: Default::default(),
                last: 0,
                log,
            }
        };
        let events =
            Vec::from_iter((0..).zip(texts.iter().chain(&["client 9 sends to n1: get k009"; 9])).map(event));
        let mut reference = events.clone();
        reference[correct.0].text = correct.1.to_owned();
        let (rule, seen) = ("R11".to_owned(), "Store 1 sends MsgAppendResponse".to_owned());
        let [title, layer, section, promised, why] = Default::default();
        let finding =
            Finding { rule, title, strength: Strength::Safety, layer, section, promised, seen, why, node: 1 };
        let faulty = Trace { events, ..Trace::default() };
        let runs = Runs {
            finding,
            checked_events,
            faulty,
            correct: reference,
            notes: Vec::new(),
            is_scheduled: true,
        };
        select(runs, 1).map(|question| question.wrong_at)
    }

    #[test]
    fn first_difference_is_the_answer_only_if_that_step_violates_a_rule() {
        let answers = [1, 2, 3].map(|checked_events| wrong_step(&["a", "b", "c"], (1, "x"), checked_events));
        assert_eq!(answers, [None, Some(1), None]);
    }

    #[test]
    fn a_response_without_an_fsync_is_the_answer_although_the_runs_differ_earlier() {
        let (request, response) = ("receives MsgAppend", "sends MsgAppendResponse");
        assert_eq!(wrong_step(&["a", "syncs", request, "b", response], (0, "x"), 5), Some(4));
        assert_eq!(wrong_step(&["a", "b", request, "syncs", response], (0, "x"), 3), None);
    }

    #[test]
    fn differing_result_yields_no_question_if_requests_for_its_key_overlap() {
        let delete = ["client 1 sends to n1: delete k001", "client 1 receives: delete k001 → done"];
        let get = ["client 2 sends to n1: get k001", "client 2 receives: get k001 → old"];
        let correct = (3, "client 2 receives: get k001 → nothing");
        assert_eq!(wrong_step(&[delete[0], delete[1], get[0], get[1]], correct, 1), Some(3));
        assert_eq!(wrong_step(&[delete[0], get[0], delete[1], get[1]], correct, 1), None);
        let put = ["client 3 sends to n1: put k001 = old", "client 3 receives: put k001 = old → done"];
        let overlapping = [put[0], delete[0], put[1], delete[1], get[0], get[1]];
        assert_eq!(wrong_step(&overlapping, (5, correct.1), 1), None);
    }
}
