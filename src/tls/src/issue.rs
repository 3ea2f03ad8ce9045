//! Creates certificates, so that operators need no other program for it.

use std::error::Error;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SubjectPublicKeyInfo,
};
use rustls::RootCertStore;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use crate::error::TlsError;
use crate::files::{certificates, read};
use crate::subject::{ORGANIZATION_PREFIX, Subject};
use crate::succession::is_signed_by;

/// New certificates are valid from this long ago, because clocks differ.
const CLOCK_TOLERANCE: Duration = Duration::from_hours(1);

/// The last second of the year 9999, which RFC 5280 reserves for certificates without an end.
const NO_END: Duration = Duration::from_secs(253_402_300_799);

/// The bytes before the secret in an Ed25519 key (RFC 8410).
const ED25519_PKCS8_HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// A certificate and its key, both in PEM format.
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// The private key. It is a secret.
    pub key: String,
}

/// A certificate to create.
#[derive(Debug, Clone)]
pub struct Request {
    /// Name of the holder.
    pub name: String,
    /// Role of the holder.
    pub role: String,
    /// Host names and IP addresses at which the holder is reached.
    pub hosts: Vec<String>,
    /// Time until it expires. Without one, it lasts as long as its CA.
    pub valid_for: Option<Duration>,
}

impl Request {
    /// Returns the request for a certificate that lasts as long as its CA.
    pub fn new(name: &str, role: &str, hosts: Vec<String>) -> Self {
        Self {
            name: name.to_owned(),
            role: role.to_owned(),
            hosts,
            valid_for: None,
        }
    }

    /// Returns the request that renews the first certificate in a file, for as long as its CA lasts.
    ///
    /// # Errors
    /// If the file has no certificate with exactly one role.
    pub fn renewing(path: &Path) -> Result<Self, TlsError> {
        let unusable = |reason: &dyn ToString| TlsError::Certificate {
            path: path.to_owned(),
            reason: reason.to_string(),
        };
        let Subject { name, roles, .. } = Subject::in_file(path)?;
        let [role] = roles
            .try_into()
            .map_err(|_| unusable(&"it has no role, or several"))?;
        let chain = certificates(path, &read(path)?)?;
        let (_, certificate) = parse_x509_certificate(&chain[0]).map_err(|error| unusable(&error))?;
        let names = certificate
            .subject_alternative_name()
            .map_err(|error| unusable(&error))?;
        let hosts = names
            .iter()
            .flat_map(|names| &names.value.general_names)
            .filter_map(|name| match *name {
                GeneralName::DNSName(name) => Some(name.to_owned()),
                GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
                GeneralName::IPAddress(bytes) => {
                    Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string())
                }
                _ => None,
            });
        Ok(Self::new(&name, &role, hosts.collect()))
    }

    fn params(&self, begin: OffsetDateTime, end: OffsetDateTime) -> Result<CertificateParams, TlsError> {
        for host in &self.hosts {
            // Names may begin with `*.`, which stands for any name below a domain.
            let below = host.strip_prefix("*.").unwrap_or_default();
            if !is_host(host) && rustls::pki_types::DnsName::try_from(below).is_err() {
                return Err(TlsError::Host(host.clone()));
            }
        }
        let mut params = CertificateParams::new(self.hosts.clone())?;
        params.distinguished_name = distinguished_name(&self.name, Some(&self.role));
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ClientAuth,
            ExtendedKeyUsagePurpose::ServerAuth,
        ];
        (params.not_before, params.not_after) = (begin, end);
        Ok(params)
    }
}

/// An authority that issues certificates.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    end: OffsetDateTime,
}

