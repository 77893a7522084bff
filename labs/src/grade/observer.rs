//! Defines the observer that is notified of a grading run's progress and of each test result as it arrives.

use course::manifest::Part;
use verdict::TestInfo;

use super::{Options, TestResult};

/// An observer that is notified of the progress of a grading run.
pub trait Watch: Sync {
    /// Called before the results of a sequence of tests from one course part are reported. The arguments are
    /// the part and those tests. If several parts are graded together, this can be called twice for a part:
    /// first for its unit tests, and later for its other tests.
    fn begin(&self, _: &Part, _: &[TestInfo]) {}
    /// Called while a test runs, with its name, the number of finished seeds and the total number of seeds.
    fn progress(&self, _: &str, _: u64, _: u64) {}
    /// Called as soon as a test has finished, even if earlier tests are still running.
    fn arrived(&self, _: &TestResult) {}
    /// Called with a test's result once that test and all tests before it have finished. Results therefore
    /// arrive in a fixed order, with the unit tests first.
    fn done(&self, _: &TestResult) {}
    /// Called with the results of all unit tests once the last of them has finished. It is not called if the
    /// grading run has only unit tests.
    fn unit_tests_done(&self, _: &[TestResult], _: &Options) {}
    /// Called with the result of a test in which the student's code hangs. No further test runs.
    fn hung(&self, _: &TestResult, _: &Options) {}
    /// Called while the failing runs of a part are minimized, with the number of runs minimized so far and
    /// their total.
    fn shrinking(&self, _: usize, _: usize) {}
}

/// An observer that ignores all progress.
pub struct Silent;

impl Watch for Silent {}
