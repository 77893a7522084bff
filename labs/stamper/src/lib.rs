//! Generates ("stamps") student trees, the starter code that students receive, from the repository with the
//! reference solution.
//!
//! A student tree is a copy of that repository. In the unsolved parts of the course, each function that the
//! student must write (a *hole*) gets the body `todo!("2aa: <path>")`, and the solution's helpers are
//! removed. The rest of the source is unchanged. The staff's files (`settings`) and those of parts that are not
//! assigned (`scope`) are not copied, and files that only students need (`labs/overlay`) are added. Lints
//! about style and dead code are turned off. No crate keeps its own tests, and `cargo test` runs the graded
//! ones instead.
//!
//! The open [`level`], which is the default, removes more code. Parts that are handed out solved can be obfuscated
//! ([`seal`]). A tree that students will get also passes the two guards of `guards`.
//!
//! [`pages`] generates the text that the book's pages request, with [`holes`] and [`rules`].

mod book;
mod cargo_tests;
pub mod command;
mod dead_links;
mod generated;
mod guards;
pub mod holes;
mod leaks;
pub mod level;
mod lints;
mod lock;
pub mod pages;
pub mod passages;
pub mod rules;
mod scope;
mod settings;
mod workspace;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::config::{self, CourseConfig};
use course::edit::{self, Edit};
use course::manifest::{Course, Hole, Part, hole_body};
use course::syntax::{Crates, is_rust, submodule_folder};
use course::tree::{self, MARK};
use course::{added_tests, handout, seal};

pub use cargo_tests::{CARGO_PARTS, CARGO_TESTS};
pub use guards::Checked;
pub use leaks::Secrets;
use level::{HandedOut, OpenLevel};
use settings::Settings;

/// Selects the course parts that are left unsolved in a generated student tree.
#[derive(Clone, Debug)]
pub enum Open {
    /// The part with this id and all later parts are left unsolved.
    From(String),
    /// The parts with these ids are solved, and all others are left unsolved.
    AllBut(Vec<String>),
}

/// The difficulty level of a student tree: how much of the reference solution's structure remains in the
/// unsolved parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Level {
    /// All types and function signatures are given. Students fill in the missing function bodies.
    Guided,
    /// Only the types and functions that the rest of the project uses are declared. Students design the
    /// internals.
    #[default]
    Open,
}

impl Level {
    /// Returns the level of the student tree at `root`. The course's own tree has the guided level's design.
    pub fn of_tree(root: &Path) -> Level {
        if handout::Mark::of_tree(root).is_open_level() { Level::Open } else { Level::Guided }
    }

    /// Returns a generator of starter code for this difficulty level. `root` is the top folder of the
    /// course's repository.
    pub fn stamper(self, root: &Path) -> Result<Stamper> {
        match self {
            Level::Guided => Stamper::new(root),
            Level::Open => Stamper::new(root)?.open_level(),
        }
    }
}

/// A student tree whose code is final. It still has the files of all parts, so that its code does not depend on which
/// of them are assigned, and a course can grow.
struct Draft {
    files: tree::Files,
    /// The parts that are handed out solved.
    solved: Vec<Part>,
    /// The other parts, with the holes that they have at this level.
    unsolved: Vec<Part>,
    /// The course's files and folders that the tree lacks.
    left_out: Vec<String>,
}

/// Generates the starter code that students receive, by removing solutions from a copy of the course's
/// repository.
pub struct Stamper {
    root: PathBuf,
    course: Course,
    config: CourseConfig,
    /// The settings of the generated tree, which may assign fewer parts than `config`.
    assigned: CourseConfig,
    /// The files, and folders with a slash at the end, that no assigned part needs.
    unneeded: Vec<String>,
    /// The parts whose code only [`Stamper::with`] has added. They may be assigned later, so they are never solved.
    added_parts: Vec<String>,
    crates: Crates,
    settings: Settings,
    /// The configuration of the open level, at which students design the internals. `None` selects the guided
    /// level, at which they only fill in function bodies.
    level: Option<OpenLevel>,
    /// Whether the solutions of the solved parts are obfuscated, so that students do not read them by
    /// accident.
    is_sealed: bool,
    /// A suffix for the Cargo package versions in the generated starter code, so that cargo can tell
    /// different editions of that code apart. If `None`, the suffix is made from the difficulty level and the
    /// first course part that students must solve.
    version_suffix: Option<String>,
    /// The only files of the course that are copied. `None` allows all.
    tracked: Option<BTreeSet<PathBuf>>,
    /// The code that the tree which is being updated already has.
    handed_out: HandedOut,
    /// Whether the open level has the holes of its exchanges.
    has_exchanges: bool,
}

