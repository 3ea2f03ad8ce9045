//! Decides whether a backup from the nodes has every change that they had confirmed to the lost cluster.

use std::collections::{BTreeMap, BTreeSet};

use zephyrfs_core::id::NodeId;
use zephyrfs_proto::following::BackupLabel;

use super::chain::Merged;
use super::collector::CallingNode;
use super::labels::is_chain_of;

/// What a recovery knows about the changes after its backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Completeness {
    /// All awaited holders have answered, and none has a later change. So only what was acknowledged with a warning,
    /// while no holder answered, can be missing.
    Complete,
    /// These nodes may have later changes.
    MayBeOn(BTreeSet<NodeId>),
    /// The cluster did not wait for its nodes, or the backup does not say that it did.
    NotAwaited,
}

impl Completeness {
    /// Judges a backup by the offers of the nodes that had called when it was chosen.
    pub fn of(backup: &Merged, callers: &BTreeMap<String, CallingNode>) -> Self {
        let (Some(label), Some(cluster)) = (&backup.label, &backup.cluster) else {
            return Self::NotAwaited;
        };
        let awaited = cluster.holders.iter().filter(|holder| holder.is_awaited);
        let awaited: Vec<_> = awaited.map(|holder| &holder.node).collect();
        if awaited.is_empty() {
            return Self::NotAwaited;
        }
        // A label names its holder, so no caller can speak for another node.
        let has_answered = |node: &NodeId| {
            let is_own =
                |offered: &BackupLabel| offered.cluster == label.cluster && is_chain_of(offered, node);
            callers.values().any(|caller| caller.backups.iter().any(is_own))
                && !callers.values().any(|caller| has_gone_on(caller, is_own))
        };
        // A whole backup that was written after the last change has a later time, but nothing more.
        let is_later = |offered: &BackupLabel| {
            offered.reach() > label.reach() && (offered.chain.is_some() || offered.cluster != label.cluster)
        };
        let has_more = |caller: &CallingNode| {
            let with_other_key = caller
                .foreign
                .iter()
                .filter(|other| other.cluster == label.cluster);
            caller.backups.iter().chain(with_other_key).any(is_later)
        };
        let silent = awaited.into_iter().filter(|node| !has_answered(node)).cloned();
        let ahead = callers.iter().filter(|(_, caller)| has_more(caller));
        let nodes: BTreeSet<_> = silent.chain(ahead.map(|(id, _)| id.as_str().into())).collect();
        if nodes.is_empty() {
            Self::Complete
        } else {
            Self::MayBeOn(nodes)
        }
    }
}

/// Returns true if the node has seen the cluster go on after the newest of these backups.
fn has_gone_on(caller: &CallingNode, is_meant: impl Fn(&BackupLabel) -> bool) -> bool {
    let newest = caller.backups.iter().rfind(|label| is_meant(label));
    newest.is_some_and(|newest| caller.outdated.contains(newest))
}
