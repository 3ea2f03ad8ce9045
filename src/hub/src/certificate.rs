//! The certificate that browsers and S3 clients get.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use tokio::time::Instant;
use x509_parser::parse_x509_certificate;
use zephyrfs_runtime::text;
use zephyrfs_server::CertificateReloader;
use zephyrfs_tls::succession::is_signed_by;
use zephyrfs_tls::{Certificates, Issued, NewFiles, TlsError, TlsFiles, Usage, to_pem, write_whole};

use crate::acme::{AcmeServer, Attempt};
use crate::challenge::Challenge;

/// The certificate and its key. In one file, they are replaced together.
const PAIR: &str = "public.pem";
/// A self-signed certificate alone, for clients that are told to trust it.
const SELF_SIGNED: &str = "public.crt";
/// The reason why the last order has failed, for the command that has started the hub.
const FAILURE: &str = "public-certificate-error.txt";

/// The pause after a failed order doubles between these. Let's Encrypt allows five failures in an hour.
const FIRST_RETRY: Duration = Duration::from_mins(2);
const LAST_RETRY: Duration = Duration::from_hours(1);

/// Where the public certificate comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CertificateSource {
    /// The hub orders and renews it.
    Acme(AcmeServer),
    /// The operator provides it.
    Files {
        /// The certificate, followed by intermediate ones.
        certificate: PathBuf,
        /// Its key.
        key: PathBuf,
    },
    /// The hub signs it itself, for a name that no public CA can check.
    SelfSigned,
}

/// Reason why there is no usable certificate.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum CertificateError {
    #[error("the CA at {directory} has issued no certificate: {reason}")]
    Acme { directory: String, reason: String },
    #[error(
        "the CA cannot reach this server at {host} ({reason}); point the name's A and AAAA records to this server, and open TCP port 443 in its firewall and router"
    )]
    NotValidated { host: String, reason: String },
    #[error("by this server's clock, the new certificate is not valid or already old; correct the clock")]
    WrongClock,
    #[error("the certificate in {} is not for {host}", path.display())]
    OtherHost { path: PathBuf, host: String },
    #[error("cannot use {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot create a certificate: {0}")]
    Create(#[from] rcgen::Error),
    #[error("cannot set up TLS: {0}")]
    Setup(#[from] rustls::Error),
}

/// The state of a certificate that the hub orders.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    /// The first or the next one is being ordered.
    Pending,
    /// It is in use.
    Current,
    /// The last order has failed for this reason.
    Failed(String),
}

/// The folder with the files of the public certificate.
#[derive(Debug, Clone)]
pub struct CertificateFolder(pub PathBuf);

fn load(certificate: &Path, key: &Path) -> Result<Certificates, TlsError> {
    Certificates::load(files(certificate, key))
}

