//! Parses the file names in the bulk downloads of Canvas, Moodle, Blackboard and Brightspace, and classifies
//! other names.

use std::ffi::OsStr;

use serde::{Deserialize, Serialize};

use crate::sources::table::simplified;
use crate::sources::time::Time;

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
    /// A name that a person chose, a clone from GitHub Classroom or Classroom 50, or a download from
    /// Brightspace. None of them has an id that a roster could list.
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

/// A platform that encodes the submitter in file names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Site {
    Canvas,
    Moodle,
    Blackboard,
    Brightspace,
}

impl Site {
    pub fn platform(self) -> Platform {
        match self {
            Site::Canvas => Platform::Canvas,
            Site::Moodle => Platform::Moodle,
            Site::Blackboard => Platform::Blackboard,
            Site::Brightspace => Platform::Plain,
        }
    }
}

/// The information that a platform encodes in the name of a downloaded file or folder.
#[derive(Debug, PartialEq, Eq)]
pub struct ParsedName {
    pub site: Site,
    /// The name of the student or team. For Blackboard, the assignment's title followed by the username.
    pub submitter: String,
    /// The platform's number for the student or team; empty for Blackboard.
    pub id: String,
    /// The team or student id that Brightspace puts before the name.
    pub label: String,
    /// A number that orders a student's uploads: Canvas's attachment id, or a number derived from the time.
    /// It is 0 if the order is unknown.
    pub upload_order: u64,
    pub time: Option<Time>,
    /// Whether Canvas has marked the submission as late.
    pub is_late: bool,
    /// The name under which the student uploaded the file. Empty for folders and Blackboard receipts.
    pub original_name: String,
}

impl ParsedName {
    fn new(site: Site, student_name: &str, id: &str, file: &str) -> ParsedName {
        let (student_name, id, label, file) = (student_name.into(), id.into(), String::new(), file.into());
        ParsedName {
            site,
            submitter: student_name,
            id,
            label,
            upload_order: 0,
            time: None,
            is_late: false,
            original_name: file,
        }
    }
}

/// Extracts the student and other details from the name of a downloaded file or folder. Returns `None` unless
/// `name` has the format of a [`Site`].
pub fn parse(name: &str) -> Option<ParsedName> {
    parse_moodle(name)
        .or_else(|| parse_brightspace(name))
        .or_else(|| parse_blackboard(name))
        .or_else(|| parse_canvas(name))
}

/// Parses `Full Name_123_assignsubmission_file[_[name]]`. A group has its own name and id there. The default
/// group has no id.
fn parse_moodle(name: &str) -> Option<ParsedName> {
    let (head, tail) = name.split_once("_assignsubmission_")?;
    let (student_name, id) =
        head.rsplit_once('_').filter(|(_, id)| parse_number(id).is_some()).unwrap_or((head, ""));
    let file = match tail.split_once('_').unwrap_or((tail, "")) {
        ("file", file) => file,
        _ => "onlinetext.html",
    };
    Some(ParsedName::new(Site::Moodle, student_name, id, file))
}

/// Parses `123-456 - [Team - ]Full Name - Oct 5, 2026 1159 PM[ - name]`.
fn parse_brightspace(name: &str) -> Option<ParsedName> {
    let (id, rest) = name.split_once(" - ")?;
    id.split_once('-').and_then(|(user, assignment)| parse_number(user).and(parse_number(assignment)))?;
    // Some versions leave out the space before a hyphen.
    let parts: Vec<&str> = rest.split("- ").collect();
    let has_year =
        |part: &str| part.split(|c: char| !c.is_ascii_digit()).any(|n| n.len() == 4 && n.starts_with("20"));
    let index = (1..parts.len()).find(|index| Time::parse(parts[*index]).is_ok());
    let index = index.or_else(|| (1..parts.len()).find(|index| has_year(parts[*index])))?;
    let time = Time::parse(parts[index]).ok();
    Some(ParsedName {
        label: parts[..index - 1].join("- ").trim().to_owned(),
        upload_order: time.map_or(0, |time| time.seconds().unsigned_abs()),
        time,
        ..ParsedName::new(Site::Brightspace, parts[index - 1].trim(), id, &parts[index + 1..].join("- "))
    })
}

/// Parses `Assignment_username_attempt_YYYY-MM-DD-hh-mm-ss[_name]`.
fn parse_blackboard(name: &str) -> Option<ParsedName> {
    name.match_indices("_attempt_").find_map(|(index, mark)| {
        let (time, rest) = name[index + mark.len()..].split_at_checked(19)?;
        let position = parse_number(&time.replace('-', "")).filter(|_| time.matches('-').count() == 5)?;
        let file = if rest == ".txt" { "" } else { rest.strip_prefix('_').unwrap_or(rest) };
        let time = Time::parse(&time.replace('-', " ")).ok();
        Some(ParsedName {
            upload_order: position,
            time,
            ..ParsedName::new(Site::Blackboard, &name[..index], "", file)
        })
    })
}

