//! Configurations for all ports, built from one set of certificates.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use x509_parser::parse_x509_certificate;

use crate::alpn;
use crate::error::TlsError;
use crate::files::{Contents, TlsFiles, Usage, certificates, private_key};
use crate::revocation::{Revoked, RevokingVerifier};
use crate::subject::{REPLICA, Subject};

/// Longest time before the end of a certificate at which it should have been replaced.
const MAX_NOTICE: Duration = Duration::from_hours(28 * 24);

/// A port of the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// gRPC for storage nodes and clients, who may have a certificate.
    Grpc,
    /// HTTP/1.1 for clients, who may have a certificate.
    Http,
    /// gRPC for replicas, who must have a certificate.
    Peers,
}

/// Certificates that were read from files, ready for use.
pub(crate) struct Loaded {
    grpc: Arc<ServerConfig>,
    http: Arc<ServerConfig>,
    /// `None` without an authority to check replicas against.
    peers: Option<Arc<ServerConfig>>,
    client: Option<Arc<ClientConfig>>,
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    /// Validity of the certificate and of the authority that expire first.
    pub(crate) certificate: Validity,
    pub(crate) ca: Option<Validity>,
    /// Why others that trust the same authorities would refuse this process as their client.
    pub(crate) objection: Option<rustls::Error>,
    served: CertificateDer<'static>,
    /// The served certificate, followed by all intermediate ones of this process, in DER.
    pub(crate) chain: Vec<Vec<u8>>,
    /// The trusted CAs in DER.
    pub(crate) authorities: Vec<Vec<u8>>,
}

/// A certificate of this process with its key.
struct Identity<'f> {
    paths: (&'f Path, &'f Path),
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    validity: Validity,
}

impl<'f> Identity<'f> {
    fn new(paths: (&'f Path, &'f Path), (certificate, key): (&[u8], &[u8])) -> Result<Self, TlsError> {
        let chain = certificates(paths.0, certificate)?;
        // A chain may end with an expired certificate that no client needs.
        let is_current = |other: &&CertificateDer<'_>| {
            Validity::of(paths.0, std::slice::from_ref(other))
                .is_ok_and(|validity| validity.end > SystemTime::now())
        };
        let in_use: Vec<_> = chain[..1]
            .iter()
            .chain(chain[1..].iter().filter(is_current))
            .cloned()
            .collect();
        Ok(Self {
            validity: Validity::of(paths.0, &in_use)?,
            key: private_key(paths.1, key)?,
            paths,
            chain,
        })
    }

    fn error(&self, error: &rustls::Error) -> TlsError {
        TlsError::Pair {
            certificate: self.paths.0.to_owned(),
            key: self.paths.1.to_owned(),
            reason: error.to_string(),
        }
    }

    /// Checks what others would only refuse at the next connection, which may be days later.
    fn check(&self, usage: Usage) -> Result<(), TlsError> {
        let (serves, identifies) = purposes(&self.chain[0]);
        let is_replica = Subject::of(&self.chain[0]).is_some_and(|subject| subject.has_role(REPLICA));
        let problem = match usage {
            _ if !serves => "lacks the extended key usage serverAuth",
            Usage::Node if !identifies => {
                "lacks the extended key usage clientAuth, so the coordinators would refuse it; add that, or give the node a token"
            }
            Usage::Replica if !identifies => {
                "lacks the extended key usage clientAuth, so other replicas would refuse it; add that, or set tls.peer_cert_file to a certificate that has it"
            }
            Usage::Replica if !is_replica => {
                "lacks the organization zephyrfs:replica, so other replicas would refuse it; add that, or set tls.peer_cert_file to a certificate that has it"
            }
            Usage::Server | Usage::Node | Usage::Replica => return Ok(()),
        };
        Err(TlsError::Unsuitable {
            path: self.paths.0.to_owned(),
            problem,
        })
    }

    fn server(
        &self,
        verifier: Option<&Arc<dyn ClientCertVerifier>>,
        protocol: &str,
    ) -> Result<Arc<ServerConfig>, TlsError> {
        let builder = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| self.error(&error))?;
        let builder = match verifier {
            Some(verifier) => builder.with_client_cert_verifier(Arc::clone(verifier)),
            None => builder.with_no_client_auth(),
        };
        let config = builder.with_single_cert(self.chain.clone(), self.key.clone_key());
        let mut config = config.map_err(|error| self.error(&error))?;
        config.alpn_protocols = vec![protocol.as_bytes().to_owned()];
        // A resumed session skips the check of the certificate, and keeps a client from showing its new one.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    fn client(&self, authorities: &Authorities) -> Result<Arc<ClientConfig>, TlsError> {
        let mut config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| self.error(&error))?
            .with_root_certificates(Arc::clone(&authorities.roots))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|error| self.error(&error))?;
        config.alpn_protocols = vec![b"h2".to_vec(), alpn::REPLICA.to_vec()];
        Ok(Arc::new(config))
    }
}

