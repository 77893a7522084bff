//! Rewrites a submission so that every function that students write contains both the student's body and the
//! reference body, and can be switched between them at run time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use course::edit::{self, Edit};
use course::manifest::{Course, Part};
use course::syntax::Crates;

/// The name of the environment variable that selects, for each function that students write, which body a
/// test runs: the student's or the reference solution's.
pub const VARIABLE: &str = "TINYKV_OURS";

/// The source of a module that the grader adds to a submission. The module tells each function whether to run
/// the student's code or the reference solution. It reads that choice from the environment variable
/// `TINYKV_OURS`, and caches it because the functions are called often.
const MODULE: &str = r#"//! Selects the functions that run the reference body in this process.

/// Returns whether `TINYKV_OURS` selects the reference solution, not the student's code, at index `function`.
pub(crate) fn is(function: usize) -> bool {
    static OURS: std::sync::OnceLock<Vec<bool>> = std::sync::OnceLock::new();
    let read = || std::env::var("TINYKV_OURS").unwrap_or_default().bytes().map(|sign| sign == b'1').collect();
    OURS.get_or_init(read).get(function).is_some_and(|ours| *ours)
}
"#;

/// The comment that precedes each piece of reference code that is inserted into a submission. The piece's
/// number follows it, so that compile errors can be traced to the piece.
const MARK: &str = "// ours: ";

/// A plan for inserting the reference solution into a submission, next to the student's own function bodies.
/// A test run can then choose either body for each function. The grader uses this to find the function that
/// makes a test fail.
#[derive(Default)]
pub struct Swap {
    /// The Rust paths of the student's functions that the grader can replace with the reference solution.
    /// Other code refers to a function by its index in this list.
    pub functions: Vec<String>,
    /// The fragments of the reference solution to insert into the student's source files. The function bodies
    /// come first, in the same order as `functions`. They are followed by the helper functions that only the
    /// reference solution has.
    insertions: Vec<Insertion>,
    /// The functions of the reference solution that do not compile inside this submission, and are therefore
    /// not inserted. Each is an index into the field `insertions`, which lists all the code to insert.
    uncompilable_functions: BTreeSet<usize>,
    /// The student's source files as they were before the grader inserted code of the reference solution, by
    /// path.
    files: BTreeMap<PathBuf, String>,
}

struct Insertion {
    file: PathBuf,
    edit: Edit,
}

/// Encodes which functions must run the reference solution instead of the student's code. `replaced` holds
/// their indices. The result has a `1` at each of those indices and a `0` elsewhere. A test process reads it
/// from the environment variable [`VARIABLE`].
pub fn encode_selection(replaced: &[usize]) -> String {
    let length = replaced.iter().max().map_or(0, |highest| highest + 1);
    (0..length).map(|n| if replaced.contains(&n) { '1' } else { '0' }).collect()
}

