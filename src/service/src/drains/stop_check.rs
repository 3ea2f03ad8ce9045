//! Searches the chunks of some nodes for those that their stop would put at risk.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use zephyrfs_core::copies::NodeLookup;
use zephyrfs_core::drains::{Outage, UNLISTED_SINCE_RESTORE, blind_spot, explains_report};
use zephyrfs_core::engine::At;
use zephyrfs_core::health::first_names;
use zephyrfs_core::id::{ChunkId, FileId, NodeId};
use zephyrfs_core::row::capability::ZONE;
use zephyrfs_core::{NodeMap, Rejection};
use zephyrfs_runtime::clock;

use super::Drains;
use crate::base::{InvalidField, RequestContext, ServiceError, time_left, validate, wait_until, with_margin};

/// The search ends after this number of files or chunks at risk: the answer is certain by then.
const MAX_FILES: usize = 1_000;
const MAX_CHUNKS: usize = 100_000;
/// Maximum delay of the response to an announcement of maintenance.
const MAX_WARNING_TIME: Duration = Duration::from_secs(3);

/// Result of the check if nodes can be stopped together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopCheck {
    /// Checked nodes.
    pub nodes: Vec<NodeId>,
    /// Reasons not to stop them; empty if they can be stopped.
    pub reasons: Vec<String>,
    /// Files that would or might be unreadable.
    pub files: Vec<FileId>,
    /// `files` and the numbers in `reasons` are complete.
    pub is_complete: bool,
}

impl StopCheck {
    /// Returns the answer in one line.
    pub fn verdict(&self) -> String {
        let nodes = first_names(&self.nodes);
        if self.reasons.is_empty() {
            format!("{nodes} can be stopped")
        } else {
            format!("do not stop {nodes}: data may become unreadable")
        }
    }
}

/// Findings of a search, which survive its cancellation.
#[derive(Default)]
struct Findings {
    chunks: BTreeSet<ChunkId>,
    files: BTreeSet<FileId>,
    /// Number of chunks by the description of their risk.
    risks: BTreeMap<String, u64>,
    blind_spots: BTreeMap<&'static str, BTreeSet<NodeId>>,
}

impl Findings {
    fn is_full(&self) -> bool {
        self.files.len() >= MAX_FILES || self.chunks.len() >= MAX_CHUNKS
    }

    fn finish(self, nodes: Vec<NodeId>, is_complete: bool) -> StopCheck {
        let risks = self
            .risks
            .iter()
            .map(|(risk, chunks)| format!("{risk}: {chunks}"));
        let blind_spots = self
            .blind_spots
            .iter()
            .map(|(reason, nodes)| format!("{reason}: {}", first_names(&Vec::from_iter(nodes))));
        let mut reasons: Vec<_> = risks.chain(blind_spots).collect();
        if !is_complete && reasons.is_empty() {
            reasons.push("the check did not finish in time; it needs a longer timeout".to_owned());
        }
        StopCheck {
            nodes,
            reasons,
            files: self.files.into_iter().collect(),
            is_complete,
        }
    }
}

impl Drains {
    /// Checks that all data stays readable if these nodes and those of `zone` stop together. `zone` may be empty.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if a node does not exist.
    pub async fn check_stop(
        &self,
        node_ids: Vec<String>,
        zone: String,
        context: RequestContext,
    ) -> Result<At<StopCheck>, ServiceError> {
        let ids: Vec<NodeId> = validate::node_ids(&self.base.limits, "node_ids", node_ids)?;
        let zone = validate::plain_text("zone", zone, self.base.limits.max_capability_length)?;
        if ids.is_empty() && zone.is_empty() {
            return Err(InvalidField::new("node_ids", "must name a node unless a zone is given").into());
        }
        let _turn = self.base.search_turn(&context).await?;
        let (
            node_map,
            At {
                index,
                value: cluster,
            },
        ) = self.placement.nodes_and_cluster(&context).await?;
        let in_zone = node_map.nodes().filter(|node| {
            !zone.is_empty() && node.row.capabilities.get(ZONE) == Some(&zone) && !node.row.is_removed()
        });
        let mut stopped: BTreeMap<_, _> = in_zone.map(|node| (node.id, node.row)).collect();
        // A typo must not look like permission.
        if !zone.is_empty() && stopped.is_empty() {
            return Err(InvalidField::new("zone", format!("no node is in zone {zone:?}")).into());
        }
        for id in &ids {
            let Some(node) = node_map.node(id) else {
                let rejection = Rejection::NodeNotFound { node: id.clone() };
                return Err(ServiceError::Rejected { rejection, index });
            };
            stopped.insert(id, node);
        }
        let outage = Outage::new(&*node_map, cluster.as_ref(), stopped);
        let mut findings = Findings::default();
        if self.base.is_restoring(cluster.as_ref()) {
            let nodes = outage.stopped().keys().copied().cloned().collect();
            findings.blind_spots.insert(UNLISTED_SINCE_RESTORE, nodes);
        }
        let search = self.find_risks(&outage, &node_map, &mut findings, context.deadline);
        let ended = wait_until(with_margin(context.deadline), search)
            .await
            .transpose()?;
        let is_complete = ended.is_some() && !findings.is_full();
        let value = findings.finish(outage.stopped().keys().copied().cloned().collect(), is_complete);
        Ok(At { index, value })
    }

