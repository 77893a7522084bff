//! Shows the expiry of a program's certificates in its log, its health check and its metrics.

use std::time::{Duration, Instant};

use rpc::controlpb::CertificateExpiry;

use super::Security;
use super::credentials::RELOAD_INTERVAL;
use super::expiry::{CertificateKind, Expiry};
use crate::metrics::Scrape;

/// The interval at which the log repeats a warning.
const LOG_INTERVAL: Duration = Duration::from_secs(86_400);

impl Security {
    /// Returns the expiries of the certificates in use, or nothing without TLS. An intermediate certificate
    /// is listed only if it expires before the program's own.
    pub fn expiries(&self) -> Vec<Expiry> {
        self.0.as_ref().map(|credentials| credentials.expiries()).unwrap_or_default()
    }

    /// Returns the [expiries](Security::expiries) as they are reported to the scheduler.
    pub fn expiry_report(&self) -> Vec<CertificateExpiry> {
        let report = |Expiry { kind, path, not_after, not_before, .. }| CertificateExpiry {
            kind: kind.name().to_owned(),
            path,
            not_after,
            not_before,
        };
        self.expiries().into_iter().map(report).collect()
    }

    /// Returns the problem and its remedy, if an expired certificate keeps this program from connecting.
    pub fn blocking_expiry(&self) -> Option<String> {
        self.expiries().iter().find(|expiry| expiry.blocks_connections())?.problem()
    }

    /// Reloads the certificates even while no connection is opened, and logs those that expire.
    pub async fn monitor_expiry(&self) -> ! {
        let Some(credentials) = &self.0 else { std::future::pending::<!>().await };
        let (mut logged, mut logged_at) = (Vec::new(), Instant::now());
        loop {
            credentials.current().await;
            let expiring = self.expiries().into_iter().filter(|expiry| expiry.problem().is_some());
            let expiring: Vec<(bool, Expiry)> =
                expiring.map(|expiry| (expiry.has_passed(), expiry)).collect();
            if expiring != logged || logged_at.elapsed() >= LOG_INTERVAL {
                expiring
                    .iter()
                    .filter_map(|(_, expiry)| expiry.problem())
                    .for_each(|text| log::warn!("{text}"));
                (logged, logged_at) = (expiring, Instant::now());
            }
            tokio::time::sleep(RELOAD_INTERVAL).await;
        }
    }

    /// Adds the expiry times to a response to `/metrics`.
    pub fn add_metrics(&self, scrape: &mut Scrape) {
        let expiries = self.expiries();
        for kind in CertificateKind::ALL {
            let expiry = expiries.iter().find(|expiry| expiry.kind == kind);
            scrape.gauge(
                "tinykv_certificate_expiry_timestamp_seconds",
                "Expiry time of a TLS certificate in use, in seconds since 1970. Infinite if there is none.",
                &[("certificate", kind.name())],
                expiry.map_or(f64::INFINITY, |expiry| expiry.not_after as f64),
            );
            scrape.gauge(
                "tinykv_certificate_warning_timestamp_seconds",
                "Time from which a TLS certificate's renewal is overdue.",
                &[("certificate", kind.name())],
                expiry.map_or(f64::INFINITY, |expiry| expiry.warning_time() as f64),
            );
        }
    }
}
