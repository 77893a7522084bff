//! Reads the commits of a mirror, and finds the parts that each of them edits or has received solved.
//!
//! The code is searched as text, because a commit need not compile, and a class has too many commits to parse.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io::BufRead as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use course::handout::Mark;
use course::manifest::Course;
use course::tasks::Tasks;
use course::tree::MARK;
use labs::submission::unused::DOCS;

use super::git;
use super::mirror::Mirror;
use crate::sources::download::timeline::{Commit, Sighting};
use crate::submission::release::solved_parts;

/// The maximum number of commits in a repository.
const COMMITS_MAX: usize = 20_000;
/// The files that grading needs: sources, and the description of the release.
pub const SOURCES: [&str; 4] = ["*.rs", "*stamped.toml", "*labs/handout.zip", ":(exclude)target"];
/// The other files that can affect a grade.
pub const ARCHIVES: [&str; 7] = ["*.zip", "*.tar", "*gz", "*bz2", "*xz", "*zst", ":(exclude)target"];

/// A file's path, and the id of its contents.
type Blob = (String, String);

/// The holes of one part in some files.
#[derive(Clone, Copy, Default, PartialEq)]
struct Holes {
    /// The exclusive or of the hashes of their code.
    hash: u128,
    unwritten: i32,
    /// The number of those that are handed out with a `todo!`.
    count: i32,
}

/// A function that students write.
#[derive(Clone)]
struct Function<'a> {
    part: &'a str,
    name: String,
    has_stub: bool,
    /// Whether it is given code at the guided level.
    is_open_only: bool,
}

/// Reads the commits of the repositories of one class.
pub struct CommitReader<'a> {
    course: &'a Course,
    /// The holes of both levels, by the end of their file's path, such as `raft/src/log.rs`.
    holes: BTreeMap<String, Vec<Function<'a>>>,
    /// The holes in each file that was read. All repositories start with the same files.
    files: HashMap<Blob, Vec<(Function<'a>, Holes)>>,
    /// The parts that are solved according to each `labs/stamped.toml` that was read.
    marks: HashMap<Blob, Vec<&'a str>>,
    /// Those of the open level.
    open_marks: HashSet<Blob>,
}

impl<'a> CommitReader<'a> {
    pub fn new(course: &'a Course) -> Result<CommitReader<'a>> {
        let mut holes = BTreeMap::<_, Vec<_>>::new();
        for part in &course.parts {
            let open_holes = Tasks::open_holes(part)?;
            for (n, hole) in part.holes.iter().chain(&open_holes).enumerate() {
                let Some((owner, name)) = hole.path.rsplit_once("::") else { continue };
                let modules = owner.split("::").take_while(|name| name.starts_with(char::is_lowercase));
                let module = Vec::from_iter(modules).join("/").replacen('/', "/src/", 1);
                let (has_stub, is_open_only) = (hole.stub.is_some(), n >= part.holes.len());
                let function = Function { part: &part.id, name: name.to_owned(), has_stub, is_open_only };
                for file in [format!("{module}.rs"), format!("{module}/mod.rs")] {
                    holes.entry(file).or_default().push(function.clone());
                }
            }
        }
        let (files, marks, open_marks) = Default::default();
        Ok(CommitReader { course, holes, files, marks, open_marks })
    }

    /// Returns the commits that the `collections` have seen in `mirror`, parents first.
    pub fn read(&mut self, mirror: &Mirror, collections: &[Sighting]) -> Result<Vec<Commit>> {
        let tips = BTreeSet::from_iter(collections.iter().flat_map(Sighting::tips));
        if tips.is_empty() {
            return Ok(Vec::new());
        }
        let list = ["rev-list", "--timestamp", "--parents", "--date-order", "--reverse", "--stdin"];
        let list = git::text(mirror.command().args(list), &lines(tips))?;
        let mut commits = Vec::from_iter(list.lines().filter_map(parse_commit));
        ensure!(commits.len() <= COMMITS_MAX, "it has more than {COMMITS_MAX} commits");
        let changes = changed_files(mirror, &commits)?;
        self.read_files(mirror, changes.iter().flatten().map(|(blob, _)| blob))?;
        let is_open_level = changes.iter().flatten().any(|(blob, _)| self.open_marks.contains(blob));
        let (mut codes, mut solved) =
            (HashMap::<String, u128>::new(), HashMap::<String, BTreeSet<String>>::new());
        for (commit, changes) in commits.iter_mut().zip(changes) {
            let mut code = commit.parents.first().and_then(|parent| codes.get(parent)).copied().unwrap_or(0);
            let mut edits = BTreeMap::<&str, Holes>::new();
            // A solution stays in the code, even if `make update` later replaces the file that shows its
            // origin.
            commit.solved_parts =
                commit.parents.iter().filter_map(|id| solved.get(id)).flatten().cloned().collect();
            for (blob, sign) in changes {
                commit
                    .solved_parts
                    .extend(self.marks.get(&blob).into_iter().flatten().map(|part| (*part).to_owned()));
                code ^= hash(&format!("{} {}", blob.0, blob.1));
                let holes = self.files.get(&blob).into_iter().flatten();
                for (function, holes) in holes.filter(|(function, _)| is_open_level || !function.is_open_only)
                {
                    let sum = edits.entry(function.part).or_default();
                    *sum = Holes {
                        hash: sum.hash ^ holes.hash,
                        unwritten: sum.unwritten + sign * holes.unwritten,
                        count: sum.count + sign * holes.count,
                    };
                }
            }
            codes.insert(commit.id.clone(), code);
            solved.insert(commit.id.clone(), commit.solved_parts.clone());
            commit.code = if code == 0 { String::new() } else { format!("{code:x}") };
            edits.retain(|_, difference| *difference != Holes::default());
            if is_open_level {
                let added = edits.iter().filter(|(_, holes)| holes.count > 0);
                commit.added_holes = added.map(|(part, holes)| ((*part).to_owned(), holes.count)).collect();
            }
            commit.edits =
                edits.into_iter().map(|(part, holes)| (part.to_owned(), holes.unwritten)).collect();
        }
        Ok(commits)
    }

    /// Returns the holes of `file`. The course's tree may be in any folder of the repository, but a released
    /// solution in [`DOCS`] is not the student's work.
    fn holes_in(&self, file: &str) -> Option<&Vec<Function<'a>>> {
        let mut suffixes = std::iter::successors(Some(file), |path| Some(path.split_once('/')?.1));
        suffixes
            .find_map(|suffix| self.holes.get(suffix))
            .filter(|_| !file.split('/').any(|folder| folder == DOCS))
    }

