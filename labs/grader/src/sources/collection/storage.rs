//! Makes a collection fit for the staff's repository: stores each object once, and limits what one student can add.
//!
//! An object counts against the limits of all repositories that have it, in equal shares, so their order does not matter.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::commits::{ARCHIVES, SOURCES, lines};
use super::git;
use super::mirror::{Mirror, TRIMMED};
use super::record::{self, Record};
use crate::files;
use crate::sources::download::timeline::Sighting;

/// The large files that each release of the course replaces.
const RELEASED: [&str; 2] = ["*labs/handout.zip", "book/*"];
/// The number of bytes of those files that do not count against a repository's limit.
const RELEASED_BYTES_MAX: u64 = 100 << 20;
/// The maximum size of an archive that counts as code.
const ARCHIVE_BYTES_MAX: u64 = 4 << 20;
/// The maximum number of references in a repository. Each collection records all of them.
const REFERENCES_MAX: usize = 2000;

/// The files of a repository that are stored.
#[derive(Clone, Copy, PartialEq)]
enum Files {
    All,
    SourcesAndSmallArchives,
    Sources,
}

/// The first selection that keeps a repository within its limit for the term is stored. The limits are in MiB.
const LIMITS: [(Files, u64); 3] =
    [(Files::All, 25), (Files::SourcesAndSmallArchives, 35), (Files::Sources, 50)];

/// The objects that all mirrors with one hash function share.
struct Shared {
    folder: PathBuf,
    ids: BTreeSet<String>,
    /// The objects that are still only in `mirrors`.
    new_ids: Vec<String>,
    mirrors: Vec<Mirror>,
}

/// An object that a reference of a mirror leads to.
struct Object {
    id: String,
    is_blob: bool,
    bytes: u64,
    /// Its compressed size.
    stored_bytes: u64,
}

/// Moves the objects of the mirrors in `folder` into shared packs. The new collections of a repository that exceeds all
/// limits become failures.
///
/// # Errors
/// The folder cannot be read or written.
pub fn compact(folder: &Path) -> Result<()> {
    let mut stores = BTreeMap::<String, Shared>::new();
    let mut records = record::read_all(folder)?;
    // A failed or interrupted collection leaves mirrors without a record.
    let entries = fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
    let names =
        entries.iter().filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".git")?.to_owned()));
    let (mut mirrors, mut holders) = (Vec::new(), HashMap::<String, u64>::new());
    for name in BTreeSet::from_iter(names) {
        let mirror = Mirror::of(folder, &name);
        if !mirror.exists()? {
            continue;
        }
        // Git stores no empty folder, and a mirror needs these.
        for kept in ["refs", "objects"].map(|name| mirror.path().join(name)) {
            fs::create_dir_all(&kept).and_then(|()| fs::write(kept.join(".keep"), ""))?;
        }
        // An empty repository may still change its hash function. Grading reports a damaged one.
        if let Some(objects) = objects(&mirror).ok().filter(|objects| !objects.is_empty()) {
            objects.iter().for_each(|object| *holders.entry(object.id.clone()).or_default() += 1);
            mirrors.push((name, mirror, objects));
        }
    }
    for (name, mirror, objects) in mirrors {
        let mut record = records.remove(&name).unwrap_or_default();
        let hash_function = mirror.git(&["rev-parse", "--show-object-format"])?;
        if !stores.contains_key(&hash_function) {
            stores.insert(hash_function.clone(), Shared::open(folder, &hash_function, &mirror)?);
        }
        let shared = stores.get_mut(&hash_function).expect("it was just inserted");
        if let Some(reason) = shared.add(&mirror, &record, &objects, &holders)? {
            shared.reject(&mirror, &mut record, reason)?;
            record.save(folder, &name)?;
        }
        shared.mirrors.push(mirror);
    }
    stores.into_values().try_for_each(Shared::write)
}

impl Shared {
    fn open(collection: &Path, hash_function: &str, mirror: &Mirror) -> Result<Shared> {
        let name =
            if hash_function == "sha1" { ".objects".into() } else { format!(".objects-{hash_function}") };
        let folder = std::path::absolute(collection.join(name))?;
        fs::create_dir_all(folder.join("pack"))?;
        let list = ["cat-file", "--batch-all-objects", "--batch-check=%(objectname)"];
        let ids = git::text(mirror.command().env("GIT_OBJECT_DIRECTORY", &folder).args(list), "")?;
        let ids = ids.lines().map(str::to_owned).collect();
        Ok(Shared { folder, ids, new_ids: Vec::new(), mirrors: Vec::new() })
    }

