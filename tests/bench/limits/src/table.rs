//! The table of results: each requirement, its measurement, and whether it holds.

use std::fmt;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The name of the test scenario to which this row of the result table belongs.
    pub scenario: String,
    /// The text of the requirement that was checked.
    pub requirement: String,
    /// The measured value, as it is printed in the table of results.
    pub measured: String,
    /// Whether the requirement holds.
    pub verdict: Verdict,
}

/// The outcome of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The requirement holds.
    Passed,
    /// The requirement is violated.
    Failed,
    /// The check cannot run on this machine. The reason is shown in place of the measurement.
    Skipped,
}

/// The results of all checks so far, one row for each.
#[derive(Debug, Default)]
pub struct Rows {
    scenario: String,
    rows: Vec<Row>,
}

impl Rows {
    /// Starts a new scenario: the rows that are added from now on belong to `scenario`.
    pub fn begin_scenario(&mut self, scenario: &str) {
        self.scenario = scenario.to_owned();
    }

    /// Adds a row to the table of results. `requirement` is its text, `measured` is the observed value, and
    /// `passed` says whether the requirement is met.
    pub fn check(&mut self, requirement: impl Into<String>, measured: impl Into<String>, passed: bool) {
        self.push(
            requirement.into(),
            measured.into(),
            if passed { Verdict::Passed } else { Verdict::Failed },
        );
    }

    /// Records a check of `requirement`. `violations` describes the violations that were found, so the
    /// check passes if it is empty.
    pub fn check_no_violations(&mut self, requirement: impl Into<String>, violations: &str) {
        self.check(
            requirement,
            if violations.is_empty() { "no violations" } else { violations },
            violations.is_empty(),
        );
    }

    /// Records a check that `measured` is at most `limit`, both in `unit`.
    pub fn check_at_most(&mut self, description: &str, limit: f64, measured: f64, unit: &str) {
        let requirement = format!("{description}: at most {} {unit}", format_value(limit));
        self.check(requirement, format!("{} {unit}", format_value(measured)), measured <= limit);
    }

    /// Records a check that `measured` is at least `limit`, both in `unit`.
    pub fn check_at_least(&mut self, description: &str, limit: f64, measured: f64, unit: &str) {
        let requirement = format!("{description}: at least {} {unit}", format_value(limit));
        self.check(requirement, format!("{} {unit}", format_value(measured)), measured >= limit);
    }

    /// Records a check that cannot run on this machine.
    pub fn skip(&mut self, requirement: impl Into<String>, reason: impl Into<String>) {
        self.push(requirement.into(), reason.into(), Verdict::Skipped);
    }

    /// Returns whether the run has passed: the result table has at least one row, and no row is a failure.
    pub fn all_passed(&self) -> bool {
        !self.rows.is_empty() && self.rows.iter().all(|row| row.verdict != Verdict::Failed)
    }

    /// Returns whether the scenario that is running now has had no failed check so far.
    pub fn has_scenario_passed(&self) -> bool {
        self.rows.iter().all(|row| row.scenario != self.scenario || row.verdict != Verdict::Failed)
    }

    fn push(&mut self, requirement: String, measured: String, verdict: Verdict) {
        let row = Row { scenario: self.scenario.clone(), requirement, measured, verdict };
        println!("  {}: {} [{}]", row.requirement, row.measured, row.verdict);
        self.rows.push(row);
    }
}

/// Formats a measured value for the result table: with two decimals if it is a fraction below 10, and
/// otherwise as a whole number.
fn format_value(value: f64) -> String {
    if value.fract() == 0.0 || value >= 10.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::Passed => "yes",
            Verdict::Failed => "NO",
            Verdict::Skipped => "SKIPPED",
        })
    }
}

/// Formats the result table. If a measured value spans several lines, as an error may, only its first line is
/// shown.
impl fmt::Display for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let head = ["scenario", "requirement", "measured", "ok?"].map(str::to_owned);
        let body = self.rows.iter().map(|row| {
            let measured = row.measured.lines().next().unwrap_or_default();
            [row.scenario.clone(), row.requirement.clone(), measured.to_owned(), row.verdict.to_string()]
        });
        let lines: Vec<[String; 4]> = std::iter::once(head).chain(body).collect();
        let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0);
        let widths = [width(0), width(1), width(2)];
        for [scenario, requirement, measured, ok] in &lines {
            writeln!(
                f,
                "{scenario:0$}  {requirement:1$}  {measured:2$}  {ok}",
                widths[0], widths[1], widths[2]
            )?;
        }
        let count = |verdict| self.rows.iter().filter(|row| row.verdict == verdict).count();
        write!(
            f,
            "\n{} of {} requirements are met, {} were skipped",
            count(Verdict::Passed),
            self.rows.len(),
            count(Verdict::Skipped)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows() -> Rows {
        let mut rows = Rows::default();
        rows.begin_scenario("scan");
        rows
    }

    #[test]
    fn limits_are_inclusive() {
        for (limit, measured, passed) in [(64.0, 64.0, true), (64.0, 64.5, false), (0.5, 0.51, false)] {
            let mut rows = rows();
            rows.check_at_most("memory", limit, measured, "MB");
            assert_eq!(rows.all_passed(), passed, "{measured} of at most {limit}");
        }
        for (limit, measured, passed) in [(5.0, 5.0, true), (5.0, 4.9, false)] {
            let mut rows = rows();
            rows.check_at_least("writes", limit, measured, "MB/s");
            assert_eq!(rows.all_passed(), passed, "{measured} of at least {limit}");
        }
    }

    #[test]
    fn table_fails_if_it_is_empty_or_any_row_fails() {
        assert!(!rows().all_passed());
        let mut rows = rows();
        rows.check("it serves", "yes", true);
        rows.check_no_violations("no store has stopped", "");
        rows.skip("it mounts", "no right to");
        assert!(rows.all_passed());
        rows.check("it ends", "never", false);
        rows.check("it serves", "yes", true);
        assert!(!rows.all_passed() && !rows.has_scenario_passed());
        rows.begin_scenario("sigterm");
        assert!(!rows.all_passed() && rows.has_scenario_passed());
        rows = self::rows();
        rows.check_no_violations("no store has stopped", "store 2 ended");
        assert!(!rows.all_passed());
    }

    #[test]
    fn nan_is_not_within_any_limit() {
        let mut rows = rows();
        rows.check_at_most("memory", 64.0, f64::NAN, "MB");
        assert!(!rows.all_passed());
    }

    #[test]
    fn table_aligns_columns_and_shows_the_first_line_of_errors() {
        let mut rows = rows();
        rows.check_at_most("memory", 64.0, 3700.4, "MB");
        rows.check("it runs to its end", "store 1 ended:\nits log", false);
        let text = rows.to_string();
        let lines: Vec<_> = text.lines().take(3).collect();
        assert_eq!(
            lines,
            [
                "scenario  requirement            measured        ok?",
                "scan      memory: at most 64 MB  3700 MB         NO",
                "scan      it runs to its end     store 1 ended:  NO",
            ]
        );
        assert!(text.ends_with("0 of 2 requirements are met, 0 were skipped"), "{text}");
    }
}
