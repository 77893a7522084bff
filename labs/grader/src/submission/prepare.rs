//! Turns a submission into the source tree to compile, using the rules for the difficulty level and the
//! course release that the student received.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context, Result, bail, ensure};
use course::handout;
use course::manifest::{Course, Part};
use course::tree::{self, Content, Files, MARK};
use labs::submission::sources::Sources;
use labs::submission::{Assembly, Base, Effect, Note, Rules, given_files_of};
use stamper::{Level, Open};

use crate::submission::intake;
use crate::submission::release::{self, Origin};

/// The path of an archive with the unsolved student tree of the open level, at which students design the
/// internals themselves. A grader that has no reference solution cannot generate that tree, and reads this
/// file instead.
pub(crate) const OPEN_LEVEL_FILE: &str = "labs/grader/open-level.zip";

/// The message that tells students how to update their copy of the course to the current release.
pub(crate) const HOW_TO_UPDATE: &str = "Run `make update`. If your tree has no such target, run `git fetch URL && git show \
    FETCH_HEAD:labs/update | sh -s URL` with the address of the course's repository.";

/// The start of the rejection of a submission whose code the grader could not find or unpack.
pub(crate) const UNREADABLE: &str = "The submission cannot be read";

/// Returns the note about a submission whose tree came with the solution of `part`.
pub(crate) fn solved_tree_message(part: &str) -> String {
    format!(
        "This tree was handed out with {part} solved. Those points count only if your instructor accepts them."
    )
}

/// A submission after the submission rules were applied: the source tree to compile, or the reasons for
/// rejection.
#[derive(Default)]
pub struct Prepared {
    /// The tree to build, with notes on what the submission rules rejected, replaced or ignored.
    pub assembly: Assembly,
    /// A second source tree, which the grader builds if `assembly` does not compile. It leaves out the code
    /// that the student seems to have added to the course's provided files.
    ///
    /// The grader sets it only if it does not know which course release the student started from. The "added"
    /// code may then really be provided code of an older release, which no longer compiles.
    pub fallback: Option<Assembly>,
    /// The release that the submission comes from, if it is known.
    pub release: Option<String>,
    /// Whether the course's provided code has changed since the student received a copy of it, or the submission does
    /// not show what the student received.
    pub may_be_outdated: bool,
    /// The submitted source files that students are meant to edit, including those that the graded part does
    /// not compile.
    pub written: Files,
    /// The parts whose readable solutions came with the submitted tree.
    pub(crate) solved_parts: Vec<String>,
}

/// Turns submissions into source trees to compile. It holds the submission rules of each supported difficulty
/// level.
pub struct Preparer {
    root: PathBuf,
    /// The submission rules for the difficulty level (guided or open) that this course uses.
    pub rules: Rules,
    open_level: OnceLock<Rules>,
}

/// Returns whether the tree at `root` is the course's own, with its solutions.
pub(crate) fn has_solutions(root: &Path) -> bool {
    root.join("labs/stamp.toml").is_file()
}

/// Returns the skeleton that students receive at the difficulty `level`, without any solutions. The Cargo
/// packages get the same version suffix at every difficulty level, so that they share build results.
///
/// Generating the skeleton takes seconds, so it is cached until the course or this program changes.
///
/// # Errors
/// The skeleton cannot be generated from the course at `root`.
pub fn unsolved(root: &Path, level: Level) -> Result<Files> {
    let mut key = blake3::Hasher::new();
    key.update(format!("{:?}", std::env::current_exe()?.metadata()?.modified()?).as_bytes());
    for (file, content) in tree::of_course(root, &[])? {
        key.update(format!("{} {}", file.display(), content.bytes.len()).as_bytes()).update(&content.bytes);
    }
    let (key, folder) = (key.finalize(), root.join("target/grader"));
    let cache = folder.join(format!("unsolved-{level:?}"));
    let cached = std::fs::read(&cache).unwrap_or_default();
    if let Some(files) = cached.strip_prefix(key.as_bytes()).and_then(|packed| handout::unpack(packed).ok()) {
        return Ok(files);
    }
    let (files, _) = level.stamper(root)?.in_one_place("grader").files(&Open::AllBut(Vec::new()))?;
    let packed = [key.as_bytes(), &handout::zip(&files)?[..]].concat();
    // The cache only saves time, so a failure to write it is not an error.
    let _ = std::fs::create_dir_all(&folder).and_then(|()| std::fs::write(&cache, packed));
    Ok(files)
}

