//! The state shared by all gRPC handlers. A request reaches the core if this scheduler is the leader, and is
//! otherwise rejected with the leader's address.

mod deadlocks;
mod etcd_api;
mod monitoring;
mod pd;
mod placement;
mod recovery;
mod safe_point;
mod streams;

use std::fmt::{Arguments, Display};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use proto::pdpb::*;
use runtime::connections::ConnectionSlot;
use runtime::deadlocks::WaitGraph;
use runtime::tls::Security;
use scheduler::Cluster;
use tonic::{Request, Response, Status};

pub use self::streams::mark_connection_busy;
use crate::clock::now_ms;
use crate::conditions::Reports;
use crate::durable::Durable;
use crate::etcd::{self, Members};
use crate::leadership::{Decided, DependsOn, Leadership, Lease};
use crate::storage_health::{STALLED, StorageHealth};

/// The longest time that a client's request waits for a newly started scheduler to become ready. The
/// scheduler is ready once enough stores have told it which ids and timestamps are already in use. This limit
/// is below the 3 s timeout of TinyKV's clients.
const WAIT_FOR_REPORTS: Duration = Duration::from_millis(2500);
/// The polling interval of a request that waits for a newly started scheduler to become ready. The scheduler
/// is ready once enough stores have told it which ids and timestamps are already in use.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The lag of the system clock behind the scheduler's timestamps, in milliseconds, at which a warning is
/// logged.
const CLOCK_LAG_WARNING_MS: u64 = 15_000;

/// The shortest time without a heartbeat after which a store is reported as down, in milliseconds. Stores
/// send one every two seconds.
const HEALTH_TIMEOUT_MS_MIN: u64 = 5000;

/// The result of a gRPC method.
type Reply<T> = Result<Response<T>, Status>;

/// Serves one cluster. Cheap to clone.
#[derive(Clone)]
pub struct Service {
    inner: Arc<Inner>,
}

struct Inner {
    role: RwLock<Role>,
    /// The address that clients should use.
    address: String,
    security: Security,
    reports: Mutex<Reports>,
    /// The milliseconds without a heartbeat after which a store counts as dead.
    store_dead_after_ms: u64,
    /// Whether the system clock lagged behind the scheduler's timestamps at the last check. It is remembered
    /// so that only the start and the end of a lag are logged.
    is_clock_behind: AtomicBool,
    /// The deadlock detector's graph of which transactions wait for each other's locks, across all stores.
    waits: Mutex<WaitGraph>,
}

#[derive(Default)]
struct Role {
    /// The cluster state and the thread that persists it. It is `None` unless this scheduler is the leader.
    leadership: Option<Arc<Leadership>>,
    members: Members,
    /// The reason why there is no leader, if there is none.
    reason: String,
}

impl Service {
    /// Creates a service that knows no leader yet and advertises `address`. The service lets a store register
    /// at a new address only after `store_dead_after` without a heartbeat from the old one, so that two
    /// copies of a store never run at once.
    pub fn new(security: Security, address: String, store_dead_after: Duration) -> Service {
        let role = Role { reason: "this scheduler has just been started".to_owned(), ..Role::default() };
        let store_dead_after_ms = store_dead_after.as_millis() as u64;
        let (role, is_clock_behind) = (RwLock::new(role), AtomicBool::new(false));
        Service {
            inner: Arc::new(Inner {
                role,
                address,
                security,
                reports: Mutex::default(),
                store_dead_after_ms,
                is_clock_behind,
                waits: Mutex::default(),
            }),
        }
    }

    /// Makes this scheduler the permanent leader of `cluster`, whose state is on `disk`. Use this when there
    /// is only one scheduler.
    pub fn lead_alone(&self, cluster: Cluster, disk: Box<dyn Durable>) -> Arc<Leadership> {
        let member = etcd::Member { id: 1, address: self.inner.address.clone() };
        let cluster_id = Some(cluster.config().cluster_id);
        let leadership = Leadership::new(cluster, disk, Lease::until(None));
        self.lead(
            leadership.clone(),
            Members { leader: Some(member.clone()), all: vec![member], cluster_id },
        );
        leadership
    }

    /// Makes this scheduler act as the leader: from now on, it serves requests from the cluster state in
    /// `leadership`.
    pub fn lead(&self, leadership: Arc<Leadership>, members: Members) {
        self.set_role(Role { leadership: Some(leadership), members, reason: String::new() });
    }

    /// Puts this scheduler into follower mode, in which it redirects clients to the leader that `members`
    /// names. If there is no leader, clients get an error with the reason `reason`. If this scheduler was the
    /// leader, waits until its storage is closed.
    pub async fn follow(&self, members: Members, reason: &str) {
        // A cluster's id never changes, so keep the known one.
        let cluster_id = members.cluster_id.or(self.role().members.cluster_id);
        let members = Members { cluster_id, ..members };
        let before = self.set_role(Role { leadership: None, members, reason: reason.to_owned() });
        if let Some(leadership) = before.leadership {
            leadership.close(reason).await;
        }
    }

