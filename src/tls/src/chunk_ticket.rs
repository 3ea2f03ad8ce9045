//! Tickets that a coordinator issues for one operation on one chunk at one storage node.
//!
//! A ticket is `zfc_KEY_HOLDER_OPERATION_EXPIRY.SIGNATURE`. The signature also covers the node and the chunk. The private key exists
//! only in the memory of one replica, so no backup contains it. A node asks a coordinator about the part before the dot, which many
//! tickets share, and checks the signatures itself.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};

use crate::error::TlsError;

const PREFIX: &str = "zfc_";

/// Capability of storage nodes that accept these tickets.
pub const TICKETS_CAPABILITY: &str = "tickets";
/// Capability of those that also accept a size after the signature, as `.BYTES`.
pub const TICKET_SIZES_CAPABILITY: &str = "ticket-sizes";

/// What a client does with a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ChunkOperation {
    /// Reads it.
    Read,
    /// Stores it, or has the node confirm its copy.
    Write,
    /// Deletes a copy that no file needs.
    Delete,
}

impl ChunkOperation {
    /// Returns the operation with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Read, Self::Write, Self::Delete]
            .into_iter()
            .find(|operation| operation.as_str() == name)
    }

    /// Returns the name of the operation.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Delete => "delete",
        }
    }
}

/// What a ticket says about itself. Only a valid signature makes it true.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TicketHead<'t> {
    /// Id of the key that signed it.
    pub key: &'t str,
    /// The credentials that it was issued to, in letters and digits.
    pub holder: &'t str,
    /// What it permits.
    pub operation: ChunkOperation,
    /// End of its validity in Unix seconds.
    pub expires_at: u64,
}

/// A ticket whose signature was not checked yet.
#[derive(Debug, Clone, Copy)]
pub struct ChunkTicket<'t> {
    /// What it says.
    pub head: TicketHead<'t>,
    /// The text of the head.
    pub shared: &'t str,
    /// Bytes that its holder may store.
    pub size: Option<u64>,
    signature: &'t str,
}

impl<'t> ChunkTicket<'t> {
    /// Parses a ticket; `None` if the text is none.
    pub fn parse(text: &'t str) -> Option<Self> {
        let (shared, signature) = text.split_once('.')?;
        let (signature, size) = match signature.split_once('.') {
            Some((signature, size)) => (signature, Some(size.parse().ok()?)),
            None => (signature, None),
        };
        let mut parts = shared.strip_prefix(PREFIX)?.splitn(4, '_');
        let head = TicketHead {
            key: parts.next()?,
            holder: parts.next()?,
            operation: ChunkOperation::named(parts.next()?)?,
            expires_at: parts.next()?.parse().ok()?,
        };
        Some(Self {
            head,
            shared,
            signature,
            size,
        })
    }

    /// Returns true if the key issued the ticket for this chunk on this node.
    pub fn is_for(&self, public_key: &[u8], node: &str, chunk: &str) -> bool {
        verify(
            public_key,
            [&sized(self.shared, self.size), node, chunk],
            self.signature,
        )
    }
}

/// Proof that a client has sent the content of a chunk to a node: `KEY.SIGNATURE`.
#[derive(Debug, Clone, Copy)]
pub struct Receipt<'t> {
    /// Id of the key that signed it.
    pub key: &'t str,
    signature: &'t str,
}

impl<'t> Receipt<'t> {
    /// Parses a receipt; `None` if the text is none.
    pub fn parse(text: &'t str) -> Option<Self> {
        text.split_once('.')
            .map(|(key, signature)| Self { key, signature })
    }

    /// Returns true if the key issued the receipt to this holder for this chunk.
    pub fn is_for(&self, public_key: &[u8], holder: &str, chunk: &str) -> bool {
        verify(public_key, ["receipt", holder, chunk], self.signature)
    }
}

/// The key with which a replica signs tickets and receipts, or a storage node its vouchers.
pub struct TicketKey {
    pair: Ed25519KeyPair,
    id: String,
}

impl TicketKey {
    /// Creates a key from random bytes.
    ///
    /// # Errors
    /// [`TlsError::Setup`].
    pub fn new(seed: &[u8; 32]) -> Result<Self, TlsError> {
        let pair =
            Ed25519KeyPair::from_seed_unchecked(seed).map_err(|error| TlsError::Setup(error.to_string()))?;
        let id = blake3::hash(pair.public_key().as_ref()).to_hex()[..16].to_owned();
        Ok(Self { pair, id })
    }

    /// Returns the id of the key.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the part with which others check its signatures.
    pub fn public(&self) -> [u8; 32] {
        let mut public = [0; 32];
        public.copy_from_slice(self.pair.public_key().as_ref());
        public
    }

    /// Issues a ticket.
    pub fn ticket(
        &self,
        holder: &str,
        operation: ChunkOperation,
        expires_at: u64,
        (node, chunk): (&str, &str),
        size: Option<u64>,
    ) -> String {
        let shared = format!("{PREFIX}{}_{holder}_{}_{expires_at}", self.id, operation.as_str());
        sized(
            &format!("{shared}.{}", self.sign([&sized(&shared, size), node, chunk])),
            size,
        )
    }

    /// Issues a receipt.
    pub fn receipt(&self, holder: &str, chunk: &str) -> String {
        format!("{}.{}", self.id, self.sign(["receipt", holder, chunk]))
    }

    pub(crate) fn sign(&self, parts: [&str; 3]) -> String {
        URL_SAFE_NO_PAD.encode(self.pair.sign(message(parts).as_bytes()))
    }
}

fn sized(text: &str, size: Option<u64>) -> String {
    size.map_or_else(|| text.to_owned(), |size| format!("{text}.{size}"))
}

/// Ids contain no control characters.
fn message(parts: [&str; 3]) -> String {
    parts.join("\n")
}

pub(crate) fn verify(public_key: &[u8], parts: [&str; 3], signature: &str) -> bool {
    let key = UnparsedPublicKey::new(&ED25519, public_key);
    let signature = URL_SAFE_NO_PAD.decode(signature);
    signature.is_ok_and(|signature| key.verify(message(parts).as_bytes(), &signature).is_ok())
}

#[cfg(test)]
mod tests {
    use super::{ChunkOperation, ChunkTicket, Receipt, TicketKey};

    #[test]
    fn ticket_is_valid_only_as_it_was_issued() {
        let (key, other) = (
            TicketKey::new(&[1; 32]).unwrap(),
            TicketKey::new(&[2; 32]).unwrap(),
        );
        let text = key.ticket("t1", ChunkOperation::Read, 100, ("n", "c"), None);
        let is_valid = |text: &str, key: &TicketKey, node, chunk| {
            ChunkTicket::parse(text).is_some_and(|ticket| ticket.is_for(&key.public(), node, chunk))
        };
        assert!(is_valid(&text, &key, "n", "c"));
        assert!(
            !is_valid(&text, &other, "n", "c")
                && !is_valid(&text, &key, "m", "c")
                && !is_valid(&text, &key, "n", "d")
        );
        for (from, to) in [
            ("_t1_", "_t2_"),
            ("_read_", "_write_"),
            ("_100.", "_200."),
            (".", ".é"),
        ] {
            assert!(!is_valid(&text.replace(from, to), &key, "n", "c"), "{to}");
        }
        let receipt = key.receipt("t1", "c");
        let is_for = |holder, chunk| {
            Receipt::parse(&receipt)
                .unwrap()
                .is_for(&key.public(), holder, chunk)
        };
        assert!(is_for("t1", "c") && !is_for("t2", "c") && !is_for("t1", "d"));
    }
}
