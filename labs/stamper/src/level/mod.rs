//! Generates starter code for the "open" difficulty level, at which students get only the interface of each
//! course part and design the rest.
//!
//! At the "guided" level, only the function bodies that students must write (the holes) are missing from an
//! unsolved part. The helpers, private fields and whole files that the reference solution needs are still
//! there. The open level removes those too. It keeps the items that the solved parts, the tests and other
//! crates use, so the same tests grade both levels. Both have the same [tasks](course::tasks).
//!
//! Nearly all of this is computed: *an item is kept if kept code refers to it* (see `remains`).
//! `labs/levels/open.toml` lists the exceptions, and the parts in which students design files from scratch:
//!
//! ```toml
//! # Paragraphs of doc comments that are false at this level, identified by their first words. Markdown pages
//! # mark such passages themselves (see `passages`).
//! untrue = [{ file = "raft/src/lib.rs", start = "//! Each" }]
//! switch = ["raft::…::EXTENSIONS"]  # boolean constants that have the opposite value at this level
//! guided = ["5"]                    # parts that stay as in the guided level
//! keep = ["kv::…::Peer::wake"]      # items to keep although only the reference solution uses them
//!
//! [[whole]]                         # files that students design from scratch
//! part = "2aa"                      # the entry applies while this part is open
//! files = "raft/src/"               # these files lose all function bodies and all unlisted items
//! given = ["raft/src/types.rs"]     # exceptions to `files`, which stay unchanged
//! keep = ["raft::raft::Raft::tick"] # items to keep; a listed type keeps the members that other code uses
//! needed_by = ["2b"]                # parts whose tests need all the earlier parts of these files
//! untrue = []                       # further passages to remove while this entry applies
//!
//! [[stub]]                          # the body of a function that no part requires
//! path = "raft::raw_node::RawNode::lease_age"
//! body = "None"
//!
//! [[exchange]]                      # other holes than the guided level has (see `exchange`)
//! ```

mod docs;
mod domain;
mod exchange;
mod handed_out;
mod items;
mod names;
mod remains;
mod trim;
mod untrue;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::manifest::{Course, Hole, Part, hole_body};
use course::syntax::Crates;
use course::tasks::Tasks;
use course::tree::{Content, Files};
use serde::Deserialize;

use domain::{Domain, Passage, Whole};
use exchange::Exchange;
pub(crate) use handed_out::HandedOut;
use items::{Item, Share};
use names::Names;
use remains::KeptItems;

/// The path of the file that configures the open level, at which students get only the interfaces and design
/// the rest.
const FILE: &str = "labs/levels/open.toml";

/// The configuration of the open level, at which students design the internals themselves. It says which files
/// students write from scratch, and which items the starter code must keep. It is read from `labs/levels/open.toml`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenLevel {
    #[serde(default)]
    untrue: Vec<Passage>,
    #[serde(default)]
    switch: Vec<String>,
    #[serde(default)]
    pub(super) guided: Vec<String>,
    #[serde(default)]
    keep: Vec<String>,
    #[serde(default, rename = "whole")]
    wholes: Vec<Whole>,
    #[serde(default, rename = "stub")]
    stubs: Vec<Stub>,
    #[serde(default, rename = "exchange")]
    exchanges: Vec<Exchange>,
    /// The pages that get their guided passages, because their exchange does not apply.
    #[serde(skip)]
    pub(super) guided_pages: Vec<String>,
    /// The items that the published tree already has.
    #[serde(skip)]
    handed_out: BTreeSet<String>,
}

/// A default body that students receive instead of `todo!`, for a function that no part of the course asks
/// them to write (`[[stub]]` in `labs/levels/open.toml`).
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stub {
    path: String,
    body: String,
}

/// The functions that the student writes, in source order, each with the id of its part.
type StudentHoles = Vec<(String, Hole)>;

impl OpenLevel {
    /// Reads `labs/levels/open.toml` below `root`.
    pub fn load(root: &Path) -> Result<OpenLevel> {
        let text = std::fs::read_to_string(root.join(FILE)).with_context(|| format!("cannot read {FILE}"))?;
        toml::from_str(&text).with_context(|| format!("in {FILE}"))
    }

