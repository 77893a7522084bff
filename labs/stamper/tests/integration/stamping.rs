//! Tests the generator of starter code (the *stamper*) on tiny example courses, and checks which input it
//! rejects.
//!
//! The example `golden/in` has two parts. Starter code is generated for students who begin at part 1 and at
//! part 2, and is compared with `golden/out-1` and `golden/out-2`. `golden/open-in`, `golden/open-1` and
//! `golden/open-2` do the same for the "open" difficulty level, at which students get only the interfaces.
//!
//! After an intended change, `UPDATE_GOLDEN=1 cargo test -p stamper --test integration stamping::` rewrites the expected
//! output. Review the diff before you commit it.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use course::config::EXTENSION_TESTS;
use course::tasks::Tasks;
use course::test_names;
use course::{handout, tree};
use stamper::{Level, Open, Stamper};
use tempfile::TempDir;

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

fn from(part: &str) -> Open {
    Open::From(part.into())
}

/// Generates starter code in a new temporary folder.
fn stamp(stamper: &Stamper, open: &Open) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder for the test");
    stamper.stamp(open, folder.path(), false).expect("the course is valid");
    folder
}

#[test]
fn stamped_trees_match_the_golden_files() {
    let guided = Stamper::new(&golden("in")).unwrap();
    let open = Stamper::new(&golden("open-in")).unwrap().open_level().unwrap();
    for (stamper, part, expected) in
        [(&guided, "1", "out-1"), (&guided, "2", "out-2"), (&open, "1", "open-1"), (&open, "2", "open-2")]
    {
        let folder = stamp(stamper, &from(part));
        let mut stamped = tree::files(folder.path(), &[]).unwrap();
        let packed = handout::unpack(&stamped.remove(Path::new(handout::FILE)).unwrap().bytes).unwrap();
        assert!(packed.contains_key(Path::new("mini/src/lib.rs")));
        assert!(packed.iter().all(|(file, content)| stamped[file] == *content));
        let expected = golden(expected);
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            tree::write(&stamped, &expected, true).unwrap();
        }
        for (file, content) in tree::files(&expected, &[]).unwrap() {
            let actual = stamped.get(&file).map(|c| String::from_utf8_lossy(&c.bytes).into_owned());
            assert_eq!(
                actual.as_deref(),
                Some(&*String::from_utf8_lossy(&content.bytes)),
                "{}",
                file.display()
            );
        }
        assert_eq!(stamped.len(), tree::files(&expected, &[]).unwrap().len());
    }
}

#[test]
fn files_outside_the_course_folders_are_not_handed_out() {
    let course = tempfile::tempdir().unwrap();
    let stamped =
        || tree::names(stamp(&Stamper::new(course.path()).unwrap(), &from("1")).path(), &[]).unwrap();
    let mut files = tree::files(&golden("in"), &[]).unwrap();
    tree::write(&files, course.path(), false).unwrap();
    let before = stamped();
    for stray in ["course.key", "alice.zip", "hand-ins/bob/mini/src/shelf.rs", "grades/grades.csv"] {
        files.insert(stray.into(), tree::Content::new("secret"));
    }
    tree::write(&files, course.path(), true).unwrap();
    assert_eq!(stamped(), before);
}

#[test]
fn macos_metadata_files_do_not_change_a_student_tree() {
    let course = tempfile::tempdir().unwrap();
    let stamped = || Stamper::new(course.path()).unwrap().files(&from("1")).unwrap();
    let mut files = tree::files(&golden("in"), &[]).unwrap();
    tree::write(&files, course.path(), false).unwrap();
    let before = stamped();
    for file in files.clone().keys() {
        for name in [".DS_Store".to_owned(), format!("._{}", file.file_name().unwrap().display())] {
            files.insert(file.with_file_name(name), tree::Content::new(b"\0\x05\x16\x07\xff"));
        }
    }
    tree::write(&files, course.path(), true).unwrap();
    assert_eq!(stamped(), before);
}