impl Loaded {
    pub(crate) fn new(files: &TlsFiles, contents: &Contents, revoked: &Revoked) -> Result<Self, TlsError> {
        let public = Identity::new(
            (&files.certificate, &files.key),
            (&contents.certificate, &contents.key),
        )?;
        let separate = files.peer.as_ref().zip(contents.peer.as_ref());
        let separate = separate
            .map(|(paths, (certificate, key))| Identity::new((&paths.0, &paths.1), (certificate, key)))
            .transpose()?;
        let peer = separate.as_ref().unwrap_or(&public);
        public.check(Usage::Server)?;
        peer.check(files.usage)?;
        let authorities = files.ca.as_ref().zip(contents.ca.as_ref());
        let authorities = authorities
            .map(|(path, content)| Authorities::new(path, content, revoked))
            .transpose()?;
        let authorities = authorities.as_ref();
        let optional = authorities.map(|authorities| &authorities.optional);
        Ok(Self {
            grpc: public.server(optional, "h2")?,
            http: public.server(optional, "http/1.1")?,
            peers: authorities
                .map(|authorities| peer.server(Some(&authorities.required), "h2"))
                .transpose()?,
            client: authorities
                .map(|authorities| peer.client(authorities))
                .transpose()?,
            verifier: optional.cloned(),
            served: public.chain[0].clone(),
            chain: public
                .chain
                .iter()
                .chain(separate.iter().flat_map(|peer| &peer.chain[1..]))
                .map(|der| der.to_vec())
                .collect(),
            authorities: authorities
                .map(|authorities| authorities.certificates.clone())
                .unwrap_or_default(),
            objection: optional
                .filter(|_| files.usage != Usage::Server)
                .and_then(|verifier| {
                    verifier
                        .verify_client_cert(&peer.chain[0], &peer.chain[1..], UnixTime::now())
                        .err()
                }),
            certificate: std::cmp::min_by_key(public.validity, peer.validity, |validity| validity.end),
            ca: authorities.map(|authorities| authorities.validity),
        })
    }

    /// Checks the certificate of a client as a handshake would now.
    pub(crate) fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        let (Some(verifier), [certificate, others @ ..]) = (&self.verifier, chain) else {
            return Err(rustls::Error::NoCertificatesPresented);
        };
        verifier
            .verify_client_cert(certificate, others, UnixTime::now())
            .map(drop)
    }

    pub(crate) fn is_for(&self, host: &str) -> bool {
        let parsed = ParsedCertificate::try_from(&self.served)
            .ok()
            .zip(ServerName::try_from(host.trim_matches(['[', ']'])).ok());
        parsed.is_some_and(|(certificate, name)| {
            rustls::client::verify_server_name(&certificate, &name).is_ok()
        })
    }

    pub(crate) fn server(&self, port: Port) -> Option<Arc<ServerConfig>> {
        match port {
            Port::Grpc => Some(Arc::clone(&self.grpc)),
            Port::Http => Some(Arc::clone(&self.http)),
            Port::Peers => self.peers.clone(),
        }
    }

    pub(crate) fn client(&self) -> Option<Arc<ClientConfig>> {
        self.client.clone()
    }
}

