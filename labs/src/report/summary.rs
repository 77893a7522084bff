//! Shortens the report of a failure or of a compile error to the rows that are left on the screen.

use course::manifest::Course;
use verdict::Strength;

use super::essentials::{self, Item};
use super::screen::{self, ROWS};
use super::text::{BAD, FAINT, LABEL, Page, STRONG, count, paint, rows, sanitize, wrap};
use crate::grade::build::CompileErrors;
use crate::grade::{Options, TestResult};

/// The words after the test's name in the first line of a summary.
const TITLE: &str = "the first failure, in short";
/// A report that has ended within this number of rows counts as directly above its summary.
const NEAR_ROWS: usize = 8;
/// A paragraph of more lines than this loses its own line breaks, so that more of it fits.
const REFLOW_LINES: usize = 10;

/// The space for a summary.
pub(crate) struct Space {
    /// The width of the screen, in columns.
    pub width: usize,
    /// The rows that are on the screen now, oldest first.
    pub above: Vec<String>,
    /// The number of rows that will follow the summary.
    pub below: usize,
}

impl Space {
    fn fits(&self, text: &str) -> bool {
        rows(text, self.width).len() + self.below <= ROWS
    }

    /// Returns whether `lines` are on the screen, and stay there without a summary.
    fn stays_visible(&self, lines: &str) -> bool {
        self.has_in_last_rows(ROWS.saturating_sub(self.below), lines)
    }

    fn has_in_last_rows(&self, last_rows: usize, lines: &str) -> bool {
        let (lines, last) =
            (rows(lines, self.width), &self.above[self.above.len().saturating_sub(last_rows)..]);
        lines.is_empty() || last.windows(lines.len()).any(|found| found == lines)
    }
}

/// Returns the first line of the report of a failed test.
pub(super) fn report_heading(result: &TestResult) -> String {
    heading(result, &count(result.info.points as usize, "point", "points"))
}

/// Returns the line with the name of a test that has not passed, followed by `remark`.
pub(super) fn heading(result: &TestResult, remark: &str) -> String {
    let mark = if result.has_failed() { paint(BAD, '✘') } else { paint(FAINT, '·') };
    format!("{mark} {}  {}", paint(STRONG, &result.info.name), paint(FAINT, remark))
}

/// Returns the summary of the failed test `result`. Returns an empty string if its report, or an earlier
/// summary, stays on the screen from its first line.
pub(crate) fn of_failure(
    result: &TestResult,
    options: &Options,
    course: Option<&Course>,
    space: &Space,
) -> String {
    if space.stays_visible(&report_heading(result)) || space.stays_visible(&heading(result, TITLE)) {
        return String::new();
    }
    let findings = result.failure.iter().flat_map(|failure| failure.findings.iter().skip(1));
    let probable_causes = findings.filter(|finding| finding.strength == Strength::Should).take(1);
    let mut items = essentials::of(result, course);
    items.extend(probable_causes.map(|finding| ("perhaps", format!("{}: {}", finding.title, finding.seen))));
    items.push(essentials::stubs(result));
    let mut summary = Summary::new(result, TITLE, items, options, space);
    let is_report_near = space.has_in_last_rows(NEAR_ROWS, &replay_line(result, options));
    let event_log =
        result.failure.as_ref().filter(|_| !is_report_near).map_or(&[][..], |failure| &failure.story);
    summary.fit(event_log, space)
}

/// Returns the summary of the test `result`, which cannot pass until the student has written `function`.
pub(crate) fn of_unwritten(
    result: &TestResult,
    function: &str,
    options: &Options,
    course: &Course,
    space: &Space,
) -> String {
    let references = essentials::reading_list(&course.handout_of(function), &result.info.handout);
    let items = vec![
        ("promised", result.info.about.clone()),
        ("seen", format!("{function} is not implemented yet")),
        ("read", essentials::for_display(&references, Some(course))),
    ];
    Summary::new(result, "the first test to pass", items, options, space).fit(&[], space)
}

/// Returns the start of the first of `errors`, or an empty string if it stays on the screen.
pub(crate) fn of_compile_errors(errors: &CompileErrors, space: &Space) -> String {
    let Some(first) = errors.errors.first() else { return String::new() };
    let rendered = sanitize(first.rendered.trim_end());
    let lines = Vec::from_iter(rendered.lines().take(ROWS));
    // The second line has the location, which distinguishes errors with the same message.
    if space.stays_visible(&lines[..lines.len().min(2)].join("\n")) {
        return String::new();
    }
    let place = if first.at.is_empty() { String::new() } else { format!(", at {}", first.at) };
    let start = |shown: usize| format!("The first compile error{place}:\n{}\n\n", lines[..shown].join("\n"));
    (1..=lines.len()).map(start).take_while(|text| space.fits(text)).last().unwrap_or(start(0))
}