impl Swap {
    /// Finds the functions of `part` and of earlier parts in the submission in `tree`, and pairs them with
    /// the reference solution at `root`.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn new(root: &Path, tree: &Path, course: &Course, part: &Part) -> Result<Swap> {
        let (reference, submission) = (Crates::find(root)?, Crates::find(tree)?);
        let parts = || course.parts.iter().filter(|earlier| earlier.order <= part.order);
        let mut swap = Swap::default();
        for path in parts().flat_map(|part| &part.holes).map(|hole| &hole.path) {
            // A function that the student has moved elsewhere is not switched.
            let Some((file, range)) =
                submission.locate(path).ok().and_then(|location| Some((location.file, location.body?)))
            else {
                continue;
            };
            let text = swap.read(tree, &file)?;
            let (student_body, n) = (&text[range.clone()], swap.functions.len());
            let switchable_body = format!(
                "{{\n{MARK}{n}\nif crate::ours::is({n}) {}\nelse {student_body} }}",
                reference.body(path)?
            );
            swap.insertions.push(Insertion { file, edit: Edit { range, text: switchable_body } });
            swap.functions.push(path.clone());
        }
        for path in parts().flat_map(|part| &part.drops).map(|dropped| &dropped.path) {
            let parent = path.rsplit_once("::").map_or("", |(parent, _)| parent);
            // Insert the helper next to a function of the same type or module.
            let has_same_parent = |other: &&String| {
                other.rsplit_once("::").is_some_and(|(other_parent, _)| other_parent == parent)
            };
            let Some(sibling) = swap.functions.iter().find(has_same_parent) else { continue };
            if submission.locate(path).is_ok() {
                continue;
            }
            let (helper, location) = (reference.locate(path)?, submission.locate(sibling)?);
            let text = std::fs::read_to_string(root.join(&helper.file))?;
            let item = format!("\n{MARK}{}\n{}\n", swap.insertions.len(), &text[helper.item]);
            let range = location.item.end..location.item.end;
            swap.insertions.push(Insertion { file: location.file, edit: Edit { range, text: item } });
        }
        for name in course.student_crates() {
            let lib = submission
                .folder(name)
                .context("cannot find the source folder of a crate that students edit")?
                .join("lib.rs");
            swap.read(tree, &lib)?;
        }
        Ok(swap)
    }

    /// Returns the indices of the student's functions that the grader can replace with the reference
    /// solution. A function is omitted if the reference solution's body for it does not compile in this
    /// submission.
    pub fn replaceable_functions(&self) -> Vec<usize> {
        (0..self.functions.len()).filter(|n| !self.uncompilable_functions.contains(n)).collect()
    }

    fn read(&mut self, tree: &Path, file: &Path) -> Result<String> {
        if let Some(text) = self.files.get(file) {
            return Ok(text.clone());
        }
        let text = std::fs::read_to_string(tree.join(file))
            .with_context(|| format!("cannot read {}", file.display()))?;
        self.files.insert(file.to_owned(), text.clone());
        Ok(text)
    }

    /// Returns rewritten copies of the student's source files, by path. In each function that students write,
    /// the reference solution is inserted next to the student's code. A check at run time picks one of the
    /// two, so the grader can try many combinations without recompiling.
    fn rewritten_sources(&self) -> Result<BTreeMap<PathBuf, String>> {
        let mut texts = BTreeMap::new();
        for (file, text) in &self.files {
            let insertions =
                self.insertions.iter().enumerate().filter(|(n, insertion)| {
                    insertion.file == *file && !self.uncompilable_functions.contains(n)
                });
            let edits: Vec<Edit> = insertions.map(|(_, insertion)| insertion.edit.clone()).collect();
            let mut text = edit::apply(text, &edits)?;
            if file.ends_with("src/lib.rs") {
                text.push_str("\nmod ours;\n");
                texts.insert(file.with_file_name("ours.rs"), MODULE.to_owned());
            }
            texts.insert(file.clone(), text);
        }
        Ok(texts)
    }

    /// Writes the rewritten files into the folder `tree`. Their functions contain both the student's body and
    /// the reference body.
    ///
    /// # Errors
    /// The tree cannot be written.
    pub fn write(&self, tree: &Path) -> Result<()> {
        for (file, text) in self.rewritten_sources()? {
            let path = tree.join(&file);
            std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(())
    }

    /// Handles compile errors after the grader has inserted functions of the reference solution into a
    /// submission. Each inserted function that contains an error is left out of the next build.
    ///
    /// `locations` lists the locations of the errors, such as `raft/src/log.rs:12`. Returns `false` if none
    /// of them is in inserted code.
    pub fn drop_uncompilable<'a>(&mut self, locations: impl Iterator<Item = &'a str>) -> bool {
        let Ok(texts) = self.rewritten_sources() else { return false };
        let previous_count = self.uncompilable_functions.len();
        for location in locations {
            let Some((file, line)) = location.rsplit_once(':') else { continue };
            let (Some(text), Ok(line)) = (texts.get(Path::new(file)), line.parse()) else { continue };
            let lines: Vec<&str> = text.lines().take(line).collect();
            let mark = lines.iter().rev().find_map(|line| line.strip_prefix(MARK)?.parse().ok());
            self.uncompilable_functions.extend(mark.filter(|n: &usize| *n < self.insertions.len()));
        }
        self.uncompilable_functions.len() > previous_count
    }
}
