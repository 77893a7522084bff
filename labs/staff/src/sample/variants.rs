//! The short check of the legal variants.
//!
//! A variant's *own part* is the first one whose tests run the changed code. There it is graded in full. Later
//! parts run the same code under other workloads, and get all unit tests and a tenth of the seeds. Each variant
//! has its own base seed there, so that together they try more runs than a full grading does.

use std::path::Path;

use anyhow::Result;
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{Options, TestKind, TestResult};
use labs::manifest::Part;
use labs::parallel;
use labs::stamp::Stamper;

use crate::selftest::{can_affect, cause, judge, say, variant_options};
use crate::switchable::{Injection, Kind, SwitchableBuild};

/// Outside its own part, a variant runs one in this many seeds.
const SEEDS_ONE_IN: u64 = 10;

/// Grades the part `id` with each variant that can affect it. Returns the number of variants that fail.
pub(super) fn check(root: &Path, id: &str) -> Result<usize> {
    let stamper = Stamper::new(root)?;
    let part = stamper.course().part(id)?;
    let switchable = SwitchableBuild::open(root, &stamper)?;
    let check = |variant: &Injection| {
        if !can_affect(root, &stamper, variant, part)? {
            return Ok(0);
        }
        let mut is_own = true;
        for earlier in stamper.course().parts.iter().filter(|earlier| earlier.order < part.order) {
            is_own &= !can_affect(root, &stamper, variant, earlier)?;
        }
        let options = Options { jobs: 1, ..variant_options(&stamper, &switchable, variant)? };
        let program = switchable.with(variant, part);
        let failed = match is_own {
            true => judge(&stamper, part, program, &options)?.first,
            false => {
                let options = Options { base_seed: variant.number.into(), ..options };
                first_failure_of_sample(&stamper, part, &program, &options)?
            }
        };
        let Some(by) = failed else {
            say('✔', &variant.id, if is_own { "all seeds" } else { "a tenth of the seeds" });
            return Ok(0);
        };
        let base = if is_own { 1 } else { variant.number };
        let (name, cause) = (&by.info.name, cause(&by));
        say(
            '✘',
            &variant.id,
            &format!("FALSE POSITIVE: this correct solution fails {name} with BASE={base} ({cause})"),
        );
        Ok(1)
    };
    let variants: Vec<&Injection> = switchable.of(Kind::Variant).collect();
    Ok(parallel::map(variants.into_iter(), Options::bare().jobs, check)?.iter().sum())
}

/// Runs the tests of `part` with a share of each simulation's seeds, and returns the first that fails.
fn first_failure_of_sample(
    stamper: &Stamper,
    part: &Part,
    program: &Program,
    options: &Options,
) -> Result<Option<TestResult>> {
    let tests = Runner::new(program.clone(), stamper.course(), options, &|_, _, _| {}).list(&part.id)?;
    let kinds = options.kinds.iter().copied().filter(|kind| *kind != TestKind::Simulation).collect();
    let simulations = tests.into_iter().filter(|test| test.kind == TestKind::Simulation).map(|test| {
        Options { seeds: Some(test.seeds.div_ceil(SEEDS_ONE_IN)), test: Some(test.name), ..options.clone() }
    });
    for options in [Options { kinds, ..options.clone() }].into_iter().chain(simulations) {
        if let Some(failed) = judge(stamper, part, program.clone(), &options)?.first {
            return Ok(Some(failed));
        }
    }
    Ok(None)
}