#[test]
fn student_trees_are_formatted_and_list_the_rules() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let (sealed, open) =
        (Stamper::new(&root).unwrap().sealed(), Stamper::new(&root).unwrap().open_level().unwrap());
    let mut changed = BTreeSet::new();
    // In the later trees, files have solved and unsolved functions side by side.
    for (stamper, part) in [(&sealed, "2ab"), (&open, "1"), (&open, "2c-store")] {
        let (files, _) = stamper.files(&from(part)).unwrap();
        assert!(String::from_utf8_lossy(&files[Path::new("docs/src/rules.md")].bytes).contains("### R1: "));
        let sources = files.into_iter().filter(|(file, _)| file.extension() == Some("rs".as_ref()));
        changed.extend(sources.map(|(file, content)| (file, content.bytes)));
    }
    changed.retain(|(file, bytes)| std::fs::read(root.join(file)).ok().as_ref() != Some(bytes));
    for (file, bytes) in changed {
        let mut rustfmt = Command::new("rustfmt");
        rustfmt.args(["--edition=2024", "--check"]).current_dir(&root);
        let mut rustfmt = rustfmt.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        rustfmt.stdin.take().unwrap().write_all(&bytes).unwrap();
        let output = rustfmt.wait_with_output().unwrap();
        let diff = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && diff.is_empty(), "{}: {diff}", file.display());
    }
}