impl Authority {
    /// Creates an authority without an end. Only a [successor](crate::succession) ends it.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn create(name: &str) -> Result<Issued, TlsError> {
        Self::create_for(name, Duration::MAX)
    }

    /// Creates an authority that expires.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn create_for(name: &str, valid_for: Duration) -> Result<Issued, TlsError> {
        let now = OffsetDateTime::now_utc();
        Self::with_key(
            name,
            &new_key()?,
            now - CLOCK_TOLERANCE,
            end_after(now, valid_for),
        )
    }

    /// Returns an authority without an end that depends only on its name and a secret.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn derive(name: &str, secret: &[u8; 32]) -> Result<Issued, TlsError> {
        let key = KeyPair::try_from([ED25519_PKCS8_HEADER, secret].concat())?;
        let begin = OffsetDateTime::UNIX_EPOCH;
        Self::with_key(name, &key, begin, begin + NO_END)
    }

    fn with_key(
        name: &str,
        key: &KeyPair,
        begin: OffsetDateTime,
        end: OffsetDateTime,
    ) -> Result<Issued, TlsError> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.distinguished_name = distinguished_name(name, None);
        // With a limit on the path, OpenSSL and Go would refuse the certificates of its successor.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.not_before = begin;
        params.not_after = end;
        Ok(Issued {
            certificate: params.self_signed(key)?.pem(),
            key: key.serialize_pem(),
        })
    }

    /// Reads an authority from its certificate and its key.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, TlsError> {
        let key = KeyPair::from_pem(key).map_err(|_| {
            TlsError::Authority(
                "its key must be in PKCS#8 format, without a password; `openssl pkey -in OLD.key -out ca.key` converts it".to_owned(),
            )
        })?;
        let certificate = der(certificate)?;
        Ok(Self {
            end: parse(&certificate)?.validity().not_after.to_datetime(),
            issuer: Issuer::from_ca_cert_der(&certificate, key)?,
            certificate,
        })
    }

    /// Issues a certificate for servers and clients.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn issue(&self, request: &Request) -> Result<Issued, TlsError> {
        let now = OffsetDateTime::now_utc();
        let end = request.valid_for.map_or(self.end, |span| end_after(now, span));
        if end < now {
            return Err(TlsError::Authority(format!(
                "it expired on {}; run `coordinator cluster renew`, or `coordinator cert renew`",
                end.date()
            )));
        }
        let issued = self.issue_between(request, now - CLOCK_TOLERANCE, end)?;
        self.verify(&der(&issued.certificate)?, now).map_err(|reason| {
            TlsError::Authority(format!(
                "its certificates would be refused ({reason}). Check that the key belongs to the first certificate of the file. If \
                 its name repeats a part, as in DC=com,DC=example, issue certificates with the CA's own tools"
            ))
        })?;
        Ok(issued)
    }

    /// Issues a CA certificate for the name and the key of another CA, which is given in DER. See [`crate::succession`].
    ///
    /// # Errors
    /// If the other certificate is not that of a CA.
    pub fn endorse(&self, successor: &[u8]) -> Result<String, TlsError> {
        let parsed = parse_x509_certificate(successor)
            .ok()
            .filter(|(_, parsed)| parsed.is_ca());
        let Some((_, successor)) = parsed else {
            return Err(TlsError::Authority(
                "the certificate to sign is not that of a CA".to_owned(),
            ));
        };
        let key = SubjectPublicKeyInfo::from_der(successor.public_key().raw)?;
        Ok(params_like(&successor)?.signed_by(&key, &self.issuer)?.pem())
    }

    /// Returns the certificate of this authority without an end, or `None` if it has none already. Name and key stay, so all that
    /// it has issued stays valid, and those who have only the old certificate accept what it issues later.
    ///
    /// # Errors
    /// [`TlsError::Authority`] if it is not from [`Self::create_for`].
    pub fn without_end(&self) -> Result<Option<String>, TlsError> {
        if self.end == no_end() {
            return Ok(None);
        }
        let old = parse(&self.certificate)?;
        let mut params = params_like(&old)?;
        params.not_after = no_end();
        // Firefox refuses to import two certificates with one issuer and one serial number.
        params.serial_number = Some(blake3::hash(&self.certificate).as_bytes()[..16].to_vec().into());
        let new = params.signed_by(self.issuer.key(), &self.issuer)?;
        let has_same_name = parse(new.der())?.subject().as_raw() == old.subject().as_raw();
        if !has_same_name || !is_signed_by(&self.certificate, new.der()) {
            return Err(TlsError::Authority(
                "it is not from `coordinator cert ca` or `cluster init`, or has another key; renew it with its own tools"
                    .to_owned(),
            ));
        }
        Ok(Some(new.pem()))
    }

    /// Returns the first certificate of a file with the end of this authority. Its holder keeps the key. The serial number stays
    /// too, so an earlier or later revocation applies to both certificates.
    ///
    /// # Errors
    /// If this authority has not issued it, or it has not exactly one role.
    pub fn extend(&self, path: &Path) -> Result<String, TlsError> {
        let chain = certificates(path, &read(path)?)?;
        if !is_signed_by(&chain[0], &self.certificate) {
            return Err(TlsError::Certificate {
                path: path.to_owned(),
                reason: "another CA has issued it".to_owned(),
            });
        }
        let old = parse(&chain[0])?;
        let begin = old.validity().not_before.to_datetime();
        let mut params = Request::renewing(path)?.params(begin, self.end)?;
        params.serial_number = Some(old.raw_serial().to_vec().into());
        let key = SubjectPublicKeyInfo::from_der(old.public_key().raw)?;
        Ok(params.signed_by(&key, &self.issuer)?.pem())
    }

    /// Checks that the key belongs to the certificate.
    ///
    /// # Errors
    /// [`TlsError::Authority`].
    pub fn check(&self) -> Result<(), TlsError> {
        self.issue(&Request {
            name: "check".to_owned(),
            role: String::new(),
            hosts: Vec::new(),
            valid_for: Some(CLOCK_TOLERANCE),
        })
        .map(drop)
    }

    /// Issues a certificate without a role for the key of another process. It cannot identify a client.
    pub(crate) fn issue_for_server(
        &self,
        name: String,
        public_key: &[u8],
        valid_for: Duration,
    ) -> Result<String, TlsError> {
        let (mut params, now) = (CertificateParams::new([name])?, OffsetDateTime::now_utc());
        params.distinguished_name = distinguished_name("ZephyrFS storage node", None);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        // A short certificate must not look nearly expired from the start.
        (params.not_before, params.not_after) = (
            now - (CLOCK_TOLERANCE * 24).min(valid_for / 4),
            end_after(now, valid_for),
        );
        Ok(params
            .signed_by(&SubjectPublicKeyInfo::from_der(public_key)?, &self.issuer)?
            .pem())
    }

    /// Checks a new certificate as a server would at the time `now`.
    fn verify(&self, certificate: &CertificateDer<'_>, now: OffsetDateTime) -> Result<(), Box<dyn Error>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.clone())?;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into()).build()?;
        let since_epoch = Duration::from_secs(now.unix_timestamp().try_into()?);
        verifier.verify_client_cert(certificate, &[], UnixTime::since_unix_epoch(since_epoch))?;
        Ok(())
    }

    pub(crate) fn issue_between(
        &self,
        request: &Request,
        begin: OffsetDateTime,
        end: OffsetDateTime,
    ) -> Result<Issued, TlsError> {
        let params = request.params(begin, end)?;
        let key = new_key()?;
        Ok(Issued {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// Returns true if a text is a host name or an IP address.
pub fn is_host(text: &str) -> bool {
    rustls::pki_types::ServerName::try_from(text).is_ok()
}

/// Certificates cannot name a time after [`NO_END`].
fn end_after(now: OffsetDateTime, valid_for: Duration) -> OffsetDateTime {
    now + valid_for.min((no_end() - now).unsigned_abs())
}

fn no_end() -> OffsetDateTime {
    OffsetDateTime::UNIX_EPOCH + NO_END
}

/// Returns the parameters of a CA certificate with the name and the validity of another.
fn params_like(ca: &X509Certificate<'_>) -> Result<CertificateParams, TlsError> {
    let name = ca
        .subject()
        .iter_common_name()
        .find_map(|name| name.as_str().ok());
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name = distinguished_name(name.unwrap_or("ZephyrFS"), None);
    // It may have a successor some day.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.use_authority_key_identifier_extension = true;
    params.not_before = ca.validity().not_before.to_datetime();
    params.not_after = ca.validity().not_after.to_datetime();
    Ok(params)
}

fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, TlsError> {
    let (_, parsed) = parse_x509_certificate(certificate)
        .map_err(|error| TlsError::Authority(format!("a certificate cannot be decoded: {error}")))?;
    Ok(parsed)
}

fn der(pem: &str) -> Result<CertificateDer<'static>, TlsError> {
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes());
    certificate.map_err(|error| TlsError::Authority(format!("its certificate is not in PEM format: {error}")))
}

fn distinguished_name(name: &str, role: Option<&str>) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    if let Some(role) = role {
        subject.push(DnType::OrganizationName, format!("{ORGANIZATION_PREFIX}{role}"));
    }
    subject
}

