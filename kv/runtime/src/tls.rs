//! Mutual TLS, in which both ends of a connection present a certificate from a trusted certificate authority
//! (CA).
//!
//! Every connection that a program opens or accepts goes through its [`Security`]. A program uses TLS on all
//! of its connections or on none, and never falls back to plain text.
//!
//! | module | purpose |
//! |---|---|
//! | `credentials` | reads and checks the three PEM files, and reloads them when they change |
//! | `connect` | opens gRPC channels |
//! | `accept` | accepts connections within a listener's connection limit |
//! | `expiry`, `monitor` | report certificates that expire |
//! | `explain` | turns handshake errors into messages that say what to do |
//!
//! tonic gets streams whose handshake is complete. Its built-in TLS support can neither reload certificates
//! nor serve the store's status page.

mod accept;
mod connect;
mod credentials;
mod expiry;
mod explain;
mod monitor;

use std::fmt;
use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, bail};

pub use accept::Accepted;
use credentials::{Credentials, Files, Role};
pub use expiry::{CertificateKind, Expiry};
pub use explain::is_tls_error;

/// The certificates of a program, or their absence. The default is plain text. Cheap to clone.
#[derive(Clone, Default)]
pub struct Security(Option<Arc<Credentials>>);

impl Security {
    /// Turns on TLS with three PEM files: the trusted CA certificates, this program's certificate, and its
    /// private key. New connections use the files' current contents, so certificates can be renewed without a
    /// restart.
    ///
    /// # Errors
    /// A file is unreadable or malformed, the key does not match the certificate, or the certificate has
    /// expired.
    pub fn load(ca: impl AsRef<Path>, cert: impl AsRef<Path>, key: impl AsRef<Path>) -> Result<Security> {
        let [ca, cert, key] = [ca.as_ref(), cert.as_ref(), key.as_ref()].map(PathBuf::from);
        Ok(Security(Some(Credentials::load(Files { ca, cert, key }, Role::Client)?)))
    }

    /// Creates the TLS settings from three options, each given as its name and its path: the CA file, the
    /// certificate and the private key (see [`Security::load`]). An empty path means that the option is not
    /// set. If none is set, TLS is off.
    ///
    /// # Errors
    /// Only some of the options are set, or loading fails.
    pub fn from_options(options: [(&str, &Path); 3]) -> Result<Security> {
        let unset = options.iter().filter(|(_, path)| path.as_os_str().is_empty());
        let unset: Vec<&str> = unset.map(|(name, _)| *name).collect();
        let [(ca_name, ca), (cert_name, cert), (key_name, key)] = options;
        match unset.len() {
            0 => Security::load(ca, cert, key),
            3 => Ok(Security::default()),
            _ => bail!(
                "TLS needs {ca_name}, {cert_name} and {key_name} together: also set {}",
                unset.join(" and ")
            ),
        }
    }

    /// Returns a copy of these TLS settings for use by a server, after checking that the certificate is valid
    /// for a server at the address `advertised`.
    ///
    /// # Errors
    /// Other programs would reject the certificate: it is from another CA, does not name the advertised host,
    /// or is not valid for both servers and clients.
    pub fn for_server(&self, advertised: &str) -> Result<Security> {
        let Some(credentials) = &self.0 else { return Ok(Security::default()) };
        Ok(Security(Some(Credentials::load(credentials.files().clone(), Role::server_at(advertised)?)?)))
    }

    /// Returns whether connections use TLS.
    pub fn is_tls(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the URL scheme of a server with these settings: `https` or `http`.
    pub fn scheme(&self) -> &'static str {
        if self.is_tls() { "https" } else { "http" }
    }

    /// Returns the `host:port` of `url`, whose scheme is optional.
    ///
    /// # Errors
    /// The URL has a scheme other than [`Security::scheme`].
    pub fn address_of<'a>(&self, url: &'a str) -> Result<&'a str> {
        let Some((scheme, address)) = url.split_once("://") else { return Ok(url) };
        let address = address.trim_end_matches('/');
        match scheme.to_ascii_lowercase().as_str() {
            scheme if scheme == self.scheme() => Ok(address),
            "https" => bail!(
                "{url} needs TLS, but no certificates are configured: pass --cacert, --cert and --key, or \
                 write http://{address} for a server without TLS"
            ),
            "http" => bail!(
                "{url} is plain text, but certificates are configured: turn on TLS in that server, and write \
                 https://{address}"
            ),
            _ => bail!("{url} has an unknown scheme: write {}://{address}", self.scheme()),
        }
    }

    /// Checks that other machines could not connect to a listener at `addr` without a certificate, unless the
    /// administrator has declared the server `is_insecure`.
    ///
    /// # Errors
    /// `addr` resolves to an address beyond loopback, and TLS is off.
    pub fn check_exposure(&self, addr: impl ToSocketAddrs, is_insecure: bool) -> Result<()> {
        if self.is_tls() || is_insecure {
            return Ok(());
        }
        // No server can listen on a name that does not resolve.
        match addr
            .to_socket_addrs()
            .into_iter()
            .flatten()
            .find(|addr| !addr.ip().to_canonical().is_loopback())
        {
            None => Ok(()),
            Some(exposed) => bail!(
                "refusing to listen on {exposed} without TLS: every program that can reach this port could read, \
                 change and delete all data. Pass --cacert, --cert and --key (docs/src/security.md), or \
                 --insecure if only trusted machines can reach it"
            ),
        }
    }
}

impl fmt::Debug for Security {
    /// Shows the paths, and never the private key.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Security").field(&self.0.as_deref().map(Credentials::files)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_beyond_loopback_needs_the_flag_insecure() {
        let check = |addr: &str, is_insecure| Security::default().check_exposure(addr, is_insecure);
        for addr in ["127.0.0.1:1", "127.8.9.10:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "localhost:1"] {
            check(addr, false).unwrap();
        }
        for addr in ["0.0.0.0:1", "[::]:1", "192.0.2.1:1", "[2001:db8::1]:1"] {
            let error = check(addr, false).unwrap_err().to_string();
            assert!([addr, "--cacert", "--insecure"].iter().all(|part| error.contains(part)), "{error}");
            check(addr, true).unwrap();
        }
    }

    #[test]
    fn a_bare_port_is_not_an_address() {
        for url in ["23400", ":23400", "23400:", "http://23400", "http://:23400/", "234000"] {
            assert!(
                Security::default().endpoint(url).unwrap_err().to_string().contains("host:port"),
                "{url}"
            );
        }
        for url in ["scheduler", "127.0.0.1:23400", "[::1]:23400", "1st:23400"] {
            assert!(Security::default().endpoint(url).is_ok(), "{url}");
        }
    }

    #[test]
    fn an_https_address_is_never_used_for_plain_text() {
        let plain = Security::default();
        for url in ["a:1", "http://a:1", "HTTP://a:1/"] {
            assert_eq!(plain.address_of(url).unwrap(), "a:1");
        }
        for url in ["https://a:1", "HTTPS://a:1"] {
            assert!(plain.endpoint(url).unwrap_err().to_string().contains("no certificates are configured"));
        }
        assert!(plain.endpoint("grpcs://a:1").unwrap_err().to_string().contains("unknown scheme"));
    }
}
