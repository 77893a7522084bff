//! Everything that a cluster does without TLS also works with it.

use std::process::Command;

use launcher::Etcd;
use proto::pdpb::GetMembersRequest;
use rpc::pdpb::pd_client::PdClient;

use crate::support::certificates::{SERVER, one_store, security, site_with_tls};
use crate::support::site::{Site, until};

#[test]
fn a_region_splits_and_moves_to_a_new_store() {
    let mut site = one_store();
    site.ctl("put a 1");
    site.ctl("put z 2");
    site.ctl("region split --raw m");
    site.start_store(2);
    let id_of_store = |site: &Site| Some(site.json("stores").ok()?.get(1)?["store"].clone());
    let store = until("the store registers", || id_of_store(&site).ok_or(String::new()));
    let regions = until("both regions are known", || {
        site.json("region list")
            .and_then(|listed| if listed.len() == 2 { Ok(listed) } else { Err(format!("{listed:?}")) })
    });
    // A new peer can get its data only from a snapshot, and can lead only through Raft messages.
    let region = &regions[1]["region"];
    site.ctl(&format!("region add-peer {region} {store}"));
    site.ctl(&format!("region transfer {region} {store}"));
    site.ctl("put y 3");
    assert_eq!(site.ctl("scan"), "a\t1\ny\t3\nz\t2\n");

    site.kill("store1");
    assert!(site.ctl("recover --lost 1 --yes").contains("ALL DATA in"));
    assert_eq!(site.ctl("scan"), "y\t3\nz\t2\n");
}

#[test]
fn a_backup_is_restored_and_a_scheduler_is_rebuilt() {
    let source = one_store();
    source.ctl("put a 1");
    source.ctl("backup copy");
    let mut target = one_store();
    target.ctl(&format!("restore {}", source.path("copy").display()));
    target.kill("scheduler");
    std::fs::remove_dir_all(target.path("data/scheduler")).unwrap();
    target.start_scheduler(&format!("--replicas 1 --rebuild 127.0.0.1:20161 {SERVER}"));
    assert_eq!(target.ctl("scan"), "a\t1\n");
}

#[test]
fn schedulers_fail_over_through_an_etcd_with_tls() {
    if !Etcd::is_installed_or_skip() {
        return;
    }
    let mut site = site_with_tls();
    let [ca, cert, key] = ["ca.pem", "server.pem", "server-key.pem"].map(|name| site.path(name));
    let etcd = Etcd::start_with_tls(&site.path(""), &ca, &cert, &key).unwrap();
    let start = |site: &mut Site, name, port| {
        let flags = format!("--addr 127.0.0.1:{port} --replicas 1 --etcd {} {SERVER}", etcd.url);
        site.spawn(name, &format!("tinyscheduler-server {flags}"));
    };
    start(&mut site, "first", 2379);
    site.start_store(1);
    site.ctl("put a 1");
    start(&mut site, "second", 2479);
    site.spawn("plain", &format!("tinyscheduler-server --addr 127.0.0.1:0 --etcd {}", etcd.addresses[0]));
    site.expect_log("plain", "If it requires TLS, use https://");

    let (runtime, security) = (tokio::runtime::Runtime::new().unwrap(), security(&site, "ca", "client"));
    let mut urls = [2379, 2479].map(|port| format!("https://{}", site.address(port)));
    urls.sort();
    until("both schedulers are listed with https", || {
        let members = runtime.block_on(async {
            let mut pd = PdClient::new(security.connect_lazy(security.endpoint(&urls[0]).unwrap()));
            pd.get_members(GetMembersRequest::default()).await.map_err(|status| status.to_string())
        })?;
        let mut found: Vec<String> =
            members.into_inner().members.into_iter().flat_map(|member| member.client_urls).collect();
        found.sort();
        if found == urls { Ok(()) } else { Err(format!("{found:?}")) }
    });

    site.stop("first");
    site.kill("store1");
    let flags = "--addr 127.0.0.1:20161 --status-addr '' --scheduler 127.0.0.1:2379,127.0.0.1:2479";
    site.spawn("store1", &format!("tinykv-server --config store.toml --path data/store1 {flags}"));
    assert_eq!(site.ctl(&format!("--scheduler {} get a", urls.join(","))), "1\n");
}

/// LibreSSL otherwise writes the curve's parameters into the key, which rustls rejects.
#[test]
fn tls_guide_names_the_elliptic_curve_of_every_key() {
    let guide = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/src/security.md");
    let guide = std::fs::read_to_string(guide).unwrap().replace("\\\n", "");
    let commands: Vec<&str> = guide.lines().filter(|line| line.contains("-newkey ec")).collect();
    assert!(!commands.is_empty());
    commands.iter().for_each(|command| assert!(command.contains("ec_param_enc:named_curve"), "{command}"));
}

#[test]
fn the_guide_turns_on_tls_in_an_existing_cluster_and_renews_a_certificate() {
    if Command::new("openssl").arg("version").output().is_err() {
        return launcher::skip("openssl is not installed");
    }
    let mut site = Site::start(3, "");
    site.ctl("put old data");
    for name in ["store1", "store2", "store3", "scheduler"] {
        site.stop(name);
    }
    site.follow("security.md", "Create certificates");
    site.follow("security.md", "Start the servers");
    assert!(site.follow("security.md", "Connect a client").contains("world"));
    let get = "get old --ca-path certs/ca.pem --cert-path certs/client.pem --key-path certs/client-key.pem";
    assert_eq!(site.ctl(get), "data\n");

    for _ in 0..2 {
        // The servers are children of the second script.
        let reloads = |site: &Site| site.log("script1").matches("reloaded the TLS").count();
        let before = reloads(&site);
        site.follow("security.md", "Renew certificates");
        until("the servers use the new certificate", || {
            site.ctl(get);
            if reloads(&site) > before { Ok(()) } else { Err(site.log("script1")) }
        });
    }
}