/// Returns the files of the added tests that the tree at `root` has, including the hidden ones.
pub(crate) fn added_test_files(root: &Path) -> Result<Files> {
    let tests = course::config::added_tests(root)?.into_iter().filter(|test| test.is_in(root));
    tests.map(|test| Ok((test.file(), Content::new(course::read_text(root.join(test.file()))?)))).collect()
}

impl Preparer {
    /// Loads the submission rules of the course at `root`. That folder is either the course's own tree, which
    /// has the solutions, or a student tree that nobody has edited.
    ///
    /// # Errors
    /// `root` is neither the course's own tree nor an untouched student tree.
    pub fn new(root: &Path) -> Result<Preparer> {
        let mut files =
            if has_solutions(root) { unsolved(root, Level::Guided)? } else { tree::of_course(root, &[])? };
        files.extend(added_test_files(root)?);
        Ok(Preparer { root: root.to_owned(), rules: Rules::new(files)?, open_level: OnceLock::new() })
    }

    /// Reads the submission at `path`, and turns it into the source tree to compile. The submission rules are
    /// applied to the crates that the test suites `suites` compile. A submission that is damaged or ambiguous
    /// is rejected.
    ///
    /// # Errors
    /// The operating system cannot read the submission, or it needs a newer grader.
    pub fn prepare(&self, path: &Path, suites: &[&str]) -> Result<Prepared> {
        let (submitted, notes) = match intake::open(path, &self.rules) {
            Ok(opened_submission) => opened_submission,
            Err(error) if intake::is_system_error(&error) => return Err(error),
            Err(error) => {
                let notes = vec![Note::general(Effect::Rejected, format!("{UNREADABLE}: {error:#}."))];
                return Ok(Prepared {
                    assembly: Assembly { notes, ..Assembly::default() },
                    ..Prepared::default()
                });
            }
        };
        let origin = Origin::of(&submitted, &self.rules);
        let release = origin.release.as_deref().unwrap_or("unknown");
        ensure!(
            !origin.is_too_new,
            "the submission's {MARK} (course release {release}) has a newer format than this grader reads: \
             update the course's tree"
        );
        let mut prepared = self.assemble(&submitted, &origin, suites)?;
        for assembly in [&mut prepared.assembly].into_iter().chain(&mut prepared.fallback) {
            assembly.notes.extend(notes.iter().cloned());
        }
        let was_given = origin.handout.as_ref().map(given_files_of).unwrap_or_default();
        let written =
            submitted.iter().filter(|(file, _)| self.rules.is_students(file) && !was_given.contains(*file));
        let written = written.map(|(file, bytes)| (file.to_owned(), Content::new(bytes))).collect();
        let solved = release::solved_parts(submitted.get(MARK).unwrap_or_default(), self.rules.course());
        let solved_parts = solved.into_iter().map(str::to_owned).collect();
        Ok(Prepared { release: origin.release, written, solved_parts, ..prepared })
    }

    /// Does what [`Preparer::prepare`] does for the suites of `parts`, and adds a note for each of them that was handed out
    /// solved.
    ///
    /// # Errors
    /// Those of [`Preparer::prepare`].
    pub fn prepare_parts(&self, path: &Path, parts: &[&Part]) -> Result<Prepared> {
        let mut prepared = self.prepare(path, &Part::suites(parts))?;
        for part in parts.iter().filter(|part| prepared.solved_parts.contains(&part.id)) {
            for assembly in [&mut prepared.assembly].into_iter().chain(&mut prepared.fallback) {
                assembly.notes.push(Note::general(Effect::Assumed, solved_tree_message(&part.id)));
            }
        }
        Ok(prepared)
    }

