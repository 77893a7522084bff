//! Stores the results of many submissions in one folder: a row in `grades.csv` and a JSON file for each.
//!
//! A submission has one result for each assignment that it was graded for. Each result is stored with a
//! digest, a hash of everything that can affect it. A submission is graded again only if that digest changes,
//! or if its JSON file is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use labs::grade::Graded;
use serde::{Deserialize, Serialize};

use crate::files;
use crate::files::put;
use crate::results::report::Report;
use crate::submission::grader::SUBMISSION;
use crate::submission::key::Seeds;
use crate::text::plain;

/// The newest version of the output folder's format that this grader can read. The format includes how
/// results are signed.
pub(crate) const VERSION: i64 = 9;
/// The file in the grader's output folder whose `version` key gives the version of that folder's format. An
/// output folder without this file has version 1.
pub(crate) const VERSION_FILE: &str = "class.toml";

/// The tables that the grader writes into the output folder: the gradebook, and the import file of each platform.
pub(crate) const TABLES: [&str; 5] =
    ["gradebook.csv", "canvas.csv", "moodle.csv", "blackboard.csv", "brightspace.csv"];

/// Fails if a newer grader wrote the output `folder`. If [`VERSION_FILE`] is damaged, this check passes, and
/// the error is reported later when the file is loaded.
pub(crate) fn check_version(folder: &Path) -> Result<()> {
    let file = folder.join(VERSION_FILE);
    if !files::exists(&file)? {
        return Ok(());
    }
    let bytes = std::fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let table = toml::from_slice::<toml::Table>(&bytes).ok();
    let version = table.and_then(|table| table.get("version")?.as_integer()).unwrap_or(1);
    ensure!(
        version <= VERSION,
        "{} has version {version}, but this grader reads up to version {VERSION}: use a newer grader",
        file.display()
    );
    Ok(())
}

/// A line of `grades.csv`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grade {
    /// The submission's name, made safe for terminals and spreadsheets by `plain`.
    pub submission: String,
    /// The assignment that was graded, such as `project2aa`.
    pub target: String,
    /// Points earned.
    pub points: u32,
    /// Maximum points.
    pub max: u32,
    /// The overall outcome of the submission.
    pub status: Standing,
    /// A hash of everything that can affect the result. The submission is graded again only if it changes.
    pub digest: String,
    /// The signature over this row of `grades.csv` and the submission's result file. The grader signs only if
    /// the instructor has given it a secret key.
    pub seal: String,
}

/// The overall outcome of a submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Standing {
    /// Full points.
    #[serde(rename = "full")]
    Full,
    /// The submission was tested, and earned less than full points.
    #[serde(rename = "partial")]
    Partial,
    /// The submission does not compile.
    #[serde(rename = "does not compile")]
    Broken,
    /// The grader rejected the submission.
    #[serde(rename = "refused")]
    Rejected,
}

impl Standing {
    /// Returns the overall outcome of `graded`, or `None` if the grader failed and there is no valid result.
    pub fn of(graded: &Graded) -> Option<Standing> {
        let is_rejected = graded.broken.as_ref().is_some_and(|errors| errors.crate_name == SUBMISSION);
        match graded.status() {
            0 => Some(Standing::Full),
            1 => Some(Standing::Partial),
            2 if is_rejected => Some(Standing::Rejected),
            2 => Some(Standing::Broken),
            _ => None,
        }
    }
}

impl Grade {
    /// Computes a signature over this grade and `json`, the contents of its result file. The signature equals
    /// the stored [`Grade::seal`] unless the grade or the file was changed after signing.
    pub fn signature(&self, seeds: &Seeds, json: &str) -> String {
        let line = serde_json::to_string(&Grade { seal: String::new(), ..self.clone() });
        seeds.sign(&[&line.expect("a grade can always be serialized as JSON"), json])
    }
}

/// The output folder that stores the results of a class.
pub struct ResultStore {
    folder: PathBuf,
    /// The rows of `grades.csv`, by submission name and assignment name.
    grades: BTreeMap<(String, String), Grade>,
    /// The [subfolder files](subfolder_file) that exist.
    subfolder_files: BTreeSet<String>,
}

impl ResultStore {
    /// Opens an output folder, which may be new.
    ///
    /// # Errors
    /// The folder cannot be written, its `grades.csv` was not written by the grader, or a newer grader wrote
    /// it.
    pub fn open(folder: &Path) -> Result<ResultStore> {
        check_version(folder)?;
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let file = folder.join("grades.csv");
        let mut grades = BTreeMap::new();
        if files::exists(&file)? {
            let mut reader = csv::Reader::from_path(&file)?;
            for grade in reader.deserialize() {
                let grade: Grade = grade.with_context(|| {
                    format!("{} is not a gradebook that this grader wrote", file.display())
                })?;
                grades.insert((grade.submission.clone(), grade.target.clone()), grade);
            }
            let is_gradebook = !grades.is_empty() || reader.headers()?.iter().next() == Some("submission");
            ensure!(is_gradebook, "{} is not a gradebook that this grader wrote", file.display());
        }
        let mut subfolder_files = BTreeSet::new();
        for file in grades.values().map(subfolder_file) {
            if files::exists(&folder.join(&file))? {
                subfolder_files.insert(file);
            }
        }
        Ok(ResultStore { folder: folder.to_owned(), grades, subfolder_files })
    }

