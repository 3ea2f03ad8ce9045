//! TLS of programs that call a coordinator.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, WantsClientCert, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme, WantsVerifier,
};

use crate::alpn;
use crate::error::TlsError;
use crate::files::{certificates, private_key, read};
use crate::loaded::may_identify;
use crate::succession::{self, Offer};

/// Files of a program that calls a coordinator, in PEM format.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientFiles {
    /// Authorities that the coordinator must have its certificate from; `None` for those of this system.
    pub ca: Option<PathBuf>,
    /// Certificate and private key of the program.
    pub identity: Option<(PathBuf, PathBuf)>,
}

impl ClientFiles {
    /// Reads the files. `protocol` is the one that the program speaks, such as `h2`.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn config(&self, protocol: &str) -> Result<ClientConfig, TlsError> {
        let authorities = self.ca.as_deref().map(TrustedAuthorities::in_file).transpose()?;
        self.config_with(authorities, protocol)
    }

    /// Like [`Self::config`], with CAs that are loaded already.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn config_with(
        &self,
        authorities: Option<TrustedAuthorities>,
        protocol: &str,
    ) -> Result<ClientConfig, TlsError> {
        let mut protocols = vec![protocol.as_bytes().to_owned()];
        let builder = if let Some(current) = authorities {
            protocols.push(alpn::CLUSTER_CA.to_owned());
            builder()?
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(ServerVerifier::new(Trust::File(current))))
        } else {
            let mut roots = RootCertStore::empty();
            // Some systems have certificates that cannot be used. The others suffice.
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            builder()?.with_root_certificates(roots)
        };
        let mut config = self.identify(builder)?;
        config.alpn_protocols = protocols;
        Ok(config)
    }

    /// Adds the certificate of the program, if it has one.
    fn identify(
        &self,
        builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    ) -> Result<ClientConfig, TlsError> {
        let Some((certificate, key)) = &self.identity else {
            return Ok(builder.with_no_client_auth());
        };
        let paths = (certificate.clone(), key.clone());
        let last = Mutex::new(read_identity(&paths)?);
        Ok(builder.with_client_cert_resolver(Arc::new(CurrentIdentity { paths, last })))
    }
}

/// Shows the certificate that is in its file at the time of a handshake.
#[derive(Debug)]
struct CurrentIdentity {
    paths: (PathBuf, PathBuf),
    last: Mutex<Arc<CertifiedKey>>,
}

impl ResolvesClientCert for CurrentIdentity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let mut last = self.last.lock();
        match read_identity(&self.paths) {
            Ok(current) if may_identify(&current.cert[0]) => *last = current,
            // The two files are replaced one after the other.
            unusable => tracing::debug!(error = ?unusable.err(), "The previous certificate stays in use"),
        }
        // A node with a token may have a certificate only for serving.
        may_identify(&last.cert[0]).then(|| Arc::clone(&last))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

fn read_identity((certificate, key): &(PathBuf, PathBuf)) -> Result<Arc<CertifiedKey>, TlsError> {
    let chain = certificates(certificate, &read(certificate)?)?;
    let identity = CertifiedKey::from_der(chain, private_key(key, &read(key)?)?, &ring::default_provider());
    identity.map(Arc::new).map_err(|error| TlsError::Pair {
        certificate: certificate.clone(),
        key: key.clone(),
        reason: error.to_string(),
    })
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, TlsError> {
    ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| TlsError::Setup(error.to_string()))
}

/// Returns a configuration for health checks, which accepts every certificate, as Kubernetes does. Nothing secret is sent,
/// and a check on the same host has no name to compare.
///
/// # Errors
/// [`TlsError::Setup`].
pub fn unverified() -> Result<ClientConfig, TlsError> {
    let verifier = Arc::new(ServerVerifier::new(Trust::All));
    let builder = builder()?.dangerous().with_custom_certificate_verifier(verifier);
    Ok(builder.with_no_client_auth())
}

/// Returns a configuration that accepts only the certificate with this name, at any address. `roots` is in PEM format.
///
/// # Errors
/// If the roots or the name are invalid.
pub fn for_joined_node(roots: &str, name: &str) -> Result<ClientConfig, TlsError> {
    let (authorities, own) = joined_node(roots, name)?;
    Ok(builder()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier::new(Trust::One(authorities, own))))
        .with_no_client_auth())
}

