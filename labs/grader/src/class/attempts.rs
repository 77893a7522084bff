//! The submissions for one assignment, with the instructor's corrections, and their order in time.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use super::download_times::{dated, rows_for};
use super::ledger::{Ledger, Record};
use super::policy::{Correction, Policy, SUBMISSIONS, key};
use crate::sources::download::names::split_copy_number;
use crate::sources::download::timeline::Timeline;
use crate::sources::download::{Details, Platform, Submitter};
use crate::sources::time::Time;

/// A submission that may count.
pub struct Attempt<'a> {
    pub target: &'a str,
    pub name: &'a str,
    pub record: &'a Record,
    /// `None` if only release e380d085 or an earlier one has seen the submission.
    pub details: Option<&'a Details>,
    /// The time of submission, if it is known.
    pub time: Option<Time>,
    /// The time in the submission's own row of `submissions.csv`.
    pub given_time: Option<Time>,
    /// The history of the collected repository that this submission stands for. Its commits are other submissions.
    pub timeline: Option<&'a Timeline>,
    /// The last time at which the same files were submitted or collected.
    last_time: Option<Time>,
    /// The row of `submissions.csv` that names the submission's students.
    pub correction: Option<&'a Correction>,
    /// Whether the submission was graded when the order of runs was the documented way to order attempts.
    is_ordered_by_run: bool,
}

impl<'a> Attempt<'a> {
    /// Returns the submissions for `target`, without those that are withdrawn or ignored.
    pub fn attempts_for(ledger: &'a Ledger, target: &'a str, policy: &'a Policy) -> Vec<Attempt<'a>> {
        let mut corrections = HashMap::<String, Vec<&Correction>>::new();
        let target_rows = policy.corrections.iter().filter(|row| row.scope.target == target);
        target_rows.for_each(|row| corrections.entry(key(&row.submission)).or_default().push(row));
        let (mut attempts, mut downloads) = (Vec::new(), HashMap::new());
        for (name, record) in &ledger.targets[target].submissions {
            let details = ledger.details(target, name);
            let rows = |name: &str| corrections.get(&key(name)).into_iter().flatten().copied();
            let mut collected = Vec::new();
            for source in details.into_iter().flat_map(|details| &details.sources).chain([&record.source]) {
                let versions = downloads.entry(source).or_insert_with(|| {
                    dated(ledger.versions(target, source), &rows_for(policy, target, source))
                });
                let version = versions.get(details.map_or(0, |details| details.version_in(source)));
                collected.extend(version.and_then(|version| version.time));
            }
            let (timeline, repository) =
                (ledger.timelines.get(target, name), details.and_then(|details| details.repository.as_ref()));
            let correction = rows(name).find(|row| !row.students.is_empty());
            let can_be_dated = timeline.is_none() && details.is_none_or(|details| !details.has_lost_mark);
            let time_row = rows(name).rfind(|row| row.time.is_some()).filter(|_| can_be_dated);
            // The rules for a repository decide whether a row that chooses a commit is used.
            let used = correction.filter(|_| repository.is_none()).into_iter().chain(time_row);
            used.for_each(|row| row.is_used.set(true));
            let mut names = repository.into_iter().chain([name]);
            if details.is_some_and(|details| details.is_withdrawn)
                || names.any(|name| rows(name).any(Correction::is_ignored))
            {
                continue;
            }
            // Canvas knows that a submission without its marker was on time, whenever it was downloaded.
            collected.retain(|_| details.is_none_or(|details| details.is_late != Some(false)));
            collected.sort_by_key(|time| time.seconds());
            let given_time = time_row.and_then(|row| row.time);
            let (first, last) = details.map_or((None, None), |details| (details.time, details.last_time));
            attempts.push(Attempt {
                target,
                name,
                record,
                details,
                time: given_time.or(first).or(collected.first().copied()),
                given_time,
                timeline,
                last_time: given_time.or(last).or(first).or(collected.last().copied()),
                correction,
                is_ordered_by_run: ledger.is_ordered_by_run(record),
            });
        }
        attempts
    }

    /// Dates this commit by its push, unless `submissions.csv` gives it a time.
    pub fn set_push_time(&mut self, time: Time) {
        let time = self.given_time.or(Some(time));
        (self.time, self.last_time) = (time, time);
    }

    /// Returns the key under which the match for `submitter` is remembered: the account if it has a
    /// number, and otherwise these files.
    pub fn key(&self, submitter: &Submitter) -> String {
        let content = self.details.filter(|_| submitter.id.is_empty()).map_or("", |details| &details.content);
        [
            self.target,
            &submitter.name,
            &submitter.id,
            &submitter.login,
            &submitter.email,
            &submitter.label,
            content,
        ]
        .join("/")
    }

    /// Returns whether the platform says that the submission is late, if it says so instead of giving the
    /// time.
    pub fn is_late(&self) -> Option<bool> {
        self.details?.is_late
    }

    /// Returns the name of the submission that stands for the repository of this commit, if it is a collected one.
    pub fn repository(&self) -> Option<&'a str> {
        self.details?.repository.as_deref()
    }

