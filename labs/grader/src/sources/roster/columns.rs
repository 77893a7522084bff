//! Finds out what each column of a roster holds, from its title or else from its values.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

use super::Student;
use crate::sources::download::names::participant_number;
use crate::sources::table::{self, Row, simplified};

/// The number of rows whose values decide what an unknown column holds.
const SAMPLE_ROWS: usize = 50;

/// The student attribute that a column holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Column {
    Name,
    First,
    Last,
    /// A column that is titled just `ID`. It holds Canvas's user id in a Canvas export, and the student id
    /// otherwise.
    BareId,
    Id,
    /// The text by which GitHub Classroom lists a student: a name, an id or an email address.
    Identifier,
    /// Moodle's `Participant 123`.
    Participant,
    Login,
    Email,
    Github,
    Section,
    Team,
    Partner,
    /// A column whose title only starts with `Partner`. It may be an assignment in a gradebook export.
    PossiblePartner,
    Role,
    /// The address of the student's git repository.
    Repository,
}

/// The titles of each kind of column, as [`simplified`] returns them.
const TITLES: [(Column, &str); 13] = [
    (Column::Name, "name student studentname fullname vollstandigername nomcomplet nombrecompleto"),
    (Column::First, "firstname first givenname forename vorname prenom nombre voornaam"),
    (
        Column::Last,
        "lastname last surname familyname nachname nom nomdefamille apellido apellidos achternaam",
    ),
    (Column::BareId, "id"),
    (
        Column::Id,
        "sid studentid sisuserid sisid idnumber studentnumber studentno userid matriculationnumber \
         orgdefinedid idnummer matrikelnummer matrikelnr numerodidentification numerodeid",
    ),
    (Column::Identifier, "identifier rosteridentifier"),
    (Column::Login, "login loginid sisloginid username user netid anmeldename benutzername nomdutilisateur"),
    (Column::Email, "email emailaddress mail studentemail"),
    (
        Column::Github,
        "github githubusername githublogin githubaccount githubhandle gitlab gitlabusername gitlabaccount",
    ),
    (Column::Section, "section sections sectionname"),
    (Column::Team, "team teamname group groupname gruppe groupe grupo gruppo groep grupa gruppa xiaozu"),
    (Column::Role, "role"),
    (Column::Repository, "repository repo repositoryurl repourl studentrepositoryurl cloneurl giturl"),
];

fn column_by_title(title: &str) -> Option<Column> {
    let find_title =
        |title: &str| TITLES.iter().find(|(_, titles)| titles.split(' ').any(|alias| alias == title));
    let simplified_title = simplified(title);
    let Some(rest) = simplified_title.strip_prefix("partner") else {
        return find_title(&simplified_title).map(|(column, _)| *column);
    };
    let rest = rest.trim_matches(|c: char| c.is_ascii_digit());
    let is_attribute = |rest: &str| rest.is_empty() || find_title(rest).is_some();
    // Canvas puts the number of an assignment in parentheses.
    let is_assignment = title.strip_suffix(')').is_some_and(|start| start.ends_with(char::is_numeric));
    let is_certain =
        !is_assignment && (is_attribute(rest) || rest.strip_prefix('s').is_some_and(is_attribute));
    Some(if is_certain { Column::Partner } else { Column::PossiblePartner })
}

/// Returns the kind of column in which `cell` is typical, if only one kind has such values.
fn column_by_value(cell: &str) -> Option<Column> {
    let is_address = cell.split_once('@').is_some_and(|(user, _)| !user.is_empty()) && !cell.contains(' ');
    let digits = cell.bytes().filter(u8::is_ascii_digit).count();
    match participant_number(cell) {
        Some(_) => Some(Column::Participant),
        None if is_address && !cell.contains([',', ';', '\t', '|']) => Some(Column::Email),
        None => (digits >= 4 && digits + 1 >= cell.len() && !cell.contains(['.', ','])).then_some(Column::Id),
    }
}

