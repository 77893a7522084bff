//! A term whose grading is a stub: a submission earns the points that a comment in its code states.
//! Everything else is real, including the way in which the grader finds the code in a submission.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use course::config::CourseConfig;
use course::handout;
use course::manifest::Course;
use course::tree::{Content, Files, MARK};
use grader::class::actions::{Action, Problem};
use grader::class::{self, scores::Scores};
use grader::commands::gradebook::{read_roster, rewrite};
use grader::results::store::ResultStore;
use grader::sources::collection::Collection;
use grader::sources::download::{Download, Submission};
use grader::sources::roster::Roster;
use grader::submission::intake;
use grader::submission::key::Seeds;
use labs::grade::Graded;
use labs::grade::build::CompileErrors;
use serde_json::json;
use tempfile::TempDir;

use crate::classes::{root, write};
use crate::submissions::GRADER;

pub static COURSE: LazyLock<Course> = LazyLock::new(|| Course::load(&root()).unwrap());
/// A source file in which nothing is solved.
pub const TEMPLATE: &str = "// the template";
/// A source file that does not compile.
pub const BROKEN: &str = "// broken";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Platform {
    Plain,
    Canvas,
    Moodle,
    Blackboard,
    Brightspace,
    Gradescope,
    Classroom50,
}
use Platform::{Blackboard, Brightspace, Canvas, Classroom50, Gradescope, Moodle, Plain};

pub const PLATFORMS: [Platform; 7] =
    [Plain, Canvas, Moodle, Blackboard, Brightspace, Gradescope, Classroom50];

/// Returns an archive with one file.
pub fn archive(file: &str, content: impl Into<Vec<u8>>) -> Vec<u8> {
    handout::zip(&Files::from([(file.into(), Content::new(content))])).unwrap()
}

/// Returns a source file that earns `percent` of the points.
pub fn source(percent: u32) -> Vec<u8> {
    format!("// earns {percent}").into_bytes()
}

/// Returns a `handin.zip` that earns `percent` of the points.
pub fn handin(percent: u32) -> Vec<u8> {
    archive("raft/src/election.rs", source(percent))
}

/// Returns the points of code that earned `percent` before the tests were corrected `corrections` times.
pub fn corrected(percent: u32, corrections: u32) -> u32 {
    if percent == 50 && corrections % 2 == 1 { 70 } else { percent }
}

/// A folder with downloads, `roster.csv` and the output folder `out`. Each part weighs 100.
pub struct Term {
    temp_dir: TempDir,
    /// The number of times that the tests of each assignment have been corrected.
    corrections: RefCell<BTreeMap<String, u32>>,
}

impl Term {
    pub fn new(roster: impl AsRef<[u8]>) -> Term {
        let term = Term { temp_dir: tempfile::tempdir().unwrap(), corrections: RefCell::default() };
        term.put("roster.csv", roster);
        term
    }

    pub fn path(&self, relative: &str) -> PathBuf {
        self.temp_dir.path().join(relative)
    }

