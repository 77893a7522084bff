//! Keeps the seeds and the course with which an output folder was graded. A later command that leaves out `KEY`, `BASE` or
//! `COURSE` would otherwise replace its results with those of other seeds or tests.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::ledger::{KeyRecord, Ledger};
use crate::files;
use crate::results::store::{Grade, ResultStore};
use crate::submission::key::{Key, Seeds};

/// The key that the grader creates in an output folder for which the instructor has given none.
const OWN_KEY: &str = "seeds.key";

/// Returns the seeds with which to grade `target` into the folder `out`, and remembers them. They are those of its stored
/// results. Without results, they follow from `key` or `base`, or else from the folder's last key or a new one.
///
/// # Errors
/// `key` or `base` would give other seeds than the stored results have, or the key cannot be read.
pub fn keep_seeds(out: &Path, target: &str, key: Option<&Path>, base: Option<u64>) -> Result<Seeds> {
    let results = ResultStore::open(out)?;
    let mut ledger = Ledger::open(out, &results)?;
    let grades = grades_for(&results, target);
    let keeps = |seeds: &str, advice: &str| {
        format!(
            "{} keeps the {seeds} with which it has graded {target}: {advice}, or choose a new folder",
            out.display()
        )
    };
    if let Some(stored) = public_base(&results, &grades)? {
        let is_same = key.is_none() && base.is_none_or(|base| base == stored);
        ensure!(is_same, keeps(&format!("seeds of BASE={stored}"), "leave out KEY and BASE"));
        return Ok(Seeds::Open(stored));
    }
    if let Some(base) = base {
        ensure!(grades.is_empty(), keeps("secret seeds", "leave out BASE"));
        return Ok(Seeds::Open(base));
    }
    let known = ledger.keys.get(target).or(ledger.keys.get(&ledger.latest).filter(|_| grades.is_empty()));
    let file = match (key, known) {
        (Some(file), _) => std::path::absolute(file)?,
        (None, Some(known)) => known.file.clone(),
        (None, None) => {
            let is_unsigned = results.grades().all(|grade| grade.seal.is_empty());
            ensure!(is_unsigned, "{} has been graded with a key: pass its file as KEY", out.display());
            if !files::exists(&out.join(OWN_KEY))? {
                Key::make(&out.join(OWN_KEY))?;
            }
            OWN_KEY.into()
        }
    };
    let secret = if key.is_some() { Key::read(&file)? } else { read_remembered_key(out, &file)? };
    let (id, seeds) = (secret.id(), Seeds::Hidden(secret));
    // Formats 1 to 6 have only the signatures.
    let is_signed =
        |grade: &&Grade| results.result(grade).is_ok_and(|json| grade.signature(&seeds, &json) == grade.seal);
    let is_same =
        grades.is_empty() || known.is_some_and(|known| known.id == id) || grades.iter().any(is_signed);
    let advice = known
        .map_or("pass that key".to_owned(), |known| format!("pass KEY={}", out.join(&known.file).display()));
    ensure!(is_same, keeps("seeds of the other key", &advice));
    // A part without results would accept a replaced file, and no key would then fit all parts.
    let is_replaced = |(other, known): (&String, &KeyRecord)| {
        known.file == file && known.id != id && !grades_for(&results, other).is_empty()
    };
    ensure!(
        !grades.is_empty() || !ledger.keys.iter().any(is_replaced),
        "{} has changed since {} was graded with it: restore that key",
        file.display(),
        out.display()
    );
    ledger.keys.insert(target.to_owned(), KeyRecord { id, file });
    ledger.save(out)?;
    Ok(seeds)
}

/// Returns the ids of the keys that have signed the results in the folder `out`.
///
/// # Errors
/// The folder cannot be read.
pub fn used_keys(out: &Path) -> Result<Vec<String>> {
    let results = ResultStore::open(out)?;
    let keys = Ledger::open(out, &results)?.keys.into_iter();
    Ok(keys.filter(|(target, _)| !grades_for(&results, target).is_empty()).map(|(_, key)| key.id).collect())
}

/// Returns the seeds of the results for `target` in the folder `out`.
///
/// # Errors
/// Their key is unknown or cannot be read.
pub fn stored_seeds(out: &Path, target: &str) -> Result<Seeds> {
    let results = ResultStore::open(out)?;
    let grades = grades_for(&results, target);
    if grades.iter().all(|grade| grade.seal.is_empty()) {
        return Ok(Seeds::Open(public_base(&results, &grades)?.unwrap_or(1)));
    }
    let known = Ledger::open(out, &results)?.keys.remove(target);
    let known = known
        .with_context(|| format!("{} has been graded with a key: pass its file as KEY", out.display()))?;
    Ok(Seeds::Hidden(read_remembered_key(out, &known.file)?))
}

fn read_remembered_key(out: &Path, file: &Path) -> Result<Key> {
    let file = out.join(file);
    ensure!(
        files::exists(&file)?,
        "{} has been graded with the key {}, which is no longer there: pass it as KEY",
        out.display(),
        file.display()
    );
    Key::read(&file)
}

fn grades_for<'a>(results: &'a ResultStore, target: &str) -> Vec<&'a Grade> {
    results.grades().filter(|grade| grade.target == target).collect()
}

/// Returns the base seed of `grades`, if there are any and no key has signed one.
fn public_base(results: &ResultStore, grades: &[&Grade]) -> Result<Option<u64>> {
    if grades.is_empty() || grades.iter().any(|grade| !grade.seal.is_empty()) {
        return Ok(None);
    }
    for grade in grades {
        if let Ok(report) = results.report(grade)? {
            return Ok(Some(report.base));
        }
    }
    Ok(Some(1))
}

/// Returns the course that `COURSE` has last named for the output folder `out`, if it ever did.
///
/// # Errors
/// That course no longer exists, or the folder cannot be read.
pub fn course(out: &Path) -> Result<Option<PathBuf>> {
    if !files::exists(out)? {
        return Ok(None);
    }
    let Some(course) = Ledger::open(out, &ResultStore::open(out)?)?.course else { return Ok(None) };
    ensure!(
        files::exists(&course)?,
        "{} has been graded with the course in {}, which is no longer there: pass its folder as COURSE",
        out.display(),
        course.display()
    );
    Ok(Some(course))
}

/// Remembers that the output folder `out` is graded with the `course` at this absolute path.
///
/// # Errors
/// The folder cannot be read or written.
pub fn keep_course(out: &Path, course: &Path) -> Result<()> {
    let mut ledger = Ledger::open(out, &ResultStore::open(out)?)?;
    ledger.course = Some(course.to_owned());
    ledger.save(out)
}
