//! `tinykv-ctl recover`: forced recovery after regions have lost a majority of their replicas.
//!
//! 1. Every store that is not lost lists its replicas, and the module `preview` shows what would be lost.
//! 2. The scheduler makes the lost stores tombstones. They cannot start again, and the others ignore them.
//! 3. Each region without a quorum continues from its most advanced surviving replica, one step per round.
//!    The module `plan` chooses the steps, and [`kv::raftstore::forced`] takes them on the store.
//!
//! Each round starts from a new listing, so an interrupted recovery is continued by running the command
//! again.

mod plan;
mod preview;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{BufRead, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use client::pd::Pd;
use kv::raftstore::command::{AdminCommand, Command, CommandBody, Cut, Split};
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::raft_cmdpb::RaftRequestHeader;
use proto::recoverypb::force_request::Action;
use proto::recoverypb::{ForceCommit, ForceRequest, IdentifyRequest, ListReplicasRequest, Replica};
use rpc::recoverypb::store_recovery_client::StoreRecoveryClient;
use runtime::tls::is_tls_error;
use tonic::transport::Channel;

use self::plan::{Gap, Repair, Step, Survey};
use crate::show::Printer;

/// The timeout for connecting to a store. It also applies when the recovery verifies that a store is really
/// down, after the administrator has declared it lost with `--lost`. It covers the longest round trip that the
/// scheduler's client supports, and must not shrink with `--timeout`, or a slow store would count as down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest wait for a store's response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for the surviving stores to start after a rebuild of the scheduler has ended.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two rounds of the recovery. Each round lists the surviving replicas, and takes one
/// repair step for each region without a quorum.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// The time after which the recovery gives up if no region has made progress towards serving requests again.
const STALL_TIMEOUT: Duration = Duration::from_secs(90);

/// The arguments of `tinykv-ctl recover`.
#[derive(clap::Args)]
pub struct Args {
    /// Ids of the stores that are permanently lost
    #[arg(long, required = true, value_delimiter = ',', value_name = "ID,ID")]
    lost: Vec<u64>,
    /// Print the plan, and change nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Runs `tinykv-ctl recover`, which makes regions serve again after they have lost a majority of their
/// replicas. The administrator's confirmation is read from `input`.
///
/// # Errors
/// A store that is neither lost nor reachable, a missing confirmation, or a recovery that makes no progress.
pub async fn run<W: Write>(
    args: &Args,
    pd: Pd,
    input: &mut impl BufRead,
    printer: &mut Printer<W>,
) -> Result<()> {
    let mut recovery = Recovery::connect_after_rebuild(pd, args).await?;
    let survey = recovery.collect_replica_states().await?;
    let lost: BTreeSet<u64> = args.lost.iter().copied().chain(survey.missing_stores()).collect();
    preview::print(&survey, &lost, &mut recovery.pd, printer).await?;
    if args.dry_run {
        return Ok(());
    }
    if !args.yes {
        printer.out().flush()?;
        eprint!("This cannot be undone. Type \"yes\" to continue: ");
        let mut answer = String::new();
        input.read_line(&mut answer)?;
        if !answer.trim().eq_ignore_ascii_case("yes") {
            bail!("the recovery was not confirmed, and nothing has changed. Scripts can pass --yes");
        }
    }
    recovery.pd.declare_lost(lost.into_iter().collect()).await?;
    recovery.repair(&survey.gaps()).await?;
    Ok(printer
        .done("every region has a leader: start new stores, and the scheduler adds the missing replicas")?)
}

/// The error that lists the stores that neither respond nor were declared lost.
#[derive(Debug)]
struct UnreachableStores(Vec<u64>);

impl fmt::Display for UnreachableStores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "stores {:?} do not respond, and may hold the newest data. Start them, or add them to --lost if they \
             are permanently lost. If they run, `tinykv-ctl status` says what they wait for",
            self.0
        )
    }
}

/// Connections to the scheduler and to the surviving stores.
struct Recovery {
    pd: Pd,
    survivors: BTreeMap<u64, StoreRecoveryClient<Channel>>,
}

impl Recovery {
    /// Connects to all surviving stores. A survivor that was restarted does not respond while a rebuilt
    /// scheduler waits for the lost stores. With `--yes`, this ends that wait, and lets the survivors start.
    async fn connect_after_rebuild(mut pd: Pd, args: &Args) -> Result<Recovery> {
        let mut connected = Recovery::connect(pd.clone(), &args.lost).await;
        let has_unreachable =
            |result: &Result<Recovery>| result.as_ref().is_err_and(|error| error.is::<UnreachableStores>());
        if args.yes
            && has_unreachable(&connected)
            && pd.confirm_missing(args.lost.clone()).await?.was_rebuilding
        {
            let deadline = Instant::now() + START_TIMEOUT;
            while has_unreachable(&connected) && Instant::now() < deadline {
                tokio::time::sleep(ROUND_INTERVAL).await;
                connected = Recovery::connect(pd.clone(), &args.lost).await;
            }
        }
        connected
    }

