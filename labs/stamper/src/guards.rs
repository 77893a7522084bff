//! The two guards of everything that is written for students: it has no file that git does not track, and no file
//! that holds a solution, a hidden test or an answer sheet.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use course::manifest::{Hole, Part};
use course::syntax::Place;
use course::tree::{self, Files};
use course::{added_tests, config};

use crate::leaks::{self, Secrets};
use crate::{Open, Stamper};

/// A student tree that holds no secret.
#[non_exhaustive]
pub struct Checked {
    /// Its files, without the handout.
    pub files: Files,
    /// The number of functions that the student must write.
    pub holes: usize,
    /// The code that no other file for its students may hold either.
    pub secrets: Secrets,
}

impl Stamper {
    /// Prepares to generate trees that students will get. Checks the tests that `course.toml` names, and leaves out
    /// what no assigned part needs, and the files that git does not track. Prints the names of the latter.
    ///
    /// # Errors
    /// A dropped or added test does not exist, or students would lack a visible test or the code of an omitted part.
    pub fn for_students(mut self) -> Result<Stamper> {
        self.config.check_dropped_tests(&self.root, &self.course)?;
        if let Some(level) = &self.level {
            let graded = Vec::from_iter(self.config.graded_parts(&self.course));
            level.check_omitted_parts(&self.course, &self.crates, &graded)?;
        }
        self.unneeded = self.find_unneeded()?;
        self.tracked = tracked_files(&self.root)?;
        let (tests, mut files) = (config::added_tests(&self.root)?, tree::names_of_course(&self.root, &[])?);
        let is_untracked = |file: &Path| self.tracked.as_ref().is_some_and(|all| !all.contains(file));
        for test in &tests {
            test.description(&self.root)?;
            let file = test.file();
            ensure!(
                test.hidden || !is_untracked(&file),
                "git does not track the visible test {0}: run `git add {0}`",
                file.display()
            );
            files.retain(|other| *other != file);
        }
        for file in files {
            let reason = if file.starts_with(added_tests::FOLDER) {
                "course.toml does not list it as a test"
            } else if is_untracked(&file) {
                "git does not track it"
            } else {
                continue;
            };
            anstream::println!(
                "Left out {}, because {reason}.",
                leaks::printable(&file.display().to_string())
            );
            self.settings.leave_out.push(file.display().to_string());
        }
        self.warn_of_incomplete_pages()?;
        let course_files = BTreeSet::from_iter(tree::names_of_course(&self.root, &[])?);
        let foreign_files = self.tracked.iter().flatten().filter(|file| {
            !course_files.contains(*file)
                && !tree::left_out(file, &self.settings.leave_out)
                && self.root.join(file).is_file()
        });
        for top in BTreeSet::from_iter(foreign_files.filter_map(|file| file.iter().next())) {
            anstream::println!(
                "Left out {}, because it is not in the course's folders. To hand it out, move it into docs.",
                leaks::printable(&top.to_string_lossy())
            );
        }
        Ok(self)
    }

    /// Does what [`Stamper::files`] does, unless a file of the tree holds one of its [`Stamper::secrets`].
    ///
    /// # Errors
    /// A file holds a secret, or the tree cannot be generated.
    pub fn checked_files(&self, open: &Open) -> Result<Checked> {
        let draft = self.draft(open)?;
        self.report_handed_out(open)?;
        let mut secrets = self.secrets(open, &draft.files)?;
        let (files, holes) = self.complete(open, draft)?;
        secrets.check(Path::new(""), &files)?;
        Ok(Checked { files, holes, secrets })
    }

    /// Prints the functions that a new tree would have as holes, but that stay handed out.
    fn report_handed_out(&self, open: &Open) -> Result<()> {
        let (mut course, unsolved) = (self.course.clone(), self.unsolved_parts(open)?);
        let is_unsolved = |id: &str| unsolved.iter().any(|part| part.id == id);
        self.level
            .iter()
            .for_each(|level| _ = level.for_tree(&mut course, &is_unsolved, &Default::default()));
        for part in course.parts.iter().filter(|part| is_unsolved(&part.id)) {
            let holes = part.holes.iter().filter(|hole| self.handed_out.functions.contains(&hole.path));
            let names = Vec::from_iter(holes.map(Hole::name)).join(", ");
            if !names.is_empty() {
                anstream::println!(
                    "Part {} keeps its holes, because students already have {names}. In a new course, they write \
                     those too.",
                    part.id
                );
            }
        }
        Ok(())
    }

