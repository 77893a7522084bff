//! Finds the times at which the staff's job collects and grades each target.

use std::collections::BTreeSet;
use std::path::Path;

use course::manifest::Course;

use super::policy::{DEADLINES, Due, EXTENSIONS, Policy};

/// The number of days for which late work is collected if its penalty is too small to end that earlier.
const LATE_DAYS_MAX: u32 = 30;

/// The times of collections in seconds since 1970, each with its target.
pub type Times = BTreeSet<(i64, String)>;

/// Returns the times at which the deadlines in the output folder `out` need a collection. They are the end of each
/// deadline and extension, and of each later day on which work still earns points.
///
/// A mistake in a file never takes a collection away: the `last` times then stay, beside those that the other files give.
pub fn collection_times(out: &Path, course: &Course, last: &Times) -> Times {
    let read = |tables: &[&str]| {
        let policy = Policy::read_tables(out, course, tables).ok()?;
        policy.check_time_zone(out).is_ok().then(|| times_of(&policy))
    };
    let times = read(&[DEADLINES, EXTENSIONS]).filter(|times| !times.is_empty());
    times.unwrap_or_else(|| &read(&[DEADLINES]).unwrap_or_default() | last)
}

fn times_of(policy: &Policy) -> Times {
    let mut times = Times::new();
    let zone = policy.zone.as_ref();
    for deadline in &policy.deadlines {
        let extensions = policy
            .extensions
            .iter()
            .filter(|row| row.scope.parts.iter().any(|part| deadline.scope.includes_part(part)));
        let extended = extensions.map(|row| match row.due {
            Due::At(time) => time.in_zone(zone),
            Due::DaysLater(days) => deadline.due.plus_days(days.into(), zone),
        });
        let days_with_points = (100.0 / deadline.percent_per_day).ceil() - 1.0;
        let late_days = policy.free_late_days.min(365) + LATE_DAYS_MAX.min(days_with_points as u32);
        for due in extended.filter(|time| time.seconds() > deadline.due.seconds()).chain([deadline.due]) {
            let ends = (0..=late_days).map(|day| due.plus_days(day, zone).next_minute().unix_seconds());
            times.extend(ends.map(|end| (end - end.rem_euclid(60), deadline.scope.target.clone())));
        }
    }
    times
}
