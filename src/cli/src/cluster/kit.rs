//! The recovery kit of a hub: one line from which all keys that no backup contains are derived.

use std::fmt;
use std::str::FromStr;

use data_encoding::BASE32_NOPAD_VISUAL as BASE32;
use zephyrfs_cipher::{EncryptionKey, random_bytes};
use zephyrfs_tls::succession::key_id;
use zephyrfs_tls::{Authority, Issued, TlsError, from_pem};

use crate::exit::CliError;

const PREFIX: &str = "zephyrfs-kit-";
const SECRET_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 3;
/// Characters after the prefix, without dashes. Each has five bits.
const LENGTH: usize = (2 * SECRET_BYTES + CHECKSUM_BYTES) * 8 / 5;
const GROUP: usize = 7;

type Secret = [u8; SECRET_BYTES];

/// The secrets of a hub. A replacement of its CAs changes only the second one, so backups, links and S3 keys stay valid.
#[derive(Clone, PartialEq, Eq)]
pub struct Kit {
    for_data: Secret,
    for_authorities: Secret,
}

/// Error for text that has no kit. It does not contain the text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKit {
    /// No line starts with the prefix.
    #[error("it has no recovery kit, which is a line that starts with {PREFIX}")]
    Missing,
    /// The checksum is wrong.
    #[error(
        "the recovery kit is incomplete or mistyped; compare each of its eight groups of seven characters after {PREFIX}"
    )]
    Mistyped,
}

fn new_secret() -> Result<Secret, CliError> {
    random_bytes().map_err(|error| CliError::Local(error.to_string()))
}

fn checksum(secrets: &[u8]) -> Vec<u8> {
    blake3::hash(secrets).as_bytes()[..CHECKSUM_BYTES].to_vec()
}

impl Kit {
    /// Creates the kit of a new hub.
    ///
    /// # Errors
    /// `Local` if the system has no random numbers.
    pub fn generate() -> Result<Self, CliError> {
        Ok(Self {
            for_data: new_secret()?,
            for_authorities: new_secret()?,
        })
    }

    pub(super) fn with_new_authorities(&self) -> Result<Self, CliError> {
        Ok(Self {
            for_data: self.for_data,
            for_authorities: new_secret()?,
        })
    }

    /// Returns the line. It is a secret.
    pub fn reveal(&self) -> String {
        let mut bytes = [self.for_data, self.for_authorities].concat();
        bytes.extend(checksum(&bytes));
        let characters: Vec<char> = BASE32.encode(&bytes).chars().collect();
        let groups: Vec<String> = characters.chunks(GROUP).map(String::from_iter).collect();
        format!("{PREFIX}{}", groups.join("-"))
    }

    /// Returns the line, with what its owner must know about it.
    pub fn notice(&self) -> String {
        format!(
            "This is your recovery kit. Print it, or save it in a password manager, but not on this server:\n\n    {}\n\n\
             If this server is lost, all files are lost too unless you have the kit. Anyone who has it can read them.\n\
             Then check your copy with `coordinator backup confirm`.\n",
            self.reveal()
        )
    }

    /// Returns the id of the main CA's key.
    ///
    /// # Errors
    /// `Local` if the CA cannot be derived.
    pub fn ca_id(&self) -> Result<String, CliError> {
        let ca = self
            .main_ca()
            .map_err(|error| CliError::Local(error.to_string()))?;
        Ok(key_id(&from_pem(&ca.certificate).concat()))
    }

    pub(crate) fn recovery_key(&self) -> EncryptionKey {
        EncryptionKey::from_secret(&blake3::derive_key("zephyrfs kit: recovery key", &self.for_data))
    }

    pub(super) fn gateway_key(&self) -> EncryptionKey {
        EncryptionKey::from_secret(&blake3::derive_key("zephyrfs kit: gateway key", &self.for_data))
    }

    pub(super) fn main_ca(&self) -> Result<Issued, TlsError> {
        self.authority("ZephyrFS", "zephyrfs kit: main CA")
    }

    pub(super) fn node_ca(&self) -> Result<Issued, TlsError> {
        self.authority("ZephyrFS joined nodes", "zephyrfs kit: node CA")
    }

    fn authority(&self, name: &str, purpose: &str) -> Result<Issued, TlsError> {
        let seed = blake3::derive_key(purpose, &self.for_authorities);
        // A successor needs another name, because some clients look for an issuer only by that.
        let id = blake3::hash(&seed).to_hex();
        Authority::derive(&format!("{name} {}", &id[..8]), &seed)
    }
}