#[test]
fn a_student_tree_can_start_at_a_group_of_parts() {
    let stamper = Stamper::new(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap();
    let first = |name: &str| stamper.open_parts(&from(name)).map(|parts| parts[0].id.clone());
    assert_eq!(first("2c").unwrap(), "2c-raft");
    assert_eq!(first("2ab").unwrap(), "2ab");
    assert!(first("6").unwrap_err().to_string().contains("the parts are 1, 2aa"));
}

#[test]
fn stamped_trees_build_without_warnings() {
    let guided = Stamper::new(&golden("in")).unwrap();
    let open = Stamper::new(&golden("open-in")).unwrap().open_level().unwrap();
    for (stamper, part) in [(&guided, "1"), (&open, "1"), (&open, "2")] {
        let folder = stamp(stamper, &from(part));
        let output = Command::new(env!("CARGO"))
            .args(["build", "--offline"])
            .env("CARGO_TARGET_DIR", folder.path().join("target"))
            .current_dir(folder.path())
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{stderr}");
        assert!(!stderr.contains("warning"), "{stderr}");
    }
}

#[test]
fn a_tree_with_everything_solved_is_the_reference() {
    let stamper = Stamper::new(&golden("in")).unwrap();
    let folder = stamp(&stamper, &Open::AllBut(vec!["1".into(), "2".into()]));
    let read = |root: &Path| std::fs::read_to_string(root.join("mini/src/shelf.rs")).unwrap();
    assert_eq!(read(folder.path()), read(&golden("in")));
}

#[test]
fn stamping_into_a_non_empty_folder_is_rejected() {
    let stamper = Stamper::new(&golden("in")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("thesis.txt"), "mine").unwrap();
    let error = stamper.stamp(&from("1"), folder.path(), false).unwrap_err();
    assert!(error.to_string().contains("is not empty"), "{error}");
    assert!(folder.path().join("thesis.txt").exists());
}

/// Tries to generate starter code from a crate with this `source` and a course part with this `manifest`.
/// Returns the error message of that attempt, and panics if the attempt succeeds.
fn stamping_error(source: &str, manifest: &str) -> String {
    let [folder, out] = [(); 2].map(|()| tempfile::tempdir().expect("a folder for the test"));
    let files = [
        ("Cargo.toml", "[workspace]\nmembers = [\"mini\"]\n\n[workspace.lints.rust]\n"),
        ("mini/Cargo.toml", "[package]\nname = \"mini\"\n"),
        ("mini/src/lib.rs", source),
        ("labs/parts/1.toml", &format!("id='1'\ntitle='t'\nhandout='h.md'\npoints=1\norder=1\n{manifest}")),
    ];
    let files = files.map(|(file, text)| (file.into(), tree::Content::new(text)));
    tree::write(&files.into(), folder.path(), false).expect("the folder is writable");
    let stamped =
        Stamper::new(folder.path()).and_then(|stamper| stamper.stamp(&from("1"), out.path(), false));
    format!("{:#}", stamped.expect_err("it is refused"))
}

fn hole(path: &str) -> String {
    format!("[[hole]]\npath = '{path}'\n")
}

#[test]
fn invalid_holes_are_rejected_with_a_reason() {
    let assert_rejected = |source: &str, path: &str, reason: &str| {
        let error = stamping_error(source, &hole(path));
        assert!(error.contains(reason), "{error}");
    };
    assert_rejected("const fn a() -> u8 { 1 }", "mini::a", "the function is a `const fn`");
    assert_rejected(
        "fn a() -> impl Iterator<Item = u8> { [1].into_iter() }",
        "mini::a",
        "the function returns `impl Trait`",
    );
    assert_rejected(
        "fn a() -> Option<impl Copy> { Some(1) }",
        "mini::a",
        "the function returns `impl Trait`",
    );
    assert_rejected("trait A { fn a(); }", "mini::A::a", "the function has no body");
    assert_rejected("struct A;", "mini::A", "the item is not a function");
    assert_rejected("fn b() {}", "mini::a", "has no such item");
    assert_rejected("fn b() {}", "other::a", "no crate of the workspace is called `other`");
    assert_rejected("mod b;", "mini::b::a", "module `b` has no file");
    let ambiguous = "struct A; impl Clone for A { fn f() {} } impl Copy for A { fn f() {} }";
    assert_rejected(ambiguous, "mini::A::f", "2 items of this name");
    assert_rejected("fn b() {}", "mini", "not an item path");
}

#[test]
fn a_duplicate_hole_and_an_invalid_stub_are_rejected() {
    let error = stamping_error("fn a() {}", &format!("{}{}", hole("mini::a"), hole("mini::a")));
    assert!(error.contains("`mini::a` is listed twice"), "{error}");
    let error = stamping_error("fn a() {}", &format!("{}stub = 'Ok(('\n", hole("mini::a")));
    assert!(error.contains("is not valid Rust"), "{error}");
}

#[test]
fn stamping_rejects_a_doc_link_to_a_dropped_helper() {
    let source = "/// See [`gone`].\nfn a() {}\n/// Gives it away.\nfn gone() {}\n";
    let error = stamping_error(source, &format!("{}[[drop]]\npath = 'mini::gone'\n", hole("mini::a")));
    assert!(error.contains("mini/src/lib.rs:1: a doc comment links to `gone`"), "{error}");
}

/// Tests that cargo does not need to update the `Cargo.lock` of the generated starter code. If it did, the
/// starter code could not be built in a read-only folder.
///
/// A likely cause of a failure is a package that students do not receive, and that enables optional
/// dependencies of other packages. Without that package, those dependencies are unused, so cargo wants to
/// remove them from the lock file.
#[test]
fn the_lock_file_of_a_student_tree_is_as_cargo_would_write_it() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let folder = stamp(&Stamper::new(&root).unwrap(), &Open::AllBut(Vec::new()));
    let cargo = Command::new(env!("CARGO"))
        .args(["update", "--workspace", "--locked", "--offline"])
        .current_dir(folder.path())
        .output()
        .unwrap();
    assert!(cargo.status.success(), "{}", String::from_utf8_lossy(&cargo.stderr));
}

#[test]
fn each_task_of_the_open_level_ends_with_a_test_that_runs_there() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let stamper = Level::Open.stamper(&root).unwrap();
    for from in ["1", "2ab"] {
        let (files, _) = stamper.files(&Open::From(from.into())).unwrap();
        for id in stamper.course().parts.iter().map(|part| &part.id).filter(|id| *id != "5") {
            let part = toml::from_slice(&files[Path::new(&format!("labs/parts/{id}.toml"))].bytes).unwrap();
            let (tasks, mut tests) = (Tasks::of(&part).unwrap(), test_names::of_part(&root, &part).unwrap());
            assert!(
                !tasks.holes(&part).is_empty() && tasks.numbered().next().is_some(),
                "{id} in the tree from {from}"
            );
            tests.retain(|test| !EXTENSION_TESTS.contains(&format!("{id}::{test}").as_str()));
            for (number, task) in tasks.numbered() {
                assert!(tests.iter().any(|test| tasks.of_test(test) == Some(number)), "{}", task.title);
            }
        }
    }
}
