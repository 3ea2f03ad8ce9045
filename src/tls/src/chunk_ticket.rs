//! Tickets that a coordinator issues for one operation on one chunk at one storage node.
//!
//! A ticket is `zfc_KEY_HOLDER_OPERATION_EXPIRY.SIGNATURE`. The signature also covers the node and the chunk. The private key exists
//! only in the memory of one replica, so no backup contains it. A node asks a coordinator about the part before the dot, which many
//! tickets share, and checks the signatures itself.
//!
//! Signatures cost more than the rest of a small transfer. So tickets that are issued together can share one, as `SIGNATURE~PATH`: it
//! covers the root of a [hash tree](crate::hash_tree), to which the path leads from the node and the chunk.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};

use crate::error::TlsError;
use crate::hash_tree;

const PREFIX: &str = "zfc_";

/// Refusal for a client that shows a storage node anything but a ticket.
pub const NEEDS_TICKET: &str =
    "use a ticket from this network's coordinator; if the client is older than 0.19, upgrade it";

/// The holder of the tickets for public files. Nodes limit the traffic of such readers.
pub const VISITOR_HOLDER: &str = "visitor";

/// Number of shared signatures that a node remembers.
const MAX_REMEMBERED: usize = 4_096;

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
        self.claim(node, chunk)
            .is_some_and(|(message, signature)| is_signed(public_key, &message, signature))
    }

    /// Returns the message that must have been signed if the ticket is for this chunk on this node, and the signature.
    fn claim(&self, node: &str, chunk: &str) -> Option<(String, &'t str)> {
        let own = ticket_message(self.shared, node, chunk, self.size);
        let Some((signature, path)) = self.signature.split_once('~') else {
            return Some((own, self.signature));
        };
        let root = hash_tree::root(&own, &URL_SAFE_NO_PAD.decode(path).ok()?)?;
        Some((tree_message(self.shared, &root), signature))
    }
}

/// Checks tickets, and each shared signature only once.
#[derive(Debug, Default)]
pub struct TicketChecker {
    /// Digests of a key, a message and its signature.
    valid: Mutex<HashSet<blake3::Hash>>,
}

impl TicketChecker {
    /// Has the result of [`ChunkTicket::is_for`].
    pub fn is_for(&self, ticket: &ChunkTicket<'_>, public_key: &[u8], node: &str, chunk: &str) -> bool {
        let Some((message, signature)) = ticket.claim(node, chunk) else {
            return false;
        };
        let digest = blake3::Hasher::new()
            .update(blake3::hash(public_key).as_bytes())
            .update(blake3::hash(message.as_bytes()).as_bytes())
            .update(signature.as_bytes())
            .finalize();
        if self.valid.lock().contains(&digest) {
            return true;
        }
        if !is_signed(public_key, &message, signature) {
            return false;
        }
        let mut valid = self.valid.lock();
        if valid.len() >= MAX_REMEMBERED {
            valid.clear();
        }
        valid.insert(digest);
        true
    }
}

/// A chunk on a node, for which a ticket is wanted.
#[derive(Debug, Clone, Copy)]
pub struct TicketPlace<'p> {
    /// Id of the node.
    pub node: &'p str,
    /// Id of the chunk.
    pub chunk: &'p str,
    /// Bytes that the holder may store.
    pub size: Option<u64>,
    /// The node and all replicas accept a shared signature.
    pub may_share: bool,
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

    /// Issues a ticket for each place, in their order.
    pub fn tickets(
        &self,
        holder: &str,
        operation: ChunkOperation,
        expires_at: u64,
        places: &[TicketPlace<'_>],
    ) -> Vec<String> {
        let shared = format!("{PREFIX}{}_{holder}_{}_{expires_at}", self.id, operation.as_str());
        let (mut sharing, alone): (Vec<_>, Vec<_>) =
            places.iter().enumerate().partition(|(_, place)| place.may_share);
        // A node then checks as few signatures as possible.
        sharing.sort_by_key(|(_, place)| place.node);
        let mut tickets = vec![String::new(); places.len()];
        for group in sharing.chunks(hash_tree::MAX_LEAVES).chain(alone.chunks(1)) {
            let messages: Vec<_> = group
                .iter()
                .map(|(_, place)| ticket_message(&shared, place.node, place.chunk, place.size))
                .collect();
            for ((position, place), proof) in group.iter().zip(self.proofs(&shared, &messages)) {
                tickets[*position] = sized(&format!("{shared}.{proof}"), place.size);
            }
        }
        tickets
    }

    /// Returns the part after the dot for each of the tickets with these messages.
    fn proofs(&self, shared: &str, messages: &[String]) -> Vec<String> {
        if let [message] = messages {
            return vec![self.signature(message)];
        }
        let Some((root, paths)) = hash_tree::build(messages) else {
            return Vec::new();
        };
        let signature = self.signature(&tree_message(shared, &root));
        let proof = |path| format!("{signature}~{}", URL_SAFE_NO_PAD.encode(path));
        paths.iter().map(proof).collect()
    }

    /// Issues a receipt.
    pub fn receipt(&self, holder: &str, chunk: &str) -> String {
        format!("{}.{}", self.id, self.sign(["receipt", holder, chunk]))
    }

    pub(crate) fn sign(&self, parts: [&str; 3]) -> String {
        self.signature(&message(parts))
    }

    fn signature(&self, message: &str) -> String {
        URL_SAFE_NO_PAD.encode(self.pair.sign(message.as_bytes()))
    }
}