    fn assemble(&self, submitted: &Sources, origin: &Origin, suites: &[&str]) -> Result<Prepared> {
        let rules = if origin.is_open_level { self.open_level()? } else { &self.rules };
        let base = Base {
            files: origin.handout.as_ref().unwrap_or(rules.files()),
            is_exact: origin.handout.is_some(),
        };
        let of_older_tree = rules.keeping_given_files(submitted, &base, &self.rules);
        let rules = of_older_tree.as_ref().unwrap_or(rules);
        let is_given = |file: &Path| rules.is_source(file) && !rules.is_students(file);
        let mut assembly = rules.assemble(submitted, &base, suites)?;
        let mut fallback = None;
        if !base.is_exact && !origin.is_open_level {
            let mut without_given = submitted.clone();
            without_given.files.retain(|file, _| !is_given(file));
            let may_have_changed_given_files =
                assembly.is_rejected() || assembly.own.keys().any(|file| is_given(file));
            fallback = may_have_changed_given_files
                .then(|| rules.assemble(&without_given, &base, suites))
                .transpose()?;
            fallback = fallback.filter(|fallback| !fallback.is_rejected());
        }
        if let Some(fallback) = &mut fallback {
            let message = "Your versions of the given files could not be used, so the course's versions \
                 replaced them. Given files are those that the course provides complete.";
            fallback.notes.insert(0, Note::general(Effect::Replaced, message));
        }
        if assembly.is_rejected()
            && let Some(fallback) = fallback.take()
        {
            assembly = fallback;
        }
        // A student tree lacks the crates that its parts do not need.
        let mut folders = Vec::from_iter(rules.folders());
        folders.retain(|folder| base.files.contains_key(&folder.join("lib.rs")));
        let is_handed_out =
            |file: &Path| is_given(file) && folders.iter().any(|folder| file.starts_with(folder));
        let mut given_files = rules.files().iter().filter(|(file, _)| is_handed_out(file));
        let may_be_outdated = !base.is_exact
            || given_files
                .any(|(file, content)| base.files.get(file).is_none_or(|old| old.bytes != content.bytes));
        Ok(Prepared { assembly, fallback, may_be_outdated, ..Prepared::default() })
    }

    /// Returns the rules of the difficulty level for which `assembly` was made.
    pub(crate) fn rules_of(&self, assembly: &Assembly) -> Result<&Rules> {
        let mark = assembly.files.get(Path::new(MARK)).and_then(|mark| handout::Mark::parse(&mark.bytes));
        if mark.is_some_and(|mark| mark.is_open_level()) { self.open_level() } else { Ok(&self.rules) }
    }

    /// Returns the rules of the level that a submission probably has.
    pub(crate) fn default_rules(&self) -> Result<&Rules> {
        if has_solutions(&self.root) { self.open_level() } else { Ok(&self.rules) }
    }

    fn open_level(&self) -> Result<&Rules> {
        if self.rules.mark().is_open_level() {
            return Ok(&self.rules);
        }
        if let Some(rules) = self.open_level.get() {
            return Ok(rules);
        }
        let mut files = match self.rules.files().get(Path::new(OPEN_LEVEL_FILE)) {
            _ if has_solutions(&self.root) => unsolved(&self.root, Level::Open)?,
            Some(packed) => handout::unpack(&packed.bytes).context(OPEN_LEVEL_FILE)?,
            None => bail!(
                "the submission uses the open level of the course (students get only the interfaces), but \
                 this copy of the course lacks that level's files: run the grader in the full course \
                 repository, which has the solutions"
            ),
        };
        files.extend(added_test_files(&self.root)?);
        let rules = Rules::new(files)?.with_seals_of(&Course::load(&self.root)?).trimmed_from(&self.rules);
        Ok(self.open_level.get_or_init(|| rules))
    }
}
