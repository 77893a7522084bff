//! Remembers the grades that were written for import or returned, and lists each cell that has changed since.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use course::manifest::Course;
use serde::{Deserialize, Serialize};

use super::actions::{Action, Problem, entry_code};
use super::cells::{Cell, Decision, number};
use super::policy::Policy;
use super::scores::Class;
use crate::files;
use crate::sources::roster::{Roster, Student};
use crate::sources::table;

const FILE: &str = "released.json";

/// The released grades of a class. The students are those of the gradebook's rows, and then the dropped ones.
#[derive(Serialize, Deserialize)]
pub(crate) struct Released(Vec<(Student, BTreeMap<String, Record>)>);

/// The history of one cell.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// The results that have left since the last change was settled, oldest first.
    results: Vec<String>,
    /// The facts behind the first of them. Formats 1 to 7 had none.
    basis: Option<Basis>,
    /// Whether the student may have seen a result.
    is_returned: bool,
    /// The number of settled changes, so that an old acknowledgement does not cover a repetition.
    settled: u32,
    /// The override, as it was when the grader first read it.
    decision: Option<Decision>,
}

/// The facts from which a result follows.
#[derive(Serialize, Deserialize)]
struct Basis {
    submission: String,
    raw_points: Option<f64>,
    weight: f64,
    adjustment: Option<String>,
}

impl Released {
    /// Reads the released grades of the output folder `out`, for the rows of `class`.
    pub fn open(out: &Path, class: &Class, course: &Course) -> Result<Released> {
        let file = out.join(FILE);
        let stored = match files::exists(&file)? {
            true => serde_json::from_str(&course::read_text(&file)?)
                .with_context(|| format!("cannot read {}: restore it, or delete it", file.display()))?,
            false => read_gradebook(&out.join("gradebook.csv"), course)?,
        };
        let (students, records): (Vec<_>, Vec<_>) = stored.into_iter().unzip();
        let (former, mut records) = (Roster { students }, Vec::from_iter(records.into_iter().map(Some)));
        let roster = Roster { students: class.scores.rows.iter().map(|row| row.student.clone()).collect() };
        let positions = match former.students.starts_with(&roster.students) {
            true => (0..roster.students.len()).map(Some).collect(),
            false => roster.positions_in(&former),
        };
        let enrolled = positions.into_iter().map(|n| n.and_then(|n| records[n].take()).unwrap_or_default());
        let mut released = Vec::from_iter(roster.students.into_iter().zip(enrolled));
        let dropped = former.students.into_iter().zip(records);
        released.extend(dropped.filter_map(|(student, records)| Some((student, records?))));
        Ok(Released(released))
    }

    pub fn save(&self, out: &Path) -> Result<()> {
        files::put(&out.join(FILE), &serde_json::to_string(self)?)
    }

    /// Adds an entry to `class` for each changed cell, and for each override that newer work has overtaken.
    pub fn report(&mut self, class: &mut Class, policy: &Policy) {
        for (row, (student, records)) in self.0.iter_mut().enumerate().take(class.cells.len()) {
            for (n, column) in class.columns.iter().enumerate() {
                let (cell, basis) = (&class.cells[row][n], Basis::of(class, row, n));
                let record = records.entry(column.part.clone()).or_default();
                let action = |problem, text: String| {
                    Action::new(problem, student.title(), format!("{}: {text}", column.part), Some(row))
                };
                let overtaken = record.apply_decision(cell).map(|text| action(Problem::Review, text));
                let changed = record.change(cell, &basis).map(|text| {
                    let results = record.earlier_results(cell).join(" ");
                    let facts = [student.title(), student.shown_id(), &column.part, &results, &result(cell)];
                    let code = cell.final_points.map(|_| entry_code(&(facts, record.settled)));
                    let is_waiting = code.is_none() && cell.needs_no_decision();
                    Action {
                        code,
                        ..action(if is_waiting { Problem::Waiting } else { Problem::Changed }, text)
                    }
                });
                let is_settled = changed.as_ref().is_some_and(|action| policy.acknowledges(action));
                if is_settled {
                    record.settle();
                    record.add(cell, basis);
                }
                let actions = &mut class.scores.targets[cell.target.unwrap_or(column.targets[0])].actions;
                actions.extend(overtaken.into_iter().chain(changed.filter(|_| !is_settled)));
            }
        }
    }

    /// Records that the cell of `class` in `row` and `column` is written for import.
    pub fn add_import(&mut self, class: &Class, row: usize, column: usize) {
        self.record(class, row, column).add(&class.cells[row][column], Basis::of(class, row, column));
    }

    /// Records that the student has received that cell, which settles its changes.
    pub fn add_feedback(&mut self, class: &Class, row: usize, column: usize) {
        let record = self.record(class, row, column);
        record.settle();
        record.is_returned = true;
        self.add_import(class, row, column);
    }

    fn record(&mut self, class: &Class, row: usize, column: usize) -> &mut Record {
        self.0[row].1.entry(class.columns[column].part.clone()).or_default()
    }
}

