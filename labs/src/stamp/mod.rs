//! Student trees, stamped out of the reference.
//!
//! A stamped tree is a copy of the reference in which the bodies of the open parts' holes say `todo!("2aa: <path>")`
//! and their dropped helpers are gone; every other byte of the source stays as it is. What students do not need
//! (`leave_out` in `labs/stamp.toml`) is not copied, what only they need (`labs/overlay`) is added, and lints about
//! unused code are switched off, since an open hole uses nothing. Trees of the open [`level`] have less. Solved parts may be
//! sealed ([`seal`]).

pub mod edit;
pub mod handout;
pub mod level;
pub mod links;
mod lock;
pub mod seal;
pub mod tree;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::config::CourseConfig;
use crate::holes;
pub use crate::manifest::hole_body;
use crate::manifest::{Course, Hole, Part};
use crate::syntax::Crates;
use edit::Edit;
use level::OpenLevel;
pub use tree::MARK;

/// Which parts are open in a stamped tree.
#[derive(Clone, Debug)]
pub enum Open {
    /// This part and all later ones.
    From(String),
    /// All but these.
    AllBut(Vec<String>),
}

/// What is left out of stamped trees: `labs/stamp.toml`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Files, and folders with a slash at the end, that students do not get.
    #[serde(default)]
    pub leave_out: Vec<String>,
    /// The ids of all parts. Stamping fails if one has no manifest, because its solution would be handed out.
    #[serde(default)]
    pub parts: Vec<String>,
}

/// How much of the open parts is left in a student tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Level {
    /// All but the bodies that students write.
    Guided,
    /// Only what others use.
    Open,
}

impl Level {
    /// What makes trees of this level of the course at `root`.
    pub fn stamper(self, root: &Path) -> Result<Stamper> {
        match self {
            Level::Guided => Stamper::new(root),
            Level::Open => Stamper::new(root)?.open_level(),
        }
    }
}

/// Stamps trees out of one reference.
pub struct Stamper {
    root: PathBuf,
    course: Course,
    config: CourseConfig,
    crates: Crates,
    settings: Settings,
    /// Trees of the open level; else of the guided one.
    level: Option<OpenLevel>,
    /// Whether what is solved can be read.
    is_sealed: bool,
    /// Tells the packages of stamped trees from others; else their first open part and their level do.
    label: Option<String>,
}

impl Stamper {
    /// A stamper for the reference tree at `root`.
    pub fn new(root: &Path) -> Result<Stamper> {
        let file = root.join("labs/stamp.toml");
        let settings: Settings = match std::fs::read_to_string(&file) {
            Ok(text) => toml::from_str(&text).with_context(|| format!("in {}", file.display()))?,
            Err(_) => Settings::default(),
        };
        let (course, crates) = (Course::load(root)?, Crates::find(root)?);
        for id in &settings.parts {
            ensure!(
                course.part(id).is_ok(),
                "labs/parts/{id}.toml is missing, and students would get the solution of that part. Restore the \
                 file. To leave the part out of the course, remove it from `parts` in course.toml"
            );
        }
        Ok(Stamper {
            root: root.into(),
            config: CourseConfig::load(root, &course)?,
            course,
            crates,
            settings,
            level: None,
            is_sealed: false,
            label: None,
        })
    }

    /// The same, for trees that take each other's place: what two of them have in common is built once.
    pub fn in_one_place(self, label: &str) -> Stamper {
        Stamper { label: Some(label.into()), ..self }
    }

    /// The same, for trees that have `folder`, which students do not get, but for what is `without`.
    pub fn with(mut self, folder: &str, without: &[&str]) -> Stamper {
        self.settings.leave_out.retain(|left_out| left_out != folder);
        self.settings.leave_out.extend(without.iter().map(|left_out| (*left_out).to_owned()));
        self
    }

    /// The same, for trees of the open level.
    pub fn open_level(mut self) -> Result<Stamper> {
        let level = OpenLevel::load(&self.root)?;
        self.settings.leave_out.extend(level.leave_out.iter().cloned());
        self.level = Some(level);
        Ok(self)
    }

