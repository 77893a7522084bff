//! `tinykv-ctl backup`, `restore` and `verify-backup` as processes, against stores that are processes too.

mod exclusive;
mod full_disks;
mod processes;
mod range_deletion;
mod raw_writes;
mod settings;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use client::Client;
use kv::client::Transaction;
use kv::codec::{encode_key, encode_version};
use kv::engine::KEY_BYTES_MAX;
use processes::{Cluster, Ctl, Pairs};
use proto::recoverypb::KeyFormat;
use rpc::Caller;
use rustix::process::Signal;
use serde_json::Value;
use tools::bank::Bank;

use crate::support::Rng;
use crate::support::wait::{poll, until};

const MANIFEST: &str = "backup.manifest";
const FAMILIES: [&str; 3] = ["default", "lock", "write"];
/// An empty scheduler address, for commands that must work without a scheduler.
const NO_SCHEDULER: &str = "";

fn manifest(directory: &Path) -> Option<Value> {
    serde_json::from_str(fs::read_to_string(directory.join(MANIFEST)).ok()?.lines().nth(1)?).ok()
}

/// Waits until the backup in `directory` has written at least `count` chunks of data. Returns the backup's
/// manifest, the JSON record that describes its contents.
async fn wait_for_chunks(directory: &Path, count: u64) -> Value {
    poll("chunks", async || manifest(directory).filter(|json| json["chunks"].as_u64() >= Some(count))).await
}

fn chunk(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:08}.chunk"))
}

fn files(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn set_read_only(directory: &Path, is_read_only: bool) {
    let mode = if is_read_only { 0o555 } else { 0o755 };
    for path in files(directory).iter().map(PathBuf::as_path).chain([directory]) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }
}

fn pairs(prefix: &str, count: usize, value_bytes: usize) -> Pairs {
    let value = |n: usize| format!("{prefix}{n};").bytes().cycle().take(value_bytes).collect();
    (0..count).map(|n| (format!("{prefix}{n:05}").into(), value(n))).collect()
}

fn key_counts(summary: &Value) -> (u64, u64) {
    (summary["txn_keys"].as_u64().unwrap(), summary["raw_keys"].as_u64().unwrap())
}

const BANK: Bank = Bank { accounts: 2000, balance: 100 };