    /// Ends this scheduler's leadership for a planned stop, if it leads.
    pub(crate) fn resign(&self) {
        let leadership = self.role().leadership.clone();
        leadership.inspect(|leadership| leadership.resign());
    }

    /// Updates the list of members without changing this scheduler's role.
    pub fn set_members(&self, members: Members) {
        self.inner.role.write().unwrap_or_else(PoisonError::into_inner).members = members;
    }

    fn set_role(&self, role: Role) -> Role {
        std::mem::replace(&mut *self.inner.role.write().unwrap_or_else(PoisonError::into_inner), role)
    }

    fn role(&self) -> RwLockReadGuard<'_, Role> {
        self.inner.role.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the handle to the cluster state that the leading scheduler holds, or a `not leader` status if
    /// this scheduler is not the leader.
    fn leadership(&self) -> Result<Arc<Leadership>, Status> {
        let role = self.role();
        role.leadership.clone().ok_or_else(|| {
            // Clients match on the words "not leader", and then look for the leader.
            Status::unavailable(match &role.members.leader {
                Some(leader) => format!("not leader: the leader is the scheduler at {}", leader.address),
                None => format!("not leader, and no leader is known: {}", role.reason),
            })
        })
    }

    /// Returns the state of this scheduler's storage. A standby has none, and so no problem.
    pub(crate) fn storage_health(&self) -> StorageHealth {
        self.role().leadership.as_deref().map(Leadership::storage_health).unwrap_or_default()
    }

    /// Returns this scheduler's TLS settings.
    pub(crate) fn security(&self) -> &Security {
        &self.inner.security
    }

    /// Returns the URL of the scheduler at `address`.
    pub(crate) fn url_of(&self, address: &str) -> String {
        format!("{}://{address}", self.inner.security.scheme())
    }

    /// Returns the schedulers and the leader that this scheduler knows.
    pub(crate) fn members(&self) -> Members {
        self.role().members.clone()
    }

    /// Runs the closure `action` on the cluster state, passing it the milliseconds since this scheduler
    /// became the leader.
    fn decide<T>(
        &self,
        depends_on: DependsOn,
        action: impl FnOnce(&mut Cluster, u64) -> T,
    ) -> Result<Decided<T>, Status> {
        let leadership = self.leadership()?;
        let decided = leadership.decide(depends_on, |cluster| {
            // In the other order, a pause between the two readings would set the cluster's time ahead.
            let (system_ms, age_ms) = (now_ms(), leadership.age_ms());
            self.advance_clock(cluster, system_ms, age_ms);
            action(cluster, age_ms)
        });
        decided.map_err(stopping_status)
    }

    /// Runs the closure `action` on the cluster state, and returns its result once all of the scheduler's
    /// decisions so far are durable. Fails if this scheduler is no longer the leader.
    pub(crate) async fn with_cluster<T>(&self, action: impl FnOnce(&mut Cluster) -> T) -> Result<T, Status> {
        self.with_cluster_and_time(|cluster, _| action(cluster)).await
    }

    /// Runs the closure `action` on the cluster state, passing it the milliseconds since this scheduler
    /// became the leader. Like [`Service::with_cluster`], returns the result once the scheduler's decisions
    /// so far are durable.
    pub(crate) async fn with_cluster_and_time<T>(
        &self,
        action: impl FnOnce(&mut Cluster, u64) -> T,
    ) -> Result<T, Status> {
        let decided = self.decide(DependsOn::Decisions, action)?;
        decided.wait_durable().await.map_err(stopping_status)
    }

    /// Waits until the scheduler's state can be trusted, and then runs the closure `action` on it. Requests
    /// that allocate ids or timestamps, or that change stores or options, use this function.
    ///
    /// A scheduler that has just started may have loaded an outdated state, and could allocate an id or
    /// timestamp a second time. To prevent that, each store reports how high the ids and timestamps allocated
    /// so far can be. This function waits for those reports, normally from at least a majority of the stores.
    pub(crate) async fn with_ready_cluster<T>(
        &self,
        action: impl FnOnce(&mut Cluster, u64) -> T,
    ) -> Result<T, Status> {
        self.wait_for_reports(DependsOn::Decisions).await?;
        let result = self
            .with_cluster_and_time(|cluster, now| check_ready(cluster, now).map(|()| action(cluster, now)));
        result.await?
    }

