//! Prunes `Cargo.lock` for a tree that lacks some packages. The result is what cargo would write, so the
//! first build changes no file.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::tree::{Content, Files};

/// One package of the lock file.
struct Locked<'a> {
    text: &'a str,
    name: &'a str,
    version: &'a str,
    ours: bool,
    /// The package's dependencies: their names, with versions where a name is ambiguous.
    needs: Vec<&'a str>,
}

/// Removes from `Cargo.lock` the workspace packages that are missing from `files`, and the dependencies that
/// only they need. Also removes references to the missing packages from each `Cargo.toml`.
pub fn prune(files: &mut Files) -> Result<()> {
    let members: BTreeSet<String> = files
        .iter()
        .filter(|(file, _)| file.ends_with("Cargo.toml"))
        .filter_map(|(_, content)| std::str::from_utf8(&content.bytes).ok()?.parse::<toml::Table>().ok())
        .filter_map(|manifest| Some(manifest.get("package")?.get("name")?.as_str()?.to_owned()))
        .collect();
    let Some(lock) = files.get(Path::new("Cargo.lock")) else { return Ok(()) };
    let mut lock = std::str::from_utf8(&lock.bytes)?.to_owned();
    let packages = lock.split("\n\n").filter(|block| block.starts_with("[[package]]")).map(read);
    let left_out: Vec<String> =
        packages.filter(|p| p.ours && !members.contains(p.name)).map(|p| p.name.to_owned()).collect();
    // The tests of a package may use one that is left out. Cargo would reject the whole tree for that.
    for name in left_out {
        lock = lock.replace(&format!("\n \"{name}\","), "");
        for (_, manifest) in files.iter_mut().filter(|(file, _)| file.ends_with("Cargo.toml")) {
            let lines = std::str::from_utf8(&manifest.bytes)?.split_inclusive('\n');
            manifest.bytes = lines.filter(|line| !is_about(line, &name)).collect::<String>().into_bytes();
        }
    }
    files.insert("Cargo.lock".into(), Content::new(without(&lock, &members)));
    Ok(())
}

/// Returns whether a line of a manifest is a dependency on the package `name`, or a profile setting for it.
fn is_about(line: &str, name: &str) -> bool {
    line.starts_with(&format!("{name} = {{")) || line.starts_with(&format!("{name}.workspace = "))
}

fn without(lock: &str, members: &BTreeSet<String>) -> String {
    let (head, packages): (Vec<&str>, Vec<&str>) =
        lock.trim_end().split("\n\n").partition(|block| !block.starts_with("[[package]]"));
    let packages: Vec<Locked<'_>> = packages.into_iter().map(read).collect();
    let mut kept = BTreeSet::new();
    let mut todo: Vec<usize> =
        (0..packages.len()).filter(|n| packages[*n].ours && members.contains(packages[*n].name)).collect();
    while let Some(n) = todo.pop() {
        if kept.insert(n) {
            let needed = |other: &Locked<'_>| packages[n].needs.iter().any(|need| meets(other, need));
            todo.extend((0..packages.len()).filter(|other| needed(&packages[*other])));
        }
    }
    let alone = |name: &str| kept.iter().filter(|n| packages[**n].name == name).count() == 1;
    let mut text = head.join("\n\n");
    for package in kept.iter().map(|n| &packages[*n]) {
        let mut block = package.text.to_owned();
        for need in package.needs.iter().filter(|need| need.contains(' ')) {
            let name = need.split(' ').next().unwrap_or_default();
            if alone(name) {
                block = block.replace(&format!("\"{need}\""), &format!("\"{name}\""));
            }
        }
        text.push_str(&format!("\n\n{block}"));
    }
    text + "\n"
}

fn read(text: &str) -> Locked<'_> {
    let field = |name: &str| {
        let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split('"').nth(1).unwrap_or_default()
    };
    let needs = text.lines().filter_map(|line| line.strip_prefix(" \"")?.strip_suffix("\","));
    Locked {
        text,
        name: field("name"),
        version: field("version"),
        ours: !text.contains("\nsource = "),
        needs: needs.collect(),
    }
}

fn meets(package: &Locked<'_>, need: &str) -> bool {
    let mut words = need.split(' ');
    words.next() == Some(package.name) && words.next().is_none_or(|version| version == package.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_needs_is_gone() {
        let package = |name: &str, version: &str, more: &str| {
            format!("\n[[package]]\nname = \"{name}\"\nversion = \"{version}\"\n{more}")
        };
        let from = "source = \"registry\"\n";
        let lock = |ours: &str, rest: &str| format!("# By cargo.\nversion = 4\n{ours}{rest}");
        let needs_1 = package("kept", "0.1.0", "dependencies = [\n \"both 1.0.0\",\n]\n");
        let needs_one = package("kept", "0.1.0", "dependencies = [\n \"both\",\n]\n");
        let gone = package("gone", "0.1.0", "dependencies = [\n \"both 2.0.0\",\n \"only\",\n]\n");
        let (one, two, only) =
            (package("both", "1.0.0", from), package("both", "2.0.0", from), package("only", "1.0.0", from));
        let before = lock(&format!("{one}{two}{gone}"), &format!("{needs_1}{only}"));
        assert_eq!(without(&before, &BTreeSet::from(["kept".into()])), lock(&one, &needs_one));
        let all = BTreeSet::from(["kept".into(), "gone".into()]);
        assert_eq!(without(&before, &all), before, "nothing changes if all are there");
    }
}
