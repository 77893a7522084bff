//! Tests the trees of courses that assign only some of the parts.

use std::path::{Path, PathBuf};
use std::process::Command;

use course::config::{self, CourseConfig};
use course::handout::{self, Mark};
use course::links;
use course::manifest::Course;
use course::tree::{self, Content, Files};
use stamper::{Level, Open, Stamper};
use tempfile::TempDir;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn write(files: &Files) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    tree::write(files, folder.path(), false).unwrap();
    folder
}

/// Returns a copy of the course with this `course.toml`.
fn course_with(settings: &str) -> TempDir {
    let mut files = tree::of_course(&root(), &[]).unwrap();
    files.insert(config::FILE.into(), Content::new(settings));
    write(&files)
}

const RAFT_MODULE: &str = "parts = ['2a', '2c-raft', '3a']\ndropped_tests = ['2b::chaos']";

fn files_of(stamper: Stamper, open: &Open) -> Files {
    stamper.for_students().unwrap().checked_files(open).unwrap().files
}

/// Checks that no link of a page is broken, and that cargo accepts both workspaces as they are.
fn check_is_whole(files: &Files) -> TempDir {
    for (page, content) in files.iter().filter(|(file, _)| file.extension() == Some("md".as_ref())) {
        for link in
            links::links(str::from_utf8(&content.bytes).unwrap()).iter().filter(|link| !link.is_external())
        {
            let (target, _) = link.split();
            assert!(
                target.is_empty() || files.contains_key(&links::resolve(page, target)),
                "{page:?}: {target}"
            );
        }
    }
    let tree = write(files);
    for workspace in ["", "labs/programs"] {
        let mut cargo = Command::new(env!("CARGO"));
        cargo
            .args(["update", "--workspace", "--locked", "--offline"])
            .current_dir(tree.path().join(workspace));
        let output = cargo.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    tree
}

fn graded_parts(tree: &Path) -> String {
    let course = Course::load(tree).unwrap();
    let config = CourseConfig::load(tree, &course).unwrap();
    Vec::from_iter(config.graded_parts(&course).map(|part| part.id.as_str())).join(" ")
}

#[test]
fn the_raft_module_has_nothing_of_the_store() {
    let (course, open) = (course_with(RAFT_MODULE), Open::AllBut(Vec::new()));
    let files = files_of(Level::Open.stamper(course.path()).unwrap(), &open);
    let tree = check_is_whole(&files);
    let has = |path: &str| tree.path().join(path).exists();
    for absent in
        ["kv", "tests/cluster", "labs/stamper", "docs/src/2b-store.md", "labs/hunts/stale-read.toml"]
    {
        assert!(!has(absent), "{absent}");
    }
    assert!(has("docs/src/hints/3a-membership.md") && has("labs/hunts/two-commands.json"));
    assert_eq!(graded_parts(tree.path()), "2aa 2ab 2ac 2c-raft 3a");
    assert!(
        Mark::of_tree(tree.path()).open.contains(&"2b".to_owned()),
        "2b must not count as handed out solved"
    );

    let help = Command::new("make").arg("-s").current_dir(&tree).output().unwrap().stdout;
    let (help, welcome) =
        (String::from_utf8(help).unwrap(), course::read_text(tree.path().join("docs/src/welcome.md")));
    assert!(help.contains("project3a") && !help.contains("project2b") && !help.contains("demo"), "{help}");
    assert!(!welcome.unwrap().contains("| 200 |"), "the first page lists 2b");

    // The course can grow without a change to the code that students have begun to edit.
    let (whole, _) = Level::Open.stamper(&root()).unwrap().files(&open).unwrap();
    assert!(
        files
            .iter()
            .filter(|(file, _)| file.starts_with("raft"))
            .all(|(file, content)| whole[file] == *content)
    );
}

#[test]
fn a_last_part_leaves_out_the_later_chapters_and_keeps_the_earlier_ones() {
    let open = Open::From("2aa".into());
    let until = |last| Level::Guided.stamper(&root()).unwrap().until(&open, last);
    let tree = check_is_whole(&files_of(until("2c").unwrap(), &open));
    assert_eq!(graded_parts(tree.path()), "2aa 2ab 2ac 2b 2c-raft 2c-store");
    let has = ["docs/src/1-standalone.md", "kv/server", "docs/src/3a-membership.md", "tests/client"];
    assert_eq!(has.map(|path| tree.path().join(path).exists()), [true, true, false, false]);
    assert!(until("1").err().unwrap().to_string().contains("no part would be left"));
}

#[test]
fn a_published_tree_never_loses_a_part() {
    let (course, open) = (course_with(RAFT_MODULE), Open::AllBut(Vec::new()));
    let stamper = || Level::Guided.stamper(course.path()).unwrap();
    let whole = stamper().files(&open).unwrap().0;
    let next =
        stamper().for_students().unwrap().keeping(write(&whole).path()).unwrap().files(&open).unwrap().0;
    assert_eq!(Vec::from_iter(next.keys()), Vec::from_iter(whole.keys()));
}

/// Returns the labels of the `todo!`s in the store.
fn holes_of(files: &Files) -> Vec<&str> {
    let sources = files.iter().filter(|(file, _)| file.starts_with("kv/src"));
    let lines = sources.flat_map(|(_, content)| str::from_utf8(&content.bytes).unwrap().lines());
    lines.filter_map(|line| line.trim().strip_prefix("todo!(\"")).collect()
}

/// Returns the release that `stamper` generates for a course that has published the tree `published`.
fn next_release(stamper: Stamper, published: &Files) -> Files {
    let tree = write(&handout::add_to(published.clone()).unwrap());
    stamper.keeping(tree.path()).unwrap().files(&Open::AllBut(Vec::new())).unwrap().0
}

#[test]
fn only_a_tree_that_was_not_handed_the_loop_has_it_as_holes() {
    let (stamper, all) = (|| Level::Open.stamper(&root()).unwrap(), Open::AllBut(Vec::new()));
    let has_loop = |files: &Files| holes_of(files).iter().any(|label| label.contains("::end_round"));
    for (stamper_of_course, is_new) in [(stamper().without_exchanges(), false), (stamper(), true)] {
        let published = stamper_of_course.files(&all).unwrap().0;
        assert_eq!(has_loop(&published), is_new);
        assert!(next_release(stamper(), &published) == published, "a release changes the tree");
    }
}

#[test]
fn a_hole_that_the_instructor_adds_stays_handed_out_in_a_published_tree() {
    let (course, all) = (course_with(""), Open::AllBut(Vec::new()));
    let stamper = || Level::Guided.stamper(course.path()).unwrap();
    let published = stamper().files(&all).unwrap().0;
    let manifest = course.path().join("labs/parts/2b.toml");
    let hole = "\n[[hole]]\npath = 'kv::raftstore::operation::read::serve'\n";
    std::fs::write(&manifest, course::read_text(&manifest).unwrap() + hole).unwrap();
    assert_eq!(holes_of(&stamper().files(&all).unwrap().0).len(), holes_of(&published).len() + 1);
    let next = next_release(stamper(), &published);
    assert_eq!(holes_of(&next), holes_of(&published));
    assert!(!String::from_utf8_lossy(&next[Path::new("labs/parts/2b.toml")].bytes).contains("read::serve"));
}

#[test]
fn the_graders_tree_of_a_raft_module_has_no_solution_of_a_part_that_may_be_assigned_later() {
    let (module, open) = (course_with(RAFT_MODULE), Open::AllBut(Vec::new()));
    let stamper = |root: &Path| Level::Open.stamper(root).unwrap().for_students().unwrap();
    let grader = stamper(module.path()).with(&[], &[]).files(&open).unwrap().0;
    let whole = stamper(course_with("").path()).files(&open);
    for (file, content) in whole.unwrap().0.iter().filter(|(file, _)| file.starts_with("kv/src")) {
        assert!(grader[file].bytes == content.bytes, "{}", file.display());
    }
}