/// Handshakes with keys of this kind are several times faster than with others.
pub(crate) fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::{Duration, SystemTime};

    use super::{Authority, Issued, NO_END, Request, der};
    use crate::Validity;

    const DAY: Duration = Duration::from_hours(24);

    fn validity(issued: &Issued) -> Validity {
        Validity::of(Path::new(""), &[der(&issued.certificate).unwrap()]).unwrap()
    }

    fn issue(ca: &Issued, valid_for: Option<Duration>) -> Issued {
        let mut request = Request::new("ana", "client", Vec::new());
        request.valid_for = valid_for;
        let authority = Authority::from_pem(&ca.certificate, &ca.key).unwrap();
        authority.issue(&request).unwrap()
    }

    #[test]
    fn certificates_have_no_end_by_default() {
        let ca = Authority::create("test").unwrap();
        for issued in [&ca, &issue(&ca, None), &issue(&ca, Some(Duration::MAX))] {
            assert_eq!(validity(issued).end, SystemTime::UNIX_EPOCH + NO_END);
            assert_eq!(validity(issued).warning("certificate"), None);
        }
    }

    #[test]
    fn certificate_ends_with_its_ca_unless_it_has_a_lifetime() {
        let ca = Authority::create_for("test", 100 * DAY).unwrap();
        assert_eq!(validity(&issue(&ca, None)).end, validity(&ca).end);

        let end = validity(&issue(&ca, Some(2 * DAY))).end;
        assert!((DAY..=2 * DAY).contains(&end.duration_since(SystemTime::now()).unwrap()));
    }
}
