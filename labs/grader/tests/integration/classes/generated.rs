//! Generates classes, and checks that each cell of an import file is either right, or empty with an entry
//! under "Needs action". If the roster and the download say enough, no cell may be empty.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::classes::stub::Platform::{
    self, Blackboard, Brightspace, Canvas, Classroom50, Gradescope, Moodle, Plain,
};
use crate::classes::stub::{PLATFORMS, Term, archive, handin};

/// The titles of a roster's columns in one language, Moodle's word for a participant, and six students.
struct Language {
    titles: [&'static str; 4],
    participant: &'static str,
    names: [&'static str; 6],
}

static LANGUAGES: [Language; 5] = [
    Language {
        titles: ["Identifier", "Full name", "Email address", "Group"],
        participant: "Participant ",
        names: ["Ann Ames", "Jo Li", "Mary-Jo Li", "Zoë O'Neil", "Li Ames", "José Núñez"],
    },
    Language {
        titles: ["ID", "Vollständiger Name", "E-Mail-Adresse", "Gruppe"],
        participant: "Teilnehmer/in",
        names: ["Jörg Müller", "Anna Groß", "Jörg Möller", "Ute Bär", "Max Weiß", "Lena Köhler"],
    },
    Language {
        titles: ["Identyfikator", "Imię i nazwisko", "Adres", "Grupa"],
        participant: "Uczestnik ",
        names: ["Łukasz Wąsik", "Małgorzata Żak", "Paweł Kęs", "Michał Śliwa", "Józef Król", "Ewa Dąb"],
    },
    Language {
        titles: ["Идентификатор", "Полное имя", "Адрес", "Группа"],
        participant: "Участник ",
        names: ["Анна Иванова", "Борис Петров", "Вера Попова", "Глеб Орлов", "Дарья Котова", "Егор Зуев"],
    },
    Language {
        titles: ["标识", "姓名", "电子邮件", "小组"],
        participant: "参与者",
        names: ["王伟", "王薇", "李华", "张小明", "刘洋", "陈静"],
    },
];
const LOGINS: [&str; 6] = ["ann", "jo", "mary-jo", "z_o", "o", "jose"];

#[derive(Clone, Debug)]
struct Class {
    platform: Platform,
    language: usize,
    separator: &'static str,
    /// The points of each student's attempts. With teams, the students 0, 2 and 4 submit for two each.
    attempts: Vec<Vec<u32>>,
    /// The file that each student uploads besides the code, as an index into a list.
    extras: Vec<usize>,
    has_teams: bool,
    /// Whether the roster has a group column. Without teams, it lists tutorial groups.
    has_group_column: bool,
    /// Whether the first two students have the same name.
    has_namesakes: bool,
    /// Whether the last student is missing from the roster.
    has_unenrolled_student: bool,
    /// The order in which the downloads are graded. Each attempt is in another download.
    runs: Vec<usize>,
}

fn classes() -> impl Strategy<Value = Class> {
    use proptest::{bool::weighted, collection::vec, sample::select};
    let platform = select(&PLATFORMS[..]);
    let roster = (0..LANGUAGES.len(), select(&[",", ";", "\t"][..]));
    let work = (vec(vec((1..=10u32).prop_map(|n| n * 10), 0..=2), 6), vec(0..5usize, 6));
    let flags = (weighted(0.3), weighted(0.6), weighted(0.15), weighted(0.15));
    let runs = select(vec![vec![0], vec![0, 1], vec![1, 0], vec![0, 1, 0]]);
    (platform, roster, work, flags, runs).prop_map(
        |(platform, roster, (mut attempts, extras), flags, runs)| {
            attempts[0].resize(2, 100);
            attempts.iter_mut().for_each(|points| points.truncate(runs.len()));
            let (
                (language, separator),
                (has_teams, has_group_column, has_namesakes, has_unenrolled_student),
            ) = (roster, flags);
            Class {
                platform,
                language,
                separator,
                attempts,
                extras,
                has_teams,
                has_group_column,
                has_namesakes,
                has_unenrolled_student,
                runs,
            }
        },
    )
}

impl Class {
    fn name(&self, student: usize) -> &'static str {
        LANGUAGES[self.language].names[if self.has_namesakes && student == 1 { 0 } else { student }]
    }

    fn enrolled(&self) -> usize {
        6 - usize::from(self.has_unenrolled_student)
    }

    /// Returns the roster. Its numbers are also those of other students and teams on the platform.
    fn roster(&self) -> String {
        let language = &LANGUAGES[self.language];
        let mut rows = vec![language.titles.map(str::to_owned).to_vec()];
        rows[0].push("Username".to_owned());
        for (n, login) in LOGINS.iter().enumerate().take(self.enrolled()) {
            let group = if self.has_teams { format!("Team {}", n / 2 + 1) } else { "Tue".to_owned() };
            let number = match self.platform {
                Moodle => format!("{}{}", language.participant, 1001 + n),
                _ => (1001 + (n + 1) % 6).to_string(),
            };
            rows.push(vec![
                number,
                self.name(n).to_owned(),
                format!("{login}@x.edu"),
                group,
                (*login).to_owned(),
            ]);
        }
        rows.iter_mut().filter(|_| !self.has_group_column).for_each(|row| drop(row.remove(3)));
        rows.iter().map(|row| row.join(self.separator) + "\r\n").collect()
    }

    /// Returns the path of the `file`-th file of a student's attempt, up to the name that the student gave
    /// it.
    fn prefix(&self, n: usize, attempt: usize, file: usize) -> String {
        let team = self.has_teams.then(|| format!("Team {}", n / 2 + 1));
        let (name, login) = (team.as_deref().unwrap_or(self.name(n)), team.as_deref().unwrap_or(LOGINS[n]));
        let (id, day) = (1001 + n, 9 + attempt);
        match self.platform {
            Plain => format!("{login}/"),
            Canvas => {
                let words: Vec<&str> = if self.has_teams { vec![name] } else { name.rsplit(' ').collect() };
                let name = words.concat().to_lowercase().replace([' ', '-', '\''], "");
                format!("{name}_{id}_{}_", 5000 + attempt * 100 + n * 10 + file)
            }
            Moodle if self.has_teams => format!("{name}_{}_assignsubmission_file/", 1001 + (n + 2) % 6),
            Moodle => format!("{name}_{id}_assignsubmission_file/"),
            Blackboard => format!("Lab_2_{login}_attempt_2026-10-{day:02}-10-00-00_"),
            Brightspace if self.has_teams => {
                format!("{id}-77 - {name} - {} - Oct {day}, 2026 900 AM/", self.name(n))
            }
            Brightspace => format!("{id}-77 - {name} - Oct {day}, 2026 900 AM/"),
            Gradescope => format!("submission_{attempt}{n}/"),
            Classroom50 => format!("cs451-hello-{}/", login.to_lowercase().replace(' ', "-")),
        }
    }

    fn write_downloads(&self, term: &Term) {
        let extras = [
            ("output.log", b"test result: ok".to_vec()),
            ("report.tex", b"\\section{Raft}".to_vec()),
            ("screenshots.zip", archive("one.png", "picture")),
            ("report.pdf", b"%PDF-1.7".to_vec()),
        ];
        for attempt in 0..2 {
            let mut metadata = String::new();
            for n in (0..6).filter(|n| !self.has_teams || n % 2 == 0) {
                let Some(points) = self.attempts[n].get(attempt) else { continue };
                term.put(&format!("{attempt}/{}handin.zip", self.prefix(n, attempt, 0)), handin(*points));
                if let Some((name, content)) = extras.get(self.extras[n]) {
                    term.put(&format!("{attempt}/{}{name}", self.prefix(n, attempt, 1)), content);
                }
                metadata += &format!(
                    "submission_{attempt}{n}:\n  :created_at: 2026-10-1{attempt} 10:00:00 Z\n  :submitters:\n"
                );
                for (member, login) in LOGINS.iter().enumerate().skip(n).take(1 + usize::from(self.has_teams))
                {
                    metadata += &format!("  - :name: {}\n    :email: {login}@x.edu\n", self.name(member));
                }
            }
            if self.platform == Gradescope && !metadata.is_empty() {
                term.put(&format!("{attempt}/submission_metadata.yml"), metadata);
            }
        }
    }

    /// Returns the work of `student`, or of that student's team.
    fn work(&self, student: usize) -> &[u32] {
        &self.attempts[if self.has_teams { student & !1 } else { student }]
    }

    /// Returns whether the roster and the downloads determine the points of `student`.
    fn is_decidable(&self, student: usize) -> bool {
        let has_order = matches!(self.platform, Canvas | Blackboard | Brightspace | Gradescope);
        let is_ordered =
            has_order || self.work(student).iter().all(|points| *points == self.work(student)[0]);
        let knows_teams =
            self.has_teams == self.has_group_column || !self.has_teams && !self.work(student).is_empty();
        is_ordered && knows_teams && !self.has_namesakes && !self.has_unenrolled_student
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_grade_is_correct_or_empty_and_flagged_for_the_instructor(class in classes()) {
        let term = Term::new(class.roster());
        class.write_downloads(&term);
        class.runs.iter().for_each(|run| drop(term.grade("2aa", &run.to_string())));
        let cells = term.cells();
        prop_assert_eq!(cells.split(", ").count(), class.enrolled());
        for (student, cell) in cells.split(", ").enumerate() {
            let right = class.work(student).last().unwrap_or(&0).to_string();
            let may_be_empty = !class.is_decidable(student);
            prop_assert!(
                cell == right || cell == "?" && may_be_empty,
                "student {student} has {cell}, not {right}:\n{}",
                term.read("out/gradebook.csv")
            );
        }
    }
}
