//! The replacement of a CA. All certificates here are in DER.
//!
//! The old CA *endorses* the new one: it issues a CA certificate for the new key. Servers send that as an intermediate certificate,
//! so clients that know only the old CA still connect. It is also the only proof on which a node accepts a new CA. A replica's key
//! cannot create it, because the replica's own certificate is not that of a CA.

use rustls::crypto::ring::default_provider;
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;

/// Further certificates in a list from the network are ignored, because each one is compared with all others.
pub const MAX_CERTIFICATES: usize = 32;

fn parse(certificate: &[u8]) -> Option<X509Certificate<'_>> {
    Some(parse_x509_certificate(certificate).ok()?.1)
}

/// Returns the id of the key in a certificate. A CA and its endorsement have the same one.
pub fn key_id(certificate: &[u8]) -> String {
    let key = parse(certificate).map_or(certificate, |parsed| parsed.tbs_certificate.subject_pki.raw);
    blake3::hash(key).to_hex()[..16].to_owned()
}

/// Returns true if the key in `issuer` has signed a certificate.
pub fn is_signed_by(certificate: &[u8], issuer: &[u8]) -> bool {
    let (Some(certificate), Some(issuer)) = (parse(certificate), parse(issuer)) else {
        return false;
    };
    let key = &issuer.public_key().subject_public_key.data;
    let signed = certificate.tbs_certificate.as_ref();
    let signature = &certificate.signature_value.data;
    let mut algorithms = default_provider().signature_verification_algorithms.all.iter();
    algorithms.any(|algorithm| algorithm.verify_signature(key, signed, signature).is_ok())
}

/// A CA that is limited to some names must not pass on more than it has.
fn is_unlimited_ca(certificate: &[u8]) -> bool {
    parse(certificate).is_some_and(|parsed| parsed.is_ca() && matches!(parsed.name_constraints(), Ok(None)))
}

/// Returns true if one of the `roots` has signed a certificate, directly or through CA certificates in `intermediates`.
pub fn vouch_for(roots: &[Vec<u8>], intermediates: &[Vec<u8>], certificate: &[u8]) -> bool {
    let mut issuers: Vec<&Vec<u8>> = roots.iter().collect();
    let mut unused: Vec<&Vec<u8>> = intermediates.iter().take(MAX_CERTIFICATES).collect();
    unused.retain(|other| is_unlimited_ca(other));
    while let Some(issuer) = issuers.pop() {
        if is_signed_by(certificate, issuer) {
            return true;
        }
        issuers.extend(unused.extract_if(.., |other| is_signed_by(other, issuer)));
    }
    false
}

/// Returns true if `old` has endorsed a root among `authorities`.
pub fn has_successor(old: &[u8], authorities: &[Vec<u8>], intermediates: &[Vec<u8>]) -> bool {
    let proofs = [intermediates, authorities].concat();
    let others = authorities.iter().filter(|new| key_id(new) != key_id(old));
    others
        .filter(|new| is_signed_by(new, new))
        .any(|new| vouch_for(&[old.to_vec()], &proofs, new))
}

/// The certificates in the directory of a cluster.
#[derive(Debug, Clone, Default)]
pub struct Offer {
    /// The CAs that the replicas trust.
    pub authorities: Vec<Vec<u8>>,
    /// Intermediate certificates, including endorsements.
    pub intermediates: Vec<Vec<u8>>,
    /// The certificates that the replicas serve.
    pub servers: Vec<Vec<u8>>,
}

/// The CAs that a node or a gateway trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Trust {
    /// CAs that the cluster has listed. It can withdraw them.
    pub listed: Vec<Vec<u8>>,
    /// CAs that only an invitation or a file names, such as the public one of a proxy. Only a successor ends them.
    pub pinned: Vec<Vec<u8>>,
}

impl Trust {
    /// Returns all trusted CAs.
    pub fn all(&self) -> Vec<Vec<u8>> {
        [&self.listed[..], &self.pinned].concat()
    }

    /// Returns the trust after an offer. New CAs need an endorsement, and old ones stay while a replica has no other.
    #[must_use]
    pub fn after(&self, offer: &Offer) -> Self {
        let trusted = self.all();
        let mut endorsers = trusted.clone();
        endorsers.retain(|ca| is_unlimited_ca(ca));
        let proofs = [&offer.intermediates[..], &offer.authorities].concat();
        let mut listed: Vec<_> = offer.authorities.iter().take(MAX_CERTIFICATES).cloned().collect();
        listed.retain(|ca| trusted.contains(ca) || is_unlimited_ca(ca) && vouch_for(&endorsers, &proofs, ca));
        if listed.is_empty() {
            return self.clone();
        }

        let mut pinned = self.pinned.clone();
        pinned.retain(|ca| !listed.contains(ca) && !has_successor(ca, &listed, &offer.intermediates));
        let mut next = Self { listed, pinned };
        for server in offer.servers.iter().take(MAX_CERTIFICATES) {
            if !vouch_for(&next.all(), &offer.intermediates, server) {
                let is_needed =
                    |ca: &&Vec<u8>| vouch_for(std::slice::from_ref(ca), &offer.intermediates, server);
                next.listed.extend(trusted.iter().find(is_needed).cloned());
            }
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Offer, Trust};
    use crate::{Authority, Issued, REPLICA, Request, from_pem};

    const DAY: Duration = Duration::from_hours(24);

    fn der(issued: &Issued) -> Vec<u8> {
        from_pem(&issued.certificate).remove(0)
    }

    fn signer(issued: &Issued) -> Authority {
        Authority::from_pem(&issued.certificate, &issued.key).unwrap()
    }

    fn endorsement(by: &Issued, of: &Issued) -> Vec<u8> {
        from_pem(&signer(by).endorse(&der(of)).unwrap()).remove(0)
    }

    fn replica(ca: &Issued) -> Issued {
        let request = Request {
            name: "r".to_owned(),
            role: REPLICA.to_owned(),
            hosts: Vec::new(),
            valid_for: Some(DAY),
        };
        signer(ca).issue(&request).unwrap()
    }

    #[test]
    fn key_of_a_replica_cannot_install_a_root() {
        let [ca, rogue] = ["ca", "ca"].map(|name| Authority::create(name).unwrap());
        let stolen = replica(&ca);
        let trust = Trust {
            listed: vec![der(&ca)],
            pinned: Vec::new(),
        };
        let forged = vec![der(&rogue), der(&stolen), endorsement(&stolen, &rogue)];
        for authorities in [
            forged.clone(),
            [forged.clone(), trust.all()].concat(),
            vec![vec![1, 2]],
            Vec::new(),
        ] {
            let offer = Offer {
                authorities,
                intermediates: forged.clone(),
                servers: vec![der(&stolen)],
            };
            assert_eq!(trust.after(&offer), trust);
        }
    }

    #[test]
    fn node_that_missed_two_replacements_ends_with_the_newest_ca() {
        let [first, second, third, public] =
            ["1", "2", "3", "p"].map(|name| Authority::create(name).unwrap());
        let invited = Trust {
            listed: Vec::new(),
            pinned: vec![der(&first), der(&public)],
        };
        let mut offer = Offer {
            authorities: vec![der(&third)],
            intermediates: vec![endorsement(&second, &third), endorsement(&first, &second)],
            servers: vec![der(&replica(&third)), der(&replica(&first))],
        };
        let while_needed = invited.after(&offer);
        assert_eq!(while_needed.all(), [&third, &first, &public].map(der));
        offer.servers.pop();
        assert_eq!(while_needed.after(&offer).all(), [&third, &public].map(der));
    }
}
