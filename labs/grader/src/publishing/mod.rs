//! Creates the course folder (`make init-course`), and updates it (`make publish`).
//!
//! ```text
//!   students/         the student tree, with the built book
//!   grader/           the tree that grades on a server: the course without its solutions, and this program
//!   gradescope.zip    the same tree for Gradescope, with the hidden tests and gradescope.key
//!   gradescope.key    the secret from which Gradescope's seeds are derived
//!   course.key        the instructor's secret for `--key`
//! ```
//!
//! The files for each platform come from `labs/grader/platforms`.
//!
//! | file | what it does |
//! |---|---|
//! | `publish` | commits and pushes a release, after searching the repository for solutions |
//! | `preflight` | checks that a release can be graded |
//! | `book` | builds the students' book |
//! | [`builtin`] | unpacks the course that an installed grader contains |

mod book;
pub mod builtin;
mod preflight;
mod publish;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::config::CourseConfig;
use course::handout::{self, Mark};
use course::manifest::Course;
use course::tree::{self, Content, Files, MARK};
use labs::report::text::say;
use stamper::{Checked, Level, Open, Secrets};

use crate::submission::key::Key;
use crate::submission::prepare::{self, OPEN_LEVEL_FILE};
use publish::Repository;

const PLATFORMS: &str = "labs/grader/platforms";
const GRADESCOPE_KEY: &str = "gradescope.key";
/// A release does not add this file to a student tree that lacks it, because students may have written their own.
const EDITOR_SETTINGS: &str = ".vscode/settings.json";
/// The jobs that test each push of a student. They use the minutes that the staff's job needs, so a student tree gets
/// them only on request.
const STUDENT_CI: [&str; 2] = [".github/workflows/grade.yml", ".gitlab-ci.yml"];

/// The changes to a published course that the instructor asks for.
#[derive(Clone, Copy)]
pub struct Changes<'a> {
    /// The part that the autograders grade from now on.
    pub part: Option<&'a str>,
    /// Whether to add the jobs that test each push of a student.
    pub adds_student_ci: bool,
}

/// The trees that are about to be handed out.
struct Release {
    students: Files,
    /// The tree that grades on a server, unless the release is only a student tree.
    grader: Option<Files>,
    secrets: Secrets,
}

impl Release {
    /// Returns the files of each tree, with its folder if the release is written to `out`. The grader comes first,
    /// because it accepts older student trees but not newer ones.
    fn trees(&self, out: &Path) -> Vec<(PathBuf, &Files)> {
        match &self.grader {
            Some(grader) => vec![(out.join("grader"), grader), (out.join("students"), &self.students)],
            None => vec![(out.to_owned(), &self.students)],
        }
    }
}

/// Creates the instructor's course folder `out` from the course at `root`. The autograders in it are set to
/// grade `part`. `level` is the difficulty level, which determines how much code students are given. `with_book` adds
/// the built book to the student tree, which compiles the book's builder.
///
/// # Errors
/// The tree has no solutions, the part or a test does not exist, a file for students holds a solution, or the
/// folder is not empty.
pub fn init(root: &Path, part: &str, level: Level, out: &Path, with_book: bool) -> Result<()> {
    let mut release = student_and_grader_trees(root, part, level, out)?;
    STUDENT_CI.iter().for_each(|file| _ = release.students.remove(Path::new(file)));
    if with_book {
        book::add_book_to(root, &mut release.students);
    }
    for (folder, files) in release.trees(out).into_iter().rev() {
        tree::write(files, &folder, false)?;
    }
    pack_for_gradescope(root, out)?;
    Key::make(&out.join("course.key"))?;
    let guide = root.join("docs/src/grading.md");
    say(format!("{} is ready. {} describes the next steps.", out.display(), guide.display()));
    Ok(())
}

/// Makes the checks of [`publish`], and changes nothing. Also searches the commits that are already pushed.
///
/// # Errors
/// [`publish`] would refuse the release, or students already have a solution.
pub fn check_release(root: &Path, changes: Changes<'_>, out: &Path) -> Result<()> {
    let mut release = prepare_release(root, changes, out)?;
    for folder in Vec::from_iter(release.trees(out).into_iter().map(|(folder, _)| folder)) {
        Repository::at(&folder).check_pushed_commits(&mut release.secrets)?;
    }
    preflight::check(root, &release.students)?;
    say("The release can be published. Nothing was changed.");
    Ok(())
}

