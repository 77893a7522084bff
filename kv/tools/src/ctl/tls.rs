//! The flags with which `tinykv-ctl` connects to a cluster that uses TLS. The flags are named like those of
//! `pd-ctl`. The flag names that `tikv-ctl` uses are accepted as aliases.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context, Result};
use runtime::tls::Security;

const HEADING: &str = "For a cluster that uses TLS";

// The values are not `PathBuf`s, for which clap would reject an empty environment variable.
#[derive(clap::Args)]
pub(super) struct TlsFlags {
    /// PEM file with the trusted CA certificates
    #[arg(long = "cacert", alias = "ca-path", env = "TINYKV_CACERT")]
    #[arg(value_name = "FILE", global = true, help_heading = HEADING)]
    ca_path: Option<OsString>,
    /// PEM file with the client's certificate
    #[arg(long = "cert", alias = "cert-path", env = "TINYKV_CERT")]
    #[arg(value_name = "FILE", global = true, help_heading = HEADING)]
    cert_path: Option<OsString>,
    /// PEM file with the certificate's private key
    #[arg(long = "key", alias = "key-path", env = "TINYKV_KEY")]
    #[arg(value_name = "FILE", global = true, help_heading = HEADING)]
    key_path: Option<OsString>,
}

impl TlsFlags {
    /// Loads and validates the CA certificate, the client certificate and the key that the TLS flags name.
    /// Without these flags, returns settings for unencrypted connections. Also checks that each URL in the
    /// comma-separated list `schedulers` is valid for the chosen mode, with or without TLS.
    pub(super) fn load(&self, schedulers: &str) -> Result<Security> {
        let paths = [&self.ca_path, &self.cert_path, &self.key_path];
        let [ca, cert, key] = paths.map(|path| PathBuf::from(path.clone().unwrap_or_default()));
        let security = Security::from_options([("--cacert", &ca), ("--cert", &cert), ("--key", &key)])?;
        // Commands that work on files need no scheduler, so the list may be empty.
        for url in schedulers.split(',').map(str::trim).filter(|url| !url.is_empty()) {
            security.endpoint(url).context("invalid --scheduler")?;
        }
        Ok(security)
    }
}
