//! Certificates of the nodes that have joined with an invitation.
//!
//! They have a root of their own, serve only, and name no host. Such a node identifies itself to the coordinators with a token, so
//! nothing ever accepts its certificate except a client that wants to reach this very node.

use std::path::Path;
use std::time::Duration;

use rcgen::{KeyPair, PublicKeyData as _};

use crate::error::TlsError;
use crate::files::{certificates, read};
use crate::invitation::to_pem;
use crate::issue::{Authority, new_key};
use crate::loaded::Validity;
use crate::succession::key_id;

const DOMAIN: &str = ".node.invalid";

/// Returns the only name in the certificate of a node.
pub fn server_name(node: &str) -> String {
    format!("{}{DOMAIN}", &blake3::hash(node.as_bytes()).to_hex()[..60])
}

/// Returns true if a name has the form of [`server_name`].
pub fn is_server_name(name: &str) -> bool {
    name.ends_with(DOMAIN)
}

/// Returns the id of the token of a node.
pub fn token_id_of(node: &str) -> String {
    server_name(node)[..16].to_owned()
}

/// What a node shows to a relay, which has a coordinator check it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelayCredentials {
    /// Id of the node.
    pub node_id: String,
    /// The certificates from its handshake, in PEM format.
    pub certificates: String,
    /// See [`Token::relay_pass`](crate::Token::relay_pass).
    pub pass: String,
}

pub(crate) fn relay_pass(token_digest: &[u8; 32], certificate: &[u8]) -> blake3::Hash {
    blake3::keyed_hash(
        token_digest,
        format!("zephyrfs pass for relays {}", key_id(certificate)).as_bytes(),
    )
}

/// Returns true if the holder of the token with this digest has made a pass for the key in a certificate.
pub fn is_relay_pass(pass: &str, token_digest: &[u8; 32], certificate: &[u8]) -> bool {
    // Compares in constant time.
    blake3::Hash::from_hex(pass).is_ok_and(|pass| pass == relay_pass(token_digest, certificate))
}

/// Creates a private key in PEM format.
///
/// # Errors
/// [`TlsError::Issue`].
pub fn create_key() -> Result<String, TlsError> {
    Ok(new_key()?.serialize_pem())
}

/// Returns the public part of a private key, in DER.
///
/// # Errors
/// [`TlsError::Issue`].
pub fn public_key(private: &str) -> Result<Vec<u8>, TlsError> {
    Ok(KeyPair::from_pem(private)?.subject_public_key_info())
}

/// The root of joined nodes, with its key.
pub struct NodeAuthority {
    authority: Authority,
    /// The predecessor's signature of the issuing root, in PEM format. With it, clients that have only the old root accept new certificates.
    endorsement: String,
    /// All roots in PEM format. The first one issues; the others are being replaced.
    pub roots: String,
    /// Validity of the first one.
    pub validity: Validity,
}

impl NodeAuthority {
    /// Reads the files. `main` has the certificates that replicas and users rely on.
    ///
    /// # Errors
    /// If the files cannot be used, or the root is one of those.
    pub fn load(path: &Path, key: &Path, main: &[Vec<u8>]) -> Result<Self, TlsError> {
        let all = certificates(path, &read(path)?)?;
        if all.iter().any(|root| main.iter().any(|other| **root == **other)) {
            return Err(TlsError::Unsuitable {
                path: path.to_owned(),
                problem: "is in tls.ca_file too; create a separate one with `coordinator cert node-ca`",
            });
        }
        // Encoded again, because the file may contain the key too.
        let roots: String = all.iter().map(|root| to_pem(root)).collect();
        let authority = Authority::from_pem(&roots, &String::from_utf8_lossy(&read(key)?))?;
        authority.check()?;
        let endorsements = all[1..].iter().filter(|other| key_id(other) == key_id(&all[0]));
        Ok(Self {
            authority,
            endorsement: endorsements.map(|other| to_pem(other)).collect(),
            roots,
            validity: Validity::of(path, &all[..1])?,
        })
    }

    /// Issues the certificate of a node.
    ///
    /// # Errors
    /// If the key is invalid.
    pub fn issue(&self, node: &str, public_key: &[u8], valid_for: Duration) -> Result<String, TlsError> {
        let certificate = self
            .authority
            .issue_for_server(server_name(node), public_key, valid_for)?;
        Ok(certificate + &self.endorsement)
    }
}