/// The header of a roster: the attribute that each column holds, or `None` for an unrecognized column.
pub struct Header {
    columns: Vec<Option<Column>>,
    titles: Vec<String>,
}

impl Header {
    /// Returns the header of the roster `text`, and the rows below it.
    pub fn find(text: &str) -> Result<(Header, Vec<Row>)> {
        let count_known_titles =
            |row: &Row, _: &[Row]| row.cells.iter().filter_map(|cell| column_by_title(cell)).count();
        // A header in another language is the row above the first typical values.
        let count_foreign_titles = |row: &Row, rows_below: &[Row]| {
            let is_title = |cell: &String| column_by_value(cell).is_none();
            let is_typical =
                |n: &usize| rows_below.first().is_some_and(|next| column_by_value(next.cell(*n)).is_some());
            let typical_columns =
                (0..row.cells.len()).filter(|n| !row.cell(*n).is_empty()).filter(is_typical);
            if row.cells.iter().all(is_title) { typical_columns.count() } else { 0 }
        };
        let header_and_rows = table::split_header_and_rows(text, count_known_titles)
            .or_else(|| table::split_header_and_rows(text, count_foreign_titles));
        let header_and_rows = header_and_rows.map(|(row, rows)| (Header::new(row.cells, &rows), rows));
        let identifies = |column: &Column| {
            !matches!(
                column,
                Column::Section
                    | Column::Team
                    | Column::Partner
                    | Column::PossiblePartner
                    | Column::Role
                    | Column::Repository
            )
        };
        header_and_rows.filter(|(header, _)| header.columns.iter().flatten().any(identifies)).context(
            "line 1: there is no header that identifies students: add a first row such as \
             `name,id,login,email`",
        )
    }

    fn new(titles: Vec<String>, rows: &[Row]) -> Header {
        let mut header =
            Header { columns: titles.iter().map(|title| column_by_title(title)).collect(), titles };
        let has_name =
            [Column::Name, Column::First, Column::Last].iter().any(|column| header.has_column(*column));
        // Names and ids are looked for only in a header whose language is not understood.
        let has_account = header.has_column(Column::Login) || header.has_column(Column::Github);
        let is_foreign = !has_name && (!has_account || !header.titles.iter().all(|title| title.is_ascii()));
        for n in 0..header.columns.len() {
            let values = rows.iter().take(SAMPLE_ROWS).map(|row| row.cell(n)).filter(|cell| !is_blank(cell));
            let values: Vec<&str> = values.collect();
            let most_values_match = |predicate: &dyn Fn(&str) -> bool| {
                values.iter().filter(|v| predicate(v)).count() * 2 > values.len()
            };
            let is_column = |column| {
                !header.has_column(column) && most_values_match(&|cell| column_by_value(cell) == Some(column))
            };
            let is_distinct = BTreeSet::from_iter(&values).len() * 3 >= values.len() * 2;
            let is_name = |cell: &str| {
                cell.starts_with(|c: char| c.is_alphabetic() && !c.is_lowercase())
                    && !cell.contains(|c: char| c.is_ascii_digit() || c == '@')
            };
            let may_be_name =
                is_foreign && is_distinct && most_values_match(&is_name) && !header.has_column(Column::Name);
            let follows_first_name = n > 0 && header.columns[n - 1] == Some(Column::First);
            let is_participant = !header.has_column(Column::Github) && is_column(Column::Participant);
            header.columns[n] = match header.columns[n] {
                Some(Column::BareId | Column::Identifier) if is_participant => Some(Column::Participant),
                Some(column) => Some(column),
                None if !is_distinct || simplified(&header.titles[n]) == "status" => None,
                None if n == 0 && is_participant => Some(Column::Participant),
                None if is_column(Column::Email) => Some(Column::Email),
                None if is_foreign && is_column(Column::Id) && !header.has_column(Column::BareId) => {
                    Some(Column::Id)
                }
                None if may_be_name && follows_first_name => Some(Column::Last),
                None if !may_be_name || header.has_column(Column::First) => None,
                None if most_values_match(&|cell| cell.contains(' ')) => Some(Column::Name),
                None => Some(Column::First),
            };
        }
        header
    }

