//! Validation of node registrations, lists of node ids, and changes of node states.

mod heartbeat;
mod stats;

use std::collections::BTreeMap;

use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::NodeStatus;
use zephyrfs_core::row::capability::CHUNKS_HTTP;
use zephyrfs_core::units::ByteSize;
use zephyrfs_runtime::text::ends_in_folder;

use super::request::NodeRegistration;
use crate::base::validate::{at_most, byte_size, invalid, optional_id, plain_text};
use crate::base::{Limits, ServiceError};

pub(super) use crate::base::validate::{count_or_all, free_text, id, node_ids, page_size};
pub(super) use heartbeat::{BeatContent, heartbeat};

/// A validated registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ValidRegistration {
    /// `None` if an id must be assigned.
    pub(crate) node: Option<NodeId>,
    pub(crate) addresses: Vec<String>,
    pub(crate) capacity: ByteSize,
    pub(crate) capabilities: BTreeMap<String, String>,
}

/// Validates a registration.
pub(crate) fn registration(
    limits: &Limits,
    registration: NodeRegistration,
) -> Result<ValidRegistration, ServiceError> {
    let NodeRegistration {
        node_id,
        addresses,
        storage_capacity,
        capabilities,
    } = registration;
    let node = optional_id(limits, "node_id", node_id)?;
    // Older clients append the path of a chunk to the address without looking at it.
    let steers = addresses.iter().position(|address| !ends_in_folder(address));
    if let Some(at) = steers.filter(|_| capabilities.contains_key(CHUNKS_HTTP)) {
        return invalid(
            format_args!("addresses[{at}]"),
            "must not contain ?, #, @, a backslash, or . or .. as a part of its path",
        );
    }
    at_most(
        "addresses",
        "addresses",
        addresses.len(),
        limits.max_addresses_per_node,
    )?;
    let addresses = addresses
        .into_iter()
        .enumerate()
        .map(|(at, address)| self::address(limits, at, address))
        .collect::<Result<_, _>>()?;
    let capacity = byte_size("storage_capacity", storage_capacity, i64::MAX.unsigned_abs())?;
    at_most(
        "capabilities",
        "capabilities",
        capabilities.len(),
        limits.max_capabilities_per_node,
    )?;
    let capabilities = capabilities
        .into_iter()
        .map(|(key, value)| capability(limits, key, value))
        .collect::<Result<_, _>>()?;
    Ok(ValidRegistration {
        node,
        addresses,
        capacity,
        capabilities,
    })
}

fn address(limits: &Limits, at: usize, address: String) -> Result<String, ServiceError> {
    let field = format_args!("addresses[{at}]");
    if address.is_empty() {
        return invalid(field, "must not be empty");
    }
    plain_text(field, address, limits.max_address_length)
}

fn capability(limits: &Limits, key: String, value: String) -> Result<(String, String), ServiceError> {
    if key.is_empty() {
        return invalid("capabilities", "must not have an empty key");
    }
    // Validate the key before errors quote it, since it may be very long or unprintable.
    let key = plain_text("capabilities (a key)", key, limits.max_capability_length)?;
    let value = free_text(
        format_args!("capabilities[{key:?}]"),
        value,
        limits.max_capability_length,
    )?;
    Ok((key, value))
}

