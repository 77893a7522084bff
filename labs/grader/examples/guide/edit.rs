//! Changes the source as an experiment on a page says, and undoes the change.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

/// A `diff` block: the line `--- FILE`, and then one hunk without its indentation.
pub struct Edit {
    file: PathBuf,
    old_lines: Vec<String>,
    new_lines: Vec<String>,
}

impl Edit {
    pub fn parse(diff: &str) -> Edit {
        let (head, hunk) = diff.split_once('\n').unwrap_or((diff, ""));
        let lines_without = |sign: char| {
            let lines = hunk.lines().filter(|line| !line.starts_with(sign));
            lines.map(|line| line.get(1..).unwrap_or_default().trim().to_owned()).collect()
        };
        Edit {
            file: head.trim_start_matches("--- ").into(),
            old_lines: lines_without('+'),
            new_lines: lines_without('-'),
        }
    }

    /// Returns the text that the file in `tree` has after the edit, and changes nothing.
    pub fn edited_text(&self, tree: &Path) -> Result<String> {
        self.apply_to(&course::read_text(tree.join(&self.file))?)
    }

    /// Calls `run` while the file in `tree` is edited.
    pub fn while_applied<T>(&self, tree: &Path, run: impl FnOnce() -> Result<T>) -> Result<T> {
        let file = tree.join(&self.file);
        let original = course::read_text(&file)?;
        fs::write(&file, self.apply_to(&original)?)?;
        let result = run();
        fs::write(&file, original)?;
        result
    }

    fn apply_to(&self, source: &str) -> Result<String> {
        let mut lines = Vec::from_iter(source.lines());
        let starts_hunk = |start: &usize| {
            lines[*start..].iter().take(self.old_lines.len()).map(|line| line.trim()).eq(&self.old_lines)
        };
        let places = Vec::from_iter((0..lines.len()).filter(starts_hunk));
        let [start] = places[..] else {
            bail!("the edit fits {} places in {}: correct its lines", places.len(), self.file.display());
        };
        lines.splice(start..start + self.old_lines.len(), self.new_lines.iter().map(String::as_str));
        Ok(lines.join("\n") + "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "fn a() {\n    sync();\n}\nfn b() {\n    sync();\n}\n";

    #[test]
    fn an_edit_must_fit_one_place() {
        for (hunk, places) in [("-sync();\n", 2), ("-flush();\n", 0)] {
            let error = Edit::parse(&format!("--- f.rs\n{hunk}")).apply_to(SOURCE).unwrap_err();
            assert!(error.to_string().contains(&format!("fits {places} places in f.rs")), "{error}");
        }
    }

    #[test]
    fn an_edit_is_undone_even_if_its_command_fails() {
        let tree = tempfile::tempdir().unwrap();
        let file = tree.path().join("f.rs");
        fs::write(&file, SOURCE).unwrap();
        let edit = Edit::parse("--- f.rs\n fn b() {\n-sync();\n+skip();\n");
        let error = edit.while_applied::<()>(tree.path(), || bail!(fs::read_to_string(&file)?)).unwrap_err();
        assert_eq!(error.to_string(), "fn a() {\n    sync();\n}\nfn b() {\nskip();\n}\n");
        assert_eq!(fs::read_to_string(&file).unwrap(), SOURCE);
    }
}
