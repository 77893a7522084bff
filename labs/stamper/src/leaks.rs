//! Finds solutions, hidden tests and answer sheets in files that are meant for students, by their content.
//!
//! A function is recognised by its *trigrams*: the runs of three words within one of its lines. They survive
//! reformatting, a diff, UTF-16, and vim's swap file, which stores the lines in reverse order.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io::{Cursor, Read};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use course::tree::{Content, Files};

/// A function with fewer trigrams is recognised only beside its name, because given code and hints may resemble it.
const DISTINCTIVE_TRIGRAMS: usize = 30;
/// The maximum distance of such a function's code from its name. The printed book is one file, in which a signature
/// and the hint for that function are chapters apart.
const NEARBY_WORDS: usize = 1_000;
/// A hidden test with fewer trigrams is almost empty, and unrelated files have them all.
const TEST_TRIGRAMS_MIN: usize = 8;
/// The percentage of a function's trigrams that a copy has.
const FUNCTION_PERCENT: usize = 90;
/// The percentage of the trigrams of a file's withheld code that a copy has. An outdated copy lacks some.
const FILE_PERCENT: usize = 75;
/// The maximum depth of archives within archives.
const DEPTH_MAX: usize = 4;
/// The maximum size of one unpacked file.
const UNPACKED_BYTES_MAX: u64 = 256 << 20;
/// The first bytes of the compressed formats that cannot be searched: bzip2, xz, zstd, 7z and rar.
const OPAQUE_FORMATS: [&[u8]; 5] = [b"BZh", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd", b"7z\xbc\xaf", b"Rar!"];
/// The maximum number of leaks in an error message.
const LEAKS_SHOWN: usize = 10;

/// The code that students must not get.
#[derive(Default)]
pub struct Secrets {
    secrets: Vec<Secret>,
    /// The indices of the secrets that have each trigram.
    by_trigram: HashMap<u64, Vec<usize>>,
    /// The hashes of the contents that have no leak. A tree's archive repeats most of its files.
    clean: HashSet<blake3::Hash>,
}

struct Secret {
    description: String,
    /// The number of trigrams by which a copy is recognised.
    needed: usize,
    /// The hash of the function's name, if a copy must have that too.
    name: Option<u64>,
}

impl Secrets {
    /// The sentence by which an answer sheet of `make check-off` is recognised. It is split here, because students get
    /// this file.
    pub const ANSWER_SHEET_MARK: &str = concat!("This answer sheet is only for the Tiny", "KV course staff");

    /// Adds all answer sheets of `make check-off`.
    pub(super) fn add_answer_sheets(&mut self) {
        let mark = BTreeSet::from_iter(trigrams(Secrets::ANSWER_SHEET_MARK.as_bytes()));
        self.add("the answers of a check-off".to_owned(), mark, 100, None);
    }

    /// Adds the solution `code` of the function `path`. `given` has the trigrams of its file as students get it.
    pub(super) fn add_solution(&mut self, path: &str, code: &str, given: &HashSet<u64>) {
        let distinctive = solution_trigrams(code, given);
        let name = trigrams(format!("fn {}", path.rsplit("::").next().unwrap_or_default()).as_bytes()).pop();
        let name = name.filter(|_| distinctive.len() < DISTINCTIVE_TRIGRAMS);
        self.add(format!("the solution of `{path}`"), distinctive, FUNCTION_PERCENT, name);
    }

    /// Adds what the `code` of `file` has beyond the trigrams that are `given`, unless that is too little to recognise.
    pub(super) fn add_withheld_code(&mut self, file: &Path, code: &str, given: &HashSet<u64>) {
        let distinctive = solution_trigrams(code, given);
        if distinctive.len() >= DISTINCTIVE_TRIGRAMS {
            self.add(format!("the solution of {}", file.display()), distinctive, FILE_PERCENT, None);
        }
    }

    /// Adds the hidden test in `file`. Only a whole copy counts, because the test may resemble a visible one.
    pub(super) fn add_hidden_test(&mut self, file: &Path, source: &str) {
        let distinctive = BTreeSet::from_iter(source.lines().flat_map(|line| trigrams(line.as_bytes())));
        if distinctive.len() >= TEST_TRIGRAMS_MIN {
            self.add(format!("the hidden test {}", file.display()), distinctive, 100, None);
        }
    }

    fn add(&mut self, description: String, trigrams: BTreeSet<u64>, percent: usize, name: Option<u64>) {
        let needed = (trigrams.len() * percent).div_ceil(100).max(1);
        for hash in trigrams {
            self.by_trigram.entry(hash).or_default().push(self.secrets.len());
        }
        self.secrets.push(Secret { description, needed, name });
    }

    /// Declares a file with exactly these `bytes` to be public.
    pub fn allow(&mut self, bytes: &[u8]) {
        self.clean.insert(blake3::hash(bytes));
    }

    /// Checks that none of `files` holds a secret. The message shows their names below `folder`.
    ///
    /// # Errors
    /// A file holds a secret, or is an archive that cannot be searched.
    pub fn check(&mut self, folder: &Path, files: &Files) -> Result<()> {
        let leak = |(file, content): (&PathBuf, &Content)| {
            Some(printable(&format!("  {} {}", folder.join(file).display(), self.find_in(&content.bytes)?)))
        };
        let leaks = Vec::from_iter(files.iter().filter_map(leak).take(LEAKS_SHOWN));
        ensure!(
            leaks.is_empty(),
            "nothing was written, because students must not get these files:\n{}\nDelete them, or move them out \
             of the course's folders. An editor deletes its swap file when you close it. To release a solution, \
             name its part or its function under `public_solutions` in course.toml",
            leaks.join("\n")
        );
        Ok(())
    }

    /// Describes a secret in a file with these `bytes`, as the rest of a sentence that starts with the file's name.
    pub fn find_in(&mut self, bytes: &[u8]) -> Option<String> {
        self.search(bytes, DEPTH_MAX)
    }

    fn search(&mut self, bytes: &[u8], depth: usize) -> Option<String> {
        let hash = blake3::hash(bytes);
        if self.secrets.is_empty() || self.clean.contains(&hash) {
            return None;
        }
        let leak = match unpack(bytes) {
            None => self.search_text(bytes),
            Some(Ok(entries)) if depth > 0 => entries.iter().find_map(|(name, bytes)| {
                self.search(bytes, depth - 1).map(|leak| format!("contains {name}, which {leak}"))
            }),
            Some(_) => Some("is an archive that cannot be searched for solutions".to_owned()),
        };
        self.clean.extend(leak.is_none().then_some(hash));
        leak
    }

    fn search_text(&self, bytes: &[u8]) -> Option<String> {
        let text = trigrams(bytes);
        let window_around =
            |at: usize| &text[at.saturating_sub(NEARBY_WORDS)..text.len().min(at + NEARBY_WORDS)];
        let is_beside_name = |index: &usize| {
            let Some(name) = self.secrets[*index].name else { return true };
            (0..text.len()).any(|at| text[at] == name && self.matching(window_around(at)).contains(index))
        };
        let index = self.matching(&text).into_iter().find(is_beside_name)?;
        Some(format!("holds {}", self.secrets[index].description))
    }

    /// Returns the indices of the secrets that have enough of their trigrams in `text`.
    fn matching(&self, text: &[u64]) -> Vec<usize> {
        let (mut counts, mut seen) = (vec![0; self.secrets.len()], HashSet::new());
        for hash in text {
            if let Some(secrets) = self.by_trigram.get(hash).filter(|_| seen.insert(hash)) {
                secrets.iter().for_each(|index| counts[*index] += 1);
            }
        }
        (0..counts.len()).filter(|index| counts[*index] >= self.secrets[*index].needed).collect()
    }
}

/// Replaces the control characters in `text`, so that a file's name cannot steer the terminal.
pub(super) fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

/// The name and the contents of a file in an archive.
type Entry = (String, Vec<u8>);

/// Returns the files in the archive `bytes`, or `None` if it is no archive. A tar archive
/// need not be unpacked, because it stores its files as they are.
fn unpack(bytes: &[u8]) -> Option<Result<Vec<Entry>>> {
    let read = |file: &mut dyn Read| {
        let mut bytes = Vec::new();
        let size = file.take(UNPACKED_BYTES_MAX).read_to_end(&mut bytes)?;
        ensure!((size as u64) < UNPACKED_BYTES_MAX, "the file is too large");
        Ok(bytes)
    };
    let unzip = || {
        let mut archive = zip::ZipArchive::new(Cursor::new(bytes))?;
        let entries = (0..archive.len()).map(|index| {
            let mut entry = archive.by_index(index)?;
            Ok((entry.enclosed_name().unwrap_or_default().display().to_string(), read(&mut entry)?))
        });
        entries.collect()
    };
    match bytes {
        [b'P', b'K', 3, 4, ..] => Some(unzip()),
        [0x1f, 0x8b, ..] => Some(
            read(&mut flate2::read::MultiGzDecoder::new(bytes))
                .map(|bytes| vec![("a compressed file".to_owned(), bytes)]),
        ),
        _ if OPAQUE_FORMATS.iter().any(|start| bytes.starts_with(start)) => {
            Some(Err(anyhow::anyhow!("the format is not supported")))
        }
        _ => None,
    }
}

/// Returns the trigrams within the lines of the Rust `code`, except those of its comments and those that are `given`.
fn solution_trigrams(code: &str, given: &HashSet<u64>) -> BTreeSet<u64> {
    let lines = code.lines().map(|line| line.split("//").next().unwrap_or_default());
    lines.flat_map(|line| trigrams(line.as_bytes())).filter(|hash| !given.contains(hash)).collect()
}

/// Returns a hash of each three consecutive words in `text`, and one of each word that follows `fn`.
pub(super) fn trigrams(text: &[u8]) -> Vec<u64> {
    /// The prime of the hash function FNV.
    const PRIME: u64 = 0x100_0000_01b3;
    const FN: u64 = ((b'f' as u64).wrapping_mul(PRIME) ^ b'n' as u64).wrapping_mul(PRIME);
    let (mut hashes, mut first, mut second, mut word) = (Vec::new(), 0u64, 0u64, 0u64);
    for &byte in &[text, b" "].concat() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' => word = (word ^ byte as u64).wrapping_mul(PRIME),
            // UTF-16 has a zero beside each letter.
            _ if byte == 0 || word == 0 => {}
            _ => {
                hashes.extend((first != 0).then(|| first.rotate_left(42) ^ second.rotate_left(21) ^ word));
                hashes.extend((second == FN).then_some(word));
                (first, second, word) = (second, word, 0);
            }
        }
    }
    hashes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_function_is_a_leak_only_beside_its_name() {
        let (signature, body) = ("fn delete_lock(&mut self)", "self.delete(Cf::Lock, encode_key(key));");
        let (mut secrets, chapters) = (Secrets::default(), "other text ".repeat(NEARBY_WORDS));
        secrets.add_solution("MvccTxn::delete_lock", body, &HashSet::new());
        let mut leaks = |lines: &[&str]| secrets.find_in(lines.join("\n").as_bytes()).is_some();
        assert!(!leaks(&[signature, &chapters, body]));
        assert!(leaks(&[signature, &chapters, signature, body]));
        assert!(leaks(&[body, signature]), "a swap file has the lines in reverse order");
    }
}
