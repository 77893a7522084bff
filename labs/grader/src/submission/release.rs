//! Finds out which release and level of the course a submission comes from.
//!
//! The grader needs the files that a student originally received, to see what the student changed. A student tree
//! includes them, as `labs/handout.zip`.

use course::handout::{self, Mark};
use course::manifest::Course;
use course::tree::Files;
use course::tree::MARK;
use labs::submission::Rules;
use labs::submission::sources::Sources;
use labs::submission::unused::distinct_lines;

/// The threshold for detecting that a submission uses the difficulty level "open", at which students design
/// their own modules. A submitted crate counts as open if at least this many of the course's modules are
/// missing from it.
const OPEN_LEVEL_MISSING_MODULES: usize = 3;

/// The course release, difficulty level and files that a student received, as far as the grader can determine
/// them.
pub struct Origin {
    /// The release that the student's tree comes from, if the submission names it.
    pub release: Option<String>,
    /// Whether the student takes the course at the difficulty level `open`. At that level, students get only
    /// the interfaces, and design the rest themselves.
    pub is_open_level: bool,
    /// Whether the student's tree comes from a later course release, whose format this grader cannot read.
    pub is_too_new: bool,
    /// The files that the student received, if the submission includes `labs/handout.zip`.
    pub handout: Option<Files>,
}

impl Origin {
    /// Reads the origin from the `submitted` files `labs/stamped.toml` and `labs/handout.zip`. Without the former,
    /// the level is guessed by a comparison with the `current` course.
    pub fn of(submitted: &Sources, current: &Rules) -> Origin {
        let mark = submitted.get(MARK).and_then(Mark::parse);
        let release = mark.as_ref().and_then(|mark| mark.release.as_ref());
        Origin {
            // The name comes from the student and ends up in messages.
            release: release.map(|name| name.chars().filter(|c| c.is_ascii_graphic()).take(40).collect()),
            is_open_level: mark
                .as_ref()
                .map_or_else(|| seems_open_level(submitted, current), Mark::is_open_level),
            is_too_new: mark.is_some_and(|mark| mark.format > handout::FORMAT),
            handout: submitted.get(handout::FILE).and_then(|bytes| handout::unpack(bytes).ok()),
        }
    }
}

/// Returns whether a submission seems to be of the open level, at which students design their own modules: one of
/// its crate roots lacks private modules that the `current` course declares.
fn seems_open_level(submitted: &Sources, current: &Rules) -> bool {
    current.folders().map(|folder| folder.join("lib.rs")).any(|file| {
        let (Some(submitted_file), Some(course_file)) = (submitted.get(&file), current.files().get(&file))
        else {
            return false;
        };
        let submitted_file = String::from_utf8_lossy(submitted_file);
        let modules = distinct_lines(&course_file.bytes).into_iter().filter(|line| line.starts_with(b"mod "));
        modules.filter(|line| !submitted_file.contains(&*String::from_utf8_lossy(line))).count()
            >= OPEN_LEVEL_MISSING_MODULES
    })
}

/// Returns the parts whose readable solutions are in a tree with this `mark`. A sealed part earns no points
/// anyway.
pub(crate) fn solved_parts<'a>(mark: &[u8], course: &'a Course) -> Vec<&'a str> {
    let Some(Mark { open, sealed: false, .. }) = Mark::parse(mark) else { return Vec::new() };
    // A missing or empty mark parses too, but says nothing.
    if !String::from_utf8_lossy(mark).lines().any(|line| line.starts_with("open")) {
        return Vec::new();
    }
    // The tree's release may not have had the parts after its last open one.
    let last_open =
        course.parts.iter().rposition(|part| open.contains(&part.id)).unwrap_or(course.parts.len());
    course.parts[..last_open].iter().filter(|part| !open.contains(&part.id)).map(|part| &*part.id).collect()
}
