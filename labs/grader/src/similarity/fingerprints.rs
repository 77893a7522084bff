//! Keeps the fingerprints of all submissions for an assignment in the output folder, so that the similarity
//! check also covers other runs and earlier years.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::files;
use crate::files::put;
use crate::similarity::winnowing::{self, Prints, SimilarPair};

/// The fingerprints for one assignment, by the names of the submissions.
#[derive(Default, Serialize, Deserialize)]
pub struct Fingerprints {
    /// The submissions of this class.
    pub own: BTreeMap<String, Prints>,
    /// The submissions of other classes, which are compared only with those of this class.
    pub others: BTreeMap<String, Prints>,
}

impl Fingerprints {
    /// Reads the fingerprints for `target` that are stored in the output folder `out`, if there are any.
    pub fn open(out: &Path, target: &str) -> Result<Fingerprints> {
        let file = fingerprint_path(out, target);
        let read = || anyhow::Ok(serde_json::from_slice(&std::fs::read(&file)?)?);
        let stored = if files::exists(&file)? { read() } else { Ok(Fingerprints::default()) };
        stored
            .with_context(|| format!("cannot read {}: delete it, and run `grade-all` again", file.display()))
    }

    /// Returns the fingerprints of all submissions for `target` in another class's output folder.
    pub fn of_other_class(folder: &Path, target: &str) -> Result<BTreeMap<String, Prints>> {
        let stored = Fingerprints::open(folder, target)?;
        ensure!(
            !stored.own.is_empty(),
            "{} has no fingerprints for {target}: compare with the folder of its submissions instead",
            folder.display()
        );
        Ok(stored.own)
    }

    pub fn save(&self, out: &Path, target: &str) -> Result<()> {
        let file = fingerprint_path(out, target);
        std::fs::create_dir_all(file.parent().unwrap_or(out))?;
        put(&file, &serde_json::to_string(self)?)
    }

    /// Updates the pairs of submissions in `pairs`. It ignores `given_code`.
    pub fn compare(&self, given_code: &Prints, pairs: &mut Vec<SimilarPair>) {
        let submissions = self
            .own
            .iter()
            .chain(&self.others)
            .map(|(name, fingerprints)| (name.clone(), fingerprints.clone()));
        let submissions = Vec::from_iter(submissions);
        let names: BTreeSet<&String> = submissions.iter().map(|(name, _)| name).collect();
        // A submission that an earlier release graded has no stored fingerprints.
        pairs.retain(|pair| !pair.names.iter().all(|name| names.contains(name)));
        pairs.extend(winnowing::pairs_with_first(&submissions, self.own.len(), given_code));
        pairs.sort_by_key(|pair| std::cmp::Reverse(pair.percent));
    }
}

fn fingerprint_path(out: &Path, target: &str) -> PathBuf {
    out.join("fingerprints").join(format!("{}.json", target.replace(['/', '.'], "_")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprints_of_other_runs_and_years_are_compared_only_with_this_class() {
        let fingerprints =
            |from: u64| -> Prints { (from..from + 50).map(|n| (n, ("log.rs".into(), n as usize))).collect() };
        let (out, last_year, mut pairs) =
            (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), Vec::new());
        let add = |folder: &Path, name: &str, from| {
            let mut stored = Fingerprints::open(folder, "project2aa").unwrap();
            stored.own.insert(name.to_owned(), fingerprints(from));
            stored.save(folder, "project2aa").unwrap();
            stored
        };
        for (folder, name, from) in [
            (&last_year, "old", 100),
            (&last_year, "older", 200),
            (&last_year, "oldest", 200),
            (&out, "ann", 0),
            (&out, "bo", 100),
        ] {
            add(folder.path(), name, from);
        }
        let mut stored = add(out.path(), "late", 0);
        stored.others = Fingerprints::of_other_class(last_year.path(), "project2aa").unwrap();
        for _ in 0..2 {
            stored.compare(&Prints::new(), &mut pairs);
        }
        assert_eq!(Vec::from_iter(pairs.iter().map(|pair| pair.names.join(" "))), ["ann late", "bo old"]);
        assert!(Fingerprints::of_other_class(last_year.path(), "project2ab").is_err());
    }
}
