//! Finds the commit that the source code comes from. The build script includes this module too.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The number of hexadecimal digits that name a commit.
const HASH_DIGITS: usize = 7;

/// The kind of source tree that is being built. Each variant holds the path from which its git commit is
/// read.
pub enum Origin {
    /// The source code is an unpacked `.crate` package. Holds the path of the file in which cargo or
    /// `git archive` recorded the git commit that was packaged.
    Package(PathBuf),
    /// The source code is a student's copy of the course. Holds the path of its `labs/stamped.toml`, which
    /// names the course's git commit that the copy was generated from. The build reports that commit, not one
    /// of the student's own.
    Stamped(PathBuf),
    /// A git checkout, with its top folder.
    Repository(PathBuf),
    /// The source code is not in a git repository, as after unpacking a source archive. Holds the path of the
    /// file in which `git archive` records the exported commit.
    Archive(PathBuf),
}

impl Origin {
    /// Determines the kind of source tree. `package` is the directory of this crate within the tree.
    pub fn of(package: &Path) -> Origin {
        let (root, exported) = (package.join("../.."), package.join("commit"));
        let (mark, vcs_info) = (root.join("labs/stamped.toml"), package.join(".cargo_vcs_info.json"));
        // Packages come first, because the folders above an unpacked package are unrelated to it.
        if package.join("Cargo.toml.orig").exists() {
            Origin::Package(if vcs_info.exists() { vcs_info } else { exported })
        } else if mark.exists() {
            Origin::Stamped(mark)
        } else if root.join(".git").exists() {
            Origin::Repository(root)
        } else {
            Origin::Archive(exported)
        }
    }

    /// Returns the short hash of the git commit that this source code comes from, or the text
    /// `unknown commit`.
    pub fn commit(&self) -> String {
        let read = |file| std::fs::read_to_string(file).ok();
        let commit = match self {
            Origin::Package(file) | Origin::Archive(file) => read(file).and_then(|text| find_hash(&text)),
            Origin::Stamped(mark) => read(mark).and_then(|text| {
                let release = text.lines().find_map(|line| line.strip_prefix("release = "))?;
                Some(release.trim_matches('"').to_owned())
            }),
            Origin::Repository(root) => git(root, &["rev-parse", "HEAD"]).and_then(|text| find_hash(&text)),
        };
        commit.unwrap_or_else(|| "unknown commit".to_owned())
    }
}

/// Finds the first git commit hash (40 or more hexadecimal digits) in `text`, and returns its first
/// `HASH_DIGITS` digits.
fn find_hash(text: &str) -> Option<String> {
    let hash = text.split(|c: char| !c.is_ascii_hexdigit()).find(|word| word.len() >= 40)?;
    Some(hash[..HASH_DIGITS].to_owned())
}

/// Runs git in `root` and returns its output, or `None` if git is missing or fails.
pub fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    let output = git.arg("--git-dir=.git").args(arguments).current_dir(root).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}
