//! The line with which a storage node joins.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::error::TlsError;
use crate::files::{certificates, read};

const PREFIX: &str = "zfi1_";

/// All that a node needs to join. It contains the CA itself, so even the first connection is verified as usual.
#[derive(Clone, PartialEq, Eq)]
pub struct Invitation {
    /// URLs of the gRPC API.
    pub coordinators: Vec<String>,
    /// The secret that the coordinators accept.
    pub token: String,
    /// Id of the node; empty if it may choose a new one.
    pub node: String,
    /// Certificates of the authorities of the coordinators, in DER.
    pub authorities: Vec<Vec<u8>>,
}

/// Error for text that is no invitation. It does not contain the text.
#[derive(Debug, thiserror::Error)]
#[error(
    "the invitation is incomplete or mistyped; copy the whole line from `coordinator node invite`, which starts with zfi1_"
)]
pub struct InvalidInvitation;

/// Reads all certificates of a file, in DER.
///
/// # Errors
/// If it has none.
pub fn read_certificates(path: &Path) -> Result<Vec<Vec<u8>>, TlsError> {
    Ok(certificates(path, &read(path)?)?
        .iter()
        .map(|der| der.to_vec())
        .collect())
}

/// Converts a certificate from DER.
pub fn to_pem(certificate: &[u8]) -> String {
    let lines: String = certificate
        .chunks(48)
        .map(|line| STANDARD.encode(line) + "\n")
        .collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

/// Converts all certificates in a text to DER, and skips everything else.
pub fn from_pem(text: &str) -> Vec<Vec<u8>> {
    let found = CertificateDer::pem_slice_iter(text.as_bytes()).map_while(Result::ok);
    found.map(|der| der.to_vec()).collect()
}

fn checksum(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..8].to_owned()
}

impl Invitation {
    /// Returns the line. It is a secret.
    pub fn reveal(&self) -> String {
        let texts =
            [&self.coordinators.join(","), &self.token, &self.node].map(|text| URL_SAFE_NO_PAD.encode(text));
        let parts: Vec<_> = texts
            .into_iter()
            .chain(self.authorities.iter().map(|der| URL_SAFE_NO_PAD.encode(der)))
            .collect();
        let body = parts.join(".");
        format!("{PREFIX}{body}.{}", checksum(&body))
    }

    fn parse(text: &str) -> Option<Self> {
        let (body, _) = text
            .strip_prefix(PREFIX)?
            .rsplit_once('.')
            .filter(|(body, sum)| checksum(body) == *sum)?;
        let mut parts = body.split('.').map(|part| URL_SAFE_NO_PAD.decode(part).ok());
        let mut text = || String::from_utf8(parts.next()??).ok();
        Some(Self {
            coordinators: text()?.split(',').map(str::to_owned).collect(),
            token: text()?,
            node: text()?,
            authorities: parts.collect::<Option<_>>()?,
        })
    }
}

impl FromStr for Invitation {
    type Err = InvalidInvitation;

    /// Mail programs wrap and quote long lines.
    fn from_str(text: &str) -> Result<Self, InvalidInvitation> {
        Self::parse(&text.replace(
            |letter: char| letter.is_whitespace() || ">'\"\u{feff}".contains(letter),
            "",
        ))
        .ok_or(InvalidInvitation)
    }
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Invitation(***)")
    }
}

#[cfg(test)]
mod tests {
    use super::Invitation;

    #[test]
    fn wrapped_line_is_read_and_a_cut_one_is_not() {
        let invitation = Invitation {
            coordinators: vec!["a".into(), "b".into()],
            token: "t".into(),
            node: String::new(),
            authorities: vec![vec![1; 99], vec![2]],
        };
        let line = invitation.reveal();
        assert_eq!(
            format!("> {}\r\n> {}\n", &line[..70], &line[70..])
                .parse::<Invitation>()
                .unwrap(),
            invitation
        );
        assert!((0..line.len()).all(|end| line[..end].parse::<Invitation>().is_err()));
    }
}
