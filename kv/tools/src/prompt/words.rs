//! Splits a line of `tinykv-ctl txn` into words.
//!
//! The rules are not a shell's: a quote is special only at the start of a word, so that JSON and apostrophes
//! need no escapes, and a backslash starts the same escapes as in the other commands.

use anyhow::{Context, Result, ensure};
use runtime::text::parse;

/// Returns the words of `line`, without its comment. A word in single quotes is taken as typed, and the others may
/// have escapes.
pub(super) fn split(line: &str) -> Result<Vec<Vec<u8>>> {
    let (mut words, mut rest) = (Vec::new(), line.trim());
    while !rest.is_empty() && !is_comment(&words, rest) {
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

/// Returns whether `line` changes a key, or may be a mistyped command that would.
pub(super) fn may_write(line: &str) -> bool {
    let read_only_commands =
        ["begin", "get", "scan", "commit", "rollback", "help", "quit", "exit"].map(str::as_bytes);
    !split(line)
        .is_ok_and(|words| words.first().is_none_or(|command| read_only_commands.contains(&&command[..])))
}

/// Returns whether `rest`, which follows `words`, is a comment. Keys and values may start with `#` too, so a comment
/// begins only where the command takes no further argument.
fn is_comment(words: &[Vec<u8>], rest: &str) -> bool {
    let arguments_max = match words.first().map(Vec::as_slice) {
        None => return rest.starts_with('#'),
        Some(b"put" | b"scan") => 2,
        Some(b"get" | b"delete") => 1,
        Some(_) => 0,
    };
    words.len() > arguments_max && rest.split_whitespace().next() == Some("#")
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
