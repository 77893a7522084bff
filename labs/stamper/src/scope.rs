//! Reduces a student tree to the packages, pages, hunts and make targets that its assigned parts need.

use std::path::Path;

use anyhow::{Result, ensure};
use course::config;
use course::manifest::{Part, read_folder, suite_manifest};
use course::tree::{self, Content, Files};
use serde::Deserialize;

use crate::level::HandedOut;
use crate::workspace::read;
use crate::{Open, Stamper, pages};

const HUNTS: &str = "labs/hunts";

/// The start of a hunt's description.
#[derive(Deserialize)]
struct Hunt {
    name: String,
    part: String,
}

impl Stamper {
    /// Assigns only the parts of `open` up to `last`, which is a part or a group of parts.
    ///
    /// # Errors
    /// `last` does not exist, or no graded part remains.
    pub fn until(mut self, open: &Open, last: &str) -> Result<Stamper> {
        let end = self.course.target(last)?.1.iter().map(|part| part.order).max();
        let mut parts = self.open_parts(open)?;
        parts.retain(|part| Some(part.order) <= end && self.config.is_graded(&self.course, part));
        ensure!(!parts.is_empty(), "no part would be left to write: choose a later last part than {last}");
        let ids = Vec::from_iter(parts.iter().map(|part| part.id.clone()));
        self.assigned.weights.retain(|id, _| ids.contains(id));
        self.assigned.added_tests.retain(|test| ids.contains(&test.part));
        self.assigned.parts = Some(ids);
        Ok(self)
    }

    /// Keeps what the student tree in `folder` already has, so that an update can neither remove a student's work
    /// nor turn a function that was handed out into a hole.
    ///
    /// # Errors
    /// The tree's handout is damaged.
    pub fn keeping(mut self, folder: &Path) -> Result<Stamper> {
        self.unneeded.retain(|path| !folder.join(path).exists());
        self.handed_out = HandedOut::read(folder, &self.student_crates())?;
        Ok(self)
    }

    /// Returns the files and folders that no assigned part needs.
    ///
    /// A tree describes each part whose code it has. It keeps the chapters and hunts of those up to the last assigned
    /// one, because later parts build on them.
    pub(crate) fn find_unneeded(&self) -> Result<Vec<String>> {
        let unneeded_by = |parts: &[&Part]| {
            let is_needed = |ids: &[String]| parts.iter().any(|part| ids.contains(&part.id));
            let groups = self.settings.only_for.iter().filter(|group| !is_needed(&group.parts));
            Vec::from_iter(groups.flat_map(|group| group.paths.clone()))
        };
        let assigned = Vec::from_iter(self.assigned.graded_parts(&self.course));
        let (last, packages) = (assigned.last().map(|part| part.order), unneeded_by(&assigned));
        let has_code = |part: &Part| !tree::left_out(&suite_manifest(&part.suite), &packages);
        let (taught, others): (Vec<&Part>, Vec<&Part>) =
            self.course.parts.iter().partition(|part| Some(part.order) <= last && has_code(part));
        let mut paths = unneeded_by(&taught);
        for part in others {
            paths.extend(["", "/hints"].map(|folder| format!("{}{folder}/{}", pages::FOLDER, part.handout)));
            paths.extend((!has_code(part)).then(|| format!("labs/parts/{}.toml", part.id)));
            for hunt in
                read_folder::<Hunt>(&self.root.join(HUNTS))?.iter().filter(|hunt| hunt.part == part.id)
            {
                paths.extend(["toml", "json"].map(|extension| format!("{HUNTS}/{}.{extension}", hunt.name)));
            }
        }
        Ok(paths)
    }

    /// Returns whether the generated trees have the code of `part`, solved or not.
    pub(crate) fn has_code_of(&self, part: &Part) -> bool {
        !tree::left_out(&suite_manifest(&part.suite), &self.unneeded)
    }

    /// Removes the unneeded files, and the mentions of their parts in `course.toml` and in the help of `make`.
    pub(crate) fn reduce_to_assigned_parts(&self, files: &mut Files) -> Result<()> {
        files.retain(|file, _| !tree::left_out(file, &self.unneeded));
        let mut assigned = self.assigned.clone();
        assigned.dropped_tests.retain(|test| {
            let part = self.course.part(test.split("::").next().unwrap_or_default());
            part.is_ok_and(|part| self.has_code_of(part))
        });
        if assigned != self.config {
            files.insert(config::FILE.into(), Content::new(toml::to_string(&assigned)?));
        }
        if assigned.parts.is_some() {
            let names_other_part = |line: &str| {
                let name =
                    line.strip_prefix("\t@echo '  make project").and_then(|rest| rest.split(' ').next());
                let parts = name.and_then(|name| self.course.target(name).ok()).unwrap_or_default().1;
                parts.iter().any(|part| !assigned.is_graded(&self.course, part))
            };
            let makefile = read(files, Path::new("Makefile"))?;
            let lines = makefile.split_inclusive('\n').filter(|line| !names_other_part(line));
            files.insert("Makefile".into(), Content::new(String::from_iter(lines)));
        }
        Ok(())
    }
}