fn files(certificate: &Path, key: &Path) -> TlsFiles {
    TlsFiles {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
        ca: None,
        peer: None,
        usage: Usage::Server,
    }
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> CertificateError {
    let path = path.to_owned();
    |source| CertificateError::File { path, source }
}

impl CertificateSource {
    /// Checks the files of the operator, and returns their content for [`CertificateFolder::pair`]. Other sources have none.
    ///
    /// # Errors
    /// If the files are unusable, have expired, or are for another host.
    pub fn read_own(&self, host: &str) -> Result<Option<String>, CertificateError> {
        let Self::Files { certificate, key } = self else {
            return Ok(None);
        };
        let loaded = load(certificate, key)?;
        let path = certificate.clone();
        if !loaded.is_for(host) {
            let host = host.to_owned();
            return Err(CertificateError::OtherHost { path, host });
        }
        if loaded.expiry().certificate.end <= std::time::SystemTime::now() {
            return Err(TlsError::Expired { path }.into());
        }
        let chain: String = loaded.chain().iter().map(|der| to_pem(der)).collect();
        let key_file = text::read_file(key).map_err(file_error(key))?;
        // The file may have the certificates too, which would then be sent twice.
        let objects = key_file.split("-----BEGIN ").skip(1);
        let keys = objects.filter(|object| !object.starts_with("CERTIFICATE"));
        Ok(Some(
            keys.fold(chain, |pair, key| format!("{pair}-----BEGIN {key}\n")),
        ))
    }
}

impl CertificateFolder {
    /// Returns the file with the certificate and its key.
    pub fn pair(&self) -> PathBuf {
        self.0.join(PAIR)
    }

    /// Returns the file with only the self-signed certificate.
    pub fn self_signed(&self) -> PathBuf {
        self.0.join(SELF_SIGNED)
    }

    /// Deletes the certificate, because it is to come from another source.
    ///
    /// # Errors
    /// If a file cannot be deleted.
    pub fn clear(&self) -> Result<(), CertificateError> {
        [PAIR, SELF_SIGNED, FAILURE]
            .into_iter()
            .try_for_each(|name| self.remove(name))
    }

    /// Forgets the last failure, so that [`Self::progress`] shows the result of the next order.
    ///
    /// # Errors
    /// If its file cannot be deleted.
    pub fn forget_failure(&self) -> Result<(), CertificateError> {
        self.remove(FAILURE)
    }

    /// Returns the state of an ordered certificate.
    pub fn progress(&self) -> Progress {
        if let Ok(reason) = text::read_file(&self.0.join(FAILURE)) {
            return Progress::Failed(reason);
        }
        match load(&self.pair(), &self.pair()) {
            Ok(certificates) if !needs_order(&certificates) => Progress::Current,
            Ok(_) | Err(_) => Progress::Pending,
        }
    }

    fn write(&self, name: &str, content: &str) -> Result<(), CertificateError> {
        let path = self.0.join(name);
        write_whole(&path, content, 0o600).map_err(file_error(&path))
    }

    fn write_pair(&self, Issued { certificate, key }: &Issued) -> Result<(), CertificateError> {
        self.write(PAIR, &format!("{certificate}\n{key}"))
    }

    fn remove(&self, name: &str) -> Result<(), CertificateError> {
        let path = self.0.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(file_error(&path)(error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// The certificate in use. Clones share it.
#[derive(Debug, Clone)]
pub struct PublicCertificate {
    host: String,
    source: CertificateSource,
    folder: CertificateFolder,
    certificates: Certificates,
    failure: Arc<Mutex<Option<String>>>,
    /// The chain that is served in place of unusable files, and the reason.
    stand_in: Option<(Vec<Vec<u8>>, String)>,
}

impl PublicCertificate {
    /// Loads the certificate. A self-signed one takes its place until a CA has issued the first one, or while the files are unusable.
    ///
    /// # Errors
    /// If no certificate can be created.
    pub fn open(
        host: &str,
        source: CertificateSource,
        folder: CertificateFolder,
    ) -> Result<Self, CertificateError> {
        let mut stand_in = None;
        let certificates = match load_or_create(host, &source, &folder) {
            Ok(certificates) => certificates,
            Err(error) => {
                tracing::warn!(%error, "Browsers get a self-signed certificate until the public one can be used");
                let pair = folder.pair();
                let awaited = match &source {
                    CertificateSource::Files { certificate, key } if !pair.exists() => {
                        files(certificate, key)
                    }
                    _ => files(&pair, &pair),
                };
                let certificates = Certificates::standing_in_for(awaited, self_signed(host)?)?;
                stand_in = Some((certificates.chain(), error.to_string()));
                certificates
            }
        };
        Ok(Self {
            host: host.to_owned(),
            source,
            folder,
            certificates,
            failure: Arc::default(),
            stand_in,
        })
    }

    /// Returns the certificates for the server. They follow each renewal.
    pub fn certificates(&self) -> Certificates {
        self.certificates.clone()
    }

    /// Says what the operator must know about the certificate, if anything.
    pub fn warning(&self) -> Option<String> {
        if let Some((chain, reason)) = &self.stand_in
            && *chain == self.certificates.chain()
        {
            return Some(format!("no public certificate: {reason}"));
        }
        let expiry = self.certificates.expiry().certificate;
        let CertificateSource::Acme(_) = self.source else {
            return expiry.warning("public certificate, from --tls-cert,");
        };
        let failure = self.failure.lock().clone()?;
        if is_self_signed(&self.certificates) {
            return Some(format!("no public certificate: {failure}"));
        }
        // A renewal begins earlier, so a short outage of the CA alarms no one.
        Some(format!("{}: {failure}", expiry.warning("public certificate")?))
    }

    /// Uses new files, and orders a certificate whenever one is due, for ever.
    pub async fn keep_current(self, challenge: Challenge) {
        let mut reloader = CertificateReloader::new(self.certificates()).without_repeated_warnings();
        let mut pause = FIRST_RETRY;
        let mut next_order = Instant::now();
        loop {
            reloader.tick().await;
            if reloader.reload().await {
                tracing::info!("A new public certificate is in use");
            }
            let CertificateSource::Acme(server) = &self.source else {
                continue;
            };
            if Instant::now() < next_order || !needs_order(&self.certificates) {
                continue;
            }
            let result = self.order(server, &challenge).await;
            if result.is_ok() {
                pause = FIRST_RETRY;
            } else {
                next_order = Instant::now() + pause;
                pause = (pause * 2).min(LAST_RETRY);
            }
            self.report(result);
        }
    }

    async fn order(&self, server: &AcmeServer, challenge: &Challenge) -> Result<(), CertificateError> {
        let attempt = Attempt {
            server,
            host: &self.host,
            folder: &self.folder.0,
            challenge,
        };
        self.folder.write_pair(&attempt.run().await?)?;
        match self.certificates.reload() {
            NewFiles::Unusable(TlsError::Expired { .. }) => Err(CertificateError::WrongClock),
            NewFiles::Unusable(error) => Err(error.into()),
            _ if needs_order(&self.certificates) => Err(CertificateError::WrongClock),
            NewFiles::InUse | NewFiles::Unchanged => Ok(()),
        }
    }

    fn report(&self, result: Result<(), CertificateError>) {
        let failure = result.err().map(|error| error.to_string());
        let recorded = match &failure {
            None => {
                tracing::info!(host = self.host, "Got a public certificate");
                self.folder.forget_failure()
            }
            Some(error) => {
                tracing::warn!(error, "Cannot get a public certificate; retrying later");
                self.folder.write(FAILURE, error)
            }
        };
        if let Err(error) = recorded {
            tracing::warn!(%error, "Cannot record the state of the public certificate");
        }
        *self.failure.lock() = failure;
    }
}

fn load_or_create(
    host: &str,
    source: &CertificateSource,
    folder: &CertificateFolder,
) -> Result<Certificates, CertificateError> {
    let pair = folder.pair();
    match (source, load(&pair, &pair)) {
        (_, Ok(certificates)) => Ok(certificates),
        // A service gets a copy, because only root may read the original.
        (CertificateSource::Files { certificate, key }, Err(_)) => Ok(load(certificate, key)?),
        (_, Err(error)) => {
            if pair.exists() {
                tracing::warn!(%error, "Replacing the hub's public certificate");
            }
            let issued = self_signed(host)?;
            if *source == CertificateSource::SelfSigned {
                folder.write(SELF_SIGNED, &issued.certificate)?;
            }
            folder.write_pair(&issued)?;
            Ok(load(&pair, &pair)?)
        }
    }
}

/// Browsers do not accept the cluster's CA, whose key is of the type Ed25519. The library's default dates never expire.
fn self_signed(host: &str) -> Result<Issued, rcgen::Error> {
    let mut params = CertificateParams::new([host.trim_matches(['[', ']']).to_owned()])?;
    params.distinguished_name.push(DnType::CommonName, "ZephyrFS hub");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate()?;
    Ok(Issued {
        certificate: params.self_signed(&key)?.pem(),
        key: key.serialize_pem(),
    })
}

fn is_self_signed(certificates: &Certificates) -> bool {
    let chain = certificates.chain();
    chain.first().is_none_or(|served| is_signed_by(served, served))
}

fn needs_order(certificates: &Certificates) -> bool {
    let chain = certificates.chain();
    let Some(Ok((_, served))) = chain.first().map(|der| parse_x509_certificate(der)) else {
        return true;
    };
    let begin = served.validity().not_before.to_datetime();
    let end = served.validity().not_after.to_datetime();
    is_self_signed(certificates) || is_due(begin, end, OffsetDateTime::now_utc())
}

/// A certificate is renewed in the last third of its life, however long the CA makes that.
fn is_due(begin: OffsetDateTime, end: OffsetDateTime, now: OffsetDateTime) -> bool {
    now >= end - (end - begin) / 3
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use time::OffsetDateTime;
    use zephyrfs_tls::{Authority, Request};

    use super::{
        CertificateError, CertificateFolder, CertificateSource, Progress, PublicCertificate, is_due,
    };

    #[test]
    fn renewal_is_due_in_the_last_third() {
        let day = |number: u64| OffsetDateTime::UNIX_EPOCH + Duration::from_hours(24 * number);
        let due = [0, 59, 60, 91].map(|now| is_due(day(0), day(90), day(now)));
        assert_eq!(due, [false, false, true, true]);
        assert!(is_due(day(0), day(6), day(4)));
    }

    #[test]
    fn self_signed_certificate_survives_a_restart_and_is_replaced_if_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let folder = CertificateFolder(directory.path().to_owned());
        let open = || PublicCertificate::open("nas", CertificateSource::SelfSigned, folder.clone()).unwrap();
        let first = open();
        assert!(first.certificates().is_for("nas"));
        assert_eq!(first.warning(), None);
        assert_eq!(open().certificates().chain(), first.certificates().chain());
        assert_eq!(folder.progress(), Progress::Pending);

        fs::write(folder.pair(), "").unwrap();
        assert_ne!(open().certificates().chain(), first.certificates().chain());
    }

    #[test]
    fn self_signed_certificate_stands_in_until_the_own_one_can_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("own.pem");
        let source = CertificateSource::Files {
            certificate: path.clone(),
            key: path.clone(),
        };
        let opened =
            PublicCertificate::open("nas", source, CertificateFolder(directory.path().to_owned())).unwrap();
        assert!(opened.certificates().is_for("nas"));
        assert!(opened.warning().unwrap().contains("own.pem"));

        let own = super::self_signed("nas").unwrap();
        fs::write(path, own.certificate.clone() + &own.key).unwrap();
        opened.certificates().reload();
        assert_eq!(
            opened.certificates().chain(),
            zephyrfs_tls::from_pem(&own.certificate)
        );
        assert_eq!(opened.warning(), None);
    }

    #[test]
    fn own_certificate_in_one_file_is_copied_once_and_only_for_its_host() {
        let directory = tempfile::tempdir().unwrap();
        let ca = Authority::create("CA").unwrap();
        let request = Request::new("web", "client", vec!["hub.example".to_owned()]);
        let authority = Authority::from_pem(&ca.certificate, &ca.key).unwrap();
        let issued = authority.issue(&request).unwrap();
        let path = directory.path().join("both.pem");
        let saved = format!("\u{feff}{}{}", issued.key, issued.certificate);
        fs::write(&path, saved.replace('\n', "\r\n")).unwrap();
        let source = CertificateSource::Files {
            certificate: path.clone(),
            key: path.clone(),
        };
        let refusal = source.read_own("other.example");
        assert!(matches!(refusal, Err(CertificateError::OtherHost { .. })));

        let folder = CertificateFolder(directory.path().to_owned());
        fs::write(folder.pair(), source.read_own("hub.example").unwrap().unwrap()).unwrap();
        fs::remove_file(path).unwrap();
        let opened = PublicCertificate::open("hub.example", source, folder).unwrap();
        assert_eq!(opened.certificates().chain().len(), 1);
    }
}
