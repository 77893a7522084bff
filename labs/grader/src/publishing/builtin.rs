//! The course that is built into an installed grader, so that it works without a checkout.
//!
//! The build script embeds the course's files as an archive, solutions included. The grader needs them on
//! disk to generate the students' skeleton and to compile it. So it unpacks the archive into the user's cache
//! directory on first use.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::tree;
use flate2::read::GzDecoder;

use crate::submission::prepare::has_solutions;

/// The bytes of a `.tar.gz` archive that contains the course's files.
#[derive(Clone, Copy)]
pub struct Builtin<'a>(&'a [u8]);

impl Builtin<'static> {
    /// The course archive that is embedded in this executable. It is empty in development builds and on
    /// grading platforms.
    pub const OWN: Self = Builtin(include_bytes!(concat!(env!("OUT_DIR"), "/course.tar.gz")));
}

impl Builtin<'_> {
    /// Returns the course to use when `--course` is not given. `working_dir` is the current folder. The first
    /// of these that exists is chosen: `working_dir` itself if it is a course or a student tree, a course
    /// that contains `working_dir`, and the course that is built into the grader.
    ///
    /// # Errors
    /// There is no such course, or the cache directory cannot be written.
    pub fn default_course(self, working_dir: &Path) -> Result<PathBuf> {
        if working_dir.join("labs/parts").is_dir() {
            if !working_dir.join("labs/grader").is_dir() {
                anstream::eprintln!(
                    "grader: warning: the current folder is a student tree, and the grader takes the tests \
                     and build scripts from it, including any changes that the student made. To grade it as \
                     an untrusted submission, run the grader in another folder."
                );
            }
            return Ok(working_dir.to_owned());
        }
        match working_dir.ancestors().find(|folder| has_solutions(folder)) {
            Some(root) => Ok(root.to_owned()),
            None => self.unpacked_folder(&cache_directory()?),
        }
    }

    /// Writes an editable copy of the course to the new or empty folder `out`.
    ///
    /// # Errors
    /// This program has no built-in course, or the folder is not empty or cannot be written.
    pub fn export(self, out: &Path) -> Result<()> {
        let scratch = tempfile::tempdir()?;
        self.unpack(scratch.path())?;
        // The copy will be edited, so the trees that are stamped from it must not be named after our commit.
        tree::write(&tree::files(scratch.path(), &[tree::COMMIT_FILE.to_owned()])?, out, false)
    }

    /// Returns the folder below `cache` that holds the unpacked course, and unpacks the archive first if
    /// necessary.
    fn unpacked_folder(self, cache: &Path) -> Result<PathBuf> {
        self.ensure_present()?;
        // Builds of different commits may have the same version.
        let digest = blake3::hash(self.0).to_hex();
        let root = cache.join(format!("course-{}-{}", env!("CARGO_PKG_VERSION"), &digest[..12]));
        if !root.is_dir() {
            self.install(cache, &root).with_context(|| {
                format!(
                    "cannot unpack the course to {}: set XDG_CACHE_HOME to a writable folder",
                    root.display()
                )
            })?;
            anstream::eprintln!("grader: unpacked the built-in course to {}", root.display());
        }
        Ok(root.canonicalize()?)
    }

    /// Unpacks the course into the folder `root` atomically, so that an interrupted or concurrent grader
    /// never sees half a course.
    fn install(self, cache: &Path, root: &Path) -> Result<()> {
        std::fs::create_dir_all(cache)?;
        // Other users of the machine must not read the solutions.
        let staging_dir =
            tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(cache)?;
        self.unpack(staging_dir.path())?;
        match std::fs::rename(staging_dir.path(), root) {
            // Another grader has unpacked the same course in the meantime.
            Err(_) if root.is_dir() => Ok(()),
            renamed => Ok(renamed?),
        }
    }

    fn unpack(self, folder: &Path) -> Result<()> {
        self.ensure_present()?;
        Ok(tar::Archive::new(GzDecoder::new(self.0)).unpack(folder)?)
    }

    fn ensure_present(self) -> Result<()> {
        ensure!(
            !self.0.is_empty(),
            "this grader has no built-in course. Run it in a course's tree, pass --course FOLDER, or install it \
             as docs/src/installation.md describes"
        );
        Ok(())
    }
}

fn cache_directory() -> Result<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")));
    Ok(cache
        .context("there is no cache directory: set XDG_CACHE_HOME or HOME to an absolute path")?
        .join("tinykv"))
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    /// Returns a `.tar.gz` archive of a minimal course with two files: `course.toml`, and the file that
    /// records the course's git commit. Both contain `text`.
    fn archive(text: &str) -> Vec<u8> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for file in ["course.toml", tree::COMMIT_FILE] {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            archive.append_data(&mut header, file, text.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn each_course_is_unpacked_once_into_a_private_folder() {
        let (cache, first_archive, second_archive) =
            (tempfile::tempdir().unwrap(), archive("one"), archive("other"));
        let root = Builtin(&first_archive).unpacked_folder(cache.path()).unwrap();
        assert_eq!(root.metadata().unwrap().permissions().mode() & 0o077, 0);
        std::fs::write(root.join("build"), "").unwrap();
        // Simulate a grader that has lost the race to unpack the course.
        Builtin(&first_archive).install(cache.path(), &root).unwrap();
        assert!(Builtin(&first_archive).unpacked_folder(cache.path()).unwrap().join("build").exists());
        let root = Builtin(&second_archive).unpacked_folder(cache.path()).unwrap();
        assert_eq!(std::fs::read(root.join("course.toml")).unwrap(), b"other");
        assert!(Builtin(&first_archive[..first_archive.len() / 2]).unpacked_folder(cache.path()).is_err());
        assert_eq!(cache.path().read_dir().unwrap().count(), 2, "an unfinished folder is left");
    }

    #[test]
    fn an_exported_course_overwrites_nothing_and_names_no_commit() {
        let (out, packed) = (tempfile::tempdir().unwrap(), archive("one"));
        Builtin(&packed).export(out.path()).unwrap();
        assert_eq!(tree::names(out.path(), &[]).unwrap(), [Path::new("course.toml")]);
        assert!(Builtin(&packed).export(out.path()).unwrap_err().to_string().contains("not empty"));
    }

    #[test]
    fn course_around_the_working_directory_is_preferred_to_the_builtin_one() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap();
        for working_dir in [root.clone(), root.join("docs/src")] {
            assert_eq!(Builtin(&[]).default_course(&working_dir).unwrap(), root);
        }
        let error = Builtin(&[]).default_course(Path::new("/")).unwrap_err();
        assert!(error.to_string().contains("--course FOLDER"), "{error}");
    }
}
