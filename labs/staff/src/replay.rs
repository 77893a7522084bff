//! Checks that the grader can verify every unit test and simulation without a student's code.
//!
//! The grader records each call from a test into that code, with its result, and then repeats the test from the
//! recording. If a test made a call that is not recorded, the repeat would fail for every student.

use std::path::Path;

use anyhow::Result;
use labs::grade::Options;
use stamper::Stamper;

use crate::grading::{cause, judge, options_with_seeds, say};
use crate::scope::Scope;
use crate::switchable::SwitchableBuild;

/// Returns the number of parts that cannot be verified.
pub(crate) fn check(root: &Path, scope: &Scope) -> Result<usize> {
    let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
    let parts = scope.parts(stamper.course())?;
    let switchable = SwitchableBuild::open_for(root, &stamper, &parts)?;
    let options = Options { judges: switchable.judges(), ..options_with_seeds(scope.seeds.unwrap_or(3)) };
    let mut problems = 0;
    for part in parts {
        match judge(&stamper, part, switchable.reference(part), &options)?.first {
            None => say('✔', &part.id, "can be verified from the recorded calls"),
            Some(test) => {
                problems += 1;
                say('✘', &test.info.name, &format!("verification failed: {}", cause(&test)));
            }
        }
    }
    Ok(problems)
}
