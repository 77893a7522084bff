//! Reads the times of a repository's pushes from GitHub, with `gh api`.
//!
//! The endpoint `repos/OWNER/NAME/activity` lists each change of a branch, newest first, with the commits before and
//! after it. It needs the permission *Contents: read*, as a fetch does.

use std::collections::HashSet;
use std::process::Command;

use anyhow::{Result, ensure};
use serde::Deserialize;

use super::git;
use super::mirror::{FEEDBACK_BRANCH, Mirror};
use super::record::Record;
use super::remote::{Remote, identity, split_server};
use crate::sources::download::timeline::{Push, Sighting};
use crate::sources::time::Time;

/// The maximum number of replaced commits that one collection fetches.
const RECOVERED_MAX: usize = 100;

/// One item of the response.
#[derive(Deserialize)]
struct Event {
    timestamp: String,
    #[serde(rename = "ref")]
    reference: String,
    activity_type: String,
    before: String,
    after: String,
}

/// Adds the pushes that `record` lacks to its new `sighting`, if the repository is on GitHub. Also fetches the commits that
/// those have removed into `mirror`, because a collection in time would have seen them.
///
/// # Errors
/// `gh` is missing, or gets no complete response.
pub fn add_pushes(remote: &Remote, record: &Record, mirror: &Mirror, sighting: &mut Sighting) -> Result<()> {
    let Some(mut gh) = command(remote, &record.address) else { return Ok(()) };
    let pushes = sighting.pushes.insert(Vec::new());
    let known = record.collections.iter().flat_map(|old| old.pushes.iter().flatten());
    let known = HashSet::<_>::from_iter(known.map(|push| (push.time.seconds(), &push.before, &push.after)));
    // The commits that were replaced before the server was first asked belong to grades that may be final.
    let since = record.collections.iter().rfind(|old| old.pushes.is_none()).map(|old| old.time.seconds());
    let mut replaced = Vec::new();
    for (push, is_replacement) in parse(&git::text(&mut gh, "")?)? {
        if !known.contains(&(push.time.seconds(), &push.before, &push.after)) {
            replaced
                .extend(push.before.clone().filter(|_| is_replacement && Some(push.time.seconds()) > since));
            pushes.push(push);
        }
    }
    pushes.reverse();
    // The student may have removed the commits that made the last collection fail.
    replaced.truncate(if record.error.is_none() { RECOVERED_MAX } else { 0 });
    sighting.recovered = mirror.recover(remote, &record.address, &replaced)?;
    Ok(())
}

/// Returns the command that prints the activity of the repository at `address`, if that is on GitHub: on github.com, on
/// the server that runs this workflow, or on the one that `GH_HOST` names.
fn command(remote: &Remote, address: &str) -> Option<Command> {
    split_server(address)?;
    let (identity, variable) = (identity(address), |name| std::env::var(name).ok());
    let (host, path) = identity.split_once('/')?;
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    path.split_once('/').filter(|(owner, name)| is_name(owner) && is_name(name))?;
    let is_workflows =
        variable("GITHUB_SERVER_URL").is_some_and(|server| super::remote::identity(&server) == host);
    let api = match variable("GITHUB_API_URL").filter(|_| is_workflows) {
        Some(api) => format!("{}/", api.trim_end_matches('/')),
        None if host == "github.com" || variable("GH_HOST").as_deref() == Some(host) => String::new(),
        None => return None,
    };
    let mut gh = Command::new("gh");
    gh.args(["api", "--paginate", &format!("{api}repos/{path}/activity?per_page=100")]).env("GH_HOST", host);
    gh.envs([("GH_PROMPT_DISABLED", "1"), ("GH_NO_UPDATE_NOTIFIER", "1"), ("GH_TELEMETRY", "0")]);
    gh.env_remove("GH_FORCE_TTY")
        .env_remove("CLICOLOR_FORCE")
        .env_remove("COURSE_KEY")
        .env_remove("CLASS_TOKEN");
    if let Some(token) = remote.token_for(address) {
        gh.env("GH_TOKEN", token).env("GH_ENTERPRISE_TOKEN", token);
    }
    Some(gh)
}

/// Returns the pushes in the `output` of `gh`, each with whether it has removed commits. Depending on its version, `gh`
/// prints one array, or one for each page.
fn parse(output: &str) -> Result<Vec<(Push, bool)>> {
    let pages = serde_json::Deserializer::from_str(output).into_iter::<Vec<Event>>();
    let events = pages.collect::<Result<Vec<_>, _>>()?.into_iter().flatten();
    let commit = |id: String| {
        ensure!(id.chars().all(|digit| digit.is_ascii_hexdigit()), "the response has an invalid commit id");
        // A branch that is created or deleted has only zeros on one side.
        Ok(id.contains(|digit| digit != '0').then_some(id))
    };
    let convert = |event: Event| {
        let is_replacement = ["force_push", "branch_deletion"].contains(&&*event.activity_type);
        let time = Time::parse(&event.timestamp)?;
        Ok((Push { time, before: commit(event.before)?, after: commit(event.after)? }, is_replacement))
    };
    events.filter(|event| event.reference != format!("refs/heads/{FEEDBACK_BRANCH}")).map(convert).collect()
}