/// Validates a node status; empty means all.
pub(crate) fn status(word: &str) -> Result<Option<NodeStatus>, ServiceError> {
    if word.is_empty() {
        return Ok(None);
    }
    match word.parse() {
        Ok(status) => Ok(Some(status)),
        Err(_) => invalid("status", "must be active, inactive, maintenance or draining"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::NodeStatus;

    use super::{node_ids, registration, status};
    use crate::base::{Limits, ServiceError};
    use crate::nodes::request::NodeRegistration;

    fn limits() -> Limits {
        Limits {
            max_addresses_per_node: 2,
            max_capabilities_per_node: 2,
            max_node_ids_per_request: 2,
            ..Limits::default()
        }
    }

    fn good() -> NodeRegistration {
        NodeRegistration {
            node_id: "node-1".to_owned(),
            addresses: vec!["10.0.0.1:9000".to_owned()],
            storage_capacity: 1_000,
            capabilities: BTreeMap::from([("zone".to_owned(), "a".to_owned())]),
        }
    }

    #[test]
    fn valid_registration_passes_with_and_without_an_id() {
        let valid = registration(&limits(), good()).unwrap();
        assert_eq!(valid.node, Some(NodeId::from("node-1")));
        assert_eq!(valid.capacity.get(), 1_000);
        let anonymous = NodeRegistration {
            node_id: String::new(),
            ..good()
        };
        assert_eq!(registration(&limits(), anonymous).unwrap().node, None);
        assert!(registration(&limits(), NodeRegistration::default()).is_ok());
    }

    #[test]
    fn error_names_the_malformed_field_of_a_registration() {
        type Spoil = fn(&mut NodeRegistration);
        let cases: [(Spoil, &str); 7] = [
            (|node| node.node_id = "\n".to_owned(), "node_id: must not contain"),
            (
                |node| node.addresses.push(String::new()),
                "addresses[1]: must not be empty",
            ),
            (
                |node| node.addresses.push("a".repeat(257)),
                "addresses[1]: must be at most 256",
            ),
            (
                |node| node.storage_capacity = -5,
                "storage_capacity: must not be negative, got -5",
            ),
            (
                |node| drop(node.capabilities.insert(String::new(), String::new())),
                "capabilities: must not have an empty key",
            ),
            (
                |node| drop(node.capabilities.insert("k".repeat(257), String::new())),
                "capabilities (a key): must be at most 256",
            ),
            (
                |node| drop(node.capabilities.insert("zone".to_owned(), "\0".to_owned())),
                "capabilities[\"zone\"]: must not contain U+0000",
            ),
        ];
        for (spoil, expected) in cases {
            let mut node = good();
            spoil(&mut node);
            let error = registration(&limits(), node).expect_err(expected);
            assert!(matches!(error, ServiceError::Invalid(_)), "{error}");
            assert!(error.to_string().starts_with(expected), "{error}");
        }
    }

    #[test]
    fn exceeded_limit_is_too_large_not_invalid() {
        let mut node = good();
        node.addresses = vec!["a".to_owned(); 3];
        let error = registration(&limits(), node).expect_err("three addresses");
        assert!(matches!(error, ServiceError::TooLarge(_)), "{error}");
        assert_eq!(
            error.to_string(),
            "addresses: must have at most 2 addresses, got 3"
        );

        let mut node = good();
        node.capabilities = (0..3).map(|n| (n.to_string(), String::new())).collect();
        let error = registration(&limits(), node).expect_err("three capabilities");
        assert!(matches!(error, ServiceError::TooLarge(_)), "{error}");

        let ids = vec!["a".to_owned(); 3];
        let error = node_ids(&limits(), "node_ids", ids).expect_err("three ids");
        assert_eq!(error.to_string(), "node_ids: must have at most 2 node ids, got 3");
    }

    #[test]
    fn error_names_the_position_of_an_invalid_id() {
        let ids = vec!["a".to_owned(), String::new()];
        let error = node_ids(&limits(), "exclude_nodes", ids).expect_err("an empty id");
        assert_eq!(error.to_string(), "exclude_nodes[1]: must not be empty");
    }

    #[test]
    fn status_is_one_of_four_or_empty() {
        assert_eq!(status(""), Ok(None));
        assert_eq!(status("draining"), Ok(Some(NodeStatus::Draining)));
        let error = status("asleep").expect_err("no such status");
        assert_eq!(
            error.to_string(),
            "status: must be active, inactive, maintenance or draining"
        );
    }
}
