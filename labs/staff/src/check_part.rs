//! `make check-part`: the checks that a change to one part's tests or solution can affect.

use std::path::Path;

use anyhow::Result;
use labs::grade::Options;
use labs::grade::run::Runner;
use stamper::Stamper;

use crate::grading::{cause, judge, say};
use crate::scope::Scope;
use crate::switchable::{self, SwitchableBuild};
use crate::{check, detection, matrix, variants};

/// Checks the part `id`, and adds new planted bugs to the kill matrix. Returns the number of problems.
pub fn check(root: &Path, id: &str) -> Result<usize> {
    let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
    let part = stamper.course().part(id)?;
    // Nothing can be built until all edits apply, so list everything that is out of date.
    let stale = switchable::complaints(root, &stamper)?;
    if !stale.is_empty() {
        stale.iter().for_each(|problem| println!("  ✘ {problem}"));
        return Ok(stale.len());
    }
    let build = SwitchableBuild::open_for(root, &stamper, &[part])?;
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
    let scope = Scope { parts: vec![id.to_owned()], ..Scope::default() };
    let missed = detection::check_bugs(root, &scope)?;
    let stale = matrix::add_missing(root, None, true)? + check::check(root)?;
    Ok(missed + usize::from(stale) + variants::check(root, &scope)?)
}
