//! Finds the course tree among the files of a submission.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use course::syntax::{is_rust, submodule_folder};
use labs::submission::sources::Sources;
use labs::submission::unused::{DOCS, distinct_lines};
use labs::submission::{Effect, Note, Rules};

/// The threshold for recognizing a file that was submitted without the course's folder structure. The file
/// counts as the student's version of a course file if it contains at least this percentage of that file's
/// lines.
const SIMILAR_PERCENT_MIN: usize = 30;
/// Maximum number of source files beside the graded tree that are compared with it.
const UNUSED_FILES_MAX: usize = 50;
/// The start of the note about a source file that was submitted beside the graded tree.
pub const UNUSED_CODE: &str = "This file is outside the submitted course tree, and was not graded.";

/// Returns the folders among the submitted files `listed` that may be the root of the student's copy of the
/// course. Such a folder contains one of the course's source folders, such as `raft/src`.
pub fn candidate_roots(listed: &Sources, rules: &Rules) -> BTreeSet<PathBuf> {
    let sources = listed.files.keys().filter(|file| is_rust(file));
    let roots = sources.filter_map(|file| {
        let has_source =
            |root: &&Path| file.strip_prefix(root).is_ok_and(|relative| rules.is_source(relative));
        file.ancestors().filter(has_source).last()
    });
    // `tests/raft/src` holds the tests of the Raft crate, not a second tree.
    let is_tests =
        |root: &Path| root.ends_with("tests") && !listed.files.contains_key(&root.join("raft/src/raft.rs"));
    roots.filter(|root| !is_tests(root)).map(Path::to_owned).collect()
}

/// Finds the student's copy of the course among the submitted files `listed`, where it may be nested in
/// folders. Returns its files, with paths relative to the root of that copy. Returns `None` if no source
/// files were submitted.
///
/// # Errors
/// The submission has two different versions of a source file.
pub fn find_course_tree(listed: &Sources, rules: &Rules) -> Result<Option<(Sources, Vec<Note>)>> {
    let roots = candidate_roots(listed, rules);
    if roots.is_empty() {
        return tree_from_loose_files(listed, rules);
    }
    let outer_of = |root: &PathBuf| roots.iter().find(|outer| *outer != root && root.starts_with(outer));
    let (mut tree, mut notes, mut origins) = (Sources::default(), Vec::new(), BTreeMap::<_, &Path>::new());
    // Several trees are combined if they agree: crates are sometimes uploaded as separate archives.
    for root in roots.iter().filter(|root| outer_of(root).is_none()) {
        for (file, content) in &listed.files {
            let Ok(file) = file.strip_prefix(root) else { continue };
            let earlier = tree.files.insert(file.to_owned(), content.clone());
            if rules.is_source(file) && earlier.is_some_and(|earlier| earlier != *content) {
                bail!(two_trees_message(origins[file], root));
            }
            origins.insert(file, root);
        }
    }
    for (inner, outer) in roots.iter().filter_map(|root| Some((root, outer_of(root)?))) {
        let differs = |(file, bytes): (&Path, &[u8])| {
            // The course's own files are no second version of the student's work.
            let is_handed_out = |file: &Path| {
                file.starts_with(DOCS)
                    || rules.files().get(file).is_some_and(|given_file| given_file.bytes == bytes)
            };
            let source = file.strip_prefix(inner).ok().filter(|source| rules.is_source(source));
            source.is_some_and(|source| tree.get(source) != Some(bytes))
                && !file.strip_prefix(outer).is_ok_and(is_handed_out)
        };
        if listed.iter().any(differs) {
            if listed.get(outer.join("Makefile")).is_none() {
                bail!(two_trees_message(outer, inner));
            }
            // `make` tests the outer tree, so that one counts. The instructor still sees that there is
            // another.
            let message = format!(
                "The submission contains two course trees, {} and {}. The outer one was graded.",
                describe(outer),
                describe(inner)
            );
            notes.push(Note::general(Effect::Review, message));
        }
    }
    let files_outside_trees =
        listed.iter().filter(|(file, _)| is_rust(file) && !roots.iter().any(|root| file.starts_with(root)));
    for (file, bytes) in files_outside_trees.take(UNUSED_FILES_MAX) {
        if let Some(course_path) =
            guess_course_file(file, bytes, rules).filter(|course_path| tree.get(course_path) != Some(bytes))
        {
            let message = format!("{UNUSED_CODE} It differs from {} in that tree.", course_path.display());
            notes.push(Note::new(Effect::Review, file, None, message));
        }
    }
    Ok(Some((tree, notes)))
}

fn two_trees_message(first: &Path, second: &Path) -> String {
    let (first, second) = (describe(first), describe(second));
    format!(
        "the submission contains two different course trees, {first} and {second}: submit only the one to be \
         graded"
    )
}

fn describe(root: &Path) -> String {
    if root.as_os_str().is_empty() { "the top folder".to_owned() } else { format!("`{}`", root.display()) }
}