impl Stamper {
    /// Creates a generator of student trees from the reference tree at `root`, which contains the solutions.
    pub fn new(root: &Path) -> Result<Stamper> {
        let (course, crates, settings) = (Course::load(root)?, Crates::find(root)?, Settings::load(root)?);
        for id in &settings.parts {
            ensure!(
                course.part(id).is_ok(),
                "labs/parts/{id}.toml is missing, and students would get the solution of that part. Restore the \
                 file. To leave the part out of the course, remove it from `parts` in course.toml"
            );
        }
        let config = CourseConfig::load(root, &course)?;
        Ok(Stamper {
            root: root.into(),
            assigned: config.clone(),
            config,
            unneeded: Vec::new(),
            added_parts: Vec::new(),
            course,
            crates,
            settings,
            level: None,
            is_sealed: false,
            version_suffix: None,
            tracked: None,
            handed_out: HandedOut::default(),
            has_exchanges: true,
        })
    }

    /// Fixes the suffix of the Cargo package versions in the generated starter code to `label`.
    ///
    /// Use this when generating several editions of the starter code into one folder, one after another.
    /// Because the versions stay the same, cargo can reuse its build results for unchanged code.
    pub fn in_one_place(self, label: &str) -> Stamper {
        Stamper { version_suffix: Some(label.into()), ..self }
    }

    /// Adds `folders`, which students normally do not get, and the files of all parts to the generated trees. The paths
    /// in `exceptions` are still left out.
    pub fn with(mut self, folders: &[&str], exceptions: &[&str]) -> Stamper {
        let added = self.course.parts.iter().filter(|part| !self.has_code_of(part));
        self.added_parts = added.map(|part| part.id.clone()).collect();
        self.unneeded.clear();
        self.settings.leave_out.retain(|left_out| !folders.contains(&left_out.as_str()));
        self.settings.leave_out.extend(exceptions.iter().map(|left_out| (*left_out).to_owned()));
        self
    }

    /// Selects the open level for the generated trees: students get only the interfaces and design the rest.
    pub fn open_level(mut self) -> Result<Stamper> {
        self.level = Some(OpenLevel::load(&self.root)?);
        Ok(self)
    }

    /// Makes the open level hand out no function that students write at the guided level.
    pub fn without_exchanges(self) -> Stamper {
        Stamper { has_exchanges: false, ..self }
    }

    /// Adds the holes that only the open level has to [`Stamper::course`], for checks that cover both levels.
    pub fn with_holes_of_both_levels(mut self) -> Result<Stamper> {
        OpenLevel::load(&self.root)?.add_all_holes_to(&mut self.course);
        Ok(self)
    }

    /// Makes the generated trees contain the solved parts in obfuscated (encoded) form, so that students do
    /// not read them by accident.
    pub fn sealed(self) -> Stamper {
        Stamper { is_sealed: true, ..self }
    }

    /// Returns the description of the course's parts, as read from `labs/parts` in the reference tree.
    pub fn course(&self) -> &Course {
        &self.course
    }

