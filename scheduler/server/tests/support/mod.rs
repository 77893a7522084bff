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
const AGAIN: Duration = Duration::from_millis(20);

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
        (0..3).for_each(|place| schedulers.start_scheduler(place));
        schedulers.leader().await;
        schedulers
    }

    /// Starts the scheduler with index `place`.
    pub fn start_scheduler(&mut self, place: usize) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tinyscheduler-server"));
        command.args(["--addr", &self.addresses[place], "--replicas", "1"]);
        // One member is down.
        command.args(["--etcd", &format!("http://127.0.0.1:1,{}", self.etcd.url)]);
        self.processes[place] = Some(Process::spawn(&mut command, &self.log(place)).unwrap());
    }

    /// Kills the scheduler with index `place`.
    pub fn kill_scheduler(&mut self, place: usize) {
        self.processes[place] = None;
    }

    fn log(&self, place: usize) -> PathBuf {
        self.dir.path().join(format!("scheduler{place}.log"))
    }

    /// Returns the index of the scheduler that reports itself as the leader.
    pub async fn leader(&self) -> usize {
        let began = Instant::now();
        loop {
            if let Ok(leader) = Leader::find(&self.addresses).await {
                return self.addresses.iter().position(|address| *address == leader.address).unwrap();
            }
            if began.elapsed() > TIMEOUT {
                let log = |place| std::fs::read_to_string(self.log(place)).unwrap_or_default();
                panic!("no scheduler leads:\n{}\n{}\n{}", log(0), log(1), log(2));
            }
            tokio::time::sleep(AGAIN).await;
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
        let told = connect(address).get_members(GetMembersRequest { header: None }).await?.into_inner();
        let urls = told.leader.ok_or_else(|| Status::unavailable("nobody leads"))?.client_urls;
        let address = urls[0].strip_prefix("http://").unwrap().to_owned();
        let mut pd = connect(&address);
        // Only the leader itself can confirm that it leads.
        let told = pd.get_members(GetMembersRequest { header: None }).await?.into_inner();
        if told.leader.is_none_or(|leader| leader.client_urls != urls) {
            return Err(Status::unavailable("it leads no more"));
        }
        let cluster_id = told.header.unwrap().cluster_id;
        Ok(Leader { pd, header: Some(RequestHeader { cluster_id }), address })
    }
}

/// Returns a client for the scheduler at `address`, whether or not it leads.
pub fn connect(address: &str) -> PdClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    PdClient::new(endpoint.timeout(TIMEOUT).connect_lazy())
}
