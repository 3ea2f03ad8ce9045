//! Checks that all data stays readable while some nodes are stopped. Any doubt is a reason not to stop them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use zephyrfs_core::Rejection;
use zephyrfs_core::engine::{At, ChunkScan};
use zephyrfs_core::id::{ChunkId, FileId, NodeId};
use zephyrfs_core::repair::{Hold, NodeLookup, hold};
use zephyrfs_core::row::{ChunkRow, ClusterRow, DiskEvidence, NodeRow, NodeStatus, ReplicaState};
use zephyrfs_core::units::Timestamp;
use zephyrfs_runtime::clock;

use super::first_names;
use crate::deadline::{time_left, wait_until, with_margin};
use crate::engine::local;
use crate::error::{InvalidField, ServiceError};
use crate::node_map::NodeMap;
use crate::request::RequestContext;
use crate::state::Service;
use crate::validate;

/// Rows per read.
const PAGE: usize = 1_000;
/// The search ends after this number of files or chunks at risk: the answer is certain by then.
const MAX_FILES: usize = 1_000;
const MAX_CHUNKS: usize = 100_000;
/// Maximum delay of the response to an announcement of maintenance.
const MAX_WARNING_TIME: Duration = Duration::from_secs(3);

const RESTORED: &str = "nodes without an inventory since the state was restored";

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

/// The nodes to stop, among all nodes.
struct Outage<'a, N> {
    nodes: &'a N,
    cluster: Option<&'a ClusterRow>,
    stopped: BTreeMap<&'a NodeId, &'a NodeRow>,
    endpoints: BTreeSet<String>,
    /// The data version allows audits.
    has_audits: bool,
}

impl<'a, N: NodeLookup> Outage<'a, N> {
    fn new(
        nodes: &'a N,
        cluster: Option<&'a ClusterRow>,
        stopped: BTreeMap<&'a NodeId, &'a NodeRow>,
        has_audits: bool,
    ) -> Self {
        let endpoints = stopped.values().map(|node| node.endpoint());
        let endpoints = endpoints.filter(|endpoint| !endpoint.is_empty()).collect();
        Self {
            nodes,
            cluster,
            stopped,
            endpoints,
            has_audits,
        }
    }

    /// Describes a chunk that may be unreadable without the copy on a stopped node; `None` if it stays readable.
    fn risk(&self, chunk: &ChunkRow, id: &NodeId, node: &NodeRow) -> Option<String> {
        // No number of other copies is enough here: `hold` would count those on stopped nodes.
        let subject = match hold(chunk, id, self.nodes, self.cluster, usize::MAX)? {
            Hold::Stored | Hold::Deleting => "chunks",
            Hold::Unconfirmed => "chunks that were never confirmed here",
            Hold::Missing => "chunks that are missing here or on a read-only disk",
            Hold::Unknown => "unknown chunks",
        };
        let mut doubt = "no confirmed copy on another node";
        for other in chunk
            .nodes_in(ReplicaState::Stored)
            .filter(|other| !self.stopped.contains_key(other))
        {
            doubt = self.doubt(chunk, other, node)?;
        }
        Some(format!("{subject}, with {doubt}"))
    }

