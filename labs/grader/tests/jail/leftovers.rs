//! Tests that no compiler or test process keeps running into the next grading.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write, read_to_string};
use std::process::{Command, Stdio};

use grader::submission::sandbox;
use labs::grade::Selection;

#[test]
fn a_compiler_that_ignores_interrupts_does_not_outlive_its_build() {
    let temp_dir = tempfile::tempdir().unwrap();
    let [input, output] = ["input", "output"].map(|name| temp_dir.path().join(name));
    assert!(Command::new("mkfifo").args([&input, &output]).status().unwrap().success());
    let reader = std::thread::spawn(|| fs::read_to_string(output).unwrap());
    // This stands for a cargo that dies while its compiler is running.
    let cargo = "exec 4<>input 5>output; (read -r line <&4; echo survived >&5) >/dev/null & exit 1";
    Selection::whole("raft").build(temp_dir.path(), &["sh", "-c", cargo].map(str::to_owned)).unwrap();
    writeln!(File::options().read(true).write(true).open(input).unwrap()).unwrap();
    assert_eq!(reader.join().unwrap(), "");
}

#[test]
fn a_worker_does_not_outlive_a_killed_grader() {
    let scratch = tempfile::tempdir().unwrap();
    let mut parent = Command::new("sh");
    parent.args(["-c", r#"exec 3<&0; "$@" <&3 & wait"#, "parent", env!("CARGO_BIN_EXE_grader")]);
    parent.args([sandbox::ARGUMENT, "--level=limits"]).arg(scratch.path());
    parent.args(["/bin/sh", "-c", "echo started; read -r line; echo survived"]);
    let mut parent = parent.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (input, mut output) = (parent.stdin.take(), BufReader::new(parent.stdout.take().unwrap()));
    let mut first_line = String::new();
    output.read_line(&mut first_line).unwrap();
    parent.kill().unwrap();
    parent.wait().unwrap();
    drop(input);
    assert_eq!([first_line, read_to_string(output).unwrap()], ["started\n", ""]);
}
