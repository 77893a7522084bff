//! The list of students, read from a CSV file that a platform exported or that a person typed.

pub mod matching;
mod sheet;
mod student;

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::gradebook::plain;
use matching::{same_id, same_text, words};
use sheet::Row;
pub use student::Student;

/// Maximum size of a team. A larger group is probably a tutorial group, whose members must not share a grade.
const TEAM_MAX: usize = 6;

/// The students of a course, in the order of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// The students.
    pub students: Vec<Student>,
}

/// The student attribute that a column of the roster's CSV file holds, such as the name, the id or the email
/// address.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Column {
    Name,
    First,
    Last,
    /// A column that is titled just `ID`. It holds Canvas's user id in a Canvas export, and the student id
    /// otherwise.
    BareId,
    Id,
    /// A column that is titled `Identifier`. It holds Moodle's `Participant 123`, or the text by which GitHub
    /// Classroom lists a student.
    Identifier,
    Login,
    Email,
    Github,
    Section,
    Team,
    Partner,
}

fn column(header: &str) -> Option<Column> {
    Some(match words(header).concat().as_str() {
        "name" | "student" | "studentname" | "fullname" => Column::Name,
        "firstname" | "first" | "givenname" | "forename" => Column::First,
        "lastname" | "last" | "surname" | "familyname" => Column::Last,
        "id" => Column::BareId,
        "sid"
        | "studentid"
        | "sisuserid"
        | "sisid"
        | "idnumber"
        | "studentnumber"
        | "studentno"
        | "userid"
        | "matriculationnumber" => Column::Id,
        "identifier" | "rosteridentifier" => Column::Identifier,
        "login" | "loginid" | "sisloginid" | "username" | "user" | "netid" => Column::Login,
        "email" | "emailaddress" | "mail" | "studentemail" => Column::Email,
        "github" | "githubusername" | "githublogin" => Column::Github,
        "section" | "sections" | "sectionname" => Column::Section,
        "team" | "teamname" | "group" | "groupname" => Column::Team,
        other if other.starts_with("partner") => Column::Partner,
        _ => return None,
    })
}

/// The header row of a roster: the student attribute that each column holds, or `None` for an unrecognized
/// column.
struct Header(Vec<Option<Column>>);

impl Header {
    fn of(row: &Row) -> Header {
        Header(row.cells.iter().map(|cell| column(cell)).collect())
    }

    fn has(&self, column: Column) -> bool {
        self.0.contains(&Some(column))
    }

    /// Returns the non-blank cells of `row` in all columns that hold the student attribute `column`.
    fn cells<'a>(&'a self, row: &'a Row, column: Column) -> impl Iterator<Item = &'a str> {
        let cells = self.0.iter().zip(&row.cells).filter(move |(kind, _)| **kind == Some(column));
        let is_blank =
            |cell: &str| matches!(&*cell.to_lowercase(), "" | "-" | "n/a" | "#n/a" | "none" | "null");
        cells.map(|(_, cell)| cell.as_str()).filter(move |cell| !is_blank(cell))
    }

