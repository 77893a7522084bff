//! Writes the downloads, the rosters and the instructor's files of a generated term.

use jiff::Timestamp;
use jiff::civil::{DateTime, date};
use jiff::tz::TimeZone;

use super::{NAMES, Run, TARGETS};
use crate::classes::stub::Platform::{
    Blackboard, Brightspace, Canvas, Classroom50, Gradescope, Moodle, Plain,
};
use crate::classes::stub::handin;

const ZONE: &str = "America/New_York";
const MOODLE_TIME: &str = "%A, %-d %B %Y, %-I:%M %p";

/// Returns a time on `day` of the term. The clocks go back on day 3.
fn local(day: u32, hour: i8, minute: i8) -> DateTime {
    date(2025, 10, 30).at(hour, minute, 0, 0).saturating_add(jiff::Span::new().days(day))
}

fn utc(time: DateTime) -> Timestamp {
    TimeZone::get(ZONE).unwrap().to_timestamp(time).unwrap()
}

/// Returns the end of `day` in one of several spellings.
fn deadline(day: u32, spelling: usize) -> String {
    let time = local(day, 23, 59);
    match spelling % 4 {
        0 => time.date().to_string(),
        1 => utc(time).to_string(),
        2 => format!("{time} {}", if day < 3 { "-04:00" } else { "-05:00" }),
        _ => time.strftime("%d %b %Y %I:%M %p").to_string(),
    }
}

impl Run {
    /// Returns the time of `step`. Most times are within an hour of midnight, and no two are equal.
    fn time(&self, step: usize) -> DateTime {
        let thirds_of_day = self.clock[step];
        let minute = self.clock[..step].iter().filter(|earlier| **earlier == thirds_of_day).count();
        local(thirds_of_day / 3, [0, 12, 23][thirds_of_day as usize % 3], minute as i8)
    }

    pub(super) fn write_policy(&self) {
        let mut deadlines = "part,due,penalty_per_day\n".to_owned();
        let mut extensions = "student,part,due\n".to_owned();
        let mut overrides = "student,part,points,reason\n".to_owned();
        for (part, target) in TARGETS.iter().enumerate() {
            deadlines += &format!("{target},{},10%\n", deadline(self.model.due[part], self.step() + part));
            for (n, work) in self.model.work.iter().map(|work| &work[part]).enumerate() {
                if work.extension > 0 {
                    extensions += &format!("u{n}@x.edu,{target},{}\n", deadline(work.extension, n));
                }
                overrides
                    .extend(work.overridden.map(|points| format!("u{n}@x.edu,{target},{points},appeal\n")));
            }
        }
        self.term
            .put(
                "out/policy.toml",
                format!("free_late_days = {}\ntime_zone = '{ZONE}'", self.model.free_days),
            )
            .put("out/deadlines.csv", deadlines)
            .put("out/extensions.csv", extensions)
            .put("out/overrides.csv", overrides)
            .put("out/submissions.csv", format!("part,submission,submitted\n{}", self.times));
    }

    fn write_roster(&self, part: usize) {
        let header = match self.platform {
            Moodle => "Identifier,Full name,Email address,Status,Last modified (submission)",
            _ => "Student,ID,SIS User ID,SIS Login ID,Email",
        };
        let row = |n: &usize| {
            let (name, work) = (NAMES[*n], &self.model.work[*n][part]);
            if self.platform != Moodle {
                return format!("{name},10{n},900{n},u{n},u{n}@x.edu\n");
            }
            let (mut status, time) = match work.attempts.last() {
                Some(last) => (
                    "Submitted for grading".to_owned(),
                    self.time(last.step).strftime(MOODLE_TIME).to_string(),
                ),
                None => ("No submission".to_owned(), "-".to_owned()),
            };
            if work.platform_extension > 0 {
                let extension_end = local(work.platform_extension, 23, 59).strftime(MOODLE_TIME);
                status += &format!(" - Extension granted until: {extension_end}");
            }
            format!("Participant 7{part}{n},{name},u{n}@x.edu,\"{status}\",\"{time}\"\n")
        };
        self.term.put("roster.csv", format!("{header}\n{}", String::from_iter(self.roster.iter().map(row))));
    }

    /// Writes the roster and a download with the work of `students`. Returns the download's folder.
    pub(super) fn write_download(&mut self, part: usize, students: &[usize]) -> String {
        self.write_roster(part);
        let (folder, target) = (format!("download-{}", self.step()), TARGETS[part]);
        let (mut metadata, mut scores) =
            (String::new(), "username,datetime,submission_tag,review_url\n".to_owned());
        for n in students {
            let (name, attempts) = (NAMES[*n], &self.model.work[*n][part].attempts);
            let has_history = matches!(self.platform, Blackboard | Brightspace | Classroom50);
            for attempt in &attempts[if has_history { 0 } else { attempts.len() - 1 }..] {
                let (id, time) = (5000 + attempt.step, self.time(attempt.step));
                let mark = if attempt.is_marked_on_time { "" } else { "LATE_" };
                let file = match self.platform {
                    Plain => format!("u{n}.zip"),
                    Canvas => format!(
                        "{}_{mark}10{n}_{id}_a.zip",
                        String::from_iter(name.rsplit(' ')).to_lowercase()
                    ),
                    Moodle => format!("{name}_7{part}{n}_assignsubmission_file/a.zip"),
                    Blackboard => format!("Lab_u{n}_attempt_{}_a.zip", time.strftime("%Y-%m-%d-%H-%M-%S")),
                    Brightspace => {
                        format!("10{n}-7{part} - {name} - {}/a.zip", time.strftime("%b %-d, %Y %-I%M %p"))
                    }
                    Gradescope => format!("submission_{id}/a.zip"),
                    Classroom50 => format!("cs451-raft-u{n}/a.zip"),
                };
                self.term.put(&format!("{folder}/{file}"), handin(attempt.points));
                if file.contains("LATE") {
                    self.times += &format!("{target},{file},{time}\n");
                }
                let time = utc(time);
                scores += &format!("u{n},{time},submit/{id},https://github.com/org/cs451-raft-u{n}/commit\n");
                metadata += &format!("submission_{id}:\n  :created_at: {time}\n  :submitters:\n");
                metadata += &format!("  - :name: {name}\n    :email: u{n}@x.edu\n");
            }
        }
        let now = self.time(self.step());
        match self.platform {
            Gradescope => _ = self.term.put(&format!("{folder}/submission_metadata.yml"), metadata),
            Classroom50 => _ = self.term.put(&format!("{folder}/scores.csv"), scores),
            Plain | Canvas | Moodle | Blackboard | Brightspace => {}
        }
        self.times += &format!("{target},{folder},{now}\n");
        folder
    }
}