    /// Takes each [`Column::PossiblePartner`] for a column of partners if a cell of it `names_student`.
    pub(crate) fn confirm_partners(&mut self, rows: &[&Row], names_student: impl Fn(&str) -> bool) {
        let may_be_points =
            |cell: &str| cell.replace(',', ".").parse().is_ok_and(|number: f64| number <= 1000.0);
        for (n, column) in self.columns.iter_mut().enumerate() {
            let mut cells = rows.iter().map(|row| row.cell(n)).filter(|cell| !may_be_points(cell));
            if *column == Some(Column::PossiblePartner) && cells.any(&names_student) {
                *column = Some(Column::Partner);
            }
        }
    }

    fn has_column(&self, column: Column) -> bool {
        self.columns.contains(&Some(column))
    }

    /// Returns the non-blank cells of `row` in all columns that hold the student attribute `column`.
    pub fn cells<'a>(&'a self, row: &'a Row, column: Column) -> impl Iterator<Item = &'a str> {
        let cells = self.columns.iter().zip(&row.cells).filter(move |(kind, _)| **kind == Some(column));
        let means_no_team = move |cell: &str| {
            matches!(column, Column::Team | Column::Partner)
                && ["individual", "solo", "alone", "no", "nogroup", "noteam"].contains(&&*simplified(cell))
        };
        cells.map(|(_, cell)| cell.as_str()).filter(move |cell| !is_blank(cell) && !means_no_team(cell))
    }

    /// Parses a roster row as a student. Returns `None` for rows in a platform's export that do not describe
    /// a student.
    pub(crate) fn parse_student(&self, row: &Row) -> Result<Option<Student>> {
        let cell = |column| self.cells(row, column).next().unwrap_or_default().to_owned();
        row.check_width(self.columns.len())?;
        ensure!(
            !self.columns.iter().zip(&row.cells).any(|(kind, cell)| kind.is_some() && cell.contains('\n')),
            "a cell continues on the next line: close its quotes, or remove the line break"
        );
        let mut student = Student {
            name: format!("{} {}", cell(Column::First), cell(Column::Last)).trim().to_owned(),
            id: table::id(&cell(Column::Id))?,
            login: cell(Column::Login).trim_start_matches('#').to_owned(),
            email: cell(Column::Email),
            section: cell(Column::Section),
            github: cell(Column::Github).trim_start_matches('@').to_owned(),
            team: cell(Column::Team),
            moodle_id: participant_number(&cell(Column::Participant)).unwrap_or_default().to_owned(),
            ..Student::default()
        };
        let has_first_and_last = self.has_column(Column::First) && self.has_column(Column::Last);
        if !has_first_and_last || student.name.is_empty() {
            student.name = format!("{} {}", student.name, cell(Column::Name)).trim().to_owned();
        }
        let canvas = [Column::Name, Column::BareId, Column::Login, Column::Section].map(Some);
        let is_canvas = self.has_column(Column::Id) || self.columns.starts_with(&canvas);
        *if is_canvas { &mut student.canvas_id } else { &mut student.id } = table::id(&cell(Column::BareId))?;
        match cell(Column::Identifier) {
            address if address.contains('@') && student.email.is_empty() => student.email = address,
            name if name.contains(' ') => student.name = name,
            id if student.id.is_empty() => student.id = table::id(&id)?,
            _ => {}
        }
        let is_student = student.title().contains(char::is_alphanumeric)
            && !matches!(&*student.name, "Points Possible" | "Student, Test" | "Test Student")
            && !matches!(&*simplified(&cell(Column::Role)), "ta" | "hta" | "teacher" | "instructor")
            && !matches!(&*simplified(row.cell(0)), "total" | "totals" | "sum" | "average")
            && row.cells != self.titles;
        Ok(is_student.then_some(student))
    }
}

fn is_blank(cell: &str) -> bool {
    matches!(&*cell.to_lowercase(), "" | "-" | "#" | "n/a" | "#n/a" | "none" | "null")
}
