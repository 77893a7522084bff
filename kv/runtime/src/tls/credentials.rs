//! Reads a program's certificates and key, checks them as its peers would, and reloads them when they change.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::client::{Resumption, WebPkiServerVerifier};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::{CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};

use super::expiry::{CertificateKind, Expiry};
use super::explain;

/// The minimum interval between two checks of whether the TLS certificate and key files have changed on disk.
pub(super) const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// A time after the year 9999, at which every certificate has expired.
const END_OF_TIME: Duration = Duration::from_secs(1 << 38);
/// The maximum size of a PEM file, in bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The paths of a program's TLS files, in PEM format: the trusted CA certificates, its own certificate, and
/// its private key.
#[derive(Clone, Debug)]
pub(super) struct Files {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// Whether a program is a TLS client or a TLS server. Its own certificate is checked to be valid for that
/// role.
pub(super) enum Role {
    Client,
    /// The certificate must be valid for a server with this host name, and also for a client, because servers
    /// connect to each other. The name is `None` for a wildcard address.
    Server(Option<ServerName<'static>>),
}

impl Role {
    pub(super) fn server_at(address: &str) -> Result<Role> {
        let name = server_name(address.rsplit_once(':').map_or(address, |(host, _)| host))?;
        let is_wildcard =
            matches!(&name, ServerName::IpAddress(ip) if std::net::IpAddr::from(*ip).is_unspecified());
        Ok(Role::Server((!is_wildcard).then_some(name)))
    }
}

/// Converts the host of an address to the name that the server's certificate must contain.
pub(super) fn server_name(host: &str) -> Result<ServerName<'static>> {
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
    name.map_err(|_| {
        anyhow!("{host:?} is not a host that a certificate can name: use a DNS name or an IP address")
    })
}

/// The rustls client and server settings, built from the contents of the CA, certificate and key files.
#[derive(Clone)]
pub(super) struct Configs {
    pub client: Arc<ClientConfig>,
    pub server: Arc<ServerConfig>,
}

/// A program's certificates and key.
pub(super) struct Credentials {
    files: Files,
    role: Role,
    loaded: Mutex<LoadedCredentials>,
}

struct LoadedCredentials {
    contents: Contents,
    configs: Configs,
    expiries: Vec<Expiry>,
    checked: Instant,
    /// The error of the last attempt to reload the certificate files. It is kept so that a repeated error is
    /// logged only once.
    error: Option<String>,
}

/// The contents of the three PEM files: the CA certificates, the program's certificate and its private key.
#[derive(PartialEq)]
struct Contents {
    ca: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
}

impl Credentials {
    pub(super) fn load(files: Files, role: Role) -> Result<Arc<Credentials>> {
        let contents = files.read()?;
        let (configs, expiries) = files.parse(&contents, &role)?;
        let loaded = Mutex::new(LoadedCredentials {
            contents,
            configs,
            expiries,
            checked: Instant::now(),
            error: None,
        });
        Ok(Arc::new(Credentials { files, role, loaded }))
    }

    pub(super) fn files(&self) -> &Files {
        &self.files
    }

    pub(super) fn expiries(&self) -> Vec<Expiry> {
        self.lock().expiries.clone()
    }

    /// Returns the TLS settings for a new connection. First reloads the certificate files if they were last
    /// checked [`RELOAD_INTERVAL`] or more ago.
    pub(super) async fn current(self: &Arc<Credentials>) -> Configs {
        if self.claim_reload() {
            let credentials = self.clone();
            // The task fails only while the runtime shuts down.
            drop(tokio::task::spawn_blocking(move || credentials.reload()).await);
        }
        self.lock().configs.clone()
    }

    /// Returns whether it is time to check the certificate files for changes. If so, restarts the interval,
    /// so that only one caller does the check.
    fn claim_reload(&self) -> bool {
        let mut loaded = self.lock();
        let is_due = loaded.checked.elapsed() >= RELOAD_INTERVAL;
        if is_due {
            loaded.checked = Instant::now();
        }
        is_due
    }