    /// The same, for trees in which nobody reads how the solved parts are solved.
    pub fn sealed(self) -> Stamper {
        Stamper { is_sealed: true, ..self }
    }

    /// The course that the reference's manifest describes.
    pub fn course(&self) -> &Course {
        &self.course
    }

    /// The parts that are open.
    pub fn open_parts(&self, open: &Open) -> Result<Vec<&Part>> {
        match open {
            Open::From(first) => {
                // Several parts, such as 2c, begin with their first.
                let (_, first) = self.course.target(first)?;
                let first = first.iter().map(|part| part.order).min();
                Ok(self.course.parts.iter().filter(|part| Some(part.order) >= first).collect())
            }
            Open::AllBut(solved) => {
                for id in solved {
                    self.course.part(id)?;
                }
                Ok(self.course.parts.iter().filter(|part| !solved.contains(&part.id)).collect())
            }
        }
    }

    /// Writes a student tree to `out`, which must be new, empty, or (with `again`) an earlier stamp; then only what
    /// differs is written. Returns how many bodies are open.
    pub fn stamp(&self, open: &Open, out: &Path, again: bool) -> Result<usize> {
        let (files, holes) = self.files(open)?;
        tree::write(&handout::add_to(files)?, out, again)?;
        Ok(holes)
    }

    /// Returns the files of a student tree, without its packed handout, and the number of open bodies.
    pub fn files(&self, open: &Open) -> Result<(tree::Files, usize)> {
        let mut parts = self.open_parts(open)?;
        // The course omits these parts, but later parts are built on them.
        let last = self.config.graded_parts(&self.course).map(|part| part.order).max();
        let is_skipped = |part: &Part| !self.config.is_graded(&self.course, part) && Some(part.order) < last;
        parts.retain(|part| !is_skipped(part));
        let is_open = |part: &Part| parts.iter().any(|open| open.id == part.id);
        let solved: Vec<&Part> = self.course.parts.iter().filter(|part| !is_open(part)).collect();
        let mut edits = self.edits(&parts)?;
        for part in solved.iter().filter(|part| self.is_sealed || is_skipped(part)) {
            for (file, edit) in self.seals(part)? {
                edits.entry(file).or_default().push(edit);
            }
        }
        let mut files = tree::of_course(&self.root, &self.settings.leave_out)?;
        for (file, edits) in &edits {
            let content = files.get_mut(file).with_context(|| format!("{} is left out", file.display()))?;
            let text = std::str::from_utf8(&content.bytes).with_context(|| format!("{}", file.display()))?;
            content.bytes = edit::apply(text, edits)?.into_bytes();
        }
        self.drop_tests(&mut files)?;
        let mut left_out = self.settings.leave_out.clone();
        let mut open: Vec<Part> = parts.iter().map(|part| (*part).clone()).collect();
        if let Some(level) = &self.level {
            let before: Vec<PathBuf> = files.keys().cloned().collect();
            open = level.apply(&self.course, &self.crates, &parts, &mut files)?;
            let gone = before.iter().filter(|file| !files.contains_key(*file));
            left_out.extend(gone.map(|file| file.display().to_string()));
        }
        self.list_holes(solved.into_iter().chain(&open), &mut files)?;
        for (file, content) in
            files.iter_mut().filter(|(file, _)| file.extension().is_some_and(|e| e == "md"))
        {
            let text = std::str::from_utf8(&content.bytes)?;
            content.bytes = links::unlink(file, text, &left_out).into_bytes();
        }
        self.finish(&parts, &mut files)?;
        Ok((files, open.iter().map(|part| part.holes.len()).sum()))
    }

