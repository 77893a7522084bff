//! Pushes a file with feedback to a branch of a student's repository.

use anyhow::{Result, ensure};

use super::git;
use super::mirror::{FEEDBACK_BRANCH, Mirror};
use super::remote::Remote;

/// Adds a commit with `text` in `file` to the feedback branch at `address`, unless the branch has that text already. The
/// branch starts without a parent, and is never rewritten.
pub fn push(remote: &Remote, address: &str, file: &str, text: &str) -> Result<()> {
    let (folder, branch) = (tempfile::tempdir()?, format!("refs/heads/{FEEDBACK_BRANCH}"));
    let local = Mirror::of(folder.path(), "feedback");
    let contact = |arguments: &[&str]| remote.git(local.path(), address, arguments, true, &|_| ());
    let references = contact(&["ls-remote", "--symref", "--", address])?;
    let has_other_default =
        references.lines().any(|line| line.ends_with("\tHEAD") && !line.starts_with("ref: "))
            && !references.contains(&format!("ref: {branch}\tHEAD"));
    ensure!(
        has_other_default,
        "{FEEDBACK_BRANCH} would be the repository's default branch: choose another there"
    );
    local
        .create_for(references.lines().last().and_then(|line| line.split('\t').next()).unwrap_or_default())?;
    let mut commit = format!("commit {branch}\ncommitter grader <grader@example.invalid> now\n");
    commit += &data(&format!("Add {file} [skip ci]\n"));
    if references.lines().any(|line| line.ends_with(&format!("\t{branch}"))) {
        contact(&["fetch", "--quiet", "--no-tags", "--", address, &format!("{branch}:{branch}")])?;
        let old = git::bytes(local.command().args(["cat-file", "blob", &format!("{branch}:{file}")]), "");
        if old.is_ok_and(|old| old == text.as_bytes()) {
            return Ok(());
        }
        commit += &format!("from {branch}^0\n");
    }
    commit += &format!("M 644 inline {file}\n{}", data(text));
    git::text(local.command().args(["fast-import", "--quiet", "--date-format=now"]), &commit)?;
    contact(&["push", "--quiet", "--", address, &format!("{branch}:{branch}")]).map(drop)
}

fn data(text: &str) -> String {
    format!("data {}\n{text}\n", text.len())
}