    /// Connects to all surviving stores. Fails if a store in `lost` responds, or if any other store does not.
    async fn connect(mut pd: Pd, lost: &[u64]) -> Result<Recovery> {
        let (mut survivors, mut unreachable) = (BTreeMap::new(), Vec::new());
        let stores = pd.stores().await?;
        for store in &stores {
            match (connect_store(store, &pd).await?, lost.contains(&store.id)) {
                (Some(_), true) => bail!(
                    "store {} is not lost: it responds at {}. Leave it out of --lost, or stop it",
                    store.id,
                    store.address
                ),
                (Some(client), false) => _ = survivors.insert(store.id, client),
                (None, true) => {}
                (None, false) => unreachable.push(store.id),
            }
        }
        for id in lost.iter().filter(|id| stores.iter().all(|store| store.id != **id)) {
            // A store that an earlier attempt has declared lost is still known, as a tombstone.
            pd.store(*id).await.context(
                "cannot get one of the stores in --lost from the scheduler, so the recovery has not started: \
                 compare the ids in --lost with those that `tinykv-ctl stores` lists",
            )?;
        }
        if !unreachable.is_empty() {
            bail!(UnreachableStores(unreachable));
        }
        if survivors.is_empty() {
            bail!("cannot recover, because no store has survived: restore a backup into a new cluster");
        }
        Ok(Recovery { pd, survivors })
    }

    async fn collect_replica_states(&mut self) -> Result<Survey> {
        let mut replicas = Vec::new();
        for (id, store) in &mut self.survivors {
            let listed = store.list_replicas(ListReplicasRequest {}).await;
            replicas.extend(listed.map_err(|status| store_error(*id, &status))?.into_inner().replicas);
        }
        Ok(Survey::new(self.survivors.keys().copied().collect(), replicas))
    }