    /// Returns the code that the students of the tree `files` must not get: the answer sheets, the hidden tests, and the
    /// solutions of the parts that `open` leaves unsolved or that are obfuscated, unless `course.toml` makes them
    /// public.
    ///
    /// # Errors
    /// A file of the course cannot be read.
    pub fn secrets(&self, open: &Open, files: &Files) -> Result<Secrets> {
        let (unsolved, mut secrets) = (self.unsolved_parts(open)?, Secrets::default());
        let is_secret = |part: &&Part| {
            self.is_sealed || self.is_skipped(part) || unsolved.iter().any(|open| open.id == part.id)
        };
        let (public, mut released) =
            (config::public_solutions(&self.root, &self.course)?, BTreeMap::<_, Vec<u64>>::new());
        for path in &public {
            let Place { file, body: Some(body), .. } = self.crates.locate(path)? else { continue };
            let trigrams = leaks::trigrams(self.read(&file)?[body].as_bytes());
            released.entry(file).or_default().extend(trigrams);
        }
        let given_trigrams = |file: &Path| -> HashSet<u64> {
            let given = files.get(file).into_iter().flat_map(|given| leaks::trigrams(&given.bytes));
            given.chain(released.get(file).into_iter().flatten().copied()).collect()
        };
        // The withheld code of each file, and the trigrams of its given code.
        let mut withheld = BTreeMap::<PathBuf, (String, HashSet<u64>)>::new();
        for part in self.course.parts.iter().filter(is_secret) {
            for path in
                part.holes.iter().map(|hole| &hole.path).chain(part.drops.iter().map(|dropped| &dropped.path))
            {
                let Place { file, body: Some(body), .. } = self.crates.locate(path)? else { continue };
                let solution = &self.read(&file)?[body];
                let (code, given) =
                    withheld.entry(file).or_insert_with_key(|file| (String::new(), given_trigrams(file)));
                secrets.add_solution(path, solution, given);
                code.push_str(solution);
            }
        }
        // The open level and a dropped module also withhold code that no part lists.
        for (file, text) in
            self.sources()?.into_iter().filter(|(file, _)| self.level.is_some() || !files.contains_key(file))
        {
            if self.has_public_helpers(&file, &public) {
                continue;
            }
            let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
            withheld.insert(file.clone(), (code.to_owned(), given_trigrams(&file)));
        }
        withheld.iter().for_each(|(file, (code, given))| secrets.add_withheld_code(file, code, given));
        for test in config::added_tests(&self.root)?.iter().filter(|test| test.hidden) {
            secrets.add_hidden_test(&test.file(), &self.read(&test.file())?);
        }
        secrets.add_answer_sheets();
        Ok(secrets)
    }

    /// Returns whether `file` is in the crate of a part that is `public` as a whole. Its solution needs the helpers there.
    fn has_public_helpers(&self, file: &Path, public: &BTreeSet<&str>) -> bool {
        let module = self.crates.module_of(file).unwrap_or_default();
        let is_public = |part: &&Part| part.holes.iter().all(|hole| public.contains(&*hole.path));
        let mut holes = self.course.parts.iter().filter(is_public).flat_map(|part| &part.holes);
        holes.any(|hole| hole.path.split("::").next() == module.split("::").next())
    }
}

/// Returns the files below `root` that git tracks, or `None` if no repository has the course.
fn tracked_files(root: &Path) -> Result<Option<BTreeSet<PathBuf>>> {
    let (listed, is_repository) = (tree::list_with_git(root, &["--cached"]), root.join(".git").exists());
    // The course may also be a folder of a larger repository.
    let tracked = BTreeSet::from_iter(if is_repository { listed? } else { listed.unwrap_or_default() });
    let has_course = tracked.contains(Path::new("Cargo.toml"));
    ensure!(
        has_course || !is_repository,
        "the repository {} does not track the course: add its files with `git add`, and commit them",
        root.display()
    );
    Ok(has_course.then_some(tracked))
}