    /// Reads the certificate and key files again, and uses their new contents if those are valid. Otherwise
    /// the previous certificates stay in use. That happens during a renewal, for example, when the
    /// certificate has been replaced but its key has not.
    fn reload(&self) {
        let reloaded = self.files.read().and_then(|contents| {
            if contents != self.lock().contents {
                let (configs, expiries) = self.files.parse(&contents, &self.role)?;
                let mut loaded = self.lock();
                (loaded.contents, loaded.configs, loaded.expiries) = (contents, configs, expiries);
                log::info!("reloaded the TLS certificates");
            }
            Ok(())
        });
        let error = reloaded.err().map(|error| format!("{error:#}"));
        let previous = std::mem::replace(&mut self.lock().error, error.clone());
        if let Some(error) = error.filter(|error| Some(error) != previous.as_ref()) {
            log::warn!("the previous TLS certificates stay in use, because reloading failed: {error}");
        }
    }

    fn lock(&self) -> MutexGuard<'_, LoadedCredentials> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Files {
    fn read(&self) -> Result<Contents> {
        Ok(Contents {
            ca: read(&self.ca, "CA certificate")?,
            cert: read(&self.cert, "certificate")?,
            key: read(&self.key, "private key")?,
        })
    }

    fn parse(&self, contents: &Contents, role: &Role) -> Result<(Configs, Vec<Expiry>)> {
        let (authorities, mut roots) = (certificates(&self.ca, &contents.ca)?, RootCertStore::empty());
        for ca in &authorities {
            let added = roots.add(ca.clone());
            added.with_context(|| format!("{} has a damaged certificate: replace it", self.ca.display()))?;
        }
        #[expect(
            deprecated,
            reason = "the crate ring builds much faster than aws-lc, but has no post-quantum algorithms"
        )]
        let (roots, provider) = (Arc::new(roots), Arc::new(ring::default_provider()));
        let chain = certificates(&self.cert, &contents.cert)?;
        // The parser's error is left out, because it may quote the key.
        let key = PrivateKeyDer::from_pem_slice(&contents.key).map_err(|_| {
            anyhow!(
                "{} has no private key: use a key in PEM format, without a passphrase",
                self.key.display()
            )
        })?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build()?;
        let (leaf, issuers) = (&chain[0], &chain[1..]);
        let verify = |time| {
            clients.verify_client_cert(leaf, issuers, time)?;
            match role {
                Role::Server(Some(name)) => {
                    servers.verify_server_cert(leaf, issuers, name, &[], time).map(drop)
                }
                _ => Ok(()),
            }
        };
        self.check(verify, role)?;
        let expiries = self.expiries(&chain, &authorities, &provider);

        let client =
            ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
        let client =
            client.with_webpki_verifier(servers).with_client_auth_cert(chain.clone(), key.clone_key());
        let mut client = client.map_err(|error| self.key_error(&error))?;
        client.alpn_protocols = vec![b"h2".to_vec()];
        let server = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let mut server = server.with_client_cert_verifier(clients).with_single_cert(chain, key)?;
        // Browsers offer both protocols and get the first. gRPC needs HTTP/2, so a web page cannot send gRPC
        // requests with a certificate that an administrator has installed for the status pages.
        server.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
        // A resumed session would skip the check whether a certificate has expired.
        client.resumption = Resumption::disabled();
        (server.session_storage, server.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
        Ok((Configs { client: Arc::new(client), server: Arc::new(server) }, expiries))
    }

    /// Checks that the program's own certificate is valid now. `verify` validates it as of a given time.
    fn check(&self, verify: impl Fn(UnixTime) -> Result<(), Error>, role: &Role) -> Result<()> {
        let Err(error) = verify(UnixTime::now()) else { return Ok(()) };
        let message = format!(
            "the certificate {} {}",
            self.cert.display(),
            explain::describe_certificate_error(&error)
        );
        match (error, role) {
            // A client's CA file only has to contain the CA of the servers.
            (Error::InvalidCertificate(error), Role::Client) if explain::is_untrusted(&error) => Ok(()),
            // Time cures this error, so it must not count as permanent.
            (Error::InvalidCertificate(CertificateError::NotValidYetContext { .. }), _) => {
                Err(io::Error::new(io::ErrorKind::WouldBlock, message).into())
            }
            _ => Err(anyhow!(message)),
        }
    }

