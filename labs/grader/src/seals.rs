//! An allowlist that the grader no longer uses. It is kept so that external programs which use this library
//! still compile.
//!
//! Students can receive the reference solutions of earlier parts as obfuscated function bodies ("seals"). In
//! release 50af263, the grader accepted such a body in a submission only if its hash was on the allowlist. It
//! now decodes each body and checks the code instead ([`labs::submission`]).

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};
use labs::stamp::tree::Files;
use labs::stamp::{Stamper, seal};

use crate::Rejection;

/// The file in which a copy of the course without solutions stores the hashes of the course's obfuscated
/// (encoded) solution bodies.
const FILE: &str = "labs/seals.txt";

/// An allowlist with the hashes of the course's obfuscated function bodies: the encoded reference solutions
/// that students can receive for earlier parts.
pub struct Seals(BTreeSet<String>);

impl Seals {
    /// Builds the allowlist of obfuscated function bodies, as a set of hashes. Students who skip a part of
    /// the course receive its reference solution in obfuscated form. The allowlist lets the grader recognize
    /// that code in a submission.
    ///
    /// # Errors
    /// The functions that `labs/parts` lists do not match the source.
    pub fn of(stamper: &Stamper) -> Result<Seals> {
        let mut seals = BTreeSet::new();
        for part in &stamper.course().parts {
            for (_, edit) in stamper.seals(part)? {
                let text = edit
                    .text
                    .split('"')
                    .nth(1)
                    .context("the argument of `sealed!` must be a string literal")?;
                seals.insert(digest(&seal::name(text)));
            }
        }
        Ok(Seals(seals))
    }

    /// Reads the allowlist from `labs/seals.txt` below `root`. It has a hash for each function of the
    /// reference solution that students may receive in obfuscated form when they skip a part. The list is
    /// empty if there is no such file.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read(root: &Path) -> Result<Seals> {
        let file = root.join(FILE);
        if !file.exists() {
            return Ok(Seals(BTreeSet::new()));
        }
        let text =
            std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        Ok(Seals(text.lines().map(str::to_owned).collect()))
    }

    /// Writes the hashes in this allowlist to `labs/seals.txt` below `root`, one per line. Each hash
    /// identifies a function of the reference solution that students may receive in obfuscated form.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, root: &Path) -> Result<()> {
        let file = root.join(FILE);
        let lines: String = self.0.iter().map(|seal| format!("{seal}\n")).collect();
        std::fs::write(&file, lines).with_context(|| format!("cannot write {}", file.display()))
    }

    /// Finds forged or outdated obfuscated code in the submitted `files`, and returns a rejection reason for
    /// each occurrence.
    ///
    /// Students who skip a part receive its reference solution as obfuscated function bodies. This allowlist
    /// holds the hashes of the genuine ones. Any other obfuscated body is rejected.
    pub fn foreign(&self, files: &Files) -> Vec<Rejection> {
        let reason = "this obfuscated function body (an encoded reference solution) does not belong to this \
             version of the course: copy the function from the tree that you were given, or write it \
             yourself";
        let foreign = files.iter().flat_map(|(file, content)| {
            let seals = seal::find(&String::from_utf8_lossy(&content.bytes)).into_iter();
            let foreign =
                seals.filter(|(_, name)| name.as_ref().is_none_or(|name| !self.0.contains(&digest(name))));
            foreign.map(|(line, _)| Rejection::new(format!("{}:{line}", file.display()), reason))
        });
        foreign.collect()
    }
}

fn digest(name: &str) -> String {
    blake3::hash(name.as_bytes()).to_hex()[..32].to_owned()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use labs::stamp::tree::Content;

    use super::*;

    #[test]
    fn obfuscated_bodies_not_issued_by_the_course_are_rejected() {
        let issued_body = seal::close("2aa", "{ self.vote() }");
        let seals = Seals([digest(&seal::name(issued_body.split('"').nth(1).unwrap()))].into());
        let rejected_locations = |text: &str| {
            let files = Files::from([(PathBuf::from("raft/src/a.rs"), Content::new(text))]);
            seals.foreign(&files).into_iter().map(|rejection| rejection.at).collect::<Vec<_>>()
        };
        let one_line = issued_body.split_whitespace().collect::<Vec<_>>().join(" ");
        for accepted in [
            format!("fn f() {{\n{issued_body}\n}}"),
            format!("fn f() {{ {one_line} }}"),
            "fn sealed() {}".into(),
        ] {
            assert_eq!(rejected_locations(&accepted), Vec::<String>::new(), "{accepted}");
        }
        for foreign in [
            format!("fn f() {{ {} }}", seal::close("2aa", "{ unsafe { steal() } }").replace('\n', " ")),
            format!("fn f() {{ {} }}", one_line.replace("2aa", "2ab")),
            format!("fn f() {{ {} }}", one_line.replace("2aa ", "2 aa")),
            format!("fn f() {{ {} }}", one_line.replace("\"2aa", "r\"2aa")),
            "use sealed_body::sealed as f;".into(),
            "use {r#sealed_body as f};".into(),
            "fn f() { sealed_body::sealed!(\"\") }".into(),
        ] {
            assert_eq!(rejected_locations(&foreign), ["raft/src/a.rs:1"], "{foreign}");
        }
    }
}
