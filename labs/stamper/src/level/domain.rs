//! Decides how much of each source file is removed when starter code is generated from the reference
//! solution. This applies to the "open" difficulty level, at which students get only the interfaces and
//! design the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use course::manifest::Part;
use course::syntax::{Crates, is_rust, submodule_folder};
use course::tree::Files;
use serde::Deserialize;

use super::items::{self, Item, Share};
use super::names::Names;
use super::remains::KeptItems;
use super::{docs, trim};

/// A set of files that the student designs from scratch (`[[whole]]` in `labs/levels/open.toml`).
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Whole {
    pub part: String,
    pub files: String,
    #[serde(default)]
    pub given: Vec<String>,
    #[serde(default)]
    pub keep: Vec<String>,
    #[serde(default)]
    pub needed_by: Vec<String>,
    #[serde(default)]
    pub untrue: Vec<Passage>,
}

/// A passage of the book or of a doc comment that is removed for students who design the internals themselves
/// (the open level). It is identified by its file and its first words.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Passage {
    pub file: String,
    pub start: String,
}

/// The top-level folders that are ignored when deciding which items of the students' crates are in use. The
/// code in these folders reads those crates only as text, and never calls them.
const IGNORED_TOP_FOLDERS: [&str; 2] = ["labs", "docs"];

/// The crates in which students write code, and how much of each file they write.
pub struct Domain<'a> {
    crates: &'a Crates,
    /// The files that contain functions that students must write.
    holes: BTreeSet<PathBuf>,
    /// Those of them that lose their unused imports.
    without_imports: BTreeSet<PathBuf>,
    wholes: &'a [&'a Whole],
}

