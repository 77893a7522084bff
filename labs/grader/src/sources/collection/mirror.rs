//! The local copy of a student's repository.
//!
//! The copy is a bare repository that the grader has created, so it has none of the student's configuration or
//! hooks. Nothing is ever checked out, and an address is only ever one argument of git.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use super::git::{self, Failure};
use super::remote::Remote;
use crate::files;
use crate::sources::download::timeline::Sighting;

/// The reference that receives the default branch of the student's repository.
const DEFAULT_BRANCH: &str = "refs/default";
/// The prefix under which all references of the server are copied, so that none of them can replace one of
/// ours.
const SERVER_REFS_PREFIX: &str = "refs/offered/";

/// The branch to which the grader pushes feedback. A collection leaves it out.
pub const FEEDBACK_BRANCH: &str = "tinykv-feedback";

/// The setting that marks a mirror of which only the code is stored. It also makes the server send all objects, and no
/// differences from those that are left out.
pub const TRIMMED: [&str; 2] = ["fetch.negotiationAlgorithm", "noop"];

/// The path of a mirror.
pub struct Mirror(PathBuf);

impl Mirror {
    /// Returns the mirror of the repository `name` in the collection `folder`.
    pub fn of(folder: &Path, name: &str) -> Mirror {
        Mirror(folder.join(format!("{name}.git")))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn exists(&self) -> Result<bool> {
        files::exists(&self.0.join("HEAD"))
    }

    /// Returns whether this mirror lacks files that are not code.
    pub fn is_trimmed(&self) -> Result<bool> {
        Ok(self.git(&["config", "--local", "--default=", TRIMMED[0]])? == TRIMMED[1])
    }

    /// Fetches the repository at `address`. `previous` is the last head of its default branch, and `report` receives
    /// messages for the instructor. Also returns the references that the server offers but cannot deliver.
    pub fn fetch(
        &self,
        remote: &Remote,
        address: &str,
        previous: Option<&str>,
        report: &dyn Fn(&str),
    ) -> Result<(Sighting, Vec<String>)> {
        let time = remote.now();
        let (has_default, undelivered) = self.fetch_references(remote, address, report)?;
        let mut branches = self.branches()?;
        branches.remove(FEEDBACK_BRANCH);
        let head = if has_default {
            Some(self.git(&["rev-parse", &format!("{DEFAULT_BRANCH}^{{commit}}")])?)
        } else {
            branches.get("main").or(branches.get("master")).or(branches.values().next()).cloned()
        };
        let is_rewritten = match (previous, head.as_deref()) {
            (Some(old), Some(new)) => {
                old != new && self.git(&["rev-list", "--count", old, "--not", new])? != "0"
            }
            (old, _) => old.is_some(),
        };
        let mut sighting = Sighting { head, is_rewritten, branches, ..Sighting::at(time) };
        for (name, commit) in self.offered_commits()? {
            if let Some(tag) = name.strip_prefix("tags/") {
                sighting.tags.insert(tag.to_owned(), commit);
            } else if !name.starts_with("heads/") {
                sighting.other_references.insert(format!("refs/{name}"), commit);
            }
        }
        self.keep(&sighting)?;
        Ok((sighting, undelivered))
    }

    /// Fetches all references from `address`. Returns whether there is a default branch, and the undelivered references.
    fn fetch_references(
        &self,
        remote: &Remote,
        address: &str,
        report: &dyn Fn(&str),
    ) -> Result<(bool, Vec<String>)> {
        if !self.exists()? {
            self.create("sha1")?;
        }
        let fetch = |refspecs: &[String], may_retry: bool| {
            let options =
                ["fetch", "--quiet", "--no-tags", "--prune", "--no-recurse-submodules", "--", address];
            let arguments = Vec::from_iter(options.into_iter().chain(refspecs.iter().map(String::as_str)));
            remote.git(&self.0, address, &arguments, may_retry, report).map(drop)
        };
        let default = vec![format!("+HEAD:{DEFAULT_BRANCH}")];
        let all = [refspecs("refs/*"), vec!["+refs/heads/*:refs/heads/*".to_owned()]].concat();
        // Over ssh, git also reports the failures below as a hang-up, so they cannot be told from throttling.
        match fetch(&[&all[..], &default].concat(), false) {
            Err(error) if error.is::<Failure>() => {}
            fetched => return fetched.map(|()| (true, Vec::new())),
        }
        // The repository may use the other hash function, or name a default branch that was never pushed.
        let references = remote.git(&self.0, address, &["ls-remote", "--", address], true, report)?;
        // An empty repository does not show its hash function, and a fetch with the wrong one fails.
        if references.is_empty() && self.branches()?.is_empty() {
            return Ok((false, Vec::new()));
        }
        if let Some((id, _)) = references.split_once('\t')
            && self.git(&["rev-parse", "--show-object-format"])? != hash_function(id)
        {
            ensure!(
                self.git(&["cat-file", "--batch-all-objects", "--batch-check"])?.is_empty(),
                "it now uses {}, unlike its collected commits: collect it into a new folder",
                hash_function(id)
            );
            // A repository without objects differs only in these settings, so nothing has to be deleted.
            self.git(&["config", "core.repositoryFormatVersion", "1"])?;
            self.git(&["config", "extensions.objectFormat", hash_function(id)])?;
        }
        let names = Vec::from_iter(references.lines().filter_map(|line| Some(line.split_once('\t')?.1)));
        let has_default = names.contains(&"HEAD");
        if has_default {
            fetch(&default, true)?;
        }
        if fetch(&all, false).is_ok() {
            return Ok((has_default, Vec::new()));
        }
        // Only a pattern prunes the references that the server has deleted. `keep` has saved their commits.
        self.delete_references(|name| {
            name.starts_with("refs/heads/") || name.starts_with(SERVER_REFS_PREFIX)
        })?;
        let names = Vec::from_iter(
            names.into_iter().filter(|name| name.starts_with("refs/") && !name.ends_with("^{}")),
        );
        let fetch_some = |names: &[&str]| {
            fetch(&Vec::from_iter(names.iter().flat_map(|name| refspecs(name))), names.len() == 1).is_ok()
        };
        Ok((has_default, undelivered(&names, &fetch_some)))
    }

    /// Fetches those of the commits `ids` that no collection has seen, and keeps them. Returns the ones that the server at
    /// `address` still has, although no reference leads to them.
    pub fn recover(&self, remote: &Remote, address: &str, ids: &[String]) -> Result<BTreeSet<String>> {
        let collected = self.git(&["rev-list", "--glob=refs/collected"])?;
        let unseen = BTreeSet::from_iter(ids.iter().map(String::as_str).filter(|id| !collected.contains(id)));
        let fetch = |ids: &[&str]| {
            let refspecs = Vec::from_iter(ids.iter().map(|id| format!("{id}:refs/collected/{id}")));
            let options = ["fetch", "--quiet", "--no-tags", "--no-recurse-submodules", "--", address];
            let arguments = Vec::from_iter(options.into_iter().chain(refspecs.iter().map(String::as_str)));
            remote.git(&self.0, address, &arguments, false, &|_| ()).is_ok()
        };
        let lost = undelivered(&Vec::from_iter(unseen.iter().copied()), &fetch);
        Ok(unseen.into_iter().map(str::to_owned).filter(|id| !lost.contains(id)).collect())
    }

    /// Deletes the references whose full names are selected.
    pub fn delete_references(&self, is_selected: impl Fn(&str) -> bool) -> Result<()> {
        let names = self.git(&["for-each-ref", "--format=%(refname)"])?;
        let deletions = names.lines().filter(|name| is_selected(name)).map(|name| format!("delete {name}\n"));
        git::text(self.command().args(["update-ref", "--stdin"]), &String::from_iter(deletions)).map(drop)
    }

    /// Returns the last commit of each branch at the last fetch.
    pub fn branches(&self) -> Result<BTreeMap<String, String>> {
        let lines = self.git(&["for-each-ref", "--format=%(refname:strip=2) %(objectname)", "refs/heads"])?;
        Ok(lines
            .lines()
            .filter_map(|line| line.split_once(' '))
            .map(|(name, id)| (name.into(), id.into()))
            .collect())
    }

    /// Returns the name below `refs/` and the commit of each reference that the server offered at the last
    /// fetch. A tag of a file or folder has no commit, and is left out.
    fn offered_commits(&self) -> Result<Vec<(String, String)>> {
        let objects = self.git(&[
            "for-each-ref",
            "--format=%(objectname)^{commit} %(refname:strip=2)",
            SERVER_REFS_PREFIX,
        ])?;
        let batch_check = ["cat-file", "--batch-check=%(objectname) %(objecttype) %(rest)"];
        let lines = git::text(self.command().args(batch_check), &objects)?;
        let commits = lines.lines().filter_map(|line| line.split_once(" commit "));
        Ok(commits.map(|(commit, name)| (name.to_owned(), commit.to_owned())).collect())
    }

    /// Returns the number of commits that `sighting` has, and the `earlier` ones lack.
    pub fn count_new(&self, sighting: &Sighting, earlier: &[Sighting]) -> Result<usize> {
        let old = earlier.iter().flat_map(Sighting::tips).map(|id| format!("^{id}\n"));
        let range = String::from_iter(sighting.tips().map(|id| format!("{id}\n")).chain(old));
        Ok(git::text(self.command().args(["rev-list", "--ignore-missing", "--stdin"]), &range)?
            .lines()
            .count())
    }

    /// Keeps the commits of `sighting`, even if the student later deletes or rewrites their references.
    pub fn keep(&self, sighting: &Sighting) -> Result<()> {
        let updates =
            BTreeSet::from_iter(sighting.tips().map(|id| format!("update refs/collected/{id} {id}\n")));
        git::text(self.command().args(["update-ref", "--stdin"]), &String::from_iter(updates)).map(drop)
    }

    /// Writes the files of `commit` to the tar archive `file`, exactly as they were committed.
    pub fn export(&self, commit: &str, file: &Path) -> Result<()> {
        // Only the mirror's objects are used. The attributes here overrule those in the commit, which could
        // otherwise omit files, or pass them through a filter that the instructor has configured.
        let empty = tempfile::tempdir()?;
        Mirror(empty.path().to_owned()).create_for(commit)?;
        std::fs::create_dir_all(empty.path().join("info"))?;
        let attributes = "* -export-ignore -export-subst -filter -ident -text -working-tree-encoding\n";
        std::fs::write(empty.path().join("info/attributes"), attributes)?;
        let objects = std::path::absolute(self.0.join("objects"))?;
        std::fs::write(empty.path().join("objects/info/alternates"), objects.as_os_str().as_encoded_bytes())?;
        let view = Mirror(empty.path().to_owned());
        let tree = if self.is_trimmed()? { view.stored_tree(commit)? } else { commit.to_owned() };
        let archive =
            ["archive", "--format=tar", "--end-of-options", &tree, ":(exclude)target", ":(exclude)book"];
        git::run(view.command().args(archive), "", &File::create(file)?)
    }

    /// Writes the tree of `commit` without the files that were left out, and returns its id. A missing source file
    /// stays in it, because that is damage.
    fn stored_tree(&self, commit: &str) -> Result<String> {
        let entries = self.git(&["ls-tree", "-rz", commit])?;
        let entries = Vec::from_iter(entries.split_terminator('\0'));
        let ids =
            entries.iter().map(|entry| format!("{}\n", entry.split([' ', '\t']).nth(2).unwrap_or_default()));
        let states = git::text(self.command().args(["cat-file", "--batch-check"]), &String::from_iter(ids))?;
        let kept = entries.iter().zip(states.lines());
        let kept = kept.filter(|(entry, state)| entry.ends_with(".rs") || !state.ends_with(" missing"));
        let kept = String::from_iter(kept.flat_map(|(entry, _)| [entry, "\0"]));
        git::text(self.command().args(["update-index", "-z", "--index-info"]), &kept)?;
        self.git(&["write-tree", "--missing-ok"])
    }

    /// Returns a git command for this mirror.
    pub fn command(&self) -> Command {
        git::command(&self.0)
    }

    /// Creates this mirror with the hash function that has given the object `id`.
    pub fn create_for(&self, id: &str) -> Result<()> {
        self.create(hash_function(id))
    }

    fn create(&self, hash_function: &str) -> Result<()> {
        let init = ["init", "--quiet", "--bare", "--template="];
        // The other format of references depends on the hash function.
        let formats = [("GIT_DEFAULT_HASH", hash_function), ("GIT_DEFAULT_REF_FORMAT", "files")];
        git::text(self.command().envs(formats).args(init), "").map(drop)
    }

    /// Runs git in this mirror, and returns its output.
    pub fn git(&self, arguments: &[&str]) -> Result<String> {
        git::text(self.command().args(arguments), "")
    }
}

/// Returns the refspecs that copy the server's reference or pattern `name` into the mirror.
fn refspecs(name: &str) -> Vec<String> {
    let copy = format!("+{name}:{SERVER_REFS_PREFIX}{}", name.strip_prefix("refs/").unwrap_or(name));
    [copy].into_iter().chain(name.starts_with("refs/heads/").then(|| format!("+{name}:{name}"))).collect()
}

/// Fetches the references `names` in ever smaller groups, and returns those for which `fetch` fails even alone.
fn undelivered(names: &[&str], fetch: &dyn Fn(&[&str]) -> bool) -> Vec<String> {
    match names {
        _ if names.is_empty() || fetch(names) => Vec::new(),
        [name] => vec![(*name).to_owned()],
        _ => names.chunks(names.len().div_ceil(2)).flat_map(|half| undelivered(half, fetch)).collect(),
    }
}

/// Returns git's name for the hash function that has given the object `id`.
fn hash_function(id: &str) -> &'static str {
    if id.len() == 64 { "sha256" } else { "sha1" }
}
