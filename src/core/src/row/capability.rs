//! What follows from the capabilities of a storage node.

use std::collections::BTreeMap;

pub use zephyrfs_capability::*;

/// The part of the node protocol that a node implements. It is derived from the capabilities, and never stored.
///
/// Most questions have the same answer today. Ask the one that the rule depends on, so that a new kind can answer them differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeKind {
    /// Without [`CHUNKS_HTTP`]: it registers and sends heartbeats, and the coordinator can rely on nothing else.
    Basic,
    /// With [`CHUNKS_HTTP`], like `store` before 0.9.
    Http,
    /// With [`CHUNKS_HTTP`] and [`VERIFIES`], like `store` today.
    Verifying,
}

impl NodeKind {
    /// Returns the kind of a node with these capabilities.
    pub fn of(capabilities: &BTreeMap<String, String>) -> Self {
        if !capabilities.contains_key(CHUNKS_HTTP) {
            Self::Basic
        } else if capabilities.contains_key(VERIFIES) {
            Self::Verifying
        } else {
            Self::Http
        }
    }

    /// Returns true if the node may be the target of an upload that is begun and committed.
    pub const fn takes_uploads(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node reports each chunk that it receives, with its size. Then an unconfirmed copy does not exist.
    pub const fn confirms_uploads(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node lists all its chunks after a start, and when the coordinator asks for it.
    pub const fn sends_inventories(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node stores its id with its chunks. Other nodes may keep their chunks under a new id.
    pub const fn keeps_its_id(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if other nodes can read from the node to test its copies and its address.
    pub const fn can_be_verified(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node is known to execute its tasks. Others may ignore them.
    pub const fn executes_tasks(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if a free space of zero in a heartbeat means that the node is full, and not that it does not say.
    pub const fn reports_free_space(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node may store chunks that no upload or task has assigned to it.
    pub const fn stores_chunks_on_its_own(self) -> bool {
        !self.has_http_api()
    }

    /// Returns true if the node's chunks can be fetched only over HTTP, so only by nodes that [fetch that way](Self::fetches_over_http).
    pub const fn serves_only_http(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node can fetch chunks from other nodes over HTTP.
    pub const fn fetches_over_http(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node can verify copies on other nodes.
    pub const fn verifies(self) -> bool {
        matches!(self, Self::Verifying)
    }

    /// Returns true if the node may have a read-only disk without reporting a [`DiskFault`], and leave it out of its inventories.
    pub const fn hides_read_only_disks(self) -> bool {
        matches!(self, Self::Http)
    }

    const fn has_http_api(self) -> bool {
        matches!(self, Self::Http | Self::Verifying)
    }
}

#[cfg(test)]
mod tests {
    use super::NodeKind;

    #[test]
    fn kind_follows_from_the_keys_whatever_their_values() {
        let cases: [(&[&str], NodeKind); 5] = [
            (&[], NodeKind::Basic),
            (&["zone", "tickets"], NodeKind::Basic),
            (&["verifies"], NodeKind::Basic),
            (&["chunks-http"], NodeKind::Http),
            (&["chunks-http", "verifies"], NodeKind::Verifying),
        ];
        for (keys, expected) in cases {
            let capabilities = keys.iter().map(|key| ((*key).to_owned(), String::new()));
            assert_eq!(NodeKind::of(&capabilities.collect()), expected, "{keys:?}");
        }
    }
}
