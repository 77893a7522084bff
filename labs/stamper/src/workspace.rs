//! Makes the Cargo workspace of a student tree small, so that editors and `cargo test` are quick in it.
//!
//! - The given crates lose their tests and development dependencies.
//! - By default, `cargo build` compiles only the students' crates, and `cargo test` only its harness.
//! - The packages that grading does not need, such as the servers, move to a second workspace in
//!   [`PROGRAMS`]. Their files stay where they are.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use course::manifest::{Course, suite_manifest};
use course::tree::{Content, Files};
use toml::{Table, Value};

use crate::lock::{self, Dependencies};

/// The folder with the manifest and the lock file of the second workspace.
const PROGRAMS: &str = "labs/programs";
/// The folders of the packages that grade. With the test suites and their dependencies, they stay in the
/// first workspace.
const GRADERS: [&str; 5] = ["labs", "labs/grader", HARNESS, STUDENT_CRATES, "tests/scenarios"];
/// The folder of the package that runs the tests under `cargo test`.
pub(super) const HARNESS: &str = "tests/graded";
/// The folder of the package that depends on the students' crates, and has no tests.
const STUDENT_CRATES: &str = "tests/graded/crates";

/// A member of the course's workspace.
struct Member {
    folder: PathBuf,
    name: String,
    /// The packages that the library and the programs always depend on.
    required_dependencies: BTreeSet<String>,
    /// The optional and the development dependencies, which cargo resolves only for a workspace's members.
    optional_dependencies: BTreeSet<String>,
}

/// Removes the test targets and development dependencies from the manifest of the package in `folder`.
pub fn drop_test_targets(files: &mut Files, folder: &Path) -> Result<()> {
    let mut text = String::new();
    for section in sections(&read(files, &folder.join("Cargo.toml"))?) {
        match header(section) {
            "[dev-dependencies]" | "[[test]]" | "[[example]]" => {}
            "[lib]" | "[[bin]]" => {
                let lines = section.trim_end().lines().filter(|line| *line != "test = false");
                text.extend(lines.chain(["test = false", "bench = false", ""]).flat_map(|line| [line, "\n"]));
            }
            _ => text += section,
        }
    }
    files.insert(folder.join("Cargo.toml"), Content::new(text));
    Ok(())
}

/// Removes the packages that `files` lacks from the workspace, and from the dependencies of its other members. If such a
/// dependency is optional, its feature must be the package's only default feature.
pub fn drop_missing_packages(files: &mut Files) -> Result<()> {
    let root = read(files, Path::new("Cargo.toml"))?;
    let (head, rest) = root.split_once("members = [").context("Cargo.toml has no workspace members")?;
    let (list, tail) = rest.split_once(']').context("the workspace members in Cargo.toml do not end")?;
    let manifest_of = |text: &str| Some(Path::new(text.split('"').nth(1)?).join("Cargo.toml"));
    let is_missing = |text: &str| manifest_of(text).is_some_and(|file| !files.contains_key(&file));
    let kept = Vec::from_iter(list.split(',').filter(|member| !is_missing(member)));
    let (dropped, lines): (Vec<&str>, Vec<&str>) =
        tail.split_inclusive('\n').partition(|line| line.contains(" = { path = ") && is_missing(line));
    let root = format!("{head}members = [{}]{}", kept.join(","), lines.concat());
    files.insert("Cargo.toml".into(), Content::new(root));
    let key_of = |line: &str| line.split([' ', '.']).next().unwrap_or_default().to_owned();
    for file in kept.into_iter().filter_map(manifest_of) {
        let mut text = read(files, &file)?;
        for key in dropped.iter().map(|line| key_of(line)) {
            let feature = format!("\"dep:{key}\"");
            let is_dropped = |line: &&str| {
                key_of(line) == key && line.contains("workspace = true")
                    || key_of(line) == "default" && text.contains(&feature)
            };
            text = String::from_iter(text.split_inclusive('\n').filter(|line| !is_dropped(line)))
                .replace(&feature, "");
        }
        files.insert(file, Content::new(text));
    }
    Ok(())
}

