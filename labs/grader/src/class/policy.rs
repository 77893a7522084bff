//! Reads the files in the output folder that the instructor writes and the grader never changes.
//!
//! | file | contents |
//! |---|---|
//! | `policy.toml` | whether teams share submissions, the free late days, and how to read times |
//! | `deadlines.csv` | the deadline and the penalty of each part |
//! | `extensions.csv` | the later deadlines of single students |
//! | `overrides.csv` | points that replace the computed ones |
//! | `submissions.csv` | the student and the time of a submission, where the download does not give them |
//! | `acknowledged.csv` | the entries that need no further action |
//!
//! Every row takes effect or is reported: the rule that applies a row sets its `is_used`, and [`Policy::unused`] lists the
//! others.

use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use course::manifest::Course;
use jiff::tz::TimeZone;
use serde::Deserialize;

use super::actions::{Action, CODE_LETTERS};
use super::timelines::Timelines;
use crate::files;
use crate::sources::table::{self, Row, simplified};
use crate::sources::time::{DateOrder, Time};
use crate::text::plain;

pub const SETTINGS: &str = "policy.toml";
pub const DEADLINES: &str = "deadlines.csv";
pub const EXTENSIONS: &str = "extensions.csv";
pub const OVERRIDES: &str = "overrides.csv";
pub const SUBMISSIONS: &str = "submissions.csv";
pub const ACKNOWLEDGED: &str = "acknowledged.csv";
/// The names of all of these files.
pub const FILES: [&str; 6] = [SETTINGS, DEADLINES, EXTENSIONS, OVERRIDES, SUBMISSIONS, ACKNOWLEDGED];

/// The instructor's decisions. The default has none.
#[derive(Default)]
pub struct Policy {
    /// Whether the members of a team share a submission, if the instructor has said so.
    pub teams: Option<bool>,
    /// The number of late days in the term for which a student is not penalised.
    pub free_late_days: u32,
    pub zone: Option<TimeZone>,
    pub deadlines: Vec<Deadline>,
    pub extensions: Vec<Extension>,
    pub overrides: Vec<Override>,
    pub corrections: Vec<Correction>,
    /// The codes of the entries that the instructor has acknowledged.
    acknowledged: BTreeSet<String>,
    /// The file and the entry of each column that is not read, and of each row that a later row replaces.
    pub unread: Vec<(&'static str, String)>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Settings {
    teams: Option<bool>,
    free_late_days: u32,
    time_zone: Option<String>,
    date_order: Option<DateOrder>,
}

impl Settings {
    /// Reads `file`, if it exists, and looks up its time zone.
    fn read(file: &Path) -> Result<(Settings, Option<TimeZone>)> {
        let text = if files::exists(file)? { table::read(file)? } else { String::new() };
        let settings: Settings = toml::from_str(&text)?;
        let zone = settings.time_zone.as_deref().map(|name| {
            TimeZone::get(name).ok().with_context(|| {
                format!(
                    "the time zone `{name}` is unknown: write a name such as Europe/Berlin, and check that \
                     the package tzdata is installed"
                )
            })
        });
        Ok((settings, zone.transpose()?))
    }
}

/// A part or a group of parts.
#[derive(Clone)]
pub struct Scope {
    /// The full name, such as `project2a`.
    pub target: String,
    pub parts: Vec<String>,
}

impl Scope {
    pub fn includes_part(&self, part: &str) -> bool {
        self.parts.iter().any(|id| id == part)
    }
}

/// A row of `deadlines.csv`.
pub struct Deadline {
    /// The file and the line.
    pub at: String,
    pub is_used: Cell<bool>,
    pub scope: Scope,
    pub due: Time,
    /// The percentage of the earned points that each started late day costs.
    pub percent_per_day: f64,
}

/// A row of `extensions.csv`.
pub struct Extension {
    /// The file and the line.
    pub at: String,
    pub is_used: Cell<bool>,
    pub student: String,
    pub scope: Scope,
    pub due: Due,
    /// Whether `due` is before the deadline of each of its parts, so that it is mistyped or outdated.
    pub is_before_deadline: bool,
}

impl Extension {
    /// Returns the entry for an extension that ends before the deadline, if this one does.
    pub fn mistake(&self) -> Option<String> {
        let advice = "correct its date, or remove the row";
        self.is_before_deadline
            .then(|| format!("{}: the extension ends before the deadline: {advice}", self.at))
    }
}

/// The deadline that an extension sets.
#[derive(Clone, Copy)]
pub enum Due {
    At(Time),
    DaysLater(u16),
}

/// A row of `overrides.csv`.
pub struct Override {
    /// The file and the line.
    pub at: String,
    pub is_used: Cell<bool>,
    pub student: String,
    pub part: String,
    pub points: Points,
    pub reason: String,
}

/// The value that an override sets.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Points {
    Absolute(f64),
    PercentOfWeight(f64),
    /// The part does not count for the student.
    Excused,
    /// The cell stays empty, so that it is neither imported nor returned.
    Withheld,
}