fn replay_line(result: &TestResult, options: &Options) -> String {
    let mut page = Page::new(options.width);
    page.command("replay", &result.replay(options));
    page.text
}

/// Appends one line of an event log to `page`.
pub(super) fn write_event(page: &mut Page, event: &str) {
    // Indent continuation lines past the time and the peer's name, if the line has them.
    let hanging_indent = event.find("  n").filter(|at| *at < 20).map_or(4, |at| at + 6);
    page.hanging(4, hanging_indent, &sanitize(event));
}

struct Summary {
    width: usize,
    /// The first line, after an empty one unless the screen already ends with that.
    heading: String,
    paragraphs: Vec<Paragraph>,
    /// The last lines, which are never shortened, because they are there to be copied.
    commands: String,
}

struct Paragraph {
    label: &'static str,
    lines: Vec<String>,
    /// The number of `lines` that are printed.
    shown: usize,
}

impl Summary {
    fn new(result: &TestResult, title: &str, items: Vec<Item>, options: &Options, space: &Space) -> Summary {
        let width = space.width;
        let gap = if space.above.last().is_some_and(String::is_empty) { "" } else { "\n" };
        let mut commands = Page::new(width);
        commands.text = replay_line(result, options);
        if let Some(file) = &result.trace_file {
            commands.command("picture", &file.display().to_string());
        }
        let paragraphs = items.into_iter().map(|item| Paragraph::new(item, width - LABEL - 2)).collect();
        Summary {
            width,
            heading: format!("{gap}{}", heading(result, title)),
            paragraphs,
            commands: commands.text,
        }
    }

    /// Drops the paragraph *risk* and shortens the longest others, until the summary fits into `space`. Fills the
    /// remaining rows with the end of `event_log`.
    fn fit(&mut self, event_log: &[String], space: &Space) -> String {
        if !space.fits(&self.text(&[])) {
            self.paragraphs.retain(|paragraph| paragraph.label != "risk");
        }
        while !space.fits(&self.text(&[])) {
            let reducible = self.paragraphs.iter_mut().filter(|paragraph| paragraph.shown > 1);
            let Some(longest) = reducible.max_by_key(|paragraph| paragraph.shown) else { break };
            longest.shown -= 1;
        }
        let with_events =
            (1..=event_log.len()).map(|events| self.text(&event_log[event_log.len() - events..]));
        with_events.take_while(|text| space.fits(text)).last().unwrap_or_else(|| self.text(&[]))
    }

    fn text(&self, events: &[String]) -> String {
        let mut page = Page::new(self.width);
        page.line(&self.heading);
        self.paragraphs.iter().for_each(|paragraph| paragraph.write(&mut page, self.width - LABEL - 2));
        if !events.is_empty() {
            page.item("story", "the last events, oldest first");
            events.iter().for_each(|event| write_event(&mut page, event));
        }
        page.text + &self.commands
    }
}

impl Paragraph {
    fn new((label, text): Item, width: usize) -> Paragraph {
        let text = anstream::adapter::strip_str(&text).to_string();
        let mut lines = wrap(&text, width);
        if lines.len() > REFLOW_LINES {
            lines = wrap(&Vec::from_iter(text.split_whitespace()).join(" "), width);
        }
        let lines = Vec::from_iter(lines.iter().flat_map(|line| screen::split(line, width)));
        Paragraph { label, shown: lines.len().min(ROWS), lines }
    }

    /// Leaves lines out from the middle, because an observation often ends with the expected value.
    fn write(&self, page: &mut Page, width: usize) {
        let end = self.shown / 2;
        let mut lines = self.lines[..self.shown - end].to_vec();
        if let Some(last) = lines.last_mut().filter(|_| self.shown < self.lines.len()) {
            *last = screen::split(last, width - 4).swap_remove(0) + " …";
        }
        match self.shown < self.lines.len() {
            true => lines.extend(last_lines(&self.lines[self.lines.len() - end - 1..].join(" "), end, width)),
            false => lines = self.lines.clone(),
        }
        for (n, line) in lines.iter().enumerate() {
            page.command(if n == 0 { self.label } else { "" }, line);
        }
    }
}

/// Returns as much of the end of `text` as `count` lines of `width` columns hold.
fn last_lines(text: &str, count: usize, width: usize) -> Vec<String> {
    let reverse = |text: &str| String::from_iter(text.chars().rev());
    let reversed_lines = wrap(&reverse(text), width).into_iter().flat_map(|line| screen::split(&line, width));
    let mut lines = Vec::from_iter(reversed_lines.take(count).map(|line| reverse(&line)));
    lines.reverse();
    lines
}
