//! Reads the errors, warnings and artifacts in cargo's JSON messages.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Maximum number of compile errors that are reported.
const ERRORS_MAX: usize = 200;
/// Maximum length of one reported compile error, in bytes.
const ERROR_BYTES_MAX: usize = 16 << 10;

/// The errors of a failed build.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CompileErrors {
    /// Crate that did not compile.
    pub crate_name: String,
    /// The errors, in the compiler's order.
    pub errors: Vec<CompileError>,
}

impl CompileErrors {
    /// Returns whether at least one error has a source location.
    pub fn has_place(&self) -> bool {
        self.errors.iter().any(|error| !error.at.is_empty())
    }
}

/// One error of the compiler.
#[derive(Clone, Debug, Serialize)]
pub struct CompileError {
    /// File and line, as in `raft/src/log.rs:12`; empty if the error has no source location.
    pub at: String,
    /// The first line of the compiler's error message.
    pub message: String,
    /// The whole message as the compiler prints it.
    pub rendered: String,
}

/// One line of cargo's output.
#[derive(Deserialize)]
pub(super) struct CargoMessage {
    reason: String,
    target: Option<Target>,
    message: Option<Message>,
    executable: Option<PathBuf>,
    /// Whether an artifact was up to date.
    fresh: Option<bool>,
    #[serde(default)]
    filenames: Vec<PathBuf>,
}

impl CargoMessage {
    /// Returns the files of this message's artifact, unless it was up to date.
    pub fn rebuilt_files(&self) -> &[PathBuf] {
        if self.fresh == Some(false) { &self.filenames } else { &[] }
    }
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

#[derive(Deserialize)]
struct Message {
    level: String,
    message: String,
    rendered: Option<String>,
    spans: Vec<Span>,
}

#[derive(Deserialize)]
struct Span {
    file_name: String,
    line_start: u64,
    is_primary: bool,
    /// The macro call that generated this code, if a macro did.
    expansion: Option<Box<Expansion>>,
}

#[derive(Deserialize)]
struct Expansion {
    span: Span,
}

impl Span {
    /// Returns the location of this span in the code that the programmer wrote. For code that a macro
    /// generated, that is the outermost macro call.
    fn source_span(&self) -> &Span {
        self.expansion.as_ref().map_or(self, |expansion| expansion.span.source_span())
    }
}

/// Returns the warnings, as the compiler prints them.
pub(super) fn collect_warnings(lines: &[CargoMessage]) -> Vec<String> {
    let warning = |line: &CargoMessage| {
        let message = line.message.as_ref().filter(|message| message.level == "warning")?;
        Some(truncate_message(message.rendered.as_ref().unwrap_or(&message.message)))
    };
    lines.iter().filter_map(warning).collect()
}

/// Returns the path of the executable `name`, if cargo has built it.
pub(super) fn find_executable(lines: &[CargoMessage], name: &str) -> Option<PathBuf> {
    let is_built = |line: &&CargoMessage| line.reason == "compiler-artifact" && target_name(line) == name;
    lines.iter().find(is_built)?.executable.clone()
}

/// Truncates a compiler message that may be very long.
fn truncate_message(text: &str) -> String {
    let end = text.floor_char_boundary(ERROR_BYTES_MAX);
    if end < text.len() { format!("{}…", &text[..end]) } else { text.to_owned() }
}

/// Returns the error that is reported when the compiler was stopped for exceeding its limits.
pub(super) fn limit_exceeded_error() -> CompileErrors {
    let message = "the compiler exceeded its time or memory limit: look for macros, constants or types that \
         expand forever";
    let error = CompileError { at: String::new(), message: message.to_owned(), rendered: message.to_owned() };
    CompileErrors { crate_name: String::new(), errors: vec![error] }
}

fn target_name(line: &CargoMessage) -> &str {
    line.target.as_ref().map_or("", |target| target.name.as_str())
}

pub(super) fn collect_errors(lines: &[CargoMessage]) -> CompileErrors {
    let mut found = CompileErrors::default();
    for line in lines {
        let Some(message) = &line.message else { continue };
        if line.reason != "compiler-message" || message.level != "error" {
            continue;
        }
        let at = message.spans.iter().find(|span| span.is_primary).map(Span::source_span);
        // The closing "aborting due to 2 previous errors" has no source location and adds no information.
        if at.is_none() && message.message.starts_with("aborting due to") {
            continue;
        }
        found.crate_name = target_name(line).to_string();
        if found.errors.len() == ERRORS_MAX {
            break;
        }
        found.errors.push(CompileError {
            at: at.map(|span| format!("{}:{}", span.file_name, span.line_start)).unwrap_or_default(),
            message: truncate_message(&message.message),
            rendered: truncate_message(message.rendered.as_deref().unwrap_or_default()),
        });
    }
    found
}
