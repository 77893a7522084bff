//! Reads the times of submission that Moodle and Classroom 50 keep in CSV files.

use std::collections::HashMap;
use std::path::Path;

use super::names::participant_number;
use super::{Download, Platform, Submitter};
use crate::table::{self, Row, simplified};
use crate::time::Time;

impl Download {
    /// Takes the times of submission from `file`, if it is Moodle's grading worksheet or the `scores.csv` of
    /// Classroom 50. Any other file is ignored.
    pub fn read_times(&mut self, file: &Path) {
        let is_small = file.metadata().is_ok_and(|about| about.is_file() && about.len() <= table::BYTES_MAX);
        let text = is_small.then(|| table::decode(&std::fs::read(file).ok()?).ok()).flatten();
        let Some((text, _)) = text else { return };
        if let Some((header, rows)) =
            table::split_header_and_rows(&text, |row, _| usize::from(time_column(row).is_some()))
        {
            self.read_worksheet(time_column(&header).unwrap_or_default(), &rows);
        }
        let is_scores =
            |row: &Row| find_column(row, "datetime").and(find_column(row, "submissiontag")).is_some();
        if let Some((header, rows)) =
            table::split_header_and_rows(&text, |row, _| usize::from(is_scores(row)))
        {
            self.read_scores(&header, &rows);
        }
    }

    fn read_worksheet(&mut self, time_column: usize, rows: &[Row]) {
        let (mut people, mut groups) = (HashMap::new(), HashMap::new());
        for row in rows {
            people.extend(participant_number(row.cell(0)).map(|number| (number, row)));
            // The group is in one of the columns after the participant and the name.
            groups.extend((2..time_column).map(|n| (simplified(row.cell(n)), row)));
        }
        groups.remove("");
        for found in self.submissions.iter().filter(|found| found.origin.platform == Platform::Moodle) {
            let Some(by) = found.origin.submitters.first() else { continue };
            let row = groups.get(&simplified(&by.name)).or(people.get(&*by.id));
            let time = row.and_then(|row| Time::parse(row.cell(time_column)).ok());
            self.details.entry(found.name.clone()).and_modify(|details| details.time = time.or(details.time));
        }
    }

    /// Reads Classroom 50's table, which has a row for each push and each member of the team.
    fn read_scores(&mut self, header: &Row, rows: &[Row]) {
        let [login, time, tag, url] = ["username", "datetime", "submissiontag", "reviewurl"]
            .map(|title| find_column(header, title).unwrap_or(usize::MAX));
        let mut pushes = HashMap::<String, Vec<&Row>>::new();
        for row in rows {
            // The address is `https://github.com/ORGANISATION/REPOSITORY/...`.
            let repository = row.cell(url).split('/').nth(4).unwrap_or(row.cell(login));
            pushes.entry(repository.to_lowercase()).or_default().push(row);
        }
        for found in &mut self.submissions {
            let name = found.name.to_lowercase();
            let mut keys = [0].into_iter().chain(name.match_indices('-').map(|(at, _)| at + 1).skip(1));
            let Some(rows) = keys.find_map(|at| pushes.get(&name[at..])) else { continue };
            if pushes.contains_key(&name) {
                let member =
                    |row: &&Row| Submitter { login: row.cell(login).to_owned(), ..Submitter::default() };
                found.origin.submitters = rows.iter().map(member).collect();
                found.origin.submitters.dedup();
            }
            // The clone may have a commit that is newer than the table.
            let head = found.path.as_deref().and_then(head_commit);
            let is_graded = |row: &&&Row| {
                let commit = row.cell(tag).rsplit('-').next().unwrap_or_default();
                head.as_ref().is_none_or(|head| head.starts_with(commit))
            };
            let times = rows.iter().filter(is_graded).filter_map(|row| Time::parse(row.cell(time)).ok());
            let time = times.max_by_key(|time| time.seconds());
            self.details.entry(found.name.clone()).and_modify(|details| details.time = time);
        }
    }
}

fn find_column(header: &Row, title: &str) -> Option<usize> {
    header.cells.iter().position(|cell| simplified(cell) == title)
}

/// Returns the worksheet's column `Last modified (submission)`. In every language, it is the first of two
/// columns whose titles differ only in the parentheses.
fn time_column(header: &Row) -> Option<usize> {
    let start = |n: usize| header.cell(n).split_once(['(', '（']).map(|(start, _)| start);
    let has_twin =
        |n: &usize| start(*n).is_some() && (n + 1..header.cells.len()).any(|m| start(m) == start(*n));
    let known = ["lastmodifiedsubmission", "zuletztgeandertabgabe"]
        .iter()
        .find_map(|title| find_column(header, title));
    known.or_else(|| (0..header.cells.len().min(40)).find(has_twin))
}

/// Returns the commit that is checked out in the clone at `folder`. Git itself is not run in a student's
/// repository.
fn head_commit(folder: &Path) -> Option<String> {
    let read = |name: &str| {
        let file = Some(folder.join(".git").join(name)).filter(|file| file.is_file())?;
        std::fs::read_to_string(file).ok()
    };
    let head = read("HEAD")?;
    let Some(branch) = head.trim().strip_prefix("ref: ") else { return Some(head) };
    read(branch)
        .or_else(|| Some(read("packed-refs")?.lines().find(|line| line.ends_with(branch))?.to_owned()))
}