    fn read_files<'b>(&mut self, mirror: &Mirror, blobs: impl Iterator<Item = &'b Blob>) -> Result<()> {
        let is_mark = |(file, _): &Blob| Path::new(file).ends_with(MARK);
        let new = blobs.filter(|blob| !self.files.contains_key(*blob));
        let new = new.filter(|blob| is_mark(blob) || self.holes_in(&blob.0).is_some());
        let new = BTreeSet::from_iter(new);
        let ids = lines(new.iter().map(|(_, id)| id));
        let output = git::bytes(mirror.command().args(["cat-file", "--batch=%(objectsize)"]), &ids)?;
        let mut rest = &output[..];
        for blob in new {
            let mut size = String::new();
            rest.read_line(&mut size)?;
            // A line break follows the contents.
            let bytes = size.trim_end().parse().ok().and_then(|size: usize| rest.split_off(..size + 1));
            let text = String::from_utf8_lossy(bytes.with_context(|| format!("git cannot read {}", blob.0))?);
            let holes = find_holes(&text, self.holes_in(&blob.0).map_or(&[], Vec::as_slice));
            self.files.insert(blob.clone(), holes);
            if is_mark(blob) {
                self.marks.insert(blob.clone(), solved_parts(text.as_bytes(), self.course));
                let is_open_level = Mark::parse(text.as_bytes()).is_some_and(|mark| mark.is_open_level());
                self.open_marks.extend(is_open_level.then(|| blob.clone()));
            }
        }
        Ok(())
    }
}

fn parse_commit(line: &str) -> Option<Commit> {
    let mut words = line.split(' ').map(str::to_owned);
    let (date, id) = (words.next()?.parse().unwrap_or(i64::MAX), words.next()?);
    Some(Commit { id, date, parents: words.collect(), ..Commit::default() })
}

/// Returns the files that each of `commits` adds to its first parent, with the sign 1, and those that it removes, with
/// the sign -1. A changed file is removed and added.
fn changed_files(mirror: &Mirror, commits: &[Commit]) -> Result<Vec<Vec<(Blob, i32)>>> {
    let pair = |commit: &Commit| {
        commit.parents.first().map_or(commit.id.clone(), |parent| format!("{} {parent}", commit.id))
    };
    let diff = ["diff-tree", "--stdin", "-r", "-z", "--root", "--always", "--no-renames", "--"];
    let output = git::text(
        mirror.command().args(diff).args(SOURCES).args(ARCHIVES),
        &lines(commits.iter().map(pair)),
    )?;
    let (mut fields, mut changes) = (output.split_terminator('\0'), Vec::<Vec<_>>::new());
    while let Some(field) = fields.next() {
        let words = Vec::from_iter(field.trim_start_matches(':').split(' '));
        let ([old_mode, new_mode, old, new, _], Some(commit_changes)) = (&words[..], changes.last_mut())
        else {
            changes.push(Vec::new());
            continue;
        };
        let file = fields.next().unwrap_or_default();
        for (mode, id, sign) in [(old_mode, old, -1), (new_mode, new, 1)] {
            // The other modes are those of absent files, links and submodules.
            commit_changes
                .extend(mode.starts_with("100").then(|| ((file.to_owned(), (*id).to_owned()), sign)));
        }
    }
    ensure!(changes.len() == commits.len(), "git cannot compare its commits");
    Ok(changes)
}

