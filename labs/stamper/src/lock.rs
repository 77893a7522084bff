//! Derives the `Cargo.lock` of a smaller workspace from that of the course. The result is what cargo would
//! write, so the first build changes no file.

use std::collections::{BTreeMap, BTreeSet};

/// The names of the packages that each of the course's own packages depends on.
pub type Dependencies<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// The optional dependencies of third-party crates that a student tree may not need. Each entry has a crate
/// as the lock file names it, its dependencies, and the crates that enable them. The lock file does not
/// record features, so a test asks cargo whether this list is right.
const OPTIONAL: &[(&str, &[&str], &[&str])] = &[
    ("getrandom 0.4.4", &["js-sys", "wasm-bindgen"], &["jsonschema", "zip"]),
    ("getrandom 0.4.4", &["rand_core"], &["proptest"]),
    ("hashbrown 0.17.2", &["allocator-api2", "equivalent"], &["jsonschema"]),
    ("hashbrown 0.17.2", &["foldhash"], &["jsonschema", "hashlink"]),
    ("num-traits", &["libm"], &["csscolorparser"]),
    ("rand 0.10.5", &["getrandom"], &["proptest"]),
    ("tokio", &["bytes", "libc", "mio", "signal-hook-registry"], &["tonic"]),
    ("tokio", &["socket2", "tokio-macros", "windows-link"], &["tonic"]),
    ("tracing", &["tracing-attributes"], &["tonic", "mdbook-driver"]),
    ("zeroize", &["zeroize_derive"], &["zip"]),
];

/// One package of the lock file.
struct LockedPackage<'a> {
    text: &'a str,
    name: &'a str,
    version: &'a str,
    is_workspace_member: bool,
    /// The package's dependencies: their names, with versions where a name is ambiguous.
    dependencies: Vec<&'a str>,
}

/// Returns `lock` with only the packages that `members` need. The course's own packages get exactly their
/// `dependencies`.
pub fn prune_lock_file<'a>(
    lock: &'a str,
    dependencies: &Dependencies<'a>,
    members: impl Iterator<Item = &'a str>,
) -> String {
    let (head, packages): (Vec<&str>, Vec<&str>) =
        lock.trim_end().split("\n\n").partition(|block| !block.starts_with("[[package]]"));
    let mut packages: Vec<LockedPackage<'_>> = packages.into_iter().map(parse_package).collect();
    for package in &mut packages {
        if let Some(declared) = dependencies.get(package.name).filter(|_| package.is_workspace_member) {
            package.dependencies.retain(|dependency| declared.contains(name_of(dependency)));
            let is_added =
                |name: &&str| package.dependencies.iter().all(|dependency| name_of(dependency) != *name);
            package.dependencies.extend(Vec::from_iter(declared.iter().copied().filter(is_added)));
            package.dependencies.sort_by_key(|dependency| name_of(dependency));
        }
    }
    let members = BTreeSet::from_iter(members);
    let kept = reachable(&packages, &members);
    for (owner, optional, enablers) in OPTIONAL {
        if !kept.iter().any(|n| enablers.contains(&packages[*n].name)) {
            for package in packages.iter_mut().filter(|package| satisfies(package, owner)) {
                package.dependencies.retain(|dependency| !optional.contains(&name_of(dependency)));
            }
        }
    }
    let kept = reachable(&packages, &members);
    let has_one_version = |name: &str| kept.iter().filter(|n| packages[**n].name == name).count() == 1;
    let mut text = head.join("\n\n");
    for package in kept.iter().map(|n| &packages[*n]) {
        let line = |dependency: &&str| {
            format!(
                " \"{}\",\n",
                if has_one_version(name_of(dependency)) { name_of(dependency) } else { dependency }
            )
        };
        text += &format!("\n\n{}", package.text.split("\ndependencies = [").next().unwrap_or_default());
        if !package.dependencies.is_empty() {
            text += &format!(
                "\ndependencies = [\n{}]",
                package.dependencies.iter().map(line).collect::<String>()
            );
        }
    }
    text + "\n"
}

/// Returns the positions of the `members` in `packages`, and of all that they depend on.
fn reachable(packages: &[LockedPackage<'_>], members: &BTreeSet<&str>) -> BTreeSet<usize> {
    let mut kept = BTreeSet::new();
    let mut todo: Vec<usize> = (0..packages.len())
        .filter(|n| packages[*n].is_workspace_member && members.contains(packages[*n].name))
        .collect();
    while let Some(n) = todo.pop() {
        if kept.insert(n) {
            let needed = |other: &LockedPackage<'_>| {
                packages[n].dependencies.iter().any(|dependency| satisfies(other, dependency))
            };
            todo.extend((0..packages.len()).filter(|other| needed(&packages[*other])));
        }
    }
    kept
}

fn name_of(dependency: &str) -> &str {
    dependency.split(' ').next().unwrap_or_default()
}

fn parse_package(text: &str) -> LockedPackage<'_> {
    let field = |name: &str| {
        let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split('"').nth(1).unwrap_or_default()
    };
    let dependencies = text.lines().filter_map(|line| line.strip_prefix(" \"")?.strip_suffix("\","));
    LockedPackage {
        text,
        name: field("name"),
        version: field("version"),
        is_workspace_member: !text.contains("\nsource = "),
        dependencies: dependencies.collect(),
    }
}

fn satisfies(package: &LockedPackage<'_>, dependency: &str) -> bool {
    let mut words = dependency.split(' ');
    words.next() == Some(package.name) && words.next().is_none_or(|version| version == package.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unneeded_packages_are_pruned_from_the_lock_file() {
        let package = |name: &str, version: &str, extra_keys: &str| {
            format!("\n[[package]]\nname = \"{name}\"\nversion = \"{version}\"\n{extra_keys}")
        };
        let source = "source = \"registry\"\n";
        let lock =
            |first_packages: &str, rest: &str| format!("# By cargo.\nversion = 4\n{first_packages}{rest}");
        let kept_with_version = package("kept", "0.1.0", "dependencies = [\n \"both 1.0.0\",\n]\n");
        let kept_without_version = package("kept", "0.1.0", "dependencies = [\n \"both\",\n]\n");
        let pruned = package("gone", "0.1.0", "dependencies = [\n \"both 2.0.0\",\n \"only\",\n]\n");
        let (both_v1, both_v2, indirect) = (
            package("both", "1.0.0", source),
            package("both", "2.0.0", source),
            package("only", "1.0.0", source),
        );
        let before = lock(&format!("{both_v1}{both_v2}{pruned}"), &format!("{kept_with_version}{indirect}"));
        assert_eq!(
            prune_lock_file(&before, &Dependencies::new(), ["kept"].into_iter()),
            lock(&both_v1, &kept_without_version)
        );
        let all = prune_lock_file(&before, &Dependencies::new(), ["kept", "gone"].into_iter());
        assert_eq!(all, before, "nothing changes if all are there");
        let without_both = Dependencies::from([("kept", BTreeSet::new())]);
        assert_eq!(
            prune_lock_file(&before, &without_both, ["kept"].into_iter()),
            lock("", &package("kept", "0.1.0", ""))
        );
    }
}