    async fn wait_for_reports(&self, depends_on: DependsOn) -> Result<(), Status> {
        let deadline = Instant::now() + WAIT_FOR_REPORTS;
        while let Err(reason) =
            self.decide(depends_on, check_ready)?.wait_durable().await.map_err(stopping_status)?
        {
            if Instant::now() >= deadline {
                return Err(reason);
            }
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the scheduler's time for new timestamps, in milliseconds ([`Cluster::time_ms`]). That time
    /// never goes back, so it can be ahead of the system clock.
    pub(crate) fn time_ms(&self, cluster: &mut Cluster, now: u64) -> u64 {
        // `decide` has given it the system time that belongs to `now`.
        cluster.time_ms(0, now)
    }

    /// Lets the cluster's time follow the system clock. Logs a message when the system clock falls far behind,
    /// and another when it has caught up.
    fn advance_clock(&self, cluster: &mut Cluster, system_ms: u64, age_ms: u64) {
        let lag_ms = cluster.time_ms(system_ms, age_ms) - system_ms;
        let is_behind = &self.inner.is_clock_behind;
        if lag_ms >= CLOCK_LAG_WARNING_MS && !is_behind.swap(true, Ordering::Relaxed) {
            log::warn!(
                "the system clock is {} s behind the timestamps that the scheduler allocates, so it has \
                 probably been set back. Timestamps advance by the monotonic clock until the system clock \
                 catches up",
                lag_ms / 1000
            );
        } else if lag_ms == 0 && is_behind.swap(false, Ordering::Relaxed) {
            log::info!("the system clock is no longer behind the timestamps that the scheduler allocates");
        }
    }

    /// Returns the address that this scheduler advertises.
    pub(crate) fn address(&self) -> &str {
        &self.inner.address
    }

    /// Returns the milliseconds without a heartbeat after which a store counts as dead.
    pub(crate) fn store_dead_after_ms(&self) -> u64 {
        self.inner.store_dead_after_ms
    }

    /// Returns the milliseconds after which a missing heartbeat counts as a failure when the cluster's health
    /// is assessed.
    pub(crate) fn health_timeout_ms(&self) -> u64 {
        self.store_dead_after_ms().max(HEALTH_TIMEOUT_MS_MIN)
    }

    fn cluster_id(&self) -> u64 {
        self.role().members.cluster_id.unwrap_or_default()
    }

    fn check_header(&self, header: Option<&RequestHeader>) -> Result<(), Status> {
        self.leadership()?;
        let (requested_id, cluster_id) = (header.map_or(0, |header| header.cluster_id), self.cluster_id());
        if requested_id == cluster_id {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "this scheduler serves cluster {cluster_id}, but the request is for cluster {requested_id}: \
             check the scheduler's address, or get the cluster id with GetMembers"
        )))
    }

    pub(crate) fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { cluster_id: self.cluster_id(), error: None })
    }
}

/// Like [`Cluster::check_ready`], with the gRPC status that says what the scheduler waits for.
pub(crate) fn check_ready(cluster: &mut Cluster, now_ms: u64) -> Result<(), Status> {
    cluster.check_ready(now_ms).map_err(|reason| match cluster.rebuild_status() {
        // Clients retry after `ABORTED`, and do not conclude that the scheduler is down.
        Some(rebuild) => Status::aborted(rebuild.to_string()),
        None => Status::unavailable(reason.to_string()),
    })
}

/// Returns the status for requests that arrive after a leadership has ended, or while it is stalled.
fn stopping_status(reason: String) -> Status {
    Status::unavailable(if reason == STALLED {
        reason
    } else {
        format!("the scheduler is stopping: {reason}")
    })
}

/// Returns the gRPC status for a rejected request that a retry would not help.
pub(crate) fn rejected(reason: impl Display) -> Status {
    Status::failed_precondition(reason.to_string())
}

/// Logs an administrative change, with the address that asked for it.
pub(crate) fn log_change<T>(request: &Request<T>, change: Arguments<'_>) {
    let from = request.extensions().get::<Arc<ConnectionSlot>>().and_then(|slot| slot.ends.remote_addr);
    let from = from.map_or("an unknown address".to_owned(), |addr| addr.to_string());
    log::info!("administrative change from {from}: {change}");
}

#[cfg(test)]
mod tests {
    use scheduler::cluster::ClusterConfig;

    use super::*;
    use crate::disk::Disk;

    #[tokio::test]
    async fn a_slow_request_does_not_set_the_time_ahead() {
        let folder = tempfile::tempdir().unwrap();
        let service = Service::new(Security::default(), "here".to_owned(), Duration::ZERO);
        let cluster = Cluster::new(ClusterConfig { cluster_id: 7, replicas: 1 });
        service.lead_alone(cluster, Box::new(Disk::open(folder.path()).unwrap()));
        for pause in [Duration::from_millis(200), Duration::ZERO] {
            let time_ms = service.with_cluster_and_time(|cluster, now| {
                std::thread::sleep(pause);
                service.time_ms(cluster, now)
            });
            // Both clocks are rounded to milliseconds.
            assert!(time_ms.await.unwrap() <= now_ms() + 1);
        }
    }
}
