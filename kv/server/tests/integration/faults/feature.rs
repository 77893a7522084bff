//! The columns of the table: what the cluster does when the fault begins, and while it lasts.

use std::time::Duration;

use super::cluster::{Cluster, FAULTY, PREFIXES};
use crate::support::site::until;
use crate::support::wait::ctl_timeout;

/// The interval of store heartbeats. It covers many Raft heartbeats.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// An activity that the fault must not break.
#[derive(Clone, Copy, PartialEq)]
pub enum Feature {
    /// All regions hibernate when the fault begins.
    Hibernation,
    /// The stores have deleted data to compact.
    Compaction,
    /// A backup is in progress when the fault begins.
    Backup,
    /// A replica is being moved from the faulty store to a new one.
    ReplicaMove,
    /// The scheduler loses its state right after the fault, and is rebuilt.
    Rebuild,
}

impl Feature {
    pub const ALL: [Feature; 5] =
        [Feature::Hibernation, Feature::Compaction, Feature::Backup, Feature::ReplicaMove, Feature::Rebuild];

    pub fn name(self) -> &'static str {
        match self {
            Feature::Hibernation => "hibernation",
            Feature::Compaction => "compaction",
            Feature::Backup => "backup",
            Feature::ReplicaMove => "move",
            Feature::Rebuild => "rebuild",
        }
    }

    /// Runs before the fault.
    pub fn prepare(self, cluster: &mut Cluster) {
        match self {
            Feature::Hibernation => until("the faulty store leads all regions, and they hibernate", || {
                let sent = cluster.metric("tinykv_raft_messages_sent_total")?;
                std::thread::sleep(HEARTBEAT);
                if cluster.metric("tinykv_leaders")? < PREFIXES.len() as u64 {
                    cluster.transfer_leaders_to(FAULTY);
                }
                let new_messages = cluster.metric("tinykv_raft_messages_sent_total")? - sent;
                if new_messages == 0 {
                    Ok(())
                } else {
                    Err(format!("it has sent {new_messages} Raft messages"))
                }
            }),
            Feature::Compaction => put_large_values(cluster, 2 << 20),
            Feature::Backup => {
                put_large_values(cluster, 100 << 10);
                // At this rate the backup takes 12 s, which is more than any fault needs to take effect.
                let backup =
                    format!("tinykv-ctl --timeout {} backup backup --rate-limit 25KiB/s", ctl_timeout());
                cluster.site.spawn("backup", &backup);
                until("the backup has begun", || cluster.site.run("test -e backup/backup.manifest"));
            }
            Feature::ReplicaMove => {
                cluster.start_store(4);
                cluster.site.expect_stores(4);
                let stores = until("the stores are listed", || cluster.site.json("stores"));
                let new_store_id = stores[3]["store"].as_u64().unwrap();
                cluster.new_store_id = Some(new_store_id);
                // The replica checker would remove a learner that no operator has added.
                cluster.site.ctl("config replica-checker off");
                cluster
                    .site
                    .ctl(&format!("region add-peer {} {new_store_id} --learner", moved_region(cluster)));
            }
            // Each store needs a heartbeat to get its copy of the scheduler's options.
            Feature::Rebuild => std::thread::sleep(2 * HEARTBEAT),
        }
    }

    /// Runs right after the fault, while the regions still have to recover.
    pub fn start(self, cluster: &mut Cluster) {
        match self {
            Feature::Hibernation | Feature::Backup | Feature::ReplicaMove => {}
            Feature::Compaction => {
                // A deletion that reaches the faulty leader has an unknown outcome, so the user repeats it.
                let deletions = PREFIXES
                    .map(|prefix| format!("tinykv-ctl --timeout {} delete {prefix}-large", ctl_timeout()))
                    .map(|delete| format!("{delete} || {delete}"));
                cluster.site.spawn("deletions", &format!("HOW=; {}", deletions.join("; ")));
                cluster.site.spawn("compaction", &format!("tinykv-ctl compact {FAULTY}"));
            }
            Feature::Rebuild => {
                cluster.site.kill("scheduler");
                cluster.site.run("rm -r data/scheduler").unwrap();
                cluster.start_scheduler("--rebuild 127.0.0.1:20161");
                // The rebuild waits for a store that cannot report.
                cluster.site.ctl(&format!("confirm-missing {FAULTY}"));
            }
        }
    }

    /// Completes the activity while a store's fault lasts, or after that of the scheduler, and checks its
    /// result.
    pub fn finish(self, cluster: &mut Cluster) {
        match self {
            Feature::Hibernation => {}
            Feature::Compaction => {
                expect_success(cluster, "deletions");
                for store in until("the healthy stores compact", || cluster.site.json("compact 1 2")) {
                    assert_eq!(store["missing_bytes"], 0, "{store}");
                }
            }
            Feature::Backup => {
                expect_success(cluster, "backup");
                let backup = &cluster.site.json("verify-backup backup").unwrap()[0];
                assert!(backup["raw_keys"].as_u64() >= Some(2 * PREFIXES.len() as u64), "{backup}");
            }
            Feature::ReplicaMove => {
                let region_id = moved_region(cluster);
                cluster.site.ctl(&format!("region add-peer {region_id} {}", cluster.new_store_id.unwrap()));
                // A slow store is still the leader, which cannot remove itself.
                cluster.site.ctl(&format!("region transfer {region_id} 1"));
                cluster.site.ctl(&format!("region remove-peer {region_id} {FAULTY}"));
            }
            Feature::Rebuild => _ = cluster.site.ctl("region split --raw x"),
        }
    }
}

/// Writes a value of `bytes` bytes to each region.
fn put_large_values(cluster: &Cluster, bytes: usize) {
    for prefix in PREFIXES {
        let put = format!("head -c {bytes} /dev/zero | tr '\\0' v | tinykv-ctl put {prefix}-large");
        until("a large value is written", || cluster.site.run(&put));
    }
}

fn moved_region(cluster: &Cluster) -> u64 {
    let regions = until("the region is known", || cluster.site.json(&format!("region show {}", PREFIXES[1])));
    regions[0]["region"].as_u64().unwrap()
}

/// Waits until the process `name` has exited, and checks that it has succeeded.
fn expect_success(cluster: &mut Cluster, name: &str) {
    until(&format!("{name} ends"), || cluster.site.has_exited(name).then_some(()).ok_or(String::new()));
    let (status, output) = cluster.site.wait_for_exit(name);
    assert!(status.success(), "{name} failed: {output}");
}
