//! New ids of storage nodes that registered under another id before.

use std::collections::BTreeMap;

use super::NodeLiveness;
use crate::id::NodeId;
use crate::units::Timestamp;

/// The running node that registered last at each address, with the time of its registration.
///
/// Some programs choose a new id at every start, so their old ids fall silent together although no machine is lost.
pub struct Successors(BTreeMap<String, (Timestamp, NodeId)>);

impl Successors {
    /// Finds the successors among nodes.
    pub fn of<'a>(nodes: impl IntoIterator<Item = NodeLiveness<'a>>) -> Self {
        let mut latest: BTreeMap<String, (Timestamp, NodeId)> = BTreeMap::new();
        for NodeLiveness { id, row, .. } in nodes {
            let address = row.first_address();
            let is_latest = latest.get(address).is_none_or(|(at, _)| *at < row.registered_at);
            if row.serves_reads() && !address.is_empty() && is_latest {
                latest.insert(address.to_owned(), (row.registered_at, id.clone()));
            }
        }
        Self(latest)
    }

    /// Returns true if another node has registered at the address of a node since its last heartbeat. Other programs all
    /// report the same address, but their nodes run at the same time.
    pub(crate) fn include_one_for(&self, node: &NodeLiveness<'_>) -> bool {
        let latest = self.0.get(node.row.first_address());
        !node.row.proves_its_id() && latest.is_some_and(|(at, _)| *at > last_sign(node))
    }

    /// Returns the node that probably has the chunks of a silent one. This is a hint for lookups: it is never stored, and proves
    /// no copy. Equal times count, because an import registers all ids at once.
    pub fn hint_for(&self, silent: &NodeLiveness<'_>) -> Option<&NodeId> {
        let (at, id) = self.0.get(silent.row.first_address())?;
        (!silent.row.kind().keeps_its_id() && *at >= last_sign(silent) && id != silent.id).then_some(id)
    }
}

/// Returns the ids under which a node may have stored its chunks before it restarted. Many nodes report the same address, so some may
/// be those of other machines.
pub fn earlier_ids<'a>(
    node: NodeLiveness<'a>,
    all: impl Iterator<Item = NodeLiveness<'a>>,
) -> Vec<NodeLiveness<'a>> {
    let address = node.row.first_address();
    if node.row.kind().keeps_its_id() || address.is_empty() {
        return Vec::new();
    }
    let is_earlier = |other: &NodeLiveness<'_>| {
        other.id != node.id
            && other.row.first_address() == address
            && !other.row.kind().keeps_its_id()
            && last_sign(other) <= node.row.registered_at
    };
    all.filter(is_earlier).collect()
}

fn last_sign(node: &NodeLiveness<'_>) -> Timestamp {
    node.last.unwrap_or(node.row.registered_at)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{NodeLiveness, Successors};
    use crate::id::NodeId;
    use crate::row::{Contact, DesiredState, NodeRow, ObservedState};
    use crate::units::{ByteSize, Timestamp};

    /// Returns the nodes with a successor. Each node has an id, and the times of its registration and its last heartbeat.
    fn replaced(nodes: &[(&str, u64, u64)]) -> Vec<String> {
        let row = |registered_at| NodeRow {
            addresses: vec!["10.0.0.1:9000".to_owned()],
            capacity: ByteSize::ZERO,
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::from_millis(registered_at),
            desired: DesiredState::InService,
            observed: ObservedState::Active,
            contact: Contact::default(),
            ..NodeRow::default()
        };
        let rows: Vec<(NodeId, NodeRow, Timestamp)> = nodes
            .iter()
            .map(|&(id, registered_at, last)| (id.into(), row(registered_at), Timestamp::from_millis(last)))
            .collect();
        let nodes: Vec<_> = rows
            .iter()
            .map(|(id, row, last)| NodeLiveness {
                id,
                row,
                last: Some(*last),
                has_chunks: Some(true),
            })
            .collect();
        let successors = Successors::of(nodes.iter().copied());
        for node in &nodes {
            assert_eq!(
                successors.hint_for(node).is_some(),
                successors.include_one_for(node)
            );
        }
        let replaced = nodes.iter().filter(|node| successors.include_one_for(node));
        replaced.map(|node| node.id.to_string()).collect()
    }

    #[test]
    fn successor_registered_after_the_old_id_fell_silent() {
        assert_eq!(replaced(&[("a", 1, 50), ("b", 60, 90)]), ["a"]);
        assert!(
            replaced(&[("a", 1, 70), ("b", 60, 90)]).is_empty(),
            "two machines that report the same address"
        );
    }
}
