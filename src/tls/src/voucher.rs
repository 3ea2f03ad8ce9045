//! Vouchers: a storage node's signed word that it has stored a chunk. The client carries it to the coordinator with its commit,
//! which saves the node's own report.
//!
//! A voucher is `CHUNK.SIZE.INCARNATION.REGISTRATION.SEQUENCE.LAST_REMOVAL.NODE.SIGNATURE`, with the last two in Base64. The key
//! exists only in the memory of the node's process, which registers the public part.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::chunk_ticket::{TicketKey, verify};

/// What a voucher says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voucher {
    /// Id of the node.
    pub node: String,
    /// Id of the chunk, which is its hash.
    pub chunk: String,
    /// Bytes of the chunk.
    pub size: u64,
    /// Id of the node's process.
    pub incarnation: u64,
    /// Number of that process's registration.
    pub registration: u64,
    /// Number of the node's next report.
    pub sequence: u64,
    /// Number of its latest report with a removal.
    pub last_removal: u64,
}

/// A voucher whose signature was not checked yet.
#[derive(Debug, Clone)]
pub struct SignedVoucher<'t> {
    /// What it says.
    pub voucher: Voucher,
    signed: &'t str,
    signature: &'t str,
}

impl Voucher {
    /// Most vouchers in one commit.
    pub const MAX_PER_COMMIT: usize = 64;
    /// Longest text of a voucher, in bytes.
    pub const MAX_LENGTH: usize = 700;

    /// Returns the value of the capability `voucher-key` for a key.
    pub fn capability_of(key: &TicketKey) -> String {
        URL_SAFE_NO_PAD.encode(key.public())
    }

    /// Returns the text for the client.
    pub fn sign(&self, key: &TicketKey) -> String {
        let Self {
            node,
            chunk,
            size,
            incarnation,
            registration,
            sequence,
            last_removal,
        } = self;
        let node = URL_SAFE_NO_PAD.encode(node);
        let signed = format!("{chunk}.{size}.{incarnation}.{registration}.{sequence}.{last_removal}.{node}");
        let signature = key.sign(["voucher", &signed, ""]);
        format!("{signed}.{signature}")
    }
}

impl<'t> SignedVoucher<'t> {
    /// Parses a voucher; `None` if the text is none.
    pub fn parse(text: &'t str) -> Option<Self> {
        if text.len() > Voucher::MAX_LENGTH {
            return None;
        }
        let (signed, signature) = text.rsplit_once('.')?;
        let mut parts = signed.splitn(7, '.');
        let chunk = parts.next()?.to_owned();
        let mut number = || parts.next()?.parse().ok();
        let voucher = Voucher {
            chunk,
            size: number()?,
            incarnation: number()?,
            registration: number()?,
            sequence: number()?,
            last_removal: number()?,
            node: String::from_utf8(URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?,
        };
        Some(Self {
            voucher,
            signed,
            signature,
        })
    }

    /// Returns true if it was signed with the key that this value of the capability `voucher-key` names.
    pub fn is_signed_by(&self, capability: &str) -> bool {
        let key = URL_SAFE_NO_PAD.decode(capability);
        key.is_ok_and(|key| verify(&key, ["voucher", self.signed, ""], self.signature))
    }
}

#[cfg(test)]
mod tests {
    use super::{SignedVoucher, Voucher};
    use crate::TicketKey;

    #[test]
    fn voucher_is_valid_only_as_it_was_signed() {
        let key = TicketKey::new(&[1; 32]).unwrap();
        let voucher = Voucher {
            node: "café.1".to_owned(),
            chunk: "c".to_owned(),
            size: 11,
            incarnation: 12,
            registration: 13,
            sequence: 14,
            last_removal: 15,
        };
        let text = voucher.sign(&key);
        let is_valid = |text: &str, key| {
            SignedVoucher::parse(text).is_some_and(|signed| signed.is_signed_by(&Voucher::capability_of(key)))
        };
        assert_eq!(SignedVoucher::parse(&text).unwrap().voucher, voucher);
        assert!(is_valid(&text, &key));
        let other = TicketKey::new(&[2; 32]).unwrap();
        assert!(!is_valid(&text, &other));
        for number in 11..=15 {
            assert!(
                !is_valid(&text.replace(&format!(".{number}."), ".9."), &key),
                "{number}"
            );
        }
        for wrong in ["", ".", &format!("d{text}"), &text.replace('.', "..")] {
            assert!(!is_valid(wrong, &key), "{wrong}");
        }
    }
}
