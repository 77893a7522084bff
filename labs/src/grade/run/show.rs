//! Post-processes the failing simulation runs after all tests have finished: saves them for replay,
//! shrinks them to smaller runs that fail in the same way, and draws them as HTML diagrams.
//!
//! The effort spent on shrinking is limited by a number of simulated events, and not by wall-clock time.
//! Grading the same source code twice therefore produces byte-identical reports. The n-th failing run gets
//! 1/n of the configured limit, because later failures usually have the same cause as the first.

use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result};
use course::added_tests;
use verdict::{Failure, Job, Plan, Run, TestKind};

use super::{Runner, Verdict, file_stem};
use crate::grade::{Size, Status, TestResult, Watch};
use crate::parallel::{self, lock};

impl Runner<'_> {
    /// Post-processes the failing simulation runs in `results`: saves each to a file for replay, searches for
    /// a smaller run that fails in the same way, and writes an HTML diagram if one was requested. Does not
    /// change whether a test passed.
    pub fn show(&self, results: &mut [TestResult], watch: &dyn Watch) -> Result<()> {
        for result in results.iter_mut().filter(|result| !result.saved && !self.options.is_one_run()) {
            let Some(plan) = plan_of(result).cloned() else { continue };
            // The steps of an added test are in its code, so its plan has nothing to shrink.
            result.found = (!added_tests::is_added(&result.info.name)).then(|| Size::of(&plan));
            self.save_plan(result, &plan)?;
        }
        if self.options.shrink_events > 0 {
            // An exhaustive search already reports a run with the fewest possible steps.
            let is_shrinkable =
                |result: &&mut TestResult| result.found.is_some() && result.info.kind != TestKind::Search;
            self.shrink_all(results.iter_mut().filter(is_shrinkable).collect(), watch)?;
        }
        for result in results.iter_mut().filter(|result| self.needs_diagram(result)) {
            result.trace_file = self.write_diagram(result)?;
        }
        Ok(())
    }

    /// Minimizes the failing runs. The search for the n-th failing run gets 1/n of the configured budget of
    /// simulated events. Later runs get less because many failures usually share one cause, and students read
    /// only the first few.
    fn shrink_all(&self, failed: Vec<&mut TestResult>, watch: &dyn Watch) -> Result<()> {
        let (total, done) = (failed.len(), Mutex::new(0));
        watch.shrinking(0, total);
        let shrink = |(result, nth): (&mut TestResult, u64)| {
            let shrunk = self.shrink(result, self.options.shrink_events / nth);
            let mut done = lock(&done);
            *done += 1;
            watch.shrinking(*done, total);
            shrunk
        };
        parallel::map(failed.into_iter().zip(1..), total, shrink).map(drop)
    }

    /// Replaces the failing run in `result` with a smaller one that violates the same rule, simulating at
    /// most `events_max` events to find it.
    fn shrink(&self, result: &mut TestResult, events_max: u64) -> Result<()> {
        let Some(Failure { plan: Some(plan), findings, passed_before, .. }) = result.failure.clone() else {
            return Ok(());
        };
        let Some(rule) = findings.first().map(|finding| finding.rule.clone()) else { return Ok(()) };
        let (test, layers) = (result.info.name.clone(), self.options.layers);
        let job = Job::Shrink { test, plan: plan.clone(), rule, events_max, layers };
        let report = self.run_worker(&self.program, &result.info, 1, &job, &|| false, |_| {})?;
        result.cut_short = report.is_cut_short || matches!(report.verdict, Some(Verdict::Died(_)));
        if let Some(Verdict::Failed(shrunk_failure)) = report.verdict
            && let Some(shrunk_plan) = &shrunk_failure.plan
        {
            self.save_plan(result, shrunk_plan)?;
            result.smaller = *shrunk_plan != plan;
            result.failure = Some(Failure { passed_before, ..*shrunk_failure });
        }
        Ok(())
    }

    fn save_plan(&self, result: &mut TestResult, plan: &Plan) -> Result<()> {
        if !self.options.save {
            return Ok(());
        }
        let file = self.plan_file(&result.info);
        std::fs::create_dir_all(&self.options.failures)
            .context("cannot create the folder in which failing runs are saved")?;
        std::fs::write(&file, serde_json::to_vec_pretty(plan)?).context("cannot save the failing run")?;
        result.plan_file = Some(file);
        self.keep_failing_worker(plan);
        Ok(())
    }

    /// Keeps the worker that fails `plan`, in place of the one that was kept for the same test. Errors are
    /// ignored, because `make fixcheck` also works without it.
    fn keep_failing_worker(&self, plan: &Plan) {
        let kept = failing_worker_path(&self.program.path, plan);
        if let Some(folder) = kept.parent().filter(|_| self.options.starter.is_empty()) {
            let _ = std::fs::remove_dir_all(folder);
            let _ =
                std::fs::create_dir_all(folder).and_then(|()| std::fs::hard_link(&self.program.path, &kept));
        }
    }

    /// Returns whether to write an HTML diagram of the run in `result`. If diagrams were requested, one is
    /// written for each failed test, and for a single run that the user selected by its seed or saved file.
    fn needs_diagram(&self, result: &TestResult) -> bool {
        let has_run_to_draw =
            result.failure.is_some() || self.options.is_one_run() && result.status == Status::Passed;
        self.options.trace && has_run_to_draw && result.info.kind != TestKind::Unit
    }

    fn write_diagram(&self, result: &TestResult) -> Result<Option<PathBuf>> {
        let (info, plan) = (&result.info, plan_of(result).or(self.options.plan.as_ref()).cloned());
        let report = match (&plan, result.seed) {
            (None, Some(seed)) => {
                let run = Run { trace: true, ..self.new_job(info, seed, 1) };
                self.run_process(info, run, &|| false, |_| {})?
            }
            _ => self.run_once(info, plan, true)?,
        };
        let Some(mut trace) = report.trace else { return Ok(None) };
        trace.replay = result.replay(self.options);
        let file = Path::new("target/trace").join(format!("{}.html", file_stem(&info.name)));
        std::fs::create_dir_all("target/trace").context("cannot create target/trace")?;
        std::fs::write(&file, crate::trace::render(&trace))
            .context("cannot write the HTML diagram of the run")?;
        Ok(Some(file))
    }
}

/// Returns the path at which the worker that first failed `plan` is kept. `worker` is any worker of the same
/// build profile.
pub(in crate::grade) fn failing_worker_path(worker: &Path, plan: &Plan) -> PathBuf {
    let name = |text: &str| blake3::hash(text.as_bytes()).to_hex()[..16].to_owned();
    worker.with_file_name("failing").join(name(&plan.test)).join(name(&format!("{plan:?}")))
}

fn plan_of(result: &TestResult) -> Option<&Plan> {
    result.failure.as_ref()?.plan.as_ref()
}
