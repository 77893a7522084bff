//! Parses the file names in the bulk downloads of Canvas, Moodle and Blackboard, and classifies other names.

use std::ffi::OsStr;

use serde::{Deserialize, Serialize};

/// Maximum length of a submission's name, in bytes. It leaves room for the suffixes of result files.
const NAME_BYTES_MAX: usize = 243;
/// File name extensions of written reports, such as `pdf`.
const REPORTS: [&str; 6] = ["pdf", "doc", "docx", "odt", "rtf", "pages"];
/// File name extensions of documents, other than written reports, that cannot contain a student's code.
const OTHER_DOCUMENTS: [&str; 20] = [
    "txt", "md", "html", "htm", "csv", "tsv", "xls", "xlsx", "ods", "ppt", "pptx", "png", "jpg", "jpeg",
    "gif", "mp4", "yml", "yaml", "json", "key",
];
/// The file name extensions of archives, which are removed from a file name to find the student's name.
const ARCHIVES: [&str; 12] =
    ["zip", "tar", "gz", "tgz", "xz", "txz", "bz2", "tbz2", "zst", "rar", "7z", "rs"];

/// The platform that a submission was downloaded from, which determines the format of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Platform {
    /// The submission's file or folder name follows no platform's format. Either a person chose the name, or
    /// the folder is a clone from GitHub Classroom.
    Plain,
    /// A bulk download from Canvas.
    Canvas,
    /// A bulk download from Moodle.
    Moodle,
    /// A bulk download from Blackboard.
    Blackboard,
    /// An export from Gradescope.
    Gradescope,
}

/// The information that Canvas, Moodle or Blackboard encodes in the name of a downloaded submission file,
/// such as who submitted it.
#[derive(Debug, PartialEq, Eq)]
pub struct Parsed {
    pub platform: Platform,
    /// The student's name. For Blackboard, the assignment's title followed by the username.
    pub who: String,
    /// The platform's number for the student; empty for Blackboard.
    pub id: String,
    /// A number that orders a student's uploads by time: Canvas's attachment id, or the digits of
    /// Blackboard's timestamp. It is 0 for Moodle.
    pub position: u64,
    /// The name under which the student uploaded the file. Empty for Moodle folders and Blackboard receipts.
    pub file: String,
}

/// Extracts the student and other details from the file name of a downloaded submission. Returns `None`
/// unless `name` has the format that Moodle, Blackboard or Canvas uses.
pub fn parse(name: &str) -> Option<Parsed> {
    moodle(name).or_else(|| blackboard(name)).or_else(|| canvas(name))
}

/// Parses `Full Name_123_assignsubmission_file[_[name]]`.
fn moodle(name: &str) -> Option<Parsed> {
    let (head, tail) = name.split_once("_assignsubmission_")?;
    let (who, id) = head.rsplit_once('_').filter(|(_, id)| number(id).is_some())?;
    let file = match tail.split_once('_').unwrap_or((tail, "")) {
        ("file", file) => file,
        _ => "onlinetext.html",
    };
    Some(Parsed {
        platform: Platform::Moodle,
        who: who.into(),
        id: id.into(),
        position: 0,
        file: file.into(),
    })
}

/// Parses `Assignment_username_attempt_YYYY-MM-DD-hh-mm-ss[_name]`.
fn blackboard(name: &str) -> Option<Parsed> {
    name.match_indices("_attempt_").find_map(|(at, mark)| {
        let (time, rest) = name[at + mark.len()..].split_at_checked(19)?;
        let position = number(&time.replace('-', "")).filter(|_| time.matches('-').count() == 5)?;
        let file = if rest == ".txt" { "" } else { rest.strip_prefix('_').unwrap_or(rest) };
        let (who, id) = (name[..at].into(), String::new());
        Some(Parsed { platform: Platform::Blackboard, who, id, position, file: file.into() })
    })
}

