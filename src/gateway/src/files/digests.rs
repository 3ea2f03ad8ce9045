//! ETags and the checksums of S3.
//!
//! The gateway computes them while it receives a file, and stores them in its metadata as `SIZE ETAG` or
//! `SIZE ETAG ALGORITHM CHECKSUM`, perhaps followed by `parts=CHECKSUMS`. For an encrypted file, that text is encrypted and then encoded in Base64.

use crc_fast::CrcAlgorithm;
use data_encoding::BASE64;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::{FileRecord, FileSummary};

use crate::failure::{Code, Failure, Result};

/// Name in the metadata. Lists return this value too.
pub(crate) const DIGESTS: &str = "digests";

const PARTS: &str = "parts=";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Crc32,
    Crc32c,
    Crc64nvme,
    Sha1,
    Sha256,
}

/// One kind of CRC. The library returns each kind as a `u64`, and S3 sends it as big-endian bytes.
#[derive(Clone, Copy)]
pub(crate) struct Crc {
    parameters: CrcAlgorithm,
    length_in_bytes: usize,
}

impl Crc {
    fn bytes_of(self, value: u64) -> Vec<u8> {
        let bytes = value.to_be_bytes();
        bytes[bytes.len() - self.length_in_bytes..].to_vec()
    }

    fn value_of(bytes: &[u8]) -> u64 {
        bytes
            .iter()
            .fold(0, |value, byte| (value << 8) | u64::from(*byte))
    }

    /// Computes the CRC of a whole from the CRCs and sizes of its parts, without their content.
    fn combine(self, parts: &[(Vec<u8>, u64)]) -> Vec<u8> {
        let mut whole = 0;
        for (checksum, size) in parts {
            if *size > 0 {
                whole = crc_fast::checksum_combine(self.parameters, whole, Self::value_of(checksum), *size);
            }
        }
        self.bytes_of(whole)
    }
}

/// A checksum that is being computed.
pub(super) enum Hasher {
    Crc { kind: Crc, state: Box<crc_fast::Digest> },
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

    /// Returns the name of the header or trailer that carries such a checksum.
    pub(crate) fn header(self) -> String {
        format!("x-amz-checksum-{}", self.name().to_lowercase())
    }

    /// Returns `None` if the algorithm is not a CRC.
    pub(crate) const fn crc(self) -> Option<Crc> {
        match self {
            Self::Crc32 => Some(Crc {
                parameters: CrcAlgorithm::Crc32IsoHdlc,
                length_in_bytes: 4,
            }),
            Self::Crc32c => Some(Crc {
                parameters: CrcAlgorithm::Crc32Iscsi,
                length_in_bytes: 4,
            }),
            Self::Crc64nvme => Some(Crc {
                parameters: CrcAlgorithm::Crc64Nvme,
                length_in_bytes: 8,
            }),
            Self::Sha1 | Self::Sha256 => None,
        }
    }

    fn length_in_bytes(self) -> usize {
        match self.crc() {
            Some(crc) => crc.length_in_bytes,
            None if self == Self::Sha1 => SHA1_FOR_LEGACY_USE_ONLY.output_len(),
            None => SHA256.output_len(),
        }
    }

    pub(super) fn hasher(self) -> Hasher {
        if let Some(kind) = self.crc() {
            let state = Box::new(crc_fast::Digest::new(kind.parameters));
            return Hasher::Crc { kind, state };
        }
        let sha = if self == Self::Sha1 {
            &SHA1_FOR_LEGACY_USE_ONLY
        } else {
            &SHA256
        };
        Hasher::Sha(Box::new(Context::new(sha)))
    }