/// Divides the workspace in `files` into two, and writes the manifest and the lock file of each.
pub fn split_workspace(files: &mut Files, course: &Course) -> Result<()> {
    let (manifest, members) = (read(files, Path::new("Cargo.toml"))?, members(files)?);
    let suites: Vec<PathBuf> = course.suites().into_iter().map(suite_manifest).collect();
    let is_for_grading = |member: &&Member| {
        GRADERS.map(Path::new).contains(&&*member.folder)
            || suites.contains(&member.folder.join("Cargo.toml"))
    };
    let mut needed: BTreeSet<&String> =
        members.iter().filter(is_for_grading).map(|member| &member.name).collect();
    for _ in &members {
        for member in &members {
            if needed.contains(&member.name) {
                needed.extend(member.required_dependencies.iter().chain(&member.optional_dependencies));
            }
        }
    }
    let (first, second): (Vec<&Member>, Vec<&Member>) =
        members.iter().partition(|member| needed.is_empty() || needed.contains(&member.name));
    let Ok(lock) = read(files, Path::new("Cargo.lock")) else { return Ok(()) };
    let mut write = |folder: &str, manifest: &str, workspace_members: &[&Member], to_root: &str| {
        let lock = lock::prune_lock_file(
            &lock,
            &dependencies(&members, workspace_members),
            workspace_members.iter().map(|member| &*member.name),
        );
        let manifest = without_unknown_profiles(&with_members(manifest, workspace_members, to_root), &lock);
        files.insert(Path::new(folder).join("Cargo.toml"), Content::new(manifest));
        files.insert(Path::new(folder).join("Cargo.lock"), Content::new(lock));
    };
    let top = with_default_members(&with_debuggable_tests(&manifest, course), &first);
    write("", &top, &first, "");
    if second.is_empty() {
        return Ok(());
    }
    let head = "# The servers and the book's builder, for `make demo` and `make docs`. They are not in the top workspace, \
                so that\n# an editor does not build them.\n";
    let manifest =
        manifest.replace("path = \"", "path = \"../../").replace("readme = \"", "readme = \"../../");
    write(PROGRAMS, &format!("{head}{manifest}"), &second, "../../");
    for member in second {
        let (file, to_root) = (member.folder.join("Cargo.toml"), "../".repeat(member.folder.iter().count()));
        let package = format!("[package]\nworkspace = \"{to_root}{PROGRAMS}\"\n");
        let text = read(files, &file)?.replacen("[package]\n", &package, 1);
        files.insert(file, Content::new(text));
    }
    Ok(())
}

/// Returns the dependencies of each of the course's packages, in the workspace whose members are
/// `workspace_members`.
fn dependencies<'a>(members: &'a [Member], workspace_members: &[&Member]) -> Dependencies<'a> {
    let dependencies_of = |member: &'a Member| {
        let extra = member
            .optional_dependencies
            .iter()
            .filter(|_| workspace_members.iter().any(|other| other.name == member.name));
        (member.name.as_str(), member.required_dependencies.iter().chain(extra).map(String::as_str).collect())
    };
    members.iter().map(dependencies_of).collect()
}

fn members(files: &Files) -> Result<Vec<Member>> {
    let parse =
        |file: &Path| read(files, file)?.parse::<Table>().with_context(|| format!("in {}", file.display()));
    let root = parse(Path::new("Cargo.toml"))?;
    let workspace = root.get("workspace").context("Cargo.toml has no [workspace] section")?;
    let member = |folder: &str| {
        let manifest = Value::Table(parse(&Path::new(folder).join("Cargo.toml"))?);
        let name = manifest.get("package").and_then(|package| package.get("name")?.as_str());
        let name = name.with_context(|| format!("{folder}/Cargo.toml has no package name"))?.to_owned();
        let mut member = Member {
            folder: folder.into(),
            name,
            required_dependencies: BTreeSet::new(),
            optional_dependencies: BTreeSet::new(),
        };
        for table in entries(manifest.get("target")).map(|(_, table)| table).chain([&manifest]) {
            for kind in ["dependencies", "build-dependencies", "dev-dependencies"] {
                for (key, dependency) in entries(table.get(kind)) {
                    let shared = workspace.get("dependencies").and_then(|shared| shared.get(key));
                    let package = [Some(dependency), shared]
                        .into_iter()
                        .find_map(|declaration| declaration?.get("package")?.as_str());
                    let is_extra = kind == "dev-dependencies" || dependency.get("optional").is_some();
                    let set = if is_extra {
                        &mut member.optional_dependencies
                    } else {
                        &mut member.required_dependencies
                    };
                    set.insert(package.unwrap_or(key).to_owned());
                }
            }
        }
        Ok(member)
    };
    let folders = workspace.get("members").and_then(Value::as_array).into_iter().flatten();
    folders.filter_map(Value::as_str).map(member).collect()
}