    /// Returns the grade of the submission `name`. If it was graded for several assignments, returns the
    /// grade for the first one.
    pub fn grade(&self, name: &str) -> Option<&Grade> {
        self.grades_of(name).min_by_key(|grade| self.is_in_subfolder(grade))
    }

    /// Returns the grade of the submission `name` for `target`, such as `project2aa`.
    pub fn grade_for(&self, name: &str, target: &str) -> Option<&Grade> {
        self.grades.get(&(plain(name), target.to_owned()))
    }

    /// Returns all grades, ordered by submission and then by assignment.
    pub fn grades(&self) -> impl Iterator<Item = &Grade> {
        self.grades.values()
    }

    fn grades_of(&self, name: &str) -> impl Iterator<Item = &Grade> {
        let name = plain(name);
        let from = self.grades.range((name.clone(), String::new())..);
        from.map(|(_, grade)| grade).take_while(move |grade| grade.submission == name)
    }

    /// Returns whether the submission `name` has a stored result with this `digest`, the hash of all grading
    /// inputs including the assignment. Such a result is still current, unless its file is damaged or was deleted.
    pub fn has(&self, name: &str, digest: &str) -> bool {
        // Without its file in a subfolder, a grade leads to the file of another assignment.
        let has_file =
            |grade: &Grade| matches!(self.report(grade), Ok(Ok(report)) if report.target == grade.target);
        self.grades_of(name).any(|grade| grade.digest == digest && has_file(grade))
    }

    /// Returns the path of the result file for `grade`, relative to the grader's output folder.
    pub fn file(&self, grade: &Grade) -> String {
        if self.is_in_subfolder(grade) { subfolder_file(grade) } else { file_of(&grade.submission) }
    }

    fn is_in_subfolder(&self, grade: &Grade) -> bool {
        self.subfolder_files.contains(&subfolder_file(grade))
    }

    /// Reads the result that belongs to `grade`, as JSON.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn result(&self, grade: &Grade) -> Result<String> {
        let file = self.folder.join(self.file(grade));
        std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
    }

    /// Returns the parsed result for `grade`. The inner error says that its file is missing or damaged.
    ///
    /// # Errors
    /// The file cannot be read for another reason, which may pass.
    pub(crate) fn report(&self, grade: &Grade) -> Result<Result<Report>> {
        match self.result(grade) {
            Ok(json) => Ok(Report::read(&json)),
            Err(error) => match error.downcast_ref().map(io::Error::kind) {
                Some(ErrorKind::NotFound) => {
                    Ok(Err(anyhow!("{} was deleted, so the next run grades it again", self.file(grade))))
                }
                Some(ErrorKind::InvalidData) => Ok(Err(error)),
                _ => Err(error),
            },
        }
    }

    /// Signs and stores the result of grading the submission `name`. It replaces an earlier result of that
    /// submission for the same assignment. Results for other assignments are kept.
    ///
    /// # Errors
    /// The result is invalid because a checker had an internal error, or the output folder cannot be written.
    pub fn add(
        &mut self,
        name: &str,
        digest: &str,
        graded: &Graded,
        json: &str,
        seeds: &Seeds,
    ) -> Result<()> {
        let status = Standing::of(graded)
            .context("one of the course's correctness checks failed with an internal error")?;
        let grade = Grade {
            submission: plain(name),
            target: graded.target.clone(),
            points: graded.points,
            max: graded.max,
            status,
            digest: digest.to_owned(),
            seal: String::new(),
        };
        self.store(grade, json, seeds)
    }

    /// Gives the submission `name` a copy of a correctly signed result with this `digest`, if there is one. Returns
    /// whether there is. A submission whose own result was deleted gets none, because it must be graded again.
    pub(crate) fn reuse(&mut self, name: &str, digest: &str, seeds: &Seeds) -> Result<bool> {
        if self.grades_of(name).any(|grade| grade.digest == digest) {
            return Ok(false);
        }
        let same_digest = self.grades().filter(|grade| grade.digest == digest);
        let reusable = same_digest
            .filter_map(|grade| Some((grade.clone(), self.result(grade).ok()?)))
            .find(|(grade, json)| grade.signature(seeds, json) == grade.seal);
        let Some((original, json)) = reusable else { return Ok(false) };
        self.store(Grade { submission: plain(name), ..original }, &json, seeds)?;
        Ok(true)
    }

    fn store(&mut self, mut grade: Grade, json: &str, seeds: &Seeds) -> Result<()> {
        grade.seal = grade.signature(seeds, json);
        let is_taken = self
            .grades_of(&grade.submission)
            .any(|other| other.target != grade.target && !self.is_in_subfolder(other));
        // An interrupted run may have left a file without its row, which the next run would take for the
        // result.
        if is_taken || files::exists(&self.folder.join(subfolder_file(&grade)))? {
            self.subfolder_files.insert(subfolder_file(&grade));
        }
        let file = self.folder.join(self.file(&grade));
        let parent = file.parent().unwrap_or(&self.folder);
        std::fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
        put(&file, json)?;
        self.grades.insert((grade.submission.clone(), grade.target.clone()), grade);
        let mut table = csv::Writer::from_writer(Vec::new());
        for grade in self.grades.values() {
            table.serialize(grade)?;
        }
        put(&self.folder.join("grades.csv"), &String::from_utf8(table.into_inner()?)?)
    }
}

