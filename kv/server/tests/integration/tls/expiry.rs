//! The health reports show each certificate that expires soon or has expired, and forget it after a renewal.

use std::fs;
use std::io::{self, Write};
use std::time::{Duration, UNIX_EPOCH};

use launcher::Etcd;
use rcgen::date_time_ymd;

use crate::support::assert_contains;
use crate::support::certificates::{Authority, SERVER, connect, expires_in, flags, site_with_authority};
use crate::support::site::{Site, until};

const WEEK: Duration = Duration::from_secs(7 * 86_400);
const SCHEDULER_PORT: u16 = 2379;
const STATUS_PORT: u16 = 20181;

/// Starts a scheduler with the certificate `scheduler`, and a store with the certificate `server`.
fn start() -> (Site, Authority) {
    let (mut site, authority) = site_with_authority();
    authority.issue(&site, "scheduler", |_| ());
    site.start_scheduler(&format!("--replicas 1 {}", flags("ca", "scheduler")));
    site.start_store(1);
    expect_status(&site, "healthy", &[]);
    (site, authority)
}

/// Waits until `status` shows `state`, and problems that contain all of `texts`.
fn expect_status(site: &Site, state: &str, texts: &[&str]) {
    until(&format!("status shows {state} and {texts:?}"), || {
        let status = site.status();
        let problems = status["problems"].to_string();
        let is_shown = status["state"] == state && texts.iter().all(|text| problems.contains(text));
        if is_shown { Ok(()) } else { Err(status.to_string()) }
    });
}

fn fetch(site: &Site, port: u16, path: &str) -> String {
    let mut stream = connect(site, port, Some("client"));
    write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").unwrap();
    io::read_to_string(stream).unwrap()
}

#[test]
fn each_certificate_that_expires_soon_is_shown_until_it_is_renewed() {
    let (site, authority) = start();
    for (port, name, server) in
        [(STATUS_PORT, "server", "Store 1"), (SCHEDULER_PORT, "scheduler", "The scheduler")]
    {
        for (kind, subject) in
            [("own", "The certificate"), ("intermediate", "An intermediate CA certificate in")]
        {
            match kind {
                "own" => authority.issue(&site, name, expires_in(WEEK)),
                _ => authority.intermediate(expires_in(WEEK)).intermediate(|_| ()).issue(&site, name, |_| ()),
            }
            let problem = format!("{subject} {name}.pem expires in ");
            expect_status(&site, "degraded", &[server, &problem, "Renew it"]);
            for page in [port, SCHEDULER_PORT] {
                assert_contains(&fetch(&site, page, "/"), &[&problem]);
            }
            let metrics = fetch(&site, port, "/metrics");
            let (_, rest) = metrics.split_once(&format!("{{certificate=\"{kind}\"}} ")).unwrap();
            let not_after = Duration::from_secs(rest.lines().next().unwrap().parse().unwrap());
            assert!(not_after.abs_diff(UNIX_EPOCH.elapsed().unwrap() + WEEK).as_secs() < 3600);
            assert!(fetch(&site, port, "/healthz").starts_with("HTTP/1.1 200"));
            authority.issue(&site, name, |_| ());
            expect_status(&site, "healthy", &[]);
        }
    }
    site.expect_log("store1", "The certificate server.pem expires in");
    authority.issue(&site, "client", expires_in(WEEK));
    assert_contains(&site.ctl("status 2>&1"), &["The certificate client.pem expires in"]);
}

#[test]
fn short_lived_certificate_is_reported_only_near_its_expiry() {
    let (site, authority) = start();
    for (days_left, state) in [(5, "degraded"), (7, "healthy")] {
        let thirty_days = |params: &mut rcgen::CertificateParams| {
            expires_in(WEEK / 7 * days_left)(params);
            params.not_before = params.not_after - WEEK / 7 * 30;
        };
        authority.issue(&site, "server", thirty_days);
        authority.intermediate(thirty_days).issue(&site, "scheduler", |_| ());
        expect_status(&site, state, if state == "healthy" { &[] } else { &["Store 1", "The scheduler"] });
    }
}

#[test]
fn a_ca_certificate_is_shown_only_while_it_is_in_use() {
    let (site, authority) = start();
    let expiring = Authority::root(expires_in(WEEK));
    let expired = Authority::root(|params| params.not_after = date_time_ymd(2001, 1, 1));
    fs::write(site.path("ca.pem"), [&authority, &expiring, &expired].map(Authority::pem).concat()).unwrap();
    for (issuer, problem) in [(expiring, "ca.pem expires in"), (expired, "ca.pem has expired")] {
        issuer.issue(&site, "server", |_| ());
        expect_status(&site, "degraded", &["Store 1", problem]);
    }
    authority.issue(&site, "server", |_| ());
    expect_status(&site, "healthy", &[]);
}

#[test]
fn an_expired_certificate_is_shown_although_open_connections_work() {
    let (site, authority) = start();
    for (name, state) in [("server", "unavailable"), ("scheduler", "unknown")] {
        until("the certificate has expired", || {
            // A server does not load an expired certificate, so this one must first be valid for a moment.
            let lifetime = Duration::from_secs(4);
            authority.issue(&site, name, expires_in(lifetime));
            let log = if name == "server" { "store1" } else { name };
            let has_expired =
                || site.log(log).contains(".pem has expired, so").then_some(()).ok_or(String::new());
            launcher::retry(2 * lifetime, Duration::from_millis(100), has_expired)
        });
        expect_status(&site, state, &["has expired", "enew it"]);
        authority.issue(&site, name, |_| ());
        expect_status(&site, "healthy", &[]);
    }
}

#[test]
fn expiring_certificate_of_a_standby_scheduler_is_shown() {
    if !Etcd::is_installed_or_skip() {
        return;
    }
    let (mut site, authority) = site_with_authority();
    let [ca, cert, key] = ["ca.pem", "server.pem", "server-key.pem"].map(|name| site.path(name));
    let etcd = Etcd::start_with_tls(&site.path(""), &ca, &cert, &key).unwrap();
    let scheduler = format!("tinyscheduler-server --replicas 1 --etcd {}", etcd.url);
    site.spawn("leader", &format!("{scheduler} --addr 127.0.0.1:2379 {SERVER}"));
    site.start_store(1);
    authority.issue(&site, "standby", expires_in(WEEK));
    site.spawn("standby", &format!("{scheduler} --addr 127.0.0.1:2479 {}", flags("ca", "standby")));
    until("status shows the standby's certificate", || {
        Some(site.status().to_string())
            .filter(|status| !status.contains("standby.pem expires in"))
            .map_or(Ok(()), Err)
    });
}