impl Record {
    fn add(&mut self, cell: &Cell, basis: Basis) {
        if self.results.is_empty() {
            self.basis = Some(basis);
        }
        if !self.results.contains(&result(cell)) {
            self.results.push(result(cell));
        }
    }

    fn settle(&mut self) {
        self.results.clear();
        self.settled += 1;
    }

    /// Remembers a new override of `cell`. Returns an entry if the student's work has since gained more points than it.
    fn apply_decision(&mut self, cell: &Cell) -> Option<String> {
        if cell.is_withheld {
            return None;
        }
        let Some((old, new)) =
            self.decision.as_ref().zip(cell.decision.as_ref()).filter(|(old, new)| old.row == new.row)
        else {
            // The instructor knows of a change that a new override makes, but a student with feedback does not.
            if cell.decision.is_some() && !self.is_returned {
                self.settle();
            }
            self.decision.clone_from(&cell.decision);
            return None;
        };
        (new.computed_points > old.computed_points && new.computed_points > cell.final_points).then(|| {
            format!(
                "the override still applies, but the student's work now gives {}",
                number(new.computed_points)
            )
        })
    }

    fn earlier_results(&self, cell: &Cell) -> Vec<String> {
        self.results.iter().filter(|earlier| **earlier != result(cell)).cloned().collect()
    }

    /// Describes the difference between `cell` and its released results, if there is one.
    fn change(&self, cell: &Cell, basis: &Basis) -> Option<String> {
        let earlier = Some(self.earlier_results(cell)).filter(|earlier| !earlier.is_empty())?.join(" or ");
        let how = if self.is_returned { "returned or written for import" } else { "written for import" };
        let cause = match (&self.basis, cell.final_points) {
            (_, None) => return Some(format!("{earlier} was {how}, and the cell is now empty")),
            (Some(old), _) => old.differences(basis),
            (None, _) => "it was graded again after an upgrade".to_owned(),
        };
        Some(format!("{earlier} was {how}, and the cell is now {}, because {cause}", result(cell)))
    }
}

impl Basis {
    fn of(class: &Class, row: usize, column: usize) -> Basis {
        let cell = &class.cells[row][column];
        let sheet = cell.target.map(|target| &class.scores.targets[target]);
        let upload = sheet.and_then(|sheet| Some(&sheet.entries[sheet.counted[row]?].name));
        let submission = cell.commit.as_ref().map(|commit| &commit.name).or(upload);
        Basis {
            submission: submission.map_or("no submission", String::as_str).to_owned(),
            raw_points: cell.raw_points,
            weight: class.columns[column].weight,
            adjustment: cell.adjustment.clone(),
        }
    }

    fn differences(&self, new: &Basis) -> String {
        let mut causes = Vec::new();
        if self.weight != new.weight {
            causes.push(format!("the part weighs {} instead of {}", new.weight, self.weight));
        }
        let share = |basis: &Basis| basis.raw_points.unwrap_or(0.0) / basis.weight;
        // The raw points are rounded to two decimals.
        let has_other_share = (share(self) - share(new)).abs()
            > 0.0051 * (1.0 / self.weight + 1.0 / new.weight)
            || self.weight == new.weight && self.raw_points != new.raw_points;
        if self.submission != new.submission {
            causes.push(format!("{} counts instead of {}", new.submission, self.submission));
        } else if has_other_share {
            causes
                .push(format!("{} was graded again with other tests, test points or files", new.submission));
        }
        match (&self.adjustment, &new.adjustment) {
            (old, Some(new)) if old.as_ref() != Some(new) => causes.push(format!("it is {new}")),
            (Some(old), None) => causes.push(format!("it is no longer {old}")),
            (Some(same), _) if causes.is_empty() => causes.push(format!("it is {same}")),
            _ => {}
        }
        if causes.is_empty() { "an earlier change was undone".to_owned() } else { causes.join(", and ") }
    }
}

fn result(cell: &Cell) -> String {
    cell.result("excused")
}

/// Returns the filled cells of the gradebook `file`. In formats 1 to 7, it is the only record of the released grades.
fn read_gradebook(file: &Path, course: &Course) -> Result<Vec<(Student, BTreeMap<String, Record>)>> {
    if !files::exists(file)? {
        return Ok(Vec::new());
    }
    let bytes = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let text = table::decode(&bytes).unwrap_or_default();
    let parsed = table::split_header_and_rows(&text, |row, _| table::find_column(row, "total").unwrap_or(0));
    let Some((header, rows)) = parsed else { return Ok(Vec::new()) };
    let read = |row: &table::Row| {
        let cell =
            |title: &str| header.cells.iter().position(|cell| cell == title).map_or("", |n| row.cell(n));
        let [name, id, login, email] = ["name", "id", "login", "email"].map(|title| cell(title).to_owned());
        let filled = course.parts.iter().filter(|part| !cell(&part.id).is_empty());
        let record =
            |result: &str| Record { results: vec![result.into()], is_returned: true, ..Record::default() };
        let records = filled.map(|part| (part.id.clone(), record(cell(&part.id))));
        (Student { name, id, login, email, ..Student::default() }, records.collect())
    };
    Ok(rows.iter().map(read).collect())
}
