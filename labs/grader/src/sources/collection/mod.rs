//! A class on git: the folder into which `make collect` fetches the students' repositories.
//!
//! ```text
//!   collection.toml   the version of the folder's format
//!   jdoe.toml         the address of one repository, and the references and students that each collection saw
//!   jdoe.git/         its commits, including those that a rewritten history has dropped
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `record` | the contents of `jdoe.toml` |
//! | `git`, `remote` | run git, locally and against a server |
//! | `mirror` | fetches into `jdoe.git`, and exports its commits |
//! | `activity` | asks GitHub when commits were pushed |
//! | `visibility` | finds out whether anyone can read a repository |
//! | `commits` | finds the parts that each commit works on, or has received solved |
//! | `fetch` | `make collect` |
//! | `unattended`, `storage` | the collections of the staff's job, and their shared objects |
//! | `feedback` | pushes feedback to a student's repository |
//!
//! [`Collection`] offers `grade-all` the commits that the gradebook needs.

mod activity;
mod commits;
mod feedback;
mod fetch;
pub(crate) mod git;
mod mirror;
mod record;
mod remote;
mod storage;
mod unattended;
mod visibility;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use course::manifest::Course;

use crate::files;
use crate::sources::download::graph::Graph;
use crate::sources::download::timeline::Timeline;
use crate::sources::download::{COLLECTION_FILE, Download, Submitter};
use crate::sources::roster::Roster;
use crate::text::plain;
use commits::CommitReader;
pub use fetch::{Addresses, Fetcher, collect};
pub(crate) use fetch::{member, submitter};
pub(crate) use mirror::FEEDBACK_BRANCH;
use mirror::Mirror;
use record::Record;
pub use remote::Remote;
pub(crate) use remote::identity;
pub(crate) use storage::compact;
pub(crate) use unattended::{Recorded, Status, collect_unattended};
pub(crate) use visibility::Anonymous;

/// The collected repositories of a class.
pub struct Collection {
    folder: PathBuf,
    /// The record of each repository, by its name.
    records: BTreeMap<String, Record>,
}

/// A repository of the collection, with all that the gradebook knows about it.
#[derive(Default)]
pub(crate) struct Repository<'a> {
    timeline: Timeline,
    /// The name of the mirror that has each commit. Other commits were collected into another folder.
    mirrors: BTreeMap<String, &'a str>,
}

impl Collection {
    /// Opens the collection in `folder`. Returns `None` if `make collect` has not written that folder.
    ///
    /// # Errors
    /// A record is damaged, or a newer grader wrote the folder.
    pub fn open(folder: &Path) -> Result<Option<Collection>> {
        if !files::exists(&folder.join(COLLECTION_FILE))? {
            return Ok(None);
        }
        Ok(Some(Collection { records: record::read_all(folder)?, folder: folder.canonicalize()? }))
    }

    /// Returns whether no repository has been collected, with or without success.
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Warns of each collected student whose address in the file `roster` has not been collected for that student.
    ///
    /// # Errors
    /// The roster is invalid.
    pub fn check_addresses(&self, roster: &Path) -> Result<()> {
        let (Roster { students }, addresses) = Roster::read_with_addresses(roster)?;
        for (student, address) in students.iter().zip(addresses).filter(|(_, address)| !address.is_empty()) {
            let submitter = submitter(student);
            let student_records = self.records.values().filter(|record| record.has_had(&submitter));
            let known_identities = Vec::from_iter(student_records.map(|record| identity(&record.address)));
            if !known_identities.is_empty() && !known_identities.contains(&identity(&address)) {
                let name = plain(student.title());
                anstream::eprintln!(
                    "grader: warning: the new address of {name} counts only after `make collect`"
                );
            }
        }
        Ok(())
    }

    /// Returns the address at which `students` now have their repository, if the one at `address` has left the roster.
    /// The new one need not have been fetched, but no other student may have had it, except those of the old one.
    pub(crate) fn new_address(&self, address: &str, students: &[Submitter]) -> Option<String> {
        let old =
            self.records.values().find(|record| identity(&record.address) == address && record.is_retired)?;
        let is_theirs = |new: &&Record| {
            !new.is_retired
                && !new.address.is_empty()
                && students
                    .iter()
                    .all(|student| new.last_members().iter().any(|member| member.student == *student))
                && new
                    .all_members()
                    .all(|member| students.contains(&member.student) || old.has_had(&member.student))
        };
        self.records.values().find(is_theirs).map(|record| identity(&record.address))
    }

