//! The submissions for one assignment, with the instructor's corrections, and their order in time.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use super::ledger::{Ledger, Record};
use super::policy::{Correction, Policy, SUBMISSIONS};
use crate::download::names::split_copy_number;
use crate::download::{Details, Platform, Submitter};
use crate::time::Time;

/// A submission that may count.
pub struct Attempt<'a> {
    pub target: &'a str,
    pub name: &'a str,
    pub record: &'a Record,
    /// `None` if only release e380d085 or an earlier one has seen the submission.
    pub details: Option<&'a Details>,
    /// The time of submission, if it is known.
    pub time: Option<Time>,
    /// The last time at which the same files were submitted or collected.
    last_time: Option<Time>,
    /// The row of `submissions.csv` that names the submission's students.
    pub correction: Option<&'a Correction>,
    /// Whether the submission was graded when the order of runs was the documented way to order attempts.
    is_ordered_by_run: bool,
}

impl<'a> Attempt<'a> {
    /// Returns the submissions for `target`, without those that are withdrawn or ignored. Also returns a
    /// message for each of the instructor's corrections that applies to none of them.
    pub fn attempts_for(
        ledger: &'a Ledger,
        target: &'a str,
        policy: &'a Policy,
    ) -> (Vec<Attempt<'a>>, Vec<String>) {
        let mut corrections = HashMap::<String, Vec<&Correction>>::new();
        let own = || policy.corrections.iter().filter(|row| row.scope.target == target);
        own().for_each(|row| corrections.entry(key(&row.submission)).or_default().push(row));
        let (mut attempts, mut used) = (Vec::new(), BTreeSet::new());
        for (name, record) in &ledger.targets[target].submissions {
            let details = ledger.details(target, name);
            let rows = |name: &str| corrections.get(&key(name)).into_iter().flatten().copied();
            let sources = details.into_iter().flat_map(|details| &details.sources).chain([&record.source]);
            let of_folder: Vec<&Correction> = sources
                .flat_map(|path| folder_names(path))
                .flat_map(rows)
                .filter(|row| row.students.is_empty())
                .collect();
            used.extend(rows(name).chain(of_folder.iter().copied()).map(|row| &row.at));
            if details.is_some_and(|details| details.is_withdrawn) || rows(name).any(Correction::is_ignored) {
                continue;
            }
            // Canvas knows that a submission without its marker was on time, whenever it was downloaded.
            let is_on_time = details.is_some_and(|details| details.is_late == Some(false));
            let mut collected: Vec<Time> =
                of_folder.iter().filter_map(|row| row.time).filter(|_| !is_on_time).collect();
            collected.sort_by_key(|time| time.seconds());
            let given = rows(name)
                .find_map(|row| row.time)
                .filter(|_| details.is_none_or(|details| !details.has_lost_mark));
            let (first, last) = details.map_or((None, None), |details| (details.time, details.last_time));
            attempts.push(Attempt {
                target,
                name,
                record,
                details,
                time: given.or(first).or(collected.first().copied()),
                last_time: given.or(last).or(first).or(collected.last().copied()),
                correction: rows(name).find(|row| !row.students.is_empty()),
                is_ordered_by_run: ledger.is_ordered_by_run(record),
            });
        }
        let unused = own().filter(|row| !used.contains(&row.at));
        (
            attempts,
            unused.map(|row| format!("{}: there is no submission `{}`", row.at, row.submission)).collect(),
        )
    }

    /// Returns the key under which the match for the submitter `by` is remembered: the account if it has a
    /// number, and otherwise these files.
    pub fn key(&self, by: &Submitter) -> String {
        let content = self.details.filter(|_| by.id.is_empty()).map_or("", |details| &details.content);
        [self.target, &by.name, &by.id, &by.login, &by.email, &by.label, content].join("/")
    }

    /// Returns whether the platform says that the submission is late, if it says so instead of giving the
    /// time.
    pub fn is_late(&self) -> Option<bool> {
        self.details?.is_late
    }

