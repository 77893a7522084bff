//! Tests the programs' command lines: flags, configuration files, exit statuses and messages.

use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use launcher::Signal;
use scheduler_server::server::placement;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::support;
use crate::support::cluster::Cluster;
use crate::support::killing::start_scheduler;
use crate::support::wait::TIMEOUT;
use crate::support::wait::{leader_at, until};
use crate::support::{assert_contains, channel};

/// Runs a program to completion with `RUST_BACKTRACE=1`. This lets tests check that a usage error prints no
/// backtrace, which only a panic may do.
fn run(program: &str, args: &[&str]) -> Output {
    tokio::task::block_in_place(|| {
        Command::new(program).args(args).env("RUST_BACKTRACE", "1").output().unwrap()
    })
}

fn output_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

const SERVER: &str = env!("CARGO_BIN_EXE_tinykv-server");
const CTL: &str = env!("CARGO_BIN_EXE_tinykv-ctl");

#[tokio::test(flavor = "multi_thread")]
async fn ctl_reads_writes_and_inspects_stopped_stores() {
    let mut cluster = Cluster::start(1).await;
    let scheduler = cluster.scheduler_addr();
    let ctl = |args: &[&str]| {
        let output = run(CTL, &[&["--scheduler", &scheduler], args].concat());
        (output.status.code().unwrap(), output_text(&output))
    };
    assert_eq!(ctl(&["put", "hello", "wor\\x00ld"]), (0, String::new()));
    assert_eq!(ctl(&["get", "hello"]), (0, "wor\\x00ld\n".to_owned()));
    assert_eq!(ctl(&["get", "none"]), (1, "there is no key \"none\"\n".to_owned()));
    assert_eq!(ctl(&["--cf", "lock", "put", "hello", "x"]).0, 0);
    assert_eq!(ctl(&["cas", "hello", "2", "--expect", "1"]).0, 1);
    assert_eq!(ctl(&["cas", "new", "1"]).0, 0);
    assert_eq!(ctl(&["scan", "--limit", "5"]), (0, "hello\twor\\x00ld\nnew\t1\n".to_owned()));
    assert_eq!(ctl(&["delete", "new"]).0, 0);
    assert_eq!(ctl(&["scan", "n"]), (0, String::new()));
    let (status, text) = ctl(&["--cf", "raft", "get", "hello"]);
    assert!(status == 2 && text.contains("choose default, lock or write"), "{text}");
    assert_eq!(ctl(&["put", "ключ", "значение"]).0, 0);
    assert_eq!(ctl(&["get", "ключ"]), (0, "значение\n".to_owned()));
    let pair = "{\"key\":\"ключ\",\"value\":\"значение\"}\n";
    assert_eq!(ctl(&["scan", "к", "--json"]), (0, pair.to_owned()));
    let (status, text) = ctl(&["scan", "z", "a"]);
    assert!(status == 2 && text.contains("must be before the end key"), "{text}");
    assert_eq!(ctl(&["--timeout", "0", "get", "hello"]).0, 2);
    until("a heartbeat has just arrived", async || ctl(&["stores"]).1.contains("up, heard 0 s ago")).await;
    assert_contains(&ctl(&["stores"]).1, &["status page 127.0.0.1:"]);
    check_piped_bytes(&scheduler);
    leader_at(cluster.client().await.pd(), b"x").await;
    assert!(ctl(&["region", "show", "x"]).1.contains("leader"));
    check_run_time_options(&ctl);
    let path = cluster.path(0);
    let (status, text) = ctl(&["inspect", path.to_str().unwrap()]);
    assert!(status == 2 && text.contains("in use by another process"), "{text}");
    cluster.stop_store(0).await;
    let (status, text) = ctl(&["inspect", path.to_str().unwrap()]);
    assert_eq!(status, 0, "{text}");
    assert_contains(
        &text,
        &["store 1 of cluster", "region 2", "start .. end", "log ", "default 3 keys", "snapshots  none"],
    );
    let (status, text) = ctl(&["--timeout", "1", "get", "hello"]);
    assert!(status == 2 && text.contains("no response within"), "{text}");
    cluster.stop().await;
    let (status, text) = ctl(&["get", "hello"]);
    assert!(status == 2 && text.contains("is it running?"), "{text}");
}

