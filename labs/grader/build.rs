//! Writes `course.tar.gz`, the archive of the course that is embedded in the grader's executable (see
//! `src/publishing/builtin.rs`). Its contents depend on how the grader is built:
//!
//! | the grader is built | contents of the archive |
//! |---|---|
//! | from a crate package that `make dist` created | a copy of the archive that the package includes |
//! | in release mode from a git checkout, as by `cargo install --git` | the checked-out commit |
//! | in any other way, for example during development or on a grading platform | nothing: the file is empty |

use std::env;
use std::error::Error;
use std::path::Path;
use std::process::Command;

const ARCHIVE: &str = "course.tar.gz";

fn main() -> Result<(), Box<dyn Error>> {
    // Cargo also reruns this script after that of `tinykv-cli`, which watches the commit in release builds.
    println!("cargo::rerun-if-changed=build.rs");
    let out = Path::new(&env::var("OUT_DIR")?).join(ARCHIVE);
    if Path::new(ARCHIVE).exists() {
        println!("cargo::rerun-if-changed={ARCHIVE}");
        std::fs::write(out, std::fs::read(ARCHIVE)?)?;
    } else if let Some(root) = env::var_os("DEP_TINYKV_CLI_REPOSITORY") {
        // Only committed files are taken, because a checkout may also hold submissions and the course's key.
        let mut git = Command::new("git");
        git.args(["--git-dir=.git", "archive", "--format=tar.gz", "--output"]).arg(out).arg("HEAD");
        if !git.current_dir(root).status().is_ok_and(|status| status.success()) {
            return Err("`git archive` cannot pack the course: check that git is installed and that the \
                        repository has a commit"
                .into());
        }
    } else {
        std::fs::write(out, [])?;
    }
    Ok(())
}
