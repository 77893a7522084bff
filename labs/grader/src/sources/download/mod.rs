//! Finds the submissions in a folder or in a platform's bulk download, and the students who submitted them.

mod content;
mod gradescope;
pub(crate) mod graph;
mod group;
mod layout;
pub(crate) mod names;
mod origin;
mod repositories;
mod tables;
pub(crate) mod timeline;
mod unpack;
pub(crate) mod worksheet;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use labs::report::text::say;
use tempfile::TempDir;

use crate::text::plain;
use content::Content;
pub(crate) use group::SUPERSEDED;
use layout::Item;
pub use names::Platform;
pub(crate) use origin::Details;
pub use origin::{Origin, Submitter};
use timeline::Timeline;
use worksheet::Worksheet;

/// The file that marks a folder which `make collect` has written.
pub(crate) const COLLECTION_FILE: &str = "collection.toml";
/// Maximum number of nested folders and archives that are opened to reach the folder with the submissions.
const WRAPPERS_MAX: usize = 4;

/// One submission in the folder or archive that an instructor has downloaded from a platform such as Canvas.
#[derive(Clone, Debug)]
pub struct Submission {
    /// The submission's name, which is unique in the download and also names its result file.
    pub name: String,
    /// The file or folder to grade; `None` if the student submitted only documents.
    pub path: Option<PathBuf>,
    /// The reason why this submission's files could not be extracted from the class's archive, if that
    /// failed.
    pub error: Option<String>,
    /// The reason why the graded files may not be all of the student's work. Usually empty.
    pub remark: String,
    /// The students who made the submission, and its position among their attempts.
    pub origin: Origin,
}

impl Submission {
    fn new(origin: Origin, name: String, path: Option<PathBuf>) -> Submission {
        Submission { name, path, error: None, remark: String::new(), origin }
    }
}

/// The submissions to grade. Unpacked files are deleted when this value is dropped.
#[derive(Default)]
pub struct Download {
    /// The submissions, in the order of their names.
    pub submissions: Vec<Submission>,
    /// The files and folders that were found among the class's submissions but are not graded, each with the
    /// reason.
    pub skipped: Vec<(String, String)>,
    /// The canonical path of the folder or archive that contains the submissions. It is empty if the
    /// instructor listed the submissions individually on the command line.
    pub source: String,
    /// The details of each submission, by its name.
    pub(crate) details: BTreeMap<String, Details>,
    /// The history of each collected repository, by the name of the submission that stands for it.
    pub(crate) timelines: BTreeMap<String, Timeline>,
    pub(crate) worksheets: Vec<Worksheet>,
    unpack_failures: Vec<(PathBuf, String)>,
    temp_dirs: Vec<TempDir>,
}

impl Download {
    /// Takes each of `paths` as one submission, named after its file.
    ///
    /// # Errors
    /// Two paths have the same file name.
    pub fn of_paths(paths: &[PathBuf]) -> Result<Download> {
        let mut download = Download::default();
        for (name, path) in by_name(paths)? {
            let folder = std::path::absolute(path)?.parent().and_then(|folder| folder.canonicalize().ok());
            let sources = folder.map(|folder| folder.display().to_string()).into_iter().collect();
            let submission = Submission::new(Origin::plain(&name), name, Some(path.to_owned()));
            download.add(submission, Content::Code, Details { sources, ..Details::default() });
        }
        Ok(download)
    }

    /// Finds the submissions in the folder or zip archive `from`. The paths `ignored` are left out.
    ///
    /// # Errors
    /// `from` does not exist, cannot be unpacked, is a single course tree, or contains no submission.
    pub fn open(from: &Path, ignored: &[&Path]) -> Result<Download> {
        let display_path = from.display();
        let source = from.canonicalize().with_context(|| {
            format!(
                "cannot open {display_path}: give the folder or zip archive that contains the submissions"
            )
        })?;
        let ignored: Vec<PathBuf> = ignored.iter().filter_map(|path| path.canonicalize().ok()).collect();
        ensure!(
            !ignored.contains(&source),
            "{display_path} is also the output folder: choose another for --out"
        );
        let mut download = Download { source: source.display().to_string(), ..Download::default() };
        let top = if source.is_dir() {
            ensure!(
                !source.join(COLLECTION_FILE).exists(),
                "{display_path} holds collected repositories: grade them with `grade-all`, and give its \
                 output folder here"
            );
            source.clone()
        } else {
            ensure!(
                layout::is_zip(&source),
                "{display_path} is not a folder or a zip archive: unpack it first"
            );
            let unpacked = download.unpack(&source);
            unpacked.with_context(|| {
                format!(
                    "cannot unpack {display_path}: download it again, or extract it yourself and pass the \
                     folder"
                )
            })?
        };
        let folder = download.find_class_folder(&top, &ignored, WRAPPERS_MAX)?.unwrap_or(top);
        let items = layout::list(&folder, &ignored)?;
        let is_tree = |item: &Item| {
            layout::list(&item.path, &[])
                .is_ok_and(|entries| layout::is_single_submission(&item.path, &entries))
        };
        let is_packed_tree = !source.is_dir()
            && !layout::is_platform_download(&folder, &items)
            && only_candidate(&items).is_some_and(is_tree);
        ensure!(
            !layout::is_single_submission(&folder, &items) && !is_packed_tree,
            "{display_path} is one course tree, not a set of submissions: use `grade` for one submission, or \
             give the folder that contains all of them"
        );
        download.add_items(&folder, items)?;
        ensure!(
            download
                .submissions
                .iter()
                .any(|submission| submission.path.is_some() || submission.origin.platform != Platform::Plain),
            "{display_path} contains no submissions ({} entries were skipped): give the folder or zip \
             archive with one entry per student",
            download.skipped.len()
        );
        download.submissions.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(download)
    }