impl FromStr for Kit {
    type Err = InvalidKit;

    /// Finds the kit in a text. People save it with its notice, and type it from paper in either case.
    fn from_str(text: &str) -> Result<Self, InvalidKit> {
        let plain = |text: &str| -> String {
            let characters = text.chars().filter(char::is_ascii_alphanumeric);
            characters
                .map(|character| character.to_ascii_uppercase())
                .collect()
        };
        let text = plain(text);
        let prefix = plain(PREFIX);
        // A note or a file name before the kit may have the same words.
        let mut candidates = text.split(&prefix).skip(1).peekable();
        candidates.peek().ok_or(InvalidKit::Missing)?;
        candidates.find_map(Self::decode).ok_or(InvalidKit::Mistyped)
    }
}

impl Kit {
    fn decode(start: &str) -> Option<Self> {
        let bytes = BASE32.decode(start.as_bytes().get(..LENGTH)?).ok()?;
        let (secrets, sum) = bytes.split_at_checked(2 * SECRET_BYTES)?;
        let (for_data, for_authorities) = secrets.split_at_checked(SECRET_BYTES)?;
        let kit = Self {
            for_data: for_data.try_into().ok()?,
            for_authorities: for_authorities.try_into().ok()?,
        };
        (checksum(secrets) == sum).then_some(kit)
    }
}

impl fmt::Debug for Kit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Kit(***)")
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_tls::from_pem;
    use zephyrfs_tls::succession::key_id;

    use super::{InvalidKit, Kit, PREFIX};

    fn example() -> Kit {
        Kit {
            for_data: [1; 16],
            for_authorities: *b"0123456789abcdef",
        }
    }

    /// Kits on paper must work with every later release.
    #[test]
    fn line_and_derived_keys_never_change() {
        let kit = example();
        let ca_id = |certificate: &str| key_id(&from_pem(certificate)[0]);
        let derived = [
            kit.reveal(),
            kit.recovery_key().id().to_owned(),
            kit.gateway_key().id().to_owned(),
            kit.ca_id().unwrap(),
            ca_id(&kit.node_ca().unwrap().certificate),
        ];
        assert_eq!(
            kit.main_ca().unwrap().certificate,
            example().main_ca().unwrap().certificate
        );
        assert_eq!(
            derived,
            [
                "zephyrfs-kit-AEAQCAI-BAEAQCA-IBAEAQC-AIBAEYD-CMRTGQ2-TMNZYHF-QWEY3EM-VTDMR2W",
                "b1e06c6f5262a176",
                "87143fa0fcf0e926",
                "efe2eb9d03fae43e",
                "7f190ae274fa5f39"
            ]
        );
    }

    #[test]
    fn kit_is_found_as_people_save_and_type_it() {
        let kit = example();
        let line = kit.reveal();
        let (start, groups) = line.split_at(PREFIX.len());
        for text in [
            kit.notice().replace('\n', "\r\n"),
            format!("My ZephyrFS kit, from May:\n> {}\n> {}", &line[..40], &line[40..]),
            line.to_lowercase().replace('-', " \u{2013} "),
            format!(
                "{start}{}",
                groups.replace('O', "0").replace('I', "1").replace('B', "8")
            ),
        ] {
            assert_eq!(text.parse(), Ok(kit.clone()), "{text}");
        }
    }

    #[test]
    fn every_mistyped_or_missing_character_is_noticed() {
        let line = example().reveal();
        for (position, old) in line.char_indices().skip(PREFIX.len()) {
            let new = if old == 'Z' { "Y" } else { "Z" };
            let mut mistyped = line.clone();
            mistyped.replace_range(position..=position, new);
            assert_eq!(mistyped.parse::<Kit>(), Err(InvalidKit::Mistyped));
            assert_eq!(line[..position].parse::<Kit>(), Err(InvalidKit::Mistyped));
        }
        assert_eq!("zfk1_abc".parse::<Kit>(), Err(InvalidKit::Missing));
    }

    #[test]
    fn new_authorities_keep_the_keys_of_backups_and_links() {
        let old = example();
        let new = old.with_new_authorities().unwrap();
        assert_eq!(new.recovery_key().id(), old.recovery_key().id());
        assert_eq!(new.gateway_key().id(), old.gateway_key().id());
        assert_ne!(new.main_ca().unwrap().key, old.main_ca().unwrap().key);
    }
}
