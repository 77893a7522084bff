//! A model of the student's screen: which rows of the output have not scrolled away yet.

use std::io::IsTerminal;
use std::sync::Mutex;

use crate::parallel::lock;

/// The number of rows that the end of a run may use on a screen of 24. The other three are for make's error
/// line and a prompt of two lines, or for the line with which `make watch` waits.
pub(crate) const ROWS: usize = 21;

/// The last [`ROWS`] rows that this process has printed, without colours.
static LAST_ROWS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Returns whether a progress line can be erased, instead of staying on the screen.
pub(super) fn is_live() -> bool {
    // A terminal with `TERM=dumb` prints ANSI escape sequences literally.
    std::io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Records that `rows` have been printed.
pub(super) fn record(rows: Vec<String>) {
    let mut last = lock(&LAST_ROWS);
    last.extend(rows);
    let hidden = last.len().saturating_sub(ROWS);
    last.drain(..hidden);
}

/// Records that a build or a slow test is about to print progress lines, which only a terminal erases.
pub(crate) fn expect_progress() {
    if !is_live() || !std::io::stdout().is_terminal() {
        lock(&LAST_ROWS).clear();
    }
}

/// Returns the rows that are still on the screen, oldest first.
pub(crate) fn last_rows() -> Vec<String> {
    lock(&LAST_ROWS).clone()
}

/// Returns an upper bound on the number of columns that `c` takes.
pub(super) fn char_width(c: char) -> usize {
    match c {
        '\t' => 8,
        // Alphabets, punctuation, arrows, mathematical signs and box drawing.
        ..'\u{1100}' | '\u{1e00}'..'\u{2300}' | '\u{2500}'..'\u{2580}' | '✔' | '✘' => 1,
        _ => 2,
    }
}

/// Splits `line`, which has no colour codes, as a terminal of `width` columns does. Returns at least one row.
pub(super) fn split(line: &str, width: usize) -> Vec<String> {
    let (mut rows, mut row, mut used) = (Vec::new(), String::new(), 0);
    for c in line.chars() {
        if used + char_width(c) > width {
            rows.push(std::mem::take(&mut row));
            used = 0;
        }
        row.push(c);
        used += char_width(c);
    }
    rows.push(row);
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_character_takes_two_columns_and_is_not_split() {
        assert_eq!(split("a键值🦀⇒é", 4), ["a键", "值🦀", "⇒é"]);
        assert_eq!(split("abcd", 4), ["abcd"]);
        assert_eq!(split("", 4), [""]);
    }
}
