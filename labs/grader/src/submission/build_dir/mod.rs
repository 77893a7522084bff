//! The folder in which submissions are built, one at a time.
//!
//! Every build starts from a baseline that has never held student code, so no submission can affect another's build.

mod baseline;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};
use std::time::SystemTime;

use anyhow::{Context, Result, bail};
use course::tree::{Content, Files, MARK};
use labs::grade::Selection;
use labs::grade::build::{self, Build};
use labs::report::text::say;
use stamper::{Open, Stamper};

use self::baseline::{BuildTree, Skeleton};
use crate::submission::folders;
use crate::submission::prepare::{self, Prepared, Preparer};

/// The start of the file name of a verifier: a test executable without student code.
const VERIFIER_PREFIX: &str = "judge-";

/// Content hashes of a submission. They determine the random seeds of its tests, and show whether it must be
/// graded again.
#[derive(Debug)]
pub struct Digests {
    /// Digest of the student's source files only, which does not depend on the archive format or on the
    /// course.
    pub source: String,
    /// A hash of all source files that can affect the submission's grade: the student's, and those that the
    /// course provides.
    pub all: String,
}

/// The folder in which submissions are compiled, with the rules that decide which submitted files are used.
pub struct BuildDir {
    folder: PathBuf,
    tree: BuildTree,
    /// The paths of the test executables that this process has built from the skeletons.
    verifiers: Mutex<BTreeSet<PathBuf>>,
    /// Turns a submission into the source tree to compile, by combining it with the course's files.
    pub preparer: Preparer,
    root: PathBuf,
    /// The reference solution of each part. It is computed on first use, because only the similarity check
    /// for the class's HTML report needs it.
    solutions: OnceLock<BTreeMap<String, Files>>,
    /// Keeps a second grader from building in the same folder.
    _lock: File,
}

impl BuildDir {
    /// Opens the folder in which the grader builds submissions, `target/grader` below `root`. Waits until no
    /// other grader uses it.
    ///
    /// `root` must be a checkout of the course: either the full repository with the solutions, or an
    /// unmodified copy of what students receive.
    ///
    /// # Errors
    /// `root` is neither of those, or the folder cannot be written.
    pub fn open(root: &Path) -> Result<BuildDir> {
        let folder = root.join("target/grader");
        let lock = lock(&folder)?;
        // `target` may be a link to another disk, and the sandbox needs the folders above the real one.
        let folder = folder.canonicalize()?;
        remove_old_verifiers(&folder)?;
        Ok(BuildDir {
            tree: BuildTree::new(folder.clone()),
            verifiers: Mutex::default(),
            folder,
            preparer: Preparer::new(root)?,
            root: root.to_owned(),
            solutions: OnceLock::new(),
            _lock: lock,
        })
    }

    /// Returns the folder of the course.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the content hashes of a submission that has already been combined with the course's files.
    pub fn digests(&self, prepared: &Prepared) -> Digests {
        let Prepared { assembly, written, release, .. } = prepared;
        // Additions to given files count, too. Otherwise a student could adapt them to known seeds.
        let source = hash_course_files(&written.clone().into_iter().chain(assembly.own.clone()).collect());
        let digest_input = format!(
            "{source}{}{}{:?}{release:?}",
            hash_course_files(&assembly.files),
            hash_course_files(self.unsolved_files()),
            assembly.notes
        );
        Digests { source, all: blake3::hash(digest_input.as_bytes()).to_hex()[..16].to_owned() }
    }

    /// Returns the reference solution of each part, by part id: only the function bodies that students must
    /// write, without the code that they are given. The map is empty if this copy of the course has no
    /// solutions.
    pub fn solutions(&self) -> &BTreeMap<String, Files> {
        self.solutions.get_or_init(|| {
            // `open` has stamped the same tree, so this can fail only if the tree has changed since.
            let stamper = prepare::has_solutions(&self.root).then(|| Stamper::new(&self.root).ok()).flatten();
            stamper.and_then(|stamper| solutions(&stamper).ok()).unwrap_or_default()
        })
    }