/// Parses `lastfirst_[LATE_]userid_attachmentid_name`, and `lastfirst_userid_text.html` for text entries.
fn canvas(name: &str) -> Option<Parsed> {
    let parts: Vec<&str> = name.split('_').collect();
    let at = (1..parts.len()).find(|at| number(parts[*at]).is_some())?;
    let (position, file) = match &parts[at + 1..] {
        [entry @ ("text.html" | "link.html")] => (0, (*entry).to_owned()),
        [attachment, file @ ..] if !file.is_empty() => (number(attachment)?, file.join("_")),
        _ => return None,
    };
    let is_late = at > 1 && parts[at - 1].eq_ignore_ascii_case("late");
    let who = parts[..at - usize::from(is_late)].join("_");
    // A person who writes `lab_2_1001_alice.zip` means the assignment, not a student called `lab`.
    if ["hw", "lab", "part", "project", "assignment", "tinykv"].contains(&&*who.to_lowercase()) {
        return None;
    }
    Some(Parsed { platform: Platform::Canvas, who, id: parts[at].into(), position, file })
}

/// Parses a decimal number without a sign or leading zeros.
fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with(['0', '+']))
}

fn has_extension(name: &str, extensions: &[&str]) -> bool {
    let is_listed = |end: &str| extensions.iter().any(|known| known.eq_ignore_ascii_case(end));
    name.rsplit_once('.').is_some_and(|(_, end)| is_listed(end))
}

/// Returns whether the file name `name` has the extension of a written report, such as `pdf`.
pub fn is_report(name: &str) -> bool {
    has_extension(name, &REPORTS)
}

/// Returns whether the file name `name` has the extension of a document, which cannot contain a student's
/// code.
pub fn is_document(name: &str) -> bool {
    is_report(name) || has_extension(name, &OTHER_DOCUMENTS)
}

/// Returns whether `name` looks like a single file from a course tree: Rust source, a TOML or lock file, or
/// the Makefile.
pub fn is_source(name: &str) -> bool {
    has_extension(name, &["rs", "toml", "lock"]) || name == "Makefile"
}

/// Returns whether `name` is that of a hidden or system file or folder, such as `.git`, `__MACOSX` or
/// `Thumbs.db`.
pub fn is_hidden(name: &str) -> bool {
    name.starts_with('.')
        || name.starts_with("~$")
        || matches!(name, "__MACOSX" | "Thumbs.db" | "desktop.ini")
}

/// Removes the extensions of archives and reports: `alice.tar.gz` becomes `alice`.
pub fn stem(mut name: &str) -> &str {
    while has_extension(name, &ARCHIVES) || is_report(name) {
        name = name.rsplit_once('.').map_or("", |(stem, _)| stem);
    }
    name
}

/// Splits off the number that a browser adds to a second download: `bob (1)` becomes `("bob", 1)`.
pub fn split_copy(stem: &str) -> (&str, u64) {
    let split = stem.strip_suffix(')').and_then(|rest| rest.rsplit_once('('));
    let split = split.and_then(|(base, copy)| Some((base.trim_end(), number(copy).filter(|n| *n < 100)?)));
    split.unwrap_or((stem, 0))
}

/// Removes the number that Canvas adds to a second upload: `log-1.rs` becomes `log.rs`.
pub fn without_upload_number(file: &str) -> String {
    let split = file.strip_suffix(".rs").and_then(|stem| stem.rsplit_once('-'));
    split.filter(|(_, n)| number(n).is_some()).map_or(file.to_owned(), |(stem, _)| format!("{stem}.rs"))
}

/// Converts a file name to a string. A name that is not valid UTF-8 is converted lossily and prefixed with a
/// hash of its bytes, so that two such names do not become equal.
pub fn text(name: &OsStr) -> String {
    let lossy = || format!("{}~{}", tag(name.as_encoded_bytes()), name.to_string_lossy());
    name.to_str().map_or_else(lossy, str::to_owned)
}

/// Replaces the middle of an overlong name with a hash.
pub fn shorten(name: &str) -> String {
    if name.len() <= NAME_BYTES_MAX {
        return name.to_owned();
    }
    let head = (0..=150).rev().find_map(|end| name.get(..end)).unwrap_or_default();
    let tail = (name.len() - 70..name.len()).find_map(|start| name.get(start..)).unwrap_or_default();
    format!("{head}~{}~{tail}", tag(name.as_bytes()))
}

/// Returns a short hash of `bytes`, which is added to a name to make it unique.
pub fn tag(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_hex()[..8].to_owned()
}