    /// Adds the holes of all exchanges to `course`, and removes none.
    pub(super) fn add_all_holes_to(&self, course: &mut Course) {
        self.exchanges.iter().for_each(|exchange| exchange.add_holes_to(course));
    }

    /// Returns this level for one tree, and applies its exchanges to `course`. An exchange applies only if
    /// `may_exchange` accepts all of its parts, and none of its holes is `handed_out` already.
    pub(super) fn for_tree(
        &self,
        course: &mut Course,
        may_exchange: &dyn Fn(&str) -> bool,
        handed_out: &HandedOut,
    ) -> OpenLevel {
        let applies = |exchange: &Exchange| {
            exchange.parts.iter().all(|id| may_exchange(id))
                && !exchange.paths().any(|path| handed_out.functions.contains(path))
        };
        let (exchanges, others): (Vec<_>, Vec<_>) = self.exchanges.iter().cloned().partition(applies);
        let mut level = self.clone();
        for exchange in &exchanges {
            exchange.apply_to(course);
            level.keep.extend_from_slice(&exchange.keep);
            level.untrue.extend_from_slice(&exchange.untrue);
            level.wholes.extend_from_slice(&exchange.wholes);
        }
        let guided_pages = others.into_iter().flat_map(|exchange| exchange.pages).collect();
        OpenLevel { exchanges, guided_pages, handed_out: handed_out.items.clone(), ..level }
    }

    /// Turns `files` into starter code for students who design the internals themselves.
    ///
    /// The parameter `open` lists the course parts to hand out unsolved. Their solutions are removed, along
    /// with helper code that nothing else needs. The files in `labs/parts` are updated to match.
    ///
    /// Returns those parts, each with the functions that students must write.
    pub fn apply(
        &self,
        course: &Course,
        crates: &Crates,
        open: &[&Part],
        files: &mut Files,
    ) -> Result<Vec<Part>> {
        let is_open = |whole: &&Whole| open.iter().any(|part| part.id == whole.part);
        let wholes: Vec<&Whole> = self.wholes.iter().filter(is_open).collect();
        let (guided, open_level_parts): (Vec<&Part>, Vec<&Part>) =
            open.iter().partition(|part| self.guided.contains(&part.id));
        let student_crates = crates.only(&course.student_crates());
        let domain =
            Domain::new(&student_crates, &open_level_parts, &wholes, self.exchanged_files(course, crates)?)?;
        let (student_items, mut used_names) = domain.read(files)?;
        self.keep_helpers_for(&guided, crates, &mut used_names)?;
        let holes = guided.iter().flat_map(|part| &part.holes).map(|hole| &hole.path);
        let keep = wholes.iter().flat_map(|whole| &whole.keep).chain(&self.keep).chain(holes).cloned();
        // In a file that is designed from scratch, only the tests decide which functions are required.
        let stays = |item: &&Item| {
            let is_interface =
                || self.exchanges.iter().any(|exchange| exchange.interfaces.contains(&item.file));
            item.share == Share::Holes
                && (self.handed_out.contains(&item.path) || item.public && is_interface())
        };
        let keep = keep.chain(student_items.iter().filter(stays).map(|item| item.path.clone())).collect();
        let remove = self.exchanges.iter().flat_map(|exchange| &exchange.remove).cloned().collect();
        let kept_items = KeptItems::decide(student_items, used_names, keep, remove);

        let student_holes = self.holes_to_write(course, crates, open, &kept_items)?;
        let stubs = self.stubs.iter().map(|stub| (stub.path.as_str(), stub.body.clone()));
        let mut bodies = BTreeMap::from_iter(stubs);
        for (id, hole) in &student_holes {
            bodies.insert(hole.path.as_str(), hole_body(course.part(id)?, hole)?);
        }
        domain.trim(files, &kept_items, &|path| bodies.get(path).cloned().unwrap_or_default())?;

        let mut parts: Vec<Part> = guided.into_iter().cloned().collect();
        for part in open_level_parts {
            let part = student_manifest(part, &domain, &student_holes, files);
            write_manifest(&part, "the open level", files)?;
            parts.push(part);
        }
        for passage in wholes.iter().flat_map(|whole| &whole.untrue).chain(&self.untrue) {
            let Passage { file, start } = passage;
            let content = files.get_mut(Path::new(file)).with_context(|| {
                format!("the configuration file {FILE} names the file {file}, which does not exist")
            })?;
            let text = untrue::without_passage(std::str::from_utf8(&content.bytes)?, start);
            let missing = || format!("{FILE}: no passage of {file} begins with `{start}`");
            content.bytes = text.with_context(missing)?.into_bytes();
        }
        for path in &self.switch {
            negate_constant(crates, path, files).with_context(|| format!("in `switch` of {FILE}"))?;
        }
        Ok(parts)
    }

