//! `make collect`: fetches the repositories of a roster, and records what it saw.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use labs::report::text::{count, say};

use super::activity;
use super::mirror::Mirror;
use super::record::{self, Record};
use super::remote::{Remote, identity};
use crate::results::report::cut;
use crate::sources::download::Submitter;
use crate::sources::download::timeline::{Member, Sighting};
use crate::sources::roster::{Roster, Student};
use crate::sources::table::{simplified, words};
use crate::text::plain;

/// The number of repositories that are fetched at a time.
pub const JOBS: usize = 8;
/// The maximum length of git's error message in a record, in characters.
const ERROR_CHARS_MAX: usize = 1000;
/// The interval at which a repository is named while it is being fetched.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// Fetches the repository of each student in the CSV file `roster` into `folder`. A student's address is in the
/// roster's column `repository`, or else follows from `pattern`, in which `{login}`, `{github}`, `{id}` and `{team}`
/// stand for the student's cells. Returns status 0 if all repositories were fetched, and 3 otherwise.
///
/// # Errors
/// The roster or the pattern is invalid, or `folder` cannot be written or holds other files.
pub fn collect(roster: &Path, pattern: Option<&str>, folder: &Path) -> Result<u8> {
    let addresses = Addresses::read(roster, pattern)?;
    let mut records = record::open_for_writing(folder)?;
    let members = addresses.update_records(&mut records);
    for (name, record) in records.iter().filter(|(_, record)| record.is_retired) {
        record.save(folder, name)?;
    }
    records.retain(|_, record| !record.is_retired);
    let fetcher = Fetcher { folder, remote: &Remote::default() };
    let records = fetcher.fetch_all(records, &members, &|name, record| record.save(folder, name))?;
    let failed = records.values().filter(|record| record.error.is_some()).count();
    let fetched = count(records.len() - failed, "repository", "repositories");
    say(format!("collected {fetched} into {}; {failed} could not be fetched", folder.display()));
    Ok(if failed == 0 { 0 } else { 3 })
}

/// The students of a roster, and the address of each, which may be empty.
pub struct Addresses {
    students: Vec<Student>,
    addresses: Vec<String>,
}

impl Addresses {
    /// Reads the addresses as [`collect`] does.
    ///
    /// # Errors
    /// The roster or the pattern is invalid.
    pub fn read(roster: &Path, pattern: Option<&str>) -> Result<Addresses> {
        let (Roster { students }, mut addresses) = Roster::read_with_addresses(roster)?;
        for (student, address) in
            students.iter().zip(&mut addresses).filter(|(_, address)| address.is_empty())
        {
            *address = pattern.map_or(Ok(String::new()), |pattern| fill_in(pattern, student))?;
        }
        ensure!(
            addresses.iter().any(|address| !address.is_empty()),
            "no student has an address: add a column `repository` to {}, or give a pattern whose fields the roster \
             has, as in REPOSITORY='git@github.com:my-course/tinykv-{{github}}.git'",
            roster.display()
        );
        Ok(Addresses { students, addresses })
    }

    /// Gives each address a record, and retires the other records. Returns the students of each current record.
    pub(super) fn update_records(
        &self,
        records: &mut BTreeMap<String, Record>,
    ) -> BTreeMap<String, Vec<Member>> {
        let members = assign_records(records, &self.students, &self.addresses);
        // The new address of a repository replaces the one that has stopped working.
        for record in
            records.values_mut().filter(|record| record.is_retired && !record.collections.is_empty())
        {
            if record
                .failures
                .last()
                .is_some_and(|failure| members.values().any(|new| *new == failure.members))
            {
                record.error = None;
            }
        }
        members
    }
}

/// Fetches repositories into their mirrors.
pub struct Fetcher<'a> {
    /// The folder of the collection.
    pub folder: &'a Path,
    /// The way to the servers.
    pub remote: &'a Remote,
}

