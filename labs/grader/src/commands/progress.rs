//! The progress of grading a class: a progress bar, and a permanent line for each finished submission.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use labs::grade::Watch;
use labs::parallel::lock;
use labs::report::text::say;

/// Shows which submission and which test are being graded.
pub struct Progress {
    total: u64,
    started_at: Instant,
    bar: progress::Progress,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The number of finished submissions, including those that already had a result.
    finished_count: u64,
    /// The number of submissions that this run has graded.
    graded_count: u32,
    /// The time at which this run finished grading its first submission. Estimates of the remaining time
    /// leave that submission out, because it also builds the shared libraries.
    first_graded_at: Option<Instant>,
    name: String,
}

impl Progress {
    /// Starts the progress bar that the terminal shows during grading. `total` is the total number of
    /// submissions.
    pub fn new(total: usize) -> Progress {
        let bar = progress::Progress::new("grading", total as u64).without_timer();
        Progress { total: total as u64, started_at: Instant::now(), bar, state: Mutex::default() }
    }

    /// Shows that grading of the submission `name` has started.
    pub fn begin(&self, name: &str) {
        lock(&self.state).name = name.to_owned();
        self.progress("reading", 0, 0);
    }

    /// Prints the `outcome` of the current submission. `graded` is false if it was not actually graded,
    /// which excludes it from the estimate of the remaining time.
    pub fn end(&self, outcome: &str, graded: bool) {
        let mut state = lock(&self.state);
        (state.finished_count, state.graded_count) =
            (state.finished_count + 1, state.graded_count + u32::from(graded));
        let elapsed = state.first_graded_at.map_or(Duration::ZERO, |first| first.elapsed());
        let time_left = progress::time_left(
            elapsed,
            state.graded_count.saturating_sub(1).into(),
            self.total - state.finished_count,
        );
        state.first_graded_at = state.first_graded_at.or(graded.then(Instant::now));
        self.bar.suspend(|| {
            say(format!("{}/{}  {}: {outcome}{time_left}", state.finished_count, self.total, state.name))
        });
    }

    /// Returns the number of graded submissions, and their rate per hour.
    pub fn rate(&self) -> (u32, f64) {
        let graded = lock(&self.state).graded_count;
        (graded, f64::from(graded) / self.started_at.elapsed().as_secs_f64().max(0.001) * 3600.0)
    }
}

impl Watch for Progress {
    fn progress(&self, test: &str, done: u64, total: u64) {
        let seeds = if total > 0 { format!(", {done} of {total}") } else { String::new() };
        let state = lock(&self.state);
        self.bar.update(state.finished_count, format!("{}: {test}{seeds}", state.name));
    }
}