    /// Returns the files that students edit, as they are handed out before any exercise is solved.
    pub fn handed_out(&self) -> Files {
        let mut files = self.unsolved_files().clone();
        files.retain(|file, _| self.preparer.rules.is_students(file));
        files
    }

    /// Returns the course's files as students receive them, with no exercise solved.
    fn unsolved_files(&self) -> &Files {
        self.preparer.rules.files()
    }

    /// Returns the course's files with the reference solution in those that students edit.
    fn solved_files(&self) -> Result<Files> {
        let stamper = Stamper::new(&self.root)?;
        let parts = stamper.course().parts.iter().map(|part| part.id.clone()).collect();
        let (mut solved, _) = stamper.files(&Open::AllBut(parts))?;
        solved.retain(|file, _| self.preparer.rules.is_students(file));
        Ok(self.unsolved_files().clone().into_iter().chain(solved).collect())
    }

    /// Builds `selections` from the `unsolved` files, unless this process has done so already, and keeps the build as
    /// the baseline of their level. Returns the test executables by suite. They hold no student code, so the grader
    /// verifies a submission's results with them.
    ///
    /// `builder` must be the command prefix with which submissions are built. Cargo would not reuse a build from
    /// another environment.
    pub(crate) fn build_skeleton(
        &self,
        unsolved: &Files,
        selections: &[Selection],
        builder: &[String],
    ) -> Result<BTreeMap<String, PathBuf>> {
        let skeleton = Skeleton::of(unsolved);
        let path_of = |tests: &Selection| {
            self.folder.join(format!("{VERIFIER_PREFIX}{}-{}-{}", tests.suite, skeleton.name(), tests.id()))
        };
        let mut verifiers = labs::parallel::lock(&self.verifiers);
        for tests in selections {
            let verifier = path_of(tests);
            if verifiers.contains(&verifier) {
                continue;
            }
            self.tree.update_baseline(skeleton, unsolved, || {
                build::fetch(&self.tree(), &tests.suite)?;
                let worker = self.build_unsolved(tests, builder)?;
                std::fs::copy(&worker, &verifier)
                    .with_context(|| format!("cannot write {}", verifier.display()))?;
                folders::remove(&worker)
            })?;
            if skeleton == Skeleton::Guided && prepare::has_solutions(&self.root) {
                // The verifier also changes with the compiler and its settings.
                let version =
                    format!("{}{}", hash_course_files(unsolved), blake3::hash(&std::fs::read(&verifier)?));
                let name = format!("{}-{}", tests.suite, tests.id());
                let build = || {
                    Ok(matches!(tests.build_without_time_limit(&self.tree(), builder)?, Build::Done { .. }))
                };
                self.tree.prime_baseline(skeleton, (&name, &version), || self.solved_files(), build)?;
            }
            verifiers.insert(verifier);
        }
        Ok(selections.iter().map(|tests| (tests.suite.clone(), path_of(tests))).collect())
    }

    /// Builds `selection` in the tree, which holds no student code. Returns the test executable.
    fn build_unsolved(&self, selection: &Selection, builder: &[String]) -> Result<PathBuf> {
        match selection.build_without_time_limit(&self.tree(), builder)? {
            Build::Done { worker, .. } => Ok(worker),
            Build::Broken(errors) => bail!(
                "the course does not compile even without a submission: read cargo's errors. If they say \
                 \"Permission denied\", your cargo configuration names a program or a folder that the compiler may \
                 not read: docs/src/sandbox.md lists what it may. If `make test` compiles and the disk is not full, \
                 delete {}\n{}",
                self.folder.display(),
                String::from_iter(errors.errors.iter().take(3).map(|error| error.rendered.as_str()))
            ),
        }
    }