    /// Returns whether this is a collected repository or one of its commits.
    pub fn is_collected(&self) -> bool {
        self.timeline.is_some() || self.repository().is_some()
    }

    /// Returns the name of the folder or archive in which the submission was found.
    pub fn download_name(&self) -> String {
        let source = self.details.and_then(|details| details.sources.first()).unwrap_or(&self.record.source);
        Path::new(source).file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the advice for a submission whose time is needed.
    pub fn missing_time_advice(&self) -> String {
        let part = self.target.trim_start_matches("project");
        let folder = self.download_name();
        let worksheet = match self.record.origin.platform {
            Platform::Moodle => "run `grade-all` with this assignment's grading worksheet as the roster, or ",
            _ if self.details.is_some_and(|details| details.is_clone) => "use `make collect`, or ",
            _ => "",
        };
        let name = if self.is_late().is_some() || folder.is_empty() { self.name } else { &folder };
        format!(
            "{worksheet}add a row to {SUBMISSIONS} with the part {part}, the submission `{name}` and its time"
        )
    }

    /// Returns whether this submission is known to be later than `other`.
    pub fn is_later_than(&self, other: &Attempt<'_>, policy: &Policy) -> bool {
        let compare =
            |first: Option<Time>, second: Option<Time>| first?.compare(second?, policy.zone.as_ref());
        if let Some(order) = compare(self.time, other.time).filter(|order| order.is_ne()) {
            // If older files appear again, the student has returned to them, or they are an outdated copy.
            return order == Ordering::Greater
                && compare(self.last_time, other.last_time) != Some(Ordering::Less);
        }
        let is_same_target = self.target == other.target;
        let namesakes = self.details.zip(other.details).filter(|(a, b)| is_same_target && a.name == b.name);
        if let Some((first, second)) = namesakes
            && let Some(source) = first.sources.iter().find(|source| second.sources.contains(*source))
            && first.version_in(source) != second.version_in(source)
            && first.time.is_none()
        {
            // The files have replaced the others in their folder.
            return first.version_in(source) > second.version_in(source);
        }
        if self.is_ordered_by_run && other.is_ordered_by_run {
            return if is_same_target {
                self.record.is_later_than(other.record)
            } else {
                self.record.run > other.record.run
            };
        }
        let [first, second] = [&self.record.origin, &other.record.origin];
        // Canvas removes the mark of an attachment after an extension.
        if is_same_target && first.position == second.position {
            return (self.is_late(), other.is_late()) == (Some(false), Some(true));
        }
        let [label, other_label] = [first, second]
            .map(|origin| origin.submitters.first().map(|submitter| split_copy_number(&submitter.label).0));
        let is_same_folder =
            self.details.zip(other.details).is_some_and(|(a, b)| !a.sources.is_disjoint(&b.sources));
        let is_copy = is_same_target && label == other_label && is_same_folder;
        first.platform == second.platform
            && (first.platform != Platform::Plain || is_copy)
            && first.position.zip(second.position).is_some_and(|(first, second)| first > second)
    }
}

/// Returns the times of the downloads that would contain any earlier submission for `target`.
pub fn download_times(ledger: &Ledger, target: &str, attempts: &[Attempt<'_>], policy: &Policy) -> Vec<Time> {
    let details =
        attempts.iter().filter_map(|attempt| Some((attempt.record.origin.platform, attempt.details?)));
    let from_platform =
        details.filter(|(platform, details)| *platform != Platform::Plain || details.time.is_some());
    let from_platform: BTreeSet<&String> = from_platform.flat_map(|(_, details)| &details.sources).collect();
    // Beside a platform's downloads, a plain folder holds only exceptions.
    let is_complete = |source: &&String| from_platform.is_empty() || from_platform.contains(source);
    let time = |source: &String| {
        // A row includes its whole minute, as a deadline does.
        let given_time =
            rows_for(policy, target, source).into_iter().filter_map(|row| row.time).map(Time::next_minute);
        given_time.max_by_key(|time| time.seconds()).or(ledger.estimated_download_time(target, source))
    };
    ledger.downloads(target).filter(is_complete).filter_map(time).collect()
}

/// Returns those of `items` that are not known to be older than another. If the information about their order
/// is contradictory, returns all of them.
pub fn latest<'a, T: Copy>(items: &[T], attempt: impl Fn(T) -> &'a Attempt<'a>, policy: &Policy) -> Vec<T> {
    let is_latest =
        |item: &T| !items.iter().any(|other| attempt(*other).is_later_than(attempt(*item), policy));
    let latest: Vec<T> = items.iter().copied().filter(is_latest).collect();
    if latest.is_empty() { items.to_vec() } else { latest }
}
