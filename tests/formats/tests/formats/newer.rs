//! Tests that a program rejects data in the format of a later release with a clear error, and changes
//! nothing.

use std::fs;

use grader::results::report::Report;
use kv::engine::{Cf, Engine, FjallEngine, WriteBatch};
use kv::raftstore::meta::{keys, states};
use labs::report::json;
use launcher::Etcd;
use rpc::etcdserverpb::kv_client::KvClient;
use rpc::etcdserverpb::request_op::Request;
use rpc::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use crate::site::{Site, until};
use crate::stores::{install, snapshot_of};
use crate::support::{fixture, hashes, program, read, releases, site_of};

const STORE: &str =
    "tinykv-server --addr 127.0.0.1:20161 --status-addr= --scheduler 127.0.0.1:2379 --path data/store1";
const STANDALONE: &str =
    "tinykv-server --addr 127.0.0.1:20161 --status-addr= --standalone --path data/standalone";
const NEWER_FORMAT_ERROR: &str = "format 9, and this program knows formats up to";

fn latest() -> &'static str {
    releases().last().unwrap()
}

/// Runs `commands`, and asserts that each fails with `reason` and that no file in the folder `data` has
/// changed.
fn expect_rejected(site: &mut Site, commands: &[&str], reason: &str) {
    let before = hashes(&site.path("data"));
    for (n, command) in commands.iter().enumerate() {
        site.spawn(&format!("program{n}"), command);
        site.expect_failure(&format!("program{n}"), reason);
    }
    assert_eq!(hashes(&site.path("data")), before);
}

#[test]
fn store_directories_of_a_newer_format_are_rejected() {
    let mut site = site_of(latest());
    fs::write(site.path("data/store1/purpose"), "tinykv store of a cluster, directory format 9\n").unwrap();
    fs::write(site.path("data/standalone/purpose"), "tinykv standalone store, directory format 9\n").unwrap();
    let commands = [STORE, STANDALONE, "tinykv-ctl inspect data/store1", "tinykv-ctl unhalt data/store1 2"];
    expect_rejected(&mut site, &commands, NEWER_FORMAT_ERROR);
}

#[test]
fn engine_directories_of_a_newer_format_are_rejected() {
    let mut site = site_of(latest());
    for engine in ["store1/raft", "store1/kv", "standalone/kv"] {
        let file = site.path(&format!("data/{engine}/data/format"));
        fs::write(&file, read(&file).replace("format 1", "format 9")).unwrap();
    }
    expect_rejected(&mut site, &[STORE, STANDALONE, "tinykv-ctl inspect data/store1"], NEWER_FORMAT_ERROR);
}

/// Tests that a store rejects databases with a newer format version, by reading the version in the databases
/// themselves. The test deletes the data directory's marker file, `purpose`, which also records the version.
/// Opening a database may reorganize its files, so the test compares the stored data and not the files.
#[test]
fn raftstore_data_of_a_newer_format_is_rejected() {
    let mut site = site_of(latest());
    for (name, cfs) in [("raft", &[Cf::Raft][..]), ("kv", &Cf::ALL)] {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, keys::format_version_key(), states::encode_format_version(9));
        let engine = FjallEngine::open(site.path(&format!("data/store1/{name}")), cfs).unwrap();
        engine.write(batch).and_then(|()| engine.sync()).unwrap();
    }
    fs::remove_file(site.path("data/store1/purpose")).unwrap();
    let before = site.ctl("inspect data/store1");
    site.spawn("store", STORE);
    site.expect_failure("store", NEWER_FORMAT_ERROR);
    assert_eq!(site.ctl("inspect data/store1"), before);
    assert!(!site.path("data/store1/purpose").exists());
}

#[test]
fn scheduler_directories_of_a_newer_format_are_rejected() {
    let mut site = site_of(latest());
    fs::write(site.path("data/scheduler/format"), "9\n").unwrap();
    let scheduler = "tinyscheduler-server --addr 127.0.0.1:2379 --path data/scheduler";
    expect_rejected(&mut site, &[scheduler, &format!("{scheduler} --rebuild 700000")], NEWER_FORMAT_ERROR);
}

#[test]
fn scheduler_state_in_etcd_of_a_newer_format_is_rejected() {
    if !Etcd::is_installed_or_skip() {
        return;
    }
    let (mut site, runtime) = (Site::new(), tokio::runtime::Runtime::new().unwrap());
    let etcd = Etcd::start(&site.path("")).unwrap();
    // Returns etcd's revision afterwards, which rises with every write.
    let run = |success: &[RequestOp]| {
        let request = async || {
            let request = TxnRequest { compare: Vec::new(), success: success.to_vec() };
            anyhow::Ok(KvClient::connect(etcd.url.clone()).await?.txn(request).await?.into_inner())
        };
        until("etcd responds", || runtime.block_on(request()).map_err(|error| error.to_string()))
            .header
            .unwrap()
            .revision
    };
    let format = PutRequest { key: "tinykv/state/format".into(), value: 9u64.to_be_bytes().into(), lease: 0 };
    let before = run(&[RequestOp { request: Some(Request::RequestPut(format)) }]);
    site.spawn("scheduler", &format!("tinyscheduler-server --addr 127.0.0.1:2379 --etcd {}", etcd.url));
    site.expect_failure("scheduler", NEWER_FORMAT_ERROR);
    assert_eq!(run(&[]), before);
}

#[test]
fn snapshot_files_of_a_newer_format_are_rejected() {
    let (key, mut bytes) = snapshot_of(latest());
    bytes[7] = b'9';
    assert!(
        install(key, bytes.clone()).unwrap_err().to_string().contains("corrupt"),
        "the checksum is wrong"
    );
    let checksum = crc32fast::hash(&bytes[..32]);
    bytes[32..36].copy_from_slice(&checksum.to_be_bytes());
    let error = install(key, bytes).unwrap_err().to_string();
    assert!(error.contains(NEWER_FORMAT_ERROR), "{error}");
}

#[test]
fn plans_and_results_of_a_newer_format_are_rejected() {
    let result = read(&fixture(latest(), "result.json"));
    let newer_result = result.replace("tinykv/result/2", "tinykv/result/9");
    let errors = [
        json::plan(br#"{ "version": 9, "steps": [] }"#, None).unwrap_err(),
        json::plan(result.replace("\"version\": 1", "\"version\": 9").as_bytes(), None).unwrap_err(),
        json::plan(newer_result.as_bytes(), None).unwrap_err(),
        Report::read(&newer_result).unwrap_err(),
    ];
    for error in errors {
        assert!(error.to_string().contains(NEWER_FORMAT_ERROR), "{error}");
    }
}

#[test]
fn signed_results_of_a_newer_format_are_rejected() {
    let mut site = Site::new();
    site.run(&format!("cp -R '{}' data; mkdir class", fixture(latest(), "grades").display())).unwrap();
    fs::write(site.path("data/class.toml"), "version = 10\n").unwrap();
    fs::write(site.path("data/grades.csv"), "other,columns\n1,2\n").unwrap();
    let grader = format!("exec '{}'", program("grader").display());
    let course = format!("--course '{}'", crate::support::root().display());
    let before = hashes(&site.path("data"));
    for command in ["gradebook", "grade-all 2aa class", "audit 2aa class"] {
        site.spawn("grader", &format!("{grader} {command} --out data {course}"));
        let (status, output) = site.wait_for_exit("grader");
        assert!(status.code() == Some(3) && output.contains("use a newer grader"), "{status}\n{output}");
    }
    assert_eq!(hashes(&site.path("data")), before);
}
