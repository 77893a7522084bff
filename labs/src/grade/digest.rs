//! Detects edits to the crates in which students write.

use std::path::Path;

use anyhow::Result;
use course::manifest::Course;
use course::syntax::Crates;
use course::tree;

/// Returns a hash of the Rust sources of the students' crates in the tree at `root`.
pub(crate) fn hash_student_sources(root: &Path, course: &Course) -> Result<String> {
    let (crates, mut hasher) = (Crates::find(root)?, blake3::Hasher::new());
    for folder in course.student_crates().into_iter().filter_map(|name| crates.folder(name)) {
        for (file, content) in tree::files(&root.join(folder), &[])? {
            if file.extension().is_some_and(|extension| extension == "rs") {
                hasher.update(&content.bytes);
            }
        }
    }
    Ok(hasher.finalize().to_hex()[..16].to_owned())
}