impl Fetcher<'_> {
    /// Adds a collection to each of `records`, for its `members`. Calls `finish` with each record as soon as it has one.
    pub(super) fn fetch_all(
        &self,
        records: BTreeMap<String, Record>,
        members: &BTreeMap<String, Vec<Member>>,
        finish: &(dyn Fn(&str, &Record) -> Result<()> + Sync),
    ) -> Result<BTreeMap<String, Record>> {
        // A collection is identified by its second.
        if record::last_collection(&records).is_some_and(|last| last.seconds() == self.remote.now().seconds())
        {
            std::thread::sleep(Duration::from_secs(1));
        }
        let (total, done) = (records.len(), AtomicU64::new(0));
        let progress = progress::Progress::new("collecting", total as u64);
        let records = labs::parallel::map(records.into_iter(), JOBS, |(name, mut record)| {
            let report = |text: &str| progress.suspend(|| say(format!("{name}: {}", plain(text))));
            let (mirror, members) =
                (Mirror::of(self.folder, &name), members.get(&name).map_or(&[][..], Vec::as_slice));
            let outcome =
                report_if_slow(&report, || fetch(&mirror, self.remote, &mut record, members, &report));
            finish(&name, &record)?;
            let done = done.fetch_add(1, Ordering::Relaxed) + 1;
            progress.update(done, "");
            progress.suspend(|| say(format!("{done}/{total}  {name}: {outcome}")));
            Ok((name, record))
        })?;
        Ok(records.into_iter().collect())
    }
}

/// Returns the address that `pattern` gives for `student`, which is empty if the student lacks one of its fields.
fn fill_in(pattern: &str, student: &Student) -> Result<String> {
    let advice = "write {login}, {github}, {id} or {team} in place of the student's part";
    let mut segments = pattern.split('{');
    let mut address = segments.next().unwrap_or_default().to_owned();
    ensure!(address != pattern, "the pattern {pattern} is the same for all students: {advice}");
    for segment in segments {
        let (field, rest) =
            segment.split_once('}').with_context(|| format!("{pattern} lacks a `}}`: {advice}"))?;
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

/// Does what [`Addresses::update_records`] does, without changing any error.
fn assign_records(
    records: &mut BTreeMap<String, Record>,
    students: &[Student],
    addresses: &[String],
) -> BTreeMap<String, Vec<Member>> {
    let teams = Vec::from_iter(students.iter().map(|student| simplified(&student.team)));
    let are_team = |first: usize, second: usize| {
        first == second
            || students[first].partners.contains(&second)
            || !teams[first].is_empty() && teams[first] == teams[second]
    };
    // A student without an address joins a teammate who has one, or else gets a record with an error.
    let mut groups = BTreeMap::<_, (usize, Vec<usize>)>::new();
    for n in 0..students.len() {
        let owner = [n]
            .into_iter()
            .chain(0..students.len())
            .find(|teammate| are_team(n, *teammate) && !addresses[*teammate].is_empty());
        let key = owner.map(|owner| identity(&addresses[owner])).ok_or(n);
        groups.entry(key).or_insert((owner.unwrap_or(n), Vec::new())).1.push(n);
    }
    records.values_mut().for_each(|record| record.is_retired = true);
    let known_repositories: BTreeMap<_, _> =
        records.iter().map(|(name, record)| (identity(&record.address), name.clone())).collect();
    let mut groups = Vec::from_iter(
        groups.into_iter().map(|(key, group)| (key.ok().and_then(|key| known_repositories.get(&key)), group)),
    );
    // Known repositories come first, so that a new one does not take their records.
    groups.sort_by_key(|(name, _)| name.is_none());
    let mut members = BTreeMap::new();
    for (name, (owner, group)) in &groups {
        let is_shared = group.iter().filter(|n| !addresses[**n].is_empty()).count() > 1;
        let name = name.cloned().unwrap_or_else(|| unused_name(records, &students[*owner], is_shared));
        let record = records.entry(name.clone()).or_default();
        (record.address, record.is_retired) = (addresses[*owner].clone(), false);
        let is_unrelated = !group.iter().all(|n| are_team(*owner, *n));
        let member = |n: &usize| Member {
            lacks_address: n != owner && addresses[*n].is_empty(),
            is_unrelated,
            ..member(students, *n)
        };
        members.insert(name, group.iter().map(member).collect());
    }
    members
}

/// Returns a name for a new repository of `student`, which is safe as a file name. The student's record of an address
/// that has never worked is used again.
fn unused_name(records: &BTreeMap<String, Record>, student: &Student, is_shared: bool) -> String {
    let is_unused =
        |old: &Record| old.is_retired && old.collections.is_empty() && old.has_had(&submitter(student));
    let texts =
        [if is_shared { &*student.team } else { "" }, &student.login, &student.github, student.title()];
    let mut name =
        texts.map(|text| words(text).join("-")).into_iter().find(|name| !name.is_empty()).unwrap_or_default();
    name.truncate(60);
    let is_free =
        |name: &String| !name.is_empty() && name != "collection" && records.get(name).is_none_or(is_unused);
    let numbered = (2..).map(|n| format!("{name}_{n}"));
    [name.clone()].into_iter().chain(numbered).find(is_free).unwrap_or_default()
}

pub fn submitter(student: &Student) -> Submitter {
    let Student { name, id, login, email, github, .. } = student.clone();
    Submitter { name, id, login: if login.is_empty() { github } else { login }, email, label: String::new() }
}

/// Returns the student `n` with the team that the roster names.
pub fn member(students: &[Student], n: usize) -> Member {
    let student = &students[n];
    let team = student.partners.iter().chain([&n]).filter(|_| !student.partners.is_empty());
    let mut partners = Vec::from_iter(
        team.map(|member| format!("{} ({})", students[*member].title(), students[*member].login)),
    );
    partners.sort();
    Member {
        student: submitter(student),
        team: Some(simplified(&student.team)),
        partners: partners.join("; "),
        ..Member::default()
    }
}

/// Calls `fetch`, and calls `report` at intervals until it returns.
fn report_if_slow<T>(report: &(dyn Fn(&str) + Sync), fetch: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        let (_running, finished) = mpsc::channel::<()>();
        scope.spawn(move || {
            for n in (1..)
                .take_while(|_| finished.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout))
            {
                report(&format!("still fetching after {} s", n * PROGRESS_INTERVAL.as_secs()));
            }
        });
        fetch()
    })
}