impl<'a> Domain<'a> {
    /// Decides from which source files code is removed, to make starter code for students who design the
    /// internals themselves.
    ///
    /// - `crates`: the crates that students edit. Other crates are left alone.
    /// - `open`: the course parts that are handed out unsolved.
    /// - `wholes`: the groups of files that students write from scratch.
    /// - `exchanged`: further files from which helpers are removed, together with the unused imports.
    pub fn new(
        crates: &'a Crates,
        open: &[&Part],
        wholes: &'a [&'a Whole],
        exchanged: BTreeSet<PathBuf>,
    ) -> Result<Domain<'a>> {
        let file_of_hole = |path: &str| Ok(crates.locate(path)?.file);
        let holes = open.iter().flat_map(|part| &part.holes).map(|hole| file_of_hole(&hole.path));
        let holes = holes.chain(exchanged.iter().cloned().map(Ok)).collect::<Result<_>>()?;
        Ok(Domain { crates, holes, without_imports: exchanged, wholes })
    }

    /// Returns how much of `file` the student must write: all of it, some function bodies, or nothing.
    /// Returns `None` if the file is simply copied into the starter code, without being checked for code to
    /// remove.
    pub fn student_share_of(&self, file: &Path) -> Option<Share> {
        let has_holes = self.holes.contains(file);
        let is_given = |whole: &Whole| whole.given.iter().any(|given| Path::new(given) == file);
        match self.wholes.iter().find(|whole| file.starts_with(&whole.files)) {
            Some(whole) if !is_given(whole) => Some(Share::Whole),
            _ if has_holes => Some(Share::Holes),
            whole => whole.map(|_| Share::Given),
        }
    }

    /// Parses the Rust files in `files`, to prepare for deciding which code stays in the starter code.
    /// Returns two things:
    ///
    /// - The items (functions, types and so on) in the files from which code may be removed.
    /// - For each crate, the identifiers used in the files that are handed out unchanged.
    pub fn read(&self, files: &Files) -> Result<(Vec<Item>, BTreeMap<String, Names>)> {
        let (mut student_items, mut used_names) = (Vec::new(), BTreeMap::new());
        for (file, content) in files.iter().filter(|(file, _)| is_rust(file)) {
            let top = file.iter().next().and_then(|name| name.to_str()).unwrap_or_default();
            if IGNORED_TOP_FOLDERS.contains(&top) {
                continue;
            }
            let text = std::str::from_utf8(&content.bytes)?;
            match (self.crates.module_of(file), self.student_share_of(file)) {
                (Some(module), Some(share)) => student_items.extend(items::read(file, &module, text, share)?),
                (module, _) => {
                    // The trailing slash keeps a folder's name from colliding with a crate's name.
                    let module = module.unwrap_or_else(|| format!("{top}/"));
                    let crate_name = module.split("::").next().unwrap_or_default();
                    let names: &mut Names = used_names.entry(crate_name.to_owned()).or_default();
                    names.add(&Names::of(text));
                }
            }
        }
        Ok((student_items, used_names))
    }

    /// Deletes from `files` the items (functions, types and so on) that students do not receive, according to
    /// `kept_items`. Files in which no item stays are deleted too.
    ///
    /// In a file that the student designs from scratch, the remaining functions lose their bodies. The
    /// callback `body` maps the path of such a function to its placeholder body.
    pub fn trim(
        &self,
        files: &mut Files,
        kept_items: &KeptItems,
        body: &dyn Fn(&str) -> String,
    ) -> Result<()> {
        let mut items_by_file: BTreeMap<&Path, Vec<(&Item, bool)>> = BTreeMap::new();
        for (item, is_kept) in kept_items.all() {
            items_by_file.entry(&item.file).or_default().push((item, is_kept));
        }
        let mut removed_modules = BTreeSet::new();
        for (file, items) in &items_by_file {
            if items.iter().any(|(_, is_kept)| *is_kept) {
                rewrite_file(files, file, |text| trim::remove_items(text, items, body))?;
            } else {
                files.remove(*file);
                removed_modules.insert(file.with_extension(""));
            }
        }
        let paths = kept_items.removed_paths();
        let is_source = |file: &&PathBuf| is_rust(file) && self.crates.module_of(file).is_some();
        let sources: Vec<PathBuf> = files.keys().filter(is_source).cloned().collect();
        for file in sources {
            rewrite_file(files, &file, |text| {
                let text = self.clean_imports(&file, text, kept_items, &removed_modules)?;
                let text =
                    trim::remove_module_declarations(&text, &removed_submodules(&file, &removed_modules))?;
                Ok(docs::remove_stale_references(&file, &text, &paths, &removed_modules))
            })?;
        }
        Ok(())
    }

    /// Cleans up the `use` declarations in `text`, the source of `file`, and returns the new source. An
    /// import is deleted if the item that it names has been left out of the starter code. In a file that the
    /// student designs from scratch, and in those of an exchange, unused imports are deleted too.
    fn clean_imports(
        &self,
        file: &Path,
        text: &str,
        kept_items: &KeptItems,
        removed_modules: &BTreeSet<PathBuf>,
    ) -> Result<String> {
        let module = self.crates.module_of(file).unwrap_or_default();
        let crate_name = module.split("::").next().unwrap_or_default();
        let is_module = |name: &str| removed_modules.iter().any(|module| module.ends_with(name));
        trim::filter_imports(text, &|import, names| {
            let is_removed = import.is_same_crate
                && (kept_items.is_removed(crate_name, import.parent_segment, import.name)
                    || is_module(import.name));
            let is_used = import.public || names.uses_word(import.alias);
            let is_needed = match self.student_share_of(file) {
                Some(Share::Whole) => is_used,
                // The given code may need a trait without naming it, and a doc comment may link to the name.
                _ if self.without_imports.contains(file) => {
                    is_used || import.alias == "_" || text.contains(&format!("[`{}", import.alias))
                }
                _ => true,
            };
            !is_removed && is_needed
        })
    }
}

fn rewrite_file(files: &mut Files, file: &Path, rewrite: impl FnOnce(&str) -> Result<String>) -> Result<()> {
    let Some(content) = files.get_mut(file) else { return Ok(()) };
    let changed =
        rewrite(std::str::from_utf8(&content.bytes)?).with_context(|| format!("{}", file.display()))?;
    content.bytes = changed.into_bytes();
    Ok(())
}

/// Returns the names of the submodules of `file` whose files are in `removed_modules`.
fn removed_submodules(file: &Path, removed_modules: &BTreeSet<PathBuf>) -> Vec<String> {
    let folder = submodule_folder(file);
    let submodules = removed_modules.iter().filter(|module| module.parent() == Some(&folder));
    submodules.filter_map(|module| Some(module.file_name()?.to_str()?.to_owned())).collect()
}
