//! Resource limits of a run. They turn a livelock or a message storm into a clear failure instead of an
//! endless run.

use std::collections::BTreeMap;

/// Maximum number of messages per virtual second and peer in a simulation. The exact value matters little,
/// because peers that endlessly respond to each other exceed any limit.
const MESSAGES_PER_SECOND: u64 = 100_000;
/// Maximum number of events in one run.
const EVENTS: u64 = 3_000_000;
/// Number of most frequent message types that the failure text lists when a run sends too many messages.
const KINDS_REPORTED: usize = 4;

/// Returns a failure message if a simulation run has handled too many `events`, which suggests that it will
/// never finish.
///
/// `liveness` says whether the run checks that the cluster makes progress. If it does not, twice as many
/// events are allowed. Some limit must remain, because a stuck run would otherwise never end.
pub fn over_events(events: u64, now_us: u64, liveness: bool) -> Option<String> {
    let limit = if liveness { EVENTS } else { 2 * EVENTS };
    (events > limit).then(|| {
        format!("the run is still not finished after {events} events in {} virtual ms", now_us / 1_000)
    })
}

/// Counts of the messages sent in the current virtual second, for detecting message storms.
#[derive(Default)]
pub struct Messages {
    second: u64,
    count: u64,
    /// Message counts by type, sender and receiver.
    counts_by_kind: BTreeMap<(&'static str, u64, u64), u64>,
    /// For each peer, its highest acknowledged index and the number of appends that it has rejected since.
    append_responses: BTreeMap<u64, (u64, u64)>,
}

impl Messages {
    /// Records an append response from `peer`, for the check that peers do not send too many messages per
    /// second. `acknowledged` is the acknowledged index, or `None` for a rejection.
    ///
    /// Rejections that lead to progress do not count towards that limit. When `peer` acknowledges a new
    /// index, the count drops by two for each of its earlier rejections: one for the append, and one for the
    /// response.
    ///
    /// This protects a correct leader that has hundreds of small appends in flight, and must resend them all
    /// because one was reordered.
    pub fn on_answer(&mut self, peer: u64, acknowledged: Option<u64>) {
        let (acknowledged_index, rejections) = self.append_responses.entry(peer).or_default();
        match acknowledged {
            Some(index) if index > *acknowledged_index => {
                *acknowledged_index = index;
                self.count = self.count.saturating_sub(2 * std::mem::take(rejections));
            }
            Some(_) => {}
            None => *rejections += 1,
        }
    }

    /// Counts one sent message. Returns a failure text if the Raft group, which has `peers` members, has sent
    /// more than `MESSAGES_PER_SECOND` messages per member in the current virtual second.
    pub fn spend(
        &mut self,
        now_us: u64,
        peers: usize,
        (kind, from, to): (&'static str, u64, u64),
    ) -> Option<String> {
        let limit = MESSAGES_PER_SECOND * peers as u64;
        if now_us / 1_000_000 != self.second {
            *self = Messages { second: now_us / 1_000_000, ..Messages::default() };
        }
        self.count += 1;
        if self.count <= limit / 2 {
            return None;
        }
        // Count by type only after half of the budget is used, so that the counts show the cycle that causes
        // the storm.
        *self.counts_by_kind.entry((kind, from, to)).or_default() += 1;
        (self.count > limit).then(|| self.describe_traffic(limit / 2))
    }

    fn describe_traffic(&self, window: u64) -> String {
        let mut kinds: Vec<_> = self.counts_by_kind.iter().collect();
        kinds.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        let top_kinds = kinds.iter().take(KINDS_REPORTED);
        let top_kinds: Vec<String> = top_kinds
            .map(|((kind, from, to), count)| format!("{kind} n{from} → n{to} {count} times"))
            .collect();
        format!(
            "{} messages were sent within one virtual second; the most frequent among the last {window}: {}",
            self.count,
            top_kinds.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_storm_report_lists_the_most_frequent_kinds() {
        let mut messages = Messages::default();
        for nth in 0..MESSAGES_PER_SECOND {
            let kind = if nth % 3 == 0 { ("Ping", 1, 2) } else { ("Pong", 2, 1) };
            assert_eq!(messages.spend(7, 1, kind), None);
        }
        let report = messages.spend(999_999, 1, ("Pong", 2, 1)).expect("one too many");
        assert!(report.contains("last 50000: Pong n2 → n1 3333"), "{report}");
        assert_eq!(messages.spend(1_000_000, 1, ("Pong", 2, 1)), None);
    }

    /// Tests the check that fails a run whose peers send too many messages per second. Rejected appends must
    /// count towards the limit only if the follower makes no progress.
    ///
    /// This is a regression test: the check once failed a correct solution that sends one entry per append
    /// (`one-entry-per-append`, in seed 15717 of `2ac::ready_of_three`).
    #[test]
    fn rejected_appends_count_as_a_message_storm_only_without_progress() {
        for makes_progress in [false, true] {
            let mut messages = Messages::default();
            let is_storm = (0..2 * MESSAGES_PER_SECOND).any(|nth| {
                messages.on_answer(2, (nth % 256 == 0).then_some(if makes_progress { nth } else { 1 }));
                messages.spend(7, 1, ("Append", 1, 2)).or(messages.spend(7, 1, ("Answer", 2, 1))).is_some()
            });
            assert_eq!(is_storm, !makes_progress);
        }
    }

    #[test]
    fn event_budget_ends_a_run_even_without_a_liveness_check() {
        assert!(over_events(EVENTS, 0, true).is_none() && over_events(EVENTS + 1, 0, true).is_some());
        assert!(
            over_events(2 * EVENTS, 0, false).is_none() && over_events(2 * EVENTS + 1, 0, false).is_some()
        );
    }
}