    /// Returns the advice for a submission whose time is needed.
    pub fn missing_time_advice(&self) -> String {
        let part = self.target.trim_start_matches("project");
        let source = self.details.and_then(|details| details.sources.first()).unwrap_or(&self.record.source);
        let folder = Path::new(source).file_name().unwrap_or_default().to_string_lossy();
        let worksheet = match self.record.origin.platform {
            Platform::Moodle => "run `grade-all` with this assignment's grading worksheet as the roster, or ",
            _ => "",
        };
        let name = if self.is_late().is_some() || folder.is_empty() { self.name } else { &folder };
        format!(
            "{worksheet}add a row to {SUBMISSIONS} with the part {part}, the submission `{name}` and its time"
        )
    }

    /// Returns whether this submission is known to be later than `other`.
    pub fn is_later_than(&self, other: &Attempt<'_>, policy: &Policy) -> bool {
        let compare = |one: Option<Time>, two: Option<Time>| one?.compare(two?, policy.zone.as_ref());
        if let Some(order) = compare(self.time, other.time).filter(|order| order.is_ne()) {
            // If older files appear again, the student has returned to them, or they are an outdated copy.
            return order == Ordering::Greater
                && compare(self.last_time, other.last_time) != Some(Ordering::Less);
        }
        let is_same_target = self.target == other.target;
        if self.is_ordered_by_run && other.is_ordered_by_run {
            return if is_same_target {
                self.record.is_later_than(other.record)
            } else {
                self.record.run > other.record.run
            };
        }
        let [one, two] = [&self.record.origin, &other.record.origin];
        // Canvas removes the mark of an attachment after an extension.
        if is_same_target && one.position == two.position {
            return (self.is_late(), other.is_late()) == (Some(false), Some(true));
        }
        let [label, other_label] =
            [one, two].map(|origin| origin.submitters.first().map(|by| split_copy_number(&by.label).0));
        let is_same_folder =
            self.details.zip(other.details).is_some_and(|(a, b)| !a.sources.is_disjoint(&b.sources));
        let is_copy = is_same_target && label == other_label && is_same_folder;
        one.platform == two.platform
            && (one.platform != Platform::Plain || is_copy)
            && one.position.zip(two.position).is_some_and(|(one, two)| one > two)
    }
}

/// Returns the times of the downloads that would contain any earlier submission for `target`.
pub fn download_times(ledger: &Ledger, target: &str, attempts: &[Attempt<'_>], policy: &Policy) -> Vec<Time> {
    let details =
        attempts.iter().filter_map(|attempt| Some((attempt.record.origin.platform, attempt.details?)));
    let from_platform =
        details.filter(|(platform, details)| *platform != Platform::Plain || details.time.is_some());
    let from_platform: BTreeSet<&String> = from_platform.flat_map(|(_, details)| &details.sources).collect();
    let time = |(source, modified): (&String, &Time)| {
        let rows = policy.corrections.iter().filter(|row| row.scope.target == target);
        let rows = rows.filter(|row| folder_names(source).any(|name| key(name) == key(&row.submission)));
        // A row includes its whole minute, as a deadline does.
        let given = rows.filter_map(|row| row.time).map(Time::next_minute).max_by_key(|time| time.seconds());
        // Beside a platform's downloads, a plain folder holds only exceptions.
        (from_platform.is_empty() || from_platform.contains(source)).then_some(given.unwrap_or(*modified))
    };
    ledger.downloads(target).filter_map(time).collect()
}

/// Returns the names by which the instructor may refer to the folder `path`: each end of the path.
fn folder_names(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(at, _)| &path[at + 1..]).chain([path])
}

/// Returns `name` as a table cell gives it.
fn key(name: &str) -> String {
    name.trim_start_matches('\'').split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns those of `items` that are not known to be older than another. If the information about their order
/// is contradictory, returns all of them.
pub fn latest<'a, T: Copy>(items: &[T], attempt: impl Fn(T) -> &'a Attempt<'a>, policy: &Policy) -> Vec<T> {
    let is_latest =
        |item: &T| !items.iter().any(|other| attempt(*other).is_later_than(attempt(*item), policy));
    let latest: Vec<T> = items.iter().copied().filter(is_latest).collect();
    if latest.is_empty() { items.to_vec() } else { latest }
}
