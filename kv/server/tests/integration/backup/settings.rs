//! A restore keeps the cluster's settings.

use std::path::Path;

use proto::recoverypb::KeyFormat;
use scheduler::options::{Options, TUNABLES};

use super::key_counts;
use super::processes::Cluster;

async fn key_format(cluster: &mut Cluster) -> KeyFormat {
    cluster.client.pd().claim_key_format(KeyFormat::Undecided, false).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_option_is_restored_and_replicas_are_only_added() {
    let (mut source, mut target) = (Cluster::start(2, "").await, Cluster::start(2, "").await);
    target.client.pd().set_option("replicas", Some(1)).await.unwrap();
    for tunable in &TUNABLES {
        let is_highest = (tunable.get)(&Options::default()) == tunable.range.1;
        let value = if is_highest { tunable.range.0 } else { tunable.range.1 };
        source.client.pd().set_option(tunable.name, Some(value)).await.unwrap();
    }
    let settings = source.client.pd().settings().await.unwrap();
    assert!(settings.iter().all(|setting| setting.is_set), "this test must set every option: {settings:?}");
    let (two_replicas_dir, one_replica_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    source.ctl("backup", two_replicas_dir.path(), &[]).succeeds();
    target.ctl("restore", two_replicas_dir.path(), &[]).succeeds();
    assert_eq!(target.client.pd().settings().await.unwrap(), settings);

    let mut single = Cluster::start(1, "").await;
    single.ctl("backup", one_replica_dir.path(), &[]).succeeds();
    for (cluster, backup, backed_up, resulting) in
        [(&mut single, &two_replicas_dir, 2, 1), (&mut target, &one_replica_dir, 1, 2)]
    {
        let (_, notes) = cluster.ctl("restore", backup.path(), &[]).succeeds();
        assert!(notes.contains(&format!("`tinykv-ctl config replicas {backed_up}`")), "{notes}");
        assert_eq!(cluster.client.pd().settings().await.unwrap()[0].value, resulting);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_key_format_is_restored_although_no_record_needs_it() {
    let mut source = Cluster::start(1, "").await;
    source.put_raw("default", &[("key".into(), "value".into())]).await;
    for format in (0..).map_while(|number| KeyFormat::try_from(number).ok()) {
        source.client.pd().claim_key_format(format, format != KeyFormat::Undecided).await.unwrap();
        let (dir, mut target) = (tempfile::tempdir().unwrap(), Cluster::start(1, "").await);
        source.ctl("backup", dir.path(), &[]).succeeds();
        target.ctl("restore", dir.path(), &[]).succeeds();
        assert_eq!(key_format(&mut target).await, format);
    }
}

/// A new kind of setting gets a key in the scheduler's state, and must then be added to the backup.
#[test]
fn every_key_of_the_schedulers_state_is_backed_up_or_belongs_to_one_cluster() {
    let backed_up = ["cluster", "option/", "key-format"];
    let cluster_specific = [
        "format",
        "updates",
        "bootstrapped",
        "hold/",
        "generation/",
        "ids",
        "tso",
        "gc",
        "store/",
        "region/",
    ];
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scheduler/src/change.rs");
    let source = std::fs::read_to_string(source).unwrap();
    let keys: Vec<&str> =
        source.split("&[u8] = b\"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    assert!(backed_up.iter().all(|key| keys.contains(key)), "{keys:?}");
    for key in keys {
        assert!(backed_up.contains(&key) || cluster_specific.contains(&key), "must a backup keep {key:?}?");
    }
}

/// Every later version must restore this backup, so its files never change.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_2_is_restored() {
    let mut target = Cluster::start(1, "").await;
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-2");
    assert_eq!(key_counts(&target.ctl("restore", &fixture, &[]).succeeds().0), (2, 3));
    assert_eq!(key_format(&mut target).await, KeyFormat::Mixed);
    let settings = target.client.pd().settings().await.unwrap();
    assert!(settings.iter().any(|setting| setting.name == "moves-max" && setting.value == 7), "{settings:?}");
}
