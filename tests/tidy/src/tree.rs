//! The text files of the repository, read once.

use std::fs;
use std::path::{Path, PathBuf};

/// Directories that contain only generated or downloaded files.
const SKIPPED: [&str; 4] = ["target", "generated", ".git", "node_modules"];
/// The extensions of the text files that are checked.
const EXTENSIONS: [&str; 9] = ["rs", "md", "toml", "proto", "txt", "svg", "css", "yml", "json"];

/// One text file.
pub struct File {
    /// The path relative to the root of the repository, with `/` as the separator.
    pub path: String,
    /// The file's contents.
    pub text: String,
}

/// All text files of the repository, sorted by path.
pub struct Tree {
    /// The root folder of the repository.
    pub root: PathBuf,
    /// The repository's text files.
    pub files: Vec<File>,
}

impl Tree {
    /// Reads the repository that this package belongs to.
    pub fn read() -> Tree {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../..")
            .canonicalize()
            .expect("this package is inside the repository");
        let mut files = Vec::new();
        collect(&root, &root, &mut files);
        files.sort_by(|a, b| a.path.cmp(&b.path));
        assert!(files.len() > 20, "found only {} files in {}", files.len(), root.display());
        Tree { root, files }
    }

    /// Returns the Rust source files.
    pub fn rust(&self) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| file.path.ends_with(".rs"))
    }

    /// Returns the Markdown files.
    pub fn markdown(&self) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| file.path.ends_with(".md"))
    }

    /// Returns every line of every file, with its file and its line number, starting at 1.
    pub fn lines(&self) -> impl Iterator<Item = (&File, usize, &str)> {
        self.files.iter().flat_map(|file| {
            let lines = file.text.split('\n').enumerate();
            lines.map(move |(number, line)| (file, number + 1, line))
        })
    }

    /// Returns the text of the file at `path`, or `None` if the tree has no such text file.
    pub fn text(&self, path: &str) -> Option<&str> {
        let found = self.files.iter().find(|file| file.path == path);
        found.map(|file| file.text.as_str())
    }

    /// Parses the TOML file at `path`. Panics if it is missing or invalid.
    pub fn toml(&self, path: &str) -> toml::Table {
        self.text(path).and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("cannot read {path}"))
    }
}

fn collect(root: &Path, dir: &Path, files: &mut Vec<File>) {
    for entry in fs::read_dir(dir).expect("the directory is readable") {
        let path = entry.expect("the entry is readable").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() {
            if !SKIPPED.contains(&name.as_str()) {
                collect(root, &path, files);
            }
            continue;
        }
        let is_text = name == "Makefile"
            || path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known));
        if let (true, Ok(text)) = (is_text && !name.starts_with("._"), fs::read_to_string(&path)) {
            let path =
                path.strip_prefix(root).expect("every file that was found is below the repository's root");
            let path: Vec<_> = path.components().map(|part| part.as_os_str().to_string_lossy()).collect();
            files.push(File { path: path.join("/"), text });
        }
    }
}

/// Panics with the list of all `problems`, unless there are none.
pub fn assert_no_problems(problems: impl Iterator<Item = String>) {
    let problems: Vec<String> = problems.collect();
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}