/// Publishes the current state of the course at `root` to `out`, which is the instructor's course folder or
/// one student tree. `with_book` also updates
/// the built book in the student tree.
///
/// # Errors
/// `out` is neither a course folder nor a student tree, one of its repositories has uncommitted changes, students
/// would get a solution, or the course cannot be graded. Nothing is changed in these cases. Or git fails.
pub fn publish(root: &Path, changes: Changes<'_>, out: &Path, with_book: bool) -> Result<()> {
    let mut release = prepare_release(root, changes, out)?;
    if release.trees(out).iter().any(|(folder, files)| Repository::at(folder).would_send(files)) {
        preflight::check(root, &release.students)?;
    }
    if with_book {
        book::add_book_to(root, &mut release.students);
    }
    // After a conflict in either repository, nothing is pushed.
    for (folder, files) in release.trees(out) {
        Repository::open(&folder)?.commit(files)?;
    }
    for (folder, _) in release.trees(out) {
        Repository::at(&folder).push()?;
        if folder == out.join("grader") {
            pack_for_gradescope(root, out)?;
        }
    }
    if release.grader.is_some() {
        say("Students get the new release with `make update`. On Gradescope, upload gradescope.zip again.");
    }
    Ok(())
}

/// Generates the next release for `out`, checks that it can be committed there without a secret, and lists the
/// files that students will gain and lose.
fn prepare_release(root: &Path, changes: Changes<'_>, out: &Path) -> Result<Release> {
    ensure!(
        prepare::has_solutions(root),
        "{} is not the course's own tree: use the instructor's copy, which has the solutions",
        root.display()
    );
    let (students, grader) = (out.join("students"), out.join("grader"));
    let is_course_folder = students.is_dir();
    let tree = if is_course_folder { &students } else { out };
    let mark = std::fs::read(tree.join(MARK)).ok();
    let mark = mark.and_then(|bytes| Mark::parse(&bytes)).with_context(|| {
        format!(
            "{} was written neither by `make init-course` nor by `make lab`: give a folder that one of them \
             created",
            out.display()
        )
    })?;
    ensure!(
        mark.format <= handout::FORMAT,
        "{} comes from a newer release of the course than the one being published: update your copy of the \
         course first",
        out.display()
    );
    let level = if mark.is_open_level() { Level::Open } else { Level::Guided };
    let mut release = if is_course_folder {
        let part = changes.part.map_or_else(|| graded_part(&grader), |part| Ok(part.to_owned()))?;
        student_and_grader_trees(root, &part, level, out)?
    } else {
        regenerate_student_tree(root, level, &mark, out)?
    };
    let optional = STUDENT_CI.into_iter().filter(|_| !changes.adds_student_ci).chain([EDITOR_SETTINGS]);
    for file in optional.filter(|file| !tree.join(file).exists()) {
        release.students.remove(Path::new(file));
    }
    for folder in Vec::from_iter(release.trees(out).into_iter().map(|(folder, _)| folder)) {
        Repository::at(&folder).check_before_release(&mut release.secrets)?;
    }
    Repository::at(tree).list_changes(&release.students)?;
    Ok(release)
}

/// Generates an up-to-date version of the student tree in `folder`. It uses the
/// current course at `root`, with the options that `make lab` originally used: the difficulty level, the
/// parts whose solutions are included, and whether those solutions are obfuscated.
fn regenerate_student_tree(root: &Path, level: Level, mark: &Mark, folder: &Path) -> Result<Release> {
    let stamper = level.stamper(root)?.for_students()?.keeping(folder)?;
    // A `labs/stamped.toml` without a format version does not record whether solved parts are obfuscated.
    let has_seals = || anyhow::Ok(!course::seal::parts(folder, stamper.course())?.is_empty());
    let is_sealed = mark.sealed || mark.format == 0 && has_seals()?;
    // A part that was added later must not count as solved. A tree may lack the solved parts before its first one.
    let (old, parts) = (Course::load(folder)?, &stamper.course().parts);
    let earlier =
        parts.iter().take_while(|part| old.part(&part.id).is_err() && !mark.open.contains(&part.id));
    let solved =
        earlier.chain(&old.parts).map(|part| part.id.clone()).filter(|id| !mark.open.contains(id)).collect();
    let stamper = if is_sealed { stamper.sealed() } else { stamper };
    let Checked { files, secrets, .. } = stamper.checked_files(&Open::AllBut(solved))?;
    Ok(Release { students: handout::add_to(files)?, grader: None, secrets })
}

