//! Progress on standard error: a bar on a terminal, and plain lines elsewhere, such as in a CI log.

use std::io::Write;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// The progress of one activity. Clones share the display, and dropping the last clone removes it.
#[derive(Clone)]
pub struct Progress(ProgressBar);

impl Progress {
    /// Starts an activity of `steps` steps. Pass 0 if the number is unknown, to show only the elapsed time.
    pub fn new(activity: &str, steps: u64) -> Progress {
        let bar_template = if steps > 0 { " [{bar:20}] {percent:>3}%" } else { "" };
        let style =
            ProgressStyle::with_template(&["{prefix}", bar_template, " ({elapsed}) {wide_msg}"].concat());
        let style = style.expect("the progress bar's template should be valid").progress_chars("=> ");
        let bar = ProgressBar::new(steps).with_style(style).with_prefix(activity.to_owned());
        if bar.is_hidden() {
            let weak = bar.downgrade();
            std::thread::spawn(move || {
                // A line every 5 seconds for a minute, then every 30 seconds, so that logs stay short.
                for seconds in [5; 12].into_iter().chain(std::iter::repeat(30)) {
                    std::thread::sleep(Duration::from_secs(seconds));
                    let Some(bar) = weak.upgrade().filter(|bar| !bar.is_finished()) else { return };
                    note(&plain_line(&bar));
                }
            });
        } else {
            bar.enable_steady_tick(REDRAW_INTERVAL);
        }
        Progress(bar)
    }

    /// Turns off the periodic redrawing of the bar, so that it is redrawn only when it changes. In between, a
    /// child process can write to the same terminal line without being overwritten.
    pub fn without_timer(self) -> Progress {
        self.0.disable_steady_tick();
        self
    }

    /// Reports that `steps` steps are done in total, and replaces the detail text.
    pub fn update(&self, steps: u64, detail: impl Into<String>) {
        self.0.set_position(steps);
        self.detail(detail);
    }

    /// Replaces the detail text, which follows the activity's name.
    pub fn detail(&self, detail: impl Into<String>) {
        self.0.set_message(detail.into());
    }

    /// Sets the label of this progress indicator to `activity`. Also prints the label as an ordinary line of
    /// output, which stays on the screen when the indicator is redrawn.
    pub fn step(&self, activity: impl Into<String>) {
        self.0.set_prefix(activity.into());
        self.detail("");
        // The bar is locked while it is suspended, so it must be read before.
        let line = plain_line(&self.0);
        self.suspend(|| note(&line));
    }

    /// Hides the bar while `print` writes to the terminal.
    pub fn suspend(&self, print: impl FnOnce()) {
        self.0.suspend(print);
    }

    /// Erases this progress indicator from the terminal now, even if other handles to it still exist.
    pub fn finish(&self) {
        self.0.finish_and_clear();
    }
}

fn plain_line(bar: &ProgressBar) -> String {
    let percent = (100 * bar.position()).checked_div(bar.length().unwrap_or(0));
    let percent_text = percent.map(|percent| format!(" {}%", percent.min(100))).unwrap_or_default();
    let line = format!("{}{percent_text} ({}s) {}", bar.prefix(), bar.elapsed().as_secs(), bar.message());
    line.trim_end().to_owned()
}

/// Prints a line on standard error. A closed standard error does not stop the command.
pub fn note(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Formats an estimate of the time that `remaining` steps will take, if `done` steps took `elapsed`. The
/// result is a suffix for a progress line, such as `, 5 min left`. It is empty if either count is 0.
pub fn time_left(elapsed: Duration, done: u64, remaining: u64) -> String {
    let minutes = (elapsed.as_secs_f64() / done as f64 * remaining as f64 / 60.0).round() as u64;
    match (minutes / 60, minutes % 60) {
        _ if done == 0 || remaining == 0 => String::new(),
        (0, 0) => ", less than a minute left".to_owned(),
        (0, minutes) => format!(", {minutes} min left"),
        (hours, minutes) => format!(", {hours} h {minutes} min left"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_progress_line_has_a_percentage_only_if_the_total_is_known() {
        for (steps, start) in [(8, "copying 25% ("), (1, "copying 100% ("), (0, "copying (")] {
            let progress = Progress::new("copying", steps);
            progress.update(2, "2 files");
            let line = plain_line(&progress.0);
            assert!(line.starts_with(start) && line.ends_with("s) 2 files"), "{line}");
        }
    }

    #[test]
    fn time_left_assumes_a_constant_rate() {
        let left = |seconds, done, remaining| time_left(Duration::from_secs(seconds), done, remaining);
        assert_eq!(left(60, 2, 10), ", 5 min left");
        assert_eq!(left(600, 1, 12), ", 2 h 0 min left");
        assert_eq!(left(10, 10, 10), ", less than a minute left");
        assert_eq!(left(60, 0, 10) + &left(60, 2, 0), "");
    }

    #[test]
    fn starting_a_step_does_not_deadlock() {
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            Progress::new("starting", 0).step("working");
            sender.send(())
        });
        receiver.recv_timeout(Duration::from_secs(60)).expect("the step has deadlocked");
    }
}