/// The students or the time in a row of `submissions.csv`. A row with both gives two corrections.
pub struct Correction {
    /// The file and the line.
    pub at: String,
    pub is_used: Cell<bool>,
    pub scope: Scope,
    /// The name of a submission, or of a folder or download whose submissions all get the time.
    pub submission: String,
    /// The students who made the submission, or `ignore`. Empty if the download is right.
    pub students: String,
    pub time: Option<Time>,
}

impl Correction {
    pub fn is_ignored(&self) -> bool {
        self.students.eq_ignore_ascii_case("ignore")
    }
}

impl Policy {
    /// Reads those of the files that exist in the output folder `out`.
    pub fn read(out: &Path, course: &Course) -> Result<Policy> {
        check_names(out)?;
        Policy::read_tables(out, course, &FILES)
    }

    /// Reads the settings, and those of the tables that are `selected`.
    pub fn read_tables(out: &Path, course: &Course, selected: &[&str]) -> Result<Policy> {
        let file = out.join(SETTINGS);
        let (Settings { teams, free_late_days, date_order, .. }, zone) =
            Settings::read(&file).with_context(|| format!("in {}", file.display()))?;
        let mut tables =
            Tables { out, selected, course, date_order, zone: zone.as_ref(), unread: Vec::new() };
        let deadlines = tables.deadlines()?;
        let (extensions, overrides) = (tables.extensions(&deadlines)?, tables.overrides()?);
        let (corrections, acknowledged, unread) =
            (tables.corrections()?, tables.acknowledged()?, tables.unread);
        Ok(Policy {
            teams,
            free_late_days,
            zone,
            deadlines,
            extensions,
            overrides,
            corrections,
            acknowledged,
            unread,
        })
    }

    /// Fails unless the deadlines can be compared with the dates of commits. `out` is the folder of the files.
    pub fn check_time_zone(&self, out: &Path) -> Result<()> {
        ensure!(
            self.deadlines.iter().all(|row| Time::now().compare(row.due, self.zone.as_ref()).is_some()),
            "commits cannot be compared with the deadlines: write the course's time zone into {}, as in \
             `time_zone = \"Europe/Berlin\"`",
            out.join(SETTINGS).display()
        );
        Ok(())
    }

    /// Returns the deadline of `part` in a submission for `target`: that of the target itself, or else the one that
    /// covers the fewest parts.
    pub fn deadline(&self, part: &str, target: &str) -> Option<&Deadline> {
        let rows = self.deadlines.iter().filter(|row| row.scope.includes_part(part));
        rows.min_by_key(|row| (row.scope.target != target, row.scope.parts.len()))
    }

    /// Returns the first deadline of any part of `target`.
    pub fn deadline_of_target(&self, target: &str, course: &Course) -> Option<&Deadline> {
        let parts = course.target(target).ok()?.1.into_iter();
        parts.filter_map(|part| self.deadline(&part.id, target)).min_by_key(|row| row.due.minutes())
    }

    pub fn acknowledges(&self, action: &Action) -> bool {
        action.code.as_ref().is_some_and(|code| self.acknowledged.contains(code))
    }

    /// Does what [`Policy::read`] does, and gives each commit of `timelines` that a row names its name as a
    /// submission. Of several rows that name the students of one submission, it keeps the last.
    pub fn read_with_commits(out: &Path, course: &Course, timelines: &Timelines) -> Result<Policy> {
        let mut policy = Policy::read(out, course)?;
        for row in &mut policy.corrections {
            match &timelines.commits_named(&row.scope.target, &row.submission)[..] {
                [] => {}
                [name] => {
                    row.submission.clone_from(name);
                    row.is_used.set(row.is_ignored());
                }
                names => {
                    bail!("{}: `{}` may be {}: write more digits", row.at, row.submission, names.join(" or "))
                }
            }
        }
        let mut named = BTreeSet::new();
        policy.corrections.reverse();
        policy.corrections.retain(|row| {
            let is_last =
                row.students.is_empty() || named.insert((row.scope.target.clone(), key(&row.submission)));
            let advice = "remove this row, or name all students in one, as in `jdoe; bli`";
            let entry =
                || format!("{}: a later row names the students of `{}`: {advice}", row.at, row.submission);
            policy.unread.extend((!is_last).then(|| (SUBMISSIONS, entry())));
            is_last
        });
        policy.corrections.reverse();
        Ok(policy)
    }

