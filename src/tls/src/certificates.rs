//! Certificates in use. They are replaced when their files change.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::{Mutex, RwLock};
use rustls::{ClientConfig, ServerConfig};

use crate::error::TlsError;
use crate::files::{Contents, TlsFiles};
use crate::loaded::{Loaded, Port, Validity};

/// The certificates of this process. Clones share them.
#[derive(Clone)]
pub struct Certificates(Arc<Shared>);

struct Shared {
    files: TlsFiles,
    /// Contents of the files that are in use.
    used: Mutex<Contents>,
    current: RwLock<Arc<Loaded>>,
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

impl Certificates {
    /// Loads certificates. An expired one is accepted, so that a replica can start again.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let contents = files.read()?;
        let loaded = Loaded::new(&files, &contents)?;
        Ok(Self(Arc::new(Shared {
            files,
            used: Mutex::new(contents),
            current: RwLock::new(Arc::new(loaded)),
        })))
    }

    /// Checks if the files have changed, and uses the new ones. Open connections continue.
    pub fn reload(&self) -> NewFiles {
        let Shared { files, used, current } = &*self.0;
        let contents = match files.read() {
            Ok(contents) => contents,
            Err(error) => return NewFiles::Unusable(error),
        };
        let mut used = used.lock();
        if *used == contents {
            return NewFiles::Unchanged;
        }
        match Loaded::new(files, &contents) {
            Ok(loaded) if loaded.certificate.end <= SystemTime::now() => {
                NewFiles::Unusable(TlsError::Expired {
                    path: files.certificate.clone(),
                })
            }
            Ok(loaded) => {
                *used = contents;
                *current.write() = Arc::new(loaded);
                NewFiles::InUse
            }
            Err(error) => NewFiles::Unusable(error),
        }
    }

    /// Returns when the certificates in use expire.
    pub fn expiry(&self) -> Expiry {
        let current = self.current();
        Expiry {
            certificate: current.certificate,
            ca: current.ca,
        }
    }

    pub(crate) fn server(&self, port: Port) -> Option<Arc<ServerConfig>> {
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
