//! Selects the tests that a build compiles, so that a part waits only for the code that it runs.
//!
//! A suite's `Cargo.toml` may define these features:
//!
//! | feature | compiles |
//! |---|---|
//! | `part-<id>` | all tests of one part. It lists `simulations` if the part has a simulation or a search |
//! | `simulations` | the simulations and searches of all parts, and no unit test |
//! | `added` | the instructor's [`added_tests`](course::added_tests), which count as simulations |
//!
//! A suite without features is always compiled whole.

use std::path::Path;

use anyhow::Result;
use course::added_tests::AddedTest;
use course::config;
use course::manifest::{Course, Part, suite_manifest};
use verdict::TestKind;

const SIMULATIONS: &str = "simulations";

/// The optimisation level of a build, which trades compile time for run time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// An unoptimised build, which compiles in a fifth of the usual time. The test executable is fast enough
    /// for unit tests and for a single simulated run.
    Quick,
    /// The optimised build in which simulations run.
    Usual,
    /// The most optimised build, for long simulations. It takes minutes to compile and runs nearly twice as
    /// fast, with the same results.
    Soak,
}

/// The tests that one test executable (worker) contains, and how much it is optimised.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Selection {
    /// The test suite, such as `raft`.
    pub suite: String,
    /// The suite's features, or `None` for its default features.
    pub(super) features: Option<Vec<String>>,
    pub(super) effort: Effort,
}

impl Selection {
    /// Selects all tests of `suite`, optimised.
    pub fn whole(suite: &str) -> Selection {
        Selection { suite: suite.to_owned(), features: None, effort: Effort::Usual }
    }

    /// Selects all tests of those `parts` that belong to `suite`, in the tree at `root`. The build is
    /// optimised only if a simulation or a search will run, which `kinds` and the parts decide.
    pub fn of_parts(root: &Path, suite: &str, parts: &[&Part], kinds: &[TestKind]) -> Selection {
        let defined = suite_features(root, suite);
        let parts = || parts.iter().filter(|part| part.suite == suite);
        let wanted =
            parts().map(|part| feature_of_part(part)).map(|name| defined.contains_key(&name).then_some(name));
        let is_slow = kinds.iter().any(|kind| *kind != TestKind::Unit)
            && parts().any(|part| has_simulations(root, part));
        let effort = if is_slow { Effort::Usual } else { Effort::Quick };
        Selection { suite: suite.to_owned(), features: wanted.collect(), effort }
    }

    /// Selects the simulations and searches of `suite`, optimised. All parts of a suite share this build.
    pub fn simulations(root: &Path, suite: &str) -> Selection {
        let features =
            suite_features(root, suite).contains_key(SIMULATIONS).then(|| vec![SIMULATIONS.to_owned()]);
        Selection { features, ..Selection::whole(suite) }
    }

    /// Returns this selection without optimisation.
    pub(crate) fn unoptimised(self) -> Selection {
        Selection { effort: Effort::Quick, ..self }
    }

    /// Returns the added tests of the tree at `root` that this selection compiles.
    pub(super) fn added_tests(&self, root: &Path) -> Result<Vec<AddedTest>> {
        let mut tests = config::added_tests(root)?;
        tests.retain(|test| test.is_in(root));
        if tests.is_empty() {
            return Ok(tests);
        }
        let course = Course::load(root)?;
        let is_selected = |part: &Part| {
            let selects = |feature: &String| feature == SIMULATIONS || *feature == feature_of_part(part);
            part.suite == self.suite && self.features.as_ref().is_none_or(|all| all.iter().any(selects))
        };
        tests.retain(|test| course.part(&test.part).is_ok_and(is_selected));
        Ok(tests)
    }

    /// Returns a short text that identifies this selection within its suite, for use in a file name.
    pub fn id(&self) -> String {
        blake3::hash(format!("{:?} {:?}", self.features, self.effort).as_bytes()).to_hex()[..8].to_owned()
    }
}

/// Returns whether `part` has a simulation or a search. A part without a feature is assumed to have one.
pub(super) fn has_simulations(root: &Path, part: &Part) -> bool {
    let features = suite_features(root, &part.suite);
    let enabled = features.get(&feature_of_part(part)).and_then(toml::Value::as_array);
    enabled.is_none_or(|enabled| enabled.iter().any(|name| name.as_str() == Some(SIMULATIONS)))
}

fn feature_of_part(part: &Part) -> String {
    format!("part-{}", part.id)
}

/// Returns the features that `suite` defines. A manifest that cannot be read has none, and cargo reports it.
fn suite_features(root: &Path, suite: &str) -> toml::Table {
    let manifest = std::fs::read(root.join(suite_manifest(suite))).unwrap_or_default();
    let features = toml::from_slice::<toml::Table>(&manifest).unwrap_or_default().remove("features");
    if let Some(toml::Value::Table(features)) = features { features } else { toml::Table::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [TestKind; 3] = [TestKind::Unit, TestKind::Simulation, TestKind::Search];

    fn select(root: &Path, target: &str, suite: &str, kinds: &[TestKind]) -> (Option<String>, Effort) {
        let course = Course::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap();
        let selection = Selection::of_parts(root, suite, &course.target(target).unwrap().1, kinds);
        (selection.features.map(|features| features.join(",")), selection.effort)
    }

    #[test]
    fn only_a_build_that_runs_simulations_is_optimised() {
        let root = &Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for part in ["1", "3c", "4a", "4b"] {
            assert_eq!(select(root, part, "cluster", &ALL), (Some(format!("part-{part}")), Effort::Quick));
        }
        assert_eq!(select(root, "2c", "cluster", &ALL), (Some("part-2c-store".into()), Effort::Usual));
        assert_eq!(select(root, "3", "cluster", &ALL), (Some("part-3b,part-3c".into()), Effort::Usual));
        assert_eq!(select(root, "2b", "cluster", &ALL[..1]), (Some("part-2b".into()), Effort::Quick));
    }

    #[test]
    fn a_suite_without_features_is_built_whole() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(select(root.path(), "2aa", "raft", &ALL), (None, Effort::Usual));
        assert_eq!(Selection::simulations(root.path(), "raft").features, None);
    }
}
