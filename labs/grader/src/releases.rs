//! Earlier releases of the course, and which of them a submission comes from.
//!
//! The grader needs the files that a student originally received, to see what the student changed. A
//! student's copy of the course normally includes them, as `labs/handout.zip`. Two early releases did not
//! include that archive. Their original files are stored in `labs/grader/releases` instead, and the script
//! `freeze` in that folder writes them.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use anyhow::Result;
use labs::manifest::Course;
use labs::stamp::tree::Files;
use labs::submission::Rules;
use labs::submission::handout::{self, Mark};
use labs::submission::sources::Sources;

/// The commit of the course's first release. The current tests do not compile against its code, so
/// submissions based on it are graded with that release's Raft tests.
pub const FIRST: &str = "03cb27d";
/// The commit of the last release whose student trees contain no packed copy of their original files
/// (`labs/handout.zip`). Such trees are graded with the current tests.
pub const LAST_WITHOUT_HANDOUT: &str = "50af263";

/// The threshold for detecting that a submission uses the difficulty level "open", at which students design
/// their own modules. A submitted crate counts as open if at least this many of the course's modules are
/// missing from it.
const OPEN_LEVEL_MISSING_MODULES: usize = 3;

/// The unsolved source files of earlier course releases, which are embedded in the grader.
pub struct Releases {
    /// The submission rules for the course's first release ([`FIRST`]). They include the files that students
    /// received in that release: the Raft crate without solutions, and its tests.
    pub first: Rules,
    /// The skeleton crates, without solutions, that students received in the course release
    /// [`LAST_WITHOUT_HANDOUT`]. It is the last release whose student trees did not include a copy of their
    /// original files.
    last_without_handout: Files,
}

/// The course release, difficulty level and files that a student received, as far as the grader can determine
/// them.
pub struct Origin {
    /// The release that the student's tree comes from, or `None` if the submission matches several.
    pub release: Option<String>,
    /// Whether the student takes the course at the difficulty level `open`. At that level, students get only
    /// the interfaces, and design the rest themselves.
    pub is_open_level: bool,
    /// Whether the student's tree comes from a later course release, whose format this grader cannot read.
    pub is_too_new: bool,
    /// The files that the student received at the start. `None` means that they are assumed to be those of
    /// the current course release.
    pub base: Option<Files>,
    /// Whether the grader knows exactly which files the student originally received (the field `base`). It
    /// does if the submission includes them in `labs/handout.zip`. Otherwise it uses the files of the closest
    /// known release.
    pub is_exact: bool,
}

impl Releases {
    /// Unpacks the source files of the two earlier course releases that are embedded in the grader's
    /// executable.
    ///
    /// # Errors
    /// An archive is damaged.
    pub fn load() -> Result<Releases> {
        Ok(Releases {
            first: Rules::new(handout::unpack(include_bytes!("../releases/03cb27d.zip"))?)?,
            last_without_handout: handout::unpack(include_bytes!("../releases/50af263.zip"))?,
        })
    }

    /// Determines which course release a submission is based on.
    ///
    /// The release is normally recorded in the submitted file `labs/stamped.toml`. If that file is missing,
    /// compares the submitted source code with the code of each known release. `current` supplies the current
    /// release's code for that comparison.
    pub fn identify(&self, submitted: &Sources, current: &Rules) -> Origin {
        let mark = Mark::of(submitted);
        let is_closer_to = |files: &Files| compare_resemblance(submitted, files, current.files()).is_gt();
        let release = match &mark {
            Some(Mark { release: Some(release), .. }) => Some(release.as_str()),
            Some(Mark { level: Some(_), .. }) => Some(LAST_WITHOUT_HANDOUT),
            _ if compare_resemblance(submitted, self.first.files(), &self.last_without_handout).is_gt() => {
                Some(FIRST)
            }
            _ => is_closer_to(&self.last_without_handout).then_some(LAST_WITHOUT_HANDOUT),
        };
        let submitted_handout = submitted.get(handout::FILE).and_then(|bytes| handout::unpack(bytes).ok());
        let stored = match release {
            Some(FIRST) => Some(self.first.files().clone()),
            Some(LAST_WITHOUT_HANDOUT) => Some(self.last_without_handout.clone()),
            _ => None,
        };
        Origin {
            // The name comes from the student and ends up in messages.
            release: release.map(|name| name.chars().filter(|c| c.is_ascii_graphic()).take(40).collect()),
            is_open_level: mark
                .as_ref()
                .map_or_else(|| self.seems_open_level(submitted, current), Mark::is_open_level),
            is_too_new: mark.is_some_and(|mark| mark.format > handout::FORMAT),
            is_exact: submitted_handout.is_some(),
            base: submitted_handout.or(stored),
        }
    }

    /// Returns whether a submission seems to be of the open level, at which students design their own
    /// modules: one of its crate roots lacks modules that the default (guided) level always declares.
    fn seems_open_level(&self, submitted: &Sources, current: &Rules) -> bool {
        current.folders().map(|folder| folder.join("lib.rs")).any(|file| {
            let (Some(submitted_file), Some(guided)) =
                (submitted.get(&file), self.last_without_handout.get(&file))
            else {
                return false;
            };
            let submitted_file = String::from_utf8_lossy(submitted_file);
            let modules = distinct_lines(&guided.bytes).into_iter().filter(|line| line.starts_with(b"mod "));
            modules.filter(|line| !submitted_file.contains(&*String::from_utf8_lossy(line))).count()
                >= OPEN_LEVEL_MISSING_MODULES
        })
    }
}

/// Returns the parts whose readable solutions are in a tree with this `mark`. A sealed part earns no points
/// anyway.
pub(crate) fn solved_parts<'a>(mark: &[u8], course: &'a Course) -> Vec<&'a str> {
    let Some(Mark { open, sealed: false, .. }) = Mark::parse(mark) else { return Vec::new() };
    // The tree's release may not have had the parts after its last open one.
    let last_open =
        course.parts.iter().rposition(|part| open.contains(&part.id)).unwrap_or(course.parts.len());
    course.parts[..last_open].iter().filter(|part| !open.contains(&part.id)).map(|part| &*part.id).collect()
}

/// Determines which of the releases `first` and `second` a submission resembles more, by comparing how many
/// of its lines occur only in each.
fn compare_resemblance(submitted: &Sources, first: &Files, second: &Files) -> Ordering {
    let mut counts = (0, 0);
    for (file, bytes) in submitted.iter().filter(|(file, _)| file.extension().is_some_and(|end| end == "rs"))
    {
        let (Some(first), Some(second)) = (first.get(file), second.get(file)) else { continue };
        let (submitted_lines, first, second) =
            (distinct_lines(bytes), distinct_lines(&first.bytes), distinct_lines(&second.bytes));
        counts.0 += first.difference(&second).filter(|line| submitted_lines.contains(*line)).count();
        counts.1 += second.difference(&first).filter(|line| submitted_lines.contains(*line)).count();
    }
    counts.0.cmp(&counts.1)
}

/// Returns the distinct lines of a text without their indentation. Very short lines such as `}` are left out,
/// because they occur in every text.
pub(crate) fn distinct_lines(text: &[u8]) -> BTreeSet<&[u8]> {
    text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| line.len() > 7).collect()
}
