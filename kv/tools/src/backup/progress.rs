//! Progress on standard error: a bar on a terminal, and a plain line every few seconds elsewhere.

use std::io::Write;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

const LINE_INTERVAL: Duration = Duration::from_secs(5);
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// The progress of one activity. Dropping it removes the bar.
pub(super) struct Progress {
    bar: ProgressBar,
    last_line: Instant,
}

impl Progress {
    /// Starts an activity of `steps` steps.
    pub fn new(activity: &'static str, steps: u64) -> Progress {
        let style = ProgressStyle::with_template("{prefix} [{wide_bar}] {percent:>3}% {msg} ({elapsed})");
        let style = style.expect("the template is valid").progress_chars("=> ");
        let bar = ProgressBar::new(steps).with_style(style).with_prefix(activity);
        if !bar.is_hidden() {
            bar.enable_steady_tick(REDRAW_INTERVAL);
        }
        Progress { bar: bar.with_finish(ProgressFinish::AndClear), last_line: Instant::now() }
    }

    /// Reports that `steps` steps are done in total.
    pub fn update(&mut self, steps: u64, detail: String) {
        if self.bar.is_hidden() && self.last_line.elapsed() >= LINE_INTERVAL {
            let percent = 100 * steps / self.bar.length().unwrap_or(0).max(1);
            note(&format!("{}: {percent}%, {detail}", self.bar.prefix()));
            self.last_line = Instant::now();
        }
        self.bar.set_position(steps);
        self.bar.set_message(detail);
    }
}

/// Prints a line on standard error. A closed standard error does not stop the command.
pub(super) fn note(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}