    /// Returns the submissions that can be graded, each with its path.
    pub fn with_code(&self) -> impl Iterator<Item = (&Submission, &Path)> {
        self.submissions.iter().filter_map(|submission| Some((submission, submission.path.as_deref()?)))
    }

    /// Returns a copy in which each submission has the name that `rename` returns for it. The unpacked files
    /// still belong to `self`.
    pub(crate) fn renamed(&self, rename: impl Fn(&Submission, &Details) -> String) -> Download {
        let (skipped, source) = (self.skipped.clone(), self.source.clone());
        let mut copy = Download {
            skipped,
            source,
            timelines: self.timelines.clone(),
            worksheets: self.worksheets.clone(),
            ..Download::default()
        };
        for submission in &self.submissions {
            let details = self.details.get(&submission.name).cloned().unwrap_or_default();
            let name = rename(submission, &details);
            copy.details.insert(name.clone(), details);
            copy.submissions.push(Submission { name, ..submission.clone() });
        }
        copy
    }

    /// Returns the folder that holds the submissions of the class, or `None` if there is none. Descends
    /// through at most `wrappers` folders or archives that only wrap a single entry.
    fn find_class_folder(
        &mut self,
        folder: &Path,
        ignored: &[PathBuf],
        wrappers: usize,
    ) -> Result<Option<PathBuf>> {
        let items = layout::list(folder, ignored)?;
        if layout::is_single_submission(folder, &items) {
            return Ok(None);
        }
        // One student's folder may hold logs and pictures besides the code.
        let may_be_submission = |item: &&Item| {
            item.path.is_dir() || content::classify_upload(&item.path, &item.name, true) == Content::Code
        };
        let mut submissions = items.iter().filter(|item| item.is_candidate()).filter(may_be_submission);
        if layout::is_platform_download(folder, &items) || submissions.nth(1).is_some() {
            return Ok(Some(folder.to_owned()));
        }
        let Some(only_item) = only_candidate(&items).filter(|_| wrappers > 0) else { return Ok(None) };
        if only_item.path.is_dir() {
            return self.find_class_folder(&only_item.path, ignored, wrappers - 1);
        }
        // An archive that cannot be unpacked is graded as a submission, and its result names the cause.
        let skipped = self.skipped.len();
        let unpacked = layout::is_zip(&only_item.path).then(|| self.unpack(&only_item.path).ok()).flatten();
        let class_folder =
            unpacked.map_or(Ok(None), |unpacked| self.find_class_folder(&unpacked, ignored, wrappers - 1))?;
        if class_folder.is_none() {
            self.skipped.truncate(skipped);
        }
        Ok(class_folder)
    }

