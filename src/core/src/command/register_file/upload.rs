//! Begins or continues an upload.

use serde::{Deserialize, Serialize};

use super::{ChunkPlan, RegisterFile, check_replaced, conflict, delete_drained_copies, replicas};
use crate::command::copies::{NewTask, is_confirmed_on};
use crate::command::draft::Draft;
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{NodeId, RequestId, Stage};
use crate::rejection::Rejection;
use crate::response::{Response, UploadTargets};
use crate::row::{AppliedPolicies, Attributes, ChunkRow, FileRow, Replica, ReplicaState, TaskReason};
use crate::units::ByteSize;
use crate::view::{ReadSet, View};

/// Registers a file as an upload, which clients do not see until [`PromoteFile`](crate::command::PromoteFile) commits it.
/// Repeating the command renews the upload, and assigns other nodes instead of those that are gone or avoided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginUpload {
    /// The file, under the id of the upload. No chunk gets other content.
    pub registration: RegisterFile,
    /// Attributes of the file.
    pub attributes: Option<Attributes>,
    /// Nodes that the client cannot use.
    pub avoid: Vec<NodeId>,
}

impl BeginUpload {
    pub(in crate::command) fn reads(&self) -> ReadSet {
        let mut reads = self.registration.reads();
        reads.files.push(self.registration.file.public());
        reads
    }

    pub(in crate::command) fn decide(
        &self,
        id: RequestId,
        view: &View,
        context: &Context,
    ) -> Result<Effects, Rejection> {
        let command = &self.registration;
        let (upload, file) = (&command.file, command.file.public());
        if upload.stage() != Stage::Upload {
            return Err(Rejection::missing(upload));
        }
        let listed = command.listed_chunks()?;
        // The commit checks both again. Here they save the transfer.
        let current = view.files.get(&file);
        command.author.check(&file, current)?;
        check_replaced(&file, command.replaces.as_ref(), current, context)?;
        let current_size = current.map_or(ByteSize::ZERO, |current| current.size);
        view.policies
            .check_quota(&file, command.size.minus(current_size))?;
        let deletion = NewTask {
            request: id,
            reason: TaskReason::Replaced,
            time: command.task_time,
            context,
        };
        let (mut mutations, mut chunks) = (Vec::new(), Vec::new());
        for plan in &command.chunks {
            let known = view.chunks.get(&plan.id);
            let mut row = match known {
                None => command.new_chunk(plan, context),
                Some(known)
                    if context.has_content(known, &plan.hash, plan.size)
                        || is_misreported(plan, known, context) =>
                {
                    command.add_reference(plan, known, view, context, &mut mutations)?
                }
                Some(known) => return Err(conflict(plan, known)),
            };
            if known.is_some_and(|known| !known.is_referenced()) {
                delete_drained_copies(&plan.id, &mut row, view, &deletion, &mut mutations);
            }
            chunks.push(self.assign(plan, &mut row, (view, context), &mut mutations)?);
            mutations.push(Mutation::PutChunk(plan.id.clone(), row));
        }
        let row = FileRow {
            name: command.name.clone(),
            size: command.size,
            hash: command.hash.clone(),
            owner: command.owner.clone(),
            created_at: context.now,
            chunks: listed.into(),
            attributes: self.attributes.clone().map(Box::new),
            policies: AppliedPolicies::default(),
            provenance: command.provenance(view, context),
        };
        mutations.push(Mutation::PutFile(upload.clone(), row));
        let mut draft = Draft::new(view, context);
        draft.apply(mutations);
        if let Some(earlier) = view.files.get(upload) {
            draft.release(upload, earlier, context.now);
        }
        draft.finish(Response::UploadBegun { chunks })
    }

    /// Assigns a chunk until enough of its nodes are of use to the client, and returns those.
    fn assign(
        &self,
        plan: &ChunkPlan,
        row: &mut ChunkRow,
        (view, context): (&View, &Context),
        mutations: &mut Vec<Mutation>,
    ) -> Result<UploadTargets, Rejection> {
        // Other files may rely on a node that stores chunks without confirming them.
        if row.sharers == 0 {
            row.replicas.retain(|replica| {
                let confirms = view
                    .nodes
                    .get(&replica.node)
                    .is_some_and(|node| node.exchanges_over_http());
                let is_given_up =
                    confirms && replica.state == ReplicaState::Assigned && self.avoid.contains(&replica.node);
                if is_given_up {
                    mutations.push(Mutation::DeleteTask(replica.node.clone(), plan.id.clone()));
                }
                !is_given_up
            });
        }
        let (unusable, before) = self.targets(row, view);
        let wanted = self.registration.wanted as usize + unusable;
        match replicas::assign_up_to(
            &self.registration,
            (plan, wanted),
            row,
            None,
            (view, context),
            mutations,
        ) {
            // The client learns that it has to wait, or that it has tried all nodes.
            Err(_) if before.is_waiting || !self.avoid.is_empty() => {}
            assigned => assigned?,
        }
        Ok(self.targets(row, view).1)
    }

    /// Returns the number of copies on readable nodes that the client cannot use, and the others.
    fn targets(&self, row: &ChunkRow, view: &View) -> (usize, UploadTargets) {
        let (mut unusable, mut targets) = (0, UploadTargets::default());
        for Replica { node: id, state } in &row.replicas {
            let Some(node) = view.nodes.get(id).filter(|node| node.serves_reads()) else {
                continue;
            };
            match state {
                ReplicaState::Missing => {}
                ReplicaState::Deleting => targets.is_waiting = true,
                _ if self.avoid.contains(id) || !node.exchanges_over_http() => unusable += 1,
                // An inventory will clear the doubt.
                _ if !is_confirmed_on(node, row) => (unusable, targets.is_waiting) = (unusable + 1, true),
                ReplicaState::Stored => targets.stored.push(id.clone()),
                ReplicaState::Assigned | ReplicaState::Fetching => targets.assigned.push(id.clone()),
            }
        }
        (unusable, targets)
    }
}

/// Returns true if only a node has said that the id of a chunk is not its hash.
fn is_misreported(plan: &ChunkPlan, known: &ChunkRow, context: &Context) -> bool {
    context.records_provenance() && known.is_unknown() && plan.id.as_str() == plan.hash.as_str()
}
