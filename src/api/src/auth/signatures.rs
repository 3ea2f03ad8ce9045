//! Verifies the signatures of JSON Web Tokens with ring, which TLS needs anyway.

use jsonwebtoken::crypto::{CryptoProvider, JwkUtils, JwtVerifier};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::signature::{Error, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind};
use ring::error::Unspecified;
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};

/// The coordinator signs no tokens, and has no private keys to convert.
static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(PublicKey(*algorithm, key.clone()))),
    jwk_utils: JwkUtils::new_unimplemented(),
};

/// Returns true if `signature`, in base64url, was made for `signed` by the owner of a public key.
pub(super) fn is_valid(key: &Jwk, algorithm: Algorithm, signed: &str, signature: &str) -> bool {
    // Fails only if it is installed already.
    let _ = RING.install_default();
    DecodingKey::from_jwk(key).is_ok_and(|key| {
        key.family().algorithms().contains(&algorithm)
            && jsonwebtoken::crypto::verify(signature, signed.as_bytes(), &key, algorithm).unwrap_or(false)
    })
}

struct PublicKey(Algorithm, DecodingKey);

impl JwtVerifier for PublicKey {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for PublicKey {
    fn verify(&self, signed: &[u8], signature: &Vec<u8>) -> Result<(), Error> {
        let rsa = |parameters: &RsaParameters| match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let (n, e) = (without_leading_zeros(n), without_leading_zeros(e));
                RsaPublicKeyComponents { n, e }.verify(parameters, signed, signature)
            }
            DecodingKeyKind::SecretOrDer(_) => Err(Unspecified),
        };
        let curve = |algorithm: &'static dyn VerificationAlgorithm| match self.1.kind() {
            DecodingKeyKind::SecretOrDer(point) => {
                UnparsedPublicKey::new(algorithm, point).verify(signed, signature)
            }
            DecodingKeyKind::RsaModulusExponent { .. } => Err(Unspecified),
        };
        let verified = match self.0 {
            // Released versions accept short keys, so they keep working where ring allows it.
            Algorithm::RS256 => rsa(&signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY),
            Algorithm::RS512 => rsa(&signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY),
            Algorithm::RS384 => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::PS256 => rsa(&signature::RSA_PSS_2048_8192_SHA256),
            Algorithm::PS384 => rsa(&signature::RSA_PSS_2048_8192_SHA384),
            Algorithm::PS512 => rsa(&signature::RSA_PSS_2048_8192_SHA512),
            Algorithm::ES256 => curve(&signature::ECDSA_P256_SHA256_FIXED),
            Algorithm::ES384 => curve(&signature::ECDSA_P384_SHA384_FIXED),
            Algorithm::EdDSA => curve(&signature::ED25519),
            Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512 => Err(Unspecified),
        };
        verified.map_err(|Unspecified| Error::new())
    }
}

/// Some providers publish numbers with a sign byte, which ring refuses.
fn without_leading_zeros(mut number: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = number {
        number = rest;
    }
    number
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap};

    use serde::Deserialize;

    use super::{Algorithm, Jwk, is_valid};

    /// A key, and its signatures of the text "signed", which OpenSSL made.
    #[derive(Deserialize)]
    struct Example {
        key: Jwk,
        signatures: HashMap<Algorithm, String>,
    }

    #[test]
    fn truncated_keys_verify_nothing() {
        for (algorithm, key) in [
            (
                Algorithm::EdDSA,
                r#"{"kty": "OKP", "crv": "Ed25519", "x": "AAAA"}"#,
            ),
            (
                Algorithm::ES256,
                r#"{"kty": "EC", "crv": "P-256", "x": "AAAA", "y": ""}"#,
            ),
            (Algorithm::RS256, r#"{"kty": "RSA", "n": "AAAA", "e": ""}"#),
        ] {
            let key = serde_json::from_str(key).unwrap();
            assert!(!is_valid(&key, algorithm, "signed", &"A".repeat(86)), "{key:?}");
        }
    }

    #[test]
    fn signature_is_valid_only_for_its_text_key_and_algorithm() {
        let examples: BTreeMap<String, Example> =
            serde_json::from_str(include_str!("signatures.json")).unwrap();
        let all: Vec<_> = examples
            .values()
            .flat_map(|example| example.signatures.keys())
            .collect();
        assert_eq!(all.len(), 13);
        for (name, Example { key, signatures }) in &examples {
            for (&algorithm, signature) in signatures {
                assert!(!is_valid(key, algorithm, "changed", signature), "{name}");
                assert!(!is_valid(key, algorithm, "signed", ""), "{name}");
                for (other_name, other) in &examples {
                    for &&claimed in &all {
                        assert_eq!(
                            is_valid(&other.key, claimed, "signed", signature),
                            other_name == name && claimed == algorithm && name != "shared secret",
                            "{algorithm:?} of {name} as {claimed:?} of {other_name}"
                        );
                    }
                }
            }
        }
    }
}
