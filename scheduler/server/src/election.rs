//! Elects one leader among several schedulers. The scheduler that creates the leader key in etcd wins. The
//! others are standbys, which redirect clients to the leader.
//!
//! ```text
//!            no leader exists, and it wins the key         state is loaded
//!   follows ──────────────────────────────────▶ elected ──────────────────▶ leads
//!      ▲                                                                      │
//!      └──────────── the lease ran out, or a write has failed ◀───────────────┘
//! ```
//!
//! The leader holds an etcd lease, which it renews several times per lease period. If renewal fails, the
//! leader considers the lease expired earlier than etcd does, and so stops responding before a new one is elected.
//!
//! Safety does not depend on that, because a clock can stop. etcd rejects a deposed leader's writes, so its ids are
//! from a range that it had reserved, and it sends timestamps only after etcd has confirmed that it still leads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use runtime::program::permanent;
use runtime::throttled_log::ThrottledLog;
use scheduler::cluster::ClusterConfig;
use scheduler::placement;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::durable::{check_format, load};
use crate::etcd::{Etcd, LeaderStorage, Members};
use crate::leadership::{Leadership, Lease};
use crate::rebuild;
use crate::service::Service;

/// The duration of a scheduler's etcd lease, in seconds. A dead leader is replaced after this time.
const LEASE_SECONDS: i64 = 3;
/// The interval between two renewals of the lease.
const RENEW_INTERVAL: Duration = Duration::from_millis(500);
/// The interval at which a scheduler reads from etcd which schedulers are registered, and which one leads.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause before a retry after a failure.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long a new etcd lease must last before the connection to etcd counts as recovered after a failure.
/// Only then does the scheduler log that it takes part in the leader election again. If the lease ends
/// sooner, the log treats that as a continuation of the failure.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// A scheduler that takes part in the election.
pub struct Candidate {
    /// The etcd cluster that all schedulers share.
    pub etcd: Etcd,
    /// This scheduler's gRPC service. It is put into leader mode when the scheduler wins the election in
    /// etcd, and into follower mode when the scheduler stops leading.
    pub service: Service,
    /// The address that this scheduler advertises.
    pub address: String,
    /// The settings for a new cluster, used if etcd has none.
    pub config: ClusterConfig,
    /// The default placement options.
    pub placement: placement::Options,
}

impl Candidate {
    /// Takes part in the schedulers' leader elections until `stopped` becomes true. Then gives up the lease, so
    /// that another scheduler can lead immediately.
    ///
    /// `rebuilds` says whether the scheduler was started with `--rebuild`. In that case, `self.config` holds
    /// the id of an existing cluster. If etcd lacks the scheduler state of that cluster, the state is
    /// recreated.
    ///
    /// # Errors
    /// The scheduler state in etcd was written by a newer release. This scheduler cannot use that state, so
    /// it stays out of the election.
    pub(crate) async fn run(self, mut stopped: watch::Receiver<bool>, rebuilds: bool) -> Result<()> {
        let (mut failures, mut has_led) = (ThrottledLog::default(), false);
        loop {
            let session = match self.etcd.format().await {
                Ok(format) => {
                    check_format(format).context("cannot use the state stored in etcd").map_err(permanent)?;
                    Session::begin(&self.etcd, &self.address).await
                }
                Err(error) => Err(error),
            };
            let reason = match session {
                Ok(session) => {
                    let reason = tokio::select! {
                        _ = stopped.wait_for(|stopped| *stopped) => {
                            self.service.resign();
                            None
                        }
                        reason = self.lead_or_follow(&session, rebuilds, &mut has_led) => Some(reason),
                        never = log_recovery(&mut failures) => match never {},
                    };
                    self.service.follow(Members::default(), "the scheduler has lost its etcd lease").await;
                    session.end().await;
                    reason
                }
                Err(error) => Some(error),
            };
            let Some(reason) = reason.map(|reason| format!("{reason:#}")) else { return Ok(()) };
            if let Some(line) = failures.on_failure(
                Instant::now(),
                "this scheduler is out of the election for the leading scheduler",
                &reason,
            ) {
                log::warn!("{line}");
            }
            self.service.follow(Members::default(), &reason).await;
            if tokio::time::timeout(RETRY_INTERVAL, stopped.wait_for(|stopped| *stopped)).await.is_ok() {
                return Ok(());
            }
        }
    }