    /// Returns the file and the entry of each row that no rule has applied, and of each column that is not read. The third
    /// value is whether the row only waits for the grading of a part with a deadline. `is_graded` says whether a target,
    /// such as `project2a`, has been graded.
    pub fn unused(&self, is_graded: impl Fn(&str) -> bool) -> Vec<(&'static str, String, bool)> {
        let mut unused =
            Vec::from_iter(self.unread.iter().map(|(file, entry)| (*file, entry.clone(), false)));
        let mut check = |file, is_used: &Cell<bool>, at: &str, cause: &str, is_early| {
            let entry = format!("{at}: the row has no effect, because {cause}");
            unused.extend((!is_used.get()).then_some((file, entry, is_early)));
        };
        for row in &self.deadlines {
            let cause = "other rows cover all of its parts, or the course omits them";
            check(DEADLINES, &row.is_used, &row.at, cause, false);
        }
        for row in &self.extensions {
            check(EXTENSIONS, &row.is_used, &row.at, "the course omits its parts", false);
        }
        for row in &self.overrides {
            let is_early = self.deadline(&row.part, "").is_some();
            check(OVERRIDES, &row.is_used, &row.at, &format!("{} has not been graded", row.part), is_early);
        }
        for row in &self.corrections {
            let (name, target) = (&row.submission, &row.scope.target);
            let part = target.trim_start_matches("project");
            let is_early = !is_graded(target) && self.deadlines.iter().any(|due| due.scope.target == *target);
            let cause = match is_graded(target) {
                true => format!(
                    "there is no submission `{name}` for {part}, or another row or the platform overrules it"
                ),
                false => format!("{part} has not been graded: write the same part as for `grade-all`"),
            };
            check(SUBMISSIONS, &row.is_used, &row.at, &cause, is_early);
        }
        unused.dedup();
        unused
    }
}

/// Returns the name of a submission as a table cell gives it.
pub fn key(name: &str) -> String {
    name.trim_start_matches('\'').split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Reads the instructor's tables in the output folder `out`.
struct Tables<'a> {
    out: &'a Path,
    /// The tables that are read. The others count as empty.
    selected: &'a [&'a str],
    course: &'a Course,
    date_order: Option<DateOrder>,
    zone: Option<&'a TimeZone>,
    /// The file and the entry of each column that is not read.
    unread: Vec<(&'static str, String)>,
}

