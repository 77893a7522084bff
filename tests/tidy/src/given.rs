//! Checks that no documentation describes a function as given (provided by the course) if students have to
//! write it.

use crate::tree::{File, Tree, assert_no_problems};

/// The folders whose documentation tells students which code is given and which they write.
const DOCUMENTED_FOLDERS: [&str; 4] = ["docs/src/", "labs/overlay/", "raft/src/", "kv/src/"];

#[test]
fn docs_never_describe_a_student_function_as_given() {
    let tree = Tree::read();
    let manifests = tree.files.iter().filter(|file| file.path.starts_with("labs/parts/"));
    // The functions of part 5 have names such as `put`, which given functions of other crates have too.
    let manifests = manifests.filter(|file| file.path != "labs/parts/5.toml");
    let holes: Vec<String> = manifests.flat_map(|file| holes(&file.text)).collect();
    assert!(
        holes.len() > 80,
        "labs/parts should list more than 80 functions that students write, but only {} were found",
        holes.len()
    );
    let documents =
        tree.files.iter().filter(|file| DOCUMENTED_FOLDERS.iter().any(|dir| file.path.starts_with(dir)));
    assert_no_problems(documents.flat_map(|file| {
        let wrong = sentences(&prose(file)).into_iter().filter_map(|sentence| {
            let name =
                code_spans(&sentence).find(|span| holes.iter().any(|hole| may_refer_to(span, hole)))?;
            Some(format!(
                "{}: students write `{name}` or a part of it, but this sentence says that the course \
                 provides it: {sentence}",
                file.path
            ))
        });
        wrong.collect::<Vec<_>>()
    }));
}

/// Returns the paths of the functions that students write, from the TOML manifest of one part of the course.
fn holes(manifest: &str) -> Vec<String> {
    let manifest: toml::Table = manifest.parse().expect("every file in labs/parts is valid TOML");
    let holes = manifest.get("hole").and_then(toml::Value::as_array).into_iter().flatten();
    holes.filter_map(|hole| hole.get("path")?.as_str().map(str::to_owned)).collect()
}

/// Returns the prose of a file: all of a Markdown page, or the doc comments of a source file. A blank line
/// ends a paragraph.
fn prose(file: &File) -> String {
    if !file.path.ends_with(".rs") {
        // The table of a task repeats doc comments, which are checked in their own files.
        return file
            .text
            .split_inclusive("\n\n")
            .filter(|text| !text.contains("| function | section |"))
            .collect();
    }
    let doc = |line: &str| {
        let line = line.trim();
        line.strip_prefix("///").or(line.strip_prefix("//!")).unwrap_or_default().trim().to_owned()
    };
    file.text.lines().map(doc).collect::<Vec<_>>().join("\n")
}

/// Returns the sentences of `prose` that contain the word "given". The course uses this word for code that
/// students do not have to write.
fn sentences(prose: &str) -> Vec<String> {
    let paragraphs = prose.split("\n\n").map(|lines| lines.split_whitespace().collect::<Vec<_>>().join(" "));
    let sentences = paragraphs.flat_map(|text| text.split(". ").map(str::to_owned).collect::<Vec<_>>());
    let is_given = |sentence: &String| {
        let mut words = sentence.split(|c: char| !c.is_alphanumeric());
        words.any(|word| word.eq_ignore_ascii_case("given"))
    };
    sentences.filter(is_given).collect()
}

/// Returns the code spans in `sentence`.
fn code_spans(sentence: &str) -> impl Iterator<Item = &str> {
    sentence.split('`').skip(1).step_by(2)
}

/// Returns whether the Markdown code span `span` may refer to `hole`, the path of a function that students
/// write, or to the type that it belongs to.
fn may_refer_to(span: &str, hole: &str) -> bool {
    let span = span.split('(').next().unwrap_or(span);
    let mut path = hole.rsplit("::");
    let (name, owner) = (path.next().unwrap_or_default(), path.next().unwrap_or_default());
    span == name || span == owner || span == format!("{owner}::{name}")
}

#[test]
fn a_code_span_matches_a_hole_by_function_or_type_name() {
    let hole = "raft::progress::Progress::on_sent";
    assert!(
        ["on_sent", "Progress", "Progress::on_sent", "on_sent()"].iter().all(|span| may_refer_to(span, hole))
    );
    assert!(["sent", "Progress::new", "progress.rs"].iter().all(|span| !may_refer_to(span, hole)));
    assert_eq!(sentences("`A` is\ngiven. So is `B`.\n\nForgiven."), ["`A` is given"]);
}