    /// Writes the source tree `files` over a fresh copy of the baseline of its level, and returns its folder.
    ///
    /// # Errors
    /// The build folder cannot be written.
    pub fn write_tree(&self, files: &Files) -> Result<PathBuf> {
        self.tree.write(Skeleton::of(files), files)?;
        Ok(self.tree())
    }

    /// Checks that the tests of `selection` compile with the unsolved course under `builder`, the command prefix that
    /// sandboxes the compiler. Only then can a failed build be blamed on a submission.
    pub(crate) fn check_build(&self, selection: &Selection, builder: &[String]) -> Result<()> {
        let tree = self.write_tree(self.unsolved_files())?;
        // Cargo would otherwise find the baseline up to date, and run neither the compiler nor the linker.
        for file in self.handed_out().keys() {
            File::open(tree.join(file))?.set_modified(SystemTime::now())?;
        }
        self.build_unsolved(selection, builder).map(drop)
    }

    /// Returns the path of the folder into which the grader writes a submission's source code to compile it.
    pub fn tree(&self) -> PathBuf {
        self.tree.path()
    }
}

/// Removes from the build `folder` the verifiers of earlier processes.
fn remove_old_verifiers(folder: &Path) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let name = entry?.file_name();
        if name.to_string_lossy().starts_with(VERIFIER_PREFIX) {
            folders::remove(&folder.join(name))?;
        }
    }
    Ok(())
}

/// Returns the reference solution of each part: source files that contain only the function bodies that
/// students must write, on their original lines, with all other lines left empty.
fn solutions(stamper: &Stamper) -> Result<BTreeMap<String, Files>> {
    let mut solutions = BTreeMap::new();
    for part in &stamper.course().parts {
        let mut files = Files::new();
        let mut bodies = stamper.seals(part)?;
        bodies.sort_by_key(|(_, body)| body.range.start);
        for (file, body) in bodies {
            let text = stamper.read(&file)?;
            let bytes = &mut files.entry(file).or_insert_with(|| Content::new("")).bytes;
            let lines = |text: &[u8]| text.iter().filter(|byte| **byte == b'\n').count();
            let blank_lines = lines(&text.as_bytes()[..body.range.start]) - lines(bytes);
            bytes.extend("\n".repeat(blank_lines).bytes().chain(text[body.range].bytes()));
        }
        solutions.insert(part.id.clone(), files);
    }
    Ok(solutions)
}

/// Takes the exclusive lock on `folder`, and waits if another grader holds it.
fn lock(folder: &Path) -> Result<File> {
    let locked = || -> std::io::Result<File> {
        std::fs::create_dir_all(folder)?;
        let file = File::create(folder.join("lock"))?;
        if file.try_lock().is_err() {
            say("another grader is using this tree: waiting for it to finish");
            file.lock()?;
        }
        Ok(file)
    };
    locked().with_context(|| format!("cannot lock {}", folder.display()))
}

/// Returns a hash of the course tree `files`. It leaves out the book and other Markdown files, the file that names the
/// release, `course.toml`, the added tests and the lists for `cargo test`. A new chapter, a changed weight or a test of
/// another part therefore does not cause all submissions to be graded again.
pub(crate) fn hash_course_files(files: &Files) -> String {
    let is_left_out = |file: &Path| {
        [
            "docs",
            MARK,
            course::config::FILE,
            course::added_tests::FOLDER,
            stamper::CARGO_TESTS,
            stamper::CARGO_PARTS,
        ]
        .iter()
        .any(|path| file.starts_with(path))
            || file.extension().is_some_and(|end| end == "md")
    };
    let mut hasher = blake3::Hasher::new();
    for (file, content) in files.iter().filter(|(file, _)| !is_left_out(file)) {
        for part in [file.as_os_str().as_encoded_bytes(), &content.bytes] {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
        }
    }
    hasher.finalize().to_hex().to_string()
}