/// Generates two copies of the course: the one that students receive, and the one that grades
/// submissions on a server. `out` is their course folder.
fn student_and_grader_trees(root: &Path, part: &str, level: Level, out: &Path) -> Result<Release> {
    ensure!(
        root.join(PLATFORMS).is_dir(),
        "{} is not the course's own tree: use the instructor's copy, which has labs/grader/platforms",
        root.display()
    );
    let stamper = level.stamper(root)?.for_students()?.keeping(&out.join("students"))?;
    let no_open_parts = Open::AllBut(Vec::new());
    CourseConfig::load(root, stamper.course())?.target(stamper.course(), part)?;
    // This comes before the handout is added, so that an error names only the course's own files.
    let Checked { files, mut secrets, .. } = stamper.checked_files(&no_open_parts)?;
    let mut students = handout::add_to(files)?;
    let staff_only = ["labs/grader/examples/", "labs/grader/job/", "labs/grader/platforms/"];
    let stamper = stamper.with(&["labs/grader/", "labs/stamper/"], &staff_only);
    let mut grader = stamper.files(&no_open_parts)?.0;
    for (folder, files) in [("students", &mut students), ("grader", &mut grader)] {
        stamper.overlay(&Path::new(PLATFORMS).join(folder), part, files)?;
        files.values_mut().for_each(|content| content.executable |= content.bytes.starts_with(b"#!/"));
    }
    if level == Level::Guided {
        // The reverse would publish the helpers that the open level leaves out.
        let open_level = Level::Open.stamper(root)?.without_exchanges().in_one_place("grader");
        let mut open_level = open_level.files(&no_open_parts)?.0;
        // That tree may have files that git does not track.
        open_level.retain(|file, _| grader.contains_key(file));
        grader.insert(OPEN_LEVEL_FILE.into(), Content::new(handout::pack(&open_level)?));
    }
    secrets.check(Path::new(""), &grader)?;
    secrets.check(Path::new(""), &students)?;
    Ok(Release { students, grader: Some(grader), secrets })
}

/// Returns the part that the autograders in the instructor's course folder are currently set to grade.
fn graded_part(grader: &Path) -> Result<String> {
    let script = std::fs::read_to_string(grader.join("run_autograder")).unwrap_or_default();
    let part = script.lines().find_map(|line| line.strip_prefix("PART="));
    Ok(part.context("cannot determine which part to grade: name it, as in PART=2aa")?.to_owned())
}

/// Packs the grader's tree in `out`, with the hidden tests of the course at `root`, and a key that only Gradescope uses.
fn pack_for_gradescope(root: &Path, out: &Path) -> Result<()> {
    let (archive, mut files) = (out.join("gradescope.zip"), tree::files(&out.join("grader"), &[])?);
    if !crate::files::exists(&out.join(GRADESCOPE_KEY))? {
        Key::make(&out.join(GRADESCOPE_KEY))?;
    }
    files.insert(GRADESCOPE_KEY.into(), Content::new(course::read_text(out.join(GRADESCOPE_KEY))?));
    files.extend(prepare::added_test_files(root)?);
    // Only its owner can read a temporary file.
    let write = || {
        let mut file = tempfile::NamedTempFile::new_in(out)?;
        file.write_all(&handout::zip(&files)?)?;
        anyhow::Ok(file.persist(&archive).map(drop)?)
    };
    write().with_context(|| format!("cannot write {}", archive.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_the_owner_can_read_the_archive_for_gradescope() {
        let (root, out) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), tempfile::tempdir().unwrap());
        let archive = out.path().join("gradescope.zip");
        std::fs::create_dir(out.path().join("grader")).unwrap();
        // An earlier release has written the archive for all to read.
        std::fs::write(&archive, "").unwrap();
        std::fs::set_permissions(&archive, std::fs::Permissions::from_mode(0o644)).unwrap();
        pack_for_gradescope(&root, out.path()).unwrap();
        assert_eq!(archive.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
