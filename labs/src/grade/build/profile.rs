//! Chooses cargo's profile and optimisation levels for a build.

use std::path::Path;

use crate::grade::selection::Effort;

/// Returns the name of the cargo profile for `effort`.
pub(super) fn name(effort: Effort) -> &'static str {
    match effort {
        Effort::Quick | Effort::Usual => "quick",
        Effort::Soak => "soak",
    }
}

/// Returns cargo's options that add the levels of `[workspace.metadata.simulations]` to the profile `quick`, in the
/// tree at `root`.
pub(super) fn simulation_options(root: &Path) -> Vec<String> {
    // Cargo reports a manifest that cannot be read.
    let manifest = std::fs::read(root.join("Cargo.toml")).unwrap_or_default();
    let manifest = toml::from_slice::<toml::Table>(&manifest).unwrap_or_default();
    let packages = || manifest.get("workspace")?.get("metadata")?.get("simulations")?.as_table();
    let option = |(name, settings): (&String, &toml::Value)| {
        Some(format!("--config=profile.quick.package.{name:?}.opt-level={}", settings.get("opt-level")?))
    };
    packages().into_iter().flatten().filter_map(option).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without the table, the simulations would still pass, but several times more slowly.
    #[test]
    fn the_simulations_of_this_tree_are_optimised() {
        let options = simulation_options(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
        let expected = r#"--config=profile.quick.package."raft-tests".opt-level=2"#;
        assert!(options.iter().any(|option| option == expected), "{options:?}");
    }
}
