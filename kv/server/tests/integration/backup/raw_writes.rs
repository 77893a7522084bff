//! Tests that a backup, its verification and its restore say whether raw keys were written meanwhile.

use std::path::Path;

use serde_json::Value;

use super::processes::Cluster;
use super::{key_counts, pairs, wait_for_chunks};
use crate::support::assert_contains;

/// Starts a backup, kills it, calls `meanwhile`, and resumes the backup. Returns its summary.
async fn back_up(source: &mut Cluster, directory: &Path, meanwhile: impl AsyncFnOnce(&mut Cluster)) -> Value {
    let backup = source.ctl("backup", directory, &["--rate-limit", "1"]);
    wait_for_chunks(directory, 0).await;
    drop(backup);
    meanwhile(source).await;
    source.ctl("backup", directory, &[]).succeeds().0
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_writes_during_a_backup_are_reported_there_and_at_its_restore() {
    let mut source = Cluster::start(3, "").await;
    source.put_raw("default", &pairs("raw", 3, 1000)).await;
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);

    let quiet = back_up(&mut source, &path("quiet"), async |_| {}).await;
    assert_eq!(quiet["raw_writes"], "none");
    assert!(!quiet["done"].as_str().unwrap().contains("snapshot"), "{quiet}");
    let transaction = async |source: &mut Cluster| source.commit(&pairs("txn", 3, 1000)).await;
    assert_eq!(back_up(&mut source, &path("transaction"), transaction).await["raw_writes"], "none");

    // A second scan would not notice this.
    let write_and_undo = async |source: &mut Cluster| {
        source.client.put("", b"renamed", b"record").await.unwrap();
        source.client.delete("", b"renamed").await.unwrap();
    };
    let written = back_up(&mut source, &path("written"), write_and_undo).await;
    let verified = source.ctl("verify-backup", &path("written"), &[]).succeeds().0;
    let restored = Cluster::start(1, "").await.ctl("restore", &path("written"), &[]).succeeds().0;
    for summary in [written, verified, restored] {
        assert_eq!(summary["raw_writes"], "some");
        assert_contains(summary["done"].as_str().unwrap(), &["were written"]);
    }

    let restart = async |source: &mut Cluster| source.reconfigure("reserve_bytes = 0");
    assert_eq!(back_up(&mut source, &path("restart"), restart).await["raw_writes"], "unknown");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_3_is_restored() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-3");
    let summary = Cluster::start(1, "").await.ctl("restore", &fixture, &[]).succeeds().0;
    assert_eq!((key_counts(&summary), &summary["raw_writes"]), ((1, 1), &"none".into()));
}
