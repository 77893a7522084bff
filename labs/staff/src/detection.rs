//! Checks that the tests of a part detect each of its planted bugs, and each hole that is left unimplemented.

use std::path::Path;

use anyhow::{Result, ensure};
use labs::grade::{Options, TestKind};
use labs::parallel;
use labs::report::scorecard::short;
use stamper::Stamper;

use crate::grading::{catches, cause, say};
use crate::scope::Scope;
use crate::switchable::{Kind, SwitchableBuild};

/// Returns the number of planted bugs that pass their part.
pub(crate) fn check_bugs(root: &Path, scope: &Scope) -> Result<usize> {
    check(root, scope, Kind::Bug)
}

/// Returns the number of holes without which their part still passes.
pub(crate) fn check_holes(root: &Path, scope: &Scope) -> Result<usize> {
    check(root, scope, Kind::Hole)
}

fn check(root: &Path, scope: &Scope, kind: Kind) -> Result<usize> {
    let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
    let switchable = SwitchableBuild::open_for(root, &stamper, &scope.parts(stamper.course())?)?;
    let mut injections = Vec::from_iter(switchable.of(kind));
    injections.retain(|injection| scope.has_part(&injection.part) && scope.selects(&injection.id));
    ensure!(!injections.is_empty(), "there is nothing to check: correct the parts or `--only`");
    // Unit tests run first, because they are quick and catch most bugs.
    let passes = [vec![TestKind::Unit], vec![TestKind::Simulation, TestKind::Search]];
    let passes = passes.map(|kinds| Options {
        stop_early: true,
        kinds,
        jobs: 1,
        seeds: scope.seeds,
        ..Options::bare()
    });
    let missed = parallel::map(injections.into_iter(), Options::bare().jobs, |injection| {
        let part = stamper.course().part(&injection.part)?;
        for options in &passes {
            if let Some(test) = catches(&stamper, part, switchable.with(injection, part), options)?.first() {
                say(
                    '✔',
                    &injection.id,
                    &format!("{}  {} ({})", part.id, short(&test.info.name), cause(test)),
                );
                return Ok(0);
            }
        }
        say('✘', &injection.id, &format!("{}  NOT CAUGHT  {}", part.id, injection.title));
        Ok(1)
    })?;
    Ok(missed.iter().sum())
}