/// Returns true if [`for_joined_node`] would accept these certificates now.
pub fn is_joined_node(roots: &str, name: &str, chain: &[Vec<u8>]) -> bool {
    let chain: Vec<_> = chain
        .iter()
        .map(|der| CertificateDer::from(der.as_slice()))
        .collect();
    let (Ok((authorities, name)), [own, others @ ..]) = (joined_node(roots, name), chain.as_slice()) else {
        return false;
    };
    authorities
        .verifier
        .verify_server_cert(own, others, &name, &[], UnixTime::now())
        .is_ok()
}

fn joined_node(roots: &str, name: &str) -> Result<(Authorities, ServerName<'static>), TlsError> {
    let own = ServerName::try_from(name.to_owned()).map_err(|_| TlsError::Host(name.to_owned()))?;
    let origin = Path::new("tls.node_ca_file of the coordinator");
    Ok((Authorities::of(origin, roots.into())?, own))
}

/// The servers that a client accepts.
#[derive(Debug)]
enum Trust {
    All,
    File(TrustedAuthorities),
    One(Authorities, ServerName<'static>),
}

/// The CAs that are in a file at the time of a handshake, with the changes that were learned since it was written. Clones share them.
#[derive(Debug, Clone)]
pub struct TrustedAuthorities {
    path: PathBuf,
    last: Arc<Mutex<Authorities>>,
}

#[derive(Debug)]
struct Authorities {
    /// Content of the file.
    content: Vec<u8>,
    trust: succession::Trust,
    verifier: Arc<WebPkiServerVerifier>,
}

impl Authorities {
    fn of(path: &Path, content: Vec<u8>) -> Result<Self, TlsError> {
        let trust = succession::Trust {
            listed: Vec::new(),
            pinned: certificates(path, &content)?
                .iter()
                .map(|der| der.to_vec())
                .collect(),
        };
        Self::with(path, content, trust)
    }

    fn with(path: &Path, content: Vec<u8>, trust: succession::Trust) -> Result<Self, TlsError> {
        let invalid = |reason: String| TlsError::Certificate {
            path: path.to_owned(),
            reason,
        };
        let mut roots = RootCertStore::empty();
        for certificate in trust.all() {
            roots
                .add(certificate.into())
                .map_err(|error| invalid(error.to_string()))?;
        }
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::new(ring::default_provider()));
        let verifier = verifier.build().map_err(|error| invalid(error.to_string()))?;
        Ok(Self {
            content,
            trust,
            verifier,
        })
    }
}

impl TrustedAuthorities {
    /// Reads a file.
    ///
    /// # Errors
    /// If it has no usable certificate.
    pub fn in_file(path: &Path) -> Result<Self, TlsError> {
        Ok(Self {
            path: path.to_owned(),
            last: Arc::new(Mutex::new(Authorities::of(path, read(path)?)?)),
        })
    }

    /// Returns the configuration of a client without a certificate, which follows these CAs.
    ///
    /// # Errors
    /// [`TlsError::Setup`].
    pub fn config(&self, protocol: &str) -> Result<ClientConfig, TlsError> {
        ClientFiles::default().config_with(Some(self.clone()), protocol)
    }

    /// Follows an offer in memory. Returns true if other CAs are trusted now.
    ///
    /// # Errors
    /// If a new CA cannot be used; then nothing has changed.
    pub fn learn(&self, offer: &Offer) -> Result<bool, TlsError> {
        let mut last = self.last.lock();
        let trust = last.trust.after(offer);
        let has_changed = BTreeSet::from_iter(trust.all()) != BTreeSet::from_iter(last.trust.all());
        *last = Authorities::with(&self.path, last.content.clone(), trust)?;
        Ok(has_changed)
    }

    fn verifier(&self) -> Arc<WebPkiServerVerifier> {
        let mut last = self.last.lock();
        let reloaded = read(&self.path).and_then(|content| {
            if content != last.content {
                *last = Authorities::of(&self.path, content)?;
            }
            Ok(())
        });
        if let Err(error) = reloaded {
            tracing::debug!(%error, "The previous CA certificates stay in use");
        }
        Arc::clone(&last.verifier)
    }
}

#[derive(Debug)]
struct ServerVerifier {
    authorities: Trust,
    provider: CryptoProvider,
}

impl ServerVerifier {
    fn new(authorities: Trust) -> Self {
        Self {
            authorities,
            provider: ring::default_provider(),
        }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match &self.authorities {
            Trust::One(roots, own) => roots
                .verifier
                .verify_server_cert(certificate, others, own, ocsp, now),
            Trust::File(authorities) => {
                authorities
                    .verifier()
                    .verify_server_cert(certificate, others, name, ocsp, now)
            }
            Trust::All => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}
