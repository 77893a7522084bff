//! The baselines, from which every build starts.
//!
//! A baseline is a copy of the build tree, with its `target` folder, after the unsolved course was built in it. It
//! has never held student code, and the sandbox can neither read nor write it. Cargo's cache is valid only at the
//! path where it was built, so all builds use one tree, which is reset to a baseline before each of them.
//!
//! A solution has more in common with another solution than with the unsolved course. So a baseline may be *primed*:
//! it then has the incremental caches of the reference solution, but neither its sources nor its libraries, which
//! student code could name and include.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use course::handout::Mark;
use course::tree::{self, Files, MARK};
use labs::parallel::lock;

use crate::submission::folders;

/// An unsolved tree that submissions start from. Each has a baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Skeleton {
    Guided,
    Open,
}

impl Skeleton {
    /// Returns the skeleton that has the level of the tree `files`.
    pub fn of(files: &Files) -> Skeleton {
        let mark = files.get(Path::new(MARK)).and_then(|mark| Mark::parse(&mark.bytes));
        if mark.is_some_and(|mark| mark.is_open_level()) { Skeleton::Open } else { Skeleton::Guided }
    }

    pub fn name(self) -> &'static str {
        match self {
            Skeleton::Guided => "guided",
            Skeleton::Open => "open",
        }
    }
}

/// The tree in which everything is built, and its baselines.
pub(super) struct BuildTree {
    /// The grader's build folder, which the caller has locked.
    folder: PathBuf,
    /// The time at which this process last reset the tree. No file of an earlier process is kept.
    reset_at: Mutex<SystemTime>,
}

impl BuildTree {
    pub fn new(folder: PathBuf) -> BuildTree {
        BuildTree { folder, reset_at: Mutex::new(SystemTime::UNIX_EPOCH) }
    }

    pub fn path(&self) -> PathBuf {
        self.folder.join("tree")
    }

    /// Resets the tree to the baseline of `skeleton`, and replaces its sources with `files`.
    pub fn write(&self, skeleton: Skeleton, files: &Files) -> Result<()> {
        let mut reset_at = lock(&self.reset_at);
        // A new baseline starts from that of the other level, whose libraries it shares.
        let candidates = [skeleton, Skeleton::Guided, Skeleton::Open];
        match candidates.into_iter().find(|skeleton| self.marker(*skeleton).exists()) {
            Some(skeleton) => folders::mirror(&self.baseline(skeleton), &self.path(), *reset_at)?,
            None => folders::remove(&self.path())?,
        }
        *reset_at = SystemTime::now();
        tree::write(files, &self.path(), true)
    }

    /// Runs `build` on the `unsolved` files of `skeleton`. If it succeeds, the tree becomes the skeleton's baseline.
    pub fn update_baseline<T>(
        &self,
        skeleton: Skeleton,
        unsolved: &Files,
        build: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.write(skeleton, unsolved)?;
        let output = build()?;
        self.save(skeleton, &[PathBuf::new()])?;
        Ok(output)
    }

    /// Runs `build` on the reference solution `solved`, and primes the existing baseline of `skeleton` with it if
    /// `build` returns true. Does nothing if it is already primed for this `version` of the tests named `tests`.
    pub fn prime_baseline(
        &self,
        skeleton: Skeleton,
        (tests, version): (&str, &str),
        solved: impl FnOnce() -> Result<Files>,
        build: impl FnOnce() -> Result<bool>,
    ) -> Result<()> {
        let record = Path::new("target").join(format!("primed-{tests}"));
        if std::fs::read_to_string(self.baseline(skeleton).join(&record)).is_ok_and(|old| old == version) {
            return Ok(());
        }
        self.write(skeleton, &solved()?)?;
        if !build()? {
            return Ok(());
        }
        std::fs::write(self.path().join(&record), version).context("cannot write to the build folder")?;
        let cache =
            Some(PathBuf::from("target/quick/incremental")).filter(|cache| self.path().join(cache).exists());
        self.save(skeleton, &Vec::from_iter(cache.into_iter().chain([record])))
    }

    /// Copies `paths` from the tree to the baseline of `skeleton`.
    fn save(&self, skeleton: Skeleton, paths: &[PathBuf]) -> Result<()> {
        let marker = self.marker(skeleton);
        folders::remove(&marker)?;
        // Only this function writes to a baseline, so all of its files count as untouched.
        let far_future = SystemTime::now() + Duration::from_secs(u32::MAX.into());
        for path in paths {
            folders::mirror(&self.path().join(path), &self.baseline(skeleton).join(path), far_future)?;
        }
        std::fs::write(&marker, "").with_context(|| format!("cannot write {}", marker.display()))
    }