    /// Returns the reason why the copy on `id` cannot replace that on `stopped`; `None` if it can.
    fn doubt(&self, chunk: &ChunkRow, id: &NodeId, stopped: &NodeRow) -> Option<&'static str> {
        let Some(node) = self.nodes.node(id) else {
            return Some("the other copy on a node that has just registered");
        };
        Some(match node.status() {
            NodeStatus::Maintenance => "the other copy on a node in maintenance",
            NodeStatus::Inactive => "the other copy on an inactive node",
            NodeStatus::Draining => "the other copy on a draining node",
            _ if self.nodes.is_late(id) => "the other copy on a node with overdue heartbeats",
            _ if self.endpoints.contains(&node.endpoint()) => "the other copy at the same address",
            _ if node.is_unreachable() || node.disk.reach.failures > 0 => {
                "the other copy on an unreachable node, or at an untested address"
            }
            _ if node.exchanges_over_http() && !self.has_audits => {
                "the other copy at an address that cannot be tested before data version 7 (see `coordinator cluster status`)"
            }
            _ if node.exchanges_over_http() && !self.has_verifier_for(id) => {
                "the other copy at an address that only another running `store` of 0.9 or newer could test"
            }
            _ if node.disk.needs_inventory => {
                "the other copy on a node that has stopped or owes an inventory"
            }
            _ if !node.proves_copy(chunk.created_at) => "the other copy unproven since a restart or restore",
            _ if stopped.exchanges_over_http() && !node.exchanges_over_http() => {
                "the other copy on a node that cannot be verified"
            }
            NodeStatus::Active => return None,
        })
    }

    /// Returns true if audits would show a wrong address of this node.
    fn has_verifier_for(&self, id: &NodeId) -> bool {
        let is_running =
            |other| self.nodes.node(other).is_some_and(NodeRow::serves_reads) && !self.nodes.is_late(other);
        self.nodes
            .verifiers()
            .iter()
            .any(|other| other != id && is_running(other))
    }

    /// Returns the reason why a node that reports `reported` chunks may have others than the `known` ones.
    fn blind_spot(&self, node: &NodeRow, reported: u64, known: u64) -> Option<&'static str> {
        let disk = &node.disk;
        // Such a node reports each chunk, so a higher number only means that its heartbeat predates a deletion.
        let is_listed = node.verifies() && disk.listed_at > Timestamp::EPOCH && disk.listed_at >= disk.since;
        if disk.evidence == DiskEvidence::Restored {
            Some(RESTORED)
        } else if disk.shared_at.is_some() {
            Some("node ids that several processes use")
        } else if disk.needs_inventory || !is_listed && disk.foreign_since.is_some() {
            Some("nodes whose inventory is outstanding")
        } else if !is_listed && reported > known {
            Some("nodes that report more chunks than the coordinator knows")
        } else {
            None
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

impl Service {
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
        let ids: Vec<NodeId> = validate::node_ids(&self.limits, "node_ids", node_ids)?;
        let zone = validate::plain_text("zone", zone, self.limits.max_capability_length)?;
        if ids.is_empty() && zone.is_empty() {
            return Err(InvalidField::new("node_ids", "must name a node unless a zone is given").into());
        }
        let (
            node_map,
            At {
                index,
                value: cluster,
            },
        ) = self.nodes_and_cluster(&context).await?;
        let in_zone = node_map.nodes().filter(|node| {
            !zone.is_empty() && node.row.capabilities.get("zone") == Some(&zone) && !node.row.is_removed()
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
        let outage = Outage::new(
            &*node_map,
            cluster.as_ref(),
            stopped,
            self.rules_context().tracks_copies(),
        );
        let mut findings = Findings::default();
        if self.is_restoring(cluster.as_ref()) {
            let nodes = outage.stopped.keys().copied().cloned().collect();
            findings.blind_spots.insert(RESTORED, nodes);
        }
        let search = self.find_risks(&outage, &mut findings, context.deadline);
        let ended = wait_until(with_margin(context.deadline), search)
            .await
            .transpose()?;
        let is_complete = ended.is_some() && !findings.is_full();
        let value = findings.finish(outage.stopped.into_keys().cloned().collect(), is_complete);
        Ok(At { index, value })
    }

    async fn find_risks(
        &self,
        outage: &Outage<'_, NodeMap>,
        findings: &mut Findings,
        deadline: Option<Instant>,
    ) -> Result<(), ServiceError> {
        let mut is_shared = false;
        for (&id, &node) in &outage.stopped {
            let (mut cursor, mut known) = (None, 0);
            loop {
                let scan = self.engine.chunks_on(id, cursor, PAGE);
                let ChunkScan { items, next } = self.read("the node's chunks", deadline, scan).await?;
                known += items.len() as u64;
                for (chunk, row) in items {
                    let Some(risk) = outage.risk(&row, id, node) else {
                        continue;
                    };
                    if findings.chunks.insert(chunk) {
                        *findings.risks.entry(risk).or_default() += 1;
                        findings.files.extend(row.home);
                        is_shared |= row.sharers > 0;
                    }
                    if findings.is_full() {
                        return Ok(());
                    }
                }
                tokio::task::yield_now().await;
                cursor = next;
                if cursor.is_none() {
                    break;
                }
            }
            let reported = outage
                .nodes
                .last_beat(id)
                .map_or(0, |beat| beat.stats.chunks_stored);
            let forgotten = self
                .hidden_copies(id, outage.nodes)
                .map(|_| "nodes that may have the chunks that are unreadable now, on a faulty disk or after a drain");
            if let Some(reason) = outage.blind_spot(node, reported, known).or(forgotten) {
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
        let mut after = None;
        loop {
            let files = self.engine.files(after, PAGE, local());
            let page = self.read("the list of files", deadline, files).await?.value;
            for (id, file) in page.items {
                if !findings.is_full()
                    && file
                        .chunks
                        .iter()
                        .any(|chunk| findings.chunks.contains(&chunk.id))
                {
                    findings.files.insert(id);
                }
            }
            after = page.next;
            if after.is_none() || findings.is_full() {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns a warning unless a node can be stopped. A failed check is a warning too: the maintenance has started.
    pub(crate) async fn stop_warning(&self, node: &NodeId, deadline: Option<Instant>) -> Option<String> {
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
    use zephyrfs_core::row::{CHUNKS_HTTP, Contact, DesiredState, DiskState, ObservedState};
    use zephyrfs_core::units::ByteSize;

    use super::*;

    #[test]
    fn unfinished_search_without_findings_forbids_the_stop() {
        assert!(Findings::default().finish(Vec::new(), true).reasons.is_empty());
        assert_eq!(Findings::default().finish(Vec::new(), false).reasons.len(), 1);
    }

    /// Equal nodes, and those of them that verify.
    struct Nodes(NodeRow, Vec<NodeId>);

    impl NodeLookup for Nodes {
        fn node(&self, _: &NodeId) -> Option<&NodeRow> {
            Some(&self.0)
        }

        fn is_late(&self, id: &NodeId) -> bool {
            id.as_str() == "late"
        }

        fn verifiers(&self) -> &[NodeId] {
            &self.1
        }
    }

    fn node() -> NodeRow {
        NodeRow {
            addresses: Vec::new(),
            capacity: ByteSize::ZERO,
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired: DesiredState::InService,
            observed: ObservedState::Active,
            contact: Contact::default(),
            disk: DiskState::default(),
        }
    }

    #[test]
    fn copy_at_an_address_that_cannot_be_tested_replaces_no_other() {
        let mut node = node();
        node.capabilities.insert(CHUNKS_HTTP.to_owned(), "1".to_owned());
        let chunk = ChunkRow {
            hash: "00".into(),
            size: ByteSize::ZERO,
            created_at: Timestamp::EPOCH,
            home: Some("f".into()),
            index: 0,
            sharers: 0,
            unreferenced_since: None,
            replicas: Vec::new(),
            is_lost: false,
        };
        for (verifiers, has_audits, is_trusted) in [
            (&["n1", "n2"][..], true, true),
            (&["n1", "n2"], false, false),
            (&["n1"], true, false),
            (&["n1", "late"], true, false),
            (&[], true, false),
        ] {
            let nodes = Nodes(
                node.clone(),
                verifiers.iter().copied().map(NodeId::from).collect(),
            );
            let doubt =
                Outage::new(&nodes, None, BTreeMap::new(), has_audits).doubt(&chunk, &"n1".into(), &node);
            assert_eq!(
                doubt.is_none(),
                is_trusted,
                "{verifiers:?}, {has_audits}: {doubt:?}"
            );
        }
    }

    #[test]
    fn node_with_unlisted_chunks_is_in_doubt() {
        let mut node = node();
        let nodes = BTreeMap::<NodeId, NodeRow>::new();
        let outage = Outage::new(&nodes, None, BTreeMap::new(), true);
        assert_eq!(outage.blind_spot(&node, 25, 25), None);
        assert!(outage.blind_spot(&node, 25, 24).is_some());
        node.disk = node.disk.restored(Timestamp::EPOCH);
        assert!(outage.blind_spot(&node, 25, 25).is_some());
    }
}