    /// Follows the leading scheduler, or leads if elected, for as long as the etcd lease of `session` lasts.
    /// Returns the error that ended the session. `rebuilds` is whether the scheduler was started with
    /// `--rebuild`. Once this process `has_led`, a re-election does not rebuild the state again.
    async fn lead_or_follow(&self, session: &Session, rebuilds: bool, has_led: &mut bool) -> anyhow::Error {
        let follow = async {
            loop {
                let members = self.etcd.members().await?;
                if members.leader.is_none() {
                    match self.etcd.campaign(&self.address, session.id).await? {
                        Some(revision) => return self.lead(session, revision, rebuilds, has_led).await,
                        None => continue,
                    }
                }
                if let Some(other) = members.cluster_id.filter(|id| rebuilds && *id != self.config.cluster_id)
                {
                    bail!(
                        "cannot rebuild: the leading scheduler serves cluster {other}, but --rebuild names a \
                         different cluster. Stop the leading scheduler, so that --rebuild can take effect"
                    );
                }
                self.service.follow(members, "no scheduler has been elected yet").await;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = session.lease.ended() => anyhow!("cannot renew this scheduler's lease: is etcd running?"),
            ended = follow => ended.err().unwrap_or_else(|| anyhow!("this scheduler no longer leads")),
        }
    }

    async fn lead(&self, session: &Session, revision: i64, rebuilds: bool, has_led: &mut bool) -> Result<()> {
        let (etcd, lease, runtime) = (self.etcd.clone(), session.lease.clone(), Handle::current());
        let mut storage = LeaderStorage { etcd, revision, writes: 0, lease: lease.clone(), runtime };
        let (config, may_be_outdated) = (self.config, !*has_led);
        let loaded = tokio::task::spawn_blocking(move || {
            if rebuilds {
                rebuild::prepare(&mut storage, config, may_be_outdated)?;
            }
            load(&mut storage, config).map(|cluster| (cluster, storage))
        });
        let (mut cluster, storage) = loaded.await?.context("cannot load the scheduler's state from etcd")?;
        *has_led = true;
        cluster.set_options(self.placement);
        log::info!("cluster {}: this scheduler is now the leader", cluster.config().cluster_id);
        let leadership = Leadership::new(cluster, Box::new(storage), lease);
        self.service.lead(leadership.clone(), self.etcd.members().await?);
        self.refresh_members(&leadership, revision).await
    }

    /// Reads the list of schedulers from etcd periodically, and whenever timestamps wait for a confirmation of the
    /// `leadership` that began at `revision`. Returns when that ends.
    async fn refresh_members(&self, leadership: &Arc<Leadership>, revision: i64) -> Result<()> {
        let ended = leadership.ended();
        tokio::pin!(ended);
        let mut is_confirmed = true;
        loop {
            tokio::select! {
                reason = &mut ended => return Err(anyhow!(reason)),
                () = leadership.confirmation_requested(), if is_confirmed => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            let is_leader = async {
                let Ok(members) = self.etcd.members().await else { return false };
                let is_leader =
                    members.leader.as_ref().is_some_and(|leader| leader.id == revision.unsigned_abs());
                match is_leader {
                    true => self.service.set_members(members),
                    false => {
                        leadership.end("this scheduler is no longer the leader: its etcd lease has expired")
                    }
                }
                is_leader
            };
            is_confirmed = leadership.confirm(is_leader).await;
        }
    }
}

/// Logs that this scheduler has rejoined the election after earlier failures, once its new etcd lease has
/// lasted for `STABLE_AFTER`. Never returns.
async fn log_recovery(failures: &mut ThrottledLog) -> ! {
    let started = Instant::now();
    tokio::time::sleep(STABLE_AFTER).await;
    if let Some(time) = failures.on_success(started) {
        log::info!(
            "etcd works again after {time}: this scheduler has rejoined the schedulers' leader election"
        );
    }
    std::future::pending().await
}

/// An etcd lease, and the task that renews it.
struct Session {
    etcd: Etcd,
    id: i64,
    lease: Lease,
    renewing: AbortHandle,
}

impl Session {
    async fn begin(etcd: &Etcd, address: &str) -> Result<Session> {
        let requested_at = Instant::now();
        let id = etcd.grant(LEASE_SECONDS).await?;
        let lease =
            Lease::until(Some(lease_deadline(requested_at, Duration::from_secs(LEASE_SECONDS as u64))));
        let renewing = tokio::spawn(renew(etcd.clone(), id, lease.clone())).abort_handle();
        let session = Session { etcd: etcd.clone(), id, lease, renewing };
        etcd.join(address, id).await?;
        Ok(session)
    }

    /// Revokes the lease, so that another scheduler can lead without waiting for it to expire.
    async fn end(self) {
        self.renewing.abort();
        self.lease.renew(Instant::now());
        if let Err(error) = self.etcd.revoke(self.id).await {
            log::debug!("{error:#}");
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

/// Returns the local deadline of a lease that was requested at `requested_at` and has the duration `ttl`. The
/// deadline is 10 % early, so that it precedes the expiry on etcd, which starts counting after
/// `requested_at`.
fn lease_deadline(requested_at: Instant, ttl: Duration) -> Instant {
    requested_at + ttl * 9 / 10
}

/// Renews a lease periodically until it ends.
async fn renew(etcd: Etcd, id: i64, lease: Lease) {
    while !lease.has_ended() {
        tokio::time::sleep(RENEW_INTERVAL).await;
        let requested_at = Instant::now();
        match etcd.renew(id).await {
            Ok(Duration::ZERO) => lease.renew(requested_at),
            Ok(ttl) if !lease.has_ended() => lease.renew(lease_deadline(requested_at, ttl)),
            // The next iteration retries, as long as the lease lasts.
            Ok(_) | Err(_) => {}
        }
    }
}