/// Fetches the repository of `record` into `mirror`, adds the outcome to the record, and describes it.
fn fetch(
    mirror: &Mirror,
    remote: &Remote,
    record: &mut Record,
    members: &[Member],
    report: &dyn Fn(&str),
) -> String {
    let fetch = || {
        ensure!(!record.address.is_empty(), "the roster gives no address");
        let previous = record.collections.last().and_then(|sighting| sighting.head.as_deref());
        let (mut sighting, undelivered) = mirror.fetch(remote, &record.address, previous, report)?;
        if let Err(error) = activity::add_pushes(remote, record, mirror, &mut sighting) {
            report(&format!("the times of its pushes are unknown: {error:#}"));
        }
        Ok((mirror.count_new(&sighting, &record.collections)?, sighting, undelivered))
    };
    match fetch() {
        Ok((new, sighting, undelivered)) => {
            let rewritten = if sighting.is_rewritten { ", in a rewritten history" } else { "" };
            let problem = cut(
                &plain(&format!("the server cannot deliver {}", undelivered.join(", "))),
                ERROR_CHARS_MAX,
            );
            // Only a branch or a tag can hold work that counts by itself.
            let may_count = |name: &String| name.starts_with("refs/heads/") || name.starts_with("refs/tags/");
            record.error = undelivered.iter().any(may_count).then(|| problem.clone());
            let problem = if undelivered.is_empty() { String::new() } else { format!("; {problem}") };
            record.collections.push(Sighting { members: members.to_vec(), ..sighting });
            format!("{}{rewritten}{problem}", count(new, "new commit", "new commits"))
        }
        Err(error) => {
            record.failures.push(Sighting { members: members.to_vec(), ..Sighting::at(remote.now()) });
            let error = record.error.insert(cut(&plain(&format!("{error:#}")), ERROR_CHARS_MAX));
            format!("cannot be fetched: {error}")
        }
    }
}