fn entries(table: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
    table.and_then(Value::as_table).into_iter().flatten()
}

/// Returns the workspace's `manifest` with only the `members`, whose folders are reached by the prefix
/// `to_root`.
fn with_members(manifest: &str, members: &[&Member], to_root: &str) -> String {
    let start = manifest.find("members = [").unwrap_or_default();
    let end = manifest[start..].find("\n\n").map_or(manifest.len(), |at| start + at);
    let list: String =
        members.iter().map(|member| format!("    \"{to_root}{}\",\n", member.folder.display())).collect();
    format!("{}members = [\n{list}]{}", &manifest[..start], &manifest[end..])
}

/// Returns `manifest` with its default members. With the students' crates among them, `cargo test` would compile those
/// and their dependencies in a profile that `make` does not use.
fn with_default_members(manifest: &str, members: &[&Member]) -> String {
    let mut folders = Vec::from_iter(members.iter().map(|member| &*member.folder));
    folders.retain(|folder| [HARNESS, STUDENT_CRATES].map(Path::new).contains(folder));
    manifest.replacen(
        "[workspace.package]",
        &format!("default-members = {folders:?}\n\n[workspace.package]"),
        1,
    )
}

/// Returns `manifest` with an unoptimised test profile, in which the students' code has debug information.
fn with_debuggable_tests(manifest: &str, course: &Course) -> String {
    const HEADER: &str = "[profile.test.package]";
    let line = |name| format!("tinykv-{name} = {{ debug = true }}\n");
    let lines: String = course.student_crates().into_iter().map(line).collect();
    let profile = format!(
        "[profile.test]\ninherits = \"quick\"\n\n{HEADER}\nscenarios = {{ debug = true }}\n{lines}\n"
    );
    sections(manifest)
        .into_iter()
        .filter(|section| header(section) != "[profile.test]")
        .map(|section| if header(section) == HEADER { &profile } else { section })
        .collect()
}

/// Removes the profile settings of packages that are not in `lock`, about which cargo would warn.
fn without_unknown_profiles(manifest: &str, lock: &str) -> String {
    let is_unknown = |line: &str| {
        let name = line.split_once(" = {").map(|(name, _)| name).filter(|name| *name != "\"*\"");
        name.is_some_and(|name| !lock.contains(&format!("\nname = \"{name}\"\n")))
    };
    let lines = sections(manifest).into_iter().flat_map(|section| {
        let has_packages = ["[profile.", "[workspace.metadata.simulations]"]
            .iter()
            .any(|start| header(section).starts_with(start));
        section.split_inclusive('\n').filter(move |line| !(has_packages && is_unknown(line)))
    });
    lines.collect()
}

/// Splits a TOML file into its tables, each with the comments directly above its header.
pub(super) fn sections(text: &str) -> Vec<&str> {
    let (mut starts, mut comment, mut at) = (vec![0], None, 0);
    for line in text.split_inclusive('\n') {
        if line.starts_with('[') {
            starts.push(comment.unwrap_or(at));
        }
        comment = line.starts_with('#').then(|| comment.unwrap_or(at));
        at += line.len();
    }
    starts.push(text.len());
    starts.windows(2).map(|pair| &text[pair[0]..pair[1]]).collect()
}

pub(super) fn header(section: &str) -> &str {
    section.lines().find(|line| line.starts_with('[')).unwrap_or_default()
}

pub(super) fn read(files: &Files, file: &Path) -> Result<String> {
    let content = files.get(file).with_context(|| format!("the course has no file {}", file.display()))?;
    String::from_utf8(content.bytes.clone()).with_context(|| format!("{} is not UTF-8", file.display()))
}
