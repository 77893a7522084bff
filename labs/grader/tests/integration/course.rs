//! Tests of the course folder that `make init-course` writes.

#![allow(clippy::disallowed_methods)]

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;
use std::process::Command;

use course::manifest::Course;
use course::syntax::Crates;
use grader::publishing;
use grader::submission::prepare::Preparer;
use stamper::Level;

#[test]
fn init_course_writes_the_files_for_every_platform() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap();
    let temp_dir = tempfile::tempdir().unwrap();
    let out = temp_dir.path().join("course");
    publishing::init(&root, "2aa", Level::Guided, &out, false).unwrap();
    for tree in ["students", "grader"] {
        assert_nothing_is_solved(&out.join(tree));
    }
    assert!(!out.join("students/labs/grader").exists() && out.join("grader/labs/grader/src").is_dir());
    for workspace in ["students", "students/labs/programs", "grader"] {
        // Cargo must neither change the lock file nor warn. See `OPTIONAL` in labs/stamper/src/lock.rs.
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["tree", "--locked", "--quiet", "--workspace"]).current_dir(out.join(workspace));
        let tree = cargo.output().unwrap();
        assert!(tree.status.success(), "{workspace}: {}", String::from_utf8_lossy(&tree.stderr));
        let packages = String::from_utf8_lossy(&tree.stdout);
        assert!(!packages.contains("jsonschema"), "{workspace}: {packages}");
        assert_eq!(packages.contains("tonic"), workspace.ends_with("programs"), "{workspace}: {packages}");
    }
    for file in course::tree::names(&root.join("labs/grader/platforms"), &[]).unwrap() {
        // The students' jobs would use the minutes of the staff's job.
        let is_student_ci = file.extension().is_some_and(|end| end == "yml");
        assert_eq!(out.join(&file).is_file(), !is_student_ci, "{}", file.display());
    }
    assert_eq!(fs::read_to_string(out.join("students/labs/graded-part")).unwrap(), "2aa\n");

    // Gradescope expects these two scripts at the top of the archive, and executes them.
    let mut archive = zip::ZipArchive::new(File::open(out.join("gradescope.zip")).unwrap()).unwrap();
    for script in ["setup.sh", "run_autograder", "grade.sh", "warm.sh"] {
        let mut entry = archive.by_name(script).unwrap();
        assert_eq!(entry.unix_mode().unwrap() & 0o111, 0o111, "{script} cannot be started");
        let mut text = String::new();
        entry.read_to_string(&mut text).unwrap();
        assert!(!text.contains("{{part}}"), "{text}");
        let syntax_check =
            Command::new("sh").arg("-n").arg(out.join("grader").join(script)).status().unwrap();
        assert!(syntax_check.success(), "{script} is no shell script");
    }
    // Gradescope has a key of its own, which no public tree has.
    let key = std::io::read_to_string(archive.by_name("gradescope.key").unwrap()).unwrap();
    assert!(key.len() > 32 && key != fs::read_to_string(out.join("course.key")).unwrap());
    assert!(fs::read_to_string(out.join("grader/run_autograder")).unwrap().contains("source/gradescope.key"));
    assert!(!out.join("grader/gradescope.key").exists() && archive.by_name("course.key").is_err());
    assert!(
        publishing::init(&root, "2aa", Level::Guided, &out, false).is_err(),
        "a course that has begun is not begun again"
    );
    assert!(
        publishing::init(&out.join("students"), "2aa", Level::Guided, &temp_dir.path().join("other"), false)
            .is_err(),
        "solutions are needed"
    );
}

#[test]
fn open_level_grader_accepts_the_additional_student_owned_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap();
    for (level, is_student_file) in [(Level::Guided, false), (Level::Open, true)] {
        let temp_dir = tempfile::tempdir().unwrap();
        publishing::init(&root, "2aa", level, temp_dir.path(), false).unwrap();
        let grader = temp_dir.path().join("grader");
        let preparer = Preparer::new(&grader).unwrap();
        assert_eq!(preparer.rules.is_students(Path::new("raft/src/role.rs")), is_student_file, "{level:?}");
        let prepared = preparer.prepare(&temp_dir.path().join("students"), &["raft", "cluster"]).unwrap();
        assert_eq!(prepared.assembly.notes, [], "{level:?}");
    }
}

/// Asserts that every function that students write has a `todo!` or a placeholder body.
fn assert_nothing_is_solved(tree: &Path) {
    let (course, crates) = (Course::load(tree).unwrap(), Crates::find(tree).unwrap());
    for part in &course.parts {
        for hole in &part.holes {
            let body = crates.body(&hole.path).unwrap();
            assert!(body.contains("todo!") || body.contains(": yours"), "{} is solved:\n{body}", hole.path);
        }
    }
}
