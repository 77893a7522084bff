//! The recording of a simulation run's events, from which the event log of a failure report and the input of
//! the trace viewer are built.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use verdict::{Event, EventKind, Finding, Step, Trace};

use crate::output;

/// Number of final events that the event log shows for a run that makes no progress.
const TAIL_LINES: usize = 9;
/// Maximum number of events in the event log of a failure report.
pub const STORY_LINES: usize = 25;
/// Maximum number of lines of output in a trace. The newest are kept.
const OUTPUT_LINES_MAX: usize = 20_000;

/// A line that the code under test has printed or logged.
struct OutputLine {
    /// The number of events that were recorded before this line.
    position: usize,
    at_us: u64,
    node: u64,
    text: String,
}

/// A recorder of a run's events and of their causal order.
#[derive(Default)]
pub struct Recorder {
    events: Vec<Event>,
    /// For each event, the positions of its two possible direct causes: the previous event at the same peer,
    /// and, if the event is the receipt of a message, the event that sent it.
    causes: Vec<[Option<usize>; 2]>,
    /// For each recorded event, whether it changed any state. Only such events appear in the event log of a
    /// failure report.
    changes_state: Vec<bool>,
    last_event_by_node: BTreeMap<u64, usize>,
    send_event_by_message: BTreeMap<u64, usize>,
    /// One checkpoint for each event that the simulator has taken from its queue. A checkpoint holds the hash
    /// of the run so far, and the length of the list `events` at that time.
    pub hashes: Vec<(u64, usize)>,
    /// The run's ticks, deliveries, crashes and other steps, in order. They can be replayed one by one to
    /// repeat the run.
    pub steps: Vec<Step>,
    /// The position in `steps` of the step (such as a tick or a message delivery) that is currently
    /// executing.
    current_step: usize,
    /// For each recorded event, the position in `steps` of the step (such as a tick or a message delivery)
    /// that produced it.
    step_by_event: Vec<usize>,
    /// The output of the code under test. It is kept apart from `events`, so that printing does not change
    /// how a run is shrunk or which events a report shows.
    output: VecDeque<OutputLine>,
    /// The lines of the failure report's event log, if the simulation has selected them itself. If this is
    /// `None`, [`Recorder::story`] selects them.
    pub event_log: Option<Vec<String>>,
    /// The virtual time at which the run ended. A call that fails may have recorded no event.
    pub ended_at_us: Option<u64>,
}

impl Recorder {
    /// Records `hash`, the digest of the run so far, so that two runs can be compared event by event.
    pub fn mark(&mut self, hash: u64) {
        self.hashes.push((hash, self.events.len()));
    }

    /// Appends `step`, a tick, delivery or other action that starts now, to the steps from which the run can
    /// be replayed.
    pub fn record_step(&mut self, step: Step) {
        self.current_step = self.steps.len();
        self.steps.push(step);
    }

    /// Inserts `step` into the run's list of steps, just before the step that is executing now.
    ///
    /// Some faults, such as a slow disk write, are chosen in the middle of a step. They must come earlier in
    /// the list, so that a replay sets them up before it runs the affected step.
    pub fn record_step_before(&mut self, step: Step) {
        self.steps.insert(self.current_step.min(self.steps.len()), step);
        self.current_step += 1;
    }

    /// Formats the event at position `index`, with its time.
    pub fn line(&self, index: usize) -> String {
        self.events.get(index).map_or_else(|| "the run ends".to_owned(), event_line)
    }

    /// Appends `event` to the recording, which holds all events of the run. Set `changes_state` if the event
    /// changed any state. A failure report shows only a selection of the events, and picks it from those with
    /// this flag.
    pub fn push(&mut self, event: Event, changes_state: bool) {
        let index = self.events.len();
        let cause = match event.kind {
            EventKind::Receive { message, .. } => self.send_event_by_message.get(&message).copied(),
            _ => None,
        };
        if let EventKind::Send { message, .. } = event.kind {
            self.send_event_by_message.insert(message, index);
        }
        let previous = self.last_event_by_node.insert(event.node, index);
        self.causes.push([previous, cause]);
        self.changes_state.push(changes_state);
        self.step_by_event.push(self.current_step);
        let (at_us, node) = (event.at_us, event.node);
        self.events.push(event);
        self.collect_output(at_us, node);
    }

    /// Records what the code under test has printed since the last event, as the output of peer `node` at the
    /// virtual time `at_us`. A simulation calls this after each step that may have recorded no event.
    pub fn collect_output(&mut self, at_us: u64, node: u64) {
        let position = self.events.len();
        self.output.extend(output::take().into_iter().map(|text| OutputLine { position, at_us, node, text }));
        self.output.drain(..self.output.len().saturating_sub(OUTPUT_LINES_MAX));
    }

