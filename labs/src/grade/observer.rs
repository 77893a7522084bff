//! The observer that receives the progress and the results of a grading run while it runs.

use verdict::TestInfo;

use super::{Options, TestResult};
use crate::manifest::Part;

/// An observer that is notified of the progress of a grading run.
pub trait Watch: Sync {
    /// Called before the results of consecutive tests of one part are reported, with those tests. If several
    /// parts are graded together, a part can begin twice: with its unit tests, and with its other tests.
    fn begin(&self, _: &Part, _: &[TestInfo]) {}
    /// Called while a test runs, with its name, the number of finished seeds and the total number of seeds.
    fn progress(&self, _: &str, _: u64, _: u64) {}
    /// Called as soon as a test has finished, even if earlier tests are still running.
    fn arrived(&self, _: &TestResult) {}
    /// Called when a test and all earlier tests have finished. The calls come in test order, with the unit
    /// tests first.
    fn done(&self, _: &TestResult) {}
    /// Called with the results of all unit tests, if slower tests follow them.
    fn unit_tests_done(&self, _: &[TestResult], _: &Options) {}
    /// Called while the failing runs of a part are minimized, with the number of runs minimized so far and
    /// their total.
    fn shrinking(&self, _: usize, _: usize) {}
}

/// An observer that ignores all progress.
pub struct Silent;

impl Watch for Silent {}
