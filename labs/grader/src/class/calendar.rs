//! Finds the times at which the staff's job collects and grades each target.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use labs::config::CourseConfig;
use labs::manifest::Course;

use super::policy::{Due, Policy};

/// The number of days for which late work is collected if its penalty is too small to end that earlier.
const LATE_DAYS_MAX: u32 = 30;

/// Returns the times at which the deadlines in the output folder `out` need a collection, each with its target, in order.
/// They are the end of each deadline and extension, and of each later day on which work still earns points. A time is in
/// seconds since 1970.
///
/// # Errors
/// One of the instructor's files is invalid.
pub fn collection_times(
    out: &Path,
    course: &Course,
    config: &CourseConfig,
) -> Result<BTreeSet<(i64, String)>> {
    let (policy, mut times) = (Policy::read(out, course)?, BTreeSet::new());
    let zone = policy.zone.as_ref();
    for deadline in policy.deadlines.iter().filter(|row| config.target(course, &row.scope.target).is_ok()) {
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
    Ok(times)
}