fn check_run_time_options(ctl: &dyn Fn(&[&str]) -> (i32, String)) {
    assert_eq!(ctl(&["config", "balance-region", "off"]), (0, String::new()));
    let (status, text) = ctl(&["config", "balance-region"]);
    assert!(status == 0 && text.starts_with("balance-region") && !text.contains("default"), "{text}");
    for (args, expected_status, expected) in [
        (&["moves-max", "0"][..], 2, "between 1 and 1000"),
        (&["replicas", "2"], 2, "cannot keep 2 replicas"),
        (&["replace_after", "1h"], 2, "did you mean replace-after-ms?"),
        (&["replace-after-ms", "30"], 2, "did you mean \"30m\"?"),
        (&["replace-after-ms", "-1h"], 2, "the value is negative"),
        (&["replace-after-ms", "10s"], 0, "warning: replace-after-ms is 10s"),
        (&["replace-after-ms", "--timeout", "1m"], 0, " 10000 "),
    ] {
        let (status, text) = ctl(&[&["config"], args].concat());
        assert!(status == expected_status && text.contains(expected), "{args:?}: {text}");
    }
}

/// Checks that a value is read from standard input and written to standard output unchanged.
fn check_piped_bytes(scheduler: &str) {
    let value = b"\x00\xff\r\n\\ \n";
    let mut put = Command::new(CTL);
    put.args(["put", "bytes"]).env("TINYKV_SCHEDULER", scheduler).stdin(Stdio::piped());
    let mut put = put.spawn().unwrap();
    put.stdin.take().unwrap().write_all(value).unwrap();
    assert!(tokio::task::block_in_place(|| put.wait().unwrap()).success());
    let get = run(CTL, &["--scheduler", scheduler, "get", "bytes", "--raw"]);
    assert_eq!(get.stdout, value);
}

/// Tests that an isolated store keeps trying to reach the other stores and the scheduler, but logs only a few
/// lines.
#[tokio::test(flavor = "multi_thread")]
async fn an_outage_does_not_fill_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let scheduler = start_scheduler(dir.path(), placement::Options::default()).await;
    let config = dir.path().join("quick.toml");
    std::fs::write(&config, "[server]\nreconnect_ms_max = 10\n[raftstore]\nraft_base_tick_ms = 10\n")
        .unwrap();
    let flags = ["--config", config.to_str().unwrap()];
    let mut cluster = support::start_stores(scheduler.addr, dir.path(), 3, &flags);
    let log = || std::fs::read_to_string(dir.path().join("store1.log")).unwrap();
    let lines_before = log().lines().count();
    scheduler.stop().await.unwrap();
    let attempts = tokio::task::block_in_place(|| {
        (1..3).for_each(|index| cluster.kill_store(index).unwrap());
        let attempts = || cluster.stores()[0].metric_sum("tinykv_raft_connection_breaks_total").unwrap();
        let has_enough_attempts = || Some(attempts()).filter(|count| *count >= 60).ok_or(());
        launcher::retry(TIMEOUT, Duration::from_millis(50), has_enough_attempts)
            .unwrap_or_else(|()| attempts())
    });
    assert!(attempts >= 60, "the store has given up after {attempts} attempts");
    let log = log();
    assert_contains(&log, &["store 2 cannot be reached: ", "store 3 cannot be reached: "]);
    assert_contains(&log, &["cannot send heartbeats to the scheduler: "]);
    let new_lines: Vec<&str> = log.lines().skip(lines_before).collect();
    assert!(new_lines.len() <= 12, "{} lines for {attempts} attempts: {new_lines:#?}", new_lines.len());
}