    /// Parses a roster row as a student. Returns `None` for rows in a platform's export that do not describe
    /// a student.
    fn student(&self, row: &Row) -> Result<Option<Student>> {
        let cell = |column| self.cells(row, column).next().unwrap_or_default().to_owned();
        ensure!(
            row.cells.iter().skip(self.0.len()).all(String::is_empty),
            "the row has more cells than the header: put quotes around a cell that contains the separator"
        );
        ensure!(
            !self.0.iter().zip(&row.cells).any(|(kind, cell)| kind.is_some() && cell.contains('\n')),
            "a cell continues on the next line: close its quotes, or remove the line break"
        );
        let mut student = Student {
            name: format!("{} {}", cell(Column::First), cell(Column::Last)).trim().to_owned(),
            id: number(&cell(Column::Id))?,
            login: cell(Column::Login),
            email: cell(Column::Email),
            section: cell(Column::Section),
            github: cell(Column::Github),
            team: cell(Column::Team),
            ..Student::default()
        };
        let has_both = self.has(Column::First) && self.has(Column::Last);
        if !has_both || student.name.is_empty() {
            student.name = format!("{} {}", student.name, cell(Column::Name)).trim().to_owned();
        }
        let bare_id = number(&cell(Column::BareId))?;
        let is_canvas = self.has(Column::Id)
            || self.0.starts_with(&[
                Some(Column::Name),
                Some(Column::BareId),
                Some(Column::Login),
                Some(Column::Section),
            ]);
        if is_canvas {
            student.canvas_id = bare_id;
        } else {
            student.id = bare_id;
        }
        let identifier = cell(Column::Identifier);
        match identifier.rsplit_once(' ') {
            Some((_, n)) if n.parse::<u64>().is_ok() && !self.has(Column::Github) => {
                student.moodle_id = n.into()
            }
            _ if identifier.contains('@') && student.email.is_empty() => student.email = identifier,
            Some(_) => student.name = identifier,
            None if student.id.is_empty() => student.id = number(&identifier)?,
            None => {}
        }
        let is_student = student.title().contains(char::is_alphanumeric)
            && !matches!(&*student.name, "Points Possible" | "Student, Test" | "Test Student")
            && !matches!(&*words(&row.cells[0]).concat(), "total" | "totals" | "sum" | "average")
            && Header::of(row).0 != self.0;
        Ok(is_student.then_some(student))
    }
}

/// Removes the `.0` that a spreadsheet adds to an id, and rejects an id that a spreadsheet has rounded.
fn number(id: &str) -> Result<String> {
    let is_rounded = id.to_uppercase().contains("E+") && id.replace(',', ".").parse::<f64>().is_ok();
    ensure!(
        !is_rounded,
        "the spreadsheet has rounded the id {id}: format the column as text and export again"
    );
    let whole = [".0", ",0", ".00", ",00"].iter().find_map(|end| id.strip_suffix(end));
    Ok(whole.filter(|whole| whole.parse::<u64>().is_ok()).unwrap_or(id).to_owned())
}

impl Roster {
    /// Reads the CSV file `file`.
    ///
    /// # Errors
    /// The file cannot be read, or [`Roster::parse`] rejects it.
    pub fn read(file: &Path) -> Result<Roster> {
        let bytes =
            std::fs::read(file).with_context(|| format!("cannot read the roster {}", file.display()))?;
        Roster::parse(&bytes).with_context(|| format!("in the roster {}", file.display()))
    }

    /// Parses the contents of a CSV file.
    ///
    /// # Errors
    /// The header or the students are missing, a row is malformed or repeated, or a partner is unknown.
    pub fn parse(bytes: &[u8]) -> Result<Roster> {
        let (header, rows) = table(&sheet::decode(bytes)?)?;
        let (mut roster, mut sources) = (Roster::default(), Vec::<&Row>::new());
        for row in &rows {
            let student = header.student(row).with_context(|| format!("line {}", row.line))?;
            let Some(student) = student else { continue };
            if let Some(n) = roster.students.iter().position(|other| is_same_person(other, &student)) {
                bail!(
                    "line {}: {} has the same id, login or email address as line {}: remove or correct one row",
                    row.line,
                    plain(student.title()),
                    sources[n].line
                );
            }
            roster.students.push(student);
            sources.push(row);
        }
        ensure!(
            !sources.is_empty(),
            "the roster lists no students: add one row per student below the header"
        );
        roster.form_teams(&header, &sources)?;
        Ok(roster)
    }

