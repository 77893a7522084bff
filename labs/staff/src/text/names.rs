//! Finds the passages of a student tree that name code which only the reference solution has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use course::manifest::Course;
use course::syntax::is_rust;
use course::tree::Files;

use super::stamped::Stamped;

/// Checks the code spans and source links of the Markdown pages, and the code spans of the comments in the
/// crates that students edit. `reference` has the files of a tree in which all parts are solved.
pub fn complaints(course: &Course, reference: &Files, tree: &Stamped) -> Vec<String> {
    let names_in = |folder| names(&tree.files, folder, &|line| words(line).collect());
    let mut missing_by_crate: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    // Every crate uses the messages, so a text may always name their fields.
    let proto_names = names_in(Path::new("proto/src"));
    let mut all_names = proto_names.clone();
    for name in course.student_crates() {
        let Some(folder) = tree.crates.folder(name) else { continue };
        let crate_names = names_in(folder);
        missing_by_crate
            .insert(name, &(&names(reference, folder, &defined_names) - &crate_names) - &proto_names);
        all_names.extend(crate_names);
    }
    let mut problems = Vec::new();
    for file in tree.files.keys() {
        let missing_in_crate =
            subject_crate(course, tree, file).and_then(|name| missing_by_crate.get(name.as_str()));
        let is_page = file.extension().is_some_and(|extension| extension == "md");
        if !is_page && missing_in_crate.is_none() {
            continue;
        }
        // In a text about one crate, it is no excuse that another crate has the same name.
        let is_missing = |name: &&str| match missing_in_crate {
            Some(missing_in_crate) if missing_in_crate.contains(*name) => true,
            _ => !all_names.contains(*name) && missing_by_crate.values().any(|names| names.contains(*name)),
        };
        let lines = tree.text(file).unwrap_or_default().lines().zip(1..);
        for (line, number) in lines.filter(|(line, _)| is_page || is_comment(line)) {
            let found: BTreeSet<&str> =
                mentioned_names(line).filter(is_missing).chain(dead_links(line, tree)).collect();
            problems.extend(found.into_iter().map(|name| {
                format!(
                    "{} (line {number} at the {} level) names `{name}`, which that tree lacks: reword the passage, \
                     or mark it as guided",
                    file.display(),
                    tree.level
                )
            }));
        }
    }
    problems
}

/// Returns the crate that `file` is about, if students edit it: the crate of a source file, or the one that
/// has the holes of a chapter or of its hints.
fn subject_crate(course: &Course, tree: &Stamped, file: &Path) -> Option<String> {
    let path = tree.crates.module_of(file).filter(|_| is_rust(file)).or_else(|| {
        let part =
            course.parts.iter().find(|part| file.starts_with("docs/src") && file.ends_with(&part.handout))?;
        Some(part.holes.first()?.path.clone())
    })?;
    path.split("::").next().map(str::to_owned)
}

/// Returns the items that a line links to, as in `(../../raft/src/raft.rs#Raft::tick)`, but that their file
/// lacks.
fn dead_links<'a>(line: &'a str, tree: &Stamped) -> impl Iterator<Item = &'a str> {
    line.split("](../../").skip(1).filter_map(|rest| {
        let (file, item) = rest.split(')').next()?.split_once('#')?;
        let name = words(item).last().filter(|_| file.ends_with(".rs"))?;
        let code = tree.text(Path::new(file))?.lines().filter(|line| !is_comment(line));
        code.flat_map(words).all(|word| word != name).then_some(name)
    })
}

/// Returns the names of the Rust files below `folder`, and the names that `find` extracts from their code.
fn names(files: &Files, folder: &Path, find: &dyn Fn(&str) -> Vec<&str>) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for (file, content) in files.iter().filter(|(file, _)| is_rust(file) && file.starts_with(folder)) {
        found.extend(file.file_name().map(|name| name.to_string_lossy().into_owned()));
        let text = String::from_utf8_lossy(&content.bytes);
        let code = text.lines().filter(|line| !is_comment(line));
        found.extend(code.flat_map(find).map(str::to_owned));
    }
    found
}

/// Returns the item or field that a line of code defines.
fn defined_names(line: &str) -> Vec<&str> {
    const KEYWORDS: [&str; 7] = ["fn", "struct", "enum", "trait", "type", "const", "static"];
    let words: Vec<&str> = words(line).filter(|word| !["pub", "crate", "super"].contains(word)).collect();
    match words[..] {
        ["const", "fn", name, ..] => vec![name],
        [keyword, name, ..] if KEYWORDS.contains(&keyword) => vec![name],
        [name, ..] if !line.starts_with("     ") && line.contains(&format!(" {name}: ")) => vec![name],
        _ => Vec::new(),
    }
}

/// Returns the identifiers and file names in the code spans of a line.
fn mentioned_names(line: &str) -> impl Iterator<Item = &str> {
    let spans = line.split('`').skip(1).step_by(2);
    spans.flat_map(|span| match span.ends_with(".rs") {
        true => Vec::from_iter(span.rsplit('/').next()),
        false => words(span).collect(),
    })
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("//")
}

#[cfg(test)]
mod tests {
    use course::syntax::Crates;
    use course::tree::Content;

    use super::*;

    #[test]
    fn names_of_removed_items_fields_and_files_are_reported() {
        let files = |files: &[(&str, &str)]| {
            files.iter().map(|(file, text)| (file.into(), Content::new(*text))).collect()
        };
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let (course, crates) = (Course::load(&root).unwrap(), Crates::find(&root).unwrap());
        let reference = files(&[
            (
                "raft/src/raft.rs",
                "struct Raft {\n    pub(crate) elapsed: u32,\n}\npub fn tick() {}\nfn admit() {}\n",
            ),
            ("raft/src/election.rs", ""),
        ]);
        let stamped = files(&[
            ("raft/src/raft.rs", "/// Calls `admit`.\npub fn tick() {}\nstruct Raft {}\n"),
            (
                "docs/src/a.md",
                "`Raft::tick` must admit `self.elapsed`.\nSee `src/election.rs` and `cargo`, [x](../../raft/src/raft.rs#gone).\n",
            ),
        ]);
        let found = complaints(&course, &reference, &Stamped { level: "open", files: stamped, crates });
        let names: Vec<_> = found.iter().filter_map(|problem| problem.split('`').nth(1)).collect();
        assert_eq!(names, ["elapsed", "election.rs", "gone", "admit"]);
    }
}
