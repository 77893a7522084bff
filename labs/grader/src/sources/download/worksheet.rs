//! Reads the times of submission, the extensions and the due dates in Moodle's grading worksheet.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::names::participant_number;
use super::{Origin, Platform, Submitter};
use crate::sources::table::{self, Row, find_column, simplified};
use crate::sources::time::Time;

/// The grading worksheet of one assignment.
#[derive(Clone, Default)]
pub struct Worksheet {
    /// The times of submission, by participant number.
    people: HashMap<String, Option<Time>>,
    /// The times of submission, by the simplified name of the group.
    groups: HashMap<String, Option<Time>>,
    grants: Grants,
}

/// The extensions for one assignment, by participant number.
pub type Grants = BTreeMap<String, Grant>;

/// A student's own deadline on Moodle: an extension, or the due date of the assignment or of an override.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Grant {
    /// The latest deadline that any worksheet has given.
    pub due: Option<Time>,
    /// Whether the worksheet that was read last gives `due`.
    pub is_certain: bool,
    pub student: Submitter,
}

impl Worksheet {
    /// Returns `None` if `file` is not a worksheet.
    pub fn read(file: &Path) -> anyhow::Result<Option<Worksheet>> {
        Ok(table::read_export(file)?.and_then(|text| Worksheet::parse(&text)))
    }

    pub(super) fn parse(text: &str) -> Option<Worksheet> {
        let (header, rows) =
            table::split_header_and_rows(text, |row, _| usize::from(time_column(row).is_some()))?;
        let (column, mut sheet) = (time_column(&header)?, Worksheet::default());
        let (identifier, full_name) =
            (find_column(&header, "identifier").unwrap_or(0), find_column(&header, "fullname"));
        let due_dates = DueDates::find(&header, &rows, column);
        for row in &rows {
            let time = Time::parse(row.cell(column)).ok();
            // The group and the status are between the participant and the time.
            sheet.groups.extend((2..column).map(|n| (simplified(row.cell(n)), time)));
            let Some(id) = participant_number(row.cell(identifier)).map(str::to_owned) else { continue };
            sheet.people.insert(id.clone(), time);
            let mut columns = (1..column).chain(find_column(&header, "status"));
            let extension = columns.find_map(|n| Some((n, parse_due(extension_date(row.cell(n))?))));
            let dates = Vec::from_iter(extension.into_iter().chain(due_dates.of(row)));
            let Some((first, _)) = dates.first().copied() else { continue };
            let due = dates.iter().filter_map(|(_, due)| *due).max_by_key(|due| due.seconds());
            let due = due.filter(|_| dates.iter().all(|(_, due)| due.is_some()));
            // An anonymous worksheet has neither a name nor an address.
            let has_name = first > if extension.is_some() { 1 } else { 3 };
            let name = full_name.or(has_name.then_some(1)).map_or("", |n| row.cell(n)).to_owned();
            let email = row.cells[..first.max(identifier)].iter().find(|cell| cell.contains('@'));
            let student = Submitter {
                name,
                id: id.clone(),
                email: email.cloned().unwrap_or_default(),
                ..Submitter::default()
            };
            sheet.grants.insert(id, Grant { due, is_certain: due.is_some(), student });
        }
        sheet.groups.remove("");
        Some(sheet)
    }

    /// Returns the time that this worksheet gives for the submitter of `origin`.
    pub fn time_of(&self, origin: &Origin) -> Option<Time> {
        let submitter = moodle_submitter(origin)?;
        *self.groups.get(&simplified(&submitter.name)).or(self.people.get(&submitter.id))?
    }

    /// Returns whether the submitter of `origin` is a person with a participant number of this worksheet.
    pub fn has_participant(&self, origin: &Origin) -> bool {
        moodle_submitter(origin).is_some_and(|submitter| {
            self.people.contains_key(&submitter.id) && !self.groups.contains_key(&simplified(&submitter.name))
        })
    }

