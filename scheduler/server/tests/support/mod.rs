//! Test helpers that run etcd and several schedulers as processes on loopback, and connect clients to the
//! leading scheduler.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use launcher::{Etcd, Process, TIMEOUT, free_addresses};
use proto::pdpb::*;
use rpc::pdpb::pd_client::PdClient;
use tempfile::TempDir;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// One etcd and three schedulers.
pub struct Schedulers {
    pub etcd: Etcd,
    /// The address of each scheduler.
    pub addresses: Vec<String>,
    processes: Vec<Option<Process>>,
    dir: TempDir,
}

impl Schedulers {
    /// Starts etcd and the schedulers, and waits until one of them leads.
    pub async fn start() -> Schedulers {
        let dir = tempfile::tempdir().unwrap();
        let etcd = Etcd::start(dir.path()).unwrap();
        let addresses = free_addresses(3).unwrap().iter().map(ToString::to_string).collect();
        let mut schedulers = Schedulers { etcd, addresses, processes: vec![None, None, None], dir };
        (0..3).for_each(|index| schedulers.start_scheduler(index));
        schedulers.leader().await;
        schedulers
    }

    /// Starts the scheduler with index `index`.
    pub fn start_scheduler(&mut self, index: usize) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tinyscheduler-server"));
        command.args(["--addr", &self.addresses[index], "--replicas", "1"]);
        // One member is down.
        command.args(["--etcd", &format!("http://127.0.0.1:1,{}", self.etcd.url)]);
        self.processes[index] = Some(Process::spawn(&mut command, &self.log(index)).unwrap());
    }

    /// Kills the scheduler with index `index`.
    pub fn kill_scheduler(&mut self, index: usize) {
        self.processes[index] = None;
    }

    fn log(&self, index: usize) -> PathBuf {
        self.dir.path().join(format!("scheduler{index}.log"))
    }

    /// Returns the index of the scheduler that reports itself as the leader.
    pub async fn leader(&self) -> usize {
        let started = Instant::now();
        loop {
            if let Ok(leader) = Leader::find(&self.addresses).await {
                return self.addresses.iter().position(|address| *address == leader.address).unwrap();
            }
            if started.elapsed() > TIMEOUT {
                let log = |index| std::fs::read_to_string(self.log(index)).unwrap_or_default();
                panic!("no scheduler leads:\n{}\n{}\n{}", log(0), log(1), log(2));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// A connection to the scheduler that leads.
pub struct Leader {
    /// The gRPC client.
    pub pd: PdClient<Channel>,
    /// The header that the test puts into each gRPC request to this scheduler. It carries the cluster's id.
    pub header: Option<RequestHeader>,
    /// The leader's address.
    pub address: String,
}

impl Leader {
    /// Asks the schedulers at `addresses` for the leader, and connects to it.
    pub async fn find(addresses: &[String]) -> Result<Leader, Status> {
        let mut last = Status::unavailable("there are no schedulers");
        for address in addresses {
            match Leader::find_by(address).await {
                Ok(leader) => return Ok(leader),
                Err(status) => last = status,
            }
        }
        Err(last)
    }

    async fn find_by(address: &str) -> Result<Leader, Status> {
        let members = connect(address).get_members(GetMembersRequest { header: None }).await?.into_inner();
        let urls = members.leader.ok_or_else(|| Status::unavailable("nobody leads"))?.client_urls;
        let address = urls[0].strip_prefix("http://").unwrap().to_owned();
        let mut pd = connect(&address);
        // Only the leader itself can confirm that it leads.
        let members = pd.get_members(GetMembersRequest { header: None }).await?.into_inner();
        if members.leader.is_none_or(|leader| leader.client_urls != urls) {
            return Err(Status::unavailable("it leads no more"));
        }
        let cluster_id = members.header.unwrap().cluster_id;
        Ok(Leader { pd, header: Some(RequestHeader { cluster_id }), address })
    }
}

/// Returns a client for the scheduler at `address`, whether or not it leads.
pub fn connect(address: &str) -> PdClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    PdClient::new(endpoint.timeout(TIMEOUT).connect_lazy())
}
