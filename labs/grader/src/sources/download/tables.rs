//! Reads the times of submission that Moodle and Classroom 50 keep in CSV files.

use std::collections::HashMap;
use std::path::Path;

use anyhow::Result;

use super::worksheet::Worksheet;
use super::{Download, Submitter};
use crate::sources::table::{self, Row, find_column};
use crate::sources::time::Time;

impl Download {
    /// Takes the times of submission from `file`, if it is Moodle's grading worksheet or the `scores.csv` of
    /// Classroom 50. A worksheet also gives extensions. Any other table is ignored.
    ///
    /// # Errors
    /// The file cannot be read or decoded, so it is unknown whether it has times.
    pub fn read_times(&mut self, file: &Path) -> Result<()> {
        let Some(text) = table::read_export(file)? else { return Ok(()) };
        if let Some(worksheet) = Worksheet::parse(&text) {
            for submission in &self.submissions {
                let time = worksheet.time_of(&submission.origin);
                self.details
                    .entry(submission.name.clone())
                    .and_modify(|details| details.time = time.or(details.time));
            }
            self.worksheets.push(worksheet);
        }
        let is_scores =
            |row: &Row| find_column(row, "datetime").and(find_column(row, "submissiontag")).is_some();
        if let Some((header, rows)) =
            table::split_header_and_rows(&text, |row, _| usize::from(is_scores(row)))
        {
            self.read_scores(&header, &rows);
        }
        Ok(())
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
        for submission in &mut self.submissions {
            let name = submission.name.to_lowercase();
            let mut keys =
                [0].into_iter().chain(name.match_indices('-').map(|(offset, _)| offset + 1).skip(1));
            let Some(rows) = keys.find_map(|offset| pushes.get(&name[offset..])) else { continue };
            if pushes.contains_key(&name) {
                let member =
                    |row: &&Row| Submitter { login: row.cell(login).to_owned(), ..Submitter::default() };
                submission.origin.submitters = rows.iter().map(member).collect();
                submission.origin.submitters.dedup();
            }
            // The clone may have a commit that is newer than the table.
            let head = submission.path.as_deref().and_then(head_commit);
            let is_graded = |row: &&&Row| {
                let commit = row.cell(tag).rsplit('-').next().unwrap_or_default();
                head.as_ref().is_none_or(|head| head.starts_with(commit))
            };
            let time_of = |row: &&Row| Time::parse(row.cell(time)).ok();
            let Some(details) = self.details.get_mut(&submission.name) else { continue };
            details.is_clone = true;
            details.time =
                rows.iter().filter(is_graded).filter_map(time_of).max_by_key(|time| time.seconds());
            let is_earlier =
                |time: &Time| details.time.is_none_or(|submitted_at| time.seconds() < submitted_at.seconds());
            details.earlier_times = rows.iter().filter_map(time_of).filter(is_earlier).collect();
        }
    }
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
