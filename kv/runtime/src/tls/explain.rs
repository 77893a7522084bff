//! Messages for TLS errors, which say what is wrong and what to do.
//!
//! The same error always produces the same text, without the current time or other changing details. Callers
//! log an error again whenever its text changes, so a changing text would be logged on every retry.

use std::io;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

/// The prefix of every error message that a client gets for a failed TLS handshake.
pub(super) const PREFIX: &str = "TLS error: ";

/// Returns whether the `message` of a failed request means that the server responded, but that the TLS
/// settings of the two ends do not fit.
pub fn is_tls_error(message: &str) -> bool {
    message.starts_with(PREFIX)
}

/// Returns whether `error` means that no trusted CA has signed a certificate. That includes a bad signature,
/// which is the error for a certificate from another CA with the same name as a trusted one.
pub(super) fn is_untrusted(error: &CertificateError) -> bool {
    matches!(
        error,
        CertificateError::UnknownIssuer
            | CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
    )
}

/// Describes why a certificate was rejected. The text continues a sentence whose subject is the certificate.
pub(super) fn describe_certificate_error(error: &Error) -> String {
    let Error::InvalidCertificate(error) = error else { return format!("cannot be used: {error}") };
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "has expired: renew it, or correct this machine's clock".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: check the clocks of this machine and of the one that issued it".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, .. } => format!(
            "is not valid for the host {0}: add {0} to its subjectAltName, or use an address that the \
             certificate names",
            expected.to_str()
        ),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "has the wrong extendedKeyUsage: a client needs clientAuth, and a server needs serverAuth and \
             clientAuth"
                .to_owned()
        }
        error if is_untrusted(error) => {
            "is not signed by a trusted CA: use a certificate from the cluster's CA, or add its CA to the CA \
             file"
                .to_owned()
        }
        CertificateError::Other(error) => format!(
            "is not valid ({error}): use an X.509 version 3 certificate that a CA has signed, and not the \
             CA's own"
        ),
        error => format!("is not valid ({error}): issue a new one"),
    }
}

/// Describes a handshake that failed on the client's side.
pub(super) fn describe_client_error(error: &io::Error) -> String {
    let reason = match cause(error) {
        Some(error @ Error::InvalidCertificate(_)) => {
            format!("the server's certificate {}", describe_certificate_error(error))
        }
        Some(Error::AlertReceived(AlertDescription::CertificateExpired)) => {
            "the server rejected this program's certificate as expired: renew it, or check the clocks"
                .to_owned()
        }
        Some(Error::AlertReceived(alert)) => format!(
            "the server rejected this program's certificate or TLS settings ({alert:?}): use a certificate \
             from a CA that the server trusts"
        ),
        // A server without TLS either responds in plain text or closes the connection.
        None | Some(Error::InvalidMessage(_)) => {
            "the server did not complete a TLS handshake. If it runs without TLS, give it certificates, or \
             connect without certificates"
                .to_owned()
        }
        Some(error) => error.to_string(),
    };
    format!("{PREFIX}{reason}")
}

/// Describes a handshake that failed on the server's side.
pub(super) fn describe_server_error(error: &io::Error) -> String {
    match cause(error) {
        Some(error @ Error::InvalidCertificate(_)) => {
            format!("its certificate {}", describe_certificate_error(error))
        }
        Some(Error::NoCertificatesPresented) => {
            "it has no certificate: give the client one from the cluster's CA".to_owned()
        }
        Some(Error::AlertReceived(alert)) => format!(
            "the client rejected this server's certificate ({alert:?}): check the client's CA file, the \
             address that it connects to, and the certificate's expiry date"
        ),
        _ => format!("the handshake failed: {error}"),
    }
}

fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}
