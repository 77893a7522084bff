//! Tests the generated text in the pages of the reference tree and of student trees.

use std::path::{Path, PathBuf};

use course::links;
use course::tree::{self, Content, Files};
use stamper::{Level, Open, Stamper, pages, passages};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn text(files: &Files, file: impl AsRef<Path>) -> &str {
    std::str::from_utf8(&files[file.as_ref()].bytes).expect("the file is text")
}

fn pages_of(files: &Files) -> impl Iterator<Item = &PathBuf> {
    files.keys().filter(|file| file.starts_with(pages::FOLDER) && file.extension() == Some("md".as_ref()))
}

/// Checks that each excerpt that `page` requests at this level is there, and comes from the student's own `files`.
/// Returns their number.
fn check_excerpts(files: &Files, page: &Path, level: Level) -> usize {
    let source = course::read_text(root().join(page)).expect("the reference tree has every page");
    let source = passages::select(&source, level == Level::Open).expect("the marks are complete");
    let captions =
        Vec::from_iter(source.lines().filter_map(|line| Some(line.split_once(" <!-- excerpt")?.0)));
    let words = |code: &str| String::from_iter(code.split_whitespace());
    for caption in &captions {
        let (_, block) = text(files, page).split_once(&format!("{caption}\n\n```rust\n")).expect(caption);
        let (code, _) = block.split_once("\n```\n").expect(caption);
        let file = links::resolve(page, links::links(caption)[0].split().0);
        let source = words(text(files, file));
        assert!(code.split("// ...").all(|lines| source.contains(&words(lines))), "{caption}");
        assert!(!code.contains("todo!"), "{caption}");
    }
    captions.len()
}

#[test]
fn every_kind_of_student_tree_has_complete_pages_without_a_solution() {
    for (level, is_sealed) in [(Level::Guided, false), (Level::Open, false), (Level::Guided, true)] {
        let stamper = level.stamper(&root()).unwrap();
        let stamper = if is_sealed { stamper.sealed() } else { stamper };
        for from in ["1", "2b", "3b"].map(|part| Open::From(part.into())) {
            println!("{level:?}, sealed: {is_sealed}, {from:?}");
            let (files, _) = stamper.files(&from).unwrap();
            stamper.secrets(&from, &files).unwrap().check(Path::new(""), &files).unwrap();
            let excerpts: usize = pages_of(&files).map(|page| check_excerpts(&files, page, level)).sum();
            assert!(excerpts > 10, "{excerpts} excerpts");
            for page in pages_of(&files) {
                for mark in ["<!-- generated:", "<!-- begin", "<!-- excerpt", "<!-- guided", "<!-- open"] {
                    assert!(!text(&files, page).contains(mark), "{} has {mark}", page.display());
                }
            }
        }
    }
}

/// Writes a copy of the course, in which `edit` has changed the files.
fn edited_course(edit: impl FnOnce(&mut Files)) -> (tempfile::TempDir, Files) {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let mut files = tree::of_course(&root(), &[]).expect("the course is readable");
    edit(&mut files);
    tree::write(&files, folder.path(), false).expect("the folder is writable");
    (folder, files)
}

fn replace(files: &mut Files, file: &str, old: &str, new: &str) {
    assert!(text(files, file).contains(old), "{file} lacks {old}");
    files.insert(file.into(), Content::new(text(files, file).replacen(old, new, 1)));
}

#[test]
fn students_get_current_pages_from_a_stale_course_and_never_its_committed_code() {
    let (chapter, walkthrough) = ("docs/src/2a-election.md", "docs/src/walkthrough-raft.md");
    let (course, _) = edited_course(|files| {
        replace(files, "raft/src/role.rs", "enum RoleState {", "enum RoleState {\n    // An edit.");
        replace(files, chapter, "\n### Terms\n", "\nA note.\n\n### Terms\n");
        replace(files, chapter, "\n## Task 4: ", "\n## Task 4 (due Friday): ");
        replace(files, "labs/stamp.toml", "student_pages = [", &format!("student_pages = [{walkthrough:?},"));
    });
    let (stamper, from) = (Stamper::new(course.path()).unwrap(), Open::From("1".into()));
    let (files, _) = stamper.files(&from).unwrap();
    for expected in ["// An edit.", "|\n\nA note.\n\n### Terms\n", "(due Friday)", "](#task-4-due-friday-"] {
        assert_eq!(text(&files, chapter).matches(expected).count(), 1, "{expected}");
    }
    assert!(text(&files, walkthrough).contains("todo!(\"2aa: raft::election::Raft::campaign\")"));
    stamper.secrets(&from, &files).unwrap().check(Path::new(""), &files).unwrap();
}

#[test]
fn the_open_level_omits_no_raft_part_that_a_graded_part_needs() {
    let check = |parts: &str, level: Level| {
        let (course, _) = edited_course(|files| {
            _ = files.insert("course.toml".into(), Content::new(format!("parts = {parts}")))
        });
        level.stamper(course.path()).unwrap().for_students().map(drop).map_err(|error| error.to_string())
    };
    let error = check("['2a', '2b', '2c-store']", Level::default()).unwrap_err();
    assert!(error.starts_with("part 2c-store needs part 2c-raft"), "{error}");
    assert_eq!(check("['2a', '2b', '2c-store']", Level::Guided), Ok(()));
    assert_eq!(check("['2a', '2b', '4a']", Level::Open), Ok(()));
}

#[test]
fn only_an_edit_of_the_code_that_a_page_shows_makes_it_stale() {
    let (course, files) = edited_course(|files| {
        for (_, content) in files.iter_mut().filter(|(file, _)| course::syntax::is_rust(file)) {
            content.bytes.splice(..0, *b"// All lines move down.\n");
        }
        replace(files, "kv/src/batch/fsm.rs", "fn notify(", "fn notify(/* An edit. */ ");
    });
    let refreshed = |root: &Path, page: &Path| pages::refresh(root, page, text(&files, page)).unwrap();
    let stale = pages_of(&files).filter(|page| refreshed(course.path(), page) != refreshed(&root(), page));
    assert_eq!(Vec::from_iter(stale), [Path::new("docs/src/walkthrough-batch.md")]);
}