/// Verifiers that trust the authorities of a file.
struct Authorities {
    optional: Arc<dyn ClientCertVerifier>,
    required: Arc<dyn ClientCertVerifier>,
    roots: Arc<RootCertStore>,
    certificates: Vec<Vec<u8>>,
    validity: Validity,
}

impl Authorities {
    fn new(path: &Path, content: &[u8], revoked: &Revoked) -> Result<Self, TlsError> {
        let trusted = certificates(path, content)?;
        let invalid = |reason: String| TlsError::Certificate {
            path: path.to_owned(),
            reason,
        };
        let mut roots = RootCertStore::empty();
        for certificate in &trusted {
            roots
                .add(certificate.clone())
                .map_err(|error| invalid(error.to_string()))?;
        }
        let roots = Arc::new(roots);
        let provider = Arc::new(ring::default_provider());
        let verifier = |is_mandatory| {
            let builder =
                WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
            let inner = builder.build().map_err(|error| invalid(error.to_string()))?;
            Ok::<_, TlsError>(Arc::new(RevokingVerifier {
                inner,
                is_mandatory,
                revoked: revoked.clone(),
            }))
        };
        Ok(Self {
            optional: verifier(false)?,
            required: verifier(true)?,
            validity: Validity::of(path, &trusted)?,
            certificates: trusted.iter().map(|der| der.to_vec()).collect(),
            roots,
        })
    }
}

/// Validity of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// End of the validity.
    pub end: SystemTime,
    /// Time at which the certificate should have been replaced: four weeks before the end, or less if it is valid for a
    /// short time.
    pub renew_by: SystemTime,
}

impl Validity {
    /// Says when the certificate of this kind ends, if it should have been replaced by now.
    pub fn warning(&self, kind: &str) -> Option<String> {
        (self.renew_by <= SystemTime::now()).then(|| {
            format!(
                "{kind} valid until {}",
                ::time::OffsetDateTime::from(self.end).date()
            )
        })
    }

    /// Returns the validity of the certificate that expires first.
    pub(crate) fn of(path: &Path, certificates: &[CertificateDer<'_>]) -> Result<Self, TlsError> {
        let mut first = Self {
            end: time(i64::MAX),
            renew_by: time(i64::MAX),
        };
        for certificate in certificates {
            let (_, parsed) = parse_x509_certificate(certificate).map_err(|error| TlsError::Certificate {
                path: path.to_owned(),
                reason: error.to_string(),
            })?;
            let [begin, end] =
                [parsed.validity().not_before, parsed.validity().not_after].map(|at| time(at.timestamp()));
            if end < first.end {
                let lifetime = end.duration_since(begin).unwrap_or_default();
                let renew_by = end - MAX_NOTICE.min(lifetime / 4);
                first = Self { end, renew_by };
            }
        }
        Ok(first)
    }
}

/// Converts seconds since 1970. Certificates without an end have the year 9999, and later times may not be representable.
pub(crate) fn time(seconds: i64) -> SystemTime {
    let seconds = u64::try_from(seconds).unwrap_or_default();
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.min(u64::from(u32::MAX) << 8))
}

/// Returns whether a certificate may be used by a server, and by a client.
fn purposes(certificate: &[u8]) -> (bool, bool) {
    let parsed = parse_x509_certificate(certificate).ok();
    let listed = parsed
        .as_ref()
        .and_then(|(_, parsed)| parsed.extended_key_usage().ok()?);
    listed.map_or((true, true), |listed| {
        (listed.value.server_auth, listed.value.client_auth)
    })
}

/// Returns true if a client may use a certificate.
pub(crate) fn may_identify(certificate: &[u8]) -> bool {
    purposes(certificate).1
}
