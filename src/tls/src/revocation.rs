//! Certificates that are no longer accepted.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::subject::Subject;

/// Serial numbers of revoked certificates. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Revoked(pub(crate) Arc<RwLock<BTreeSet<String>>>);

impl Revoked {
    pub(crate) fn contains(&self, serial: &str) -> bool {
        self.0.read().contains(serial)
    }
}

/// Refuses revoked certificates during the handshake, which tells the client the reason.
#[derive(Debug)]
pub(crate) struct RevokingVerifier {
    pub(crate) inner: Arc<dyn ClientCertVerifier>,
    pub(crate) is_mandatory: bool,
    pub(crate) revoked: Revoked,
}

impl ClientCertVerifier for RevokingVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.inner.verify_client_cert(certificate, others, now)?;
        if Subject::of(certificate).is_some_and(|subject| self.revoked.contains(&subject.serial)) {
            return Err(CertificateError::Revoked.into());
        }
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
