//! Tests that a solution is recognised by its content, and that a course with one is not written.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use course::handout;
use course::tree::{self, Content, Files};
use grader::publishing;
use stamper::{Level, Open, Secrets, Stamper};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

/// Returns the secrets of the unsolved course, after checking that the student tree has none.
fn secrets(stamper: &Stamper) -> Secrets {
    let no_open_parts = Open::AllBut(Vec::new());
    let files = stamper.files(&no_open_parts).unwrap().0;
    let mut secrets = stamper.secrets(&no_open_parts, &files).unwrap();
    secrets.check(Path::new(""), &files).unwrap();
    secrets
}

/// Returns `text` as editors and tools leave it behind.
fn copies(text: &str) -> [(&'static str, Vec<u8>); 7] {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(text.as_bytes()).unwrap();
    let zip = |bytes: Vec<u8>| handout::zip(&Files::from([("a".into(), Content::new(bytes))])).unwrap();
    [
        ("a backup", text.into()),
        ("a swap file", Vec::from_iter(text.lines().rev()).join("\0").into()),
        ("a diff", text.replace('\n', "\r\n+").into()),
        ("UTF-16", text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("reformatted", Vec::from_iter(text.split_whitespace()).join("\n").into()),
        ("gzip", gzip.finish().unwrap()),
        ("a zip in a zip", zip(zip(text.into()))),
    ]
}

#[test]
fn every_file_with_a_solution_is_recognised_in_every_form() {
    let stamper = Stamper::new(&root()).unwrap();
    let (mut secrets, mut files) = (secrets(&stamper), Vec::new());
    for hole in stamper.course().parts.iter().flat_map(|part| &part.holes) {
        let location = stamper.crates().locate(&hole.path).unwrap();
        let function = &stamper.read(&location.file).unwrap()[location.item];
        // A body of one short line has too few words of its own.
        let is_short = location.body.unwrap().len() < 100;
        assert!(
            secrets.find_in(function.as_bytes()).is_some() || is_short,
            "{} is not recognised",
            hole.path
        );
        files.push(location.file);
    }
    files.sort();
    files.dedup();
    for file in files {
        for (form, bytes) in copies(&stamper.read(&file).unwrap()) {
            assert!(secrets.find_in(&bytes).is_some(), "{} is not recognised as {form}", file.display());
        }
    }
    assert!(secrets.find_in(b"\xfd7zXZ\0").unwrap().contains("cannot be searched"));
}

#[test]
fn open_level_also_withholds_helper_functions() {
    let stamper = Level::Open.stamper(&root()).unwrap();
    let progress = stamper.read(Path::new("raft/src/progress.rs")).unwrap();
    assert!(secrets(&stamper).find_in(progress.as_bytes()).is_some());
}

#[test]
fn a_course_without_git_is_not_written_with_a_solution_or_an_unknown_test() {
    let temp_dir = tempfile::tempdir().unwrap();
    let (instructor, out) = (temp_dir.path().join("instructor"), temp_dir.path().join("course"));
    tree::write(&tree::of_course(&root(), &[]).unwrap(), &instructor, false).unwrap();
    let rejection =
        || format!("{:#}", publishing::init(&instructor, "2aa", Level::Guided, &out, false).unwrap_err());
    std::fs::copy(instructor.join("raft/src/election.rs"), instructor.join("docs/notes.txt")).unwrap();
    assert!(rejection().contains("docs/notes.txt holds the solution of `raft::election::"));
    std::fs::write(instructor.join("course.toml"), "dropped_tests = ['2aa::election_walk']").unwrap();
    assert!(rejection().contains("there is no such test"));
    assert!(!out.exists());
}

#[test]
fn an_answer_sheet_is_recognised_in_every_form_even_if_all_parts_are_solved() {
    let stamper = Stamper::new(&root()).unwrap();
    let solved = Open::AllBut(stamper.course().parts.iter().map(|part| part.id.clone()).collect());
    let mut secrets = stamper.secrets(&solved, &Files::new()).unwrap();
    for (form, bytes) in copies(&format!("# Check-off\n\n{}.\n", Secrets::ANSWER_SHEET_MARK)) {
        assert!(
            secrets.find_in(&bytes).is_some_and(|leak| leak.contains("answers of a check-off")),
            "{form}"
        );
    }
}

#[test]
fn a_copy_of_a_hidden_test_is_recognised_unless_the_test_is_almost_empty() {
    let temp_dir = tempfile::tempdir().unwrap();
    let instructor = temp_dir.path().join("instructor");
    tree::write(&tree::of_course(&root(), &[]).unwrap(), &instructor, false).unwrap();
    let empty = "//! A test.\npub fn run() {}";
    let full_test = "//! A test.\npub fn run() {\n    scenarios::group(5, |group| assert_ne!(group.leader(), 0, \"none\"));\n}";
    std::fs::create_dir_all(instructor.join("tests/added")).unwrap();
    std::fs::write(instructor.join("tests/added/empty.rs"), empty).unwrap();
    std::fs::write(instructor.join("tests/added/whole.rs"), full_test).unwrap();
    let row = |name| format!("{{ name = '{name}', part = '2aa', points = 1, hidden = true }}");
    std::fs::write(instructor.join("course.toml"), format!("test = [{}, {}]", row("empty"), row("whole")))
        .unwrap();
    let stamper = Level::Guided.stamper(&instructor).unwrap();
    let mut secrets = stamper.secrets(&Open::AllBut(Vec::new()), &tree::Files::new()).unwrap();
    assert_eq!(secrets.find_in(full_test.as_bytes()).unwrap(), "holds the hidden test tests/added/whole.rs");
    assert_eq!(secrets.find_in(empty.as_bytes()), None);
}

#[test]
fn only_the_solutions_that_the_course_names_are_public() {
    let temp_dir = tempfile::tempdir().unwrap();
    tree::write(&tree::of_course(&root(), &[]).unwrap(), temp_dir.path(), false).unwrap();
    let release = |names| {
        std::fs::write(temp_dir.path().join("course.toml"), format!("public_solutions = {names}")).unwrap()
    };
    release("['1', '2aa', '5', 'Raft::handle_append']");
    let guided = Stamper::new(temp_dir.path()).unwrap();
    let solved = guided.files(&Open::AllBut(["1", "2aa", "5"].map(str::to_owned).into())).unwrap().0;
    let mut secrets = secrets(&guided);
    secrets.check(Path::new(""), &solved).unwrap();
    for part in &guided.course().parts {
        for hole in &part.holes {
            let location = guided.crates().locate(&hole.path).unwrap();
            let is_guarded =
                secrets.find_in(guided.read(&location.file).unwrap()[location.item].as_bytes()).is_some();
            let is_public = ["1", "2aa", "5"].contains(&&*part.id) || hole.path.ends_with("::handle_append");
            assert!(
                is_guarded != is_public || !is_public && location.body.unwrap().len() < 100,
                "{}",
                hole.path
            );
        }
    }
    release("['Raft::campain']");
    let error = guided.secrets(&Open::AllBut(Vec::new()), &solved).err().unwrap();
    assert!(format!("{error:#}").contains("neither a part nor a function"));
}
