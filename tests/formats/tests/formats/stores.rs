//! Tests that the data directories, snapshot files and configuration files of each release can still be read
//! without loss.

use std::collections::BTreeSet;
use std::sync::Arc;

use kv::engine::Cf;
use kv::snap::{MemFiles, SnapKey, SnapLimits, SnapManager};
use proto::kvrpcpb::RawScanRequest;
use rpc::tikvpb::tikv_client::TikvClient;
use server::config::Config;

use crate::site::{Site, until};
use crate::support::{FIRST, fixture, read, releases, site_of};

/// Returns the expected output of `tinykv-ctl scan` for test data whose keys are the letters from `a` to
/// `last`, inclusive. Key `a` has the value `value of a`, and so on.
fn letters(last: char) -> String {
    ('a'..=last).map(|key| format!("{key}\tvalue of {key}\n")).collect()
}

/// Returns the id, the range and the epoch of each region in the output of `tinykv-ctl`.
fn regions(output: &str) -> Vec<String> {
    let fields = |line: &str| line.split("   ").take(3).collect::<Vec<_>>().join(" ");
    output.lines().filter(|line| line.starts_with("region ")).map(fields).collect()
}

fn expect_contents(site: &mut Site, release: &str) {
    assert_eq!(site.ctl("scan"), letters('y'), "{release}");
    let before = regions(&read(&fixture(release, "regions.txt")));
    assert_eq!(regions(&site.ctl("region list")), before, "{release}");
    if release == FIRST {
        assert_eq!(site.ctl("--cf lock scan"), "in-lock\tvalue in lock\n");
    } else {
        let output = site.run_with_input("tinykv-ctl txn", "begin\nget account\ncommit\n").unwrap();
        assert!(output.lines().any(|line| line.ends_with("100")), "{release}: {output}");
        assert_eq!(site.json("config moves-max").unwrap()[0]["value"], 9, "{release}");
    }
}

#[test]
fn cluster_data_of_all_releases_opens() {
    for release in releases() {
        let mut site = site_of(release);
        // The first start upgrades the directories, and the second one reads the result.
        for _ in 0..2 {
            // The store has a new address, which the scheduler accepts once the old one has timed out.
            site.start_scheduler("--replicas 1 --store-dead-after 5");
            site.start_store(1);
            expect_contents(&mut site, release);
            ["store1", "scheduler"].into_iter().for_each(|name| site.kill(name));
        }
        // This release can now tell from one file whether a later one has written the directory.
        assert!(read(&site.path("data/store1/purpose")).ends_with("format 2\n"));
        assert_eq!(read(&site.path("data/scheduler/format")), "2\n");
    }
}

#[test]
fn standalone_store_data_of_all_releases_opens() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for release in releases() {
        let mut site = site_of(release);
        site.spawn(
            "store",
            "tinykv-server --standalone --addr 127.0.0.1:20161 --status-addr= --path data/standalone",
        );
        let scan = async || {
            let mut store = TikvClient::connect(format!("http://{}", site.address(20161))).await?;
            anyhow::Ok(store.raw_scan(RawScanRequest { limit: 9, ..RawScanRequest::default() }).await?)
        };
        let found = until("the store serves", || runtime.block_on(scan()).map_err(|error| error.to_string()));
        let pairs: Vec<_> = found.into_inner().kvs.into_iter().map(|pair| (pair.key, pair.value)).collect();
        assert_eq!(pairs, [("alone".into(), "kept".into())], "{release}");
    }
}

#[test]
fn each_format_of_the_file_unflushed_reveals_a_lost_write() {
    for archive in [fixture("700817b8", "data.tar.gz"), fixture("", "unflushed-2.tar.gz")] {
        let site = Site::new();
        let damage = "cd data/standalone/kv/data/db; rm synced; truncate -s 0 0.jnl";
        site.run(&format!("tar -xzf '{}'; {damage}", archive.display())).unwrap();
        let error = site.run("tinykv-ctl inspect data/standalone").unwrap_err();
        assert!(error.contains("missing write batches: 1"), "{error}");
    }
}

/// Returns the snapshot key and the contents of the snapshot file that `release` wrote. The key is parsed
/// from the file's name.
pub fn snapshot_of(release: &str) -> (SnapKey, Vec<u8>) {
    let mut files = std::fs::read_dir(fixture(release, "")).unwrap().map(|entry| entry.unwrap().path());
    let file = files
        .find(|file| file.extension() == Some("snap".as_ref()) && !file.to_string_lossy().contains("/._"))
        .unwrap();
    let name = file.file_stem().unwrap().to_str().unwrap();
    let numbers: Vec<u64> = name.split('_').skip(1).map(|number| number.parse().unwrap()).collect();
    (SnapKey { region_id: numbers[0], term: numbers[1], index: numbers[2] }, std::fs::read(&file).unwrap())
}

/// Decodes a snapshot file whose contents are `bytes`, and returns its key-value pairs, one per line. It uses
/// the same code as a store that restarts and resumes installing a snapshot.
pub fn install(key: SnapKey, bytes: Vec<u8>) -> kv::snap::Result<String> {
    let files = MemFiles::default();
    files.set_contents(&format!("rev_{}_{}_{}.snap", key.region_id, key.term, key.index), bytes);
    let limits = SnapLimits { sending_max: 1, receiving_max: 1, bytes_max: 1 << 20, free_bytes_min: 0 };
    let mut reader =
        SnapManager::open(Arc::new(files), limits, &BTreeSet::from([key]))?.open_for_applying(&key)?;
    let mut pairs = String::new();
    while let Some(block) = reader.next_block()? {
        assert_eq!(block.cf, Cf::Default);
        pairs.extend(
            block
                .pairs
                .iter()
                .map(|(key, value)| format!("{}\t{}\n", key.escape_ascii(), value.escape_ascii())),
        );
    }
    Ok(pairs)
}

#[test]
fn snapshot_files_of_all_releases_open() {
    for release in releases() {
        let (key, bytes) = snapshot_of(release);
        assert_eq!(install(key, bytes).unwrap(), letters('z'), "{release}");
    }
}

/// The file sets every option of its release, and an unknown key is an error, so the test fails if an option
/// was removed.
#[test]
fn the_configuration_file_of_the_last_release_parses() {
    let text = read(&fixture(releases().last().unwrap(), "store.toml"));
    let config = Config::parse(&text.replace("[server]", "[server]\nadvertise_addr = 'a:1'")).unwrap();
    config.validate().unwrap();
    let Config { server, raftstore, .. } = config;
    assert_eq!((server.reserve_bytes, server.request_timeout_ms), (0, 10_000));
    assert_eq!((server.request_bytes_max, server.raft_queue_bytes_max), (32 << 20, 32 << 20));
    assert_eq!((raftstore.raft_log_gc_count_limit, raftstore.raft_base_tick_ms), (10, 100));
}
