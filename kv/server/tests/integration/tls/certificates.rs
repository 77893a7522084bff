//! Generates the certificates for the TLS tests, and sets up a test cluster (`Site`) whose programs use them.

use std::fs;

use client::Security;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};

use crate::support::site::Site;

/// The flags of a server with a valid certificate.
pub const SERVER: &str = "--cacert ca.pem --cert server.pem --key server-key.pem";
/// The flags that make `tinykv-ctl` connect without TLS, ignoring the test cluster's certificates.
pub const PLAIN: &str = "--cacert= --cert= --key=";

/// Returns the TLS flags of a program that trusts the CA in `<ca>.pem`, and presents the certificate
/// `<name>.pem` with the key `<name>-key.pem`.
pub fn flags(ca: &str, name: &str) -> String {
    format!("--cacert {ca}.pem --cert {name}.pem --key {name}-key.pem")
}

/// Returns the TLS settings for a client that runs inside the test's process. The client trusts the CA in
/// `<ca>.pem`. It presents the certificate `<name>.pem`, with the key `<name>-key.pem`.
pub fn security(site: &Site, ca: &str, name: &str) -> Security {
    let [ca, cert, key] = [ca, name, &format!("{name}-key")].map(|name| site.path(&format!("{name}.pem")));
    Security::load(ca, cert, key).unwrap()
}

/// Returns a test deployment (`Site`) whose stores and `tinykv-ctl` use TLS. Its directory holds the
/// certificates below. Each certificate `NAME.pem` has its key in `NAME-key.pem`.
///
/// | name | certificate |
/// |---|---|
/// | `ca`, `other-ca`, `both-cas` | the cluster's CA, another one with the same name, and both in one file |
/// | `server`, `client` | valid for a server at 127.0.0.1, and for a client only |
/// | `expired`, `future` | like `server`, but outside their validity periods |
/// | `elsewhere` | like `server`, for another host |
/// | `foreign` | like `server`, from the other CA |
pub fn site_with_tls() -> Site {
    let mut site = Site::new();
    let write = |name: &str, text: String| fs::write(site.path(name), text).unwrap();
    let [ca, other] = [(); 2].map(|()| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, "test CA");
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    });
    write("ca.pem", ca.pem());
    write("other-ca.pem", other.pem());
    write("both-cas.pem", ca.pem() + &other.pem());
    for name in ["server", "client", "expired", "future", "elsewhere", "foreign"] {
        let host = if name == "elsewhere" { "elsewhere.invalid" } else { "127.0.0.1" };
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.extended_key_usages = vec![ClientAuth, ServerAuth];
        match name {
            "client" => params.extended_key_usages = vec![ClientAuth],
            "expired" => params.not_after = date_time_ymd(2001, 1, 1),
            "future" => params.not_before = date_time_ymd(3001, 1, 1),
            _ => {}
        }
        let (key, issuer) = (KeyPair::generate().unwrap(), if name == "foreign" { &other } else { &ca });
        write(&format!("{name}.pem"), params.signed_by(&key, issuer).unwrap().pem());
        write(&format!("{name}-key.pem"), key.serialize_pem());
    }
    let section = "[security]\nca-path = 'ca.pem'\ncert-path = 'server.pem'\nkey-path = 'server-key.pem'\n";
    write("store.toml", fs::read_to_string(site.path("store.toml")).unwrap() + section);
    site.set_env("TINYKV_CACERT", "ca.pem");
    site.set_env("TINYKV_CERT", "client.pem");
    site.set_env("TINYKV_KEY", "client-key.pem");
    site
}

/// Returns a test cluster that uses TLS ([`site_with_tls`]), with a scheduler and one store running.
pub fn one_store() -> Site {
    let mut site = site_with_tls();
    site.start_scheduler(&format!("--replicas 1 --manual {SERVER}"));
    site.start_store(1);
    site
}
