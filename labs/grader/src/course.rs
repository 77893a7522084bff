//! The course folder, which `make init-course` creates and `make publish` updates.
//!
//! ```text
//!   students/         the student tree, with the built book and the files for GitHub and GitLab
//!   grader/           the tree that grades on a server: the course without its solutions, and this program
//!   gradescope.zip    the same tree for Gradescope
//!   course.key        the instructor's secret for `--key`
//! ```
//!
//! The files for each platform come from `labs/grader/platforms`.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use labs::config::CourseConfig;
use labs::manifest::Course;
use labs::report::text::say;
use labs::stamp::tree::{self, Content, Files};
use labs::stamp::{Level, MARK, Open};
use labs::submission::handout::{self, Mark};

use crate::book;
use crate::key::Key;
use crate::prepare::{self, OPEN_LEVEL_FILE};
use crate::publish::Repository;

const PLATFORMS: &str = "labs/grader/platforms";

/// Creates the instructor's course folder `out` from the course at `root`. The autograders in it are set to
/// grade `part`. `level` is the difficulty level, which determines how much code students are given.
///
/// # Errors
/// The tree has no solutions, the part does not exist, or the folder is not empty.
pub fn init(root: &Path, part: &str, level: Level, out: &Path) -> Result<()> {
    create(root, part, level, out, |_, _| {})
}

/// Does what [`init`] does, and adds the built book to the student tree. This compiles the book's builder.
///
/// # Errors
/// Those of [`init`].
pub fn init_with_book(root: &Path, part: &str, level: Level, out: &Path) -> Result<()> {
    create(root, part, level, out, book::add_book_to)
}

/// `finish` receives `root` and the student tree before it is written.
fn create(root: &Path, part: &str, level: Level, out: &Path, finish: fn(&Path, &mut Files)) -> Result<()> {
    let (mut students, grader) = student_and_grader_trees(root, part, level)?;
    finish(root, &mut students);
    tree::write(&students, &out.join("students"), false)?;
    tree::write(&grader, &out.join("grader"), false)?;
    pack_for_gradescope(out)?;
    Key::make(&out.join("course.key"))?;
    let guide = root.join("docs/src/grading.md");
    say(format!("{} is ready. {} describes the next steps.", out.display(), guide.display()));
    Ok(())
}

/// Publishes the current state of the course at `root` to `out`, which is the instructor's course folder or
/// one student tree. If `part` is given, the autograders grade that part from now on.
///
/// # Errors
/// `out` is neither a course folder nor a student tree, one of its repositories has uncommitted changes, or
/// git fails.
pub fn publish(root: &Path, part: Option<&str>, out: &Path) -> Result<()> {
    update(root, part, out, |_, _| {})
}

/// Does what [`publish`] does, and updates the built book in the student tree. This compiles the book's
/// builder.
///
/// # Errors
/// Those of [`publish`].
pub fn publish_with_book(root: &Path, part: Option<&str>, out: &Path) -> Result<()> {
    update(root, part, out, book::add_book_to)
}

/// `finish` receives `root` and the student tree before it is committed.
fn update(root: &Path, part: Option<&str>, out: &Path, finish: fn(&Path, &mut Files)) -> Result<()> {
    ensure!(
        prepare::has_solutions(root),
        "{} is not the course's own tree: use the instructor's copy, which has the solutions",
        root.display()
    );
    let (students, grader) = (out.join("students"), out.join("grader"));
    let is_course_folder = students.is_dir();
    let mark = std::fs::read(if is_course_folder { &students } else { out }.join(MARK)).ok();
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
    if !is_course_folder {
        let (repository, mut files) =
            (Repository::open(out)?, regenerate_student_tree(root, level, &mark, out)?);
        finish(root, &mut files);
        return repository.publish(&files);
    }
    let part = part.map_or_else(|| graded_part(&grader), |part| Ok(part.to_owned()))?;
    let mut files = student_and_grader_trees(root, &part, level)?;
    let repositories = (Repository::open(&students)?, Repository::open(&grader)?);
    finish(root, &mut files.0);
    // Publish the grader's tree first, because a grader accepts older student trees but not newer ones.
    repositories.1.publish(&files.1)?;
    pack_for_gradescope(out)?;
    repositories.0.publish(&files.0)?;
    say("Students get the new release with `make update`. On Gradescope, upload gradescope.zip again.");
    if mark.format == 0 {
        say("The trees that you handed out have no `make update` yet. To get it, each student runs this \
             once, with the address of the course's repository as URL:\n  git fetch URL && git show \
             FETCH_HEAD:labs/update | sh -s URL");
    }
    Ok(())
}

