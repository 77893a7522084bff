//! Reads the names of the graded tests from the suites' source, for commands that cannot wait for a build.
//!
//! A suite's file defines `const PART`, and declares each test with a call such as `exact(PART, "name", …)`.

use std::path::Path;

use anyhow::{Context, Result};

use crate::manifest::{Part, suite_manifest};
use crate::syntax::is_rust;

/// Returns the names of the tests of `part` in the tree at `root`, without the part's id.
pub fn of_part(root: &Path, part: &Part) -> Result<Vec<String>> {
    let sources = sources(root, part)?;
    Ok(sources.iter().flat_map(|source| declarations(source)).map(|(name, _)| name.to_owned()).collect())
}

/// Returns the contents of the files that declare tests of `part`.
fn sources(root: &Path, part: &Part) -> Result<Vec<String>> {
    let module = root.join(suite_manifest(&part.suite)).with_file_name("src/suite");
    let unreadable = |path: &Path| format!("cannot read {}", path.display());
    let mut files = vec![module.with_extension("rs")];
    if module.is_dir() {
        let entries = std::fs::read_dir(&module).with_context(|| unreadable(&module))?;
        files.extend(entries.flatten().map(|entry| entry.path()));
    }
    files.retain(|file| is_rust(file) && file.is_file());
    files.sort();
    let mut sources = Vec::new();
    for file in files {
        let bytes = std::fs::read(&file).with_context(|| unreadable(&file))?;
        sources.push(String::from_utf8_lossy(&bytes).into_owned());
    }
    sources.retain(|source| source.contains(&format!("const PART: &str = {:?};", part.id)));
    Ok(sources)
}

/// Returns the name of each test that `source` declares, with the text that follows the name.
fn declarations(source: &str) -> impl Iterator<Item = (&str, &str)> {
    source.split("PART,").skip(1).filter_map(|rest| rest.trim_start().strip_prefix('"')?.split_once('"'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Course;

    #[test]
    fn the_points_of_the_declared_tests_add_up_to_their_part() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for part in &Course::load(&root).unwrap().parts {
            let sources = sources(&root, part).unwrap();
            // The first number after the name is the test's points at the guided level.
            let points = |(_, rest): (&str, &str)| {
                rest.split(|c: char| !c.is_ascii_digit())
                    .find_map(|digits| digits.parse::<u32>().ok())
                    .unwrap()
            };
            let found: u32 = sources.iter().flat_map(|source| declarations(source)).map(points).sum();
            assert_eq!(found, part.points, "part {}", part.id);
        }
    }
}
