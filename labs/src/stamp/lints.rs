//! Replaces the course's lints with a gentler set for students. Style never stops their build or `make fix`.

use anyhow::{Result, ensure};

use super::workspace::{header, sections};

const RUST: &str = r#"[workspace.lints.rust]
unsafe_code = "forbid"
# A body that is not written yet uses nothing.
unused = { level = "allow", priority = -1 }
# These members of that group point to mistakes in written code.
path_statements = "warn"
unreachable_patterns = "warn"
unused_assignments = "warn"
unused_must_use = "warn"
"#;

const CLIPPY: &str = r#"[workspace.lints.clippy]
# Clocks, threads and hash maps make runs with the same seed differ: see `clippy.toml` in each crate.
disallowed_methods = "deny"
disallowed_types = "deny"
"#;

/// Returns the workspace's `manifest` with the students' lints.
pub fn relax_lints(manifest: &str) -> Result<String> {
    ensure!(
        manifest.contains("[workspace.lints.rust]\n"),
        "Cargo.toml has no [workspace.lints.rust] section: add it, so that student trees can allow the \
         unused code that unwritten functions cause"
    );
    let relaxed = |section: &str| {
        let Some(student_lints) =
            [RUST, CLIPPY].into_iter().find(|student_lints| header(student_lints) == header(section))
        else {
            return section.to_owned();
        };
        format!("{student_lints}{}", if section.ends_with("\n\n") { "\n" } else { "" })
    };
    Ok(sections(manifest).into_iter().map(relaxed).collect())
}
