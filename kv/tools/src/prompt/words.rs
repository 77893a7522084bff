//! Splits a line of `tinykv-ctl txn` into words.
//!
//! The rules are not a shell's: a quote is special only at the start of a word, so that JSON and apostrophes
//! need no escapes, and a backslash starts the same escapes as in the other commands.

use anyhow::{Context, Result, ensure};
use runtime::text::parse;

/// Returns the words of `line`. A word in single quotes is taken as typed, and the others may have escapes.
pub(super) fn split(line: &str) -> Result<Vec<Vec<u8>>> {
    let (mut words, mut rest) = (Vec::new(), line.trim());
    while !rest.is_empty() {
        let quote = rest.chars().next().filter(|first| ['"', '\''].contains(first));
        let (word, after) = match quote {
            Some(quote) => {
                split_at_quote(&rest[1..], quote).with_context(|| format!("{rest} has no closing quote"))?
            }
            None => rest.split_at(rest.find(char::is_whitespace).unwrap_or(rest.len())),
        };
        ensure!(
            after.chars().next().is_none_or(char::is_whitespace),
            "a space must follow the closing quote in {rest}"
        );
        words.push(if quote == Some('\'') { word.into() } else { parse(word)? });
        rest = after.trim_start();
    }
    Ok(words)
}

/// Returns the parts of `text` before and after the first `quote` that is not escaped.
fn split_at_quote(text: &str, quote: char) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|c| {
        let is_end = c == quote && !is_escaped;
        is_escaped = quote == '"' && c == '\\' && !is_escaped;
        is_end
    })
}
