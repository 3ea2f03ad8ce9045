//! Estimates what a change of a policy would do.

use std::collections::BTreeMap;
use std::time::Instant;

use zephyrfs_core::copies::{Layout, NodeLookup as _};
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{ChunkId, FileId, NodeId, Stage};
use zephyrfs_core::repair::{CodingRules, TrafficForecast};
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{
    AppliedPolicies, ChunkRow, CopyState, Fate, FileRow, Policies, Publicity, has_own_key,
};
use zephyrfs_core::units::{ByteSize, Timestamp};
use zephyrfs_core::{NodeMap, ReadSet, View};

use super::PolicyKeeper;
use crate::base::{ServiceError, batches, has_passed};

/// Shared chunks that are remembered until their other files were seen. They take about 40 MB.
const MAX_SHARED: usize = 100_000;

/// What a change of a policy would do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyEffect {
    /// Size of the copies that repair would make.
    pub to_copy: ByteSize,
    /// Size of the copies that nodes would delete.
    pub to_delete: ByteSize,
    /// Number of deleted versions whose retention would be cut short, to `ends_at` or earlier.
    pub expiring_files: u64,
    /// The same for current files.
    pub expiring_current_files: u64,
    /// Number of versions that would end earlier, at any time.
    pub shortened_versions: u64,
    /// Their size as history.
    pub shortened_bytes: ByteSize,
    /// Number of private files that would inherit public access.
    pub published_files: u64,
    /// Versions would end earlier or files would inherit public access, or that may be so.
    pub needs_confirmation: bool,
    /// Time until which the change can be taken back.
    pub ends_at: Timestamp,
    /// Versions are not spared until then.
    pub ends_versions_at_once: bool,
    /// All files were examined.
    pub is_complete: bool,
    /// Bytes that conversions would free; negative if they would need more.
    pub saved: i64,
    /// Bytes that nodes would exchange for them.
    pub conversion_traffic: ByteSize,
    /// Nodes that each coded chunk needs; 0 for whole copies.
    pub nodes_needed: usize,
    /// What else an operator should know.
    pub notes: Vec<String>,
}

/// A chunk whose files change.
struct ChangedChunk {
    /// The row after the changes so far, without its copies.
    row: ChunkRow,
    /// Registered nodes with a stored copy.
    holders: Vec<NodeId>,
    stored: usize,
    wanted_before: usize,
    /// The copies that it has now.
    layout: Layout,
    /// Number of its files that were not seen yet.
    unseen: u32,
}

/// Numbers of the chunks that would be converted, and of those that the terms of nodes hold back.
#[derive(Default)]
struct ConversionCounts {
    this_month: u64,
    later: u64,
    on_sleepers: u64,
    on_old_nodes: u64,
}

impl ConversionCounts {
    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.later > 0 {
            notes.push(format!(
                "The nodes' monthly traffic is enough to convert about {} of {} chunks now. The others wait for later months, or for higher limits.",
                self.this_month,
                self.this_month + self.later
            ));
        }
        if self.on_sleepers > 0 {
            notes.push(format!(
                "Chunks with a copy on a node that may sleep: {}. They are converted only while it is awake, and move to other nodes.",
                self.on_sleepers
            ));
        }
        if self.on_old_nodes > 0 {
            notes.push(format!(
                "Chunks that stay whole, because a node with a copy cannot hold shards: {}. The figures leave them out.",
                self.on_old_nodes
            ));
        }
        notes
    }
}

struct Estimate<'a> {
    nodes: &'a NodeMap,
    traffic: TrafficForecast<'a>,
    conversions: ConversionCounts,
    effect: PolicyEffect,
    factor: usize,
    coding: CodingRules,
    /// The new layout, if the nodes cannot hold it.
    impossible: Option<Layout>,
    /// Some chunk would lose its shards for that reason.
    loses_shards: bool,
    /// Nodes that could hold a copy once they are active.
    node_count: usize,
    /// Number of files in a public folder that their own key keeps private.
    private_files: u64,
    shared: BTreeMap<ChunkId, ChangedChunk>,
}

