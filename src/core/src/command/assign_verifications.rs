//! Has nodes read the copies on others.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::copies::NewTask;
use crate::context::Context;
use crate::effects::Effects;
use crate::id::{ChunkId, NodeId, RequestId};
use crate::response::Response;
use crate::row::{TaskKind, TaskReason};
use crate::units::Millis;
use crate::view::{ReadSet, View};

/// Creates tasks to verify the copies of chunks. No copy changes before [`RecordVerifications`](super::RecordVerifications).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignVerifications {
    /// Verifications. Those whose node has another task for the chunk are skipped.
    pub plans: Vec<VerificationPlan>,
    /// Time that the nodes have.
    pub time: Millis,
}

/// A verification to make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerificationPlan {
    /// Id of the chunk.
    pub chunk: ChunkId,
    /// Node that reads the copies.
    pub verifier: NodeId,
    /// Node that gives up its copy if enough others are good; `None` for an audit.
    pub leaving: Option<NodeId>,
    /// Reason for the task.
    pub reason: TaskReason,
}

impl AssignVerifications {
    pub(super) fn reads(&self) -> ReadSet {
        let each = || self.plans.iter();
        ReadSet {
            nodes: each().map(|plan| plan.verifier.clone()).collect(),
            chunks: each().map(|plan| plan.chunk.clone()).collect(),
            tasks: each()
                .map(|plan| (plan.verifier.clone(), plan.chunk.clone()))
                .collect(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, request: RequestId, view: &View, context: &Context) -> Effects {
        let (mut mutations, mut seen) = (Vec::new(), BTreeSet::new());
        for VerificationPlan {
            chunk,
            verifier,
            leaving,
            reason,
        } in &self.plans
        {
            let key = (verifier.clone(), chunk.clone());
            let is_able = view
                .nodes
                .get(verifier)
                .is_some_and(|node| node.kind().verifies() && node.serves_reads());
            if let Some(row) = view.referenced_chunk(chunk)
                && is_able
                && !view.tasks.contains_key(&key)
                && seen.insert(key)
            {
                let task = NewTask {
                    request,
                    reason: *reason,
                    time: self.time,
                    context,
                };
                mutations.push(task.of(TaskKind::Verify, (verifier, chunk, row.size), leaving.clone()));
            }
        }
        Effects {
            response: Response::TasksStarted {
                started: mutations.len() as u64,
            },
            mutations,
        }
    }
}