    fn baseline(&self, skeleton: Skeleton) -> PathBuf {
        self.folder.join(format!("baseline-{}", skeleton.name()))
    }

    /// Returns the path of the file that exists only while the baseline of `skeleton` is complete.
    fn marker(&self, skeleton: Skeleton) -> PathBuf {
        self.baseline(skeleton).with_extension("complete")
    }
}

impl Drop for BuildTree {
    fn drop(&mut self) {
        // This only frees disk space, and keeps the copy out of the caches of grading platforms.
        let _ = folders::remove(&self.path().join("target"));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use course::tree::Content;

    use super::*;

    fn sources(text: &str) -> Files {
        Files::from([("src/lib.rs".into(), Content::new(text))])
    }

    /// Imitates a compiler, which adds the tree's source to its cache and writes a library. Returns the cache.
    fn compile(tree: &BuildTree) -> Result<String> {
        let (target, source) =
            (tree.path().join("target/quick"), fs::read_to_string(tree.path().join("src/lib.rs"))?);
        let cache = fs::read_to_string(target.join("incremental/cache")).unwrap_or_default() + &source;
        fs::create_dir_all(target.join("incremental"))?;
        fs::write(target.join("incremental/cache"), &cache)?;
        fs::write(target.join("library"), source)?;
        Ok(cache)
    }

    fn build(tree: &BuildTree, skeleton: Skeleton, source: &str) -> String {
        tree.write(skeleton, &sources(source)).unwrap();
        compile(tree).unwrap()
    }

    fn build_baseline(tree: &BuildTree, skeleton: Skeleton, source: &str) -> String {
        tree.update_baseline(skeleton, &sources(source), || compile(tree)).unwrap()
    }

    #[test]
    fn a_build_sees_its_baseline_and_no_other_submission() {
        let folder = tempfile::tempdir().unwrap();
        let tree = BuildTree::new(folder.path().to_owned());
        assert_eq!(build(&tree, Skeleton::Guided, "ann "), "ann ");
        assert_eq!(build_baseline(&tree, Skeleton::Guided, "guided "), "guided ");
        assert_eq!(build(&tree, Skeleton::Guided, "bob "), "guided bob ");
        assert_eq!(build_baseline(&tree, Skeleton::Open, "open "), "guided open ");
        assert_eq!(build(&tree, Skeleton::Open, "cy "), "guided open cy ");
        // A killed grader does not clean up.
        std::mem::forget(tree);
        assert_eq!(build(&BuildTree::new(folder.path().to_owned()), Skeleton::Guided, "di "), "guided di ");
    }

    #[test]
    fn priming_the_baseline_keeps_only_the_cache_of_one_successful_build() {
        let folder = tempfile::tempdir().unwrap();
        let tree = BuildTree::new(folder.path().to_owned());
        build_baseline(&tree, Skeleton::Guided, "guided ");
        for (source, succeeds) in [("broken ", false), ("reference ", true), ("again ", true)] {
            let build = || compile(&tree).map(|_| succeeds);
            tree.prime_baseline(Skeleton::Guided, ("2aa", "1"), || Ok(sources(source)), build).unwrap();
        }
        tree.write(Skeleton::Guided, &sources("ann ")).unwrap();
        assert_eq!(fs::read_to_string(tree.path().join("target/quick/library")).unwrap(), "guided ");
        assert_eq!(compile(&tree).unwrap(), "guided reference ann ");
    }

    #[test]
    fn a_failed_build_or_an_interrupted_copy_is_never_a_baseline() {
        let folder = tempfile::tempdir().unwrap();
        let tree = BuildTree::new(folder.path().to_owned());
        build_baseline(&tree, Skeleton::Guided, "guided ");
        let fail = || compile(&tree).and(Err::<(), _>(anyhow::anyhow!("killed")));
        assert!(tree.update_baseline(Skeleton::Guided, &sources("broken "), fail).is_err());
        assert_eq!(build(&tree, Skeleton::Guided, "ann "), "guided ann ");
        fs::remove_file(tree.marker(Skeleton::Guided)).unwrap();
        assert_eq!(build(&tree, Skeleton::Guided, "bob "), "bob ");
    }
}