    fn add_items(&mut self, folder: &Path, items: Vec<Item>) -> Result<()> {
        let mut metadata = gradescope::read(folder)?;
        let prefix = layout::classroom_prefix(folder, &items);
        let (mut uploads, mut reports, mut tables) = (Vec::new(), Vec::new(), Vec::new());
        let is_plain = prefix.is_some() || layout::only_resembles_canvas(&items);
        for item in items {
            if names::is_hidden(&item.name) {
                self.skip(&item.name, "a hidden or system file");
            } else if let Some(parsed) = names::parse(&item.name).filter(|_| !is_plain) {
                uploads.push((parsed, item));
            } else if item.is_candidate()
                || content::classify_upload(&item.path, &item.name, true) == Content::Code
            {
                let login = prefix.as_ref().and_then(|prefix| item.name.strip_prefix(prefix));
                let is_clone = login.is_some();
                let plain_origin = || (Origin::plain(login.unwrap_or(&item.name)), None);
                let (origin, time) = metadata.remove(&item.name).unwrap_or_else(plain_origin);
                let (error, content) = (
                    self.unpack_failure(&item.path),
                    content::classify_upload(&item.path, &item.name, false),
                );
                let path = (content >= Content::TooDeep || error.is_some()).then_some(item.path);
                let submission = Submission { error, ..Submission::new(origin, item.name, path) };
                self.add(submission, content, Details { time, is_clone, ..Details::default() });
            } else {
                self.skip(&item.name, "a document or metadata");
                tables.extend(item.name.to_lowercase().ends_with(".csv").then_some(item.path));
                reports.extend(names::is_report(&item.name).then_some(item.name));
            }
        }
        self.add_uploads(uploads)?;
        // A report may be all that a student submitted, unless its name contains that of a submission.
        reports.retain(|report| {
            !self.submissions.iter().any(|submission| report.contains(names::stem(&submission.name)))
        });
        for name in reports {
            self.add(Submission::new(Origin::plain(&name), name, None), Content::NoCode, Details::default());
        }
        for (name, (origin, time)) in metadata {
            let remark = format!("{} lists this submission, but its folder is missing", gradescope::FILE);
            let submission = Submission { remark, ..Submission::new(origin, name, None) };
            self.add(submission, Content::NoCode, Details { time, ..Details::default() });
        }
        tables.iter().try_for_each(|file| self.read_times(file))
    }

    /// Adds `submission`, which has `content`, to the list of submissions to grade. Its name is shortened if
    /// it is too long for a file name. The name gets a suffix if another submission already has it.
    fn add(&mut self, mut submission: Submission, content: Content, mut details: Details) {
        let mut name = names::shorten(&plain(&submission.name));
        while self.details.contains_key(&name) {
            name = names::shorten(&format!("{name}~{}", names::short_hash(submission.name.as_bytes())));
        }
        match content {
            Content::TooDeep => {
                let depth = content::DEPTH_MAX;
                submission.error = Some(format!("no code was found in the first {depth} levels of folders"));
            }
            Content::Pointer => {
                submission.remark =
                    "the submission has no source file, but a text with a link or code".to_owned();
            }
            Content::NoCode | Content::Code => {}
        }
        details.content = submission.path.as_deref().map(content::hash).unwrap_or_default();
        details.is_clone |= submission.path.as_ref().is_some_and(|path| path.join(".git").exists());
        details.sources.extend((!self.source.is_empty()).then(|| self.source.clone()));
        self.details.insert(name.clone(), Details { name: name.clone(), ..details });
        self.submissions.push(Submission { name, ..submission });
    }

    fn skip(&mut self, name: &str, reason: &str) {
        self.skipped.push((name.to_owned(), reason.to_owned()));
    }

    /// Returns the reason why a file at or below `path` could not be unpacked.
    fn unpack_failure(&self, path: &Path) -> Option<String> {
        self.unpack_failures.iter().find(|(file, _)| file.starts_with(path)).map(|(_, reason)| reason.clone())
    }

    pub(crate) fn temporary_folder(&mut self) -> Result<PathBuf> {
        let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
        let path = folder.path().to_owned();
        self.temp_dirs.push(folder);
        Ok(path)
    }

    fn unpack(&mut self, archive: &Path) -> Result<PathBuf> {
        say(format!("unpacking {}", plain(&archive.file_name().unwrap_or_default().to_string_lossy())));
        // The folder is named after the archive, because GitHub Classroom's folder name gives the assignment.
        let name = names::name_to_string(archive.file_stem().unwrap_or_default());
        let folder =
            self.temporary_folder()?.join(if name.ends_with("-submissions") { &name } else { "files" });
        std::fs::create_dir(&folder)?;
        let problems = unpack::unpack(archive, &folder)?;
        self.skipped.extend(problems.skipped);
        self.unpack_failures.extend(problems.failed);
        Ok(folder)
    }
}

fn only_candidate(items: &[Item]) -> Option<&Item> {
    let mut candidates = items.iter().filter(|item| item.is_candidate());
    candidates.next().filter(|_| candidates.next().is_none())
}

/// Returns the submissions by their file names, which are also the names of their results.
///
/// # Errors
/// Two submissions have the same name.
fn by_name(submissions: &[PathBuf]) -> Result<BTreeMap<String, &Path>> {
    let mut paths_by_name = BTreeMap::new();
    for submission in submissions {
        let name = submission.file_name().map(names::name_to_string);
        let name = name.with_context(|| {
            format!("the submission path {} does not end in a file or folder name", submission.display())
        })?;
        let duplicate = paths_by_name.insert(name.clone(), submission.as_path());
        ensure!(duplicate.is_none(), "two submissions are called {name}: rename one of them");
    }
    Ok(paths_by_name)
}
