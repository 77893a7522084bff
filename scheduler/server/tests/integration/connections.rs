//! Tests a scheduler that receives more connections than its limit allows.

use std::process::Command;

use launcher::Process;
use launcher::TIMEOUT;
use proto::pdpb::*;
use rpc::pdpb::pd_client::PdClient;
use tokio::net::TcpStream;
use tokio_stream::StreamExt;
use tonic::transport::Channel;

async fn with_timeout<T>(description: &str, step: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, step)
        .await
        .unwrap_or_else(|_| panic!("it never happens that {description}"))
}

/// Connects a client, and returns it with the request header for the cluster that it found.
async fn client(addr: &str) -> (PdClient<Channel>, Option<RequestHeader>) {
    let mut pd = PdClient::connect(format!("http://{addr}")).await.unwrap();
    let members = pd.get_members(GetMembersRequest { header: None }).await.unwrap().into_inner();
    let cluster_id = members.header.unwrap().cluster_id;
    (pd, Some(RequestHeader { cluster_id }))
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_block_neither_new_clients_nor_open_streams() {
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
    let (sender, requests) = tokio::sync::mpsc::unbounded_channel();
    let requests = tokio_stream::wrappers::UnboundedReceiverStream::new(requests);
    sender.send(TsoRequest { header, count: 1 }).unwrap();
    let mut timestamps = pd.tso(requests).await.unwrap().into_inner();
    with_timeout("a timestamp comes", timestamps.next()).await.unwrap().unwrap();

    let mut idle = Vec::new();
    for _ in 0..140 {
        idle.push(with_timeout("a client is heard", client(&addr)).await);
    }
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(with_timeout("a connection is accepted", TcpStream::connect(&addr)).await.unwrap());
    }
    let (mut new_client, header) = with_timeout("a newcomer is heard", client(&addr)).await;
    new_client.alloc_id(AllocIdRequest { header }).await.unwrap();
    sender.send(TsoRequest { header, count: 1 }).unwrap();
    with_timeout("the stream goes on", timestamps.next()).await.unwrap().unwrap();
    scheduler.check_running().unwrap();
    drop((idle, silent));
}
