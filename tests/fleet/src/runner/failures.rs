//! Selects the nodes that fail and the times of their failures. Pure functions.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom as _;

use crate::layout::{NodeIndex, NodeProfile};

/// Options for simulated failures.
#[derive(Clone, Debug, Default)]
pub struct FailureOptions {
    /// Number of random nodes that fail.
    pub nodes: usize,
    /// Zone in which all nodes fail.
    pub zone: Option<String>,
    /// Time from the start to the failure.
    pub after: Duration,
    /// Duration of the failure; `None` if it is permanent.
    pub duration: Option<Duration>,
}

/// Failure of one node, with times relative to the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeFailure {
    /// Node that fails.
    pub node: NodeIndex,
    /// Time of the failure.
    pub from: Duration,
    /// Time of the recovery; `None` if the node never recovers.
    pub until: Option<Duration>,
}

/// Reason why failure options are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FailureOptionsError {
    /// More nodes should fail than exist.
    #[error("--fail {asked} exceeds the number of nodes ({nodes})")]
    TooMany {
        /// Number of nodes that should fail.
        asked: usize,
        /// Number of existing nodes.
        nodes: usize,
    },
    /// The zone does not exist.
    #[error("--fail-zone {asked:?} does not exist; zones are {}", known.join(", "))]
    UnknownZone {
        /// Requested zone.
        asked: String,
        /// Existing zones.
        known: Vec<String>,
    },
}

/// Computes the failures that the options describe. The seed determines the random nodes.
///
/// # Errors
/// Fails if more nodes should fail than exist, or if the zone does not exist.
pub fn node_failures(
    options: &FailureOptions,
    profiles: &[NodeProfile],
    seed: u64,
) -> Result<Vec<NodeFailure>, FailureOptionsError> {
    if options.nodes > profiles.len() {
        return Err(FailureOptionsError::TooMany {
            asked: options.nodes,
            nodes: profiles.len(),
        });
    }
    let mut rng = SmallRng::seed_from_u64(seed);
    let picked = (0..profiles.len()).sample(&mut rng, options.nodes);
    let mut failing: BTreeSet<NodeIndex> = picked.into_iter().map(NodeIndex).collect();
    if let Some(zone) = &options.zone {
        failing.extend(nodes_of(zone, profiles)?);
    }
    let until = options
        .duration
        .map(|duration| options.after.saturating_add(duration));
    Ok(failing
        .into_iter()
        .map(|node| NodeFailure {
            node,
            from: options.after,
            until,
        })
        .collect())
}

fn nodes_of(zone: &str, profiles: &[NodeProfile]) -> Result<Vec<NodeIndex>, FailureOptionsError> {
    let in_zone = profiles
        .iter()
        .enumerate()
        .filter(|(_, profile)| profile.zone == zone);
    let nodes: Vec<_> = in_zone.map(|(index, _)| NodeIndex(index)).collect();
    if nodes.is_empty() {
        let known: BTreeSet<_> = profiles.iter().map(|profile| profile.zone.clone()).collect();
        let known = known.into_iter().collect();
        return Err(FailureOptionsError::UnknownZone {
            asked: zone.to_owned(),
            known,
        });
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytesize::ByteSize;

    use super::{FailureOptions, FailureOptionsError, node_failures};
    use crate::layout::{Layout, NodeProfile};

    fn profiles() -> Vec<NodeProfile> {
        let layout = Layout {
            nodes: 12,
            name_prefix: "fleet".to_owned(),
            zones: 3,
            racks: 2,
            address_template: None,
            capacity: ByteSize::gib(1),
            capacity_spread: 0.0,
            seed: 1,
        };
        layout.profiles()
    }

    #[test]
    fn random_nodes_fail_and_recover() {
        let (after, duration) = (Duration::from_secs(30), Some(Duration::from_secs(120)));
        let options = FailureOptions {
            nodes: 5,
            zone: None,
            after,
            duration,
        };
        let node_failures = node_failures(&options, &profiles(), 3).unwrap();
        assert_eq!(node_failures.len(), 5);
        assert!(node_failures.iter().all(|failure| failure.from == after));
        assert!(
            node_failures
                .iter()
                .all(|failure| failure.until == Some(Duration::from_secs(150)))
        );
    }

    #[test]
    fn all_nodes_of_a_zone_fail_permanently() {
        let options = FailureOptions {
            zone: Some("zone-2".to_owned()),
            ..FailureOptions::default()
        };
        let profiles = profiles();
        let node_failures = node_failures(&options, &profiles, 3).unwrap();
        assert_eq!(node_failures.len(), 4);
        assert!(
            node_failures
                .iter()
                .all(|failure| profiles[failure.node.0].zone == "zone-2")
        );
        assert!(node_failures.iter().all(|failure| failure.until.is_none()));
    }

    #[test]
    fn invalid_failure_options_are_rejected() {
        let options = FailureOptions {
            nodes: 13,
            ..FailureOptions::default()
        };
        let expected = FailureOptionsError::TooMany { asked: 13, nodes: 12 };
        assert_eq!(node_failures(&options, &profiles(), 3), Err(expected));
        let options = FailureOptions {
            zone: Some("zone-9".to_owned()),
            ..FailureOptions::default()
        };
        let error = node_failures(&options, &profiles(), 3).unwrap_err();
        assert!(
            error.to_string().ends_with("zones are zone-1, zone-2, zone-3"),
            "{error}"
        );
    }
}
