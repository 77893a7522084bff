//! The constructs that student code must not use. `docs/src/submitting.md` lists them for students.
//!
//! The list is short on purpose. The sandbox confines student code, and a process without student code
//! verifies its results, so this scan is not a security boundary. It rejects only code that would behave
//! differently in the sandbox, let simulated peers communicate outside the network, or hide a failure from
//! the tests.

mod forbidden;
mod limits;
mod paths;
mod statics;
mod tokens;

pub use forbidden::{Forbidden, Found};
pub use limits::{check_text, parser_thread};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
pub use statics::MutableTypes;
use tokens::Tokens;

/// Identifiers that are forbidden wherever they appear.
const FORBIDDEN_NAMES: &[(&[&str], Forbidden)] = &[
    (&["global_asm", "naked_asm"], Forbidden::Unsafe),
    (&["thread_local"], Forbidden::GlobalState),
    (&["set_logger", "set_boxed_logger", "set_max_level"], Forbidden::Logger),
    (&["RealFiles", "FjallEngine", "OpenOptions", "set_current_dir"], Forbidden::Files),
    (&["TcpStream", "TcpListener", "UdpSocket", "ToSocketAddrs"], Forbidden::System),
    (&["catch_unwind", "set_hook", "take_hook"], Forbidden::Panics),
    (&["include_str", "include_bytes"], Forbidden::CompileTimeInput),
];

/// The assertion macros with which the course's code checks its invariants. Students must not redefine them.
const ASSERTIONS: [&str; 9] = [
    "assert",
    "assert_eq",
    "assert_ne",
    "debug_assert",
    "debug_assert_eq",
    "debug_assert_ne",
    "matches",
    "panic",
    "unreachable",
];

/// Attributes whose string arguments a derive macro turns into code.
const CODE_ATTRIBUTES: [&str; 2] = ["serde", "prost"];

/// Returns the forbidden constructs in the source file `text`, ordered by line. Code that a graded build
/// leaves out, such as unit tests, is skipped. The text must have passed [`check_text`].
pub fn scan_file(text: &str, mutable_types: &MutableTypes<'_>) -> Found {
    scan(super::modules::compiled_tokens(text).unwrap_or_default(), mutable_types)
}

/// Returns the forbidden constructs in `tokens`, ordered by line.
pub fn scan(tokens: TokenStream, mutable_types: &MutableTypes<'_>) -> Found {
    let mut scanner = Scanner { mutable_types, found: Vec::new() };
    scanner.scan(tokens, false);
    scanner.found.sort();
    scanner.found.dedup();
    scanner.found
}

struct Scanner<'a> {
    mutable_types: &'a MutableTypes<'a>,
    found: Found,
}

impl Scanner<'_> {
    fn scan(&mut self, tokens: TokenStream, in_macro: bool) {
        let tokens = Tokens::new(tokens);
        self.found.extend(paths::scan(&tokens));
        for (n, token) in tokens.0.iter().enumerate() {
            match token {
                TokenTree::Group(group) => {
                    let follows_hash = tokens.follows(n, "#") || tokens.follows(n, "#!");
                    if follows_hash && group.delimiter() == Delimiter::Bracket {
                        self.scan_attribute(group.stream(), false);
                    }
                    self.scan(group.stream(), in_macro || tokens.is_macro_body(n));
                }
                // `r#unsafe` and `r#static` are ordinary identifiers, and `'static` is a lifetime.
                TokenTree::Ident(word) if word == "unsafe" => {
                    self.found.push((tokens.line(n), Forbidden::Unsafe))
                }
                TokenTree::Ident(word) if word == "static" && !tokens.follows(n, "'") => {
                    // A macro can rearrange its tokens, so the type of a static in it is unknown.
                    if in_macro || !self.mutable_types.is_immutable_static(&tokens, n) {
                        self.found.push((tokens.line(n), Forbidden::GlobalState));
                    }
                }
                TokenTree::Ident(_) => self
                    .found
                    .extend(forbidden_by_name(&tokens, n).map(|construct| (tokens.line(n), construct))),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
    }

    /// Scans the tokens of an attribute for forbidden constructs: `path = …`, which loads another file, and
    /// forbidden code in strings that a derive macro compiles.
    fn scan_attribute(&mut self, tokens: TokenStream, strings_are_code: bool) {
        let tokens = Tokens::new(tokens);
        for (n, token) in tokens.0.iter().enumerate() {
            match token {
                TokenTree::Ident(_) if tokens.name(n) == "path" && tokens.is(n + 1, "=") => {
                    self.found.push((tokens.line(n), Forbidden::CompileTimeInput));
                }
                TokenTree::Group(group) => {
                    let owner = n.checked_sub(1).map(|n| tokens.name(n)).unwrap_or_default();
                    // The arguments of `#[error(…)]` are format arguments, which may be called `path`.
                    if owner != "error" {
                        let is_code = strings_are_code || CODE_ATTRIBUTES.contains(&owner.as_str());
                        self.scan_attribute(group.stream(), is_code);
                    }
                }
                TokenTree::Literal(_) if strings_are_code => {
                    let text = syn::parse2::<syn::LitStr>(token.clone().into()).map(|text| text.value());
                    let code = text.ok().filter(|text| check_text(text.as_bytes()).is_ok());
                    let found =
                        code.and_then(|code| code.parse().ok()).map(|code| scan(code, self.mutable_types));
                    self.found.extend(
                        found.into_iter().flatten().map(|(_, construct)| (tokens.line(n), construct)),
                    );
                }
                _ => {}
            }
        }
    }
}

/// Returns the kind of forbidden construct that the identifier at token index `n` starts, or `None` if it is
/// allowed.
fn forbidden_by_name(tokens: &Tokens, n: usize) -> Option<Forbidden> {
    let name = tokens.name(n);
    let arguments = tokens.group(n + 2).filter(|_| tokens.is(n + 1, "!"));
    let is_assertion = |n: usize| ASSERTIONS.contains(&tokens.name(n).as_str());
    match (name.as_str(), arguments) {
        ("include", Some(_)) => Some(Forbidden::CompileTimeInput),
        ("include", None) if tokens.name(n + 1) == "as" && tokens.follows(n, "::") => {
            Some(Forbidden::CompileTimeInput)
        }
        ("env", Some(arguments)) => {
            // Cargo sets these variables in the grader, too.
            let variable = arguments.stream().to_string();
            let is_set = ["\"CARGO_PKG_", "\"CARGO_MANIFEST_", "\"CARGO_CRATE_"]
                .map(|prefix| variable.starts_with(prefix));
            (!is_set.contains(&true)).then_some(Forbidden::CompileTimeInput)
        }
        ("macro_rules", _) if is_assertion(n + 2) => Some(Forbidden::Assertions),
        ("as", _) if is_assertion(n + 1) => Some(Forbidden::Assertions),
        _ => FORBIDDEN_NAMES
            .iter()
            .find(|(names, _)| names.contains(&name.as_str()))
            .map(|(_, construct)| *construct),
    }
}