    /// Returns the recorded events, oldest first. A simulation may complete an event later, for example with
    /// the response to a request.
    pub fn events_mut(&mut self) -> &mut [Event] {
        &mut self.events
    }

    /// Marks the most recently recorded event as one that changed a peer's state. A failure report picks the
    /// events for its event log from those with this mark.
    pub fn mark_last_as_state_change(&mut self) {
        if let Some(changes_state) = self.changes_state.last_mut() {
            *changes_state = true;
        }
    }

    /// Returns the events that led to the last event at peer `node`, as indexes into `events`. If `node` is
    /// 0, it starts from the last event of every peer. Events that changed no state and the sending of
    /// messages are left out.
    pub fn past(&self, node: u64) -> Vec<usize> {
        // Show messages only where they arrive. A message that does not arrive in this causal past is
        // irrelevant.
        let is_relevant = |index: &usize| self.changes_state[*index] && !is_send_event(&self.events[*index]);
        self.causal_history(node).into_iter().filter(is_relevant).collect()
    }

    fn causal_history(&self, node: u64) -> BTreeSet<usize> {
        let mut todo: Vec<usize> = match self.last_event_by_node.get(&node) {
            Some(index) if node != 0 => vec![*index],
            _ => self
                .last_event_by_node
                .iter()
                .filter(|(peer, _)| **peer != 0)
                .map(|(_, index)| *index)
                .collect(),
        };
        let mut history = BTreeSet::new();
        while let Some(index) = todo.pop() {
            if history.insert(index) {
                todo.extend(self.causes[index].iter().flatten());
            }
        }
        history
    }

    /// Returns the recorded steps, such as ticks and message deliveries, that led to the last event at peer
    /// `node`.
    ///
    /// If `without_ticks` is true, ticks are left out of the result. A tick that started an election is
    /// replaced with a `Campaign` step, so that the election still happens.
    pub fn steps_that_matter(&self, node: u64, without_ticks: bool) -> Vec<Step> {
        let mut is_causal = vec![false; self.steps.len() + 1];
        let mut changed_state = vec![false; self.steps.len() + 1];
        for index in self.causal_history(node) {
            // `record_step_before` may have shifted the step by one position since the event was recorded.
            for step in [self.step_by_event[index], self.step_by_event[index] + 1] {
                is_causal[step.min(self.steps.len())] = true;
                changed_state[step.min(self.steps.len())] |= self.changes_state[index];
            }
        }
        let to_schedule_step = |(index, step): (usize, &Step)| match *step {
            Step::Tick { node, .. } if without_ticks => {
                changed_state[index].then_some(Step::Campaign { node })
            }
            step => Some(step),
        };
        self.steps
            .iter()
            .enumerate()
            .filter(|(index, _)| is_causal[*index])
            .filter_map(to_schedule_step)
            .collect()
    }

    /// Returns the number of state-changing events that led to the last event at peer `node`, directly or
    /// through messages.
    pub fn weight(&self, node: u64) -> u64 {
        self.past(node).len() as u64
    }

    /// Returns the lines of a failure report's event log, oldest first.
    ///
    /// The log shows the state changes that led to the last event at peer `node`. It is limited to the latest
    /// `max_events` events. Set `is_stuck` if the run failed by making no progress. The log then also shows
    /// the run's final events, although they changed nothing. Otherwise it ends at the time of the failure.
    pub fn story(&self, node: u64, max_events: usize, is_stuck: bool) -> Vec<String> {
        let mut lines = self.earlier_lines(node, max_events, is_stuck);
        if let Some(at_us) = self.ended_at_us.filter(|_| node != 0 && !is_stuck)
            && !lines.last().is_some_and(|line| line.starts_with(&format_line(at_us, node, "")))
        {
            lines.push(format_line(at_us, node, "the failure is detected"));
        }
        lines
    }

    fn earlier_lines(&self, node: u64, max_events: usize, is_stuck: bool) -> Vec<String> {
        if let Some(lines) = &self.event_log {
            // The selection may be far apart in time from the output, so the output gets its own section.
            let output = self.lines_with_output(&[]);
            let heading = (!output.is_empty()).then(|| "... what your code printed:".to_owned());
            return lines.iter().cloned().chain(heading).chain(output).collect();
        }
        let history = self.past(node);
        let tail = if is_stuck { self.last_lines(history.last().copied()) } else { Vec::new() };
        let skipped = history.len().saturating_sub(max_events - tail.len());
        let mut lines = Vec::new();
        if skipped > 0 {
            lines.push(format!("... {skipped} earlier events"));
        }
        lines.extend(self.lines_with_output(&history[skipped..]));
        lines.extend(tail);
        lines
    }