    /// Makes a workspace of its own out of the files, and says in it what is open.
    fn finish(&self, parts: &[&Part], files: &mut tree::Files) -> Result<()> {
        let manifest = files.get_mut(Path::new("Cargo.toml")).context("the tree has no Cargo.toml")?;
        let text = relax(std::str::from_utf8(&manifest.bytes)?)?;
        manifest.bytes = fewer_members(&text, &self.settings.leave_out).into_bytes();
        let first = parts.first().map_or("none", |part| part.id.as_str());
        let level = if self.level.is_some() { "open" } else { "guided" };
        let sealed = if self.is_sealed { "-sealed" } else { "" };
        let label = self.label.clone().unwrap_or_else(|| format!("from-{first}-{level}{sealed}"));
        tree::relabel(files, &label)?;
        lock::prune(files)?;
        tree::overlay(&self.root.join("labs/overlay"), first, files)?;
        if self.level.is_some() {
            tree::overlay(&self.root.join(level::OVERLAY), first, files)?;
        }
        let ids: Vec<_> = parts.iter().map(|part| format!("{:?}", part.id)).collect();
        let mark = format!(
            "# Describes how this tree was handed out. Do not edit it.\nformat = {}\nrelease = {:?}\n\
             level = {level:?}\nopen = [{}]\nsealed = {}\n",
            handout::FORMAT,
            tree::release(&self.root, files),
            ids.join(", "),
            self.is_sealed
        );
        files.insert(MARK.into(), tree::Content::new(mark));
        Ok(())
    }

