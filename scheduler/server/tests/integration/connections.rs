//! Tests a scheduler that receives more connections than its limit allows.

use std::process::Command;

use launcher::Process;
use launcher::TIMEOUT;
use proto::pdpb::*;
use rpc::pdpb::pd_client::PdClient;
use tokio::net::TcpStream;
use tokio_stream::StreamExt;
use tonic::transport::Channel;

async fn in_time<T>(what: &str, step: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, step).await.unwrap_or_else(|_| panic!("it never happens that {what}"))
}

/// Connects a client, and returns it with the request header for the cluster that it found.
async fn client(addr: &str) -> (PdClient<Channel>, Option<RequestHeader>) {
    let mut pd = PdClient::connect(format!("http://{addr}")).await.unwrap();
    let members = pd.get_members(GetMembersRequest { header: None }).await.unwrap().into_inner();
    let cluster_id = members.header.unwrap().cluster_id;
    (pd, Some(RequestHeader { cluster_id }))
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_lock_nobody_out_and_streams_go_on() {
    let dir = tempfile::tempdir().unwrap();
    // Set the soft and the hard limit, so that the scheduler cannot raise its limit.
    let mut command = Command::new("sh");
    command
        .args(["-c", "ulimit -n 128 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_tinyscheduler-server")])
        .args(["--addr", "127.0.0.1:0", "--path"])
        .arg(dir.path().join("scheduler"));
    let mut scheduler = Process::spawn(&mut command, &dir.path().join("log")).unwrap();
    let addr = scheduler.wait_for_line("scheduler listens on ").unwrap();

    let (mut pd, header) = client(&addr).await;
    let (ask, questions) = tokio::sync::mpsc::unbounded_channel();
    let questions = tokio_stream::wrappers::UnboundedReceiverStream::new(questions);
    ask.send(TsoRequest { header, count: 1 }).unwrap();
    let mut timestamps = pd.tso(questions).await.unwrap().into_inner();
    in_time("a timestamp comes", timestamps.next()).await.unwrap().unwrap();

    let mut idle = Vec::new();
    for _ in 0..140 {
        idle.push(in_time("a client is heard", client(&addr)).await);
    }
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(in_time("a connection is accepted", TcpStream::connect(&addr)).await.unwrap());
    }
    let (mut newcomer, header) = in_time("a newcomer is heard", client(&addr)).await;
    newcomer.alloc_id(AllocIdRequest { header }).await.unwrap();
    ask.send(TsoRequest { header, count: 1 }).unwrap();
    in_time("the stream goes on", timestamps.next()).await.unwrap().unwrap();
    scheduler.check_running().unwrap();
    drop((idle, silent));
}
