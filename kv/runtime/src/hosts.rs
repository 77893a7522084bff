//! The host names under which a status page is served.
//!
//! A web page can point its own DNS name at a private address, and then read what is served there (DNS
//! rebinding). Its requests still carry its name in the `Host` header, so the pages reject unknown public
//! names.

use std::net::IpAddr;

/// The environment variable that lists additional host names under which the status pages may be requested
/// (in the HTTP `Host` header). Names are separated by commas, and `*` allows all names.
pub const ALLOWED_HOSTS_VARIABLE: &str = "TINYKV_ALLOWED_HOSTS";
/// Suffixes that cannot be registered in the public DNS.
const PRIVATE_SUFFIXES: [&str; 5] = [".localhost", ".local", ".internal", ".svc", ".home.arpa"];

/// The hosts that a request for a status page may name: IP addresses, private DNS names, the server's own
/// names, and the names listed in [`ALLOWED_HOSTS_VARIABLE`].
#[derive(Clone, Debug)]
pub struct AllowedHosts(Vec<String>);

impl AllowedHosts {
    /// Returns the allowed hosts for a server that listens on or advertises `addresses`.
    pub fn new(addresses: &[&str]) -> AllowedHosts {
        let listed = std::env::var(ALLOWED_HOSTS_VARIABLE).unwrap_or_default();
        AllowedHosts(addresses.iter().copied().chain(listed.split(',')).map(normalize_host).collect())
    }

    /// Checks that the host of a request, with or without a port, is allowed. A request without a host is
    /// accepted, because browsers always send one.
    ///
    /// # Errors
    /// The host is not allowed. The error is the text of the HTTP response.
    pub fn check(&self, host: Option<&str>) -> Result<(), String> {
        let Some(name) = host.map(normalize_host) else { return Ok(()) };
        let is_private = !name.contains('.') || PRIVATE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
        if is_private
            || name.parse::<IpAddr>().is_ok()
            || self.0.iter().any(|allowed| *allowed == name || allowed == "*")
        {
            return Ok(());
        }
        Err(format!(
            "this page is not served under the name {name:.100}, which is not an allowed host name: use the \
             server's IP address, or add the name to the server's environment variable \
             {ALLOWED_HOSTS_VARIABLE}\n"
        ))
    }
}

/// Returns a host in lower case, without its port, brackets and final dot.
fn normalize_host(host: &str) -> String {
    let host = host.trim();
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => host.split(':').next(),
    };
    name.unwrap_or_default().trim_end_matches('.').to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_public_names_of_other_servers_are_rejected() {
        let hosts = AllowedHosts::new(&["0.0.0.0:2379", "pd.example.org:2379"]);
        for host in ["127.0.0.1:2379", "[::1]:80", "localhost", "pd:1", "PD.Example.org.:8", "pd.db.svc"] {
            assert_eq!(hosts.check(Some(host)), Ok(()), "{host}");
        }
        for host in ["other.example", "127.0.0.1.example.org:2379", "localhost.example.", "x.pd.example.org"]
        {
            assert!(hosts.check(Some(host)).unwrap_err().contains(ALLOWED_HOSTS_VARIABLE), "{host}");
        }
    }
}