impl Tables<'_> {
    fn deadlines(&mut self) -> Result<Vec<Deadline>> {
        let Tables { course, date_order, zone, .. } = *self;
        let mut targets = BTreeSet::new();
        self.read(DEADLINES, "part,due,penalty_per_day", 3, |at, [part, due, penalty]| {
            let scope = parse_scope(course, part)?;
            ensure!(targets.insert(scope.target.clone()), "{part} has two deadlines: remove one");
            let due = Time::parse_deadline(due, date_order)?.in_zone(zone);
            Ok(Deadline {
                at,
                is_used: Cell::default(),
                scope,
                due,
                percent_per_day: parse_percent_per_day(penalty)?,
            })
        })
    }

    fn extensions(&mut self, deadlines: &[Deadline]) -> Result<Vec<Extension>> {
        let Tables { course, date_order, zone, .. } = *self;
        self.read(EXTENSIONS, "student,part,due,days", 2, |at, [student, part, due, days]| {
            let scope = parse_scope(course, part)?;
            let is_extended = |row: &&Deadline| scope.parts.iter().any(|part| row.scope.includes_part(part));
            let deadlines = Vec::from_iter(deadlines.iter().filter(is_extended));
            ensure!(!deadlines.is_empty(), "{part} has no deadline to extend: add it to {DEADLINES}");
            let due = parse_extension(due, days, date_order)?;
            let is_before_deadline = deadlines.iter().all(|row| match due {
                Due::At(time) => time.compare(row.due, zone).is_some_and(Ordering::is_lt),
                Due::DaysLater(_) => false,
            });
            Ok(Extension {
                at,
                is_used: Cell::default(),
                student: student.to_owned(),
                scope,
                due,
                is_before_deadline,
            })
        })
    }

    fn overrides(&mut self) -> Result<Vec<Override>> {
        let course = self.course;
        self.read(OVERRIDES, "student,part,points,reason", 4, |at, [student, part, points, reason]| {
            let parts = parse_scope(course, part)?.parts;
            let [part] = &parts[..] else {
                bail!("{part} has several parts: write one row for each of {}", parts.join(", "))
            };
            let (student, part, reason) = (student.to_owned(), part.clone(), reason.to_owned());
            Ok(Override {
                at,
                is_used: Cell::default(),
                student,
                part,
                points: parse_points(points)?,
                reason,
            })
        })
    }

    fn corrections(&mut self) -> Result<Vec<Correction>> {
        let Tables { course, date_order, zone, .. } = *self;
        let rows = self.read(
            SUBMISSIONS,
            "part,submission,student,submitted",
            2,
            |at, [part, name, students, time]| {
                ensure!(
                    !students.is_empty() || !time.is_empty(),
                    "fill in the column `student` or `submitted`"
                );
                let time = (!time.is_empty()).then(|| Time::parse_in_order(time, date_order)).transpose()?;
                let scope = parse_scope(course, part)?;
                let correction = |students: &str, time: Option<Time>| Correction {
                    at: at.clone(),
                    is_used: Cell::default(),
                    scope: scope.clone(),
                    submission: name.trim_end_matches('/').to_owned(),
                    students: students.to_owned(),
                    time: time.map(|time| time.in_zone(zone)),
                };
                Ok([
                    (!students.is_empty()).then(|| correction(students, None)),
                    time.map(|_| correction("", time)),
                ])
            },
        )?;
        Ok(rows.into_iter().flatten().flatten().collect())
    }

    fn acknowledged(&mut self) -> Result<BTreeSet<String>> {
        let rows = self.read(ACKNOWLEDGED, "entry,note", 1, |_, [cell, _]| {
            let codes = table::words(cell);
            let is_code = |code: &String| code.len() == CODE_LETTERS && code.chars().all(char::is_alphabetic);
            ensure!(
                codes.iter().all(is_code),
                "`{}` is not the code of an entry: copy the {CODE_LETTERS} letters at the entry's end",
                plain(cell)
            );
            Ok(codes)
        })?;
        Ok(rows.into_iter().flatten().collect())
    }

    /// Converts each row of the table `name`, if it exists. `convert` receives the row's location and
    /// its cells in the columns `titles`, of which the first `required` must be filled in.
    fn read<const N: usize, T>(
        &mut self,
        name: &'static str,
        titles: &str,
        required: usize,
        mut convert: impl FnMut(String, [&str; N]) -> Result<T>,
    ) -> Result<Vec<T>> {
        let file = self.out.join(name);
        let in_file = || format!("in {}", file.display());
        let text = if self.selected.contains(&name) && files::exists(&file)? {
            table::read(&file).with_context(in_file)?
        } else {
            String::new()
        };
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }
        let columns = |header: &Row| -> Vec<Option<usize>> {
            let position = |title| header.cells.iter().position(|cell| simplified(cell) == simplified(title));
            titles.split(',').map(position).collect()
        };
        let header_and_rows =
            table::split_header_and_rows(&text, |row, _| columns(row).iter().flatten().count());
        let header_and_rows =
            header_and_rows.filter(|(header, _)| columns(header)[..required].iter().all(Option::is_some));
        let (header, rows) =
            header_and_rows.with_context(|| format!("{}: the header must be `{titles}`", in_file()))?;
        let columns = columns(&header);
        let may_be_misnamed = name == SUBMISSIONS && columns.contains(&None);
        for title in unread_columns(&header, &rows, &columns, may_be_misnamed) {
            let advice = format!("the columns are `{titles}`, so rename it, or start its title with `note`");
            self.unread.push((name, format!("the column `{}` is not read: {advice}", plain(title))));
        }
        let mut converted = Vec::new();
        for row in rows.iter().filter(|row| row.cells != header.cells) {
            let location = format!("{}, line {}", in_file(), row.line);
            let cells = std::array::from_fn(|n| columns[n].map_or("", |column| row.cell(column)));
            let mut parse = || {
                row.check_width(header.cells.len())?;
                ensure!(
                    !row.cells.iter().any(|cell| cell.contains('\n')),
                    "a cell continues on the next line: close its quotes, or remove the line break"
                );
                if let Some((title, _)) =
                    titles.split(',').zip(cells).take(required).find(|(_, cell)| cell.is_empty())
                {
                    bail!("the column `{title}` is empty: fill it in, or remove the row");
                }
                convert(location.clone(), cells)
            };
            converted.push(parse().with_context(|| location.clone())?);
        }
        Ok(converted)
    }
}

