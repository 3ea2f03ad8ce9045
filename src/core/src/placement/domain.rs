//! Failure domains: region, zone, rack and host of a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::row::capability::{HOST, RACK, REGION, ZONE};

/// Number of failure domain levels.
pub(super) const LEVELS: usize = 4;

/// Capabilities that name the failure domains of a node, widest first. Sharing a wider domain is worse.
pub(super) const LEVEL_NAMES: [&str; LEVELS] = [REGION, ZONE, RACK, HOST];

/// Failure domains of a node, from region to host.
///
/// If a node does not name a level, it is in an unnamed domain of the level above. So nodes of one zone that name no
/// rack share one rack of that zone, and no rack of other zones. The host is the exception: a node that names no host
/// is a host of its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DomainPath {
    /// In an `Arc` because the domains of all nodes are cloned whenever a topology is built.
    levels: Arc<[Option<String>; LEVELS]>,
}

impl DomainPath {
    /// Reads the domains from the capabilities of a node. An empty name counts as missing.
    pub fn of(capabilities: &BTreeMap<String, String>) -> Self {
        Self {
            levels: Arc::new(LEVEL_NAMES.map(|level| name(capabilities, level).cloned())),
        }
    }

    /// Names of the domains that several nodes can share, widest first.
    pub(crate) fn shared_names(
        capabilities: &BTreeMap<String, String>,
    ) -> [Option<&str>; Self::SHARED_LEVELS] {
        let [region, zone, rack, _] = LEVEL_NAMES;
        [region, zone, rack].map(|level| name(capabilities, level).map(String::as_str))
    }

    /// Number of levels that several nodes can share: all but the host.
    pub const SHARED_LEVELS: usize = LEVELS - 1;

    /// Formats a domain for display, such as `zone b`.
    pub(crate) fn label(level: usize, name: &str) -> String {
        format!("{} {name}", LEVEL_NAMES[level])
    }

    /// Returns true if the node names its domain of this level.
    pub(super) fn names(&self, level: usize) -> bool {
        self.levels[level].is_some()
    }

    /// Returns the narrowest level above the host that the node names.
    pub(super) fn narrowest_shared(&self) -> Option<usize> {
        (0..Self::SHARED_LEVELS)
            .rev()
            .find(|&level| self.levels[level].is_some())
    }

    /// Number of levels, counted from the widest, that two different nodes share.
    pub(crate) fn levels_shared_with(&self, other: &Self) -> usize {
        let pairs = self.levels.iter().zip(other.levels.iter());
        let same = pairs.take_while(|(one, other)| one == other).count();
        if same == LEVELS && self.levels[LEVELS - 1].is_none() {
            LEVELS - 1
        } else {
            same
        }
    }
}

fn name<'a>(capabilities: &'a BTreeMap<String, String>, level: &str) -> Option<&'a String> {
    capabilities.get(level).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::DomainPath;

    fn domain<const N: usize>(names: [(&str, &str); N]) -> DomainPath {
        let owned = names.map(|(level, name)| (level.to_owned(), name.to_owned()));
        DomainPath::of(&owned.into())
    }

    #[test]
    fn shared_levels_are_counted_from_the_widest() {
        let one = domain([("region", "eu"), ("zone", "a"), ("rack", "1"), ("host", "x")]);
        for (other, shared) in [
            (one.clone(), 4),
            (
                domain([("region", "eu"), ("zone", "a"), ("rack", "1"), ("host", "y")]),
                3,
            ),
            (
                domain([("region", "eu"), ("zone", "b"), ("rack", "1"), ("host", "x")]),
                1,
            ),
            (
                domain([("region", "us"), ("zone", "a"), ("rack", "1"), ("host", "x")]),
                0,
            ),
            (domain([("region", "eu"), ("zone", "a")]), 2),
            (domain([("region", "eu"), ("zone", "")]), 1),
        ] {
            assert_eq!(one.levels_shared_with(&other), shared, "{other:?}");
        }
    }

    #[test]
    fn nodes_without_a_host_name_never_share_a_host() {
        assert_eq!(domain([]).levels_shared_with(&domain([])), 3);
        let rack = || domain([("zone", "a"), ("rack", "1")]);
        assert_eq!(rack().levels_shared_with(&rack()), 3);
    }
}