/// Generates an up-to-date version of the student tree in `folder`, and returns its files. It uses the
/// current course at `root`, with the options that `make lab` originally used: the difficulty level, the
/// parts whose solutions are included, and whether those solutions are obfuscated.
fn regenerate_student_tree(root: &Path, level: Level, mark: &Mark, folder: &Path) -> Result<Files> {
    let stamper = level.stamper(root)?;
    // A `labs/stamped.toml` without a format version does not record whether solved parts are obfuscated.
    let has_seals = || anyhow::Ok(!labs::stamp::seal::parts(folder, stamper.course())?.is_empty());
    let is_sealed = mark.sealed || mark.format == 0 && has_seals()?;
    // A part that was added later must not count as solved.
    let old = Course::load(folder)?;
    let solved = old.parts.iter().map(|part| part.id.clone()).filter(|id| !mark.open.contains(id)).collect();
    let stamper = if is_sealed { stamper.sealed() } else { stamper };
    handout::add_to(stamper.files(&Open::AllBut(solved))?.0)
}

/// Returns the files of two copies of the course: the one that students receive, and the one that grades
/// submissions on a server.
fn student_and_grader_trees(root: &Path, part: &str, level: Level) -> Result<(Files, Files)> {
    ensure!(
        root.join(PLATFORMS).is_dir(),
        "{} is not the course's own tree: use the instructor's copy, which has labs/grader/platforms",
        root.display()
    );
    let (stamper, all) = (level.stamper(root)?, Open::AllBut(Vec::new()));
    CourseConfig::load(root, stamper.course())?.target(stamper.course(), part)?;
    let mut students = handout::add_to(stamper.files(&all)?.0)?;
    let staff_only = ["labs/grader/examples/", "labs/grader/platforms/", "labs/grader/tests/"];
    let mut grader = stamper.with("labs/grader/", &staff_only).files(&all)?.0;
    if level == Level::Guided {
        // The reverse would publish the helpers that the open level leaves out.
        let open_level = prepare::unsolved(root, Level::Open)?;
        grader.insert(OPEN_LEVEL_FILE.into(), Content::new(handout::pack(&open_level)?));
    }
    for (folder, files) in [("students", &mut students), ("grader", &mut grader)] {
        tree::overlay(&root.join(PLATFORMS).join(folder), part, files)?;
        files.values_mut().for_each(|content| content.executable |= content.bytes.starts_with(b"#!/"));
    }
    Ok((students, grader))
}

/// Returns the part that the autograders in the instructor's course folder are currently set to grade.
fn graded_part(grader: &Path) -> Result<String> {
    let script = std::fs::read_to_string(grader.join("run_autograder")).unwrap_or_default();
    let part = script.lines().find_map(|line| line.strip_prefix("PART="));
    Ok(part.context("cannot determine which part to grade: name it, as in PART=2aa")?.to_owned())
}

fn pack_for_gradescope(out: &Path) -> Result<()> {
    let (archive, files) = (out.join("gradescope.zip"), tree::files(&out.join("grader"), &[])?);
    std::fs::write(&archive, handout::zip(&files)?)
        .with_context(|| format!("cannot write {}", archive.display()))
}
