//! Gets a backup back from the simulated nodes, and starts a cluster with it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use zephyrfs_core::changed_rows::ChangeMark;
use zephyrfs_core::model::{Model, invariants};
use zephyrfs_core::row::{Holder, NamedRow, RecoveryRow, Row};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_proto::following::read_links;
use zephyrfs_service::backups::chain::{Merged, merge};
use zephyrfs_service::backups::{Collector, Completeness, labels, sealed};
use zephyrfs_service::dump_file::DumpEntry;

use super::finding;
use crate::disks::Disk;
use crate::simulation::Simulation;
use crate::simulation::engine::Stored;
use crate::story::{Finding, Kind, World as _};

/// Time for the nodes to notice the loss, and to call.
const WAIT: Duration = Duration::from_secs(90);

/// The best backup that a node has sent.
pub(super) struct Recovered {
    backup: Merged,
    rows: Vec<Row>,
    pub(super) completeness: Completeness,
}

/// Returns the last change in the backups on these disks.
pub(super) fn reach_on(disks: &[Disk]) -> ChangeMark {
    let files = disks.iter().flat_map(Disk::synced_backups);
    let last_labels = files.filter_map(|file| read_links(file.as_slice(), None, |_| {}).unwrap());
    last_labels
        .map(|label| labels::mark_of(&label))
        .max()
        .unwrap_or_default()
}

/// The rows whose every change is logged.
const fn is_exact(row: &Row) -> bool {
    matches!(
        row,
        Row::File(..) | Row::Chunk(..) | Row::Sharer(..) | Row::Release(..)
    )
}

impl Recovered {
    pub(super) async fn from_nodes(world: &Simulation) -> Result<Self, Finding> {
        let key = world.cluster.recovery_key.clone().unwrap();
        let collector = Arc::new(Collector::new(key.clone()));
        let _recovery = world.cluster.start_recovery(&collector);
        sleep(WAIT).await;
        let offers: BTreeSet<_> = collector
            .nodes()
            .into_values()
            .flat_map(|node| node.backups)
            .collect();
        for label in offers.iter().rev() {
            let file = tempfile::tempfile().unwrap();
            if !collector.fetch(label, &file).await.unwrap() {
                continue;
            }
            let backup = merge(file, "backup", &key, &std::env::temp_dir()).unwrap();
            let (_, mut dump) = sealed::open(&backup.file, "backup", &key).unwrap();
            let mut rows = Vec::new();
            while let DumpEntry::Row(row) = dump.next().unwrap() {
                rows.push(row);
            }
            return Ok(Self {
                completeness: Completeness::of(&backup, &collector.nodes()),
                backup,
                rows,
            });
        }
        Err(finding("no node sends a backup", offers))
    }

    /// With all nodes there, doubt is left only about a holder that has received nothing since it was chosen.
    pub(super) fn require_complete(&self, world: &Simulation, nodes: &[usize]) -> Result<(), Finding> {
        let is_new = |holder: &&Holder| {
            let node = nodes
                .iter()
                .find(|node| holder.node.as_str() == format!("n{node}"));
            reach_on(&world.disks(*node.unwrap())).at < holder.since
        };
        let holders = self.backup.cluster.iter().flat_map(|cluster| &cluster.holders);
        let without_backup = holders.filter(is_new).map(|holder| holder.node.clone()).collect();
        match &self.completeness {
            Completeness::Complete => Ok(()),
            Completeness::MayBeOn(named) if named.is_subset(&without_backup) => Ok(()),
            doubt => Err(finding("all nodes answer, but the recovery is incomplete", doubt)),
        }
    }

    /// Checks that the base and its changes add up to the state that the lost cluster had at the last of them.
    pub(super) fn compare_with_lost_state(&self, world: &Simulation) -> Result<(), Finding> {
        invariants::check(&self.rows).map_err(|reason| finding("the backup is inconsistent", reason))?;
        let label = self.backup.label.as_ref().unwrap();
        if !label.has_changes() {
            return Ok(());
        }
        let mut lost = Model::default();
        let log = world.cluster.shared.lock().stored.log.clone();
        for (index, envelope) in (1..=labels::mark_of(label).index.get()).zip(&log) {
            let _outcome = lost.apply(envelope, AppliedIndex::new(index));
        }
        let exact_rows = |model: &Model| Vec::from_iter(model.rows().into_iter().filter(is_exact));
        let expected = exact_rows(&lost);
        let found = exact_rows(&Model::from_iter(self.rows.clone()));
        if expected == found {
            return Ok(());
        }
        let difference = expected
            .iter()
            .zip(&found)
            .find(|(expected, found)| expected != found);
        Err(finding("the backup differs from the lost state", difference))
    }

    pub(super) async fn start(mut self, world: &mut Simulation) {
        let label = self.backup.label.unwrap();
        let through = labels::mark_of(&label);
        let is_complete = self.completeness == Completeness::Complete;
        let mark = RecoveryRow {
            later_nodes: Vec::new(),
            lost_cluster: label.cluster,
            backup_at: through.at,
            through: Some(through),
            complete_state: self.backup.cluster.filter(|_| is_complete).map(Box::new),
        };
        self.rows
            .push(Row::Named(RecoveryRow::ID.to_owned(), NamedRow::Recovery(mark)));
        world
            .replace_state(Stored::imported(Model::from_iter(self.rows)), false)
            .await;
        world.end(Kind::Downtime, 0).await;
    }
}