#[test]
fn help_fits_the_terminal() {
    for program in [SERVER, CTL, env!("CARGO_BIN_EXE_tinykv-demo")] {
        for (columns, width) in [("80", 80), ("300", 108)] {
            let help = Command::new(program).arg("--help").env("COLUMNS", columns).output().unwrap();
            let overlong_line =
                output_text(&help).lines().find(|line| line.chars().count() > width).map(str::to_owned);
            assert!(help.status.success() && overlong_line.is_none(), "{program}: {overlong_line:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_errors_include_advice() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store").to_str().unwrap().to_owned();
    let file = dir.path().join("tinykv.toml");
    let expect_exit = |status: i32, args: &[&str], expected: &[&str]| {
        let output = run(SERVER, args);
        assert_eq!(output.status.code(), Some(status), "{}", output_text(&output));
        assert!(!output_text(&output).contains("backtrace"), "{}", output_text(&output));
        assert_contains(&output_text(&output), expected);
    };
    let expect_usage_error = |args: &[&str], expected: &[&str]| expect_exit(2, args, expected);
    expect_usage_error(&[], &["--path", "--scheduler"]);
    let cluster = ["--path", &path, "--scheduler", "127.0.0.1:1"];
    expect_usage_error(&[&cluster[..], &["--addr", "0.0.0.0:0"]].concat(), &["--advertise-addr"]);
    // With `--print-config`, no store binds these addresses.
    for option in ["--addr", "--status-addr"] {
        let exposed = ["--path", &path, "--standalone", "--print-config", option, "0.0.0.0:0"];
        expect_usage_error(&exposed, &["refusing to listen on 0.0.0.0:0", "--insecure"]);
        expect_exit(0, &[&exposed[..], &["--insecure"]].concat(), &["insecure = true"]);
    }
    expect_usage_error(&["--path", &path, "--scheduler", "127.0.0.1:0"], &["cannot connect to port 0"]);
    expect_usage_error(
        &["--path", &path, "--standalone", "--addr", "nowhere"],
        &["invalid addr \"nowhere\"", "host:port"],
    );
    expect_usage_error(&["--path", &path, "--standalone", "--loglevel", "loud"], &["use error, warn, info"]);
    expect_usage_error(&["--config", file.to_str().unwrap()], &["cannot read the configuration"]);
    std::fs::write(&file, "[raftstore]\nraft_election_timeout_ticks = 2\nraft_heartbeat_ticks = 0\n")
        .unwrap();
    let config = ["--config", file.to_str().unwrap(), "--path", &path, "--scheduler", "127.0.0.1:1"];
    expect_usage_error(&config, &["raft_heartbeat_ticks is 0"]);
    std::fs::write(&file, "[raftstore]\nraft_election_ticks = 2\n").unwrap();
    expect_usage_error(&config, &["raft_election_ticks", "line 2"]);
    std::fs::write(dir.path().join("foreign"), "not a store").unwrap();
    let foreign = dir.path().join("foreign").to_str().unwrap().to_owned();
    expect_usage_error(
        &["--path", &foreign, "--standalone", "--addr", "127.0.0.1:0", "--status-addr", ""],
        &["foreign"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn server_exits_successfully_on_sigterm_and_sigint() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    for signal in [Signal::TERM, Signal::INT] {
        let mut server = support::spawn_store(&path, &["--standalone"]);
        let addr = server.wait_for_line("store listens on ").unwrap();
        let mut health = HealthClient::new(channel(addr).await);
        let request = HealthCheckRequest { service: "tikvpb.Tikv".to_owned() };
        let response = health.check(request).await.unwrap().into_inner();
        assert_eq!(response.status(), ServingStatus::Serving);
        drop(health);
        server.signal(signal).unwrap();
        let status = tokio::task::block_in_place(|| server.wait_for_exit().unwrap());
        assert_eq!(status.code(), Some(0), "{signal:?}");
    }
}
