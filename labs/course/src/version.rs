//! `--version` for the programs that `make` builds and runs inside a course tree.
//!
//! They do not use the crate `tinykv-cli`, which would lengthen a student's first build.

use std::path::Path;

use clap::Parser;
use clap::error::ErrorKind;

use crate::handout::Mark;
use crate::tree::{self, MARK};

/// Parses the command line like [`Parser::parse`], and adds the commit of the source tree to `--version`.
pub fn parse<T: Parser>() -> T {
    T::try_parse().unwrap_or_else(|error| {
        if error.kind() != ErrorKind::DisplayVersion {
            error.exit();
        }
        let commit = commit(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
        let commit = commit.as_deref().unwrap_or("unknown commit");
        println!("{} (development build, tree at {commit})", error.to_string().trim_end());
        std::process::exit(0)
    })
}

/// Returns the git commit of the course's repository that the files at `root` come from. For a student's
/// copy, this is the commit from which the starter code was generated, and not a commit that the student
/// made.
fn commit(root: &Path) -> Option<String> {
    match std::fs::read(root.join(MARK)) {
        Ok(mark) => Mark::parse(&mark)?.release,
        Err(_) => tree::commit(root),
    }
}
