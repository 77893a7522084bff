//! Tests that the grader copes with the ways in which students commonly edit and pack their code. Each case
//! in `ordinary.toml` edits and packs one correct solution. The grader must give it the points that the
//! student sees when running `make project2aa` locally.
//!
//! By default, the first case of each section runs. `ORDINARY=all` runs all cases, and `ORDINARY=text` those
//! whose ids contain the text.

use std::fs;

use course::handout;
use course::tree::{self, Files};
use serde::Deserialize;
use stamper::{Open, Stamper};

use crate::shell::Shell;
use crate::{can_grade, root};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    id: String,
    edit: String,
    pack: Option<String>,
    /// A program that this test case needs to pack the submission, and that may not be installed.
    needs: Option<String>,
    home: String,
    result: String,
    rejected: bool,
}

#[derive(Deserialize)]
struct Cases {
    case: Vec<Case>,
}

/// Returns the files of a student who received the skeleton for part 2aa, and has solved that part correctly.
pub fn solution() -> Files {
    let files = |from: &str| Stamper::new(&root()).unwrap().files(&Open::From(from.into())).unwrap().0;
    let mut tree = handout::add_to(files("2aa")).unwrap();
    tree.extend(files("2ab").into_iter().filter(|(file, _)| file.starts_with("raft/src")));
    tree
}

/// Creates the submission for one test case. Writes the correct `solution` to disk, then runs the shell
/// commands of `case` that edit the code and pack it, as a student might.
///
/// Also runs `make project2aa` on the edited code. Returns a description of the problem if its result is
/// unexpected.
fn submit(shell: &Shell, solution: &Files, case: &Case) -> Option<String> {
    // Only changed files are written, so that cargo rebuilds little.
    shell.run(".", "mkdir -p tinykv; find tinykv -type l -exec rm {} +", "");
    tree::write(solution, &shell.path("tinykv"), true).unwrap();
    shell.run("tinykv", &format!("chmod +x labs/run labs/cargo\n{}", case.edit), "");
    // Cases without an edit have the tree of the first case.
    let local_run = (!case.edit.is_empty() || case.id == "plain")
        .then(|| shell.try_run("tinykv", "make project2aa", &[]));
    let pack = case.pack.as_deref().unwrap_or("cp -RP tinykv \"$OUT\"");
    let script = format!("mv tinykv/target kept || true\n({pack})\nmv kept tinykv/target || true");
    let (packed, output) = shell.try_run(".", &script, &[("OUT", &shell.path("submissions").join(&case.id))]);
    assert!(packed, "{}: {output}", case.id);
    let (succeeded, output) = local_run?;
    let is_expected = succeeded != case.rejected
        && output.contains("project2aa: 90/90 points")
        && output.contains(&case.home);
    (!is_expected).then(|| format!("{}, at home:\n{output}", case.id))
}

#[test]
fn ordinary_submissions_get_the_points_that_their_students_saw() {
    if !can_grade("no ordinary submission was graded") {
        return;
    }
    let Cases { case: cases } = toml::from_str(include_str!("ordinary.toml")).unwrap();
    assert!(cases.iter().filter(|case| !case.rejected).count() >= 60);
    let (shell, solution) = (Shell::new(), solution());
    let first_of_section =
        |section| toml::from_str::<Cases>(&format!("#{section}")).unwrap().case.remove(0).id;
    let selected_ids: Vec<String> = match std::env::var("ORDINARY") {
        Ok(selection) => cases
            .iter()
            .map(|case| case.id.clone())
            .filter(|id| selection == "all" || id.contains(&selection))
            .collect(),
        Err(_) => include_str!("ordinary.toml").split("\n# ----").map(first_of_section).collect(),
    };
    assert!(!selected_ids.is_empty(), "ORDINARY selects no case of ordinary.toml");
    let is_selected = |(n, case): &(usize, Case)| *n == 0 || selected_ids.contains(&case.id);
    let is_possible = |case: &Case| {
        let needs_zip = case.pack.as_ref().is_some_and(|pack| pack.contains("zip -"));
        case.needs.as_deref().or(needs_zip.then_some("zip")).is_none_or(|program| shell.has(program))
    };
    let cases: Vec<Case> =
        cases.into_iter().enumerate().filter(is_selected).map(|(_, case)| case).filter(is_possible).collect();
    fs::create_dir(shell.path("submissions")).unwrap();
    let mut faults = Vec::new();
    for (n, case) in cases.iter().enumerate() {
        println!("{}/{} at home: {}", n + 1, cases.len(), case.id);
        faults.extend(submit(&shell, &solution, case));
    }
    println!("grading {} submissions", cases.len());
    shell.run(".", "staff grade-all PART=2aa SUBMISSIONS=$PLACE/submissions OUT=$PLACE/grades", "");
    assert!(!root().join("pwned").exists(), "a file name was run as a command");
    for case in &cases {
        let text = shell.read(&format!("grades/{}.json", case.id));
        let result: serde_json::Value = serde_json::from_str(&text).unwrap();
        println!("{:>3}  {}", result["points"].to_string(), case.id);
        if result["points"] != if case.rejected { 0 } else { 90 } || !text.contains(&case.result) {
            faults.push(format!(
                "{}: {} points\n{}\n{}",
                case.id, result["points"], result["errors"], result["notes"]
            ));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
}