    /// Copies each student's Moodle participant numbers from the previous roster `former`, so that
    /// submissions to earlier assignments still match their students.
    pub fn inherit(&mut self, former: &Roster) {
        for student in &mut self.students {
            let Some(old) = former.students.iter().find(|old| is_same_person(old, student)) else { continue };
            let ids = old.former_moodle_ids.iter().chain([&old.moodle_id]);
            student.former_moodle_ids =
                ids.filter(|id| !id.is_empty() && **id != student.moodle_id).cloned().collect();
        }
    }

    /// Fills in each student's team partners from the roster's team and partner columns. `rows` has the CSV
    /// row of each student.
    fn form_teams(&mut self, header: &Header, rows: &[&Row]) -> Result<()> {
        let mut teams: Vec<usize> = (0..rows.len()).collect();
        for (n, row) in rows.iter().enumerate() {
            let team = &self.students[n].team;
            let mut partners: Vec<usize> =
                (0..n).filter(|m| same_text(&self.students[*m].team, team)).collect();
            for cell in header.cells(row, Column::Partner) {
                partners.extend(self.partners(cell).with_context(|| format!("line {}", row.line))?);
            }
            for partner in partners {
                let (from, to) = (teams[partner], teams[n]);
                teams.iter_mut().filter(|team| **team == from).for_each(|team| *team = to);
            }
        }
        for (n, student) in self.students.iter_mut().enumerate() {
            student.partners = (0..teams.len()).filter(|m| *m != n && teams[*m] == teams[n]).collect();
            ensure!(
                student.partners.len() < TEAM_MAX,
                "line {}: {} students would share one submission, and the limit is {TEAM_MAX}: if the team \
                 or group column lists tutorial groups, rename it to `section`",
                rows[n].line,
                student.partners.len() + 1
            );
        }
        Ok(())
    }

    /// Returns the roster indices of the one or more team partners that the CSV cell `cell` names.
    fn partners(&self, cell: &str) -> Result<Vec<usize>> {
        let mut partners = Vec::new();
        for piece in cell.split([';', '|', '&', '/']).flat_map(|piece| piece.split(" and ")) {
            // A comma separates either two partners or the parts of one name.
            let is_one = !self.by_text(piece.trim()).is_empty();
            for text in piece.split(|c| c == ',' && !is_one).map(str::trim).filter(|text| !text.is_empty()) {
                match self.by_text(&number(text)?)[..] {
                    [partner] => partners.push(partner),
                    [] => {
                        bail!("the partner `{}` is not in the roster: add or correct the name", plain(text))
                    }
                    _ => bail!("the partner `{}` matches several students: use an id or login", plain(text)),
                }
            }
        }
        Ok(partners)
    }
}

fn is_same_person(one: &Student, other: &Student) -> bool {
    one == other
        || same_id(&one.id, &other.id)
        || same_id(&one.canvas_id, &other.canvas_id)
        || same_text(&one.login, &other.login)
        || same_text(&one.email, &other.email)
        || same_text(&one.github, &other.github)
}

/// Parses a roster's CSV text, choosing the delimiter and the header row that give the most recognized column
/// titles. Returns the header and the rows below it.
fn table(text: &str) -> Result<(Header, Vec<Row>)> {
    let mut best = (0, Header(Vec::new()), Vec::new());
    for delimiter in [b'\t', b';', b',', b'|'] {
        let mut rows = sheet::rows(text, delimiter);
        let known = |row: &Row| Header::of(row).0.iter().flatten().count();
        // Among equals, the first row wins.
        let Some(at) = (0..rows.len().min(30)).rev().max_by_key(|at| known(&rows[*at])) else { continue };
        if known(&rows[at]) > best.0 {
            best = (known(&rows[at]), Header::of(&rows[at]), rows.split_off(at + 1));
        }
    }
    let (_, header, rows) = best;
    let identifies = |column: &Column| !matches!(column, Column::Section | Column::Team | Column::Partner);
    ensure!(
        header.0.iter().flatten().any(identifies),
        "line 1: there is no header that identifies students: add a first row such as `name,id,login,email`"
    );
    Ok((header, rows))
}
