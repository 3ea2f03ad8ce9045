//! Replaces the content of a chunk id. Nodes with the old content that were not chosen for the new one must delete
//! their copy. This includes unregistered nodes: if they register again, their copy must not count as the new content.

use crate::command::copies::{NewTask, delete_copies};
use crate::effects::Mutation;
use crate::id::{ChunkId, NodeId};
use crate::row::{ChunkRow, Replica, ReplicaState};

/// Creates tasks to delete copies of the old content. A node that was chosen for the new content overwrites its copy,
/// so its old task is deleted.
pub(super) fn delete_old_copies(
    id: &ChunkId,
    old: &ChunkRow,
    row: &mut ChunkRow,
    new_task: &NewTask<'_>,
    mutations: &mut Vec<Mutation>,
) {
    let mut outdated = Vec::new();
    for replica in &old.replicas {
        match (replica.state, row.replica_on(&replica.node)) {
            (ReplicaState::Deleting, _) => {}
            (_, None) => outdated.push(Replica::clone(replica)),
            (ReplicaState::Assigned | ReplicaState::Fetching, Some(_)) => {
                mutations.push(Mutation::DeleteTask(replica.node.clone(), id.clone()));
            }
            (ReplicaState::Stored | ReplicaState::Missing, Some(_)) => {}
        }
    }
    let outdated_nodes: Vec<_> = outdated.iter().map(|replica| replica.node.clone()).collect();
    row.replicas.append(&mut outdated);
    let is_outdated = |node: &NodeId| outdated_nodes.contains(node);
    delete_copies(id, row, is_outdated, new_task, mutations);
}
