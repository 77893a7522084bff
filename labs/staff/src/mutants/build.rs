//! Builds one test executable (worker) that contains many mutants, one of which is activated at run time.
//! Mutants that the compiler rejects are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use labs::grade::build::{Build, CompileErrors, Effort, build_copy};
use stamper::Stamper;

use super::coverage::Watched;
use super::mutant::Mutant;
use crate::planted;

/// Returns the path of the cache file that lists the mutants of `suite` that do not compile.
fn uncompilable_list_path(root: &Path, suite: &str) -> PathBuf {
    root.join(format!("target/mutants-{suite}-refused.json"))
}

/// Returns the mutants of `suite` that failed to compile in earlier runs. Each is identified by its
/// `Mutant::key`.
pub fn refused(root: &Path, suite: &str) -> BTreeSet<String> {
    let saved = std::fs::read(uncompilable_list_path(root, suite)).ok();
    saved.and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
}

/// Builds one test executable for `suite` that contains all `mutants`. Mutants that do not compile are
/// removed from `mutants`.
///
/// `watched` holds copies of the unmutated function bodies, instrumented to record code coverage. The
/// executable runs those copies wherever no mutant is switched on.
pub fn build(
    root: &Path,
    stamper: &Stamper,
    suite: &str,
    watched: &Watched,
    mutants: &mut Vec<Mutant>,
) -> Result<PathBuf> {
    let name = format!("mutants-{suite}");
    let folder = root.join("target").join(&name);
    let mut refused = refused(root, suite);
    loop {
        mutants.retain(|mutant| !refused.contains(&mutant.key()));
        let mut arms: BTreeMap<&str, Vec<(u16, String)>> =
            watched.bodies.keys().map(|path| (path.as_str(), Vec::new())).collect();
        for mutant in mutants.iter() {
            arms.entry(&mutant.path).or_default().push((mutant.number, mutant.body.clone()));
        }
        let choice = |(path, arms): (&str, Vec<_>)| {
            let original =
                watched.bodies.get(path).cloned().map_or_else(|| planted::body(stamper, path), Ok)?;
            Ok((path.to_owned(), planted::choice(&original, &arms)))
        };
        let bodies = arms.into_iter().map(choice).collect::<Result<_>>()?;
        planted::write(root, stamper, &bodies, &name, &folder)?;
        eprintln!("building the test executable {suite}-worker with {} mutants", mutants.len());
        match build_copy(root, &folder, suite, &name, Effort::Usual)? {
            Build::Done { worker, .. } => return Ok(worker),
            Build::Broken(errors) => {
                let numbers = mutants_with_errors(&folder, &errors)?;
                refused.extend(mutants.iter().filter(|m| numbers.contains(&m.number)).map(Mutant::key));
                std::fs::write(uncompilable_list_path(root, suite), serde_json::to_vec(&refused)?)
                    .context("cannot save the list of mutants that do not compile")?;
            }
        }
    }
}

/// Returns the numbers of the mutants that contain compile errors.
fn mutants_with_errors(folder: &Path, errors: &CompileErrors) -> Result<BTreeSet<u16>> {
    let mut texts: BTreeMap<&str, String> = BTreeMap::new();
    let mut numbers = BTreeSet::new();
    for error in &errors.errors {
        let (file, line) = error.at.rsplit_once(':').with_context(|| error.rendered.clone())?;
        let text = match texts.get(file) {
            Some(text) => text,
            None => texts.entry(file).or_insert(course::read_text(folder.join(file))?),
        };
        match planted::arm_at(text, line.parse()?) {
            Some(number) => drop(numbers.insert(number)),
            None => bail!("the code has a compile error that no mutant caused:\n{}", error.rendered),
        }
    }
    Ok(numbers)
}
