//! Tests which connections the servers' ports accept. The tests connect with rustls directly, because they
//! must present invalid certificates, which TinyKV's own client does not send.

use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use proto::kvrpcpb::RawGetRequest;
use rpc::tikvpb::tikv_client::TikvClient;
use runtime::connections::ConnectionLimit;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_stream::StreamExt;

use crate::support::certificates::{NO_TLS_FLAGS, connect, flags, one_store, security, site_with_tls};
use crate::support::site::until;
use crate::support::wait::TIMEOUT;

/// The ports of the scheduler, of the store, and of the store's status page.
const PORTS: [u16; 3] = [2379, 20161, 20181];
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEALTH_CHECK: &[u8] = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";

/// Sends `request`, and returns the start of the response.
fn exchange(stream: &mut (impl Read + Write), request: &[u8]) -> io::Result<String> {
    stream.write_all(request)?;
    let mut response = [0; 9];
    stream.read_exact(&mut response)?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

#[test]
fn every_port_requires_a_certificate_from_the_clusters_ca() {
    let site = one_store();
    for port in PORTS {
        let request = if port == 20181 { HEALTH_CHECK } else { HTTP2_PREFACE };
        let mut accepted = connect(&site, port, Some("client"));
        exchange(&mut accepted, request).unwrap();
        assert_eq!(accepted.conn.alpn_protocol(), Some(&b"http/1.1"[..]), "a browser must not get HTTP/2");
        for name in [None, Some("foreign"), Some("expired"), Some("future")] {
            let error = exchange(&mut connect(&site, port, name), request).unwrap_err();
            assert!(error.to_string().contains("received fatal alert"), "{port}, {name:?}: {error}");
        }
        let (mut plain, mut response) = (TcpStream::connect(site.address(port)).unwrap(), String::new());
        plain.write_all(HEALTH_CHECK).unwrap();
        plain.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 400") && response.contains("use https://"), "{response}");
    }
    for port in [2379, 20181] {
        assert_eq!(exchange(&mut connect(&site, port, Some("client")), HEALTH_CHECK).unwrap(), "HTTP/1.1 ");
    }
    let status = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut store = TikvClient::connect(format!("http://{}", site.address(20161))).await.unwrap();
        store.raw_get(RawGetRequest::default()).await.unwrap_err()
    });
    assert_eq!(status.code(), tonic::Code::Unauthenticated, "{status}");
    assert!(status.message().contains("requires TLS"), "{status}");
}

#[test]
fn rejected_connections_do_not_flood_the_log() {
    let site = one_store();
    for _ in 0..100 {
        exchange(&mut connect(&site, 2379, None), HTTP2_PREFACE).unwrap_err();
    }
    site.expect_log("scheduler", "it has no certificate");
    // There is one line every 30 s.
    assert!(site.log("scheduler").matches("rejected a connection").count() < 10);
}

#[test]
fn tls_errors_explain_why_a_client_cannot_connect() {
    let site = one_store();
    for (arguments, expected) in [
        (NO_TLS_FLAGS.to_owned(), "this server requires TLS"),
        (flags("ca", "foreign"), "the server rejected this program's certificate"),
        (flags("other-ca", "foreign"), "the server's certificate is not signed by a trusted CA"),
        (
            format!("--scheduler {}", site.address(2379).replace("127.0.0.1", "localhost")),
            "the server's certificate is not valid for the host localhost: add localhost",
        ),
    ] {
        // On a loaded machine, an attempt may time out instead.
        until(expected, || {
            let error = site.run(&format!("tinykv-ctl {arguments} stores")).unwrap_err();
            if error.contains(expected) && !error.contains("is it running?") { Ok(()) } else { Err(error) }
        });
    }
}

#[test]
fn running_servers_switch_to_another_ca() {
    let site = one_store();
    site.ctl("put a 1");
    let replace = |name: &str, replacement: &str| {
        fs::copy(site.path(replacement), site.path("next.pem")).unwrap();
        fs::rename(site.path("next.pem"), site.path(name)).unwrap();
    };
    fs::copy(site.path("ca.pem"), site.path("old-ca.pem")).unwrap();
    replace("ca.pem", "both-cas.pem");
    site.ctl(&format!("{} get a", flags("old-ca", "foreign")));

    // The new certificate does not match the old key, so the server keeps its previous pair.
    replace("server.pem", "foreign.pem");
    until("the scheduler notices the new certificate", || {
        site.ctl(&format!("{} stores", flags("old-ca", "client")));
        Some(site.log("scheduler")).filter(|log| !log.contains("does not match")).map_or(Ok(()), Err)
    });
    replace("server-key.pem", "foreign-key.pem");
    replace("ca.pem", "other-ca.pem");
    assert_eq!(site.ctl(&format!("{} get a", flags("other-ca", "foreign"))), "1\n");
    until("the old CA is no longer trusted", || {
        let error = site.run(&format!("tinykv-ctl {} stores", flags("both-cas", "client"))).err();
        error.filter(|error| error.contains("the server rejected")).ok_or(String::new())
    });
}

#[tokio::test]
async fn stalled_handshakes_stay_within_the_limit_and_block_no_client() {
    const LIMIT: usize = 4;
    let site = site_with_tls();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, limit) = (listener.local_addr().unwrap().to_string(), ConnectionLimit::new(LIMIT));
    let mut incoming = security(&site, "ca", "server").incoming(listener, limit.clone());
    let mut stalled = Vec::new();
    for _ in 0..5 * LIMIT {
        let mut socket = tokio::net::TcpStream::connect(&address).await.unwrap();
        // The start of a TLS record whose body never arrives.
        socket.write_all(&[22, 3, 1, 1, 0]).await.unwrap();
        stalled.push(socket);
    }

    let client = security(&site, "ca", "client");
    let connecting = client.connect(client.endpoint(&address).unwrap().connect_timeout(TIMEOUT));
    tokio::select! {
        accepted = incoming.next() => drop(accepted.unwrap().unwrap()),
        ended = connecting => panic!("the client was not accepted: {ended:?}"),
    }
    assert!(limit.open_connections() <= LIMIT);
    // The oldest connections were evicted, and the others reach the handshake's deadline.
    for mut socket in stalled {
        drop(tokio::time::timeout(TIMEOUT, socket.read_to_end(&mut Vec::new())).await.unwrap());
    }
}

#[tokio::test]
async fn a_client_gives_up_on_a_server_that_stalls_the_handshake() {
    let site = site_with_tls();
    let silent_server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = security(&site, "ca", "client");
    let endpoint = client.endpoint(&silent_server.local_addr().unwrap().to_string()).unwrap();
    let error = client.connect(endpoint.connect_timeout(Duration::from_millis(100))).await.unwrap_err();
    assert!(!runtime::tls::is_tls_error(&error.to_string()), "a frozen server has no TLS error: {error}");
    client.check_exposure("0.0.0.0:1", false).unwrap();
}
