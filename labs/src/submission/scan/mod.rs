//! The constructs that student code must not use. `docs/src/submitting.md` lists them for students.
//!
//! The list is short on purpose. The sandbox confines student code, and a process without student code
//! verifies its results, so this scan is not a security boundary. It rejects only code that would behave
//! differently in the sandbox, let simulated peers communicate outside the network, or hide a failure from
//! the tests.

mod limits;
mod paths;
mod statics;

pub use limits::check_text;
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
pub use statics::MutableTypes;

/// A forbidden construct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Forbidden {
    /// `unsafe` and assembly.
    Unsafe,
    /// Mutable global variables.
    GlobalState,
    /// A logger or a log level set by the student.
    Logger,
    /// The file system.
    Files,
    /// Sockets, child processes and other services of the operating system.
    System,
    /// New threads.
    Threads,
    /// Catching panics.
    Panics,
    /// Reading files or variables at compile time.
    CompileTimeInput,
    /// Redefining an assertion macro.
    Assertions,
    /// Imports that hide a module from this scan.
    HiddenImport,
}

impl Forbidden {
    /// Returns the reason and the remedy.
    pub fn message(self) -> &'static str {
        match self {
            Forbidden::Unsafe => {
                "Unsafe code is not allowed, because it can modify the tests that run in the same process. \
                 Use safe Rust."
            }
            Forbidden::GlobalState => {
                "A mutable global variable is not allowed, because all simulated peers would share it. \
                 Keep the state in a struct field. An immutable `static` is fine."
            }
            Forbidden::Logger => {
                "Setting the logger or its level is not allowed, because all simulated peers would share it. \
                 Use only the `log` macros."
            }
            Forbidden::Files => {
                "File access is not allowed, because the grader's sandbox blocks it and a simulated crash would \
                 not affect it. Use the storage that the function receives."
            }
            Forbidden::System => {
                "Sockets, pipes, child processes and `std::os` are not allowed, because the grader's sandbox \
                 blocks them. Send messages through the given interfaces."
            }
            Forbidden::Threads => {
                "Starting a thread is not allowed, because the simulation could not replay the run. \
                 Do the work in the calling thread."
            }
            Forbidden::Panics => {
                "Catching panics or replacing the panic hook is not allowed, because the tests detect failures \
                 by their panics. Return a `Result` instead."
            }
            Forbidden::CompileTimeInput => {
                "`include!`, `include_str!`, `include_bytes!`, `#[path]` and `env!` are not allowed, because the \
                 grader has neither your other files nor your environment. Declare a module with `mod`, or use \
                 `option_env!`."
            }
            Forbidden::Assertions => {
                "A macro with the name of a standard assertion is not allowed, because it would disable the \
                 checks in given code. Choose another name."
            }
            Forbidden::HiddenImport => {
                "Renaming `std`, `thread` or `process`, or importing them with `*`, is not allowed, because it \
                 hides forbidden items from this check. Import each item by its name."
            }
        }
    }
}

/// Identifiers that are forbidden wherever they appear.
const NAMES: &[(&[&str], Forbidden)] = &[
    (&["global_asm", "naked_asm"], Forbidden::Unsafe),
    (&["thread_local"], Forbidden::GlobalState),
    (&["set_logger", "set_boxed_logger", "set_max_level"], Forbidden::Logger),
    (&["RealFiles", "FjallEngine", "OpenOptions", "set_current_dir"], Forbidden::Files),
    (&["TcpStream", "TcpListener", "UdpSocket", "ToSocketAddrs"], Forbidden::System),
    (&["catch_unwind", "set_hook", "take_hook"], Forbidden::Panics),
    (&["include_str", "include_bytes"], Forbidden::CompileTimeInput),
];

/// The macros with which given code checks its invariants.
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

/// Forbidden constructs with their line numbers.
pub type Found = Vec<(usize, Forbidden)>;

/// Returns the forbidden constructs in the code that a graded build compiles of a file, ordered by line. The
/// text must have passed [`check_text`].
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

/// The tokens of one bracket level.
struct Tokens(Vec<TokenTree>);

impl Tokens {
    fn new(tokens: TokenStream) -> Tokens {
        Tokens(tokens.into_iter().collect())
    }

    /// Returns the identifier at `n` without its `r#` prefix, or an empty string.
    fn name(&self, n: usize) -> String {
        match self.0.get(n) {
            Some(TokenTree::Ident(name)) => name.to_string().trim_start_matches("r#").to_owned(),
            _ => String::new(),
        }
    }

    /// Returns whether the tokens from `n` on are the punctuation characters of `signs`.
    fn is(&self, n: usize, signs: &str) -> bool {
        let is_sign = |(n, sign)| matches!(self.0.get(n), Some(TokenTree::Punct(p)) if p.as_char() == sign);
        (n..).zip(signs.chars()).all(is_sign)
    }

    /// Returns whether the punctuation characters of `signs` come directly before `n`.
    fn follows(&self, n: usize, signs: &str) -> bool {
        n.checked_sub(signs.len()).is_some_and(|start| self.is(start, signs))
    }

    fn group(&self, n: usize) -> Option<&Group> {
        match self.0.get(n) {
            Some(TokenTree::Group(group)) => Some(group),
            _ => None,
        }
    }

    fn line(&self, n: usize) -> usize {
        self.0[n].span().start().line
    }

    /// Returns whether the group at `n` holds the arguments or the definition of a macro.
    fn is_macro_body(&self, n: usize) -> bool {
        let is_keyword = |name: String| ["", "if", "while", "return", "match", "in"].contains(&name.as_str());
        n >= 2 && self.follows(n, "!") && !is_keyword(self.name(n - 2))
            || n >= 3 && self.name(n - 3) == "macro_rules"
    }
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
                TokenTree::Ident(_) => {
                    self.found.extend(by_name(&tokens, n).map(|what| (tokens.line(n), what)))
                }
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
    }

    /// Looks for `path = …`, and scans the strings that a derive macro turns into code.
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
                    self.found.extend(found.into_iter().flatten().map(|(_, what)| (tokens.line(n), what)));
                }
                _ => {}
            }
        }
    }
}

/// Returns what is forbidden about the identifier at `n`.
fn by_name(tokens: &Tokens, n: usize) -> Option<Forbidden> {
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
            let is_set =
                ["\"CARGO_PKG_", "\"CARGO_MANIFEST_", "\"CARGO_CRATE_"].map(|set| variable.starts_with(set));
            (!is_set.contains(&true)).then_some(Forbidden::CompileTimeInput)
        }
        ("macro_rules", _) if is_assertion(n + 2) => Some(Forbidden::Assertions),
        ("as", _) if is_assertion(n + 1) => Some(Forbidden::Assertions),
        _ => NAMES.iter().find(|(names, _)| names.contains(&name.as_str())).map(|(_, what)| *what),
    }
}
