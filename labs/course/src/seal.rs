//! Obfuscates the function bodies of solved parts, so that students do not read them by accident. An encoded
//! body is called a *seal*. The macro in `labs/sealed` decodes it at compile time.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::str::FromStr;

use anyhow::{Context, Result};
use proc_macro2::{TokenStream, TokenTree};

use crate::manifest::Course;
use crate::syntax::Crates;

/// The name of the crate whose macro decodes hex-encoded function bodies at compile time. Solutions are
/// handed out in that encoding so that students do not read them by accident.
const CRATE: &str = "sealed_body";
/// The number of bytes per line when a function body of the reference solution is written in hex to hide it
/// from students. Each byte takes two hex digits.
const BYTES_PER_LINE: usize = 48;

/// Returns the tokens of `body` as text, without comments and line breaks, so that an obfuscated body
/// contains no explanation of the solution.
pub fn words(body: &str) -> Result<String> {
    Ok(TokenStream::from_str(body).ok().context("the function body is not valid Rust")?.to_string())
}

/// Hides `body`, the reference solution of a function in the course part `part`, from casual reading. Returns
/// the source text of a macro call to put in its place. The macro's argument holds the part's id, and the
/// body XOR-masked and written in hex.
pub fn close(part: &str, body: &str) -> String {
    let mut text = format!("{CRATE}::sealed!(\n    \"{part}");
    for (n, byte) in body.bytes().enumerate() {
        if n.is_multiple_of(BYTES_PER_LINE) {
            text.push_str("\n    ");
        }
        let _ = write!(text, "{:02x}", byte ^ mask(n));
    }
    text + "\"\n)"
}

/// Decodes an obfuscated function body. The argument is the id of a course part, a space, and the body's hex
/// digits, which is the format that [`name`] returns. Returns the part's id and the original source text of
/// the body.
pub fn open(name: &str) -> Option<(String, Vec<u8>)> {
    let (part, digits) = name.split_once(' ')?;
    let byte = |(n, pair): (usize, &[u8])| {
        let [high, low] = *pair else { return None };
        Some((char::from(high).to_digit(16)? << 4 | char::from(low).to_digit(16)?) as u8 ^ mask(n))
    };
    Some((part.to_owned(), digits.as_bytes().chunks(2).enumerate().map(byte).collect::<Option<_>>()?))
}

/// Returns the XOR mask that obfuscates the byte at offset `n` of a function body. `labs/sealed` has the same
/// function.
fn mask(n: usize) -> u8 {
    (n.wrapping_mul(167) + 89) as u8
}

/// Normalizes `text`, the string argument of a `sealed!` macro call, which holds an obfuscated function body.
/// Returns the id of the course part, a space, and the body's hex digits without quotes or line breaks.
pub fn name(text: &str) -> String {
    let text = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
    let mut words = text.split_whitespace();
    format!("{} {}", words.next().unwrap_or_default(), words.collect::<String>())
}

/// Finds the uses in `source` of `sealed_body`, the crate that decodes obfuscated function bodies. Returns
/// the line of each use and, if it is a macro call, the encoded body in canonical form (see [`name`]).
pub fn find(source: &str) -> Vec<(usize, Option<String>)> {
    let mut found = Vec::new();
    // Source that cannot be tokenized does not compile either, so it can be skipped.
    if let (true, Ok(tokens)) = (source.contains(CRATE), TokenStream::from_str(source)) {
        collect_sealed_bodies(tokens, &mut found);
    }
    found
}

fn collect_sealed_bodies(tokens: TokenStream, found: &mut Vec<(usize, Option<String>)>) {
    let tokens: Vec<TokenTree> = tokens.into_iter().collect();
    for (n, token) in tokens.iter().enumerate() {
        match token {
            TokenTree::Group(group) => collect_sealed_bodies(group.stream(), found),
            TokenTree::Ident(name) if name.to_string().trim_start_matches("r#") == CRATE => {
                found.push((name.span().start().line, parse_sealed_body(&tokens[n..])));
            }
            _ => {}
        }
    }
}

/// Extracts an obfuscated function body if `tokens` begin with the macro call `sealed_body::sealed!("…")`.
/// Returns the macro's argument without line breaks: the id of a course part, a space, and the hex digits of
/// the body.
fn parse_sealed_body(tokens: &[TokenTree]) -> Option<String> {
    let [name, first_colon, second_colon, call, bang, TokenTree::Group(seal), ..] = tokens else {
        return None;
    };
    let words: String = [name, first_colon, second_colon, call, bang].map(ToString::to_string).concat();
    let text: Vec<TokenTree> = seal.stream().into_iter().collect();
    let [TokenTree::Literal(text)] = &text[..] else { return None };
    (words == format!("{CRATE}::sealed!")).then(|| self::name(&text.to_string()))
}

/// Returns the ids of the parts for which the tree at `root` contains at least one function body of the
/// course's solution in obfuscated (encoded) form.
pub fn parts(root: &Path, course: &Course) -> Result<BTreeSet<String>> {
    let crates = Crates::find(root)?;
    let mut parts = BTreeSet::new();
    for name in course.student_crates() {
        let folder = crates.folder(name).with_context(|| {
            format!("there is no crate `{name}` in the workspace, although labs/parts refers to it")
        })?;
        for (_, content) in crate::tree::files(&root.join(folder), &[])? {
            let seals =
                find(&String::from_utf8_lossy(&content.bytes)).into_iter().filter_map(|(_, name)| name);
            parts.extend(seals.filter_map(|name| Some(name.split_once(' ')?.0.to_owned())));
        }
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    #[test]
    fn comments_are_stripped_before_obfuscation() {
        let body = "{\n    // Only the own term counts.\n    term >= own && \"//\" != text\n}";
        assert_eq!(super::words(body).unwrap(), "{ term >= own && \"//\" != text }");
    }

    #[test]
    fn a_body_is_obfuscated_in_the_encoding_that_the_macro_decodes() {
        let digits: String = super::close("2aa", "{ self").chars().filter(|c| !c.is_whitespace()).collect();
        assert_eq!(digits, "sealed_body::sealed!(\"2aa2220d42b99fa\")");
    }
}
