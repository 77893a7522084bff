//! Students' repositories for the tests of a class on git. Git is real, but the tests set the time.

use std::io::Write as _;
use std::process::{Command, Stdio};

use crate::classes::stub::Term;

/// Returns the time `hours` after the start of 1 October 2025, in seconds since 1970.
pub fn at(hours: i64) -> i64 {
    1_759_276_800 + hours * 3600
}

/// Returns the noon of `day` in October 2025, in seconds since 1970.
pub fn noon(day: i64) -> i64 {
    at(day * 24 - 12)
}

/// Returns the first moment after `day` in October 2025, in seconds since 1970.
pub fn after(day: i64) -> i64 {
    at(day * 24)
}

impl Term {
    /// Runs git in the bare repository of `student`, with `input`. Creates the repository if necessary.
    pub fn git(&self, student: &str, arguments: &[&str], input: &str) {
        let repository = self.path(&format!("server/{student}.git"));
        if !repository.exists() && arguments[0] != "init" {
            std::fs::create_dir_all(self.path("server")).unwrap();
            self.git(student, &["init", "-q", "--bare", "--template=", "--initial-branch=main"], "");
        }
        let mut git = Command::new("git");
        let mut git =
            git.arg("--git-dir").arg(repository).args(arguments).stdin(Stdio::piped()).spawn().unwrap();
        git.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        assert!(git.wait().unwrap().success(), "git {arguments:?}");
    }

    /// Adds a commit to the branch `main` of `student`. It is dated `seconds`, and earns `percent` of the points.
    pub fn push(&self, student: &str, seconds: i64, percent: u32) -> &Term {
        self.push_to(student, "main", seconds, percent)
    }

    /// Does what [`Term::push`] does, on `branch`.
    pub fn push_to(&self, student: &str, branch: &str, seconds: i64, percent: u32) -> &Term {
        self.push_files(student, branch, seconds, &[("raft/src/election.rs", &format!("// earns {percent}"))])
    }

    /// Creates or moves a `branch` of `student`, so that it ends at `commit`.
    pub fn branch(&self, student: &str, branch: &str, commit: &str) -> &Term {
        self.git(student, &["update-ref", &format!("refs/heads/{branch}"), commit], "");
        self
    }

    /// Pushes a merge of two branches to `main`. It is dated `seconds`, and earns `percent` of the points.
    pub fn merge(&self, student: &str, [first, second]: [&str; 2], seconds: i64, percent: u32) -> &Term {
        let code = format!("// earns {percent}");
        let script = format!(
            "commit refs/heads/main\ncommitter a <a@x> {seconds} +0000\ndata 0\nfrom {first}^0\nmerge {second}^0\n\
             M 644 inline raft/src/election.rs\ndata {}\n{code}\n",
            code.len()
        );
        self.git(student, &["fast-import", "--quiet"], &script);
        self
    }

    /// Replaces the roster. In its text, `@red` stands for the address of the repository `red`.
    pub fn enrol(&self, roster: &str) -> &Term {
        self.put("roster.csv", roster.replace('@', &self.path("server/").display().to_string()))
    }

    /// Exchanges the folder of the collected repositories with that of a second assistant.
    pub fn switch_folders(&self) -> &Term {
        for (from, to) in [("repos", "moving"), ("second", "repos"), ("moving", "second")] {
            std::fs::create_dir_all(self.path(from)).unwrap();
            std::fs::rename(self.path(from), self.path(to)).unwrap();
        }
        self
    }

    /// Adds a commit that is dated `seconds` and changes `files` to a `branch` of `student`.
    pub fn push_files(&self, student: &str, branch: &str, seconds: i64, files: &[(&str, &str)]) -> &Term {
        let mut script = format!("commit refs/heads/{branch}\ncommitter a <a@x> {seconds} +0000\ndata 0\n");
        if self.path(&format!("server/{student}.git/refs/heads/{branch}")).exists() {
            script += &format!("from refs/heads/{branch}^0\n");
        }
        for (file, text) in files {
            script += &format!("M 644 inline {file}\ndata {}\n{text}\n", text.len());
        }
        self.git(student, &["fast-import", "--quiet"], &script);
        self
    }

    /// Does what `make collect` does, as if the time were `seconds`. Returns its exit status.
    pub fn collect(&self, seconds: i64) -> u8 {
        let pattern = self.path("server/{login}.git").display().to_string();
        let status = grader::sources::collection::collect(
            &self.path("roster.csv"),
            Some(&pattern),
            &self.path("repos"),
        )
        .unwrap();
        let records = std::fs::read_dir(self.path("repos")).unwrap().map(|entry| entry.unwrap().path());
        for file in records.filter(|file| file.is_file()) {
            let mut record: toml::Table = std::fs::read_to_string(&file).unwrap().parse().unwrap();
            let error = record.get("error").and_then(toml::Value::as_str);
            let has_failed = error.is_some_and(|error| !error.contains("cannot deliver"));
            let list = if has_failed { "failures" } else { "collections" };
            let is_retired = record.get("is_retired") == Some(&true.into());
            let last = record.get_mut(list).and_then(|entries| entries.as_array_mut()?.last_mut());
            if let Some(last) = last.filter(|_| !is_retired) {
                last["time"] = jiff::Timestamp::from_second(seconds).unwrap().to_string().into();
                std::fs::write(file, record.to_string()).unwrap();
            }
        }
        status
    }
}
