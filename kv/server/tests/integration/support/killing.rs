//! A cluster whose stores are killed with SIGKILL or frozen with SIGSTOP, one at a time, while clients run and a
//! background task splits regions, transfers their leadership and moves them. The stores and clients have their
//! default settings.
//!
//! | variable | meaning |
//! |---|---|
//! | `KILLS` | the number of kills; every second one hits the leader of the first region, and every third follows a freeze |
//! | `CHANGES` | the minimum number of splits, and of membership changes |
//! | `RESTART_MS` | the time within which a restarted store must serve |
//! | `REPAIR_MS` | the time within which all regions must regain their replicas after a permanent loss |

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{Client, Options};
use rustix::process::Signal;
use scheduler_server::server as scheduler;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tools::local::LocalCluster;
use tools::regions::Regions;

use super::wait::{TIMEOUT, leader_at};
use super::{Rng, scheduler_options};

/// The number of stores. Each region has replicas on three of them.
const STORES: usize = 5;
/// The maximum number of regions. It is small, so that each region is split and moved more than once.
const REGIONS_MAX: usize = 40;
/// The default time for a restarted store to serve, in milliseconds. It is generous, for loaded machines.
const RESTART_MS: u64 = 30_000;
/// The longest wait for the election after a freeze. A region that is being moved may lack a quorum.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(10);
/// The time for which a store stays frozen after that election. Its clients give up on it meanwhile.
const FROZEN_AFTER_ELECTION: Duration = Duration::from_secs(4);

/// The state that the clients share with the task that kills stores.
#[derive(Default)]
pub struct Shared {
    /// Set when all clients must stop.
    pub done: AtomicBool,
    /// The number of times that a store has been killed so far.
    pub round: AtomicU64,
    /// The number of operations that have received a response.
    pub completed: AtomicU64,
    /// Set when the region of a frozen leader has a new one.
    pub has_failed_over: AtomicBool,
}

/// A cluster under test, and the task that splits and moves its regions.
pub struct KillTest {
    /// The state shared with the clients.
    pub shared: Arc<Shared>,
    dir: TempDir,
    scheduler: scheduler::Running,
    cluster: LocalCluster,
    move_task: Option<JoinHandle<(u64, u64)>>,
    choose_key: fn(u64, &mut Rng) -> Bytes,
}

impl KillTest {
    /// Starts a cluster for a test that repeatedly kills stores. A background task keeps splitting and moving
    /// its regions.
    ///
    /// `choose_key` returns a key that the clients use, at which a region is split or whose leader is frozen. It
    /// receives the number of times that the test has killed a store so far, and an RNG.
    pub async fn start(choose_key: fn(u64, &mut Rng) -> Bytes) -> KillTest {
        // The test moves the regions, so the scheduler must not.
        let placement = scheduler::placement::Options { is_manual: true, ..Default::default() };
        let mut test = KillTest::start_without_region_moves(placement).await;
        let move_task = move_regions(test.scheduler.addr.to_string(), test.shared.clone(), choose_key);
        (test.move_task, test.choose_key) = (Some(tokio::spawn(move_task)), choose_key);
        test
    }

    /// Starts a cluster for a test that repeatedly kills stores. The test itself does not split or move
    /// regions in the background. Only the scheduler moves them, according to the options in `placement`.
    pub async fn start_without_region_moves(placement: scheduler::placement::Options) -> KillTest {
        let dir = tempfile::tempdir().unwrap();
        let scheduler = start_scheduler(dir.path(), placement).await;
        let cluster = super::start_stores(scheduler.addr, dir.path(), STORES, &[]);
        let shared = Arc::new(Shared::default());
        KillTest { shared, dir, scheduler, cluster, move_task: None, choose_key: |_, _| Bytes::new() }
    }

    /// Permanently kills the store that leads the first region. Returns its id.
    pub async fn kill_store_permanently(&mut self) -> u64 {
        let mut client = self.client().await;
        let victim = victim(&mut client, &self.cluster, 0, &mut Rng(7)).await;
        let address = self.cluster.stores()[victim].addr.to_string();
        let stores = client.pd().stores().await.unwrap();
        tokio::task::block_in_place(|| self.cluster.kill_store(victim)).unwrap();
        stores.into_iter().find(|store| store.address == address).unwrap().id
    }

    /// Returns a new client.
    pub async fn client(&self) -> Client {
        client(&self.scheduler.addr.to_string()).await
    }

    /// Returns the scheduler's address.
    pub fn scheduler(&self) -> String {
        self.scheduler.addr.to_string()
    }

    /// Freezes the leader of a key that the clients use, until they have had to move to a new leader.
    async fn freeze(&self, client: &mut Client, rng: &mut Rng) {
        let key = (self.choose_key)(self.shared.round.load(Ordering::SeqCst), rng);
        let frozen = leader_at(client.pd(), &key).await.store_id;
        let index = self.cluster.index_of(&client.pd().store(frozen).await.unwrap().address).unwrap();
        let pid = self.cluster.stores()[index].pid().unwrap();
        launcher::signal(pid, Signal::STOP).unwrap();
        let frozen_at = Instant::now();
        while leader_at(client.pd(), &key).await.store_id == frozen && frozen_at.elapsed() < ELECTION_WAIT_MAX
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.shared.has_failed_over.store(true, Ordering::SeqCst);
        tokio::time::sleep(FROZEN_AFTER_ELECTION).await;
        launcher::signal(pid, Signal::CONT).unwrap();
    }