    /// Adds this worksheet's extensions to those of earlier worksheets. An extension that is now shorter or
    /// missing becomes uncertain: it has been revoked, or this worksheet is outdated.
    pub fn update(&self, grants: &mut Grants) {
        grants.iter_mut().for_each(|(id, grant)| grant.is_certain &= !self.people.contains_key(id));
        for (id, new) in &self.grants {
            if grants.get(id).is_none_or(|old| old.due.map(Time::seconds) <= new.due.map(Time::seconds)) {
                grants.insert(id.clone(), new.clone());
            }
        }
    }
}

/// The columns of dates that a worksheet has if the assignment has an override: `Allow submissions from`, `Due date`
/// and `Cut-off date`.
enum DueDates {
    Column(usize),
    /// The titles are not understood. These are the columns with dates, each with its earliest.
    Unclear(Vec<(usize, Time)>),
}

impl DueDates {
    /// Looks for the due dates. `submitted` is the column of the times of submission.
    fn find(header: &Row, rows: &[Row], submitted: usize) -> DueDates {
        let titled_column =
            ["duedate", "falligkeitsdatum"].iter().find_map(|title| find_column(header, title));
        let earliest = |n: usize| {
            let cells = rows.iter().map(|row| row.cell(n)).filter(|cell| extension_date(cell).is_none());
            Some((n, cells.filter_map(|cell| Time::parse(cell).ok()).min_by_key(|time| time.seconds())?))
        };
        match (titled_column, &Vec::from_iter((1..submitted).filter_map(earliest))[..]) {
            (Some(column), _) | (None, &[_, (column, _), _]) => DueDates::Column(column),
            (None, columns) => DueDates::Unclear(columns.to_vec()),
        }
    }

    /// Returns the column with the due date of the student in `row`, and that date if it is clear.
    fn of(&self, row: &Row) -> Option<(usize, Option<Time>)> {
        match self {
            DueDates::Column(n) => {
                row.cell(*n).contains(char::is_numeric).then(|| (*n, parse_due(row.cell(*n))))
            }
            DueDates::Unclear(columns) => {
                let is_later = |(n, earliest): &&(usize, Time)| {
                    Time::parse(row.cell(*n)).is_ok_and(|time| time != *earliest)
                };
                columns.iter().find(is_later).map(|(n, _)| (*n, None))
            }
        }
    }
}

fn parse_due(date: &str) -> Option<Time> {
    Time::parse(date).or_else(|_| Time::parse_deadline(date, None)).ok()
}

fn moodle_submitter(origin: &Origin) -> Option<&Submitter> {
    origin.submitters.first().filter(|_| origin.platform == Platform::Moodle)
}

/// Returns the date in a status such as `Submitted - Extension granted until: 9 October 2026, 23:59`. In
/// other languages, an extension is recognised by the time that follows a label and a colon.
fn extension_date(status: &str) -> Option<&str> {
    status.lines().flat_map(|line| line.split(" - ")).find_map(|item| {
        let english = item.split_once("Extension granted until").map(|(_, date)| date);
        english.or_else(|| {
            let (label, date) = item.split_once([':', '：'])?;
            let has_year = date.split(|c: char| !c.is_numeric()).any(|number| number.chars().count() == 4);
            (has_year && date.contains([':', '.']) && !label.contains(char::is_numeric)).then_some(date)
        })
    })
}

/// Returns the worksheet's column `Last modified (submission)`. In every language, it is the first of two
/// columns whose titles differ only in the parentheses.
fn time_column(header: &Row) -> Option<usize> {
    let start = |n: usize| header.cell(n).split_once(['(', '（']).map(|(start, _)| start);
    let shares_title_prefix = |n: &usize| {
        start(*n).is_some()
            && (n + 1..header.cells.len()).any(|later_column| start(later_column) == start(*n))
    };
    let titled_column = ["lastmodifiedsubmission", "zuletztgeandertabgabe"]
        .iter()
        .find_map(|title| find_column(header, title));
    titled_column.or_else(|| (0..header.cells.len().min(40)).find(shares_title_prefix))
}
