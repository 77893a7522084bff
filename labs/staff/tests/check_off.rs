//! Tests `make check-off` through the program `lab-staff`.

use std::path::{Path, PathBuf};
use std::process::Command;

use course::tree::{self, Content, Files, MARK};
use staff::switchable;
use stamper::{Open, Stamper};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the repository exists")
}

/// Returns the files that the command writes, or its error message.
fn check_off(part: &str, seed: impl Into<Option<u64>>, out: &Path) -> Result<Files, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lab-staff"));
    command
        .args(["check-off", "--part", part])
        .args(seed.into().map(|seed| format!("--seed={seed}")))
        .arg(out)
        .current_dir(root());
    let output = command.output().expect("lab-staff starts");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(tree::files(out, &[]).expect("the output is readable"))
}

#[test]
fn check_off_rejects_unsuitable_output_folders_and_parts_without_simulations() {
    let folder = tempfile::tempdir().unwrap();
    let files = Files::from([(MARK.into(), Content::new("")), ("answers.md".into(), Content::new("mine"))]);
    tree::write(&files, folder.path(), false).unwrap();
    for (part, out, error) in [
        ("2aa", "", "is not empty"),
        ("2aa", "answers.md", "as a folder"),
        ("2aa", "docs/new", "students would get the answers"),
        ("4a", "new", "The parts 1, 3c, 4a, 4b have no simulations"),
    ] {
        let message = check_off(part, 1, &folder.path().join(out)).unwrap_err();
        assert!(message.contains(error), "{message}");
    }
    assert_eq!(tree::files(folder.path(), &[]).unwrap(), files);
}

#[test]
#[ignore = "builds the planted bugs"]
fn check_off_questions_depend_only_on_the_seed_which_is_random_by_default() {
    let run = |seed: Option<u64>| check_off("2aa", seed, tempfile::tempdir().unwrap().path()).unwrap();
    let (first, second, page) = (run(None), run(None), Path::new("questions/1.html"));
    let sheet = String::from_utf8_lossy(&first[Path::new("answers.md")].bytes);
    let seed = sheet.lines().next().unwrap().rsplit(' ').next().unwrap().parse().unwrap();
    assert!(first == run(Some(seed)) && first[page] != second[page]);
}

/// `PART=2aa` narrows this test to one part.
#[test]
#[ignore = "builds the planted bugs"]
fn check_off_questions_of_every_part_do_not_leak_their_answers() {
    let (stamper, all) = (Stamper::new(&root()).unwrap(), Open::AllBut(Vec::new()));
    let mut secrets = stamper.secrets(&all, &stamper.files(&all).unwrap().0).unwrap();
    let bugs = switchable::injections(&root(), &stamper).unwrap();
    let parts = stamper.course().parts.iter().filter(|part| !["1", "3c", "4a", "4b"].contains(&&*part.id));
    for part in parts.filter(|part| std::env::var("PART").ok().is_none_or(|only| only == part.id)) {
        let mut files = check_off(&part.id, 1, tempfile::tempdir().unwrap().path()).unwrap();
        let sheet = String::from_utf8(files.remove(Path::new("answers.md")).unwrap().bytes).unwrap();
        assert_eq!(secrets.find_in(sheet.as_bytes()).unwrap(), "holds the answers of a check-off");
        secrets.check(Path::new(""), &files).unwrap();
        let answers = Vec::from_iter(sheet.split("\n## Question ").skip(1));
        assert_eq!(answers.len(), files.len(), "{sheet}");
        for (answer, page) in answers.iter().zip(files.values()) {
            assert!(secrets.find_in(answer.as_bytes()).is_some(), "{answer}");
            let page = String::from_utf8_lossy(&page.bytes);
            let bug =
                bugs.iter().find(|bug| answer.contains(&format!("In this bug (`{}`)", bug.id))).unwrap();
            let data = page.split("id=\"trace\">").nth(1).unwrap().split("</script>").next().unwrap();
            for secret in [&bug.id, &bug.title, "Violation", "panic", "seed", ".rs", "::"] {
                assert!(!data.contains(secret), "the page of {} has `{secret}`", bug.id);
            }
            let data: serde_json::Value = serde_json::from_str(data).unwrap();
            let number = answer.split("**Wrong step:** ").nth(1).unwrap().split_whitespace().next().unwrap();
            let steps = &data["events"].as_array().unwrap()[number.parse::<usize>().unwrap() - 1..];
            assert!(answer.contains(&steps[0]["text"].as_str().unwrap().replace('`', "'")), "{answer}");
            assert!(steps.len() > 2 && data["findings"] == serde_json::json!([]), "{answer}");
        }
    }
}
