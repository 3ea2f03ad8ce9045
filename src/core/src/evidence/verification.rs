//! Who verifies which copies, and which nodes cannot be told apart by their address.

use std::collections::{BTreeMap, BTreeSet};

use crate::copies::{NodeLiveness, NodeLookup, Standing};
use crate::id::NodeId;
use crate::row::{ChunkRow, CopyState, Form, NodeRow, Shard, TaskReason, TaskRow, strength_of};

/// Returns the nodes whose copies can be read to verify them.
pub fn holders_to_verify<'a>(
    chunk: &'a ChunkRow,
    nodes: &'a impl NodeLookup,
) -> impl Iterator<Item = &'a NodeId> {
    chunk.nodes_in(CopyState::Stored).filter(|id| {
        nodes
            .node(id)
            .is_some_and(|node| node.kind().can_be_verified() && node.serves_reads())
    })
}

/// Returns the copies that a node has to read for a task to verify, each with the shard to ask for.
///
/// Before a cut, these are only the shards, including those beside whole copies: the chunk has to be decoded from them. Before shards
/// are given up, they are only the whole copies.
pub fn copies_to_verify<'a>(
    chunk: &'a ChunkRow,
    verifier: &NodeId,
    task: &TaskRow,
    nodes: &'a impl NodeLookup,
) -> Vec<(&'a NodeId, Option<Shard>)> {
    let holders = holders_to_verify(chunk, nodes).map(|id| (id, chunk.form_on(id)));
    let leaving = task.source.as_ref();
    if task.reason == TaskReason::Coding {
        // Beside whole copies, further shards go together with the others, on the way back.
        let has_whole = holders_to_verify(chunk, nodes).any(|id| chunk.form_on(id) == Form::Whole);
        let is_cut = leaving.is_some_and(|id| {
            matches!(chunk.form_on(id), Form::Split(_)) || !has_whole && !chunk.further_on(id).is_empty()
        });
        let asked = |form| match form {
            Form::Split(shard) if is_cut => Some(shard),
            form => form.shard(),
        };
        let copies = holders.map(|(id, form)| (id, asked(form)));
        return copies.filter(|(_, shard)| shard.is_some() == is_cut).collect();
    }
    let others = holders.filter(|(id, _)| Some(*id) != leaving);
    let mut copies: Vec<_> = others.map(|(id, form)| (id, form.shard())).collect();
    // Shards that are too few to restore the chunk justify no deletion.
    let are_useful =
        leaving.is_none() || strength_of(copies.iter().map(|(_, shard)| *shard).filter(Option::is_some)) > 0;
    if !are_useful || !nodes.node(verifier).is_some_and(NodeRow::handles_shards) {
        copies.retain(|(_, shard)| shard.is_none());
    }
    copies
}

/// Chooses a node to verify a chunk: `preferred`, or else a well-suited one, or else any for which `is_eligible` is true.
///
/// Only a deletion has a preferred node. Its substitute has no copy, so that each holder proves its copy to another node.
/// An audit goes to a holder, which can check every byte of the other copies without downloading them.
pub fn choose_verifier<'a>(
    chunk: &'a ChunkRow,
    preferred: Option<&'a NodeId>,
    nodes: &'a impl NodeLookup,
    seed: u64,
    is_eligible: impl Fn(&NodeId) -> bool,
) -> Option<&'a NodeId> {
    /// Limits the search if nearly all nodes are busy.
    const MAX_TRIED: usize = 64;
    let is_able = |id: &&NodeId| {
        let has_task = matches!(
            chunk.state_on(id),
            Some(CopyState::Fetching | CopyState::Deleting)
        ) || chunk.form_on(id).is_changing();
        // A deletion needs the copies on all reachable nodes. An audit has to find out if a link works again.
        let is_blind = preferred.is_some()
            && Standing::of_copies(chunk, nodes).any(|(holder, copy)| {
                copy.is_available() && Some(holder) != preferred && nodes.failed_readers(holder).contains(id)
            });
        !has_task
            && !is_blind
            && !nodes.is_late(id)
            && nodes.node(id).is_some_and(|node| {
                node.kind().verifies()
                    && node.serves_reads()
                    && (node.handles_shards() || !chunk.has_shards())
            })
            && is_eligible(id)
    };
    let all = nodes.verifiers();
    let (before, after) = all.split_at(seed.checked_rem(all.len() as u64)? as usize);
    let others = || after.iter().chain(before).take(MAX_TRIED).filter(is_able);
    // Sometimes any node takes a turn, because the usual one may be unable to reach the others.
    let is_usual = !(seed >> 32).is_multiple_of(8);
    let well_suited = || {
        if preferred.is_some() {
            return others().find(|id| chunk.copy_on(id).is_none());
        }
        let holders: Vec<_> = chunk.nodes_in(CopyState::Stored).filter(is_able).collect();
        holders
            .get(seed.checked_rem(holders.len() as u64)? as usize)
            .copied()
    };
    let usual = preferred.filter(is_able).or_else(well_suited);
    usual
        .filter(|_| is_usual)
        .or_else(|| preferred.and_then(|_| well_suited()))
        // A holder that remains would vouch for its own copy.
        .or_else(|| preferred.filter(is_able))
        .or_else(|| others().next())
}

/// Returns the running nodes whose address belongs to another one: that with the fewest failures, or the oldest.
pub fn address_sharers<'a>(nodes: impl Iterator<Item = NodeLiveness<'a>>) -> BTreeSet<&'a NodeId> {
    let mut by_address = BTreeMap::<_, Vec<_>>::new();
    for node in nodes.filter(|node| {
        node.row.kind().can_be_verified() && node.row.serves_reads() && !node.row.proves_its_id()
    }) {
        by_address.entry(node.row.endpoint()).or_default().push(node);
    }
    let mut sharers = BTreeSet::new();
    for group in by_address.values() {
        let Some(owner) = group
            .iter()
            .min_by_key(|node| (node.row.reach.failures, node.row.registered_at))
        else {
            continue;
        };
        // Otherwise one machine has replaced the other.
        let outlived = |one: &NodeLiveness<'_>, other: &NodeLiveness<'_>| {
            one.last > Some(other.row.registered_at.max(other.row.disk.since))
        };
        let shares = |node: &&NodeLiveness<'a>| {
            node.id != owner.id
                && (node.row.reach.shares_address || outlived(owner, node) && outlived(node, owner))
        };
        sharers.extend(group.iter().filter(shares).map(|node| node.id));
    }
    sharers
}

#[cfg(test)]
mod tests {
    use super::choose_verifier;
    use crate::id::NodeId;
    use crate::row::CopyState::Stored;
    use crate::test_nodes::{chunk, four_stores};

    #[test]
    fn holder_verifies_a_deletion_only_if_no_other_node_can() {
        let nodes = four_stores([]);
        let row = chunk(&["a", "b", "c", "d"].map(|id| (id, Stored)));
        let leaving = NodeId::from("c");
        for seed in (0..16).map(|number| number << 32 | number) {
            let chosen = choose_verifier(&row, Some(&leaving), &nodes, seed, |_| true);
            assert_eq!(chosen, Some(&leaving), "{seed}");
            assert!(choose_verifier(&row, Some(&leaving), &nodes, seed, |id| *id != leaving).is_some());
        }
    }
}
