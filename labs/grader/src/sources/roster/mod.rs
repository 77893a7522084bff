//! The list of students, read from a CSV file that a platform exported or that a person typed.

mod columns;
pub(crate) mod identity;
pub(crate) mod index;
pub(crate) mod matching;
mod student;

use std::collections::HashMap;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::sources::download::{Platform, Submitter};
use crate::sources::table::{self, Row};
use crate::text::plain;
use columns::{Column, Header};
use index::Index;
use matching::Found;
pub use student::Student;

/// Maximum size of a team. A larger group is probably a tutorial group, whose members must not share a grade.
pub(crate) const TEAM_MAX: usize = 6;
/// Maximum number of students.
const STUDENTS_MAX: usize = 20_000;

/// The students of a course, in the order of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// The students.
    pub students: Vec<Student>,
}

impl Roster {
    /// Reads the CSV file `file`.
    ///
    /// # Errors
    /// The file cannot be read, or [`Roster::parse`] rejects it.
    pub fn read(file: &Path) -> Result<Roster> {
        Ok(Roster::read_with_addresses(file)?.0)
    }

    /// Does what [`Roster::read`] does. Also returns each student's cell in the column `repository`, which may be empty.
    pub(crate) fn read_with_addresses(file: &Path) -> Result<(Roster, Vec<String>)> {
        let text = table::read(file).with_context(|| format!("cannot read the roster {}", file.display()))?;
        Roster::from_text(&text).with_context(|| format!("in the roster {}", file.display()))
    }

    /// Parses the contents of a CSV file.
    ///
    /// # Errors
    /// The header or the students are missing, a row is malformed or repeated, or a partner is unknown.
    pub fn parse(bytes: &[u8]) -> Result<Roster> {
        Ok(Roster::from_text(&table::decode(bytes)?)?.0)
    }

    /// Parses a decoded CSV file. Also returns each student's cell in the column `repository`.
    fn from_text(text: &str) -> Result<(Roster, Vec<String>)> {
        let (header, rows) = Header::find(text)?;
        let (mut roster, mut sources, mut lines) = (Roster::default(), Vec::<&Row>::new(), HashMap::new());
        for row in &rows {
            let student = header.parse_student(row).with_context(|| format!("line {}", row.line))?;
            let Some(student) = student else { continue };
            for identity in student.unique_identifiers().into_iter().chain([format!("{student:?}")]) {
                if let Some(line) = lines.insert(identity, row.line) {
                    bail!(
                        "line {}: {} has the same id, login, account or email address as line {line}: remove or \
                         correct one row",
                        row.line,
                        plain(student.title()),
                    );
                }
            }
            roster.students.push(student);
            sources.push(row);
            ensure!(
                sources.len() <= STUDENTS_MAX,
                "the roster has more than {STUDENTS_MAX} students: split the class, with one output \
                 folder each"
            );
        }
        ensure!(
            !sources.is_empty(),
            "the roster lists no students: add one row per student below the header"
        );
        let address =
            |row: &&Row| header.cells(row, Column::Repository).next().unwrap_or_default().to_owned();
        let addresses = sources.iter().map(address).collect();
        roster.link_partners(header, &sources)?;
        Ok((roster, addresses))
    }

    /// Returns the students in the roster who match `submitter`. `platform` determines which kind of id the
    /// submitter has. Each call indexes the whole roster.
    pub fn find(&self, platform: Platform, submitter: &Submitter) -> Found {
        matching::Matcher::new(&self.students, []).match_person(platform, submitter).into()
    }

    /// Copies each student's Moodle participant numbers from the previous roster `former`, so that
    /// submissions to earlier assignments still match their students.
    pub(crate) fn inherit(&mut self, former: &Roster) {
        let positions = self.positions_in(former);
        for (student, position) in self.students.iter_mut().zip(positions) {
            let Some(old) = position.map(|n| &former.students[n]) else { continue };
            let ids = old.former_moodle_ids.iter().chain([&old.moodle_id]);
            student.former_moodle_ids =
                ids.filter(|id| !id.is_empty() && **id != student.moodle_id).cloned().collect();
        }
    }

    /// Returns this roster with the teams and partners that its students had in `former`. A student who has
    /// enrolled since then had none.
    pub(crate) fn with_teams_of(&self, former: &Roster) -> Roster {
        let (mut roster, current_positions) = (self.clone(), former.positions_in(self));
        if current_positions.iter().all(Option::is_none) {
            return roster;
        }
        let without_team = Student::default();
        for (student, position) in roster.students.iter_mut().zip(self.positions_in(former)) {
            let old = position.map_or(&without_team, |n| &former.students[n]);
            student.team.clone_from(&old.team);
            student.partners = old.partners.iter().filter_map(|n| *current_positions.get(*n)?).collect();
            student.partners.sort_unstable();
        }
        roster
    }

    /// Fills in each student's partners from the partner columns. `rows` has the CSV row of each student.
    fn link_partners(&mut self, mut header: Header, rows: &[&Row]) -> Result<()> {
        let index = Index::new(&self.students);
        header.confirm_partners(rows, |cell| {
            index.students_named_in("partner", cell).is_ok_and(|students| !students.is_empty())
        });
        let mut teams: Vec<Vec<usize>> = (0..rows.len()).map(|n| vec![n]).collect();
        for (n, row) in rows.iter().enumerate() {
            let mut team = teams[n].clone();
            for cell in header.cells(row, Column::Partner) {
                let partners =
                    index.students_named_in("partner", cell).with_context(|| format!("line {}", row.line))?;
                team.extend(partners.iter().flat_map(|partner| &teams[*partner]));
            }
            team.sort_unstable();
            team.dedup();
            ensure!(
                team.len() <= TEAM_MAX,
                "line {}: {} students would share one submission, and the limit is {TEAM_MAX}: correct the \
                 partners",
                row.line,
                team.len()
            );
            team.iter().for_each(|member| teams[*member].clone_from(&team));
        }
        for (n, (student, team)) in self.students.iter_mut().zip(teams).enumerate() {
            student.partners = team.into_iter().filter(|member| *member != n).collect();
        }
        Ok(())
    }
}