    /// Returns the files in which the parts of the exchanges have holes, at either level.
    fn exchanged_files(&self, course: &Course, crates: &Crates) -> Result<BTreeSet<PathBuf>> {
        let mut files = BTreeSet::new();
        for exchange in &self.exchanges {
            let parts = course.parts.iter().filter(|part| exchange.parts.contains(&part.id));
            for path in parts.flat_map(|part| &part.holes).map(|hole| &hole.path).chain(&exchange.given) {
                files.insert(crates.locate(path).with_context(|| format!("in {FILE}"))?.file);
            }
        }
        Ok(files)
    }

    /// Makes sure that the starter code keeps the helpers that students need in the course parts `guided`. In
    /// those parts, students only fill in function bodies.
    ///
    /// `used_names` holds, for each crate, the identifiers that count as used, so that their definitions are
    /// not removed. This function adds the identifiers in the reference solutions of those parts.
    ///
    /// Also checks that all items listed in `labs/levels/open.toml` exist.
    fn keep_helpers_for(
        &self,
        guided: &[&Part],
        crates: &Crates,
        used_names: &mut BTreeMap<String, Names>,
    ) -> Result<()> {
        for hole in guided.iter().flat_map(|part| &part.holes) {
            let crate_name = hole.path.split("::").next().unwrap_or_default();
            used_names.entry(crate_name.to_owned()).or_default().add(&Names::of(&crates.body(&hole.path)?));
        }
        let listed = self.wholes.iter().flat_map(|whole| &whole.keep).chain(&self.keep);
        let stubs = self.stubs.iter().map(|stub| &stub.path);
        let removed = self.exchanges.iter().flat_map(|exchange| &exchange.remove);
        for path in listed.chain(stubs).chain(removed) {
            crates.locate(path).with_context(|| format!("in {FILE}"))?;
        }
        Ok(())
    }

    /// Returns the functions that the student must write, each with the id of its course part.
    ///
    /// `open` lists the parts that are handed out unsolved. `kept_items` says which functions the starter
    /// code still declares. Functions that were removed entirely are not returned.
    fn holes_to_write(
        &self,
        course: &Course,
        crates: &Crates,
        open: &[&Part],
        kept_items: &KeptItems,
    ) -> Result<StudentHoles> {
        let mut owners = BTreeMap::new();
        for part in open.iter().rev() {
            for hole in &part.holes {
                owners.insert(crates.locate(&hole.path)?.file, *part);
            }
        }
        let is_exchanged =
            |path: &str| self.exchanges.iter().flat_map(Exchange::paths).any(|hole| hole == path);
        let mut student_holes = Vec::new();
        for (item, _) in kept_items.all().filter(|(_, is_kept)| *is_kept) {
            for (path, _) in &item.functions {
                let listed = course.hole(path).filter(|(part, _)| open.iter().any(|open| open.id == part.id));
                match (listed, item.share) {
                    // A stub of the guided level is written for our design.
                    (Some((part, hole)), Share::Whole) if !is_exchanged(path) => {
                        student_holes.push((part.id.clone(), Hole { stub: None, ..hole.clone() }));
                    }
                    (Some((part, hole)), Share::Holes | Share::Whole) => {
                        student_holes.push((part.id.clone(), hole.clone()));
                    }
                    (None, Share::Whole) if self.stubs.iter().all(|stub| stub.path != *path) => {
                        student_holes.push(open_hole(path, open, owners.get(&item.file).copied())?);
                    }
                    _ => {}
                }
            }
        }
        Ok(student_holes)
    }

