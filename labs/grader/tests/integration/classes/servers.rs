//! `grader collect` with other settings of git, and with a script in place of ssh.

use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use crate::classes::git::noon;
use crate::classes::repositories::{class, graded};
use crate::classes::stub::Term;

/// Returns a command that collects through an ssh which prints a banner, runs `script`, and serves a local repository.
fn collect(term: &Term, script: &str) -> Command {
    let banner = "echo \"fatal: couldn't find remote ref HEAD is only a banner\nWelcome\" >&2";
    term.put("ssh", format!("#!/bin/sh\n{banner}\n{script}\nfor last; do :; done\nexec sh -c \"$last\""));
    std::fs::set_permissions(term.path("ssh"), std::fs::Permissions::from_mode(0o755)).unwrap();
    let mut grader = Command::new(env!("CARGO_BIN_EXE_grader"));
    grader.args([
        "collect",
        "--roster=roster.csv",
        "--into=repos",
        "--repository=localhost:server/{login}.git",
    ]);
    grader.current_dir(term.path("")).env("GIT_SSH_COMMAND", term.path("ssh"));
    grader
}

#[track_caller]
fn assert_prints(grader: &mut Command, expected: &str) {
    let output = String::from_utf8(grader.output().unwrap().stdout).unwrap();
    assert!(output.contains(expected), "{output}");
}

#[test]
fn collection_works_with_any_git_hash_function_and_server_banner() {
    for default in ["sha1", "sha256"] {
        let term = class(&["ann"], 0);
        term.git("bo", &["init", "-q", "--bare", "--object-format=sha256", "--initial-branch=absent"], "");
        term.enrol("login\nann\nbo").push("ann", noon(5), 100).push("bo", noon(5), 100);
        assert_prints(collect(&term, "").env("GIT_DEFAULT_HASH", default), "collected 2 repositories");
        assert_eq!(graded(&term), "100, 100");
    }
}

/// By default, sshd drops the variable that selects git's current protocol. A failed fetch then also reports a hang-up.
#[test]
fn an_absent_default_branch_or_another_hash_function_is_not_taken_for_throttling() {
    let term = Term::new("login\nann\nbo\ncy\ndi");
    std::fs::create_dir(term.path("server")).unwrap();
    for (student, hash) in [("ann", "sha1"), ("bo", "sha256"), ("cy", "sha1"), ("di", "sha256")] {
        term.git(student, &["init", "-q", "--bare", &format!("--object-format={hash}"), "-b", "absent"], "");
    }
    term.push("ann", noon(5), 100).push("bo", noon(5), 100);
    let output = String::from_utf8(collect(&term, "unset GIT_PROTOCOL").output().unwrap().stdout).unwrap();
    assert!(output.contains("collected 4 repositories") && !output.contains("retrying"), "{output}");
}

#[test]
fn ssh_runs_in_batch_mode_and_its_failure_includes_advice() {
    let script =
        "echo >>logins; case $* in *BatchMode=yes*) echo 'Host key verification failed.' >&2; exit 255; esac";
    let expected = "cannot be fetched: Host key verification failed: connect to the server once";
    let term = Term::new(format!("login{}", String::from_iter((0..20).map(|n| format!("\ns{n}")))));
    assert_prints(&mut collect(&term, script), expected);
    assert!(term.read("logins").len() <= 8, "a server may block a client that keeps failing");
}

#[test]
fn an_ssh_command_that_is_configured_for_the_collections_folder_is_used() {
    let term = class(&["ann"], 0);
    let mut grader = collect(&term, "case $* in *course-key*BatchMode=yes*) ;; *) exit 255; esac");
    let folder = term.path("").canonicalize().unwrap().display().to_string();
    term.put("course.gitconfig", format!("[core]\nsshCommand = {folder}/ssh -i course-key"));
    let global_config = format!("[core]\nsshCommand = {folder}/ssh -i other-key");
    term.put(
        "gitconfig",
        format!("{global_config}\n[includeIf \"gitdir:{folder}/repos/\"]\npath = course.gitconfig"),
    );
    grader.env_remove("GIT_SSH_COMMAND").env("GIT_CONFIG_GLOBAL", term.path("gitconfig"));
    assert_prints(&mut grader, "ann: 1 new commit");
}

#[test]
fn a_throttled_fetch_is_retried() {
    let script =
        "echo >>tries; [ $(wc -l <tries) -gt 2 ] || { echo 'Connection reset by peer' >&2; exit 255; }";
    assert_prints(&mut collect(&class(&["ann"], 0), script), "ann: 1 new commit");
}

#[test]
fn ssh_process_does_not_outlive_the_grader() {
    let term = class(&["ann"], 0);
    assert!(Command::new("mkfifo").arg(term.path("pipe")).status().unwrap().success());
    let mut grader = collect(&term, "(sleep 20; echo survived) >pipe").stdout(Stdio::null()).spawn().unwrap();
    let (mut pipe, mut text) = (std::fs::File::open(term.path("pipe")).unwrap(), String::new());
    grader.kill().unwrap();
    grader.wait().unwrap();
    pipe.read_to_string(&mut text).unwrap();
    assert_eq!(text, "");
}
