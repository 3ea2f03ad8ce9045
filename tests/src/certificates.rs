//! Certificates for tests, and clients that use them.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};
use zephyrfs_tls::{Authority, ClientFiles, Connector, Issued, Request};

use crate::rest::Rest;

const DAY: Duration = Duration::from_hours(24);

/// An authority with a directory for the certificates that it issues.
pub struct TestAuthority {
    directory: TempDir,
    authority: Issued,
}

/// A client with a certificate, or without one.
#[derive(Debug, Clone)]
pub struct TestIdentity(ClientFiles);

#[allow(clippy::unwrap_used, reason = "a test without its certificates fails")]
impl TestAuthority {
    /// Creates an authority.
    ///
    /// # Panics
    /// If a file cannot be written.
    #[allow(clippy::new_without_default, reason = "it writes files")]
    pub fn new() -> Self {
        let authority = Authority::create("test").unwrap();
        let directory = TempDir::new().unwrap();
        fs::write(directory.path().join("ca.crt"), &authority.certificate).unwrap();
        Self { directory, authority }
    }

    /// Issues a certificate for this host, or replaces an earlier one.
    ///
    /// # Panics
    /// If a file cannot be written.
    pub fn issue(&self, name: &str, role: &'static str) {
        self.issue_for(name, role, DAY);
    }

    /// Like [`Self::issue`], for another time than a day.
    ///
    /// # Panics
    /// If a file cannot be written.
    pub fn issue_for(&self, name: &str, role: &'static str, valid_for: Duration) {
        let authority = Authority::from_pem(&self.authority.certificate, &self.authority.key).unwrap();
        let request = Request {
            name: name.to_owned(),
            role: role.to_owned(),
            hosts: vec!["localhost".to_owned(), "127.0.0.1".to_owned()],
            valid_for: Some(valid_for),
        };
        let Issued { certificate, key } = authority.issue(&request).unwrap();
        fs::write(self.path(&format!("{name}.key")), key).unwrap();
        fs::write(self.path(&format!("{name}.crt")), certificate).unwrap();
    }

    /// Returns the path of a file in the directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns the certificate of the authority.
    pub fn certificate(&self) -> &str {
        &self.authority.certificate
    }

    /// Returns the settings of a replica with the certificate `name`, as `key=value`.
    pub fn settings(&self, name: &str) -> Vec<String> {
        let file = |key: &str, file: &str| format!("tls.{key}={}", self.path(file).display());
        vec![
            file("cert_file", &format!("{name}.crt")),
            file("key_file", &format!("{name}.key")),
            file("ca_file", "ca.crt"),
        ]
    }

    /// Returns a client with the certificate `name`; `None` for one without a certificate.
    pub fn identity(&self, name: Option<&str>) -> TestIdentity {
        let files = |name: &str| {
            (
                self.path(&format!("{name}.crt")),
                self.path(&format!("{name}.key")),
            )
        };
        TestIdentity(ClientFiles {
            ca: Some(self.path("ca.crt")),
            identity: name.map(files),
        })
    }
}

#[allow(clippy::unwrap_used, reason = "a test without its certificates fails")]
impl TestIdentity {
    /// Returns a client of the REST API at `https://127.0.0.1:PORT`.
    ///
    /// # Panics
    /// If the files cannot be used.
    pub fn rest(&self, port: u16) -> Rest {
        let config = self.0.config("http/1.1").unwrap();
        Rest::encrypted(format!("https://127.0.0.1:{port}"), config)
    }

    /// Returns a gRPC channel to a port of this host. It connects on first use.
    ///
    /// # Panics
    /// If the files cannot be used.
    pub fn grpc(&self, port: u16) -> Channel {
        let connector = Connector::for_client(self.0.config("h2").unwrap());
        // The connector encrypts, whatever the scheme is.
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).unwrap();
        endpoint.connect_with_connector_lazy(connector)
    }

    /// Trusts the authorities of another file.
    #[must_use]
    pub fn trusting(mut self, ca: &Path) -> Self {
        self.0.ca = Some(ca.to_owned());
        self
    }
}
