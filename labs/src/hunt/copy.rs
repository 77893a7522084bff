//! The copy of a student's tree in which a hunt takes place.
//!
//! Copies are below `target`, which git, the submission rules and the grader all ignore. They share cargo's
//! folders with the student's tree, but only its third-party libraries: their own packages have another version.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use course::tree::{self, Content, Files};
use course::{handout, read_text};
use serde::{Deserialize, Serialize};
use verdict::Plan;

use super::catalog::{self, Hunt};
use crate::grade::cargo_dirs::CargoDirs;
use crate::report::text::say;

const STATE: &str = "hunt.json";
/// The archive with the code as it was copied, before the bug was planted.
const ORIGINAL: &str = "original.zip";
/// The folders with the simulations and their checks.
const SIMULATOR: [&str; 4] =
    ["tests/cluster/src", "tests/harness/src", "tests/raft/src", "tests/verdict/src"];

/// The student's progress in one hunt.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct State {
    /// The run that last showed the harm.
    pub run: Option<Plan>,
    pub is_solved: bool,
    /// The hash of each file of the simulator when the hunt was started, except the file with the bug.
    simulator: BTreeMap<PathBuf, String>,
}

/// Returns the folder of the copy for the hunt `name`, relative to the root of the student's tree.
pub(super) fn folder(name: &str) -> PathBuf {
    Path::new("target/hunts").join(name)
}

/// Returns the files of a new copy of the tree at `root`, with the bug of `hunt`.
pub fn files(root: &Path, hunt: &Hunt) -> Result<Files> {
    let leave_out = [&format!("{}/", catalog::FOLDER), handout::FILE, "docs/book/", "docs/src/", "README.md"];
    let mut files = tree::of_course(root, &leave_out.map(String::from))?;
    tree::overlay_selected(root, "", &|file| file.starts_with(".vscode"), &mut files)?;
    tree::relabel(&mut files, "hunt")?;
    let without_bug = handout::pack(&files)?;
    hunt.bug.iter().try_for_each(|edit| edit.apply(&mut files))?;
    // The usual targets would run the unit tests, which name the bug.
    let makefile =
        format!("export HUNT ?= {}\nhunt debug:\n\t@$(MAKE) -s -C ../../.. $@ TEST= SEED=\n", hunt.name);
    files.insert("Makefile".into(), Content::new(makefile));
    files.insert(
        ".gitignore".into(),
        Content::new(format!("/.cargo\n/{STATE}\n/{ORIGINAL}\n/run.*\n/target\n")),
    );
    files.insert(ORIGINAL.into(), Content::new(without_bug));
    let mut simulator = hash_simulator(&files);
    // The bug may be in the simulated storage, caller or client.
    simulator.retain(|file, _| hunt.bug.iter().all(|edit| edit.file != *file));
    let state = State { simulator, ..State::default() };
    files.insert(STATE.into(), Content::new(serde_json::to_vec(&state)?));
    Ok(files)
}

/// Writes a new copy for `hunt`. An earlier one is kept beside it, as `NAME.old`.
pub(super) fn create(root: &Path, hunt: &Hunt) -> Result<()> {
    let copy = root.join(folder(&hunt.name));
    let (new, old) = (copy.with_extension("new"), copy.with_extension("old"));
    // An interruption must not leave half a copy.
    let _ = std::fs::remove_dir_all(&new);
    tree::write(&files(root, hunt)?, &new, true)?;
    make_repository(&new);
    if copy.exists() {
        say(format!("Moving the previous copy to {}.", folder(&hunt.name).with_extension("old").display()));
        let _ = std::fs::remove_dir_all(&old);
        std::fs::rename(&copy, &old).with_context(|| format!("cannot create {}", old.display()))?;
    }
    std::fs::rename(&new, &copy).with_context(|| format!("cannot create {}", copy.display()))
}

/// Unpacks the code from which `copy` was made, and returns its folder. The tree at `root` may have changed since.
pub(super) fn write_original(root: &Path, copy: &Path) -> Result<PathBuf> {
    let mut files = handout::unpack(&std::fs::read(copy.join(ORIGINAL))?)?;
    tree::relabel(&mut files, "original")?;
    let folder = root.join(folder(".original"));
    tree::write(&files, &folder, true)?;
    configure_cargo(root, &folder)?;
    Ok(folder)
}

/// Makes `copy` a git repository, so that git commands in it cannot reach the student's own. Errors are ignored,
/// because a hunt does not need git.
fn make_repository(copy: &Path) {
    let settings = ["user.name=course", "user.email=course@example.invalid", "commit.gpgsign=false"];
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.args(settings.iter().flat_map(|setting| ["-c", setting])).args(arguments).current_dir(copy);
        git.env("GIT_DIR", ".git").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE").output()
    };
    let commit = ["commit", "--no-verify", "-m", "Start the hunt"];
    let _ = git(&["init"]).and_then(|_| git(&["add", "-A"])).and_then(|_| git(&commit));
}

/// Makes cargo build `copy` in the folders of the tree at `root`, which may have moved since the last run.
pub(super) fn configure_cargo(root: &Path, copy: &Path) -> Result<()> {
    let CargoDirs { target, build } = CargoDirs::of(root);
    let [target, build] = [target, build].map(|folder| folder.to_string_lossy().into_owned());
    let config = toml::toml! {
        [build]
        target-dir = target
        build-dir = build
        [env]
        TINYKV_TREE = { value = "", relative = true }
        TINYKV_HUNT = "1"
    };
    let file = copy.join(".cargo/config.toml");
    std::fs::write(&file, config.to_string()).with_context(|| format!("cannot write {}", file.display()))
}

impl State {
    /// Reads the state of `copy`. Returns `None` if its hunt has not been started.
    pub(super) fn load(copy: &Path) -> Option<State> {
        serde_json::from_str(&read_text(copy.join(STATE)).ok()?).ok()
    }

    pub(super) fn save(&self, copy: &Path) -> Result<()> {
        let (file, new) = (copy.join(STATE), copy.join(STATE).with_extension("new"));
        let saved =
            std::fs::write(&new, serde_json::to_vec(self)?).and_then(|()| std::fs::rename(new, &file));
        saved.with_context(|| format!("cannot write {}", file.display()))
    }

    /// Returns a file of the simulator that the student has changed in `copy`.
    pub(super) fn changed_simulator_file(&self, copy: &Path) -> Result<Option<&Path>> {
        let hashes = hash_simulator(&tree::files(copy, &[])?);
        let changed = self.simulator.iter().find(|(file, hash)| hashes.get(*file) != Some(hash));
        Ok(changed.map(|(file, _)| file.as_path()))
    }
}

fn hash_simulator(files: &Files) -> BTreeMap<PathBuf, String> {
    let files = files.iter().filter(|(file, _)| SIMULATOR.iter().any(|folder| file.starts_with(folder)));
    files.map(|(file, content)| (file.clone(), blake3::hash(&content.bytes).to_hex()[..16].into())).collect()
}
