//! Text formatting for the terminal: colours where they are supported, line wrapping and alignment.

use std::io::IsTerminal;

use anstyle::{AnsiColor, Effects, Style};

use super::screen;
pub use crate::grade::WIDEST;

/// The style of a passed test.
pub(crate) const GOOD: Style = AnsiColor::Green.on_default();
/// The style of a failed test.
pub(crate) const BAD: Style = AnsiColor::Red.on_default();
/// The style of headings.
pub(crate) const STRONG: Style = Style::new().effects(Effects::BOLD);
/// The style of secondary information.
pub(crate) const FAINT: Style = Style::new().effects(Effects::DIMMED);

/// The width, in characters, of the report's left column, which holds the label of each paragraph or command.
pub(super) const LABEL: usize = 12;
/// Minimum width of the output, in columns. It is also used for a terminal that does not report its width.
pub(super) const NARROWEST: usize = 80;

/// Returns the line width for standard output: the terminal's width clamped to 80 to 108 columns, or 108 if
/// the output is not a terminal.
pub fn width() -> usize {
    let size = rustix::termios::tcgetwinsize(std::io::stdout());
    size.map_or(WIDEST, |size| usize::from(size.ws_col).clamp(NARROWEST, WIDEST))
}

/// Returns the width of the screen on which the output is read. For a file or a pipe, assumes a narrow one.
pub(crate) fn screen_width() -> usize {
    if std::io::stdout().is_terminal() { width() } else { NARROWEST }
}

/// Prints `text` and a newline. Falls back to ASCII if a locale is set that does not use UTF-8.
pub fn say(text: impl std::fmt::Display) {
    let text = format!("{text}\n");
    screen::record(rows(&text, screen_width()));
    anstream::print!("{}", for_locale(&text));
}

/// Does what [`say`] does, on standard error. It is for text that depends on timing.
pub(super) fn say_on_stderr(text: &str) {
    let text = format!("{text}\n");
    if screen::is_live() {
        screen::record(rows(&text, screen_width()));
    }
    anstream::eprint!("{}", for_locale(&text));
}

/// Returns the rows that a terminal of `width` columns shows for `text`, without colours.
pub(crate) fn rows(text: &str, width: usize) -> Vec<String> {
    let plain = for_locale(&anstream::adapter::strip_str(text).to_string());
    plain.lines().flat_map(|line| screen::split(line, width)).collect()
}

fn for_locale(text: &str) -> String {
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].iter().filter_map(|name| std::env::var(name).ok());
    match locale.map(|name| name.to_lowercase()).find(|name| !name.is_empty()) {
        Some(name) if !name.contains("utf") => to_ascii(text),
        _ => text.to_owned(),
    }
}

fn to_ascii(text: &str) -> String {
    let plain = |c: char| match c {
        '✔' => "+".into(),
        '✘' => "x".into(),
        '·' => "-".into(),
        '│' => "|".into(),
        '…' => "...".into(),
        '→' => "->".into(),
        '⇒' => "=>".into(),
        '§' => "section ".into(),
        c if c.is_ascii() => c.to_string(),
        _ => "?".into(),
    };
    text.chars().map(plain).collect()
}

/// Returns `text` wrapped in the escape sequences of `style`.
pub(crate) fn paint(style: Style, text: impl std::fmt::Display) -> String {
    format!("{style}{text}{style:#}")
}

/// Returns a test's name without its course part, such as `one_vote_per_term` for `2aa::one_vote_per_term`.
pub fn short(test: &str) -> &str {
    test.split_once("::").map_or(test, |(_, name)| name)
}

/// Returns the display width of `text`, which must not contain colour codes.
pub fn columns(text: &str) -> usize {
    text.chars().map(screen::char_width).sum()
}

/// Wraps `text` at spaces into lines of at most `width` columns. Existing line breaks are kept.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for paragraph in text.lines() {
        let words = paragraph.trim_start();
        let mut line = paragraph[..paragraph.len() - words.len()].to_string();
        for word in words.split(' ') {
            if !line.trim().is_empty() && columns(&line) + 1 + columns(word) > width {
                lines.push(std::mem::take(&mut line));
            }
            if !line.trim().is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
        lines.push(line);
    }
    lines
}

/// A text buffer that wraps its lines to a fixed width.
#[derive(Debug)]
pub struct Page {
    /// The formatted terminal output that has been added to this page so far.
    pub text: String,
    width: usize,
}

impl Page {
    /// Creates an empty page that is `width` columns wide.
    pub fn new(width: usize) -> Page {
        Page { text: String::new(), width }
    }

    /// Appends a paragraph with `label` in the left column and `text` beside it.
    pub fn item(&mut self, label: &str, text: &str) {
        for (n, line) in wrap(text, self.width - LABEL - 2).iter().enumerate() {
            self.command(if n == 0 { label } else { "" }, line);
        }
    }

    /// Appends a labelled command. The command is not wrapped, so that it can be copied.
    pub fn command(&mut self, label: &str, command: &str) {
        self.line(&format!("  {}{command}", paint(FAINT, format!("{label:LABEL$}"))));
    }

    /// Appends `text`, indented by `indent` columns. Continuation lines are indented by `hanging_indent` more
    /// columns.
    pub fn hanging(&mut self, indent: usize, hanging_indent: usize, text: &str) {
        let Some(first) = wrap(text, self.width - indent).into_iter().next() else { return };
        self.line(&format!("{:indent$}{first}", ""));
        let continuation_indent = indent + hanging_indent;
        for line in wrap(text[first.len()..].trim_start(), self.width - continuation_indent) {
            self.line(&format!("{:continuation_indent$}{line}", ""));
        }
    }

    /// Appends `line` without wrapping it.
    pub fn line(&mut self, line: &str) {
        self.text.push_str(line);
        self.text.push('\n');
    }
}

/// Formats `n` followed by the noun `singular` or `plural`.
pub fn count(n: usize, singular: &str, plural: &str) -> String {
    if n == 1 { format!("1 {singular}") } else { format!("{n} {plural}") }
}

/// Sanitizes output of student code or of the compiler: removes control sequences that could manipulate a
/// terminal, but keeps colours.
pub fn sanitize(text: &str) -> String {
    text.chars().filter(|c| *c == '\n' || *c == '\x1b' || !c.is_control()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_broken_at_spaces_only() {
        assert_eq!(wrap("a bb ccc", 4), ["a bb", "ccc"]);
        assert_eq!(wrap("abcdefgh i", 4), ["abcdefgh", "i"]);
        assert_eq!(wrap("", 4), Vec::<String>::new());
        assert_eq!(wrap("  indented\nnext", 40), ["  indented", "next"]);
    }

    #[test]
    fn continuation_lines_get_a_hanging_indent() {
        let mut page = Page::new(12);
        page.hanging(2, 3, "one two 3 four five six");
        assert_eq!(page.text, "  one two 3\n     four\n     five\n     six\n");
    }

    #[test]
    fn every_symbol_has_an_ascii_fallback() {
        assert_eq!(to_ascii("✔ a … §5.2 ⇒ b → c · ✘"), "+ a ... section 5.2 => b -> c - x");
    }
}