async fn transfer(mut client: Client, seed: u64, transfers: Arc<AtomicU64>, is_done: Arc<AtomicBool>) {
    let mut rng = Rng(seed);
    while !is_done.load(Ordering::SeqCst) {
        let accounts = (rng.below(BANK.accounts), rng.below(BANK.accounts));
        let result = Bank::transfer(&mut client, accounts, 1 + rng.below(50), None).await;
        transfers.fetch_add(u64::from(result.is_ok()), Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_during_transfers_splits_gc_and_failures_restores_the_exact_sum() {
    let mut source = Cluster::start(3, "").await;
    BANK.create_accounts(&mut source.client).await.unwrap();
    source.reconfigure("reserve_bytes = 0\nversion_life_ms = 2000");
    source.split(&encode_key(&Bank::key(1000))).await;
    let (transfers, is_done) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let start =
        |seed| tokio::spawn(transfer(source.client.clone(), seed, transfers.clone(), is_done.clone()));
    let clients = [1, 2, 3].map(start);
    let more_transfers = async || {
        let target_count = transfers.load(Ordering::SeqCst) + 30;
        until("more transfers succeed", async || transfers.load(Ordering::SeqCst) >= target_count).await;
    };
    more_transfers().await;

    let dir = tempfile::tempdir().unwrap();
    let backup = source.ctl("backup", dir.path(), &["--chunk-bytes", "2000", "--rate-limit", "10000"]);
    let snapshot_ts = wait_for_chunks(dir.path(), 1).await["snapshot_ts"].as_u64().unwrap();
    // Suspending the backup makes sure that all of this happens in its middle, however slow the machine is.
    backup.signal(Signal::STOP);
    assert_eq!(manifest(dir.path()).unwrap()["unfinished"]["pass"], "write");
    assert_eq!(source.wait_for_safe_point(snapshot_ts - 1).await, snapshot_ts - 1);
    source.split(&encode_key(&Bank::key(700))).await;
    source.restart_scheduler().await;
    more_transfers().await;
    source.kill_leader_of(b"").await;
    backup.signal(Signal::CONT);
    for account in [1800, 1500, 1200] {
        source.split(&encode_key(&Bank::key(account))).await;
    }
    assert_eq!(key_counts(&backup.succeeds().0), (BANK.accounts, 0));
    // The hold would last an hour if the backup had not released it.
    source.wait_for_safe_point(snapshot_ts).await;
    is_done.store(true, Ordering::SeqCst);
    for client in clients {
        client.await.unwrap();
    }
    drop(source);

    let mut target = Cluster::start(1, "").await;
    target.ctl("restore", dir.path(), &[]).succeeds();
    let balances = BANK.balances(&mut target.client).await.unwrap();
    assert_eq!((balances.len() as u64, balances.iter().sum::<u64>()), (BANK.accounts, BANK.sum()));
    assert!(balances.iter().any(|balance| *balance != BANK.balance));
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_contains_exactly_the_committed_transactions() {
    let mut source = Cluster::start(1, "").await;
    source.split(&encode_key(b"m")).await;
    // The versions of one key span several pages of a scan.
    for pair in pairs("version", 200, 10) {
        source.commit(&[("hot".into(), pair.1)]).await;
    }
    source.commit(&[("deleted".into(), "old".into()), ("kept".into(), "old".into())]).await;
    let mut txn = Transaction::begin(&mut source.client).await.unwrap();
    txn.delete("deleted");
    txn.put("secondary", vec![7; 1000]);
    // The client dies after the commit of the primary key, so the new key has only a lock.
    txn.commit().await.unwrap();
    source.abandon_lock(Caller::Client, &"kept".into(), vec![8; 1000].into()).await;

    let dir = tempfile::tempdir().unwrap();
    assert_eq!(key_counts(&source.ctl("backup", dir.path(), &[]).succeeds().0), (3, 0));
    let mut target = Cluster::start(1, "").await;
    target.ctl("restore", dir.path(), &[]).succeeds();
    assert_eq!(target.txn_pairs().await, source.txn_pairs().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_ignores_pessimistic_locks_and_a_restore_removes_expired_ones() {
    let (mut source, mut target) = (Cluster::start(1, "").await, Cluster::start(1, "").await);
    let data = pairs("txn", 20, 300);
    source.commit(&data).await;
    // This transaction outlasts the backup. One of its keys has no value yet.
    let mut client = source.client.clone();
    let mut running = Transaction::begin(&mut client).await.unwrap();
    running.set_lock_ttl(600_000);
    for key in [&data[0].0, &"new".into()] {
        running.get_for_update(key).await.unwrap();
        running.put(key.clone(), "after the backup");
    }
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(key_counts(&source.ctl("backup", dir.path(), &[]).succeeds().0), (20, 0));
    running.commit().await.expect("the backup leaves the locks in place");

    let restore = target.ctl("restore", dir.path(), &["--rate-limit", "1"]);
    poll("the start of the restore", async || {
        target.marker().await.filter(|marker| marker["is_starting"] == false)
    })
    .await;
    drop(restore);
    // During a restore of an earlier release, a client locks one key that the backup has and one that it lacks.
    let mut client = target.client.clone().with_caller(Caller::Restore);
    let mut abandoned = Transaction::begin(&mut client).await.unwrap();
    abandoned.set_lock_ttl(500);
    abandoned.get_for_update(&data[10].0).await.unwrap();
    abandoned.get_for_update(b"not in the backup").await.unwrap();
    drop(abandoned);
    target.ctl("restore", dir.path(), &[]).succeeds();
    assert_eq!(target.raw_pairs("lock", b"", b"").await, []);
    assert!(target.txn_pairs().await == data);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_backup_resumes_with_its_snapshot() {
    let (mut source, mut target) = (Cluster::start(1, "").await, Cluster::start(1, "").await);
    let (txn, raw) = (pairs("txn", 1000, 300), pairs("raw", 400, 1000));
    source.commit(&txn).await;
    source.put_raw("default", &raw).await;
    let parent = tempfile::tempdir().unwrap();
    let dir = &parent.path().join("new/backup");
    let slow_flags = ["--chunk-bytes", "10000", "--rate-limit", "30000"];

    let backup = source.ctl("backup", dir, &slow_flags);
    wait_for_chunks(dir, 2).await;
    backup.signal(Signal::STOP);
    source.ctl("backup", dir, &[]).fails_with("in use by another tinykv-ctl");
    drop(backup);
    let interrupted = manifest(dir).unwrap();
    assert_eq!(interrupted["unfinished"]["pass"], "write");
    target.ctl("restore", dir, &[]).fails_with("is unfinished");
    target.ctl("backup", dir, &[]).fails_with("the scheduler belongs to cluster");
    source.commit(&pairs("txn", 1100, 5)).await;
    let first_chunk = fs::read(chunk(dir, 0)).unwrap();
    fs::write(chunk(dir, 0), &first_chunk[1..]).unwrap();
    source.ctl("backup", dir, &[]).fails_with("damaged");
    fs::write(chunk(dir, 0), &first_chunk).unwrap();
    // A kill can leave these two files incomplete.
    fs::write(chunk(dir, interrupted["chunks"].as_u64().unwrap()), "torn").unwrap();
    fs::write(dir.join("backup.manifest.tmp"), "torn").unwrap();

    // The second kill comes amid the raw data.
    let backup = source.ctl("backup", dir, &["--chunk-bytes", "10000", "--rate-limit", "100000"]);
    poll("raw data", async || manifest(dir).filter(|json| json["raw_keys"] != 0)).await;
    drop(backup);
    let (summary, stderr) = source.ctl("backup", dir, &[]).succeeds();
    assert!(stderr.contains("resuming"), "{stderr}");
    assert_eq!((key_counts(&summary), &summary["snapshot_ts"]), ((1000, 400), &interrupted["snapshot_ts"]));
    source.ctl("backup", dir, &[]).fails_with("already holds a complete backup");
    source.ctl("backup", parent.path(), &[]).fails_with("contains \"new\"");

    target.ctl("restore", dir, &[]).succeeds();
    assert!(target.txn_pairs().await == txn && target.raw_pairs("default", b"raw", b"rax").await == raw);
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_renews_its_safe_point_hold_and_rejects_a_late_resume() {
    let mut source = Cluster::start(1, "version_life_ms = 0").await;
    Bank { accounts: 10, balance: 1 }.create_accounts(&mut source.client).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let backup = source.ctl("backup", dir.path(), &["--rate-limit", "1", "--resume-within", "8"]);
    let snapshot_ts = wait_for_chunks(dir.path(), 0).await["snapshot_ts"].as_u64().unwrap();
    let (pd, name) = (source.client.pd(), format!("backup-{snapshot_ts}"));
    for _ in 0..2 {
        pd.hold_safe_point(&name, snapshot_ts - 1, Duration::from_secs(3600)).await.unwrap();
        until("the backup renews the hold with its own TTL", async || {
            let holds = pd.health(0).await.unwrap().gc_holds;
            holds.iter().any(|hold| hold.name == name && hold.expires_in_ms <= 8000)
        })
        .await;
    }
    drop(backup);
    until("the hold expires", async || pd.update_gc_safe_point(snapshot_ts).await.unwrap() == snapshot_ts)
        .await;
    source.ctl("backup", dir.path(), &[]).fails_with("Delete its directory and start a new backup");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_restore_resumes_from_a_read_only_directory_despite_failures() {
    let mut source = Cluster::start(1, "").await;
    let (txn, raw) = (pairs("txn", 1000, 300), pairs("raw", 50, 1000));
    source.commit(&txn).await;
    source.put_raw("default", &raw).await;
    let dir = tempfile::tempdir().unwrap();
    source.ctl("backup", dir.path(), &["--chunk-bytes", "10000"]).succeeds();
    source.ctl("restore", dir.path(), &[]).fails_with("already has data");
    drop(source);
    set_read_only(dir.path(), true);

    let mut target = Cluster::start(3, "").await;
    let restore = target.ctl("restore", dir.path(), &["--rate-limit", "10000"]);
    poll("chunks", async || target.marker().await.filter(|marker| marker["chunks"].as_u64() >= Some(2)))
        .await;
    drop(restore);
    target.abandon_lock(Caller::Restore, &txn[900].0, "of a killed restore".into()).await;
    target.ctl("restore", &fixture(), &[]).fails_with("unfinished restore of another backup");
    target.ctl("backup", tempfile::tempdir().unwrap().path(), &[]).fails_with("restore into this cluster");

    let killed = target.marker().await.unwrap();
    let replaced = target.ctl("restore", dir.path(), &["--rate-limit", "10000"]);
    poll("a resume", async || target.marker().await.filter(|marker| marker["run"] != killed["run"])).await;
    replaced.signal(Signal::STOP);
    let stopped = target.marker().await.unwrap();
    let restore = target.ctl("restore", dir.path(), &["--rate-limit", "50000"]);
    poll("a takeover", async || target.marker().await.filter(|marker| marker["run"] != stopped["run"])).await;
    restore.signal(Signal::STOP);
    replaced.signal(Signal::CONT);
    replaced.fails_with("has taken over");
    target.split(&encode_key(&txn[500].0)).await;
    target.restart_scheduler().await;
    target.kill_leader_of(b"").await;
    restore.signal(Signal::CONT);
    let (_, stderr) = restore.succeeds();
    assert!(stderr.contains("resuming the restore") && !stderr.contains("after 0 of"), "{stderr}");
    assert_eq!((target.marker().await, target.raw_pairs("lock", b"", b"").await), (None, Vec::new()));
    assert!(target.txn_pairs().await == txn && target.raw_pairs("default", b"raw", b"rax").await == raw);
    target.ctl("restore", dir.path(), &[]).fails_with("already has data");
    set_read_only(dir.path(), false);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_damage_is_rejected_before_anything_is_written() {
    let (mut source, mut target) = (Cluster::start(1, "").await, Cluster::start(1, "").await);
    source.put_raw("default", &pairs("raw", 3, 100)).await;
    let (dir, other_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (dir, other_dir) = (dir.path(), other_dir.path());
    for dir in [dir, other_dir] {
        assert_eq!(source.ctl("backup", dir, &["--chunk-bytes", "1"]).succeeds().0["chunks"], 3);
    }
    let rejected = |path: &Path, contents: Option<&[u8]>, message: &str| {
        let intact = fs::read(path).unwrap();
        contents.map_or_else(|| fs::remove_file(path), |contents| fs::write(path, contents)).unwrap();
        target.ctl("restore", dir, &[]).fails_with(message);
        Ctl::start(NO_SCHEDULER, "verify-backup", dir, &[]).fails_with(message);
        fs::write(path, intact).unwrap();
    };
    for path in files(dir) {
        let intact = fs::read(&path).unwrap();
        rejected(&path, None, "missing");
        for length in [0, intact.len() / 2, intact.len() - 1] {
            rejected(&path, Some(&intact[..length]), "damaged");
        }
        rejected(&path, Some(&[&intact[..], b"\n"].concat()), "damaged");
        for at in [0, intact.len() / 2, intact.len() - 1] {
            let mut flipped = intact.clone();
            flipped[at] ^= 1;
            rejected(&path, Some(&flipped), "damaged");
        }
        rejected(&path, Some(&fs::read(other_dir.join(path.file_name().unwrap())).unwrap()), "damaged");
    }
    let (second, third) = (fs::read(chunk(dir, 1)).unwrap(), fs::read(chunk(dir, 2)).unwrap());
    fs::write(chunk(dir, 1), third).unwrap();
    rejected(&chunk(dir, 2), Some(&second), "00000001.chunk");
    fs::write(chunk(dir, 1), second).unwrap();
    let newer = fs::read_to_string(dir.join(MANIFEST)).unwrap().replace("tinykv-backup 3", "tinykv-backup 4");
    rejected(&dir.join(MANIFEST), Some(newer.as_bytes()), "format 4, and this program reads formats up to 3");

    for cf in FAMILIES {
        assert_eq!(target.raw_pairs(cf, b"", b"").await, []);
    }
    assert_eq!(key_counts(&Ctl::start(NO_SCHEDULER, "verify-backup", dir, &[]).succeeds().0), (0, 3));
}

/// Returns raw pairs that are edge cases: an empty value, a key of the maximum length, and keys that look
/// like those of transactions.
fn unusual_pairs() -> Pairs {
    let keys = [vec![0], encode_key(b"odd"), encode_version(b"odd", 5), vec![u8::MAX; KEY_BYTES_MAX]];
    keys.into_iter().enumerate().map(|(n, key)| (key.into(), vec![b'x'; n].into())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_data_of_all_column_families_is_restored_verbatim() {
    let (mut source, mut target) = (Cluster::start(1, "").await, Cluster::start(1, "").await);
    source.client.pd().claim_key_format(KeyFormat::Raw, false).await.unwrap();
    for cf in FAMILIES {
        source.put_raw(cf, &[pairs(cf, 150, 10), unusual_pairs()].concat()).await;
    }
    // In a raw cluster, even a valid write record is raw data.
    source.put_raw("write", &[(encode_version(b"record", 2).into(), "P\x01v\x01x".into())]).await;
    source.split(b"lock00070").await;
    target.split(b"write00030").await;
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(key_counts(&source.ctl("backup", dir.path(), &[]).succeeds().0), (0, 3 * 154 + 1));
    target.ctl("restore", dir.path(), &[]).succeeds();
    for cf in FAMILIES {
        assert!(target.raw_pairs(cf, b"", b"").await == source.raw_pairs(cf, b"", b"").await, "{cf}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_mixes_raw_data_and_transactions_loses_neither() {
    let (mut source, mut target) = (Cluster::start(1, "").await, Cluster::start(1, "").await);
    source.client.pd().claim_key_format(KeyFormat::Mixed, true).await.unwrap();
    source.split(b"m").await;
    let txn = [pairs("a", 200, 300), pairs("z", 200, 300)].concat();
    source.commit(&[pairs("a", 200, 400), pairs("z", 200, 10)].concat()).await;
    source.commit(&txn).await;
    for cf in FAMILIES {
        source.put_raw(cf, &unusual_pairs()).await;
    }
    let (dir, later_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    assert_eq!(key_counts(&source.ctl("backup", dir.path(), &[]).succeeds().0), (400, 3 * 4));
    // The raw scans of clients now skip a key that looks like a transaction's, and those of a backup must not.
    source.client.pd().claim_key_format(KeyFormat::Transactional, true).await.unwrap();
    source.reconfigure("reserve_bytes = 0");
    assert_eq!(key_counts(&source.ctl("backup", later_dir.path(), &[]).succeeds().0), (400, 3 * 4));
    target.ctl("restore", dir.path(), &[]).succeeds();
    let (keys, values): (Vec<_>, Vec<_>) = txn.into_iter().map(|(key, value)| (key, Some(value))).unzip();
    assert!(Transaction::begin(&mut target.client).await.unwrap().get_all(&keys).await.unwrap() == values);
    for cf in FAMILIES {
        for (key, value) in unusual_pairs() {
            assert_eq!(target.client.get(cf, &key).await.unwrap(), Some(value));
        }
    }
    let format = target.client.pd().claim_key_format(KeyFormat::Undecided, false).await.unwrap();
    assert_eq!(format, KeyFormat::Mixed);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_and_batches_adapt_to_the_limits_of_the_stores() {
    let mut source = Cluster::start(1, "").await;
    // Two of the large values exceed the limit of a response. The small ones before them make the pages grow.
    let txn = [pairs("txn-a", 500, 1000), pairs("txn-b", 2, 5 << 20)].concat();
    let raw = [pairs("raw-a", 300, 1000), pairs("raw-b", 2, 5 << 20)].concat();
    source.commit(&txn[..500]).await;
    source.put_raw("default", &raw[..300]).await;
    let (small, large) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    source.ctl("backup", small.path(), &[]).succeeds();
    source.commit(&txn[500..]).await;
    source.put_raw("default", &raw[300..]).await;
    source.ctl("backup", large.path(), &[]).succeeds();
    drop(source);

    let mut target = Cluster::start(1, "").await;
    target.ctl("restore", large.path(), &[]).succeeds();
    assert!(target.txn_pairs().await == txn);
    for (key, value) in &raw {
        assert!(target.client.get("default", key).await.unwrap().as_ref() == Some(value));
    }
    let low_limit = "[raftstore]\nraft_entry_bytes_max = 131072";
    let mut target = Cluster::start(1, low_limit).await;
    target.ctl("restore", small.path(), &[]).succeeds();
    assert!(target.txn_pairs().await == txn[..500]);
    assert!(target.raw_pairs("default", b"raw", b"rax").await == raw[..300]);
    Cluster::start(1, low_limit).await.ctl("restore", large.path(), &[]).fails_with("raft_entry_bytes_max");
}

/// Returns the path of a checked-in backup of format 1. Every later version must restore it, so its files
/// never change.
fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-1")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_1_is_restored() {
    let mut target = Cluster::start(1, "").await;
    // The backup of an empty cluster restores too, and leaves the target empty.
    let empty = tempfile::tempdir().unwrap();
    target.ctl("backup", empty.path(), &[]).succeeds();
    assert_eq!(key_counts(&target.ctl("restore", empty.path(), &[]).succeeds().0), (0, 0));

    assert_eq!(key_counts(&target.ctl("restore", &fixture(), &[]).succeeds().0), (2, 3));
    let mut txn = Transaction::begin(&mut target.client).await.unwrap();
    let values = txn.get_all(&["alice".into(), "bob".into()]).await.unwrap();
    assert_eq!(values, [Some("70".into()), Some("30".into())]);
    for cf in FAMILIES {
        assert_eq!(target.client.get(cf, b"raw").await.unwrap(), Some(format!("in {cf}").into()));
    }
}
