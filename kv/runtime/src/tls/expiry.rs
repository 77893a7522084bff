//! The times at which a program's certificates expire, for health reports.
//!
//! Open connections outlive a certificate, so nothing else shows that new clients are locked out.

use std::time::Duration;

use tokio_rustls::rustls::pki_types::UnixTime;

use crate::page::age;

/// The longest time for which a certificate is reported as a problem before it expires, in seconds.
const WARNING_SECONDS_MAX: u64 = 30 * 86_400;

/// The expiry of one certificate that a program uses.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Expiry {
    /// The certificate's place in the chain of trust.
    pub kind: CertificateKind,
    /// The file that holds the certificate.
    pub path: String,
    /// The last second in which the certificate is valid, in seconds since 1970.
    pub not_after: u64,
    /// The first second in which the certificate is valid, or 0 if that is unknown.
    pub not_before: u64,
}

/// A certificate's place in the chain of trust.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CertificateKind {
    /// The program's own certificate.
    Own,
    /// A CA certificate that follows the program's own in its file.
    Intermediate,
    /// The certificate in the CA file at which the program's chain ends.
    Ca,
}

impl CertificateKind {
    pub(super) const ALL: [CertificateKind; 3] =
        [CertificateKind::Own, CertificateKind::Intermediate, CertificateKind::Ca];

    /// Returns the kind's name in metrics and messages.
    pub fn name(self) -> &'static str {
        match self {
            CertificateKind::Own => "own",
            CertificateKind::Intermediate => "intermediate",
            CertificateKind::Ca => "ca",
        }
    }
}

impl Expiry {
    /// Creates an expiry from another program's report. Returns `None` if `kind` is not the name of a kind.
    pub fn from_report(kind: &str, path: String, not_after: u64) -> Option<Expiry> {
        let kind = CertificateKind::ALL.into_iter().find(|known| known.name() == kind)?;
        Some(Expiry { kind, path, not_after, not_before: 0 })
    }

    /// Returns the time after which the certificate is a problem, in seconds since 1970. That is the last
    /// fifth of its lifetime, because automatic renewals commonly happen when a third is left.
    pub(super) fn warning_time(&self) -> u64 {
        self.not_after - (self.not_after.saturating_sub(self.not_before) / 5).min(WARNING_SECONDS_MAX)
    }

    pub(super) fn has_passed(&self) -> bool {
        UnixTime::now().as_secs() > self.not_after
    }

    /// Returns whether the program can no longer open or accept a connection. TinyKV does not check the dates
    /// of the CA file, although most other TLS clients do.
    pub fn blocks_connections(&self) -> bool {
        self.has_passed() && self.kind != CertificateKind::Ca
    }

    /// Returns the problem and its remedy, if the certificate has expired or expires soon.
    pub fn problem(&self) -> Option<String> {
        let time_left = Duration::from_secs(self.not_after.saturating_sub(UnixTime::now().as_secs()));
        let subject = match self.kind {
            CertificateKind::Own => "The certificate",
            CertificateKind::Intermediate => "An intermediate CA certificate in",
            CertificateKind::Ca => "The CA certificate in",
        };
        let state = match self.has_passed() {
            true if self.blocks_connections() => "has expired, so new connections fail".to_owned(),
            true => "has expired, so many clients reject new connections".to_owned(),
            false if UnixTime::now().as_secs() > self.warning_time() => {
                format!("expires in {}", age(time_left))
            }
            false => return None,
        };
        let path = self.path.escape_debug();
        Some(format!("{subject} {path} {state}. Renew it and replace the file; no restart is needed."))
    }
}
