//! Certificates in use. They are replaced when their files change.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, RwLock};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ServerConfig};

use crate::error::TlsError;
use crate::files::{Contents, TlsFiles, Usage};
use crate::issue::Issued;
use crate::loaded::{Loaded, Port, Validity};
use crate::revocation::Revoked;

const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The certificates of this process. Clones share them.
#[derive(Clone)]
pub struct Certificates(Arc<Shared>);

struct Shared {
    files: TlsFiles,
    /// Contents of the files that are in use.
    used: Mutex<Contents>,
    current: RwLock<Arc<Loaded>>,
    revoked: Revoked,
    /// Rises whenever a certificate that was accepted may no longer be.
    generation: AtomicU64,
}

/// The certificate of a client, which must stay valid while its connection is open.
#[derive(Debug)]
pub(crate) struct Accepted {
    certificates: Certificates,
    chain: Vec<CertificateDer<'static>>,
    /// The last check holds for this generation, and until this time.
    generation: u64,
    end: SystemTime,
}

impl Accepted {
    /// Starts to follow a certificate that a handshake accepted, which began at `generation`.
    pub(crate) fn new(
        certificates: Certificates,
        generation: u64,
        chain: &[CertificateDer<'static>],
    ) -> Self {
        let validity = Validity::of(Path::new(""), chain);
        Self {
            certificates,
            chain: chain.to_vec(),
            generation,
            end: validity.map_or(SystemTime::UNIX_EPOCH, |validity| validity.end),
        }
    }

    /// Checks that the certificate has not expired, was not revoked, and still has a trusted authority.
    pub(crate) fn check(&mut self) -> Result<(), rustls::Error> {
        let (generation, now) = (self.certificates.generation(), SystemTime::now());
        if generation != self.generation || now > self.end {
            self.certificates.current().verify(&self.chain)?;
            // The chain may contain an expired certificate that is not needed.
            (self.generation, self.end) = (generation, self.end.max(now + RECHECK_INTERVAL));
        }
        Ok(())
    }
}

/// Validity of the certificates in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry {
    /// The certificate of this process.
    pub certificate: Validity,
    /// The authority that expires first, if any is configured.
    pub ca: Option<Validity>,
}

/// Result of a check for new files.
#[derive(Debug)]
pub enum NewFiles {
    /// The files are those in use.
    Unchanged,
    /// New connections use the new certificates.
    InUse,
    /// The files have changed, and are unusable or incomplete. The previous certificates stay in use.
    Unusable(TlsError),
}

fn warn_about(loaded: &Loaded, files: &TlsFiles) {
    if let Some(reason) = &loaded.objection {
        tracing::warn!(%reason, file = %files.certificate.display(), "The certificate of this process does not verify with its CA file, so coordinators may refuse it");
    }
}

impl Expiry {
    /// Says which certificate should have been replaced by now, if any.
    pub fn warning(&self) -> Option<String> {
        self.certificate
            .warning("certificate")
            .or_else(|| self.ca?.warning("CA"))
    }
}

impl Certificates {
    /// Returns true if clients accept the certificate for a host.
    pub fn is_for(&self, host: &str) -> bool {
        self.current().is_for(host)
    }

    /// Returns the certificate that is served, followed by all intermediate ones of this process, in DER.
    pub fn chain(&self) -> Vec<Vec<u8>> {
        self.current().chain.clone()
    }

    /// Returns the trusted CAs in DER.
    pub fn authorities(&self) -> Vec<Vec<u8>> {
        self.current().authorities.clone()
    }

    /// Loads certificates. An expired one is accepted, so that a replica can start again.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let contents = files.read()?;
        Self::with_contents(files, contents)
    }

    /// Uses a certificate in memory, until [`Self::reload`] finds usable files.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn standing_in_for(files: TlsFiles, issued: Issued) -> Result<Self, TlsError> {
        let contents = Contents {
            certificate: issued.certificate.into_bytes(),
            key: issued.key.into_bytes(),
            ca: None,
            peer: None,
        };
        Self::with_contents(files, contents)
    }

    fn with_contents(files: TlsFiles, contents: Contents) -> Result<Self, TlsError> {
        let revoked = Revoked::default();
        let loaded = Loaded::new(&files, &contents, &revoked)?;
        warn_about(&loaded, &files);
        Ok(Self(Arc::new(Shared {
            files,
            used: Mutex::new(contents),
            current: RwLock::new(Arc::new(loaded)),
            revoked,
            generation: AtomicU64::new(0),
        })))
    }

    /// Checks if the files have changed, and uses the new ones. Open connections continue while their authority is trusted.
    pub fn reload(&self) -> NewFiles {
        let Shared {
            files,
            used,
            current,
            revoked,
            generation,
        } = &*self.0;
        let contents = match files.read() {
            Ok(contents) => contents,
            Err(error) => return NewFiles::Unusable(error),
        };
        let mut used = used.lock();
        if *used == contents {
            return NewFiles::Unchanged;
        }
        match Loaded::new(files, &contents, revoked) {
            Ok(loaded) if loaded.certificate.end <= SystemTime::now() => {
                NewFiles::Unusable(TlsError::Expired {
                    path: files.certificate.clone(),
                })
            }
            // A new list of authorities always applies, because it may withdraw trust.
            Ok(Loaded {
                objection: Some(reason),
                ..
            }) if files.usage == Usage::Replica
                && used.ca == contents.ca
                && current.read().objection.is_none() =>
            {
                let path = files
                    .peer
                    .as_ref()
                    .map_or(&files.certificate, |(path, _)| path)
                    .clone();
                NewFiles::Unusable(TlsError::Certificate {
                    path,
                    reason: format!(
                        "other replicas would refuse it ({reason}); add its CA to every tls.ca_file first"
                    ),
                })
            }
            Ok(loaded) => {
                *used = contents;
                warn_about(&loaded, files);
                *current.write() = Arc::new(loaded);
                generation.fetch_add(1, Ordering::AcqRel);
                NewFiles::InUse
            }
            Err(error) => NewFiles::Unusable(error),
        }
    }

    /// Refuses the certificates with these serial numbers, also on open connections.
    pub fn revoke(&self, serials: BTreeSet<String>) {
        let mut revoked = self.0.revoked.0.write();
        if *revoked != serials {
            *revoked = serials;
            self.0.generation.fetch_add(1, Ordering::AcqRel);
        }
    }

    pub(crate) fn generation(&self) -> u64 {
        self.0.generation.load(Ordering::Acquire)
    }

    /// Returns when the certificates in use expire.
    pub fn expiry(&self) -> Expiry {
        let current = self.current();
        Expiry {
            certificate: current.certificate,
            ca: current.ca,
        }
    }

    /// Returns the configuration of a port with the current certificates; `None` if they do not suit it.
    pub fn server(&self, port: Port) -> Option<Arc<ServerConfig>> {
        self.current().server(port)
    }

    pub(crate) fn client(&self) -> Option<Arc<ClientConfig>> {
        self.current().client()
    }

    fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.0.current.read())
    }
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Certificates").field(&self.0.files).finish()
    }
}
