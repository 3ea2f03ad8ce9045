//! ETags and the checksums of S3.

use crc_fast::CrcAlgorithm;
use data_encoding::BASE64;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use zephyrfs_cipher::{EncryptionKey, key_id_of};
use zephyrfs_proto::coordinator::FileSummary;

use super::Files;
use crate::failure::{Code, Failure, Result};

/// Name in the metadata. Lists return this value too.
pub(crate) const DIGESTS: &str = "digests";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Crc32,
    Crc32c,
    Crc64nvme,
    Sha1,
    Sha256,
}

pub(super) enum Hasher {
    Crc(Box<crc_fast::Digest>, usize),
    Sha(Box<Context>),
}

impl Algorithm {
    pub(crate) const ALL: [Self; 5] = [
        Self::Crc32,
        Self::Crc32c,
        Self::Crc64nvme,
        Self::Sha1,
        Self::Sha256,
    ];

    pub(crate) fn named(name: &str) -> Result<Self> {
        Self::ALL
            .into_iter()
            .find(|known| known.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| Code::NotImplemented.with(format!("the checksum {name} is not supported")))
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "CRC32",
            Self::Crc32c => "CRC32C",
            Self::Crc64nvme => "CRC64NVME",
            Self::Sha1 => "SHA1",
            Self::Sha256 => "SHA256",
        }
    }

    pub(crate) fn header(self) -> String {
        format!("x-amz-checksum-{}", self.name().to_lowercase())
    }

    /// Returns its parameters and its length in bytes, if it is a CRC.
    pub(crate) const fn crc(self) -> Option<(CrcAlgorithm, usize)> {
        match self {
            Self::Crc32 => Some((CrcAlgorithm::Crc32IsoHdlc, 4)),
            Self::Crc32c => Some((CrcAlgorithm::Crc32Iscsi, 4)),
            Self::Crc64nvme => Some((CrcAlgorithm::Crc64Nvme, 8)),
            Self::Sha1 | Self::Sha256 => None,
        }
    }

    pub(super) fn hasher(self) -> Hasher {
        match self.crc() {
            Some((crc, length)) => Hasher::Crc(Box::new(crc_fast::Digest::new(crc)), length),
            None => Hasher::Sha(Box::new(Context::new(if self == Self::Sha1 {
                &SHA1_FOR_LEGACY_USE_ONLY
            } else {
                &SHA256
            }))),
        }
    }

    /// Returns the checksum of parts with these checksums and sizes: that of their content, or else that of their checksums.
    pub(crate) fn join(self, parts: &[(Vec<u8>, u64)], of_content: bool) -> Checksum {
        let value = if let Some((crc, length)) = self.crc().filter(|_| of_content) {
            let number = |bytes: &[u8]| {
                bytes
                    .iter()
                    .fold(0, |number, byte| number << 8 | u64::from(*byte))
            };
            let whole = parts
                .iter()
                .filter(|(_, size)| *size > 0)
                .fold(0, |whole, (own, size)| {
                    crc_fast::checksum_combine(crc, whole, number(own), *size)
                });
            BASE64.encode(&whole.to_be_bytes()[8 - length..])
        } else {
            let mut hasher = self.hasher();
            parts.iter().for_each(|(own, _)| hasher.update(own));
            format!("{}-{}", BASE64.encode(&hasher.finish()), parts.len())
        };
        Checksum {
            algorithm: self,
            value,
        }
    }
}

impl Hasher {
    pub(super) fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Crc(crc, _) => crc.update(bytes),
            Self::Sha(sha) => sha.update(bytes),
        }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        match self {
            Self::Crc(crc, length) => crc.finalize().to_be_bytes()[8 - length..].to_vec(),
            Self::Sha(sha) => sha.finish().as_ref().to_vec(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Checksum {
    pub(crate) algorithm: Algorithm,
    pub(crate) value: String,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Digests {
    pub(crate) size: u64,
    /// Without quotes.
    pub(crate) etag: String,
    pub(crate) checksum: Option<Checksum>,
}

impl Digests {
    pub(crate) fn quoted(&self) -> String {
        format!("\"{}\"", self.etag)
    }

    /// Returns the value to store. Those of an encrypted file would reveal its content to a guess.
    pub(crate) fn encode(&self, key: Option<&EncryptionKey>) -> Result<String> {
        let checksum = self
            .checksum
            .as_ref()
            .map(|Checksum { algorithm, value }| format!(" {} {value}", algorithm.name()));
        let text = format!("{} {}{}", self.size, self.etag, checksum.unwrap_or_default());
        match key {
            Some(key) => Ok(BASE64.encode(&key.encrypt(text.as_bytes()).map_err(Failure::internal)?)),
            None => Ok(text),
        }
    }

    fn decode(stored: &str, key: Option<&EncryptionKey>) -> Option<Self> {
        let mut bytes = stored.as_bytes().to_vec();
        if let Some(key) = key {
            bytes = BASE64.decode(&bytes).ok()?;
            key.decrypt(&mut bytes).ok()?;
        }
        let mut words = str::from_utf8(&bytes).ok()?.split(' ');
        Some(Self {
            size: words.next()?.parse().ok()?,
            etag: words.next()?.to_owned(),
            checksum: words.next().zip(words.next()).and_then(|(name, value)| {
                Some(Checksum {
                    algorithm: Algorithm::named(name).ok()?,
                    value: value.to_owned(),
                })
            }),
        })
    }
}

impl Files {
    pub(crate) fn digests_of(&self, file: &FileSummary) -> Digests {
        self.digests(&file.digests, &file.file_hash, file.file_size)
    }

    pub(super) fn digests(&self, stored: &str, file_hash: &str, size: i64) -> Digests {
        let (key, size) = (
            self.gateway
                .encryption
                .iter()
                .find(|key| Some(key.id()) == key_id_of(file_hash)),
            size.unsigned_abs(),
        );
        // A joined file inherits the metadata of its first source. The suffix tells S3 clients that an ETag is no MD5 hash.
        Digests::decode(stored, key)
            .filter(|digests| digests.size == size)
            .unwrap_or_else(|| Digests {
                size,
                etag: format!("{}-1", &blake3::hash(file_hash.as_bytes()).to_hex()[..32]),
                checksum: None,
            })
    }
}
