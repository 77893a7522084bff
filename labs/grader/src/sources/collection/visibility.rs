//! Finds out whether a server shows a repository to a client without credentials.

use std::collections::HashSet;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;

use anyhow::{Result, bail};
use labs::parallel::lock;

use super::git::{self, Failure};
use super::remote::{identity, split_server};

/// A client without credentials.
#[derive(Default)]
pub struct Anonymous {
    /// The servers to which it could not connect. Each attempt may take minutes.
    unreachable: Mutex<HashSet<String>>,
}

impl Anonymous {
    /// Returns whether anyone can read the repository at `address`. For ssh, it asks the web server on the same host, if
    /// there is one.
    ///
    /// # Errors
    /// The server is overloaded, and does not say.
    pub fn can_read(&self, address: &str) -> Result<bool> {
        let Some(url) = public_url(address) else { return Ok(false) };
        let server = split_server(&url).map_or("", |(server, _)| server);
        if lock(&self.unreachable).contains(server) {
            return Ok(false);
        }
        let proxy = ["config", "--default=", "http.proxy"];
        let proxy = git::text(git::command(Path::new("/dev/null")).args(proxy), "").unwrap_or_default();
        let is_needed = |name: &str| name == "PATH" || name.to_lowercase().ends_with("_proxy");
        let mut git = Command::new("git");
        git.env_clear().envs(std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_needed)));
        // Nothing secret is sent, and the certificate of a campus server may need the settings that are left out.
        git.envs([("GIT_CONFIG_NOSYSTEM", "1"), ("GIT_TERMINAL_PROMPT", "0"), ("GIT_SSL_NO_VERIFY", "1")]);
        git.envs(
            (!proxy.is_empty())
                .then_some(["http_proxy", "https_proxy"].map(|name| (name, &proxy)))
                .into_iter()
                .flatten(),
        );
        let listed = git::text(git.current_dir("/").args(["ls-remote", "--", &url]), "");
        match listed.as_ref().map_err(|error| error.downcast_ref()) {
            Ok(_) => return Ok(true),
            Err(Some(Failure(cause)))
                if ["error: 429", "error: 5"].iter().any(|status| cause.contains(status)) =>
            {
                bail!("the server does not say whether the repository is private ({cause})")
            }
            Err(Some(Failure(cause)))
                if !cause.to_lowercase().contains("timed out") && !cause.contains("Timeout") => {}
            Err(_) => _ = lock(&self.unreachable).insert(server.to_owned()),
        }
        Ok(false)
    }
}

/// Returns the address at which a client without credentials would look for the repository, unless it is local.
fn public_url(address: &str) -> Option<String> {
    split_server(address).filter(|_| !address.starts_with("file://"))?;
    let identity = identity(address);
    let (server, path) = identity.split_once('/')?;
    Some(match address.split_once("://") {
        Some((scheme @ ("http" | "https" | "git"), _)) => {
            let end = if address.trim_end_matches('/').ends_with(".git") { ".git" } else { "" };
            format!("{scheme}://{identity}{end}")
        }
        // The port of ssh is not that of the web server.
        _ => format!("https://{}/{path}.git", server.split(':').next()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_public_address_has_no_credentials() {
        for (address, expected) in [
            ("https://me:token@example.org:8443/a/b.git", Some("https://example.org:8443/a/b.git")),
            ("git@example.org:a/b", Some("https://example.org/a/b.git")),
            ("ssh://git@example.org:2222/a/b.git", Some("https://example.org/a/b.git")),
            ("file:///srv/a.git", None),
            ("../server/a.git", None),
        ] {
            assert_eq!(public_url(address).as_deref(), expected);
        }
    }
}
