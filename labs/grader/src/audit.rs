//! Checks results afterwards: that nobody has changed them, and that a second grading says the same.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use labs::grade::Silent;
use labs::report::text::say;

use crate::examiner::Examiner;
use crate::gradebook::{Gradebook, plain};
use crate::key;
use crate::many::names;

/// Compares the results in the folder `out` with what `submissions` get today: the seals of all, and a second grading of some, at least one,
/// drawn anew each time. Status 0: all are as they were; 1: some are not.
///
/// # Errors
/// The grader's own, and a folder without results.
pub fn audit(examiner: &mut Examiner, submissions: &[PathBuf], out: &Path, percent: u8) -> Result<u8> {
    let (book, names) = (Gradebook::open(out)?, names(submissions)?);
    ensure!(book.grades().next().is_some(), "{} holds no results", out.display());
    let mut wrong = 0;
    let mut complain = |name: &str, what: &str| {
        wrong += 1;
        say(format!("{name}: {what}"));
    };
    for grade in book.grades() {
        if grade.sealed(&examiner.seeds, &book.result(grade)?) != grade.seal {
            complain(&grade.submission, "its line, or its result, was changed, or sealed with another key");
        }
    }
    let sample = sample(names.keys().cloned().collect(), percent, &key::random()?);
    for name in &sample {
        let (submission, shown) = (names[name], plain(name));
        let Some(grade) = book.grade(name) else {
            complain(&shown, "it has no result: grade it first");
            continue;
        };
        if examiner.turn_to(submission)? != grade.digest {
            complain(&shown, "it is not what was graded: it, the course or the key has changed since");
            continue;
        }
        let again = examiner.grade(submission, &Silent)?;
        match differs(&book.result(grade)?, &examiner.json(&again)) {
            None => say(format!("{shown}: the same again, {}/{}", again.points, again.max)),
            Some(what) => complain(&shown, &format!("a second grading differs, first in {what}")),
        }
    }
    let all = book.grades().count();
    say(format!(
        "{all} seals looked at, {} of {} graded again: {wrong} complaints",
        sample.len(),
        names.len()
    ));
    Ok(u8::from(wrong > 0))
}

/// So many of the names, one at least, as `chance` has it.
fn sample(mut names: Vec<String>, percent: u8, chance: &str) -> Vec<String> {
    let count = (names.len() * usize::from(percent.min(100))).div_ceil(100).max(1);
    names.sort_by_key(|name| *blake3::hash(format!("{chance} {name}").as_bytes()).as_bytes());
    names.truncate(count);
    names.sort();
    names
}

/// Where two results differ first, if they do in any byte. Code that was found not to be deterministic fails in another way each time: of its
/// results, the points are compared.
pub fn differs(one: &str, other: &str) -> Option<String> {
    let is_by_chance = one.lines().any(|line| line.trim() == r#""kind": "not-deterministic","#);
    let counts = |line: &&str| !is_by_chance || line.trim().starts_with(r#""points": "#);
    let [one, other] = [one, other].map(|text| text.split_inclusive('\n').filter(counts).collect::<String>());
    let line = one.lines().zip(other.lines()).find(|(one, other)| one != other);
    let (was, is) = line.unwrap_or(("its end", "another one"));
    (one != other).then(|| format!("`{}`, now `{}`", plain(was.trim()), plain(is.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_its_size_and_another_one_each_time() {
        let names: Vec<String> = (0..200).map(|n| format!("student {n:03}")).collect();
        assert_eq!(sample(names.clone(), 5, "a").len(), 10);
        assert_ne!(sample(names.clone(), 5, "a"), sample(names.clone(), 5, "b"));
        assert_eq!(sample(names.clone(), 100, "a"), names);
        assert_eq!(sample(names[..3].to_vec(), 0, "a").len(), 1, "never nobody");
    }

    #[test]
    fn results_may_differ_in_no_byte() {
        let one = "{\n  \"story\": \"long\"\n}";
        assert_eq!(differs(one, one), None);
        assert!(differs(one, &one.replace("long", "short")).unwrap().contains("short"));
        assert!(differs(one, &format!("{one}\n")).is_some());
    }

    #[test]
    fn code_that_is_not_deterministic_has_to_get_the_same_points() {
        let result = |points: u32, seen: &str| {
            let failure = serde_json::json!({ "kind": "not-deterministic", "seen": seen });
            format!("{:#}", serde_json::json!({ "failure": failure, "points": points }))
        };
        assert_eq!(differs(&result(7, "this"), &result(7, "that")), None);
        assert!(differs(&result(7, "this"), &result(8, "this")).is_some());
    }
}