    /// Pushes each of `pages` as `file` to the repository with its address, which is one without protocol and credentials.
    /// A public repository gets none. Calls `report` with the address, the name and the outcome of each.
    pub(crate) fn push_feedback<'a>(
        &self,
        remote: &Remote,
        file: &str,
        pages: impl ExactSizeIterator<Item = (&'a str, String)>,
        mut report: impl FnMut(&'a str, &str, Result<()>),
    ) {
        let progress = progress::Progress::new("pushing", pages.len() as u64);
        let anonymous = Anonymous::default();
        for (done, (address, text)) in (0..).zip(pages) {
            progress.update(done, "");
            let found = self.records.iter().find(|(_, record)| identity(&record.address) == address);
            let record =
                found.with_context(|| format!("it was not collected into {}", self.folder.display()));
            let outcome = record.and_then(|(_, Record { address, .. })| {
                ensure!(!anonymous.can_read(address)?, "anyone can read the repository: make it private");
                feedback::push(remote, address, file, &text)
            });
            progress.suspend(|| report(address, found.map_or(address, |(name, _)| name), outcome));
        }
    }

    /// Returns the collection that `path` is, or of which it is a repository.
    ///
    /// # Errors
    /// Those of [`Collection::open`].
    pub fn containing(path: &Path) -> Result<Option<Collection>> {
        let is_mirror = path.extension().is_some_and(|end| end == "git");
        Collection::open(if is_mirror { path.parent().unwrap_or(path) } else { path })
    }

    /// Writes the files of the commit with a `name` such as `jdoe@3f9c` to the tar archive `file`, as they were graded.
    ///
    /// # Errors
    /// No repository has that commit.
    pub fn export(&self, name: &str, file: &Path) -> Result<()> {
        let parts = name.rsplit_once('@').filter(|(_, id)| id.chars().all(|digit| digit.is_ascii_hexdigit()));
        let (stem, id) = parts.with_context(|| {
            format!("`{name}` names no commit: write it as the class page does, as in jdoe@3f9c")
        })?;
        // The output folder numbers a student's repositories by itself.
        let student = |stem: &str| stem.split('_').next().map(str::to_owned);
        for mirror in self.records.keys().filter(|mirror| student(mirror) == student(stem)) {
            let mirror = Mirror::of(&self.folder, mirror);
            let commits = mirror.git(&["rev-list", "--glob=refs/collected"]).unwrap_or_default();
            let found =
                Vec::from_iter(commits.lines().filter(|commit| commit.starts_with(&id.to_lowercase())));
            ensure!(found.len() < 2, "{name} may be several commits: write more digits");
            if let Some(commit) = found.first() {
                return mirror.export(commit, file);
            }
        }
        bail!("{name} was not collected into {}", self.folder.display())
    }

    /// Reads the repositories, and returns them by name. `merge` gets the name and the evidence of each in this
    /// collection, and returns them combined with what earlier collections have shown.
    pub(crate) fn repositories(
        &self,
        course: &Course,
        mut merge: impl FnMut(&str, Timeline) -> (String, Timeline),
    ) -> Result<BTreeMap<String, Repository<'_>>> {
        let last = record::last_collection(&self.records)
            .with_context(|| format!("{} has no repositories: run `make collect`", self.folder.display()))?;
        let (mut reader, mut repositories) =
            (CommitReader::new(course)?, BTreeMap::<_, Repository<'_>>::new());
        let progress = progress::Progress::new("reading repositories", self.records.len() as u64);
        for (stem, record) in &self.records {
            progress.update(repositories.len() as u64, stem.clone());
            let Record { address, collections, failures, error, is_retired, .. } = record.clone();
            let address = identity(&address);
            let mut timeline = Timeline {
                address,
                collections,
                failures,
                error,
                is_retired,
                graded: vec![last],
                ..Timeline::default()
            };
            if timeline.latest().is_none() {
                continue;
            }
            match reader.read(&Mirror::of(&self.folder, stem), &timeline.collections) {
                Ok(commits) => timeline.commits = commits,
                Err(error) => timeline.damage = Some(format!("{error:#}")),
            }
            let mirrors = Vec::from_iter(timeline.commits.iter().map(|commit| (commit.id.clone(), &**stem)));
            let (name, timeline) = merge(stem, timeline);
            let repository = repositories.entry(name).or_default();
            repository.timeline = timeline;
            repository.mirrors.extend(mirrors);
        }
        Ok(repositories)
    }

    /// Returns a download that lists all `repositories`, and has the files of the commits with the names
    /// `needed_commits`.
    pub(crate) fn download(
        &self,
        repositories: &BTreeMap<String, Repository<'_>>,
        needed_commits: &BTreeSet<String>,
    ) -> Result<Download> {
        let mut download = Download::of_repositories(&self.folder);
        let folder = download.temporary_folder()?;
        let progress = progress::Progress::new("reading commits", needed_commits.len() as u64);
        for (name, Repository { timeline, mirrors }) in repositories {
            let students = timeline.students();
            for node in Graph::new(timeline).nodes.iter() {
                let (id, commit) = (&node.commit.id, node.commit.name(name));
                let Some(mirror) = mirrors.get(id).filter(|_| needed_commits.contains(&commit)) else {
                    continue;
                };
                let file = folder.join(format!("{commit}.tar"));
                progress.update(download.with_code().count() as u64, commit);
                let exported =
                    Mirror::of(&self.folder, mirror).export(id, &file).context("cannot read the commit");
                download.add_commit(name, &students, node, file, exported.err());
            }
            download.add_repository(name, &students, timeline.clone());
        }
        Ok(download)
    }
}
