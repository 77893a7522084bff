//! Generates copies of the reference solution in which a function has several alternative bodies, so that one
//! build can test many planted bugs or variants.
//!
//! Each changed function gets the body `match crate::planted::active() { 7 => { … } _ => { original }
//! }`. The environment variable `TINYKV_PLANTED` selects the active arm.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use course::edit::{self, Edit};
use course::syntax::Crates;
use course::tree;
use labs::grade::build;
use labs::grade::worker::Program;
use stamper::Stamper;

/// The source of the generated module `planted`, which is added to each crate that gets planted bugs or
/// variants. In such a crate, a function can have several bodies: the correct one and changed ones. This
/// module reads the environment variable `TINYKV_PLANTED` to decide which body runs.
const PLANTED: &str = r#"//! Selects the active body of this process.

use std::sync::OnceLock;

/// Returns the number of the code change, such as a planted bug, that `TINYKV_PLANTED` switches on in this
/// process. Returns 0 if none is on, so that the unchanged reference solution runs.
pub(crate) fn active() -> u16 {
    static ACTIVE: OnceLock<u16> = OnceLock::new();
    *ACTIVE.get_or_init(|| std::env::var("TINYKV_PLANTED").ok().and_then(|n| n.parse().ok()).unwrap_or(0))
}

/// Returns whether `hole` is among the ascending, comma-separated numbers in `TINYKV_UNWRITTEN`.
pub(crate) fn is_unwritten(hole: u16) -> bool {
    static UNWRITTEN: OnceLock<Vec<u16>> = OnceLock::new();
    let read = || std::env::var("TINYKV_UNWRITTEN").unwrap_or_default().split(',').flat_map(str::parse).collect();
    UNWRITTEN.get_or_init(read).binary_search(&hole).is_ok()
}
"#;

/// Returns the test command `program`, set up to run with one planted bug or other code change
/// switched on. All such changes are compiled into the test executable and numbered. `number` selects one,
/// through the environment variable `TINYKV_PLANTED`.
pub(crate) fn alive(mut program: Program, number: u16) -> Program {
    program.env.push(("TINYKV_PLANTED".into(), number.to_string()));
    program
}

/// Returns the source text of a function's body in the course's reference solution. `path` is the function's
/// Rust path.
pub fn body(stamper: &Stamper, path: &str) -> Result<String> {
    let place = stamper.crates().locate(path)?;
    if let Some(reason) = place.refusal {
        bail!("cannot plant a bug or other change in the function `{path}`: {reason}");
    }
    let range = place.body.with_context(|| format!("the function `{path}` has no body"))?;
    Ok(stamper.read(&place.file)?[range].to_owned())
}

/// Generates the source of a function body that selects one of several implementations at run time.
///
/// `arms` holds the changed implementations, such as planted bugs, each with a number. The body is a `match`
/// on the number in the environment variable `TINYKV_PLANTED`, and runs `original` if no arm has that number.
pub(crate) fn choice(original: &str, arms: &[(u16, String)]) -> String {
    let mut body = String::from("{ match crate::planted::active() {\n");
    for (number, arm) in arms {
        body.push_str(&format!("{number} => {arm}\n"));
    }
    body + &format!("_ => {original}\n}} }}")
}

/// Returns the source edits, by file, that replace function bodies. `bodies` maps the path of each function
/// to its new body.
fn body_edits(crates: &Crates, bodies: &BTreeMap<String, String>) -> Result<BTreeMap<PathBuf, Vec<Edit>>> {
    let mut edits: BTreeMap<PathBuf, Vec<Edit>> = BTreeMap::new();
    for (path, text) in bodies {
        let place = crates.locate(path)?;
        let range = place.body.with_context(|| format!("the function `{path}` has no body"))?;
        edits.entry(place.file).or_default().push(Edit { range, text: text.clone() });
    }
    Ok(edits)
}

/// Replaces function bodies in the source code in `folder`, just as a student would by editing the files.
/// `bodies` maps the Rust path of each function to its new body. Returns the new text of each changed file,
/// and writes nothing to disk.
pub fn hand_written(
    folder: &Path,
    crates: &Crates,
    bodies: &BTreeMap<String, String>,
) -> Result<BTreeMap<PathBuf, String>> {
    let changed = body_edits(crates, bodies)?;
    let change = |(file, edits): (PathBuf, Vec<Edit>)| {
        let text = edit::apply(&course::read_text(folder.join(&file))?, &edits)?;
        Ok((file, text))
    };
    changed.into_iter().map(change).collect()
}

/// Copies the course's source, including the reference solution, to `folder`, and replaces function bodies in
/// the copy. `bodies` maps each function's path to its new body.
///
/// The copy's cargo packages and test executables are labelled with `name`. [`build::build_copy`] requires
/// this, because the copy shares its build directory with the original.
pub fn write(
    root: &Path,
    stamper: &Stamper,
    bodies: &BTreeMap<String, String>,
    name: &str,
    folder: &Path,
) -> Result<()> {
    let mut files = tree::of_course(root, &[])?;
    for (file, edits) in &body_edits(stamper.crates(), bodies)? {
        let content = files
            .get_mut(file)
            .with_context(|| format!("the source file {} is not among the course's files", file.display()))?;
        content.bytes = edit::apply(std::str::from_utf8(&content.bytes)?, edits)?.into_bytes();
    }
    let crates: BTreeSet<&str> = bodies.keys().filter_map(|path| path.split("::").next()).collect();
    for name in crates {
        let source = stamper.crates().folder(name).context(
            "cannot insert a planted bug or variant: its function's path names no crate of the workspace",
        )?;
        let lib = files
            .get_mut(&source.join("lib.rs"))
            .context("cannot insert a planted bug or variant: the crate to be changed has no lib.rs file")?;
        lib.bytes.extend_from_slice(b"\npub mod planted;\n");
        files.insert(source.join("planted.rs"), tree::Content::new(PLANTED));
    }
    let manifest = files
        .get_mut(Path::new("Cargo.toml"))
        .context("cannot build with planted bugs: the course's repository has no Cargo.toml")?;
    manifest.bytes = manifest_without_lints(std::str::from_utf8(&manifest.bytes)?)?.into_bytes();
    tree::relabel(&mut files, name)?;
    for suite in stamper.course().suites() {
        let manifest = files
            .get_mut(&build::suite_manifest(suite))
            .context("labs/parts names a test suite that has no Cargo.toml")?;
        manifest.bytes =
            build::rename_worker(std::str::from_utf8(&manifest.bytes)?, suite, name)?.into_bytes();
    }
    tree::write(&files, folder, true)
}

/// Returns the Cargo `manifest` with the lints switched off, because planted bugs and variants need not be
/// free of warnings.
fn manifest_without_lints(manifest: &str) -> Result<String> {
    let start = manifest
        .find("[workspace.lints.rust]")
        .context("Cargo.toml has no [workspace.lints.rust] section")?;
    let end = manifest[start..].find("[profile").map_or(manifest.len(), |at| start + at);
    Ok(format!(
        "{}[workspace.lints.rust]\nunsafe_code = \"forbid\"\nwarnings = {{ level = \"allow\", priority = -1 }}\narithmetic_overflow = \"allow\"\nunconditional_panic = \"allow\"\n\n{}",
        &manifest[..start],
        &manifest[end..]
    ))
}