impl Estimate<'_> {
    /// Records that a file of a chunk needs other copies, or expires.
    fn change(
        &mut self,
        (id, row): (&ChunkId, &ChunkRow),
        (old, new): (&AppliedPolicies, &AppliedPolicies),
        expires: bool,
    ) {
        let is_registered = |id: &&NodeId| self.nodes.node(id).is_some_and(|node| !node.is_removed());
        let mut chunk = self.shared.remove(id).unwrap_or_else(|| ChangedChunk {
            row: ChunkRow {
                replicas: Vec::new(),
                ..row.clone()
            },
            holders: row
                .nodes_in(CopyState::Stored)
                .filter(is_registered)
                .cloned()
                .collect(),
            stored: row.stored_strength(),
            wanted_before: row.wanted(self.factor),
            layout: Layout::new(row.wanted(self.factor), row.stored_data_shards()),
            unseen: row.sharers.saturating_add(1),
        });
        chunk.row.count_policies(old, -1);
        chunk.row.count_policies(new, i64::from(!expires));
        match chunk.row.sharers.checked_sub(expires.into()) {
            Some(sharers) => chunk.row.sharers = sharers,
            None => chunk.row.home = None,
        }
        chunk.unseen = chunk.unseen.saturating_sub(1);
        if chunk.unseen == 0 {
            self.count(id, &chunk);
        } else {
            self.shared.insert(id.clone(), chunk);
        }
    }

    fn count(&mut self, id: &ChunkId, chunk: &ChangedChunk) {
        let wanted = if chunk.row.is_referenced() {
            chunk.row.wanted(self.factor)
        } else {
            0
        };
        let whole = Layout::new(wanted, 1);
        let mut layout = self
            .coding
            .layout_of(id, &chunk.row, self.factor)
            .unwrap_or(whole);
        // Repair does not wait for nodes. A chunk that needs more strength or other shards gets whole copies meanwhile.
        let needs_other_shards = chunk.layout.data != layout.data;
        if self.impossible == Some(layout) && (wanted > chunk.wanted_before || needs_other_shards) {
            self.loses_shards |= chunk.layout.is_coded();
            layout = whole;
        }
        if layout.is_coded() && !chunk.layout.is_coded() {
            let may_sleep = |id: &NodeId| self.nodes.node(id).is_some_and(|node| node.terms.may_sleep());
            let (sleepers, staying): (Vec<_>, Vec<_>) = chunk.holders.iter().cloned().partition(may_sleep);
            if CodingRules::check_holders(&staying, self.nodes).is_ok() {
                self.conversions.on_sleepers += u64::from(!sleepers.is_empty());
            } else {
                self.conversions.on_old_nodes += 1;
                layout = whole;
            }
        }
        if wanted > 0 && chunk.stored > 0 && (layout.is_coded() || chunk.layout.is_coded()) {
            let size = chunk.row.size;
            if layout.data != chunk.layout.data {
                let begins = self.traffic.admit(size, &chunk.holders, chunk.layout, layout);
                self.conversions.this_month += u64::from(begins);
                self.conversions.later += u64::from(!begins);
            }
            let effect = &mut self.effect;
            // Extra copies for nodes that sleep end with the conversion too.
            let extra = if chunk.layout.is_coded() {
                0
            } else {
                chunk.holders.len().saturating_sub(chunk.layout.strength)
            };
            let before = Layout::new(chunk.layout.strength + extra, chunk.layout.data);
            let saved = before.space(size).to_wire() - layout.space(size).to_wire();
            effect.saved = effect.saved.saturating_add(saved);
            effect.conversion_traffic = effect
                .conversion_traffic
                .plus(chunk.layout.traffic_to(layout, size));
            return;
        }
        if wanted == 0 && chunk.layout.is_coded() {
            self.effect.to_delete = self.effect.to_delete.plus(chunk.layout.space(chunk.row.size));
            return;
        }
        let bytes = |copies: usize| ByteSize::new(chunk.row.size.get().saturating_mul(copies as u64));
        if wanted > chunk.wanted_before && chunk.stored > 0 {
            self.effect.to_copy = self
                .effect
                .to_copy
                .plus(bytes(wanted.min(self.node_count).saturating_sub(chunk.stored)));
        } else if wanted < chunk.wanted_before {
            self.effect.to_delete = self
                .effect
                .to_delete
                .plus(bytes(chunk.stored.saturating_sub(wanted)));
        }
    }

    fn finish(mut self, is_complete: bool) -> PolicyEffect {
        std::mem::take(&mut self.shared)
            .iter()
            .for_each(|(id, chunk)| self.count(id, chunk));
        self.effect.notes.splice(..0, self.conversions.notes());
        if self.loses_shards {
            let note = "Coded chunks go back to whole copies, because the nodes cannot hold the new layout.";
            self.effect.notes.insert(0, note.to_owned());
        }
        if self.private_files > 0 {
            self.effect.notes.push(format!(
                "Files that stay private, because they are encrypted with an own key: {}.",
                self.private_files
            ));
        }
        PolicyEffect {
            is_complete,
            ..self.effect
        }
    }
}

/// Returns a warning if this number of whole copies is unsafe, or impossible.
fn note_about_copies(copies: usize, node_count: usize) -> Option<String> {
    if copies == 1 {
        return Some("With one copy, the loss of one node or disk destroys its files for good.".to_owned());
    }
    (copies > node_count).then(|| {
        format!(
            "{copies} copies need {copies} nodes, but the network has {node_count}. The files will be degraded until you add nodes."
        )
    })
}

/// Returns true if a prefix gets more public access from an outer policy. An operator who sets `public` has asked for that.
pub(super) fn inherits_publicity((old, new): (&Policies, &Policies), prefix: &str) -> bool {
    let start = FileId::from(prefix);
    let inherits = new.0.get(prefix).is_none_or(|row| row.settings.public.is_none());
    inherits && new.publicity(&start) > old.publicity(&start)
}

