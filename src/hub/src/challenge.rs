//! Proves to a CA that the hub controls its host name, within a TLS handshake (TLS-ALPN-01, RFC 8737).

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::ServerConfig;
use rustls::crypto::ring::{default_provider, sign};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::certificate::CertificateError;

pub(crate) const PROTOCOL: &[u8] = b"acme-tls/1";

/// The proof that the port shows while a certificate is being ordered. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Challenge(Arc<Mutex<Option<Arc<ServerConfig>>>>);

impl Challenge {
    /// Shows this digest of a key authorization from now on.
    pub(crate) fn set(&self, host: &str, digest: &[u8]) -> Result<(), CertificateError> {
        let mut params = CertificateParams::new([host.to_owned()])?;
        params.custom_extensions = vec![CustomExtension::new_acme_identifier(digest)];
        let key = KeyPair::generate()?;
        let certificate = params.self_signed(&key)?;
        // The usual constructor would parse the certificate, and refuse its critical extension.
        let signer = sign::any_supported_type(&key.into())?;
        let proof = SingleCertAndKey::from(CertifiedKey::new(vec![certificate.into()], signer));
        let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(proof));
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        *self.0.lock() = Some(Arc::new(config));
        Ok(())
    }

    pub(crate) fn clear(&self) {
        *self.0.lock() = None;
    }

    pub(crate) async fn answer(&self, stream: TcpStream) -> io::Result<()> {
        let config = self.0.lock().clone();
        let config = config.ok_or_else(|| io::Error::other("no certificate is being ordered"))?;
        TlsAcceptor::from(config).accept(stream).await?.shutdown().await
    }
}
