//! Keeps a compile error in the work on a later part from costing the points of an earlier part.
//!
//! All parts of a crate are compiled together, so a student who has begun part 3c would otherwise get no
//! points for 3b. If all compile errors are in files that belong only to later parts, the build is repeated
//! with those files as they were handed out.

use std::path::{Path, PathBuf};

use course::manifest::Part;

use crate::grade::build::CompileErrors;
use crate::submission::{Assembly, Effect, Note, Rules};

/// Returns a copy of `assembly` in which the files of the parts after `last` are as they were handed out,
/// with a note that says so. Returns `None` unless all `errors` are in such files.
pub fn set_aside(
    rules: &Rules,
    assembly: &Assembly,
    last: &Part,
    errors: &CompileErrors,
) -> Option<Assembly> {
    let is_later = |file: &Path| first_part_in(rules, file).is_some_and(|part| part.order > last.order);
    let mut located = errors.errors.iter().filter(|error| !error.at.is_empty());
    let first = located.clone().next()?;
    if !located.all(|error| is_later(Path::new(error.at.split(':').next().unwrap_or_default()))) {
        return None;
    }
    let mut files = assembly.files.clone();
    let handed_out = rules.files().iter().filter(|(file, _)| is_later(file));
    files.extend(handed_out.map(|(file, content)| (file.clone(), content.clone())));
    let message = format!(
        "This file does not compile ({}). It belongs to a part after {}, so the files of those parts were \
         compiled as they were handed out. Fix the error before you submit a later part.",
        first.message, last.id
    );
    let mut notes = assembly.notes.clone();
    notes.push(Note::new(Effect::Replaced, Path::new(&first.at), None, message));
    notes.sort_by_key(|note| note.effect);
    Some(Assembly {
        files,
        notes,
        own: assembly.own.clone(),
        handed_out_parts: assembly.handed_out_parts.clone(),
        ..*assembly
    })
}

/// Returns the earliest part that has a hole in `file`.
fn first_part_in<'a>(rules: &'a Rules, file: &Path) -> Option<&'a Part> {
    let module = file.with_extension("");
    let module = if module.ends_with("mod") { module.parent()? } else { &module };
    let is_in_file = |hole: &str| module_of(rules, hole).is_some_and(|found| found == module);
    rules.course().parts.iter().find(|part| part.holes.iter().any(|hole| is_in_file(&hole.path)))
}

/// Returns the path of the module that defines the function `hole`, without a file extension.
fn module_of(rules: &Rules, hole: &str) -> Option<PathBuf> {
    let (owner, _function) = hole.rsplit_once("::")?;
    let mut names = owner.split("::").take_while(|name| name.starts_with(char::is_lowercase));
    let mut module = rules.folder_of(names.next()?)?.to_owned();
    module.extend(names);
    Some(module)
}
