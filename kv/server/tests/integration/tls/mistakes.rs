//! Tests that each mistake in the TLS settings produces an error message that says how to fix it.

use crate::support::certificates::{NO_TLS_FLAGS, SERVER, flags, one_store, site_with_tls};
use crate::support::site::{Site, until};

const STORE: &str = "tinykv-server --standalone --path data/store1 --addr 127.0.0.1:20161 --status-addr ''";
const SCHEDULER: &str = "tinyscheduler-server --addr 127.0.0.1:2379";

/// Checks that `command` exits with `status` and prints `expected`.
fn expect_exit(site: &mut Site, command: &str, status: i32, expected: &str) {
    site.spawn("program", command);
    let (actual_status, output) = site.wait_for_exit("program");
    assert!(
        output.contains(expected) && actual_status.code() == Some(status),
        "{command}: {actual_status}\n{output}"
    );
}

#[test]
fn every_program_rejects_unusable_files() {
    let mut site = site_with_tls();
    for (arguments, expected) in [
        (SERVER.replace("ca.pem", "missing.pem"), "cannot read the CA certificate missing.pem"),
        (SERVER.replace("server-key.pem", "."), "cannot read the private key ."),
        (SERVER.replace("ca.pem", "store.toml"), "store.toml has no valid certificate"),
        (SERVER.replace("server.pem", "server-key.pem"), "server-key.pem has no valid certificate"),
        (SERVER.replace("server-key.pem", "server.pem"), "server.pem has no private key"),
        (
            SERVER.replace("server-key", "client-key"),
            "client-key.pem does not match the certificate server.pem",
        ),
        (flags("ca", "expired"), "expired.pem has expired: renew it"),
        ("--cacert ca.pem".to_owned(), "together: also set"),
    ] {
        let ctl = "TINYKV_CERT= TINYKV_KEY= tinykv-ctl stores";
        for program in [STORE, &format!("{SCHEDULER} --path data/scheduler"), ctl] {
            expect_exit(&mut site, &format!("{program} {arguments}"), 2, expected);
        }
    }
    assert!(!site.path("data").exists());
}

#[test]
fn a_server_does_not_start_with_a_certificate_that_others_would_reject() {
    let mut site = site_with_tls();
    for (name, expected) in [
        (
            "elsewhere",
            "elsewhere.pem is not valid for the host 127.0.0.1: add 127.0.0.1 to its subjectAltName",
        ),
        ("foreign", "foreign.pem is not signed by a trusted CA"),
        ("client", "client.pem has the wrong extendedKeyUsage"),
    ] {
        for program in [STORE, &format!("{SCHEDULER} --path data/scheduler")] {
            expect_exit(&mut site, &format!("{program} {}", flags("ca", name)), 2, expected);
        }
    }
    assert!(!site.path("data").exists());
}

#[test]
fn a_certificate_that_is_not_valid_yet_lets_the_service_manager_restart_a_server() {
    let mut site = site_with_tls();
    for program in [STORE, &format!("{SCHEDULER} --path data/scheduler")] {
        expect_exit(
            &mut site,
            &format!("{program} {}", flags("ca", "future")),
            1,
            "future.pem is not valid yet",
        );
    }
}

#[test]
fn the_scheme_of_an_address_must_agree_with_the_certificates() {
    let mut site = site_with_tls();
    for (command, expected) in [
        (format!("{SCHEDULER} --etcd https://127.0.0.1:2479"), "no certificates are configured"),
        (format!("{SCHEDULER} --etcd http://127.0.0.1:2479 {SERVER}"), "is plain text"),
        (
            format!("tinykv-ctl {NO_TLS_FLAGS} --scheduler https://127.0.0.1:2379 stores"),
            "no certificates are configured",
        ),
        ("tinykv-ctl --scheduler http://127.0.0.1:2379 stores".to_owned(), "is plain text"),
        (format!("{STORE} --scheduler https://127.0.0.1:2379"), "without a scheme"),
    ] {
        expect_exit(&mut site, &command, 2, expected);
    }
}

#[test]
fn store_with_tls_waits_until_the_scheduler_uses_tls() {
    let mut site = site_with_tls();
    site.start_scheduler("--replicas 1");
    site.spawn_store(1);
    site.expect_log("store1", "If it runs without TLS, give it certificates");
    site.stop("scheduler");
    site.start_scheduler(&format!("--replicas 1 {SERVER}"));
    site.ctl("put a 1");
}

#[test]
fn a_store_with_a_tls_error_does_not_count_as_lost() {
    let mut site = one_store();
    // The scheduler accepts the new store's certificate, but `tinykv-ctl` does not.
    site.stop("scheduler");
    site.start_scheduler(&format!("--manual {}", flags("both-cas", "server")));
    let store = "--config store.toml --path data/store2 --addr 127.0.0.1:20162 --status-addr ''";
    let tls = flags("both-cas", "foreign");
    site.spawn("store2", &format!("tinykv-server {store} --scheduler 127.0.0.1:2379 {tls}"));
    site.expect_log("store2", "store listens on");
    until("recovery reports the TLS error", || {
        let id = &site.json("stores")?[1]["store"];
        let error = site.run(&format!("tinykv-ctl recover --lost {id} --dry-run")).err().unwrap_or_default();
        if error.contains("is running, but cannot be used: TLS error") { Ok(()) } else { Err(error) }
    });
}