    pub fn put(&self, file: &str, content: impl AsRef<[u8]>) -> &Term {
        write(&self.path(file), content);
        self
    }

    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.path(file)).expect(file)
    }

    /// Adds a row to `submissions.csv` that gives `time` to the download or submission `name` for `part`.
    pub fn date(&self, part: &str, name: &str, time: &str) -> &Term {
        let rows = std::fs::read_to_string(self.path("out/submissions.csv"));
        let rows = rows.unwrap_or_else(|_| "part,submission,submitted".to_owned());
        self.put("out/submissions.csv", format!("{rows}\n{part},{name},{time}"))
    }

    /// Changes the tests of `target`, so that they give other points: see [`corrected`].
    pub fn correct_tests(&self, target: &str) -> &Term {
        *self.corrections.borrow_mut().entry(COURSE.target(target).unwrap().0).or_default() += 1;
        self
    }

    /// Does what `grade-all` does for the download `from`.
    pub fn grade(&self, target: &str, from: &str) -> Scores {
        self.record(target, from);
        self.rewrite().unwrap()
    }

    /// Grades the download `from`, without writing the gradebook.
    pub fn record(&self, target: &str, from: &str) {
        let (out, file) = (self.path("out"), self.path("roster.csv"));
        let roster = read_roster(&file, &out).unwrap();
        let mut download = Download::open(&self.path(from), &[]).unwrap();
        download.read_times(&file).unwrap();
        self.record_download(&COURSE.target(target).unwrap().0, &download, Some(roster)).unwrap();
    }

    fn record_download(
        &self,
        target: &str,
        download: &Download,
        roster: Option<Roster>,
    ) -> anyhow::Result<()> {
        let corrections = self.corrections.borrow().get(target).copied().unwrap_or(0);
        // Until a correction, the results are like those of a release that recorded no version of the tests.
        let digest =
            if corrections == 0 { target.to_owned() } else { format!("{target}-tests-0-{corrections}") };
        let grade = |results: &mut _, submission: &_, path: &_| {
            grade(results, target, (corrections, &digest), submission, path)
        };
        class::record_run(&self.path("out"), target, download, roster, grade)
    }

    /// Does what `grade-all` does for the collected repositories in `repos`. Returns the number of graded commits.
    pub fn grade_commits(&self, target: &str) -> usize {
        let (out, target) = (self.path("out"), COURSE.target(target).unwrap().0);
        let (mut roster, mut graded) = (Some(read_roster(&self.path("roster.csv"), &out).unwrap()), 0);
        let collection = Collection::open(&self.path("repos")).unwrap().unwrap();
        let grade = |commits: &Download| {
            graded += commits.with_code().count();
            self.record_download(&target, commits, roster.take())
        };
        class::rounds::grade_in_rounds(&collection, &out, &target, (&COURSE, &config()), grade).unwrap();
        graded
    }

    /// Does what `make gradebook` does.
    pub fn rewrite(&self) -> anyhow::Result<Scores> {
        rewrite(&self.path("out"), None, None, &COURSE, &config())
    }

    /// Rewrites the gradebook, and returns its entries under "Needs action", each as `who: what`. Those of
    /// changed cells are left out, because most tests change cells.
    pub fn entries(&self) -> Vec<String> {
        let actions = self.actions().into_iter().filter(|action| action.problem != Problem::Changed);
        actions.map(|action| format!("{}: {}", action.who, action.what)).collect()
    }

    /// Rewrites the gradebook, and returns all its entries.
    pub fn actions(&self) -> Vec<Action> {
        self.rewrite().unwrap().targets.into_iter().flat_map(|sheet| sheet.actions).collect()
    }

    /// Rewrites the gradebook, and returns [`Term::exported_cells`]. Asserts that "Needs action" lists each
    /// student with an empty cell, or a submission that was not graded.
    pub fn cells(&self) -> String {
        let scores = self.rewrite().unwrap();
        let actions: Vec<_> = scores.targets.iter().flat_map(|sheet| &sheet.actions).collect();
        for row in scores.rows.iter().filter(|row| row.total().is_none()) {
            let is_listed = |action: &&Action| {
                action.who == row.student.title() && action.problem != Problem::Changed
                    || action.problem == Problem::NotGraded
            };
            assert!(actions.iter().any(is_listed), "{} needs no action: {actions:?}", row.student.title());
        }
        self.exported_cells()
    }

    /// Returns the cells of `gradebook.csv`, with a comma between students, `?` for an empty cell and `EX` for an excused
    /// one. Asserts that no import file has an empty grade.
    pub fn exported_cells(&self) -> String {
        for name in ["canvas", "moodle", "blackboard", "brightspace"] {
            let grades = self.columns(name, |title| title.starts_with("TinyKV") || title == "Total");
            assert!(grades.iter().flatten().all(|grade| !grade.is_empty()), "{name}.csv: {grades:?}");
        }
        self.gradebook_cells()
    }

    /// Does what [`Term::exported_cells`] does, without reading the import files.
    pub fn gradebook_cells(&self) -> String {
        let rows = self.columns("gradebook", |title| COURSE.parts.iter().any(|part| part.id == title));
        let cell =
            |cell: &String| if cell.is_empty() { "?".to_owned() } else { cell.replace("excused", "EX") };
        Vec::from_iter(rows.iter().map(|row| Vec::from_iter(row.iter().map(cell)).join(" "))).join(", ")
    }

    /// Returns the rows of the table `name` in the output folder, with the columns whose titles are selected.
    fn columns(&self, name: &str, is_selected: impl Fn(&str) -> bool) -> Vec<Vec<String>> {
        let mut table = csv::Reader::from_path(self.path(&format!("out/{name}.csv"))).unwrap();
        let header = table.headers().unwrap().clone();
        let select = |row: csv::StringRecord| {
            header
                .iter()
                .zip(&row)
                .filter(|(title, _)| is_selected(title))
                .map(|(_, cell)| cell.to_owned())
                .collect()
        };
        table.into_records().map(Result::unwrap).map(select).collect()
    }

    /// Asserts that the class page of the last assignment says `text`.
    #[track_caller]
    pub fn assert_page_contains(&self, text: &str) {
        let page = self.read("out/index.html");
        assert!(page.contains(text), "{text} is missing in {}", page.split("</style>").last().unwrap());
    }
}

