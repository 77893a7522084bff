//! Finds the holes (the functions that students must write) that the student has not edited yet.
//!
//! Most unedited holes panic with `todo!` when they are called. A hole that the tests of an earlier part must
//! call has a placeholder ("inert") body instead. That body does not panic, so it can only be detected in the
//! source.

use std::collections::BTreeMap;
use std::path::Path;

use course::manifest::{Course, Hole, Part};
use course::syntax::Crates;
use course::tasks::Tasks;

use super::result::task_of;
use super::{Missing, Status, TestResult};

/// The functions that the student must write but has not edited yet, by part.
#[derive(Clone, Debug, Default)]
pub struct Untouched {
    parts: BTreeMap<String, OpenPart>,
}

/// The functions of one part that the student must write but has not edited yet.
#[derive(Clone, Debug, Default)]
struct OpenPart {
    /// `Some` if the student has written none of this course part's functions. It holds one of those
    /// functions, which the test results name as an example of what is missing.
    all: Option<Missing>,
    /// The unwritten functions that have a placeholder body instead of `todo!`, so that calling them does not
    /// panic. Each path comes with the number of its task.
    stubbed_functions: Vec<(String, Option<usize>)>,
    /// Whether a function still has its `todo!`.
    has_todo: bool,
}

impl Untouched {
    /// Finds the functions of `parts` that the student must write but has not edited, in the sources below
    /// `root`. A function that cannot be found or parsed counts as edited; the compiler will report any
    /// problem with it.
    pub fn find<'a>(root: &Path, course: &Course, parts: impl IntoIterator<Item = &'a Part>) -> Untouched {
        let Ok(crates) = Crates::find(root) else { return Untouched::default() };
        let inspect_part = |part: &Part| {
            let missing =
                |hole: &Hole| Missing { path: hole.path.clone(), handout: course.handout_of(&hole.path) };
            let tasks = Tasks::of(part).ok();
            let first = tasks.as_ref().and_then(|tasks| tasks.holes(part).first().copied());
            let mut open = OpenPart { all: first.or(part.holes.first()).map(missing), ..OpenPart::default() };
            for hole in &part.holes {
                let body = body_text(&crates, &hole.path).unwrap_or_else(|| "touched".into());
                match &hole.stub {
                    Some(stub) if body == stub.trim() => open
                        .stubbed_functions
                        .push((hole.path.clone(), tasks.as_ref().and_then(|tasks| tasks.of_hole(hole)))),
                    _ if body == format!("todo!(\"{}\")", part.label(&hole.path)) => open.has_todo = true,
                    _ => open.all = None,
                }
            }
            (part.id.clone(), open)
        };
        Untouched { parts: parts.into_iter().map(inspect_part).collect() }
    }

    /// Returns whether the student has edited at least one function of `part`.
    pub(super) fn is_started(&self, part: &Part) -> bool {
        self.parts.get(&part.id).is_none_or(|open| open.all.is_none())
    }

    /// Returns whether a function of `part` still has its `todo!`.
    pub(super) fn has_todo(&self, part: &Part) -> bool {
        self.parts.get(&part.id).is_some_and(|open| open.has_todo)
    }

    /// Adjusts a test's `result` to account for functions that the student has not written yet.
    ///
    /// If the student has not started the test's course part, the test counts as not implemented. Otherwise,
    /// a failed test gets a list of possible causes: the unwritten functions that have a dummy body instead
    /// of `todo!`, and so do not panic. Those of later tasks are left out, because the test does not need them.
    pub fn correct(&self, result: &mut TestResult) {
        let part = result.info.name.split("::").next().unwrap_or_default();
        let Some(open) = self.parts.get(part) else { return };
        match (&open.all, result.status) {
            (_, Status::NotImplemented) => {}
            (Some(hole), _) => {
                let info = result.info.clone();
                let missing = Some(hole.clone());
                *result = TestResult { status: Status::NotImplemented, missing, ..TestResult::new(&info) };
            }
            (None, Status::Failed) => {
                let relevant_stubs =
                    open.stubbed_functions.iter().filter(|(_, task)| *task <= task_of(&result.info));
                result.inert = relevant_stubs.map(|(path, _)| path.clone()).collect();
            }
            (None, Status::Passed | Status::Crashed) => {}
        }
    }
}

/// Returns whether `hole` of `part` still has the body with which it was handed out.
pub(crate) fn is_untouched(crates: &Crates, part: &Part, hole: &Hole) -> bool {
    let todo = format!("todo!(\"{}\")", part.label(&hole.path));
    body_text(crates, &hole.path)
        .is_some_and(|body| body == todo || hole.stub.as_deref().map(str::trim) == Some(&body))
}

/// Returns the text of a function's body, without its braces and without the comment that tells students to
/// replace it.
fn body_text(crates: &Crates, path: &str) -> Option<String> {
    let body = crates.body(path).ok()?;
    let lines = body.strip_prefix('{')?.strip_suffix('}')?.lines().map(str::trim);
    Some(lines.filter(|line| !line.is_empty() && !line.starts_with("//")).collect::<Vec<_>>().join("\n"))
}
