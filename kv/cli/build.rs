//! Embeds the current git commit, which `--version` prints, in release builds and in builds from a `.crate`
//! package.
//!
//! A development build embeds nothing, because every new commit would then recompile all programs and their
//! tests.

#[path = "src/origin.rs"]
mod origin;

use std::env::{self, VarError};
use std::path::{Path, PathBuf};

use origin::Origin;

fn main() -> Result<(), VarError> {
    // Copies of the tree may share a target folder; see `.cargo/config.toml`.
    println!("cargo::rerun-if-env-changed=TINYKV_TREE");
    let origin = Origin::of(Path::new(&env::var("CARGO_MANIFEST_DIR")?));
    if !is_release()? && !matches!(origin, Origin::Package(_)) {
        return Ok(());
    }
    println!("cargo::rustc-env=TINYKV_COMMIT={}", origin.commit());
    // Cargo would rerun this script in every build if it watched a missing file.
    for file in inputs(&origin).into_iter().filter(|file| file.exists()) {
        println!("cargo::rerun-if-changed={}", file.display());
    }
    if let Origin::Repository(root) = origin {
        // The grader's build script embeds the course from this repository.
        println!("cargo::metadata=repository={}", root.display());
    }
    Ok(())
}

/// Returns whether this is a release build. Cargo also reports the profile `quick` as `release`, from which it
/// inherits, so only the output folder tells them apart.
fn is_release() -> Result<bool, VarError> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let scripts = out.ancestors().find(|folder| folder.ends_with("build"));
    Ok(env::var("PROFILE")? == "release" && !scripts.is_some_and(|folder| folder.ends_with("quick/build")))
}

/// Returns the files that record which git commit is being built. Cargo must rerun this script when one of
/// them changes.
fn inputs(origin: &Origin) -> Vec<PathBuf> {
    match origin {
        Origin::Package(file) | Origin::Stamped(file) | Origin::Archive(file) => vec![file.clone()],
        Origin::Repository(root) => {
            let branch = origin::git(root, &["symbolic-ref", "HEAD"]);
            // A packed branch has no file until its next commit, which also extends the reflog.
            let names = ["HEAD", "logs/HEAD", "reftable"].into_iter().chain(branch.as_deref());
            let paths = names.filter_map(|name| origin::git(root, &["rev-parse", "--git-path", name]));
            paths.map(|path| root.join(path)).collect()
        }
    }
}