impl PolicyKeeper {
    /// Compares the files below a prefix under two sets of policies, and counts them in the new ones.
    pub(super) async fn estimate(
        &self,
        prefix: &str,
        (old, new): (&View, &mut View),
        freshness: Freshness,
        until: Instant,
    ) -> Result<PolicyEffect, ServiceError> {
        self.base.refresh_cluster_state().await?;
        let (lifetimes, now) = (self.base.lifetimes(), self.base.now());
        let row = new.policies.0.get(prefix);
        let reprieve = row.and_then(|row| row.version_reprieve.or(row.file_reprieve));
        let ends_at = reprieve.map_or(now, |reprieve| now.plus(reprieve.lasts));
        let may_publish = inherits_publicity((&old.policies, &new.policies), prefix);
        let nodes = self.placement.cached_node_map(None).await?;
        let node_count = nodes
            .nodes()
            .filter(|node| !node.row.is_removed() && node.row.drain().is_none())
            .count();
        let mut estimate = Estimate {
            nodes: &nodes,
            traffic: TrafficForecast::new(&nodes),
            conversions: ConversionCounts::default(),
            effect: PolicyEffect {
                ends_at,
                ends_versions_at_once: row.is_some_and(|row| row.version_reprieve.is_none()),
                ..PolicyEffect::default()
            },
            factor: self.base.settings().replication_factor as usize,
            coding: self.base.coding_rules(),
            impossible: None,
            loses_shards: false,
            node_count,
            private_files: 0,
            shared: BTreeMap::new(),
        };
        let layout = self.layout_below(prefix, &new.policies);
        if layout.is_coded() {
            estimate.effect.nodes_needed = layout.nodes();
            let obstacle = self.obstacle_to(layout).await?;
            estimate.impossible = obstacle.is_some().then_some(layout);
            estimate.effect.notes = self.notes_about(layout, obstacle).await?;
        } else if layout != self.layout_below(prefix, &old.policies) {
            estimate
                .effect
                .notes
                .extend(note_about_copies(layout.strength, node_count));
        }
        for (stage, prefix) in super::places(&new.policies, prefix) {
            let mut scan = self.base.scan_files((stage, &prefix), freshness, None);
            while let Some(mut page) = scan.next_page().await? {
                for (id, row) in &page {
                    let applied = new.policies.applied_to(id);
                    new.policies.count(&row.policies, row.size, -1);
                    new.policies.count(&applied, row.size, 1);
                    if may_publish && new.policies.publicity(id).covers(row) {
                        estimate.effect.published_files += u64::from(!old.policies.publicity(id).covers(row));
                    }
                    let is_opened = new.policies.publicity(id) == Publicity::On
                        && old.policies.publicity(id) == Publicity::Off;
                    if is_opened && stage == Stage::Current && has_own_key(row.hash.as_str()) {
                        estimate.private_files += 1;
                    }
                    let [planned, end] =
                        [old, &*new].map(|rules| Retention::new(rules, lifetimes).end(id, row));
                    let has_content = stage == Stage::Deleted && row.provenance.fate != Fate::Purged;
                    let is_sooner =
                        end.is_some_and(|end| planned.is_none_or(|planned| end.max(now) < planned));
                    if has_content && is_sooner {
                        let effect = &mut estimate.effect;
                        effect.shortened_versions += 1;
                        effect.shortened_bytes = effect.shortened_bytes.plus(row.history_size());
                    }
                }
                let expires = |id: &FileId, row: &FileRow| {
                    let [old, new] = [old, &*new].map(|rules| Retention::new(rules, lifetimes).end(id, row));
                    new.is_some_and(|new| new <= ends_at && old.is_none_or(|old| old > new.max(now)))
                };
                page.retain(|(id, row)| {
                    !row.policies.stores_like(&new.policies.applied_to(id)) || expires(id, row)
                });
                for files in batches(page) {
                    if has_passed(Some(until)) || estimate.shared.len() >= MAX_SHARED {
                        return Ok(estimate.finish(false));
                    }
                    let reads = ReadSet {
                        file_chunks: files.into_iter().map(|file| (file, usize::MAX)).collect(),
                        ..ReadSet::default()
                    };
                    let view = self
                        .base
                        .view("the files' chunks", reads, freshness, None)
                        .await?
                        .value;
                    for (id, row) in &view.files {
                        let applied = new.policies.applied_to(id);
                        let expires = expires(id, row);
                        estimate.effect.expiring_files += u64::from(expires && !id.is_current());
                        estimate.effect.expiring_current_files += u64::from(expires && id.is_current());
                        for chunk in row
                            .distinct_chunks()
                            .filter_map(|chunk| view.chunks.get_key_value(&chunk.id))
                        {
                            estimate.change(chunk, (&row.policies, &applied), expires);
                        }
                    }
                }
                if !scan.is_complete() && has_passed(Some(until)) {
                    return Ok(estimate.finish(false));
                }
            }
        }
        Ok(estimate.finish(true))
    }
}
