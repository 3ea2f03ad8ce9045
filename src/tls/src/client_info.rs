//! What a connection tells about its client.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use crate::subject::Subject;

/// A client, as its connection shows it. Clones see the same connection.
#[derive(Debug, Clone, Default)]
pub struct ClientInfo {
    /// Address of the client, or of the last proxy.
    pub address: Option<SocketAddr>,
    /// Set when the connection is encrypted and the client has a certificate.
    pub(crate) certificate: Arc<OnceLock<Subject>>,
    pub(crate) was_admitted: Arc<AtomicBool>,
}

impl ClientInfo {
    /// Returns the subject of the verified certificate of the client. It is known before the first request arrives.
    pub fn certificate(&self) -> Option<&Subject> {
        self.certificate.get()
    }

    /// Records that the client had the permission for a request that needs one.
    pub fn note_admission(&self) {
        self.was_admitted.store(true, Ordering::Relaxed);
    }

    /// Returns true if the client has shown neither a certificate nor a permission.
    pub fn is_stranger(&self) -> bool {
        self.certificate().is_none() && !self.was_admitted.load(Ordering::Relaxed)
    }
}
