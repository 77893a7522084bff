//! Generates the certificates for the TLS tests, and sets up a test cluster (`Site`) whose programs use them.

use std::fs;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use client::Security;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::site::Site;
use super::wait::TIMEOUT;

/// The flags of a server with a valid certificate.
pub const SERVER: &str = "--cacert ca.pem --cert server.pem --key server-key.pem";
/// The flags that make `tinykv-ctl` connect without TLS, ignoring the test cluster's certificates.
pub const NO_TLS_FLAGS: &str = "--cacert= --cert= --key=";

/// A certificate authority (CA). Each method's `adjust` changes the new certificate before it is signed.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// The intermediate CA certificates that follow each certificate from this CA, in PEM format.
    chain: String,
}

impl Authority {
    /// Creates a self-signed CA.
    pub fn root(adjust: impl FnOnce(&mut CertificateParams)) -> Authority {
        let params = authority_params("test CA", adjust);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        Authority { issuer, chain: String::new() }
    }

    /// Creates a CA that this one has signed.
    pub fn intermediate(&self, adjust: impl FnOnce(&mut CertificateParams)) -> Authority {
        let params = authority_params("intermediate test CA", adjust);
        let issuer = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &self.issuer).unwrap();
        Authority { chain: issuer.pem() + &self.chain, issuer }
    }

    /// Returns the CA's own certificate.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Writes a certificate for a server at 127.0.0.1 to `<name>.pem`, and its key to `<name>-key.pem`.
    pub fn issue(&self, site: &Site, name: &str, adjust: impl FnOnce(&mut CertificateParams)) {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.extended_key_usages = vec![ClientAuth, ServerAuth];
        adjust(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem() + &self.chain;
        fs::write(site.path(&format!("{name}.pem")), certificate).unwrap();
        fs::write(site.path(&format!("{name}-key.pem")), key.serialize_pem()).unwrap();
    }
}

fn authority_params(name: &str, adjust: impl FnOnce(&mut CertificateParams)) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    adjust(&mut params);
    params
}

/// Returns an `adjust` for [`Authority`] that makes a certificate expire after `lifetime`.
pub fn expires_in(lifetime: Duration) -> impl FnOnce(&mut CertificateParams) {
    move |params| params.not_after = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap() + lifetime
}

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
    site_with_authority().0
}

/// Like [`site_with_tls`], but also returns the cluster's CA.
pub fn site_with_authority() -> (Site, Authority) {
    let mut site = Site::new();
    let write = |name: &str, text: String| fs::write(site.path(name), text).unwrap();
    let (ca, other_ca) = (Authority::root(|_| ()), Authority::root(|_| ()));
    write("ca.pem", ca.pem());
    write("other-ca.pem", other_ca.pem());
    write("both-cas.pem", ca.pem() + &other_ca.pem());
    ca.issue(&site, "server", |_| ());
    ca.issue(&site, "client", |params| params.extended_key_usages = vec![ClientAuth]);
    ca.issue(&site, "expired", |params| params.not_after = date_time_ymd(2001, 1, 1));
    ca.issue(&site, "future", |params| params.not_before = date_time_ymd(3001, 1, 1));
    let wrong_name = rcgen::SanType::DnsName("elsewhere.invalid".try_into().unwrap());
    ca.issue(&site, "elsewhere", |params| params.subject_alt_names = vec![wrong_name]);
    other_ca.issue(&site, "foreign", |_| ());
    let section = "[security]\nca-path = 'ca.pem'\ncert-path = 'server.pem'\nkey-path = 'server-key.pem'\n";
    write("store.toml", fs::read_to_string(site.path("store.toml")).unwrap() + section);
    site.set_env("TINYKV_CACERT", "ca.pem");
    site.set_env("TINYKV_CERT", "client.pem");
    site.set_env("TINYKV_KEY", "client-key.pem");
    (site, ca)
}

/// Returns a test cluster that uses TLS ([`site_with_tls`]), with a scheduler and one store running.
pub fn one_store() -> Site {
    let mut site = site_with_tls();
    site.start_scheduler(&format!("--replicas 1 --manual {SERVER}"));
    site.start_store(1);
    site
}

/// A client's TLS connection.
pub type Tls = StreamOwned<ClientConnection, TcpStream>;

/// Connects to `port` with the certificate `name`, or without one. Like a browser, it offers HTTP/2 and
/// HTTP/1.1.
pub fn connect(site: &Site, port: u16, name: Option<&str>) -> Tls {
    let certificate = |name: &str| CertificateDer::from_pem_file(site.path(&format!("{name}.pem"))).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate("ca")).unwrap();
    #[expect(deprecated, reason = "the provider is ring, as in the servers")]
    let config = ClientConfig::builder().with_root_certificates(roots);
    let mut config = match name {
        None => config.with_no_client_auth(),
        Some(name) => {
            let key = PrivateKeyDer::from_pem_file(site.path(&format!("{name}-key.pem"))).unwrap();
            config.with_client_auth_cert(vec![certificate(name)], key).unwrap()
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let socket = TcpStream::connect(site.address(port)).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    StreamOwned::new(
        ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap()).unwrap(),
        socket,
    )
}
