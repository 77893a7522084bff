//! Validates `host:port` addresses before a server listens on them or advertises them.

use std::net::{IpAddr, SocketAddr};

/// Checks an address to listen on. Port 0 lets the system choose.
///
/// # Errors
/// The address is not of the form `host:port`. The message shows an example.
pub fn check_listen(address: &str) -> Result<(), String> {
    if address.contains("://") {
        return Err("write the address as host:port, without a scheme; certificates turn on TLS".to_owned());
    }
    split_host_port(address)
        .map(|_| ())
        .ok_or_else(|| "write the address as host:port, such as 127.0.0.1:20160".to_owned())
}

/// Checks an address that other processes will connect to.
///
/// # Errors
/// The address is malformed, or has a wildcard host or port 0.
pub fn check_connect(address: &str) -> Result<(), String> {
    check_listen(address)?;
    match split_host_port(address) {
        Some((host, _)) if is_wildcard(host) => {
            Err("other machines cannot connect to a wildcard address: use a specific IP address or host \
                 name"
                .to_owned())
        }
        Some((_, 0)) => Err("other machines cannot connect to port 0: use a specific port".to_owned()),
        _ => Ok(()),
    }
}

/// Checks a server's listen address, and its advertised address if it has a separate one.
///
/// # Errors
/// An address is invalid, or `addr` is a wildcard and no address is advertised. The message names the option.
pub fn check_server(addr: &str, advertised: Option<&str>) -> Result<(), String> {
    check_listen(addr).map_err(|reason| format!("invalid addr {addr:?}: {reason}"))?;
    match advertised {
        Some(address) => {
            check_connect(address).map_err(|reason| format!("invalid advertise_addr {address:?}: {reason}"))
        }
        None if split_host_port(addr).is_some_and(|(host, _)| is_wildcard(host)) => Err(format!(
            "addr is the wildcard address {addr:?}, to which other machines cannot connect: set \
             --advertise-addr to a reachable address of this machine"
        )),
        None => Ok(()),
    }
}

/// Returns the address to advertise for a socket that listens on `addr`. If `addr` has a wildcard host such
/// as `0.0.0.0`, the host is taken from `advertised_addr`, an address that this machine already advertises.
pub fn advertised(addr: SocketAddr, advertised_addr: &str) -> String {
    match split_host_port(advertised_addr) {
        Some((host, _)) if addr.ip().is_unspecified() => format!("{host}:{}", addr.port()),
        _ => addr.to_string(),
    }
}

/// Splits an address into host and port. An IPv6 host must be in brackets, since it contains colons.
fn split_host_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let unbracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let is_host = match unbracketed.len() == host.len() {
        true => !host.is_empty() && !host.contains([':', '/', ' ', '[', ']']),
        false => unbracketed.parse::<IpAddr>().is_ok(),
    };
    port.parse().ok().filter(|_| is_host).map(|port| (host, port))
}

fn is_wildcard(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    ip.is_ok_and(|ip| ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_host_and_a_port() {
        for valid in ["127.0.0.1:20160", "0.0.0.0:0", "db-1.example.org:80", "[::1]:20160", "[::]:20160"] {
            assert_eq!(check_listen(valid), Ok(()), "{valid}");
        }
        for invalid in
            ["", "nowhere", "20160", ":20160", "host:", "host:99999", "http://host:1", "::1:20160", "[x]:1"]
        {
            assert!(check_listen(invalid).is_err_and(|reason| reason.contains("host:port")), "{invalid}");
        }
    }

    #[test]
    fn an_unreachable_address_is_not_advertised() {
        for invalid in ["0.0.0.0:20160", "[::]:20160", "store-1:0"] {
            assert!(check_connect(invalid).is_err(), "{invalid}");
            assert!(check_server("127.0.0.1:0", Some(invalid)).is_err(), "{invalid}");
        }
        assert!(check_server("0.0.0.0:20160", None).is_err_and(|reason| reason.contains("--advertise-addr")));
        assert_eq!(check_server("0.0.0.0:20160", Some("store-1:20160")), Ok(()));
        assert_eq!(check_server("127.0.0.1:0", None), Ok(()));
    }

    #[test]
    fn a_wildcard_host_is_replaced_by_the_advertised_one() {
        let wildcard = "0.0.0.0:20180".parse().unwrap();
        assert_eq!(advertised(wildcard, "store-1:20160"), "store-1:20180");
        assert_eq!(advertised("10.0.0.1:20180".parse().unwrap(), "store-1:20160"), "10.0.0.1:20180");
    }
}
