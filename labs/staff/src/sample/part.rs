//! `make check-part`: the checks that a change to one part's tests or solution can affect.

use std::path::Path;

use anyhow::Result;
use labs::grade::run::Runner;
use labs::grade::{Options, TestResult};
use labs::stamp::Stamper;

use super::variants;
use crate::selftest::{cause, check_injections_are_caught, judge, say};
use crate::switchable::{self, Injection, Kind, SwitchableBuild};
use crate::{check, matrix};

/// Checks the part `id`, and adds new planted bugs to the kill matrix. Returns the number of problems.
pub(super) fn check(root: &Path, id: &str) -> Result<usize> {
    let stamper = Stamper::new(root)?;
    let part = stamper.course().part(id)?;
    // Nothing can be built until all edits apply, so list everything that is out of date.
    if !switchable::complaints(root, &stamper)?.is_empty() {
        let stale = check::stale_entries(root, &stamper)?;
        stale.iter().for_each(|problem| println!("  ✘ {problem}"));
        return Ok(stale.len());
    }
    let build = SwitchableBuild::open_for(root, &stamper, part)?;
    let options = Options { judges: build.judges(), ..Options::bare() };
    let tests = Runner::new(build.reference(part), stamper.course(), &options, &|_, _, _| ()).list(id)?;
    let points: u32 = tests.iter().map(|test| test.points).sum();
    if points != part.points {
        say(
            '✘',
            id,
            &format!("the tests have {points} points, but labs/parts/{id}.toml has {}", part.points),
        );
        return Ok(1);
    }
    if let Some(test) = judge(&stamper, part, build.reference(part), &options)?.first {
        let advice = format!("fails our solution ({}): `make {}` explains it", cause(&test), part.target());
        say('✘', &test.info.name, &advice);
        return Ok(1);
    }
    say('✔', "the reference solution", "passes");
    let bugs = build.of(Kind::Bug).filter(|bug| bug.part == id).collect();
    let report = |bug: &Injection, failed: Option<&TestResult>| match failed {
        Some(test) => say('✔', &bug.id, &format!("caught by {}", test.info.name)),
        None => say('✘', &bug.id, &format!("NOT CAUGHT: {}", bug.title)),
    };
    let (_, missed) = check_injections_are_caught(&stamper, &build, bugs, report)?;
    let stale = matrix::add_missing(root, true)? + check::check(root)?;
    Ok(missed + usize::from(stale) + variants::check(root, id)?)
}