    /// Selects the new ones among the `objects` of `mirror` that fit its limits. Returns the reason if no selection does.
    /// `holders` has the number of repositories that have each object.
    fn add(
        &mut self,
        mirror: &Mirror,
        record: &Record,
        objects: &[Object],
        holders: &HashMap<String, u64>,
    ) -> Result<Option<String>> {
        if record.collections.last().is_some_and(has_too_many_references) {
            return Ok(Some(format!("it has more than {REFERENCES_MAX} branches and tags")));
        }
        if objects.iter().all(|object| self.ids.contains(&object.id)) {
            return Ok(None);
        }
        let released = blobs(mirror, &RELEASED)?;
        // One file must fit into a pack, however many students have it.
        let is_huge = |object: &Object| object.stored_bytes > LIMITS[0].1 << 20;
        let share =
            |object: &&Object| object.stored_bytes / if is_huge(object) { 1 } else { holders[&object.id] };
        for (files, mebibytes_max) in LIMITS.into_iter().skip(mirror.is_trimmed()?.into()) {
            let sources = if files == Files::All { BTreeSet::new() } else { blobs(mirror, &SOURCES)? };
            let archives = if files == Files::SourcesAndSmallArchives { &ARCHIVES[..] } else { &[] };
            let archives = blobs(mirror, archives)?;
            let selected = objects.iter().filter(|Object { id, is_blob, bytes, .. }| {
                let is_code = sources.contains(id) || archives.contains(id) && *bytes <= ARCHIVE_BYTES_MAX;
                files == Files::All || !is_blob || is_code || self.ids.contains(id)
            });
            let (ours, own): (Vec<_>, Vec<_>) =
                selected.partition(|object| released.contains(&object.id) && !is_huge(object));
            let [our_bytes, own_bytes] = [&ours, &own].map(|objects| objects.iter().map(share).sum::<u64>());
            if own_bytes + our_bytes.saturating_sub(RELEASED_BYTES_MAX) > mebibytes_max << 20 {
                continue;
            }
            if files != Files::All {
                mirror.git(&["config", TRIMMED[0], TRIMMED[1]])?;
                // A tag may name a file that is left out.
                mirror.delete_references(|name| name.starts_with("refs/offered/"))?;
            }
            let ids = ours.into_iter().chain(own).map(|object| object.id.clone());
            self.new_ids.extend(ids.filter(|id| self.ids.insert(id.clone())));
            return Ok(None);
        }
        Ok(Some(format!("its source files and commits take more than {} MiB", LIMITS[2].1)))
    }

    /// Turns the collections in `record` that cannot be stored into failures.
    fn reject(&self, mirror: &Mirror, record: &mut Record, reason: String) -> Result<()> {
        let is_unfit = |sighting: &mut Sighting| {
            has_too_many_references(sighting) || !sighting.tips().all(|id| self.ids.contains(id))
        };
        let rejected = Vec::from_iter(record.collections.extract_if(.., is_unfit));
        if let Some(Sighting { time, members, .. }) = rejected.into_iter().next_back() {
            record.failures.push(Sighting { members, ..Sighting::at(time) });
        }
        record.error = Some(format!("{reason}: ask the student to remove them from the history"));
        let tips = record.collections.iter().flat_map(Sighting::tips);
        let kept = BTreeSet::from_iter(tips.map(|id| format!("refs/collected/{id}")));
        mirror.delete_references(|name| !kept.contains(name))
    }

    /// Packs the selected objects, and then deletes all objects of the mirrors.
    fn write(self) -> Result<()> {
        if let Some(first) = self.mirrors.first().filter(|_| !self.new_ids.is_empty()) {
            let folders =
                self.mirrors.iter().map(|mirror| std::path::absolute(mirror.path().join("objects")));
            let folders = std::env::join_paths(folders.collect::<Result<Vec<_>, _>>()?)?;
            let mut git = first.command();
            git.env("GIT_OBJECT_DIRECTORY", &self.folder).env("GIT_ALTERNATE_OBJECT_DIRECTORIES", folders);
            // GitHub rejects files above 100 MiB.
            git.args(["pack-objects", "-q", "--max-pack-size=50m"]).arg(self.folder.join("pack/pack"));
            git::text(&mut git, &lines(&self.new_ids))?;
        }
        let link = format!("../../{}\n", self.folder.file_name().unwrap_or_default().display());
        for mirror in &self.mirrors {
            let objects = mirror.path().join("objects");
            fs::create_dir_all(objects.join("info"))?;
            files::put(&objects.join("info/alternates"), &link)?;
            for entry in fs::read_dir(&objects)? {
                let path = entry?.path();
                if path.is_dir() && !path.ends_with("info") {
                    fs::remove_dir_all(path)?;
                }
            }
            files::remove(&mirror.path().join("FETCH_HEAD"))?;
            mirror.git(&["pack-refs", "--all"])?;
        }
        Ok(())
    }
}

fn has_too_many_references(sighting: &Sighting) -> bool {
    sighting.tips().count() > REFERENCES_MAX
}

/// Returns the ids of all versions of the files that match one of `patterns`, in the collected commits.
fn blobs(mirror: &Mirror, patterns: &[&str]) -> Result<BTreeSet<String>> {
    if patterns.is_empty() {
        return Ok(BTreeSet::new());
    }
    let commits = mirror.git(&["rev-list", "--glob=refs/collected"])? + "\n";
    let diff = ["diff-tree", "--stdin", "-r", "-m", "--root", "--no-commit-id", "--no-renames", "--"];
    let changes = git::text(mirror.command().args(diff).args(patterns), &commits)?;
    Ok(changes.lines().filter_map(|line| line.split(' ').nth(3)).map(str::to_owned).collect())
}

/// Returns the objects that the references of `mirror` lead to, except the files that were left out.
fn objects(mirror: &Mirror) -> Result<Vec<Object>> {
    let ids = mirror.git(&["rev-list", "--all", "--objects", "--no-object-names", "--missing=allow-any"])?;
    let describe = [
        "cat-file",
        "--buffer",
        "--batch-check=%(objectname) %(objecttype) %(objectsize) %(objectsize:disk)",
    ];
    let parse = |line: &str| match Vec::from_iter(line.split(' '))[..] {
        [id, kind, bytes, stored] => Some(Object {
            id: id.into(),
            is_blob: kind == "blob",
            bytes: bytes.parse().ok()?,
            stored_bytes: stored.parse().ok()?,
        }),
        _ => None,
    };
    Ok(git::text(mirror.command().args(describe), &ids)?.lines().filter_map(parse).collect())
}
