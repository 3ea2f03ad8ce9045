//! Has repaired copies read back from nodes that verify nothing themselves. Samples would take too long to find a false confirmation.

use std::collections::BTreeMap;

use super::choose_verifier;
use crate::command::{PAGE, VerificationPlan};
use crate::copies::NodeLookup as _;
use crate::id::{ChunkId, NodeId};
use crate::row::{ChunkRow, CopyState, NodeRow, Reach, TaskReason};
use crate::{NodeMap, ReadSet, View};

/// Copies beyond this number are left to the samples.
const MAX_COPIES: usize = PAGE;

/// Attempts for one copy. After that, the audits of its node decide.
const MAX_ATTEMPTS: u8 = 5;

/// Copies that such nodes were told to fetch, and that no other node has read yet.
#[derive(Debug, Default)]
pub struct ReadBacks(BTreeMap<(NodeId, ChunkId), Attempts>);

#[derive(Debug, Default)]
struct Attempts {
    count: u8,
    last_reader: Option<NodeId>,
}

impl ReadBacks {
    /// Follows the current rows, which also show the tasks of an earlier leader. Returns the nodes whose confirmations were false.
    pub fn follow<'p>(&mut self, page: &'p [(ChunkId, ChunkRow)], nodes: &NodeMap) -> Vec<&'p NodeId> {
        let mut refuted = Vec::new();
        for (chunk, row) in page {
            for node in row.nodes_in(CopyState::Fetching) {
                self.note_fetch(node, chunk, nodes);
            }
            for node in row.nodes_in(CopyState::Missing) {
                let attempts = self.0.remove(&(node.clone(), chunk.clone()));
                if attempts.is_some_and(|attempts| attempts.count > 0) {
                    refuted.push(node);
                }
            }
        }
        refuted
    }

    /// Notes that a node has the task to fetch a chunk.
    pub fn note_fetch(&mut self, node: &NodeId, chunk: &ChunkId, nodes: &NodeMap) {
        let is_unchecked = |row: &NodeRow| row.kind().can_be_verified() && !row.kind().verifies();
        if self.0.len() < MAX_COPIES
            && !nodes.verifiers().is_empty()
            && nodes.node(node).is_some_and(is_unchecked)
        {
            self.0.insert((node.clone(), chunk.clone()), Attempts::default());
        }
    }

    /// Returns the rows that [`Self::plan`] needs; `None` if there is nothing to read back.
    pub fn reads(&self) -> Option<ReadSet> {
        if self.0.is_empty() {
            return None;
        }
        let tasks = self.0.iter().filter_map(|((_, chunk), attempts)| {
            let reader = attempts.last_reader.clone()?;
            Some((reader, chunk.clone()))
        });
        Some(ReadSet {
            chunks: self.0.keys().map(|(_, chunk)| chunk.clone()).collect(),
            tasks: tasks.collect(),
            copy_nodes: true,
            ..ReadSet::default()
        })
    }

    /// Returns audits of the copies that were confirmed since the last call, or whose reader has failed.
    pub fn plan(
        &mut self,
        view: &View,
        nodes: &NodeMap,
        next_seed: impl Fn() -> u64,
    ) -> Vec<VerificationPlan> {
        let mut plans = Vec::new();
        self.0.retain(|(id, chunk), attempts| {
            let Some((row, node)) = view.referenced_chunk(chunk).zip(view.node(id)) else {
                return false;
            };
            if row.state_on(id) != Some(CopyState::Stored) {
                return row.state_on(id) == Some(CopyState::Fetching);
            }
            if let Some(reader) = attempts
                .last_reader
                .as_ref()
                .filter(|reader| !nodes.is_late(reader))
            {
                if view.tasks.contains_key(&(reader.clone(), chunk.clone())) {
                    return true;
                } else if node.reach.complaint_of(Reach::digest(reader)).is_none() {
                    return false;
                }
            }
            let choose = |avoided: Option<&NodeId>| {
                choose_verifier(row, None, nodes, next_seed(), |other| Some(other) != avoided)
            };
            if node.serves_reads()
                && let Some(reader) = choose(attempts.last_reader.as_ref()).or_else(|| choose(None))
            {
                attempts.count += 1;
                attempts.last_reader = Some(reader.clone());
                plans.push(VerificationPlan {
                    chunk: chunk.clone(),
                    verifier: reader.clone(),
                    leaving: None,
                    reason: TaskReason::Audit,
                });
            }
            attempts.count < MAX_ATTEMPTS && !node.is_removed()
        });
        plans
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::ReadBacks;
    use crate::View;
    use crate::row::CopyState::{self, Fetching, Missing, Stored};
    use crate::test_nodes::{TestNode, basic_node, chunk, node_map, old_store, store};

    /// Notes a fetch by `node`, and returns the number of read-backs in each following round with the copy in these states.
    fn rounds(node: &TestNode, states: &[CopyState]) -> (ReadBacks, Vec<usize>) {
        let nodes = node_map([node.clone(), store("reader")]);
        let mut read_backs = ReadBacks::default();
        read_backs.note_fetch(&node.id, &"c".into(), &nodes);
        let mut planned = Vec::new();
        for state in states {
            let mut view = View::default();
            view.nodes.insert(node.id.clone(), Arc::new(node.row.clone()));
            view.chunks.insert("c".into(), chunk(&[("a", *state)]));
            planned.push(read_backs.plan(&view, &nodes, || 0).len());
        }
        (read_backs, planned)
    }

    #[test]
    fn copy_on_a_node_that_verifies_nothing_is_read_back_until_that_succeeds() {
        let unreadable = old_store("a").failed_reads("reader", 1);
        let rows: [(TestNode, &[CopyState], &[usize]); 4] = [
            (old_store("a"), &[Fetching, Stored, Stored], &[0, 1, 0]),
            (unreadable, &[Stored; 6], &[1, 1, 1, 1, 1, 0]),
            (store("a"), &[Stored], &[0]),
            (basic_node("a"), &[Stored], &[0]),
        ];
        for (node, states, expected) in rows {
            let (read_backs, planned) = rounds(&node, states);
            assert_eq!(planned, expected, "{node:?}");
            assert!(read_backs.reads().is_none());
        }
    }

    #[test]
    fn copy_that_is_missing_after_its_read_back_refutes_its_node() {
        let node = old_store("a");
        let page = [("c".into(), chunk(&[("a", Missing)]))];
        for (state, refuted) in [(Fetching, 0), (Stored, 1)] {
            let (mut read_backs, _) = rounds(&node, &[state]);
            assert_eq!(read_backs.follow(&page, &node_map([node.clone()])).len(), refuted);
        }
    }
}
