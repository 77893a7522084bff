//! Which files of a submission count.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use labs::manifest::Course;
use labs::stamp::tree::{Content, Files};
use labs::syntax::Crates;

use crate::Objection;

/// Whoever changes one of these, anywhere, has changed how the tree is built, and would wonder why that has no effect here.
const BUILD: [&str; 8] = [
    "Cargo.toml",
    "build.rs",
    "rust-toolchain",
    "rust-toolchain.toml",
    "clippy.toml",
    "rustfmt.toml",
    "config",
    "config.toml",
];

/// Longest name of a module, and folders in each other.
const NAME_BYTES_MAX: usize = 100;
const DEPTH_MAX: usize = 16;

/// What is whose.
pub struct Rules {
    /// Folders of source in which students write.
    folders: Vec<PathBuf>,
    /// Files in them that the course gives.
    given: BTreeSet<PathBuf>,
    /// Files that have holes: they must be there.
    needed: BTreeSet<PathBuf>,
}

impl Rules {
    /// The rules of the course whose clean tree is at `root`.
    ///
    /// # Errors
    /// A manifest that does not fit the source.
    pub fn new(root: &Path, course: &Course) -> Result<Rules> {
        let crates = Crates::find(root)?;
        let names = course.student_crates();
        let folders = names.iter().map(|name| {
            let folder = crates.folder(name).with_context(|| format!("there is no crate `{name}`"))?;
            Ok(folder.to_owned())
        });
        let holes = course.parts.iter().flat_map(|part| &part.holes);
        Ok(Rules {
            folders: folders.collect::<Result<_>>()?,
            given: course.parts.iter().flat_map(|part| &part.restore).map(PathBuf::from).collect(),
            needed: holes.map(|hole| Ok(crates.locate(&hole.path)?.file)).collect::<Result<_>>()?,
        })
    }

    /// Whether a file is its student's. What `mod` cannot name is nobody's: copies that editors and archivers leave, such as `._log.rs`, and
    /// names that no disk would take.
    pub fn is_students(&self, file: &Path) -> bool {
        let is_module = |name: &str| {
            name.len() <= NAME_BYTES_MAX
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        let module = file.to_str().and_then(|file| file.strip_suffix(".rs"));
        module
            .is_some_and(|module| module.split('/').count() <= DEPTH_MAX && module.split('/').all(is_module))
            && self.folders.iter().any(|folder| file.starts_with(folder))
            && !self.given.contains(file)
    }

    /// Whether a file is to be looked at: that of a student, or one that changes the build.
    pub fn is_wanted(&self, file: &Path) -> bool {
        self.is_students(file) || self.is_of_build(file)
    }

    /// Whether a file changes how a student's crate is built: it lies above the source.
    fn is_of_build(&self, file: &Path) -> bool {
        let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let folder = file.parent().unwrap_or(Path::new(""));
        let is_cargos = folder.ends_with(".cargo");
        let above = if is_cargos { folder.parent().unwrap_or(folder) } else { folder };
        BUILD.contains(&name)
            && (is_cargos || !name.starts_with("config"))
            && self.folders.iter().any(|source| source.starts_with(above))
    }

    /// The student's files among those that were handed in, and what speaks against the others: `clean` is the course's own tree.
    pub fn sort(&self, handed_in: &Files, clean: &Files) -> (Files, Vec<Objection>) {
        let (mut own, mut objections) = (Files::new(), Vec::new());
        for (file, content) in handed_in {
            if self.is_students(file) {
                own.insert(file.clone(), content.clone());
            } else if clean.get(file).is_none_or(|known| !is_same_build(known, content)) {
                let why = "only source text below raft/src, kv/src and scheduler/src is yours; how it is built is the course's: put this file \
                           back, or remove it if it is new";
                objections.push(Objection::new(file.display().to_string(), why));
            }
        }
        for file in self.needed.iter().filter(|file| !own.contains_key(*file)) {
            let why = "it is missing, and you write in it: hand in the whole tree, with the parts that you have not begun as they were";
            objections.push(Objection::new(file.display().to_string(), why));
        }
        (own, objections)
    }
}

/// Whether two manifests say the same, but for lints, and for what stamped trees differ in: the versions of the course's packages, and whether
/// the grader is one of them.
fn is_same_build(known: &Content, found: &Content) -> bool {
    let read = |content: &Content| {
        let text = std::str::from_utf8(&content.bytes).ok()?;
        let mut table: toml::Table = text.parse().ok()?;
        let workspace = table.get_mut("workspace").and_then(toml::Value::as_table_mut);
        if let Some(workspace) = workspace {
            workspace.remove("lints");
            workspace.remove("package");
            if let Some(members) = workspace.get_mut("members").and_then(toml::Value::as_array_mut) {
                members.retain(|member| member.as_str() != Some("labs/grader"));
            }
        }
        Some(table)
    };
    known.bytes == found.bytes || read(known).is_some_and(|known| Some(known) == read(found))
}
