//! A class on git: the folder into which `make collect` fetches the students' repositories.
//!
//! ```text
//!   collection.toml   the version of the folder's format
//!   jdoe.toml         the address and the students of one repository, and what each collection saw
//!   jdoe.git/         its commits, including those that a rewritten history has dropped
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `record` | the contents of `jdoe.toml` |
//! | `mirror` | runs git |
//! | `fetch` | `make collect` |
//!
//! [`Collection`] offers `grade-all` the commits that the gradebook needs.

mod fetch;
mod mirror;
mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use labs::config::CourseConfig;
use labs::manifest::Course;

use crate::class;
use crate::download::{COLLECTION_FILE, Download};
pub use fetch::collect;
use mirror::Mirror;
use record::Record;

/// The collected repositories of a class.
pub struct Collection {
    folder: PathBuf,
    /// The record of each repository, by its name.
    records: BTreeMap<String, Record>,
}

impl Collection {
    /// Opens the collection in `folder`. Returns `None` if `make collect` has not written that folder.
    ///
    /// # Errors
    /// A record is damaged, or a newer grader wrote the folder.
    pub fn open(folder: &Path) -> Result<Option<Collection>> {
        if !folder.join(COLLECTION_FILE).is_file() {
            return Ok(None);
        }
        Ok(Some(Collection { records: record::read_all(folder)?, folder: folder.canonicalize()? }))
    }

    /// Calls `grade` with downloads of commits, until the gradebook in `out` has all that it needs for the
    /// assignment `target`, such as `project2aa`. `grade` must record its results in `out`.
    ///
    /// The first download only lists the repositories. The second has each student's last commit before the
    /// deadline. The others have later commits, for the students who could still gain points with them.
    ///
    /// # Errors
    /// `grade` fails, or one of the instructor's files in `out` is invalid.
    pub fn grade_in_rounds(
        &self,
        out: &Path,
        target: &str,
        (course, config): (&Course, &CourseConfig),
        mut grade: impl FnMut(&Download) -> Result<()>,
    ) -> Result<()> {
        let (mut offered, mut wanted) = (BTreeSet::new(), BTreeSet::new());
        loop {
            grade(&self.download(&wanted)?)?;
            offered.append(&mut wanted);
            wanted = &class::needed_commits(out, target, course, config)? - &offered;
            if wanted.is_empty() {
                return Ok(());
            }
        }
    }

    /// Returns the commits that the gradebook in `out` uses for the assignment `target`.
    ///
    /// # Errors
    /// One of the instructor's files in `out` is invalid, or the commits cannot be written to a temporary folder.
    pub fn used_commits(
        &self,
        out: &Path,
        target: &str,
        (course, config): (&Course, &CourseConfig),
    ) -> Result<Download> {
        self.download(&class::needed_commits(out, target, course, config)?)
    }

    /// Returns a download that lists all repositories, and has the files of the commits with the names `wanted`.
    fn download(&self, wanted: &BTreeSet<String>) -> Result<Download> {
        ensure!(
            !self.records.is_empty(),
            "{} has no repositories: run `make collect`",
            self.folder.display()
        );
        let mut download = Download::of_repositories(&self.folder);
        let folder = download.temporary_folder()?;
        let progress = progress::Progress::new("reading commits", wanted.len() as u64);
        for (name, record) in &self.records {
            let (timeline, mirror) = (record.timeline(name), Mirror::of(&self.folder, name));
            let commits = BTreeMap::from_iter(timeline.commits.iter().map(|commit| (&commit.name, commit)));
            for commit in commits.into_values().filter(|commit| wanted.contains(&commit.name)) {
                progress.update(download.with_code().count() as u64, commit.name.clone());
                let file = folder.join(format!("{}.tar", commit.name));
                let exported = mirror.export(&commit.id, &file).context("cannot read the commit");
                download.add_commit(name, &record.students, commit, file, exported.err());
            }
            download.add_repository(name, &record.students, timeline);
        }
        Ok(download)
    }
}