/// Returns the path of the result file for `grade` inside a subfolder that is named after the graded
/// assignment.
///
/// A submission can be graded for several assignments. Its first result is stored directly in the output
/// folder, and its results for other assignments go into these subfolders.
fn subfolder_file(grade: &Grade) -> String {
    format!("{}/{}", grade.target.replace(['/', '.'], "_"), file_of(&grade.submission))
}

/// Returns the file name of a submission's result.
pub(crate) fn file_of(submission: &str) -> String {
    format!("{}.json", submission.replace('/', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::submission::key::Key;

    fn result(target: &str) -> String {
        let result = serde_json::json!({ "schema": "tinykv/result/2", "target": target, "points": 0, "max": 1, "status": 1,
            "whole": true, "base": 1, "tests": [] });
        result.to_string()
    }

    #[test]
    fn stored_results_are_kept_until_their_submission_changes() {
        let dir = tempfile::tempdir().unwrap();
        let graded = Graded { points: 3, max: 5, ..Graded::new("project2aa") };
        let names = ["alice", "=1+1", "a, \"b\"\n"];
        let mut results = ResultStore::open(dir.path()).unwrap();
        for name in names {
            assert!(!results.has(name, "d1"));
            results.add(name, "d1", &graded, &result("project2aa"), &Seeds::Open(1)).unwrap();
        }
        let results = ResultStore::open(dir.path()).unwrap();
        for name in names {
            assert!(results.has(name, "d1") && !results.has(name, "d2"), "{name:?}");
        }
        let text = std::fs::read_to_string(dir.path().join("grades.csv")).unwrap();
        assert!(text.starts_with("submission,target,points,max,status,digest,seal\n"), "{text}");
        assert!(text.contains("\n'=1+1,project2aa,3,5,partial,d1,\n"), "{text}");
        assert!(text.contains("\n\"a, \"\"b\"\" \",project2aa,"), "{text}");
        std::fs::write(dir.path().join("grades.csv"), "mine\n").unwrap();
        assert!(ResultStore::open(dir.path()).is_err());
        std::fs::write(dir.path().join("grades.csv"), "name,points\nalice,7\n").unwrap();
        assert!(ResultStore::open(dir.path()).is_err());
    }

    #[test]
    fn a_submission_whose_result_file_is_deleted_is_graded_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut results = ResultStore::open(dir.path()).unwrap();
        for (name, target) in
            [("ann", "project2aa"), ("ann", "project2ab"), ("bo", "project2aa"), ("cy", "project2aa")]
        {
            results.add(name, target, &Graded::new(target), &result(target), &Seeds::Open(1)).unwrap();
        }
        ["project2ab/ann.json", "bo.json"]
            .iter()
            .for_each(|file| files::remove(&dir.path().join(file)).unwrap());
        let mut results = ResultStore::open(dir.path()).unwrap();
        assert!(
            results.has("ann", "project2aa")
                && !results.has("ann", "project2ab")
                && !results.has("bo", "project2aa")
        );
        let error = results.report(results.grade("bo").unwrap()).unwrap().err().unwrap();
        assert_eq!(format!("{error:#}"), "bo.json was deleted, so the next run grades it again");
        assert!(
            !results.reuse("bo", "project2aa", &Seeds::Open(1)).unwrap(),
            "the result of equal code is as old"
        );
    }

    #[test]
    fn grade_signature_covers_the_points_and_the_result() {
        let dir = tempfile::tempdir().unwrap();
        let seeds = Seeds::Hidden(Key::new(&"k".repeat(32)).unwrap());
        let mut results = ResultStore::open(dir.path()).unwrap();
        results
            .add("alice", "d1", &Graded { points: 3, max: 5, ..Graded::new("2aa") }, "{}", &seeds)
            .unwrap();
        let grade = results.grade("alice").unwrap();
        assert_eq!(grade.signature(&seeds, &results.result(grade).unwrap()), grade.seal);
        let forged = Grade { points: 5, ..grade.clone() };
        assert_ne!(forged.signature(&seeds, "{}"), grade.seal);
        assert_ne!(grade.signature(&seeds, "{} "), grade.seal);
    }
}
