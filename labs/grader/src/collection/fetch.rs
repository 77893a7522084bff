//! `make collect`: fetches the repositories of a roster, and records what it saw.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, bail, ensure};
use labs::report::text::{count, say};

use super::mirror::Mirror;
use super::record::{self, Record};
use crate::download::Submitter;
use crate::formats::result::cut;
use crate::gradebook::plain;
use crate::roster::{Roster, Student};
use crate::table::words;

/// The number of repositories that are fetched at a time.
const JOBS: usize = 8;
/// The maximum length of git's error message in a record, in characters.
const ERROR_CHARS_MAX: usize = 300;

/// Fetches the repository of each student in the CSV file `roster` into `folder`. A student's address is in the
/// roster's column `repository`, or else follows from `pattern`, in which `{login}`, `{github}`, `{id}` and `{team}`
/// stand for the student's cells. Returns status 0 if all repositories were fetched, and 3 otherwise.
///
/// # Errors
/// The roster or the pattern is invalid, or `folder` cannot be written or holds other files.
pub fn collect(roster: &Path, pattern: Option<&str>, folder: &Path) -> Result<u8> {
    let (Roster { students }, mut addresses) = Roster::read_with_addresses(roster)?;
    for (student, address) in students.iter().zip(&mut addresses).filter(|(_, address)| address.is_empty()) {
        *address = pattern.map_or(Ok(String::new()), |pattern| fill_in(pattern, student))?;
    }
    ensure!(
        addresses.iter().any(|address| !address.is_empty()),
        "no student has an address: add a column `repository` to {}, or give a pattern whose fields the roster has, \
         as in REPOSITORY='git@github.com:my-course/tinykv-{{login}}.git'",
        roster.display()
    );
    record::create_folder(folder)?;
    let mut records = record::read_all(folder)?;
    update_records(&mut records, &students, &addresses);
    for (name, record) in records.iter().filter(|(_, record)| record.is_retired) {
        record.save(folder, name)?;
    }
    records.retain(|_, record| !record.is_retired);
    let (all, done) = (records.len(), AtomicU64::new(0));
    let progress = progress::Progress::new("collecting", all as u64);
    let failed = labs::parallel::map(records.into_iter(), JOBS, |(name, mut record)| {
        let outcome = fetch(&Mirror::of(folder, &name), &mut record);
        record.save(folder, &name)?;
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        progress.update(done, "");
        progress.suspend(|| say(format!("{done}/{all}  {name}: {outcome}")));
        Ok(record.error.is_some())
    })?;
    drop(progress);
    let failed = failed.into_iter().filter(|has_failed| *has_failed).count();
    let fetched = count(all - failed, "repository", "repositories");
    say(format!("collected {fetched} into {}; {failed} could not be fetched", folder.display()));
    Ok(if failed == 0 { 0 } else { 3 })
}

/// Returns the address that `pattern` gives for `student`, which is empty if the student lacks one of its fields.
fn fill_in(pattern: &str, student: &Student) -> Result<String> {
    let advice = "write {login}, {github}, {id} or {team} in place of the student's part";
    let mut pieces = pattern.split('{');
    let mut address = pieces.next().unwrap_or_default().to_owned();
    ensure!(address != pattern, "the pattern {pattern} is the same for all students: {advice}");
    for piece in pieces {
        let (field, rest) =
            piece.split_once('}').with_context(|| format!("{pattern} lacks a `}}`: {advice}"))?;
        let value = match field {
            "login" => &student.login,
            "github" => &student.github,
            "id" => &student.id,
            "team" => &student.team,
            _ => bail!("the pattern {pattern} has the unknown field {{{field}}}: {advice}"),
        };
        if value.is_empty() {
            return Ok(String::new());
        }
        address.extend([value, rest]);
    }
    Ok(address)
}

/// Gives each address of the roster a record with its students, and retires the other records.
fn update_records(records: &mut BTreeMap<String, Record>, students: &[Student], addresses: &[String]) {
    let are_team = |one: usize, other: usize| {
        let team = &students[one].team;
        one == other
            || students[one].partners.contains(&other)
            || !team.is_empty() && *team == students[other].team
    };
    let mut by_address = BTreeMap::<&str, Vec<usize>>::new();
    addresses.iter().enumerate().for_each(|(n, address)| by_address.entry(address).or_default().push(n));
    // A student without an address gets a record with an error, unless a teammate has one.
    let is_alone = |n: &usize| !(0..students.len()).any(|m| are_team(*n, m) && !addresses[m].is_empty());
    let alone = by_address.remove("").into_iter().flatten().filter(is_alone).map(|n| ("", vec![n]));
    let groups = Vec::from_iter(by_address.into_iter().chain(alone));
    records.values_mut().for_each(|record| record.is_retired = true);
    for (address, members) in groups {
        let is_known = |record: &Record| record.address == address && !record.collections.is_empty();
        let known = records.iter().find(|(_, record)| is_known(record)).map(|(name, _)| name.clone());
        let name = known.unwrap_or_else(|| unused_name(records, &students[members[0]], members.len() > 1));
        let record = records.entry(name).or_default();
        (record.address, record.is_retired) = (address.to_owned(), false);
        record.has_unrelated_students = !members.iter().all(|n| are_team(members[0], *n));
        record.students = members.iter().map(|n| submitter(&students[*n])).collect();
    }
}

/// Returns a name for a new repository of `student`, which is safe as a file name. A record that has collected
/// nothing may be replaced.
fn unused_name(records: &BTreeMap<String, Record>, student: &Student, is_shared: bool) -> String {
    let texts =
        [if is_shared { &*student.team } else { "" }, &student.login, &student.github, student.title()];
    let mut name =
        texts.map(|text| words(text).join("-")).into_iter().find(|name| !name.is_empty()).unwrap_or_default();
    name.truncate(60);
    let is_free = |name: &String| {
        !name.is_empty()
            && name != "collection"
            && records.get(name).is_none_or(|record| record.is_retired && record.collections.is_empty())
    };
    let numbered = (2..).map(|n| format!("{name}_{n}"));
    [name.clone()].into_iter().chain(numbered).find(is_free).unwrap_or_default()
}

fn submitter(student: &Student) -> Submitter {
    let Student { name, id, login, email, github, .. } = student.clone();
    Submitter { name, id, login: if login.is_empty() { github } else { login }, email, label: String::new() }
}

/// Fetches the repository of `record` into `mirror`, adds the outcome to the record, and describes it.
fn fetch(mirror: &Mirror, record: &mut Record) -> String {
    let fetched = match record.address.as_str() {
        "" => Err(anyhow::anyhow!("the roster gives no address")),
        address => mirror.fetch(address, &record.collections),
    };
    let fetched = match fetched {
        Ok(fetched) => fetched,
        Err(error) => {
            let error = record.error.insert(cut(&plain(&format!("{error:#}")), ERROR_CHARS_MAX));
            return format!("cannot be fetched: {error}");
        }
    };
    let new = count(fetched.sighting.new_commits.len(), "new commit", "new commits");
    let rewritten = if fetched.sighting.is_rewritten { ", in a rewritten history" } else { "" };
    (record.error, record.other_branches) = (None, fetched.other_branches);
    record.collections.push(fetched.sighting);
    format!("{new}{rewritten}")
}