/// Returns each function in `text` that is one of `holes`, with its state. Comments and spaces do not count.
fn find_holes<'a>(text: &str, holes: &[Function<'a>]) -> Vec<(Function<'a>, Holes)> {
    let (mut lines, mut found) =
        (text.lines().map(|line| line.split("//").next().unwrap_or_default()), Vec::new());
    while let Some(first) = lines.next() {
        let name = first.split_once("fn ").and_then(|(_, rest)| rest.split(['(', '<']).next());
        let Some(function) = holes.iter().find(|function| name == Some(&function.name)) else { continue };
        let (mut code, mut open_braces, mut close_braces) = (String::new(), 0, 0);
        for line in [first].into_iter().chain(&mut lines) {
            code.extend(line.split_ascii_whitespace());
            (open_braces, close_braces) =
                (open_braces + line.matches('{').count(), close_braces + line.matches('}').count());
            if close_braces >= open_braces && (open_braces > 0 || code.ends_with(';')) {
                break;
            }
        }
        let unwritten = code.contains(&format!("todo!(\"{}:", function.part)).into();
        found.push((
            function.clone(),
            Holes { hash: hash(&code), unwritten, count: (!function.has_stub).into() },
        ));
    }
    found
}

fn hash(text: &str) -> u128 {
    let mut bytes = [0; 16];
    blake3::Hasher::new().update(text.as_bytes()).finalize_xof().fill(&mut bytes);
    u128::from_le_bytes(bytes)
}

pub fn lines(items: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    items.into_iter().map(|item| format!("{item}\n")).collect()
}

#[cfg(test)]
mod tests {
    use course::edit;
    use stamper::Stamper;

    use super::*;

    fn course() -> Course {
        Course::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap()
    }

    #[test]
    fn unobfuscated_parts_before_the_last_open_part_count_as_handed_out_solved() {
        let course = course();
        for (mark, expected) in [
            ("open = ['2ab', '2ac']", &["1", "2aa"][..]),
            ("open = ['1', '2ab']", &["2aa"]),
            ("open = ['1', '2aa']", &[]),
            ("open = ['2ab']\nsealed = true", &[]),
            ("<<<<<<<", &[]),
        ] {
            assert_eq!(solved_parts(mark.as_bytes(), &course), expected, "{mark}");
        }
        assert_eq!(solved_parts(b"", &course), [""; 0]);
        assert_eq!(solved_parts(b"open = []", &course).len(), course.parts.len());
    }

    #[test]
    fn a_released_solution_has_none_of_the_students_holes() {
        let course = course();
        let has_holes = |file| CommitReader::new(&course).unwrap().holes_in(file).is_some();
        assert_eq!(
            ["lab/raft/src/election.rs", "docs/2aa/raft/src/election.rs"].map(has_holes),
            [true, false]
        );
    }

    #[test]
    fn filling_a_hole_counts_as_an_edit_of_only_its_part() {
        let stamper = Stamper::new(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap();
        let reader = CommitReader::new(stamper.course()).unwrap();
        for (part, hole) in
            stamper.course().parts.iter().flat_map(|part| part.holes.iter().map(move |hole| (part, hole)))
        {
            let (file, opening) = stamper.open_hole(part, hole).unwrap();
            let (solved, holes) =
                (stamper.read(&file).unwrap(), reader.holes_in(file.to_str().unwrap()).expect(&hole.path));
            let unsolved = find_holes(&edit::apply_formatted(&solved, &[opening]).unwrap(), holes);
            let pairs =
                unsolved.into_iter().zip(find_holes(&solved, holes)).filter(|(old, new)| old.1 != new.1);
            let edits = Vec::from_iter(pairs.map(|((function, old), _)| (function.part, old.unwritten == 1)));
            assert_eq!(edits, [(&*part.id, hole.stub.is_none())], "{}", hole.path);
        }
    }
}
