//! Dates the commits of a graph by the server's record of pushes.
//!
//! A push proves that its commits were there by its time. It proves that they were not there before only if the record
//! has no gap, because a gap must not make punctual work late.

use std::collections::BTreeSet;

use super::{CommitIndex, Graph, Node};
use crate::sources::download::timeline::Push;

/// The number of minutes by which a fetch may follow the time of its collection.
const FETCH_MINUTES: i64 = 10;

impl Graph<'_> {
    /// Fills in the times of each commit that follow from the pushes.
    pub(super) fn record_pushes(&mut self) {
        let collections = self.timeline.collections.iter();
        let mut pushes = Vec::from_iter(collections.flat_map(|sighting| sighting.pushes.iter().flatten()));
        if !pushes.is_empty() {
            pushes.sort_by_key(|push| push.time.seconds());
            self.record_arrivals(&pushes);
            self.record_removals(&pushes);
        }
    }

    fn record_arrivals(&mut self, pushes: &[&Push]) {
        let (mut tagged, mut arrived) = (BTreeSet::new(), BTreeSet::new());
        // The server does not record when a tag was pushed, so a commit may have come with one that its first collection saw.
        for sighting in &self.timeline.collections {
            let is_new = |node: &Node<'_>| node.first_collection == sighting.time;
            self.add_ancestors(sighting.tags_chosen_by_student(), &mut tagged, is_new);
        }
        let asked =
            Vec::from_iter(self.timeline.collections.iter().filter(|sighting| sighting.pushes.is_some()));
        // The second of the last push whose commits are unknown.
        let mut gap = None;
        for push in pushes {
            for (tip, is_pushed_now) in [(&push.before, false), (&push.after, true)] {
                if tip.as_ref().is_some_and(|id| self.index_of(id).is_none()) {
                    gap = Some(push.time.seconds());
                }
                for commit in self.add_ancestors(tip, &mut arrived, |_| true) {
                    let node = &mut self.nodes[commit];
                    if push.time.seconds() > node.first_collection.plus_minutes(FETCH_MINUTES).seconds() {
                        continue;
                    }
                    let time = std::cmp::min_by_key(push.time, node.first_collection, |time| time.seconds());
                    let is_first = is_pushed_now
                        && !tagged.contains(&commit)
                        && gap <= node.previous_collection.map(|time| time.seconds());
                    // The grades of a collection that has not asked the server may be final.
                    let was_asked = asked.iter().any(|sighting| sighting.time == node.first_collection);
                    node.pushed_by = Some(time);
                    node.push_time =
                        (was_asked && (is_first || time.seconds() <= node.time.seconds())).then_some(time);
                }
            }
        }
    }

    fn record_removals(&mut self, pushes: &[&Push]) {
        let mut seen = BTreeSet::new();
        for sighting in &self.timeline.collections {
            self.add_ancestors(
                sighting.tips().filter(|id| !sighting.recovered.contains(*id)),
                &mut seen,
                |_| true,
            );
        }
        for push in pushes.iter().rev() {
            for commit in self.add_ancestors(&push.before, &mut seen, |_| true) {
                self.nodes[commit].removed_at = Some(push.time);
            }
        }
    }

    /// Adds the commits `ids` and their ancestors to `visited`, as far as they are selected. Returns those that it lacked.
    fn add_ancestors<'i>(
        &self,
        ids: impl IntoIterator<Item = &'i String>,
        visited: &mut BTreeSet<CommitIndex>,
        is_selected: impl Fn(&Node<'_>) -> bool,
    ) -> Vec<CommitIndex> {
        let (mut pending, mut added) =
            (Vec::from_iter(ids.into_iter().filter_map(|id| self.index_of(id))), Vec::new());
        while let Some(commit) = pending.pop() {
            if is_selected(&self.nodes[commit]) && visited.insert(commit) {
                pending.extend(&self.nodes[commit].parents);
                added.push(commit);
            }
        }
        added
    }
}
