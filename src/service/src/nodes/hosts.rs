//! The machines that registered nodes are on, by their own account.

use std::time::Instant;

use zephyrfs_core::row::DesiredState;

use super::Nodes;
use crate::base::{ServiceError, local};

/// The hosts in the addresses of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeHosts {
    /// Node id.
    pub id: String,
    /// IP addresses and host names, in lower case.
    pub hosts: Vec<String>,
    /// The node is unregistered. Some nodes do that whenever they stop.
    pub is_removed: bool,
}

impl Nodes {
    /// Returns the nodes that this replica knows, except for those that were drained and removed. It needs no quorum.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn hosts(&self, deadline: Option<Instant>) -> Result<Vec<NodeHosts>, ServiceError> {
        let reading = self.base.engine.nodes(local());
        let nodes = self
            .base
            .read("the list of nodes", deadline, reading)
            .await?
            .value;
        let mut found = Vec::new();
        for (id, (node, _)) in nodes {
            if matches!(node.desired, DesiredState::Removed { drain: Some(_), .. }) {
                continue;
            }
            let hosts = node.addresses.iter().map(|address| host_in(address));
            found.push(NodeHosts {
                id: id.to_string(),
                hosts: hosts.map(str::to_ascii_lowercase).collect(),
                is_removed: node.is_removed(),
            });
        }
        Ok(found)
    }
}

/// Returns the host in a URL, in `HOST:PORT`, or in a libp2p address such as `/ip4/HOST/tcp/PORT`.
fn host_in(address: &str) -> &str {
    if let Some(parts) = address.strip_prefix('/') {
        return parts.split('/').nth(1).unwrap_or_default();
    }
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = match rest.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next(),
        None => rest.split([':', '/']).next(),
    };
    host.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::host_in;

    #[test]
    fn host_is_found_in_each_form_of_address() {
        for (address, host) in [
            ("192.0.2.1:9000", "192.0.2.1"),
            ("https://node.example/store", "node.example"),
            ("http://[2001:db8::1]:9000", "2001:db8::1"),
            ("/ip4/192.0.2.1/tcp/4001", "192.0.2.1"),
        ] {
            assert_eq!(host_in(address), host);
        }
    }
}