/// Parses `lastfirst_[LATE_]userid_attachmentid_name`, and `lastfirst_userid_text.html` for text entries.
/// With anonymous grading, names start with `[LATE_]anon_id`. A team has its own name and the id of one
/// member.
fn parse_canvas(name: &str) -> Option<ParsedName> {
    let parts: Vec<&str> = name.split('_').collect();
    let anonymous = match parts[..] {
        ["anon", id, ..] if id.len() == 5 => Some(1),
        ["LATE", "anon", _, ..] => Some(2),
        _ => None,
    };
    let index = anonymous.or_else(|| (1..parts.len()).find(|index| parse_number(parts[*index]).is_some()))?;
    let (position, file) = match &parts[index + 1..] {
        [entry @ ("text.html" | "link.html")] => (0, (*entry).to_owned()),
        [attachment, file @ ..] if !file.is_empty() => (parse_number(attachment)?, file.join("_")),
        _ => return None,
    };
    if anonymous.is_some() {
        let id = format!("anon_{}", parts[index]);
        return Some(ParsedName {
            upload_order: position,
            is_late: index == 2,
            ..ParsedName::new(Site::Canvas, "", &id, &file)
        });
    }
    let is_late = index > 1 && parts[index - 1].eq_ignore_ascii_case("late");
    let student_name = parts[..index - usize::from(is_late)].join("_");
    // A person who writes `lab_2_1001_alice.zip` means the assignment, not a student called `lab`.
    if ["hw", "lab", "part", "project", "assignment", "tinykv"].contains(&&*student_name.to_lowercase()) {
        return None;
    }
    Some(ParsedName {
        upload_order: position,
        is_late,
        ..ParsedName::new(Site::Canvas, &student_name, parts[index], &file)
    })
}

/// Returns whether the lowercase `word`, without its digits, is usual in the name of an assignment.
pub fn is_assignment_word(word: &str) -> bool {
    ["hw", "lab", "part", "project", "assignment", "handin", "submission", "tinykv", "raft", "kv"]
        .contains(&word.trim_end_matches(|c: char| c.is_ascii_digit()))
}

/// Returns whether `word` is Moodle's word for an anonymous student in a common language.
pub fn is_participant_word(word: &str) -> bool {
    let stems = [
        "participant",
        "teilnehme",
        "partecipant",
        "deelnemer",
        "deltag",
        "deltak",
        "uczestnik",
        "uchastnik",
        "osallistuja",
    ];
    let word = simplified(word);
    stems.iter().any(|stem| {
        word.strip_prefix(stem)
            .is_some_and(|end| end.len() < 5 && !end.contains(|c: char| c.is_ascii_digit()))
    })
}

/// Returns the number in a cell such as `Participant 123` or `Teilnehmer/in123` of Moodle's grading
/// worksheet.
pub fn participant_number(cell: &str) -> Option<&str> {
    let word = cell.trim_end_matches(|c: char| c.is_ascii_digit());
    // A student id such as `s123` starts with a few ASCII letters.
    let is_word = is_participant_word(word) || !word.is_ascii() || word.ends_with(' ');
    let is_plain = word.starts_with(char::is_alphabetic)
        && !word.contains(|c: char| c.is_ascii_digit() || ",;\t".contains(c));
    Some(&cell[word.len()..]).filter(|digits| is_word && is_plain && parse_number(digits).is_some())
}

/// Parses a decimal number without a sign or leading zeros.
fn parse_number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with(['0', '+']))
}

fn has_extension(name: &str, extensions: &[&str]) -> bool {
    let is_listed = |end: &str| extensions.iter().any(|extension| extension.eq_ignore_ascii_case(end));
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

/// Returns whether `name` is that of a Rust source file.
pub fn is_rust(name: &str) -> bool {
    has_extension(name, &["rs"])
}

/// Returns whether `name` has the extension of an archive.
pub fn is_archive(name: &str) -> bool {
    has_extension(name, &ARCHIVES) && !is_rust(name)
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
pub fn split_copy_number(stem: &str) -> (&str, u64) {
    let split = stem.strip_suffix(')').and_then(|rest| rest.rsplit_once('('));
    let split =
        split.and_then(|(base, copy)| Some((base.trim_end(), parse_number(copy).filter(|n| *n < 100)?)));
    split.unwrap_or((stem, 0))
}

/// Removes the number that Canvas adds to a second upload: `log-1.rs` becomes `log.rs`.
pub fn without_upload_number(file: &str) -> String {
    let (name, extension) = file.rsplit_once('.').unwrap_or((file, ""));
    let split = name.rsplit_once('-').filter(|(_, n)| parse_number(n).is_some());
    split.map_or(file.to_owned(), |(name, _)| format!("{name}.{extension}"))
}

/// Converts a file name to a string. A name that is not valid UTF-8 is converted lossily and prefixed with a
/// hash of its bytes, so that two such names do not become equal.
pub fn name_to_string(name: &OsStr) -> String {
    let lossy = || format!("{}~{}", short_hash(name.as_encoded_bytes()), name.to_string_lossy());
    name.to_str().map_or_else(lossy, str::to_owned)
}

/// Replaces the middle of an overlong name with a hash.
pub fn shorten(name: &str) -> String {
    if name.len() <= NAME_BYTES_MAX {
        return name.to_owned();
    }
    let head = (0..=150).rev().find_map(|end| name.get(..end)).unwrap_or_default();
    let tail = (name.len() - 70..name.len()).find_map(|start| name.get(start..)).unwrap_or_default();
    format!("{head}~{}~{tail}", short_hash(name.as_bytes()))
}

/// Returns a short hash of `bytes`, which is added to a name to make it unique.
pub fn short_hash(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_hex()[..8].to_owned()
}
