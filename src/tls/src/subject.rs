//! The subject of a certificate: who has it, and in which role.

use std::path::Path;
use std::time::{Duration, SystemTime};

use x509_parser::parse_x509_certificate;

use crate::error::TlsError;
use crate::files::{certificates, read};
use crate::loaded::time;

/// An organization with this prefix names a role, as in `zephyrfs:operator`.
pub const ORGANIZATION_PREFIX: &str = "zephyrfs:";

/// Role of the replicas of a cluster.
pub const REPLICA: &str = "replica";

/// Who a certificate was issued to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// Common name.
    pub name: String,
    /// Roles, without [`ORGANIZATION_PREFIX`].
    pub roles: Vec<String>,
    /// Serial number of the certificate, as [`serial_number`] returns it.
    pub serial: String,
    /// End of its validity.
    pub end: SystemTime,
}

impl Subject {
    /// Reads the subject of the first certificate in a file.
    ///
    /// # Errors
    /// If the file has no certificate with a common name.
    pub fn in_file(path: &Path) -> Result<Self, TlsError> {
        let chain = certificates(path, &read(path)?)?;
        Self::of(&chain[0]).ok_or_else(|| TlsError::Certificate {
            path: path.to_owned(),
            reason: "it has no common name".to_owned(),
        })
    }

    /// Returns the time from the start of a certificate, in DER, to its end; `None` if it cannot be decoded.
    pub fn lifetime_of(certificate: &[u8]) -> Option<Duration> {
        let (_, certificate) = parse_x509_certificate(certificate).ok()?;
        let validity = certificate.validity();
        Some((validity.not_after - validity.not_before)?.unsigned_abs())
    }

    /// Reads the subject of a certificate; `None` if it cannot be decoded.
    pub(crate) fn of(certificate: &[u8]) -> Option<Self> {
        let (_, certificate) = parse_x509_certificate(certificate).ok()?;
        let subject = certificate.subject();
        let name = subject.iter_common_name().next()?.as_str().ok()?.to_owned();
        let organizations = subject.iter_organization().filter_map(|name| name.as_str().ok());
        let roles = organizations.filter_map(|name| name.strip_prefix(ORGANIZATION_PREFIX));
        Some(Self {
            name,
            roles: roles.map(str::to_owned).collect(),
            serial: serial_number(&certificate.raw_serial_as_string())?,
            end: time(certificate.validity().not_after.timestamp()),
        })
    }

    /// Returns true if the certificate was issued for a role.
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|own| own == role)
    }
}

/// Returns a serial number in lowercase hex digits, without colons and leading zeros; `None` if the text is none.
pub fn serial_number(text: &str) -> Option<String> {
    let digits = text.replace(':', "").to_ascii_lowercase();
    let is_valid = (1..=128).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then(|| format!("{:0>1}", digits.trim_start_matches('0')))
}
