//! Legacy tickets, which clients create from their token. They are valid for every chunk on every storage node.
//!
//! A ticket is `zft_ID_EXPIRY_SIGNATURE`. Its key is the digest of the token's secret part, which only the client and the
//! coordinators know.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

const PREFIX: &str = "zft_";

/// Maximum validity of a ticket. Clocks of clients may be ahead by the same time.
pub const TICKET_VALIDITY: Duration = Duration::from_hours(1);

/// A ticket whose signature was not checked yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ticket<'t> {
    /// Id of the token.
    pub token: &'t str,
    expires_at: u64,
    signature: &'t str,
}

/// Returns the digest of the secret part of a token, which coordinators store.
pub fn secret_digest(secret: &str) -> [u8; 32] {
    *blake3::hash(secret.as_bytes()).as_bytes()
}

/// Creates a ticket for a token with this id and secret.
pub(crate) fn issue(token: &str, secret: &str, now: SystemTime) -> String {
    let expires_at = unix_seconds(now + TICKET_VALIDITY);
    let signature = sign(&secret_digest(secret), expires_at);
    format!("{PREFIX}{token}_{expires_at}_{signature}")
}

impl<'t> Ticket<'t> {
    /// Parses a ticket; `None` if the text is none.
    pub fn parse(text: &'t str) -> Option<Self> {
        let mut parts = text.strip_prefix(PREFIX)?.split('_');
        let (token, expires_at, signature) = (parts.next()?, parts.next()?, parts.next()?);
        Some(Self {
            token,
            expires_at: expires_at.parse().ok().filter(|_| parts.next().is_none())?,
            signature,
        })
    }

    /// Returns true if the holder of the token with this digest created the ticket, and it has not expired.
    pub fn is_valid(&self, digest: &[u8; 32], now: SystemTime) -> bool {
        let now = unix_seconds(now);
        let latest = now + 2 * TICKET_VALIDITY.as_secs();
        let Ok(signature) = blake3::Hash::from_hex(self.signature) else {
            return false;
        };
        // Compares in constant time.
        (now..=latest).contains(&self.expires_at) && signature == sign(digest, self.expires_at)
    }
}

fn sign(digest: &[u8; 32], expires_at: u64) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new_keyed(digest);
    hasher.update(b"zephyrfs ticket for storage nodes");
    hasher.update(&expires_at.to_le_bytes());
    hasher.finalize()
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::{TICKET_VALIDITY, Ticket, issue, secret_digest};

    #[test]
    fn ticket_proves_the_secret_for_a_limited_time_without_showing_it() {
        let now = SystemTime::now();
        let text = issue("a1", "secret", now);
        assert!(!text.contains("secret"));
        let ticket = Ticket::parse(&text).unwrap();
        assert_eq!(ticket.token, "a1");
        let digest = secret_digest("secret");
        assert!(ticket.is_valid(&digest, now));
        assert!(!ticket.is_valid(&secret_digest("other"), now));
        assert!(!ticket.is_valid(&digest, now + 2 * TICKET_VALIDITY));
        assert!(
            !ticket.is_valid(&digest, now - 2 * TICKET_VALIDITY),
            "valid for too long"
        );
        let later = text.replace(
            &ticket.expires_at.to_string(),
            &(ticket.expires_at + 60).to_string(),
        );
        assert!(!Ticket::parse(&later).unwrap().is_valid(&digest, now), "changed");
        for wrong in ["", "zft_a", "zft_a_1", "zft_a_x_y", "zft_a_1_y_z", "zfs_a_1_y"] {
            assert_eq!(Ticket::parse(wrong), None, "{wrong}");
        }
        assert!(!Ticket::parse("zft_a1_9_é").unwrap().is_valid(&digest, now));
    }
}