pub fn config() -> CourseConfig {
    let weights = COURSE.parts.iter().map(|part| (part.id.clone(), 100.0)).collect();
    CourseConfig { weights, ..CourseConfig::default() }
}

/// Stores the result of `submission` under `digest`, after the tests were corrected `corrections` times.
pub fn grade(
    results: &mut ResultStore,
    target: &str,
    (corrections, digest): (u32, &str),
    submission: &Submission,
    path: &Path,
) -> Result<bool, String> {
    submission.error.clone().map_or(Ok(()), Err)?;
    let mut graded = Graded { max: 100, ..Graded::new(target) };
    let mut result = json!({ "schema": "tinykv/result/2", "target": target, "points": 0, "max": 100, "status": 1,
        "whole": true, "base": 1, "tests": [] });
    match intake::open(path, &GRADER.rules) {
        Ok((sources, notes)) => {
            let text = String::from_utf8_lossy(sources.get("raft/src/election.rs").unwrap_or_default());
            let number_after =
                |start: &str| text.lines().find_map(|line| line.strip_prefix(start)?.parse().ok());
            let points = |part: &str| {
                corrected(
                    number_after(&format!("// {part} earns ")).or(number_after("// earns ")).unwrap_or(0),
                    corrections,
                )
            };
            if text == TEMPLATE || text.contains("todo!()") {
                let name = format!("{}::test", target.trim_start_matches("project"));
                result["tests"] = json!([{ "name": name, "about": "", "handout": "", "status": "not-implemented",
                    "points": 0, "max": 100, "seeds": 0 }]);
            }
            graded.broken =
                (text == BROKEN).then(|| CompileErrors { crate_name: "raft".into(), errors: Vec::new() });
            let parts = COURSE.target(target).unwrap().1.into_iter();
            graded.points = parts.clone().map(|part| points(&part.id)).max().unwrap_or(0);
            result["parts"] = parts
                .map(|part| json!({ "part": part.id, "points": points(&part.id), "max": 100 }))
                .collect();
            // The submission rules are slow, so only whole trees go through them.
            let prepared =
                sources.get(MARK).map(|_| GRADER.prepare_parts(path, &COURSE.target(target).unwrap().1));
            result["notes"] = json!(prepared.map_or(notes, |prepared| prepared.unwrap().assembly.notes));
        }
        Err(error) => {
            graded.broken = Some(CompileErrors { crate_name: "submission".into(), errors: Vec::new() });
            let message = format!("The submission cannot be read: {error:#}.");
            result["errors"] = json!([{ "at": "", "message": message, "rendered": message }]);
        }
    }
    results.add(&submission.name, digest, &graded, &result.to_string(), &Seeds::Open(1)).unwrap();
    Ok(true)
}