    async fn find_risks(
        &self,
        outage: &Outage<'_, NodeMap>,
        node_map: &NodeMap,
        findings: &mut Findings,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let mut is_shared = false;
        for (&id, &node) in outage.stopped() {
            let mut known = 0;
            let mut scan = self.base.scan_node(id, deadline);
            while let Some(page) = scan.next_page().await? {
                for (chunk, row) in page {
                    known += u64::from(explains_report(&row, id, node));
                    let Some(risk) = outage.risk(&row, id, node) else {
                        continue;
                    };
                    if findings.chunks.insert(chunk) {
                        *findings.risks.entry(risk).or_default() += 1;
                        findings.files.extend(row.home.as_ref().map(FileId::public));
                        is_shared |= row.sharers > 0;
                    }
                    if findings.is_full() {
                        return Ok(());
                    }
                }
            }
            let reported = node_map.last_beat(id).map_or(0, |beat| beat.stats.chunks_stored);
            let forgotten = self.repair
                .hidden_copies(id, node_map)
                .map(|_| "nodes that may have the chunks that are unreadable now, on a faulty disk or after a drain");
            let earlier = self
                .repair
                .needed_earlier_id(id, outage, node_map, deadline)
                .await?;
            let renamed =
                earlier.map(|_| "nodes that may have last copies under an earlier id at their address");
            if let Some(reason) = blind_spot(node, reported, known).or(forgotten).or(renamed) {
                findings.blind_spots.entry(reason).or_default().insert(id.clone());
            }
        }
        if is_shared {
            self.find_sharers(findings, deadline).await?;
        }
        Ok(())
    }

    /// Adds the other files that contain a chunk at risk. The row of a chunk names only one of its files.
    async fn find_sharers(
        &self,
        findings: &mut Findings,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let mut scan = self.base.scan_all_stages(deadline);
        while !findings.is_full()
            && let Some(page) = scan.next_page().await?
        {
            for (id, file) in page {
                if !findings.is_full()
                    && file
                        .chunks
                        .iter()
                        .any(|chunk| findings.chunks.contains(&chunk.id))
                {
                    findings.files.insert(id.public());
                }
            }
        }
        Ok(())
    }

    /// Returns a warning unless a node can be stopped. A failed check is a warning too: the maintenance has started.
    pub(super) async fn stop_warning(&self, node: &NodeId, deadline: Option<Instant>) -> Option<String> {
        let context = RequestContext {
            deadline: Some(clock::now() + MAX_WARNING_TIME.min(time_left(deadline) / 2)),
            ..RequestContext::default()
        };
        let finding = match self
            .check_stop(vec![node.to_string()], String::new(), context)
            .await
        {
            Ok(At { value, .. }) if value.reasons.is_empty() => return None,
            Ok(At { value, .. }) => format!("{} ({})", value.verdict(), value.reasons.join("; ")),
            Err(error) => format!("cannot check if data becomes unreadable ({error})"),
        };
        Some(format!("{finding}; see `coordinator node ok-to-stop {node}`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfinished_search_without_findings_forbids_the_stop() {
        assert!(Findings::default().finish(Vec::new(), true).reasons.is_empty());
        assert_eq!(Findings::default().finish(Vec::new(), false).reasons.len(), 1);
    }
}
