//! The section `[security]` of the configuration file, which turns on TLS.

use std::path::PathBuf;

use anyhow::Result;
use runtime::tls::Security;
use serde::{Deserialize, Serialize};

/// The `[security]` section of a store's configuration: the paths of its TLS files. Either all three paths
/// are set, or all are empty. The option names may also be written with hyphens, as in TiKV: `ca-path` for
/// `ca_path`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SecurityConfig {
    /// The PEM file with the trusted CA certificates. The flag `--cacert` overrides it.
    #[serde(alias = "ca-path")]
    pub ca_path: PathBuf,
    /// The PEM file with the store's certificate, followed by any intermediate CA certificates. The flag
    /// `--cert` overrides it.
    #[serde(alias = "cert-path")]
    pub cert_path: PathBuf,
    /// The PEM file with the certificate's private key. The flag `--key` overrides it.
    #[serde(alias = "key-path")]
    pub key_path: PathBuf,
    /// Lets the store listen beyond loopback without TLS, so that every program that can reach it has full access.
    /// The flag `--insecure` also sets it.
    pub insecure: bool,
}

impl SecurityConfig {
    /// Reads and checks the files. Without paths, the result is plain text.
    ///
    /// # Errors
    /// See [`Security::from_options`].
    pub fn load(&self) -> Result<Security> {
        Security::from_options([
            ("ca_path (--cacert)", &self.ca_path),
            ("cert_path (--cert)", &self.cert_path),
            ("key_path (--key)", &self.key_path),
        ])
    }
}
