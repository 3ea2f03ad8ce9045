//! Files with certificates and keys.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::error::TlsError;

/// Larger files are not read. A bundle of all public authorities has a quarter of a megabyte.
const MAX_BYTES: u64 = 4 << 20;

/// The first bytes of a file in DER format, `30 82`, after [`read`].
const DER_START: &str = "0\u{fffd}";

/// Files in PEM format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificate of this process, followed by intermediate ones.
    pub certificate: PathBuf,
    /// Private key of the certificate.
    pub key: PathBuf,
    /// Certificates of the authorities that others must have theirs from; `None` accepts no certificates of clients.
    pub ca: Option<PathBuf>,
    /// Certificate and key for other replicas, if they differ from those for clients.
    pub peer: Option<(PathBuf, PathBuf)>,
    /// What the certificate is needed for besides serving.
    pub usage: Usage,
}

/// What a certificate is needed for besides serving clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// Nothing.
    Server,
    /// It also identifies a storage node to the coordinators.
    Node,
    /// It also identifies a replica to the others.
    Replica,
}

/// Contents of the files, to notice changes.
#[derive(PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) certificate: Vec<u8>,
    pub(crate) key: Vec<u8>,
    pub(crate) ca: Option<Vec<u8>>,
    /// Certificate and key for other replicas.
    pub(crate) peer: Option<(Vec<u8>, Vec<u8>)>,
}

impl TlsFiles {
    pub(crate) fn read(&self) -> Result<Contents, TlsError> {
        Ok(Contents {
            certificate: read(&self.certificate)?,
            key: read(&self.key)?,
            ca: self.ca.as_deref().map(read).transpose()?,
            peer: match &self.peer {
                Some((certificate, key)) => Some((read(certificate)?, read(key)?)),
                None => None,
            },
        })
    }
}

/// Reads a text file, and returns it in UTF-8 without a byte-order mark.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let read = || {
        let mut content = Vec::new();
        File::open(path)?.take(MAX_BYTES + 1).read_to_end(&mut content)?;
        if content.len() as u64 > MAX_BYTES {
            return Err(io::Error::other("the file is too large for certificates"));
        }
        // Comments between the objects may have any encoding.
        let (text, ..) = encoding_rs::UTF_8.decode(&content);
        // In joined files, an object may not start at the start of a line. It would be skipped.
        Ok(text.replace("-----BEGIN ", "\n-----BEGIN ").into_bytes())
    };
    read().map_err(|source| TlsError::Read {
        path: path.to_owned(),
        source,
    })
}

/// Decodes all certificates of a file. Other objects in it are skipped.
pub(crate) fn certificates(path: &Path, content: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(content).collect();
    let found = found.map_err(|error| TlsError::Certificate {
        path: path.to_owned(),
        reason: error.to_string(),
    })?;
    if found.is_empty() {
        return Err(missing(path, content, "certificate"));
    }
    Ok(found)
}

/// Returns the first private key of a file, in DER.
///
/// # Errors
/// [`TlsError`] if the file cannot be read, or has no key.
pub fn read_private_key(path: &Path) -> Result<Vec<u8>, TlsError> {
    Ok(private_key(path, &read(path)?)?.secret_der().to_vec())
}

/// Decodes the first private key of a file.
pub(crate) fn private_key(path: &Path, content: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    // The reason could quote the key.
    PrivateKeyDer::from_pem_slice(content).map_err(|_| missing(path, content, "private key"))
}

fn missing(path: &Path, content: &[u8], expected: &'static str) -> TlsError {
    let contains = |text: &[u8]| content.windows(text.len()).any(|part| part == text);
    let hint = if contains(b"ENCRYPTED") {
        "; keys with a password are not supported"
    } else if content.starts_with(DER_START.as_bytes()) {
        "; it is in binary DER format, which openssl converts with -inform der"
    } else {
        ""
    };
    TlsError::Content {
        path: path.to_owned(),
        expected,
        hint,
    }
}

/// Writes a file under another name first, so that a program that reads it sees it whole.
///
/// # Errors
/// Those of the file system.
pub fn write_whole(path: &Path, content: &str, mode: u32) -> io::Result<()> {
    let new = path.with_added_extension("new");
    // A file that an interrupted command left may have other permissions.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut file: File = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&new)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    File::open(std::path::absolute(path)?.with_file_name(""))?.sync_all()
}
