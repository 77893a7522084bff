//! Limits that keep a source file from overflowing the stack of a recursive parser.

use proc_macro2::{Delimiter, Spacing, TokenStream, TokenTree};
use rustix::process::{Resource, getrlimit};

/// Maximum nesting of brackets, and of generic arguments.
const DEPTH_MAX: usize = 128;
/// Maximum number of tokens in one expression, not counting those in brackets. This limits the parser's
/// recursion for expressions such as `!!!!x`, which nest without brackets.
const TOKENS_MAX: usize = 4_000;
/// The maximum number of `|` characters in one statement of a submitted source file. Nested closures, as in
/// `|a| |b| |c| x`, make the grader's Rust parser recurse. Without this limit, they could overflow its stack.
const BARS_MAX: usize = 1_000;

/// The stack size that the parser needs for the most deeply nested code within these limits.
const STACK_BYTES: u64 = 1 << 30;

/// Returns the builder of a thread that can parse whatever [`check_text`] accepts. If the address space is
/// limited, as by `ulimit -v`, the stack takes at most an eighth of it, which suffices for ordinary code.
pub fn parser_thread() -> std::thread::Builder {
    let limits = [Resource::As, Resource::Data].map(|resource| getrlimit(resource).current);
    let bytes = limits.into_iter().flatten().map(|limit| limit / 8).fold(STACK_BYTES, u64::min);
    std::thread::Builder::new().stack_size(bytes as usize)
}

/// Checks that a source file is text which can be parsed safely, and returns the text.
///
/// # Errors
/// The reason why the file is rejected, with the remedy.
pub fn check_text(bytes: &[u8]) -> Result<&str, &'static str> {
    let text =
        std::str::from_utf8(bytes).map_err(|_| "The file is not UTF-8. Save it with that encoding.")?;
    // The compiler skips such a line, so a comment that begins in it would hide code from the scan.
    if text.starts_with("#!") && !text.starts_with("#![") {
        return Err("The file begins with a `#!` line for a shell. Remove that line.");
    }
    if text.parse().is_ok_and(|tokens| is_too_deep(tokens, 0)) {
        return Err("An expression or a type is nested too deeply. Split it into several functions.");
    }
    Ok(text)
}

fn is_too_deep(tokens: TokenStream, depth: usize) -> bool {
    let (mut length, mut generics, mut bars) = (0usize, 0usize, 0usize);
    let mut tokens = tokens.into_iter().peekable();
    // The `>` of an arrow closes nothing, and the `<` after a value opens nothing, as in `1 << n`.
    let (mut after_arrow, mut after_value) = (false, false);
    while let Some(token) = tokens.next() {
        length += 1;
        match &token {
            TokenTree::Group(group) => {
                if depth == DEPTH_MAX || is_too_deep(group.stream(), depth + 1) {
                    return true;
                }
                let has_else = matches!(tokens.peek(), Some(TokenTree::Ident(word)) if word == "else");
                if group.delimiter() == Delimiter::Brace && !has_else {
                    (length, generics, bars) = (0, 0, 0);
                }
            }
            TokenTree::Punct(sign) => match sign.as_char() {
                '<' if !after_value => generics += 1,
                '>' if !after_arrow => generics = generics.saturating_sub(1),
                ';' => (length, generics, bars) = (0, 0, 0),
                ',' => length = 0,
                '|' => bars += 1,
                _ => {}
            },
            TokenTree::Ident(_) | TokenTree::Literal(_) => {}
        }
        after_arrow = matches!(&token, TokenTree::Punct(sign) if "-=".contains(sign.as_char()));
        after_value = match &token {
            TokenTree::Literal(_) => true,
            TokenTree::Group(group) => group.delimiter() != Delimiter::Brace,
            TokenTree::Punct(sign) => {
                after_value && sign.as_char() == '<' && sign.spacing() == Spacing::Joint
            }
            TokenTree::Ident(_) => false,
        };
        if length > TOKENS_MAX || generics > DEPTH_MAX || bars > BARS_MAX {
            return true;
        }
    }
    false
}
