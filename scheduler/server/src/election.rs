//! Several schedulers, of which one leads: the others wait, and send whoever asks to it.
//!
//! ```text
//!            nobody leads, and this one was first          state is loaded
//!   follows ──────────────────────────────────▶ elected ──────────────────▶ leads
//!      ▲                                                                      │
//!      └──────────── the lease ran out, or a write has failed ◀───────────────┘
//! ```
//!
//! Leading rests on a lease of etcd, which a scheduler renews several times while it lasts. By its own clock the lease ends earlier than by
//! etcd's: so it has fallen silent before anybody else can lead, and what the next one gives out is higher than all that it has given.
//! No machine's clock may lose a tenth on another's, or stand still while the machine is suspended.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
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

/// A scheduler that has died is missed after so many seconds.
const LEASE_SECONDS: i64 = 3;
/// A lease is renewed so often.
const RENEW: Duration = Duration::from_millis(500);
/// Time between two looks at who leads.
const LOOK: Duration = Duration::from_millis(200);
/// Wait after something has failed.
const AGAIN: Duration = Duration::from_millis(500);

/// A scheduler among others.
pub struct Candidate {
    /// Where all of them meet.
    pub etcd: Etcd,
    /// Where it answers.
    pub service: Service,
    /// Where others find it.
    pub address: String,
    /// What a new cluster begins with.
    pub config: ClusterConfig,
    /// How eagerly regions are moved.
    pub placement: placement::Options,
}

impl Candidate {
    /// Follows and leads, until `stopped` says so. Then another one can lead at once.
    pub async fn run(self, stopped: watch::Receiver<bool>) {
        if let Err(error) = self.run_with(stopped, false).await {
            log::error!("{error:#}");
        }
    }

    /// The same. If `rebuilds`, `config` names an existing cluster, whose state etcd may lack.
    ///
    /// # Errors
    /// A newer release wrote the state. This scheduler could never serve it, so it stays out of the election.
    pub(crate) async fn run_with(self, mut stopped: watch::Receiver<bool>, rebuilds: bool) -> Result<()> {
        let mut last = String::new();
        loop {
            let session = match self.etcd.format().await {
                Ok(format) => {
                    check_format(format).context("cannot use this etcd")?;
                    Session::begin(&self.etcd, &self.address).await
                }
                Err(error) => Err(error),
            };
            let why = match session {
                Ok(session) => {
                    let why = tokio::select! {
                        _ = stopped.wait_for(|stopped| *stopped) => None,
                        why = self.take_part(&session, rebuilds) => Some(why),
                    };
                    self.service.follow(Members::default(), "the scheduler has lost its lease").await;
                    session.end().await;
                    why
                }
                Err(error) => Some(error),
            };
            let Some(why) = why.map(|why| format!("{why:#}")) else { return Ok(()) };
            if why != last {
                log::warn!("{why}");
            }
            self.service.follow(Members::default(), &why).await;
            last = why;
            if tokio::time::timeout(AGAIN, stopped.wait_for(|stopped| *stopped)).await.is_ok() {
                return Ok(());
            }
        }
    }

    /// Follows, and leads when it is elected. Returns why it does neither any more.
    async fn take_part(&self, session: &Session, rebuilds: bool) -> anyhow::Error {
        let follow = async {
            loop {
                let members = self.etcd.members().await?;
                if members.leader.is_none() {
                    match self.etcd.campaign(&self.address, session.id).await? {
                        Some(revision) => return self.lead(session, revision, rebuilds).await,
                        None => continue,
                    }
                }
                if let Some(other) = members.cluster_id.filter(|id| rebuilds && *id != self.config.cluster_id)
                {
                    bail!(
                        "the leading scheduler serves cluster {other}: stop it, so that --rebuild can take effect"
                    );
                }
                self.service.follow(members, "nobody leads yet").await;
                tokio::time::sleep(LOOK).await;
            }
        };
        tokio::select! {
            () = session.lease.ended() => anyhow!("etcd has not renewed this scheduler's lease: does it run?"),
            ended = follow => ended.err().unwrap_or_else(|| anyhow!("it leads no more")),
        }
    }

    async fn lead(&self, session: &Session, revision: i64, rebuilds: bool) -> Result<()> {
        let (etcd, lease, runtime) = (self.etcd.clone(), session.lease.clone(), Handle::current());
        let mut storage = LeaderStorage { etcd, revision, writes: 0, lease: lease.clone(), runtime };
        let config = self.config;
        let loaded = tokio::task::spawn_blocking(move || {
            if rebuilds {
                rebuild::prepare(&mut storage, config)?;
            }
            load(&mut storage, config).map(|cluster| (cluster, storage))
        });
        let (mut cluster, storage) = loaded.await?.context("the state in etcd cannot be loaded")?;
        cluster.set_options(self.placement);
        log::info!("cluster {}: this scheduler leads", cluster.config().cluster_id);
        let leadership = Leadership::new(cluster, Box::new(storage), lease);
        self.service.lead(leadership.clone(), self.etcd.members().await?);
        self.keep_members(&leadership).await
    }

    /// Keeps telling clients which other schedulers there are.
    async fn keep_members(&self, leadership: &Arc<Leadership>) -> Result<()> {
        let ended = leadership.ended();
        tokio::pin!(ended);
        loop {
            tokio::select! {
                why = &mut ended => return Err(anyhow!(why)),
                () = tokio::time::sleep(LOOK) => {}
            }
            if let Ok(members) = self.etcd.members().await {
                self.service.set_members(members);
            }
        }
    }
}

/// A lease of etcd, and whoever renews it.
struct Session {
    etcd: Etcd,
    id: i64,
    lease: Lease,
    renewing: AbortHandle,
}

impl Session {
    async fn begin(etcd: &Etcd, address: &str) -> Result<Session> {
        let asked = Instant::now();
        let id = etcd.grant(LEASE_SECONDS).await?;
        let lease = Lease::until(Some(end(asked, Duration::from_secs(LEASE_SECONDS as u64))));
        let renewing = tokio::spawn(renew(etcd.clone(), id, lease.clone())).abort_handle();
        let session = Session { etcd: etcd.clone(), id, lease, renewing };
        etcd.join(address, id).await?;
        Ok(session)
    }

    /// Lets others lead at once; they do in any case when the lease runs out.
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

/// When a lease ends by our clock, which must be before it ends by etcd's: that counts from a moment after `asked`.
fn end(asked: Instant, lasts: Duration) -> Instant {
    asked + lasts * 9 / 10
}

/// Renews a lease until it has ended.
async fn renew(etcd: Etcd, id: i64, lease: Lease) {
    while !lease.has_ended() {
        tokio::time::sleep(RENEW).await;
        let asked = Instant::now();
        match etcd.renew(id).await {
            Ok(Duration::ZERO) => lease.renew(asked),
            Ok(lasts) if !lease.has_ended() => lease.renew(end(asked, lasts)),
            // As long as it lasts, there is time to try again.
            Ok(_) | Err(_) => {}
        }
    }
}