    /// Returns the expiries of the certificates that lead from the first of `chain` to one of `authorities`.
    /// Unused certificates in either file are ignored.
    ///
    /// rustls reveals a certificate's dates only in an error, so this validates at other times.
    fn expiries(
        &self,
        chain: &[CertificateDer<'static>],
        authorities: &[CertificateDer<'static>],
        provider: &Arc<CryptoProvider>,
    ) -> Vec<Expiry> {
        let verify = |chain: &[CertificateDer<'static>], roots: &[CertificateDer<'static>], time| {
            let mut store = RootCertStore::empty();
            store.add_parsable_certificates(roots.iter().cloned());
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(store), provider.clone());
            Some(verifier.build().ok()?.verify_client_cert(&chain[0], &chain[1..], time))
        };
        let expired_at = |chain: &[CertificateDer<'static>], time| match verify(chain, authorities, time)? {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
                Some(not_after)
            }
            _ => None,
        };
        let end_of_time = UnixTime::since_unix_epoch(END_OF_TIME);
        let chain_expiry = expired_at(chain, end_of_time);
        let intermediate =
            std::iter::successors(chain_expiry, |time| expired_at(chain, *time)).skip(1).last();
        // A renewed CA certificate has the key of the old one, and the file may hold both.
        let issuers =
            authorities.chunks(1).filter(|ca| matches!(verify(chain, ca, UnixTime::now()), Some(Ok(_))));
        let ca = issuers.filter_map(|ca| expired_at(ca, end_of_time)).max();
        let found = [
            (CertificateKind::Own, &self.cert, chain, chain_expiry),
            (CertificateKind::Intermediate, &self.cert, chain, intermediate),
            (CertificateKind::Ca, &self.ca, authorities, ca),
        ];
        let expiries = found.into_iter().filter_map(|(kind, path, file, time)| {
            let certificate =
                file.chunks(1).find(|certificate| expired_at(certificate, end_of_time) == time)?;
            let not_before =
                match verify(certificate, authorities, UnixTime::since_unix_epoch(Duration::ZERO))? {
                    Err(Error::InvalidCertificate(CertificateError::NotValidYetContext {
                        not_before,
                        ..
                    })) => not_before.as_secs(),
                    _ => 0,
                };
            Some(Expiry { kind, path: path.display().to_string(), not_after: time?.as_secs(), not_before })
        });
        expiries.collect()
    }

    fn key_error(&self, error: &Error) -> anyhow::Error {
        let (key, cert) = (self.key.display(), self.cert.display());
        match error {
            Error::InconsistentKeys(_) => anyhow!(
                "the private key {key} does not match the certificate {cert}: use the key for which the \
                 certificate was issued"
            ),
            _ => anyhow!(
                "the private key {key} is not supported ({error}): use ECDSA with P-256 or P-384, Ed25519, \
                 or RSA with 2048 to 4096 bits"
            ),
        }
    }
}

fn read(path: &Path, description: &str) -> Result<Vec<u8>> {
    let (mut bytes, name) = (Vec::new(), path.display());
    let length = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    let length = length.map_err(|error| {
        let error = anyhow!(
            "cannot read the {description} {name}: {error}. Check the path and the file's permissions"
        );
        crate::mounts::blame_unmounted(error, &[path])
    })?;
    ensure!((length as u64) < FILE_BYTES_MAX, "{name} is too large for a {description}: check the path");
    Ok(bytes)
}

/// Returns the certificates in `pem`, the contents of `path`. There is at least one.
fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    let certificates: Option<Vec<_>> = CertificateDer::pem_slice_iter(pem).map(Result::ok).collect();
    certificates.filter(|certificates| !certificates.is_empty()).with_context(|| {
        format!(
            "{} has no valid certificate: use a PEM file with the line -----BEGIN CERTIFICATE-----",
            path.display()
        )
    })
}
