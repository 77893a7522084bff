//! Tests restarts after which the scheduler knows no leader, or the stores have other addresses.

use client::pd::Pd;
use proto::pdpb::{GetRegionRequest, RequestHeader};
use rpc::pdpb::pd_client::PdClient;

use crate::support::cluster::Cluster;
use crate::support::site::Site;
use crate::support::{assert_contains, channel};

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_scheduler_guesses_a_running_leader_only_for_third_party_clients() {
    let mut cluster = Cluster::start(3).await;
    let last_address = cluster.stores[2].as_ref().unwrap().addr.to_string();
    for index in 0..3 {
        cluster.stop_store(index).await;
    }
    cluster.stop_scheduler().await;
    cluster.start_scheduler(3).await;
    let mut pd = Pd::connect(&cluster.scheduler_addr()).await.unwrap();
    let info = pd.region_at(b"k").await.unwrap();
    assert_eq!([info.leader, pd.region(info.region.id).await.unwrap().leader], [None, None]);

    let header = Some(RequestHeader { cluster_id: pd.cluster_id() });
    let mut plain_client = PdClient::new(channel(cluster.scheduler_addr()).await);
    let request = GetRegionRequest { header, region_key: "k".into() };
    let response = plain_client.get_region(request.clone()).await.unwrap().into_inner();
    assert_eq!((response.leader, response.header.unwrap().error.is_some()), (None, true));
    // One store of three elects no leader.
    cluster.start_store_with(2, |config| config.server.addr = last_address.clone()).await;
    let guess = plain_client.get_region(request).await.unwrap().into_inner().leader.unwrap();
    assert_eq!(pd.store(guess.store_id).await.unwrap().address, last_address);
    assert_eq!(pd.region_at(b"k").await.unwrap().leader, None);
    cluster.stop().await;
}

#[test]
fn two_stores_swap_addresses_via_an_unused_address() {
    let mut site = Site::start(3, "--store-dead-after 5");
    site.ctl("put a 1");
    let [first, second, unused] = [20161, 20162, 20164].map(|port| site.address(port).to_owned());
    ["store1", "store2"].into_iter().for_each(|name| site.kill(name));
    site.set_address(20162, &first);
    site.spawn_store(2);
    assert_contains(&site.wait_for_exit("store2").1, &["first start store 1 at an unused one"]);

    site.set_address(20161, &unused);
    site.start_store(1);
    site.kill("store1");
    site.start_store(2);
    site.set_address(20161, &second);
    site.start_store(1);
    // The two stores must now reach each other.
    site.kill("store3");
    site.ctl("put b 2");
    assert_eq!(site.ctl("scan"), "a\t1\nb\t2\n");
}
