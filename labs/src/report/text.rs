//! Words on a terminal: colours (only where the terminal shows them), as wide as the terminal, aligned.

use anstyle::{AnsiColor, Effects, Style};

pub use crate::grade::WIDEST;

/// Passed.
pub const GOOD: Style = AnsiColor::Green.on_default();
/// Failed.
pub const BAD: Style = AnsiColor::Red.on_default();
/// Headings.
pub const STRONG: Style = Style::new().effects(Effects::BOLD);
/// What may be skipped while reading.
pub const FAINT: Style = Style::new().effects(Effects::DIMMED);

/// Columns of a label.
const LABEL: usize = 12;
/// A terminal that does not tell its width, or a narrower one, is written to as if it had so many columns.
const NARROWEST: usize = 80;

/// Columns of a line on standard output: as many as the terminal has, but 80 at least and 108 at most. In a file 108.
pub fn width() -> usize {
    let size = rustix::termios::tcgetwinsize(std::io::stdout());
    size.map_or(WIDEST, |size| usize::from(size.ws_col).clamp(NARROWEST, WIDEST))
}

/// Prints a text and ends the line. A locale that is named and has no UTF-8 gets ASCII.
pub fn say(text: impl std::fmt::Display) {
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].iter().filter_map(|name| std::env::var(name).ok());
    let named = locale.map(|name| name.to_lowercase()).find(|name| !name.is_empty());
    match named {
        Some(name) if !name.contains("utf") => anstream::println!("{}", in_ascii(&text.to_string())),
        _ => anstream::println!("{text}"),
    }
}

fn in_ascii(text: &str) -> String {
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

/// The text in a style.
pub fn paint(style: Style, text: impl std::fmt::Display) -> String {
    format!("{style}{text}{style:#}")
}

/// Number of columns that a text without colours takes.
pub fn columns(text: &str) -> usize {
    text.chars().count()
}

/// Breaks a text at spaces into lines of at most `width` columns; line ends in it stay.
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

/// A text that is written line by line, none of them wider than the page.
#[derive(Debug)]
pub struct Page {
    /// What is written so far.
    pub text: String,
    width: usize,
}

impl Page {
    /// An empty page of so many columns.
    pub fn new(width: usize) -> Page {
        Page { text: String::new(), width }
    }

    /// One labelled paragraph: the label in its column, the text beside it.
    pub fn item(&mut self, label: &str, text: &str) {
        for (n, line) in wrap(text, self.width - LABEL - 2).iter().enumerate() {
            self.command(if n == 0 { label } else { "" }, line);
        }
    }

    /// A labelled command, which stays whole, so that it can be copied.
    pub fn command(&mut self, label: &str, command: &str) {
        self.line(&format!("  {}{command}", paint(FAINT, format!("{label:LABEL$}"))));
    }

    /// A text that begins `indent` columns from the left, and goes on `hang` columns further right where it is broken.
    pub fn hanging(&mut self, indent: usize, hang: usize, text: &str) {
        let Some(first) = wrap(text, self.width - indent).into_iter().next() else { return };
        self.line(&format!("{:indent$}{first}", ""));
        let left = indent + hang;
        for line in wrap(text[first.len()..].trim_start(), self.width - left) {
            self.line(&format!("{:left$}{line}", ""));
        }
    }

    /// A line as it is.
    pub fn line(&mut self, line: &str) {
        self.text.push_str(line);
        self.text.push('\n');
    }
}

/// `n` things, in words.
pub fn count(n: usize, one: &str, many: &str) -> String {
    if n == 1 { format!("1 {one}") } else { format!("{n} {many}") }
}

/// A text from student code or from the compiler, without what could fool a terminal, but with colours.
pub fn tame(text: &str) -> String {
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
    fn what_goes_on_in_the_next_line_hangs() {
        let mut page = Page::new(12);
        page.hanging(2, 3, "one two 3 four five six");
        assert_eq!(page.text, "  one two 3\n     four\n     five\n     six\n");
    }

    #[test]
    fn every_sign_has_a_likeness_in_ascii() {
        assert_eq!(in_ascii("✔ a … §5.2 ⇒ b → c · ✘"), "+ a ... section 5.2 => b -> c - x");
    }
}