/// Builds a course tree from source files that were submitted without the course's folders. The path of each
/// file is inferred from its name and content.
fn tree_from_loose_files(listed: &Sources, rules: &Rules) -> Result<Option<(Sources, Vec<Note>)>> {
    let files: Vec<(&Path, &[u8])> = listed.iter().filter(|(file, _)| is_rust(file)).collect();
    let infer_path =
        |file, bytes| path_in_crate(file, listed, rules).or_else(|| guess_course_file(file, bytes, rules));
    let mut course_paths: BTreeMap<&Path, PathBuf> =
        files.iter().filter_map(|(file, bytes)| Some((*file, infer_path(file, bytes)?))).collect();
    // A new module belongs below the file that declares it, which may itself be new.
    while let Some((file, course_path)) =
        files.iter().filter(|(file, _)| !course_paths.contains_key(file)).find_map(|(file, _)| {
            let path_below = |(parent, course_path): (&&Path, &PathBuf)| {
                path_from_mod_declaration(file, listed.get(parent)?, course_path)
            };
            Some((*file, course_paths.iter().find_map(path_below)?))
        })
    {
        course_paths.insert(file, course_path);
    }
    let (mut tree, mut origins) = (Sources::default(), BTreeMap::<_, &Path>::new());
    for (file, course_path) in &course_paths {
        let earlier = tree.files.insert(course_path.clone(), listed.files[*file].clone());
        if earlier.is_some_and(|earlier| earlier != listed.files[*file]) {
            let (first, second, course_path) =
                (describe(origins[course_path]), describe(file), course_path.display());
            bail!(
                "the submitted files {first} and {second} are different versions of {course_path}, one of \
                 the course's source files: submit only the one to be graded"
            );
        }
        origins.insert(course_path, file);
    }
    let message = "The files were submitted without their folders, so the grader inferred the path of each \
         file from its name and content.";
    Ok((!course_paths.is_empty()).then(|| (tree, vec![Note::general(Effect::Assumed, message)])))
}

/// Works out which crate a submitted `file` belongs to, when it lies below a `src` folder of unknown origin.
/// Returns the file's path from the root of the course, such as `raft/src/log.rs`.
///
/// Picks the crate that has the most file names in common with that `src` folder. Returns `None` if there is
/// a tie, or if no name matches.
fn path_in_crate(file: &Path, listed: &Sources, rules: &Rules) -> Option<PathBuf> {
    let source = file.ancestors().find(|folder| folder.ends_with("src"))?;
    let names: Vec<&Path> = listed.iter().filter_map(|(file, _)| file.strip_prefix(source).ok()).collect();
    let count_course_files =
        |folder: &Path| names.iter().filter(|name| rules.files().contains_key(&folder.join(name))).count();
    let max_count = rules.folders().map(count_course_files).max()?;
    match rules.folders().filter(|folder| count_course_files(folder) == max_count).collect::<Vec<_>>()[..] {
        [folder] if max_count > 0 => Some(folder.join(file.strip_prefix(source).ok()?)),
        _ => None,
    }
}

/// Guesses which source file of the course the student edited to produce `file`, by comparing names and
/// contents. Returns the path of that source file, or `None` if there is no good match.
fn guess_course_file(file: &Path, bytes: &[u8], rules: &Rules) -> Option<PathBuf> {
    let (name, submitted_lines) = (module_name(file)?, distinct_lines(bytes));
    let has_same_name = |course_file: &Path| {
        rules.is_source(course_file) && course_file.file_stem().is_some_and(|stem| *stem == *name)
    };
    let same_name_files = rules.files().iter().filter(|(course_file, _)| has_same_name(course_file));
    let scored: Vec<(usize, &PathBuf)> = same_name_files
        .map(|(course_file, content)| {
            let course_lines = distinct_lines(&content.bytes);
            (
                course_lines.intersection(&submitted_lines).count() * 100 / course_lines.len().max(1),
                course_file,
            )
        })
        .collect();
    let (percent, best) = scored.iter().max()?;
    let is_only_choice = scored.len() == 1 && rules.is_students(best);
    (*percent >= SIMILAR_PERCENT_MIN || is_only_choice).then(|| (*best).clone())
}

/// Infers where the submitted `file` belongs in the course tree from a `mod` declaration in another file.
/// `parent` is the text of that other file, and `course_path` is its path in the course tree. Returns `None`
/// if `parent` declares no module with the name of `file`.
fn path_from_mod_declaration(file: &Path, parent: &[u8], course_path: &Path) -> Option<PathBuf> {
    let name = module_name(file)
        .and_then(|name| if name == "mod" { module_name(file.parent()?) } else { Some(name) })?;
    String::from_utf8_lossy(parent)
        .contains(&format!("mod {name};"))
        .then(|| submodule_folder(course_path).join(format!("{name}.rs")))
}

/// Returns the stem of a file without the counter that a browser or Canvas appends, as in `log (1)` or
/// `log-1`.
fn module_name(file: &Path) -> Option<&str> {
    file.file_stem()?.to_str()?.split(['-', ' ', '(']).next()
}
