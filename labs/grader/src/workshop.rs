//! The tree in which submissions are built, one after the other. All of it is the course's, but for the files that were taken.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use labs::grade::COMPILING_MAX;
use labs::grade::build::{self, Build};
use labs::manifest::Course;
use labs::report::text::say;
use labs::stamp::tree::{self, Content, Files};
use labs::stamp::{Open, Stamper};

use crate::rules::Rules;
use crate::seals::Seals;
use crate::{Objection, intake, scan};

/// Objections that a student is told of at once.
const OBJECTIONS_MAX: usize = 50;

/// Names of a submission.
#[derive(Debug)]
pub struct Digests {
    /// Of the files that students write, and nothing else: the same however they are packed, and in whichever tree they are graded.
    pub source: String,
    /// Of all that counts of it, and of the course's tree.
    pub all: String,
}

/// A place where submissions are graded.
pub struct Workshop {
    folder: PathBuf,
    clean: Files,
    rules: Rules,
    seals: Seals,
    solutions: BTreeMap<String, Files>,
    /// Held as long as this is: another one would build its submissions in the same tree.
    _lock: File,
}

impl Workshop {
    /// The workshop of the course at `root`: of the reference, or of a student tree that nobody has touched. Waits until no other program
    /// grades there.
    ///
    /// # Errors
    /// A tree that is neither, or a folder that cannot be written.
    pub fn open(root: &Path, course: &Course) -> Result<Workshop> {
        let folder = root.join("target/grader");
        let lock = lock(&folder)?;
        let (clean, seals, solutions) = if root.join("labs/stamp.toml").is_file() {
            // As students got it: lints are those of their tree, and of what they write nothing is solved.
            let (stamped, stamper) = (folder.join("clean"), Stamper::new(root)?.in_one_place("grader"));
            stamper.stamp(&Open::AllBut(Vec::new()), &stamped, true)?;
            (tree::files(&stamped, &[])?, Seals::of(&stamper)?, solutions(&stamper)?)
        } else {
            (tree::of_course(root, &[])?, Seals::read(root)?, BTreeMap::new())
        };
        Ok(Workshop { folder, clean, rules: Rules::new(root, course)?, seals, solutions, _lock: lock })
    }

    /// Names a submission.
    ///
    /// # Errors
    /// A submission that cannot be read.
    pub fn digests(&self, submission: &Path) -> Result<Digests> {
        let intake::Submission { files, objections } = self.take(submission)?;
        let mut files: Files = files.into_iter().map(|(file, bytes)| (file, Content::new(bytes))).collect();
        let all = format!("{}{}{objections:?}", digest(&files), digest(&self.clean));
        let all = blake3::hash(all.as_bytes()).to_hex()[..16].to_owned();
        files.retain(|file, _| self.rules.is_students(file));
        Ok(Digests { source: digest(&files), all })
    }

    /// What we have written for each part, and nothing around it; none in a tree without solutions.
    pub fn solutions(&self) -> &BTreeMap<String, Files> {
        &self.solutions
    }

    /// The files in which students write, as they were handed out.
    pub fn handed_out(&self) -> Files {
        let files = self.clean.iter().filter(|(file, _)| self.rules.is_students(file));
        files.map(|(file, content)| (file.clone(), content.clone())).collect()
    }

    /// What a student has written: source files that are not as they were handed out.
    ///
    /// # Errors
    /// A submission that cannot be read.
    pub fn written(&self, submission: &Path) -> Result<Files> {
        let files = intake::read(submission, &|file| self.rules.is_students(file))?.files;
        let files = files.into_iter().map(|(file, bytes)| (file, Content::new(bytes)));
        Ok(files.filter(|(file, content)| self.clean.get(file) != Some(content)).collect())
    }

    /// What is wanted of a submission. One that is no tree, or a damaged archive, is its student's doing: that is an objection, and no error.
    fn take(&self, submission: &Path) -> Result<intake::Submission> {
        let by_the_system = |error: &anyhow::Error| {
            let causes = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
            causes.into_iter().any(|cause| cause.raw_os_error().is_some())
        };
        intake::read(submission, &|file| self.rules.is_wanted(file)).or_else(|error| {
            ensure!(!by_the_system(&error), error.context(format!("cannot take {}", submission.display())));
            let objections = vec![Objection::new("", format!("{error:#}"))];
            Ok(intake::Submission { objections, ..Default::default() })
        })
    }

    /// Puts a submission into the tree, and returns where that is; or everything that speaks against it.
    ///
    /// # Errors
    /// A submission that cannot be read, or a tree that cannot be written.
    pub fn lay_out(&self, submission: &Path) -> Result<std::result::Result<PathBuf, Vec<Objection>>> {
        let handed_in = self.take(submission)?;
        if handed_in.files.is_empty() && !handed_in.objections.is_empty() {
            return Ok(Err(handed_in.objections));
        }
        let files = handed_in.files.into_iter().map(|(file, bytes)| (file, Content::new(bytes))).collect();
        let (own, sorted) = self.rules.sort(&files, &self.clean);
        let mut objections = handed_in.objections;
        objections.extend(sorted);
        objections.extend(scan::changed(&own, &self.clean));
        objections.extend(self.seals.foreign(&own));
        if !objections.is_empty() {
            objections.sort();
            if objections.len() > OBJECTIONS_MAX {
                objections.truncate(OBJECTIONS_MAX);
                objections.push(Objection::new("", "and more: see to these first"));
            }
            return Ok(Err(objections));
        }
        let mut files: Files = self.clean.clone();
        files.retain(|file, _| !self.rules.is_students(file));
        files.extend(own);
        tree::write(&files, &self.tree(), true)?;
        Ok(Ok(self.tree()))
    }

