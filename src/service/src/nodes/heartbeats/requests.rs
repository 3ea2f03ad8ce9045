//! Validates heartbeats, which arrive alone or in windows. A single one is processed as a window of one.

use std::time::Instant;

use zephyrfs_core::engine::At;
use zephyrfs_core::id::NodeId;
use zephyrfs_proto::coordinator as wire;

use super::window::{HeartbeatOutcome, ValidBeat, Window, leader_deadline};
use crate::base::{InvalidField, RequestContext, ServiceError};
use crate::nodes::{Nodes, validate};

/// Maximum number of heartbeats in a window.
const MAX_BEATS: usize = 1_000;

impl Nodes {
    /// Accepts a heartbeat. Returns the current tasks of the node as JSON objects.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node has to register.
    pub async fn heartbeat(
        &self,
        mut report: wire::NodeHeartbeatRequest,
        context: RequestContext,
    ) -> Result<At<Vec<String>>, ServiceError> {
        let window = Window::new(self, context.process.as_deref(), context.deadline);
        let node = self.sender_of(&mut report)?;
        context.scope.check(node.as_str())?;
        let content = validate::heartbeat(&report)?;
        let beat = ValidBeat {
            position: 0,
            node,
            content,
        };
        let At { index, mut value } = window.accept(vec![beat]).await?;
        let tasks = value.pop().map_or(Ok(Vec::new()), |beat| beat.outcome)?;
        Ok(At { index, value: tasks })
    }

    /// Accepts a window of heartbeats. Returns only those that require an action by their node, in the order of the
    /// window.
    ///
    /// # Errors
    /// [`ServiceError`]; `Invalid` if there are too many heartbeats. Errors of single heartbeats are in their outcomes.
    pub async fn heartbeats(
        &self,
        reports: Vec<wire::NodeHeartbeatRequest>,
        deadline: Option<Instant>,
    ) -> Result<At<Vec<HeartbeatOutcome>>, ServiceError> {
        if reports.len() > MAX_BEATS {
            let problem = format!("must have at most {MAX_BEATS} beats, got {}", reports.len());
            return Err(InvalidField::new("beats", problem).into());
        }
        let mut window = Window::new(self, None, Some(leader_deadline(deadline)));
        let mut beats = Vec::with_capacity(reports.len());
        for (position, mut report) in reports.into_iter().enumerate() {
            match (self.sender_of(&mut report), validate::heartbeat(&report)) {
                (Ok(node), Ok(content)) => beats.push(ValidBeat {
                    position,
                    node,
                    content,
                }),
                (Ok(node), Err(error)) => window.fail(position, Some(node), error),
                (Err(error), _) => window.fail(position, None, error),
            }
        }
        window.accept(beats).await
    }

    fn sender_of(&self, report: &mut wire::NodeHeartbeatRequest) -> Result<NodeId, ServiceError> {
        validate::id(&self.base.limits, "node_id", std::mem::take(&mut report.node_id))
    }
}