    /// Kills and restarts stores one at a time, waiting for `progress` operations between kills. Then stops
    /// the clients, and returns the number of kills.
    pub async fn kill(&mut self, progress: u64) -> u64 {
        let (kills, restart_ms) = (variable("KILLS", 3), variable("RESTART_MS", RESTART_MS));
        let mut pd = self.client().await;
        let (mut rng, mut slowest) = (Rng(7), Duration::ZERO);
        for kill in 0..kills {
            wait_for(&self.shared, progress).await;
            if kill % 3 == 2 {
                self.freeze(&mut pd, &mut rng).await;
                wait_for(&self.shared, progress).await;
            }
            let victim = victim(&mut pd, &self.cluster, kill, &mut rng).await;
            tokio::task::block_in_place(|| self.cluster.kill_store(victim)).unwrap();
            self.shared.round.fetch_add(1, Ordering::SeqCst);
            let restart_time = tokio::task::block_in_place(|| self.cluster.start_store(victim)).unwrap();
            if restart_time.as_millis() as u64 > restart_ms {
                println!("kill {kill}: store {} needed {restart_time:?} to serve again", victim + 1);
            }
            slowest = slowest.max(restart_time);
        }
        wait_for(&self.shared, progress).await;
        self.shared.done.store(true, Ordering::SeqCst);
        let (splits, changes) = self.move_task.take().unwrap().await.unwrap();
        println!(
            "{kills} kills and {} freezes, slowest restart {slowest:?}; {splits} splits, {changes} membership changes",
            kills / 3
        );
        let expected = variable("CHANGES", 0);
        assert!(splits.min(changes) >= expected, "there should have been {expected} of each");
        assert!(
            slowest.as_millis() as u64 <= restart_ms,
            "a restart took {slowest:?}, and {restart_ms} ms are the most"
        );
        kills
    }

    /// Stops the test cluster's scheduler and stores, and deletes their data directory.
    pub async fn stop(self) {
        self.scheduler.stop().await.unwrap();
        drop((self.cluster, self.dir));
    }
}

/// Returns the value of the environment variable `name`, or `default` if it is not set.
pub fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

/// Starts a scheduler for a cluster of at least three stores.
pub async fn start_scheduler(dir: &Path, placement: scheduler::placement::Options) -> scheduler::Running {
    let store_dead_after = Duration::from_secs(10);
    let options = scheduler::Options { store_dead_after, placement, ..scheduler_options(dir, 3) };
    scheduler::start(options).await.unwrap()
}

/// Returns a new client of the scheduler at this address.
pub async fn client(scheduler: &str) -> Client {
    Client::connect(scheduler, Options::default()).await.unwrap()
}

/// Waits until `progress` more operations have completed. Panics if the cluster hangs.
pub async fn wait_for(shared: &Shared, progress: u64) {
    let (target, started_at) = (shared.completed.load(Ordering::SeqCst) + progress, Instant::now());
    while shared.completed.load(Ordering::SeqCst) < target {
        assert!(
            started_at.elapsed() < TIMEOUT,
            "no progress in round {}",
            shared.round.load(Ordering::SeqCst)
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Returns the index of the next store to kill. `kill` is the sequence number of this kill. If it is even,
/// the choice is the store that leads the first region, according to the scheduler. Otherwise it is random.
async fn victim(pd: &mut Client, cluster: &LocalCluster, kill: u64, rng: &mut Rng) -> usize {
    let random_index = rng.below(cluster.stores().len() as u64) as usize;
    if kill % 2 == 1 {
        return random_index;
    }
    let Some(leader) = pd.pd().region_at(b"").await.unwrap().leader else { return random_index };
    let store = pd.pd().store(leader.store_id).await.unwrap();
    cluster.index_of(&store.address).unwrap_or(random_index)
}

/// Splits and moves regions until the test ends. Returns the numbers of splits and of membership changes. A
/// change may fail because its store was just killed, which is not an error.
async fn move_regions(
    scheduler: String,
    shared: Arc<Shared>,
    choose_key: fn(u64, &mut Rng) -> Bytes,
) -> (u64, u64) {
    let pd = client(&scheduler).await.pd().clone();
    let (mut regions, mut rng) = (Regions::new(pd.clone(), Duration::from_secs(2)), Rng(55));
    let (mut splits, mut changes) = (0, 0);
    while !shared.done.load(Ordering::SeqCst) {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let (Ok(infos), Ok(stores)) = (regions.list().await, pd.clone().stores().await) else { continue };
        let region = &infos[rng.below(infos.len() as u64) as usize].region;
        let store = stores[rng.below(stores.len() as u64) as usize].id;
        let is_member = region.peers.iter().any(|peer| peer.store_id == store);
        match rng.below(4) {
            0 if infos.len() < REGIONS_MAX => {
                let key = choose_key(shared.round.load(Ordering::SeqCst), &mut rng);
                splits += u64::from(regions.split(&[key]).await.is_ok());
            }
            0 | 1 if is_member => drop(regions.transfer_leader(region.id, store).await),
            _ if is_member && region.peers.len() > 3 => {
                changes += u64::from(regions.remove_peer(region.id, store).await.is_ok());
            }
            _ if !is_member && region.peers.len() < 4 => {
                changes += u64::from(regions.add_peer(region.id, store, false).await.is_ok());
            }
            _ => {}
        }
    }
    (splits, changes)
}