    /// Formats the events at the ascending `positions`, with the newest lines of output between them.
    fn lines_with_output(&self, positions: &[usize]) -> Vec<String> {
        let hidden = self.output.len().saturating_sub(output::REPORT_LINES);
        let mut output = self.output.range(hidden..).peekable();
        let format = |line: &OutputLine| {
            format_line(line.at_us, line.node, &format!("{}{}", output::MARKER, line.text))
        };
        let mut lines = Vec::new();
        if hidden > 0 {
            lines.push(format!("... only the last {} printed lines are shown", output::REPORT_LINES));
        }
        for &index in positions {
            lines.extend(std::iter::from_fn(|| output.next_if(|line| line.position <= index)).map(format));
            lines.push(event_line(&self.events[index]));
        }
        lines.extend(output.map(format));
        lines
    }

    /// Formats the last few events of the run for the event log, without ticks and disk syncs. If `after` is
    /// set, only events recorded after that position are included.
    fn last_lines(&self, after: Option<usize>) -> Vec<String> {
        let idle =
            |event: &Event| matches!(event.kind, EventKind::Tick | EventKind::Report | EventKind::Sync);
        let last = (0..self.events.len()).rev().filter(|index| !idle(&self.events[*index]));
        let mut last: Vec<usize> =
            last.take(TAIL_LINES).take_while(|index| after.is_none_or(|after| *index > after)).collect();
        last.reverse();
        let mut lines = vec!["... more events omitted; the last events:".to_owned()];
        lines.extend(last.iter().map(|index| event_line(&self.events[*index])));
        if last.is_empty() { Vec::new() } else { lines }
    }

    /// Converts the recorded events into the input of the trace viewer, which draws a run as a diagram.
    /// `replay` is the command that repeats the run, and `findings` are the rule violations to mark in it.
    pub fn trace(self, title: String, replay: String, findings: Vec<Finding>) -> Trace {
        let nodes: BTreeSet<u64> =
            self.events.iter().map(|event| event.node).filter(|node| *node != 0).collect();
        let mut events = with_output(self.events, self.output);
        let last = events.last().cloned();
        for (nth, finding) in findings.iter().enumerate() {
            let last_node_event = events
                .iter()
                .rev()
                .find(|event| event.node == finding.node)
                .cloned()
                .or_else(|| last.clone());
            let Some(last_node_event) = last_node_event else { continue };
            let at_us = self.ended_at_us.unwrap_or(last.as_ref().unwrap_or(&last_node_event).at_us);
            let text = format!("{}: {}", finding.rule, finding.seen);
            events.push(Event {
                at_us,
                node: finding.node,
                kind: EventKind::Violation(nth),
                text,
                ..last_node_event
            });
        }
        Trace { title, replay, nodes: nodes.into_iter().collect(), events, findings }
    }
}

/// Inserts an event for each line of `output` into `events`. It repeats the state of its peer's last event,
/// and belongs to no region, so that the view of every region shows it.
fn with_output(events: Vec<Event>, output: VecDeque<OutputLine>) -> Vec<Event> {
    let (mut merged, mut last_index_by_node) = (Vec::<Event>::new(), BTreeMap::new());
    let mut output = output.into_iter().peekable();
    for (index, event) in events.into_iter().enumerate() {
        last_index_by_node.insert(event.node, merged.len());
        merged.push(event);
        while let Some(OutputLine { at_us, node, text, .. }) =
            output.next_if(|line| line.position <= index + 1)
        {
            let state = merged[last_index_by_node.get(&node).copied().unwrap_or(merged.len() - 1)].clone();
            merged.push(Event { at_us, node, region: 0, kind: EventKind::Output, text, ..state });
        }
    }
    merged
}

/// Returns an event without any Raft state, at the peer or store `node` and in `region`. Either id may be 0.
pub fn event(at_us: u64, (node, region): (u64, u64), kind: EventKind, text: String) -> Event {
    Event {
        at_us,
        node,
        region,
        kind,
        text,
        role: '-',
        term: 0,
        vote: 0,
        commit: 0,
        durable: None,
        durable_by_region: BTreeMap::new(),
        last: 0,
        log: Vec::new(),
    }
}

/// Formats an event as a line of the event log.
pub fn event_line(event: &Event) -> String {
    format_line(event.at_us, event.node, &event.text)
}

fn format_line(at_us: u64, node: u64, text: &str) -> String {
    let label = if node == 0 { "--".to_owned() } else { format!("n{node}") };
    format!("{:>9.3} ms  {label}  {text}", at_us as f64 / 1_000.0)
}

fn is_send_event(event: &Event) -> bool {
    matches!(event.kind, EventKind::Send { .. } | EventKind::Lose { .. })
}