    /// What speaks against a submission if the compiler takes it.
    ///
    /// # Errors
    /// A submission that cannot be read.
    pub fn unread(&self, submission: &Path) -> Result<Vec<Objection>> {
        Ok(scan::unread(&self.written(submission)?, &self.clean))
    }

    /// Builds the course's own tree with nothing solved, and returns the workers of these suites: what judges runs without any code of
    /// students. What others have written, which submissions need as well, is compiled by that, without limits.
    ///
    /// # Errors
    /// A tree that does not compile: there is nothing to grade with.
    pub fn judges(&self, suites: &[&str]) -> Result<BTreeMap<String, PathBuf>> {
        let digest = &digest(&self.clean)[..16];
        let mut judges = BTreeMap::new();
        for suite in suites {
            let judge = self.folder.join(format!("judge-{suite}-{digest}"));
            if !judge.exists() {
                let tree = self.tree();
                tree::write(&self.clean, &tree, true)?;
                let Build::Done { worker, .. } = build::build(&tree, suite)? else {
                    bail!("the course's own tree does not compile: see `make test`");
                };
                self.forget_judges(suite)?;
                // In one step: half a judge would find fault with everybody.
                let fresh = judge.with_extension("fresh");
                std::fs::copy(worker, &fresh)
                    .and_then(|_| std::fs::rename(&fresh, &judge))
                    .with_context(|| format!("cannot write {}", judge.display()))?;
            }
            judges.insert((*suite).to_owned(), judge);
        }
        Ok(judges)
    }

    /// Lets `work` compile in the tree. A compiler that is killed on its way, by a limit or with the grader, may leave notes for the next build
    /// that do not fit together: these go first, unless the work before has come to its end and said that all `is_well`.
    ///
    /// # Errors
    /// Those of the work, and a folder that cannot be written.
    pub fn compile<T>(
        &self,
        work: impl FnOnce() -> Result<T>,
        is_well: impl FnOnce(&T) -> bool,
    ) -> Result<T> {
        let (mark, notes) = (self.folder.join("compiling"), self.tree().join("target/debug/incremental"));
        if mark.exists() && notes.exists() {
            std::fs::remove_dir_all(&notes).with_context(|| format!("cannot remove {}", notes.display()))?;
        }
        let unwritable = || format!("cannot write {}", mark.display());
        std::fs::write(&mark, "").with_context(unwritable)?;
        let done = work()?;
        if is_well(&done) {
            std::fs::remove_file(&mark).with_context(unwritable)?;
        }
        Ok(done)
    }

    /// Makes sure that `builder` compiles the course's own tree: only then is it a submission's doing that it has not compiled that.
    ///
    /// # Errors
    /// It does not.
    pub fn check_builder(&self, suite: &str, builder: &[String]) -> Result<()> {
        tree::write(&self.clean, &self.tree(), true)?;
        let is_done = |built: &Build| matches!(built, Build::Done { .. });
        let built =
            self.compile(|| build::build_within(&self.tree(), suite, builder, COMPILING_MAX), is_done)?;
        ensure!(
            is_done(&built),
            "not even the course's own tree compiles in the jail: see what cargo says above, and whether the disk is full"
        );
        Ok(())
    }

    /// Removes judges of this suite that belong to earlier trees.
    fn forget_judges(&self, suite: &str) -> Result<()> {
        let is_old = |file: &Path| {
            let name = file.file_name().and_then(|name| name.to_str());
            name.is_some_and(|name| name.starts_with(&format!("judge-{suite}-")))
        };
        for entry in std::fs::read_dir(&self.folder)? {
            let file = entry?.path();
            if is_old(&file) {
                std::fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
            }
        }
        Ok(())
    }

    /// The tree in which submissions are built.
    pub fn tree(&self) -> PathBuf {
        self.folder.join("tree")
    }
}

/// The bodies that each part asks for, on the lines where they stand; all other lines are empty.
fn solutions(stamper: &Stamper) -> Result<BTreeMap<String, Files>> {
    let mut solutions = BTreeMap::new();
    for part in &stamper.course().parts {
        let mut files = Files::new();
        let mut bodies = stamper.seals(part)?;
        bodies.sort_by_key(|(_, body)| body.range.start);
        for (file, body) in bodies {
            let text = stamper.read(&file)?;
            let kept = &mut files.entry(file).or_insert_with(|| Content::new("")).bytes;
            let lines = |text: &[u8]| text.iter().filter(|byte| **byte == b'\n').count();
            let between = lines(&text.as_bytes()[..body.range.start]) - lines(kept);
            kept.extend("\n".repeat(between).bytes().chain(text[body.range].bytes()));
        }
        solutions.insert(part.id.clone(), files);
    }
    Ok(solutions)
}

/// Waits until the folder is ours alone.
fn lock(folder: &Path) -> Result<File> {
    let locked = || -> std::io::Result<File> {
        std::fs::create_dir_all(folder)?;
        let file = File::create(folder.join("lock"))?;
        if file.try_lock().is_err() {
            say("another grader works in this tree: waiting until it is done");
            file.lock()?;
        }
        Ok(file)
    };
    locked().with_context(|| format!("cannot lock {}", folder.display()))
}

/// Names a tree by all that is in it, but for texts: a better handout changes nobody's result.
fn digest(files: &Files) -> String {
    let is_text = |file: &Path| file.starts_with("docs") || file.extension().is_some_and(|end| end == "md");
    let mut hasher = blake3::Hasher::new();
    for (file, content) in files.iter().filter(|(file, _)| !is_text(file)) {
        for part in [file.as_os_str().as_encoded_bytes(), &content.bytes] {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
        }
    }
    hasher.finalize().to_hex().to_string()
}
