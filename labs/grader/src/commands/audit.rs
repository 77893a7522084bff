//! `grader audit`: checks the signatures of stored results, and that grading a sample again gives the same results.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};
use labs::grade::Silent;
use labs::report::text::say;

use crate::class::ledger::Ledger;
use crate::results::store::ResultStore;
use crate::sources::download::Download;
use crate::submission::grader::Grader;
use crate::submission::key;
use crate::text::plain;

/// Checks that the results stored in the folder `out` have not been tampered with. Only results for the
/// assignment that `grader` is set up for are checked.
///
/// First verifies the signatures that the grader put on the results with the course's secret key. Then grades
/// a random `percent` of the submissions in `download` again, at least one, and compares the results. Returns the exit
/// status: 0 if nothing differs, and 1 otherwise.
///
/// # Errors
/// The grader fails, or the folder has no results for the assignment.
pub fn audit(grader: &mut Grader, download: &Download, out: &Path, percent: u8) -> Result<u8> {
    let (results, target) = (ResultStore::open(out)?, grader.blank()?.target);
    let download = Ledger::open(out, &results)?.with_stored_names(&target, download);
    let names: BTreeMap<String, &Path> =
        download.with_code().map(|(submission, path)| (submission.name.clone(), path)).collect();
    let grades: Vec<_> = results.grades().filter(|grade| grade.target == target).collect();
    ensure!(
        !grades.is_empty(),
        "the folder {} holds no results for {target}: run `grade-all` first",
        out.display()
    );
    let mut problem_count = 0;
    let mut report_problem = |name: &str, problem: &str| {
        problem_count += 1;
        say(format!("{name}: {problem}"));
    };
    for grade in &grades {
        if grade.signature(&grader.seeds, &results.result(grade)?) != grade.seal {
            report_problem(
                &grade.submission,
                "the signature is invalid: this submission's row in grades.csv or its result file was \
                 changed, or was signed with another key",
            );
        }
    }
    let sample = random_sample(names.keys().cloned().collect(), percent, &key::random()?);
    for name in &sample {
        let (submission, display_name) = (names[name], plain(name));
        let Some(grade) = results.grade_for(name, &target) else {
            report_problem(&display_name, "this submission has no result: run `grade-all` first");
            continue;
        };
        if grader.select_submission(submission)? != grade.digest {
            report_problem(
                &display_name,
                "the submission, the course or the secret key (--key) has changed since this submission was \
                 graded: run `grade-all` again",
            );
            continue;
        }
        let regraded = grader.grade(submission, &Silent)?;
        match differs(&results.result(grade)?, &grader.json(&regraded)) {
            None => say(format!(
                "{display_name}: regrading gave the same result, {}/{} points",
                regraded.points, regraded.max
            )),
            Some(difference) => report_problem(
                &display_name,
                &format!("regrading gave a different result; the first difference: {difference}"),
            ),
        }
    }
    let signature_count = grades.len();
    say(format!(
        "checked {signature_count} signatures and regraded {} of {} submissions: {problem_count} problems \
         found",
        sample.len(),
        names.len()
    ));
    Ok(u8::from(problem_count > 0))
}

/// Returns a random sample of `percent` percent of `names`, and at least one. The string `seed` determines
/// the choice.
fn random_sample(mut names: Vec<String>, percent: u8, seed: &str) -> Vec<String> {
    let count = (names.len() * usize::from(percent.min(100))).div_ceil(100).max(1);
    names.sort_by_key(|name| *blake3::hash(format!("{seed} {name}").as_bytes()).as_bytes());
    names.truncate(count);
    names.sort();
    names
}

/// Compares two JSON results for the same submission: `stored` is the stored result, and `regraded` comes
/// from grading again. Describes the first difference, or returns `None` if there is none.
///
/// The sandbox level and the grader's version are ignored, because they depend on the installation. If the
/// submission was found to be nondeterministic, only the points are compared, because such code fails
/// differently each time.
pub fn differs(stored: &str, regraded: &str) -> Option<String> {
    let is_nondeterministic = stored.lines().any(|line| line.trim() == r#""kind": "not-deterministic","#);
    let is_ignored =
        |line: &str| line.starts_with(r#"  "sandbox": "#) || line.starts_with(r#"  "harness": "#);
    let is_compared =
        |line: &&str| !is_ignored(line) && (!is_nondeterministic || line.trim().starts_with(r#""points": "#));
    let [stored, regraded] =
        [stored, regraded].map(|text| text.split_inclusive('\n').filter(is_compared).collect::<String>());
    let line = stored.lines().zip(regraded.lines()).find(|(stored, regraded)| stored != regraded);
    let (old_line, new_line) = line.unwrap_or(("end of the result", "a result of another length"));
    (stored != regraded)
        .then(|| format!("was `{}`, now `{}`", plain(old_line.trim()), plain(new_line.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_sample_has_the_requested_size_and_varies_with_the_seed() {
        let names: Vec<String> = (0..200).map(|n| format!("student {n:03}")).collect();
        assert_eq!(random_sample(names.clone(), 5, "a").len(), 10);
        assert_ne!(random_sample(names.clone(), 5, "a"), random_sample(names.clone(), 5, "b"));
        assert_eq!(random_sample(names.clone(), 100, "a"), names);
        assert_eq!(random_sample(names[..3].to_vec(), 0, "a").len(), 1, "never nobody");
    }

    #[test]
    fn audit_reports_any_byte_difference_between_results() {
        let stored = "{\n  \"story\": \"long\"\n}";
        assert_eq!(differs(stored, stored), None);
        assert!(differs(stored, &stored.replace("long", "short")).unwrap().contains("short"));
        assert!(differs(stored, &format!("{stored}\n")).is_some());
    }

    #[test]
    fn only_the_top_level_sandbox_and_version_lines_are_ignored() {
        let result = |line: &str| format!("{{\n{line}  \"points\": 7\n}}");
        assert_eq!(differs(&result(""), &result("  \"sandbox\": \"full\",\n")), None);
        assert_eq!(differs(&result(""), &result("  \"harness\": \"0.1.0\",\n")), None);
        assert!(differs(&result(""), &result("    \"sandbox\": \"full\",\n")).is_some());
    }

    #[test]
    fn audit_compares_only_points_for_nondeterministic_code() {
        let result = |points: u32, observation: &str| {
            let failure = serde_json::json!({ "kind": "not-deterministic", "seen": observation });
            format!("{:#}", serde_json::json!({ "failure": failure, "points": points }))
        };
        assert_eq!(differs(&result(7, "this"), &result(7, "that")), None);
        assert!(differs(&result(7, "this"), &result(8, "this")).is_some());
    }
}