fn ticket_message(shared: &str, node: &str, chunk: &str, size: Option<u64>) -> String {
    message([&sized(shared, size), node, chunk])
}

/// No other message begins with this word.
fn tree_message(shared: &str, root: &blake3::Hash) -> String {
    message(["tree", shared, &root.to_hex()])
}

fn sized(text: &str, size: Option<u64>) -> String {
    size.map_or_else(|| text.to_owned(), |size| format!("{text}.{size}"))
}

/// Ids contain no control characters.
fn message(parts: [&str; 3]) -> String {
    parts.join("\n")
}

pub(crate) fn verify(public_key: &[u8], parts: [&str; 3], signature: &str) -> bool {
    is_signed(public_key, &message(parts), signature)
}

fn is_signed(public_key: &[u8], message: &str, signature: &str) -> bool {
    let key = UnparsedPublicKey::new(&ED25519, public_key);
    let signature = URL_SAFE_NO_PAD.decode(signature);
    signature.is_ok_and(|signature| key.verify(message.as_bytes(), &signature).is_ok())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{ChunkOperation, ChunkTicket, Receipt, TicketChecker, TicketKey, TicketPlace};

    const fn place<'p>(node: &'p str, chunk: &'p str, may_share: bool) -> TicketPlace<'p> {
        TicketPlace {
            node,
            chunk,
            size: None,
            may_share,
        }
    }

    #[test]
    fn tickets_share_signatures_and_each_is_valid_only_for_its_own_place() {
        let key = TicketKey::new(&[1; 32]).unwrap();
        let other = TicketKey::new(&[2; 32]).unwrap();
        let chunks: Vec<_> = (0..11).map(|number| format!("c{number}")).collect();
        let mut places = Vec::new();
        for chunk in &chunks {
            places.extend([place("a", chunk, true), place("old", chunk, false)]);
            places.push(TicketPlace {
                size: Some(5),
                ..place("b", chunk, true)
            });
        }
        let tickets = key.tickets("t1", ChunkOperation::Write, 100, &places);

        let checker = TicketChecker::default();
        let is_valid = |text: &str, key: &TicketKey, place: &TicketPlace<'_>| {
            let ticket = ChunkTicket::parse(text).unwrap();
            let is_valid = checker.is_for(&ticket, &key.public(), place.node, place.chunk);
            assert_eq!(is_valid, ticket.is_for(&key.public(), place.node, place.chunk));
            is_valid
        };
        for (text, own) in tickets.iter().zip(&places) {
            assert_eq!(text.contains('~'), own.may_share);
            assert!(is_valid(text, &key, own) && !is_valid(text, &other, own));
            assert_eq!(
                places.iter().filter(|place| is_valid(text, &key, place)).count(),
                1
            );
            let resized = match text.strip_suffix(".5") {
                Some(rest) => rest.to_owned(),
                None => format!("{text}.5"),
            };
            let changes = [
                ("_t1_", "_t2_"),
                ("_write_", "_read_"),
                ("_100.", "_200."),
                ("~", "~AAAA"),
            ];
            let changed = changes.map(|(from, to)| text.replace(from, to));
            for changed in changed
                .iter()
                .chain([&resized])
                .filter(|changed| *changed != text)
            {
                assert!(!is_valid(changed, &key, own), "{changed}");
            }
        }
        let shared = tickets.iter().filter_map(|text| Some(text.split_once('~')?.0));
        assert_eq!(shared.collect::<BTreeSet<_>>().len(), 2);
    }

    #[test]
    fn ticket_is_valid_only_as_it_was_issued() {
        let (key, other) = (
            TicketKey::new(&[1; 32]).unwrap(),
            TicketKey::new(&[2; 32]).unwrap(),
        );
        let text = key
            .tickets("t1", ChunkOperation::Read, 100, &[place("n", "c", true)])
            .remove(0);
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