    /// Puts the list of its functions into the chapter of each part: students read pages as they are, and not only the book.
    fn list_holes<'a>(&self, parts: impl Iterator<Item = &'a Part>, files: &mut tree::Files) -> Result<()> {
        for part in parts {
            let page = Path::new("docs/src").join(&part.handout);
            let Some(content) = files.get_mut(&page) else { continue };
            let (text, mark) = (std::str::from_utf8(&content.bytes)?, holes::mark(&part.id));
            if text.contains(&mark) {
                let table = holes::table(&self.root, &self.crates, part)?;
                content.bytes = text.replace(&mark, table.trim_end()).into_bytes();
            }
        }
        Ok(())
    }

    /// The edits that open these parts, by file.
    pub fn edits(&self, parts: &[&Part]) -> Result<BTreeMap<PathBuf, Vec<Edit>>> {
        let mut edits: BTreeMap<PathBuf, Vec<Edit>> = BTreeMap::new();
        let mut dropped = Vec::new();
        for part in parts {
            for hole in &part.holes {
                let (file, edit) = self.open_hole(part, hole).with_context(|| format!("part {}", part.id))?;
                edits.entry(file).or_default().push(edit);
            }
            for gone in &part.drops {
                let place = self.crates.locate(&gone.path).with_context(|| format!("part {}", part.id))?;
                let text = self.read(&place.file)?;
                edits.entry(place.file).or_default().push(Edit::removal(&text, place.item));
                dropped.push(gone.path.as_str());
            }
        }
        if !dropped.is_empty() {
            for (file, text) in self.sources()? {
                let gone = edits.get(&file).map_or(&[][..], Vec::as_slice);
                links::check_docs(&file, &text, gone, &dropped)?;
            }
        }
        Ok(edits)
    }

    /// The edits that seal a part: what is a hole while it is open, and the helpers that are gone then.
    pub fn seals(&self, part: &Part) -> Result<Vec<(PathBuf, Edit)>> {
        let (holes, drops) =
            (part.holes.iter().map(|hole| &hole.path), part.drops.iter().map(|gone| &gone.path));
        let mut seals = Vec::new();
        for path in holes.chain(drops) {
            let place = self.crates.locate(path).with_context(|| format!("part {}", part.id))?;
            if let (Some(body), None) = (place.body, place.refusal) {
                let text = self.read(&place.file)?;
                let words = seal::words(&text[body.clone()]).with_context(|| format!("in `{path}`"))?;
                let sealed = edit::block(&text, &body, &seal::close(&part.id, &words));
                seals.push((place.file, Edit { range: body, text: sealed }));
            }
        }
        Ok(seals)
    }

    /// The edit that opens one hole.
    pub fn open_hole(&self, part: &Part, hole: &Hole) -> Result<(PathBuf, Edit)> {
        let place = self.crates.locate(&hole.path)?;
        if let Some(reason) = place.refusal {
            anyhow::bail!("`{}` cannot be a hole: {reason}", hole.path);
        }
        let body = place.body.with_context(|| format!("`{}` has no body", hole.path))?;
        let inside = hole_body(part, hole)?;
        let text = self.read(&place.file)?;
        let filled = edit::block(&text, &body, &inside);
        Ok((place.file, Edit { range: body, text: filled }))
    }

    /// Where the reference's items are.
    pub fn crates(&self) -> &Crates {
        &self.crates
    }

    /// Text of a file of the reference.
    pub fn read(&self, file: &Path) -> Result<String> {
        std::fs::read_to_string(self.root.join(file))
            .with_context(|| format!("cannot read {}", file.display()))
    }

    /// Every Rust file of the crates in which students write.
    fn sources(&self) -> Result<Vec<(PathBuf, String)>> {
        let folders: Vec<_> =
            self.course.student_crates().iter().filter_map(|name| self.crates.folder(name)).collect();
        let files = tree::names(&self.root, &self.settings.leave_out)?;
        let inside = |file: &PathBuf| {
            file.extension().is_some_and(|e| e == "rs")
                && folders.iter().any(|folder| file.starts_with(folder))
        };
        files.into_iter().filter(inside).map(|file| Ok((file.clone(), self.read(&file)?))).collect()
    }

    /// Takes the reference's own tests out of the crates in which students write.
    fn drop_tests(&self, files: &mut tree::Files) -> Result<()> {
        let folders: Vec<_> =
            self.course.student_crates().iter().filter_map(|name| self.crates.folder(name)).collect();
        let mut gone = Vec::new();
        for (file, content) in files.iter_mut() {
            let ours =
                file.extension().is_some_and(|e| e == "rs") && folders.iter().any(|f| file.starts_with(f));
            if !ours {
                continue;
            }
            let text = String::from_utf8(std::mem::take(&mut content.bytes))?;
            let (kept, modules) =
                edit::without_tests(&text).with_context(|| format!("{}", file.display()))?;
            content.bytes = kept.into_bytes();
            let stem = file.with_extension("");
            let folder = match file.file_name().and_then(|name| name.to_str()) {
                Some("lib.rs" | "mod.rs") => file.parent().unwrap_or(Path::new("")).to_path_buf(),
                _ => stem,
            };
            gone.extend(modules.into_iter().map(|module| folder.join(module)));
        }
        files.retain(|file, _| {
            !gone.iter().any(|module| file.starts_with(module) || *file == module.with_extension("rs"))
        });
        Ok(())
    }
}

/// Open holes leave variables, imports and helpers unused: no reason to warn students.
fn relax(manifest: &str) -> Result<String> {
    const HEAD: &str = "[workspace.lints.rust]\n";
    ensure!(manifest.contains(HEAD), "Cargo.toml has no [workspace.lints.rust] to relax for open holes");
    let unused = format!(
        "{HEAD}# A body that is not written yet uses nothing.\nunused = {{ level = \"allow\", priority = -2 }}\n"
    );
    Ok(manifest.replacen(HEAD, &unused, 1).replace("\ntodo = \"deny\"\n", "\n"))
}

/// Packages that are left out are no members.
fn fewer_members(manifest: &str, leave_out: &[String]) -> String {
    let Some(start) = manifest.find("members = [") else { return manifest.into() };
    let end = manifest[start..].find(']').map_or(manifest.len(), |at| start + at);
    let mut members = manifest[start..end].to_owned();
    for folder in leave_out {
        let member = format!("{:?}", folder.trim_end_matches('/'));
        members = members.replace(&format!("{member}, "), "").replace(&format!(", {member}"), "");
    }
    format!("{}{members}{}", &manifest[..start], &manifest[end..])
}