    /// Returns the checksum of a file whose parts have these checksums and sizes.
    ///
    /// S3 has two kinds. `FULL_OBJECT` (`of_content`) is the checksum of the content, which is possible only for a CRC.
    /// `COMPOSITE` is the checksum of the parts' checksums, followed by a dash and the number of parts.
    pub(crate) fn join(self, parts: &[(Vec<u8>, u64)], of_content: bool) -> Checksum {
        let value = if of_content && let Some(crc) = self.crc() {
            BASE64.encode(&crc.combine(parts))
        } else {
            let mut hasher = self.hasher();
            for (checksum, _size) in parts {
                hasher.update(checksum);
            }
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
            Self::Crc { state, .. } => state.update(bytes),
            Self::Sha(state) => state.update(bytes),
        }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        match self {
            Self::Crc { kind, state } => kind.bytes_of(state.finalize()),
            Self::Sha(state) => state.finish().as_ref().to_vec(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Checksum {
    pub(crate) algorithm: Algorithm,
    /// In Base64, as clients send it.
    pub(crate) value: String,
}

impl Checksum {
    /// Returns what S3 calls its type; see [`Algorithm::join`].
    pub(crate) fn kind(&self) -> &'static str {
        if self.value.contains('-') {
            "COMPOSITE"
        } else {
            "FULL_OBJECT"
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Digests {
    pub(crate) size: u64,
    /// Without quotes.
    pub(crate) etag: String,
    pub(crate) checksum: Option<Checksum>,
    /// The checksums of all parts, one after the other, with the algorithm of `checksum`. Empty if they were not kept.
    pub(crate) part_checksums: Vec<u8>,
}

impl Digests {
    /// Returns the checksum with which a part was uploaded. The first part has the number 1.
    pub(crate) fn checksum_of_part(&self, number: usize) -> Option<Checksum> {
        let algorithm = self.checksum.as_ref()?.algorithm;
        let mut checksums = self.part_checksums.chunks_exact(algorithm.length_in_bytes());
        let value = BASE64.encode(checksums.nth(number.checked_sub(1)?)?);
        Some(Checksum { algorithm, value })
    }

    /// Returns the ETag as a response has it.
    pub(crate) fn quoted(&self) -> String {
        format!("\"{}\"", self.etag)
    }

    pub(crate) fn to_text(&self) -> String {
        let mut text = format!("{} {}", self.size, self.etag);
        if let Some(checksum) = &self.checksum {
            text.push_str(&format!(" {} {}", checksum.algorithm.name(), checksum.value));
            if !self.part_checksums.is_empty() {
                text.extend([" ", PARTS, &BASE64.encode(&self.part_checksums)]);
            }
        }
        text
    }

    /// Returns the value to store. An encrypted file needs its key: plain digests would confirm a guess of its content.
    pub(crate) fn encode(&self, key: Option<&EncryptionKey>) -> Result<String> {
        let text = self.to_text();
        let Some(key) = key else {
            return Ok(text);
        };
        let encrypted = key.encrypt(text.as_bytes()).map_err(Failure::internal)?;
        Ok(BASE64.encode(&encrypted))
    }

    /// Reverses [`Self::encode`]. Returns `None` for any other text, which other clients can store.
    fn decode(stored: &str, key: Option<&EncryptionKey>) -> Option<Self> {
        let Some(key) = key else {
            return Self::parse(stored);
        };
        let mut bytes = BASE64.decode(stored.as_bytes()).ok()?;
        key.decrypt(&mut bytes).ok()?;
        Self::parse(str::from_utf8(&bytes).ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let size = words.next()?.parse().ok()?;
        let etag = words.next()?.to_owned();
        let mut checksum = None;
        if let Some(name) = words.next()
            && let Some(value) = words.next()
            && let Ok(algorithm) = Algorithm::named(name)
        {
            checksum = Some(Checksum {
                algorithm,
                value: value.to_owned(),
            });
        }
        let parts = words.next().and_then(|word| word.strip_prefix(PARTS));
        let part_checksums = parts.and_then(|encoded| BASE64.decode(encoded.as_bytes()).ok());
        Some(Self {
            size,
            etag,
            checksum,
            part_checksums: part_checksums.unwrap_or_default(),
        })
    }

    /// Returns digests for a file that no gateway has written. Its ETag changes whenever its hash does.
    fn derive(file_hash: &str, size: u64) -> Self {
        Self {
            size,
            etag: zephyrfs_client::proxy::derived_etag(file_hash),
            ..Self::default()
        }
    }

    /// Returns the digests that are stored with a file, or derived ones if those are missing or invalid. `key` is the file's.
    pub(crate) fn of_summary(file: &FileSummary, key: Option<&EncryptionKey>) -> Self {
        Self::of_stored(&file.digests, &file.file_hash, file.file_size, key)
    }

    /// Like [`Self::of_summary`].
    pub(super) fn of_record(file: &FileRecord, key: Option<&EncryptionKey>) -> Self {
        let stored = file.metadata.get(DIGESTS).map_or("", String::as_str);
        Self::of_stored(stored, &file.file_hash, file.file_size, key)
    }

    fn of_stored(stored: &str, file_hash: &str, size: i64, key: Option<&EncryptionKey>) -> Self {
        let size = size.unsigned_abs();
        match Self::decode(stored, key) {
            // A joined file inherits the metadata of its first source. The size shows that those digests are not its own.
            Some(digests) if digests.size == size => digests,
            _ => Self::derive(file_hash, size),
        }
    }
}