    /// Runs recovery steps until every key is in a region with a leader. A key range without any replica is
    /// recreated as an empty region, but only if it lies within the gaps that the administrator has
    /// `confirmed`.
    async fn repair(&mut self, confirmed: &[Gap]) -> Result<()> {
        let (mut last_progress, mut progress_at) = (None, Instant::now());
        loop {
            // In this order: a new leader may apply a membership change that costs its region the quorum
            // again.
            let is_serving = self.is_serving().await?;
            let survey = self.collect_replica_states().await?;
            let (repairs, gaps) = (survey.repairs(), survey.gaps());
            if is_serving && repairs.is_empty() && gaps.is_empty() {
                return Ok(());
            }
            let epochs: Vec<_> =
                repairs.iter().map(|repair| plan::region_of(&repair.replica).region_epoch).collect();
            let progress = Some((epochs, gaps.len()));
            if progress != last_progress {
                match repairs.len() + gaps.len() {
                    0 => eprintln!("waiting for elections"),
                    remaining => eprintln!("{remaining} regions are left to repair"),
                }
                (last_progress, progress_at) = (progress, Instant::now());
            } else if progress_at.elapsed() > STALL_TIMEOUT {
                bail!("the recovery makes no progress: look at the stores' logs, then run the command again");
            }
            self.run_repair_steps(repairs).await?;
            for gap in gaps {
                if !confirmed.iter().any(|confirmed_gap| plan::contains(&confirmed_gap.range, &gap.range)) {
                    bail!(
                        "the recovery has stopped, because it found a key range that has lost all its \
                         replicas, and you have not confirmed the loss of that data: run the command again \
                         to see the new plan"
                    );
                }
                self.create_empty_region(gap).await?;
            }
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }

    /// Returns whether the scheduler routes every key to a leader on a surviving store.
    async fn is_serving(&self) -> Result<bool> {
        let regions = self.pd.clone().all_regions().await?;
        let has_live_leader =
            |leader: Option<Peer>| leader.is_some_and(|peer| self.survivors.contains_key(&peer.store_id));
        let ranges = regions.iter().map(|info| &info.region);
        Ok(regions.iter().all(|info| has_live_leader(info.leader))
            && plan::uncovered_ranges(&Region::default(), ranges).is_empty())
    }

    async fn run_repair_steps(&mut self, repairs: Vec<Repair>) -> Result<()> {
        let changing = repairs.iter().filter(|repair| matches!(repair.step, Step::Change(_)));
        let changing: Vec<Region> = changing.map(|repair| plan::region_of(&repair.replica).clone()).collect();
        for regions in changing.chunks(100) {
            self.pd.forget_regions(regions.to_vec()).await?;
        }
        for Repair { replica, term, step } in repairs {
            let region = plan::region_of(&replica);
            let admin = match step {
                Step::Wait => continue,
                Step::Destroy(replicas) => {
                    for replica in replicas {
                        self.force_replica_action(replica, Action::Destroy(true)).await?;
                    }
                    continue;
                }
                Step::Commit => None,
                Step::Change(change) => Some(AdminCommand::ChangePeer(change)),
                Step::Split { key, right_derive } => {
                    let mut cut = Cut { key, region_id: self.pd.alloc_id().await?, peer_ids: Vec::new() };
                    for _ in &region.peers {
                        cut.peer_ids.push(self.pd.alloc_id().await?);
                    }
                    Some(AdminCommand::Split(Split { cuts: vec![cut], right_derive }))
                }
            };
            let header = RaftRequestHeader {
                region_id: region.id,
                peer: replica.peer,
                region_epoch: region.region_epoch,
                ..RaftRequestHeader::default()
            };
            let command = admin.map(|admin| Command::new(header, CommandBody::Admin(admin))).transpose()?;
            // Any other member can play the leader. One on a lost store keeps the survivors out of it.
            let other_peers = region.peers.iter().filter(|peer| Some(**peer) != replica.peer);
            let leader = other_peers.min_by_key(|peer| self.survivors.contains_key(&peer.store_id)).copied();
            let commit = ForceCommit { term, leader, command: command.map(|command| command.to_request()) };
            self.force_replica_action(replica, Action::Commit(commit)).await?;
        }
        Ok(())
    }

    /// Creates an empty region for a range that has no replica left.
    async fn create_empty_region(&mut self, gap: Gap) -> Result<()> {
        // Stale replicas of a neighbour may still cover the range on every store, until they have caught up.
        let Some(store_id) = gap.free_store else { return Ok(()) };
        // Clients prefer the higher version of two overlapping regions, so it exceeds every one that is
        // known.
        let known_regions = self.pd.all_regions().await?;
        let versions = known_regions.iter().map(|info| info.region.region_epoch.unwrap_or_default().version);
        let version = versions.fold(gap.version, u64::max) + 1;
        let (id, peer) = (self.pd.alloc_id().await?, Peer::voter(self.pd.alloc_id().await?, store_id));
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version });
        let region = Region { id, region_epoch, peers: vec![peer], ..gap.range };
        self.pd.forget_regions(vec![region.clone()]).await?;
        self.force_replica_action(
            Replica { region: Some(region), peer: Some(peer), ..Replica::default() },
            Action::Create(true),
        )
        .await
    }

    async fn force_replica_action(&mut self, replica: Replica, action: Action) -> Result<()> {
        let id = replica.peer.unwrap_or_default().store_id;
        let store = self.survivors.get_mut(&id).context(
            "the recovery cannot continue, because a store's list of its replicas is inconsistent: one \
             replica names a store id that does not belong to any surviving store",
        )?;
        let forced = store.force(ForceRequest { replica: Some(replica), action: Some(action) }).await;
        forced.map(drop).map_err(|status| store_error(id, &status))
    }
}

/// Connects to `store`. Returns `None` if it does not respond, or if a different store responds at its
/// address.
///
/// # Errors
/// The store responds with a TLS error. It must not count as lost, because it still has its data.
async fn connect_store(store: &Store, pd: &Pd) -> Result<Option<StoreRecoveryClient<Channel>>> {
    let Ok(endpoint) = pd.security().endpoint(&store.address) else { return Ok(None) };
    let channel =
        pd.security().connect_lazy(endpoint.connect_timeout(CONNECT_TIMEOUT).timeout(REQUEST_TIMEOUT));
    let mut client = StoreRecoveryClient::new(channel).max_decoding_message_size(usize::MAX);
    let identified = tokio::time::timeout(2 * CONNECT_TIMEOUT, client.identify(IdentifyRequest {})).await;
    let is_same_store = match identified {
        Err(_) => false,
        Ok(Ok(found)) => {
            found.get_ref().cluster_id == pd.cluster_id() && found.get_ref().store_id == store.id
        }
        Ok(Err(status)) if is_tls_error(status.message()) => {
            bail!(
                "store {} at {} is running, but cannot be used: {}",
                store.id,
                store.address,
                status.message()
            )
        }
        Ok(Err(_)) => false,
    };
    Ok(is_same_store.then_some(client))
}

fn store_error(store_id: u64, status: &tonic::Status) -> anyhow::Error {
    anyhow::anyhow!(
        "a recovery request to store {store_id} failed with this error: {}. Run the command again when \
         that is fixed",
        status.message()
    )
}