    /// Returns the course parts that the student must write. `Open::From` selects the given part and all
    /// later ones. `Open::AllBut` selects every part except the listed ones.
    pub fn open_parts(&self, open: &Open) -> Result<Vec<&Part>> {
        match open {
            Open::From(first) => {
                // A group of parts, such as 2c, starts at its first part.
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

    /// Writes a student tree to `out`, which must be new or empty. With `overwrite`, `out` may be a tree that
    /// was generated earlier, and only changed files are written. Returns the number of function bodies that
    /// the student must write.
    pub fn stamp(&self, open: &Open, out: &Path, overwrite: bool) -> Result<usize> {
        let (files, holes) = self.files(open)?;
        tree::write(&handout::add_to(files)?, out, overwrite)?;
        Ok(holes)
    }

    /// Returns the files of a student tree, and the number of function bodies that the student must write.
    /// The files do not yet include `labs/handout.zip`, the archive of their original state.
    pub fn files(&self, open: &Open) -> Result<(tree::Files, usize)> {
        self.complete(open, self.draft(open)?)
    }

    /// Removes the solutions and the tests from the code of all parts.
    fn draft(&self, open: &Open) -> Result<Draft> {
        let unsolved = self.unsolved_parts(open)?;
        let is_unsolved = |id: &str| unsolved.iter().any(|part| part.id == id);
        let mut course = self.course.clone();
        let may_exchange = |id: &str| self.has_exchanges && is_unsolved(id);
        let level =
            self.level.as_ref().map(|level| level.for_tree(&mut course, &may_exchange, &self.handed_out));
        let mut files = self.course_files()?;
        for part in course.parts.iter_mut().filter(|part| is_unsolved(&part.id)) {
            self.keep_handed_out(part, &mut files)?;
        }
        let (parts, solved): (Vec<&Part>, Vec<&Part>) =
            course.parts.iter().partition(|part| is_unsolved(&part.id));
        let mut edits = self.edits(&parts)?;
        for part in solved.iter().filter(|part| self.is_sealed || self.is_skipped(part)) {
            for (file, edit) in self.seals(part)? {
                edits.entry(file).or_default().push(edit);
            }
        }
        for (file, edits) in &edits {
            let content = files.get_mut(file).with_context(|| {
                format!(
                    "{} is left out of student trees, but contains a function that must be edited for them: \
                     check `leave_out` in labs/stamp.toml",
                    file.display()
                )
            })?;
            let text = std::str::from_utf8(&content.bytes).with_context(|| format!("{}", file.display()))?;
            content.bytes = edit::apply_formatted(text, edits)?.into_bytes();
        }
        self.select_passages(level.as_ref(), &mut files)?;
        self.drop_modules(&parts, &mut files);
        drop_tests(&self.student_crates(), &mut files)?;
        let mut left_out = self.settings.leave_out.clone();
        let mut open: Vec<Part> = parts.iter().map(|part| (*part).clone()).collect();
        if let Some(level) = &level {
            let before: Vec<PathBuf> = files.keys().cloned().collect();
            open = level.apply(&course, &self.crates, &parts, &mut files)?;
            let removed = before.iter().filter(|file| !files.contains_key(*file));
            left_out.extend(removed.map(|file| file.display().to_string()));
        }
        for file in edits.keys() {
            let Some(content) = files.get_mut(file) else { continue };
            content.bytes =
                lints::allow_unused_parameters(std::str::from_utf8(&content.bytes)?)?.into_bytes();
        }
        self.drop_given_tests(&mut files)?;
        Ok(Draft { files, solved: solved.into_iter().cloned().collect(), unsolved: open, left_out })
    }

    /// Removes the functions that were handed out from the holes and the helpers of `part`, and from its manifest.
    fn keep_handed_out(&self, part: &mut Part, files: &mut tree::Files) -> Result<()> {
        let (holes, is_handed_out) =
            (part.holes.len(), |path: &String| self.handed_out.functions.contains(path));
        part.holes.retain(|hole| !is_handed_out(&hole.path));
        part.drops.retain(|helper| !is_handed_out(&helper.path));
        if part.holes.len() < holes { level::write_manifest(part, "this tree", files) } else { Ok(()) }
    }

    /// Reduces `draft` to the assigned parts, and generates its other files. Returns the same as [`Stamper::files`].
    fn complete(&self, open: &Open, draft: Draft) -> Result<(tree::Files, usize)> {
        let Draft { mut files, solved, unsolved, mut left_out } = draft;
        self.reduce_to_assigned_parts(&mut files)?;
        workspace::drop_missing_packages(&mut files)?;
        left_out.extend_from_slice(&self.unneeded);
        let mut graded =
            Vec::from_iter(unsolved.iter().filter(|part| self.assigned.is_graded(&self.course, part)));
        graded.sort_by_key(|part| part.order);
        let mut crates = self.course.student_crates();
        crates
            .retain(|name| self.crates.folder(name).is_some_and(|folder| !tree::left_out(folder, &left_out)));
        cargo_tests::add_cargo_tests(
            &self.root,
            &self.assigned,
            &self.crates.only(&crates),
            &graded,
            self.level.is_some(),
            &mut files,
        )?;
        self.complete_pages(&Vec::from_iter(solved.iter().chain(&unsolved)), &left_out, &mut files)?;
        self.finish(open, &mut files)?;
        Ok((files, graded.iter().map(|part| part.holes.len()).sum()))
    }

    /// Returns the parts that `open` selects, except those that are skipped.
    fn unsolved_parts(&self, open: &Open) -> Result<Vec<&Part>> {
        Ok(self.open_parts(open)?.into_iter().filter(|part| !self.is_skipped(part)).collect())
    }

    /// Returns whether the course omits `part`, although a later part is built on it.
    fn is_skipped(&self, part: &Part) -> bool {
        let last = self.config.graded_parts(&self.course).map(|part| part.order).max();
        !self.config.is_graded(&self.course, part)
            && Some(part.order) < last
            && !self.added_parts.contains(&part.id)
    }

    /// Reads the files that students get in some form. Of the folder of added tests, those are only the tests that
    /// `course.toml` lists as visible.
    fn course_files(&self) -> Result<tree::Files> {
        let visible = config::added_tests(&self.root)?.into_iter().filter(|test| !test.hidden);
        let visible = Vec::from_iter(visible.map(|test| test.file()));
        let mut files = tree::of_course(&self.root, &self.settings.leave_out)?;
        files.retain(|file, _| !file.starts_with(added_tests::FOLDER) || visible.contains(file));
        Ok(files)
    }

    /// Adds the files below the course's `folder` to `files`, as [`tree::overlay`] does.
    pub fn overlay(&self, folder: &Path, part: &str, files: &mut tree::Files) -> Result<()> {
        let is_tracked =
            |file: &Path| self.tracked.as_ref().is_none_or(|all| all.contains(&folder.join(file)));
        tree::overlay_selected(&self.root.join(folder), part, &is_tracked, files)
    }

    /// Turns `files` into a standalone Cargo workspace, and records in it which parts the student must write.
    fn finish(&self, open: &Open, files: &mut tree::Files) -> Result<()> {
        let manifest = files
            .get_mut(Path::new("Cargo.toml"))
            .context("cannot generate the starter code: the course's repository has no Cargo.toml")?;
        manifest.bytes = lints::relax_lints(std::str::from_utf8(&manifest.bytes)?)?.into_bytes();
        let first = self.unsolved_parts(open)?.first().map_or("none", |part| part.id.as_str());
        let level = if self.level.is_some() { "open" } else { "guided" };
        let sealed = if self.is_sealed { "-sealed" } else { "" };
        let label = self.version_suffix.clone().unwrap_or_else(|| format!("from-{first}-{level}{sealed}"));
        tree::relabel(files, &label)?;
        workspace::split_workspace(files, &self.course)?;
        self.overlay(Path::new("labs/overlay"), first, files)?;
        // A skipped part that the tree lacks was not handed out solved, and may be assigned later.
        let mut parts = self.open_parts(open)?;
        parts.retain(|part| !self.is_skipped(part) || !self.has_code_of(part));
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

    /// Returns, for each source file, the text edits that turn the reference solution into starter code for
    /// the course parts `parts`. The edits replace the function bodies that students must write, and delete
    /// the solution's helpers.
    pub fn edits(&self, parts: &[&Part]) -> Result<BTreeMap<PathBuf, Vec<Edit>>> {
        let mut edits: BTreeMap<PathBuf, Vec<Edit>> = BTreeMap::new();
        let mut dropped = Vec::new();
        for part in parts {
            for hole in &part.holes {
                let (file, edit) = self.open_hole(part, hole).with_context(|| format!("part {}", part.id))?;
                edits.entry(file).or_default().push(edit);
            }
            for removed in &part.drops {
                let place = self.crates.locate(&removed.path).with_context(|| format!("part {}", part.id))?;
                let text = self.read(&place.file)?;
                edits.entry(place.file).or_default().push(Edit::removal(&text, place.item));
                dropped.push(removed.path.as_str());
            }
        }
        if !dropped.is_empty() {
            for (file, text) in self.sources()? {
                let removed = edits.get(&file).map_or(&[][..], Vec::as_slice);
                // Removed helpers are private, so only their own crate can link to them.
                let is_in_crate = |path: &&str| {
                    let folder = path.split("::").next().and_then(|name| self.crates.folder(name));
                    folder.is_some_and(|folder| file.starts_with(folder))
                };
                dead_links::check_docs(
                    &file,
                    &text,
                    removed,
                    &Vec::from_iter(dropped.iter().copied().filter(is_in_crate)),
                )?;
            }
        }
        Ok(edits)
    }

    /// Returns the edits that replace the solution of `part` with an obfuscated (encoded) form: the bodies of
    /// the functions that students would write, and of their helpers.
    pub fn seals(&self, part: &Part) -> Result<Vec<(PathBuf, Edit)>> {
        let (holes, drops) =
            (part.holes.iter().map(|hole| &hole.path), part.drops.iter().map(|dropped| &dropped.path));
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

    /// Returns the edit that replaces the solution of one function with `todo!` or a placeholder, and the
    /// file that it applies to.
    pub fn open_hole(&self, part: &Part, hole: &Hole) -> Result<(PathBuf, Edit)> {
        let place = self.crates.locate(&hole.path)?;
        if let Some(reason) = place.refusal {
            anyhow::bail!(
                "`{}` cannot be a hole (a function whose body students write): {reason}",
                hole.path
            );
        }
        let body = place.body.with_context(|| {
            format!("the function `{}` has no body that could be removed for students to write", hole.path)
        })?;
        let placeholder = hole_body(part, hole)?;
        let text = self.read(&place.file)?;
        let new_body = edit::block(&text, &body, &placeholder);
        Ok((place.file, Edit { range: body, text: new_body }))
    }

    /// Returns the index that finds an item, such as a function, in the reference solution's source by its
    /// path.
    pub fn crates(&self) -> &Crates {
        &self.crates
    }

    /// Returns the crates in which students write code.
    pub fn student_crates(&self) -> Crates {
        self.crates.only(&self.course.student_crates())
    }

    /// Reads a file of the course's repository, which contains the reference solution. `file` is relative to
    /// the repository's top folder.
    pub fn read(&self, file: &Path) -> Result<String> {
        std::fs::read_to_string(self.root.join(file))
            .with_context(|| format!("cannot read {}", file.display()))
    }

    /// Returns the path and text of every Rust file in the crates in which students write.
    fn sources(&self) -> Result<Vec<(PathBuf, String)>> {
        let crates = self.student_crates();
        let files = tree::names(&self.root, &self.settings.leave_out)?;
        let is_student_source = |file: &PathBuf| is_rust(file) && crates.module_of(file).is_some();
        files
            .into_iter()
            .filter(is_student_source)
            .map(|file| Ok((file.clone(), self.read(&file)?)))
            .collect()
    }

    /// Removes the files of the modules that `parts` list as helpers of the reference solution.
    fn drop_modules(&self, parts: &[&Part], files: &mut tree::Files) {
        for dropped in parts.iter().flat_map(|part| &part.drops) {
            let mut names = dropped.path.split("::");
            let Some(folder) = names.next().and_then(|name| self.crates.folder(name)) else { continue };
            let module = folder.join(names.collect::<PathBuf>());
            files.retain(|file, _| !file.starts_with(&module) && file.with_extension("") != module);
        }
    }

    /// Removes the tests of the crates that students do not edit. The open level is derived before this, so
    /// that it keeps the items that only these tests use.
    fn drop_given_tests(&self, files: &mut tree::Files) -> Result<()> {
        drop_tests(&self.crates, files)?;
        let student_crates = self.student_crates();
        for source in self
            .crates
            .folders()
            .filter(|source| student_crates.folders().all(|student_folder| student_folder != *source))
        {
            let folder = source.parent().unwrap_or(source);
            if files.contains_key(&folder.join("Cargo.toml")) {
                workspace::drop_test_targets(files, folder)?;
            }
        }
        Ok(())
    }
}

/// Removes the unit tests from the source files of `crates`, and disables their doc tests.
fn drop_tests(crates: &Crates, files: &mut tree::Files) -> Result<()> {
    let mut test_modules = Vec::new();
    let is_source = |file: &Path| is_rust(file) && crates.module_of(file).is_some();
    for (file, content) in files.iter_mut().filter(|(file, _)| is_source(file)) {
        content.bytes = edit::ignore_doc_tests(std::str::from_utf8(&content.bytes)?).into_bytes();
        // Parsing is slow, and most files have no tests.
        if !String::from_utf8_lossy(&content.bytes).contains("#[cfg(test)]") {
            continue;
        }
        let text = String::from_utf8(std::mem::take(&mut content.bytes))?;
        let (kept, modules) = edit::without_tests(&text).with_context(|| format!("{}", file.display()))?;
        content.bytes = kept.into_bytes();
        test_modules.extend(modules.into_iter().map(|module| submodule_folder(file).join(module)));
    }
    files.retain(|file, _| {
        !test_modules.iter().any(|module| file.starts_with(module) || *file == module.with_extension("rs"))
    });
    Ok(())
}
