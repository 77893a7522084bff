//! Checks that the `Cargo.toml` files meet the requirements of `cargo package`. Without this check, a
//! violation would show only in `make dist` or `make install-check`.

use toml::Value;

use crate::tree::{Tree, assert_no_problems};

/// Returns the keys and values of a TOML table, or nothing if `table` is `None` or not a table.
fn entries(table: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
    table.and_then(Value::as_table).into_iter().flatten()
}

#[test]
fn path_dependencies_of_the_workspace_have_its_version() {
    let tree = Tree::read();
    let version = &tree.toml("Cargo.toml")["workspace"]["package"]["version"];
    // The stamper removes exactly this text.
    let end = format!(", version = {version} }}");
    let lines = tree.text("Cargo.toml").unwrap().lines().filter(|line| line.contains("path = "));
    assert_no_problems(
        lines.filter(|line| !line.ends_with(&end)).map(|line| format!("`{line}` must end with `{end}`")),
    );
}

#[test]
fn every_member_can_be_packaged() {
    let tree = Tree::read();
    let workspace = &tree.toml("Cargo.toml")["workspace"];
    let mut problems = Vec::new();
    for member in workspace["members"].as_array().unwrap().iter().filter_map(Value::as_str) {
        let package = tree.toml(&format!("{member}/Cargo.toml"));
        for key in ["description", "license", "readme"]
            .into_iter()
            .filter(|key| package["package"].get(key).is_none())
        {
            problems.push(format!("{member}: Cargo.toml has no `{key}`"));
        }
        let needed = entries(package.get("dependencies")).chain(entries(package.get("build-dependencies")));
        for (name, _) in needed.filter(|(_, dependency)| dependency.get("path").is_some()) {
            problems.push(format!("{member}: write `{name}.workspace = true`, which supplies the version"));
        }
    }
    assert_no_problems(problems.into_iter());
}
