//! The parts of the service `controlpb.Conditions` that stores, schedulers and tools share.

use runtime::tls::Security;

use crate::controlpb::CertificateExpiry;

/// The raw key that marks a restore as unfinished. It exists in the column family `default` of the target
/// cluster until the restore is complete.
pub const RESTORE_MARKER: &str = "tinykv-ctl/unfinished-restore";

/// Returns the problem of a cluster that holds [`RESTORE_MARKER`], and its remedy.
pub fn unfinished_restore() -> String {
    format!(
        "A restore is running or was interrupted, so the cluster holds only part of the backup. If it has \
         stopped, run the same `tinykv-ctl restore` again. To keep the partial data instead, run `tinykv-ctl \
         delete {RESTORE_MARKER}`."
    )
}

/// Returns the expiries of the certificates of `security`, for a report.
pub fn certificates(security: &Security) -> Vec<CertificateExpiry> {
    let expiries = security.expiries().into_iter();
    expiries
        .map(|expiry| CertificateExpiry {
            kind: expiry.kind.name().to_owned(),
            path: expiry.path,
            not_after: expiry.not_after,
        })
        .collect()
}