/// Fails if a file in `out` is named almost like one of [`FILES`], which is missing.
fn check_names(out: &Path) -> Result<()> {
    if !files::exists(out)? {
        return Ok(());
    }
    let unreadable = || format!("cannot list {}", out.display());
    for entry in std::fs::read_dir(out).with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let (stem, extension) = name.split_once('.').unwrap_or((&name, ""));
        let is_table = ["csv", "csv.txt", "csv.csv", "txt", "tsv", "xls", "xlsx", "ods", "toml", "toml.txt"]
            .contains(&&*extension.to_lowercase());
        let has_similar_name = |file: &&str| {
            file.split('.').next().is_some_and(|expected_stem| {
                expected_stem.trim_end_matches('s') == stem.to_lowercase().trim_end_matches('s')
            })
        };
        if let Some(file) = FILES.into_iter().find(has_similar_name).filter(|_| is_table)
            && !files::exists(&out.join(file))?
        {
            bail!("{} is not read: save it as {file}", entry.path().display());
        }
    }
    Ok(())
}

/// Returns the titles of the columns that are not among the `read` ones, but may be meant to be: they have numbers or
/// times, or `may_be_misnamed` is set. A column whose title marks it as a note is never meant to be read.
fn unread_columns<'a>(
    header: &'a Row,
    rows: &[Row],
    read: &[Option<usize>],
    may_be_misnamed: bool,
) -> Vec<&'a String> {
    let is_data = |cell: &str| cell.starts_with(|c: char| may_be_misnamed || c.is_ascii_digit());
    let is_note = |title: &str| {
        ["note", "comment", "remark", "reason"].iter().any(|word| simplified(title).contains(word))
    };
    let unread = header.cells.iter().enumerate().filter(|(n, title)| {
        !read.contains(&Some(*n)) && !is_note(title) && rows.iter().any(|row| is_data(row.cell(*n)))
    });
    unread.map(|(_, title)| title).collect()
}

fn parse_scope(course: &Course, cell: &str) -> Result<Scope> {
    let (target, parts) = course.target(&plain(&table::id(cell)?).to_lowercase())?;
    Ok(Scope { target, parts: parts.iter().map(|part| part.id.clone()).collect() })
}

fn parse_extension(due: &str, days: &str, order: Option<DateOrder>) -> Result<Due> {
    ensure!(due.is_empty() != days.is_empty(), "fill in either the column `due` or the column `days`");
    if days.is_empty() {
        return Time::parse_deadline(due, order).map(Due::At);
    }
    let number = table::id(days)?.parse().ok();
    number.map(Due::DaysLater).with_context(|| format!("`{}` is not a whole number of days", plain(days)))
}

fn parse_points(cell: &str) -> Result<Points> {
    if ["excused", "ex"].contains(&&*simplified(cell)) {
        return Ok(Points::Excused);
    }
    if ["withheld", "withhold"].contains(&&*simplified(cell)) {
        return Ok(Points::Withheld);
    }
    let (number, is_percent) =
        parse_amount(cell).context("write points, a percentage, `excused` or `withheld`")?;
    Ok(if is_percent { Points::PercentOfWeight(number) } else { Points::Absolute(number) })
}

/// Parses a number of 0 or more with a decimal point or comma. Also returns whether it is a percentage.
fn parse_amount(cell: &str) -> Result<(f64, bool)> {
    let text = cell.trim_end_matches('%').trim_end().replace(',', ".");
    let decimals = text.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    let number = text.parse().ok().filter(|number: &f64| number.is_finite() && decimals <= 2);
    let number = number.filter(|_| !text.starts_with(['+', '-'])).with_context(|| {
        format!("`{}` is not a number without a sign and with at most two decimals, such as 7.5", plain(cell))
    })?;
    Ok((number, cell.ends_with('%')))
}

fn parse_percent_per_day(cell: &str) -> Result<f64> {
    let (number, is_percent) = parse_amount(cell)?;
    ensure!(number <= 100.0, "the penalty {cell} is more than 100%");
    // A spreadsheet may save 10% as 0.1.
    ensure!(
        is_percent || number == 0.0 || number > 1.0,
        "the penalty {cell} may be a fraction or a percentage: write it with a percent sign, as in 10%"
    );
    Ok(number)
}