    /// Checks that the course omits no part that only students can write, and that a graded part needs.
    pub(super) fn check_omitted_parts(
        &self,
        course: &Course,
        crates: &Crates,
        graded: &[&Part],
    ) -> Result<()> {
        let is_graded = |id: &String| graded.iter().any(|part| part.id == *id);
        for whole in self.wholes.iter().filter(|whole| is_graded(&whole.part)) {
            for omitted in course.parts.iter().filter(|part| !is_graded(&part.id)) {
                let needs_it =
                    |part: &&&Part| part.order > omitted.order && whole.needed_by.contains(&part.id);
                let (Some(later), Some(hole)) = (graded.iter().find(needs_it), omitted.holes.first()) else {
                    continue;
                };
                ensure!(
                    !crates.locate(&hole.path)?.file.starts_with(&whole.files),
                    "part {0} needs part {1}, which course.toml omits. At the open level, students design all of \
                     {2}, so our solution of {1} does not fit their code. Add {1} to `parts`, or use LEVEL=guided",
                    later.id,
                    omitted.id,
                    whole.files
                );
            }
        }
        Ok(())
    }
}

/// Returns the hole for the function `path`, which only the open level has, with the id of its part. That is the
/// part among `open` whose task lists it, or else `first_in_file`, the first part that has a hole in its file.
fn open_hole(path: &str, open: &[&Part], first_in_file: Option<&Part>) -> Result<(String, Hole)> {
    for part in open {
        if let Some(hole) = Tasks::open_holes(part)?.into_iter().find(|hole| hole.path == path) {
            return Ok((part.id.clone(), hole));
        }
    }
    let part = first_in_file.or(open.first().copied()).context(
        "the starter code has a function for students to write, but no unsolved course part to put it in: leave \
         at least one part unsolved",
    )?;
    let handout = format!("{}#what-you-write", part.handout);
    Ok((part.id.clone(), Hole { path: path.to_owned(), handout, ..Hole::default() }))
}

/// Replaces the file of `part` in `labs/parts`, whose holes are those that `owner` has.
pub(super) fn write_manifest(part: &Part, owner: &str, files: &mut Files) -> Result<()> {
    let text = toml::to_string(part).with_context(|| format!("part {}", part.id))?;
    let text = format!("# Part {}: {}, as {owner} has it.\n{text}", part.id, part.title);
    files.insert(format!("labs/parts/{}.toml", part.id).into(), Content::new(text));
    Ok(())
}

/// Negates the boolean constant at `path`.
fn negate_constant(crates: &Crates, path: &str, files: &mut Files) -> Result<()> {
    let name = path.rsplit("::").next().unwrap_or(path);
    let content = files.get_mut(&crates.locate(path)?.file);
    let content = content.with_context(|| format!("student trees do not have the file of `{path}`"))?;
    let text = std::str::from_utf8(&content.bytes)?;
    let line = |value: bool| format!("const {name}: bool = {value};");
    let value = [true, false].into_iter().find(|value| text.contains(&line(*value)));
    let value = value.with_context(|| format!("`{path}` is neither `true` nor `false`"))?;
    content.bytes = text.replacen(&line(value), &line(!value), 1).into_bytes();
    Ok(())
}

/// Returns the manifest of `part` (its file in `labs/parts`) as students receive it, listing the functions
/// that remain for them to write.
///
/// The manifest's `restore` list names the files that the grader resets to the course's version. Files that
/// the student designs from scratch are taken off that list, because resetting them would discard the
/// student's work.
fn student_manifest(
    part: &Part,
    domain: &Domain<'_>,
    student_holes: &[(String, Hole)],
    files: &Files,
) -> Part {
    let holes = student_holes.iter().filter(|(id, _)| *id == part.id).map(|(_, hole)| hole.clone());
    let is_given = |file: &&String| {
        files.contains_key(Path::new(file.as_str()))
            && domain.student_share_of(Path::new(file.as_str())) != Some(Share::Whole)
    };
    let restore = part.restore.iter().filter(is_given).cloned().collect();
    Part { holes: holes.collect(), drops: Vec::new(), restore, ..part.clone() }
}
