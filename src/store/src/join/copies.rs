//! Decides which directories get a copy of the credentials.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use zephyrfs_runtime::panics::blocking;

use super::JoinError;
use super::state::State;
use crate::args::Args;
use crate::disk::{Directory, Mount, node_id_on};
use crate::node::Node;

/// Pause after a failed write. Each attempt wakes the disk.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Writes the credentials before the node has opened its disks. One copy is enough.
pub(super) fn write_at_start(state: &State, args: &Args) -> Result<(), JoinError> {
    // Any other directory may be an empty mount point.
    let is_in_use = |root: &&PathBuf| State::is_in(root) || node_id_on(root).is_some();
    let disks = args.data.iter().filter(is_in_use);
    let mut roots: Vec<_> = args.state_dir.iter().chain(disks).collect();
    if roots.is_empty() {
        roots.extend(args.data.first());
    }
    let results = roots.into_iter().map(|root| state.write(root));
    results.reduce(Result::or).unwrap_or(Ok(()))
}

/// The copies of a running node.
pub(crate) struct Copies {
    node: Arc<Node>,
    state_dir: Option<PathBuf>,
    disk_timeout: Duration,
    writes: BTreeMap<PathBuf, LastWrite>,
}

struct LastWrite {
    /// Shows that another disk has been put in its place.
    mount: Option<Mount>,
    revision: u64,
    failed_at: Option<Instant>,
}

impl Copies {
    pub(crate) fn new(node: Arc<Node>, args: &Args) -> Self {
        Self {
            node,
            state_dir: args.state_dir.clone(),
            disk_timeout: args.disk_timeout,
            writes: BTreeMap::new(),
        }
    }

    /// Writes the copies that are missing or outdated. Returns true if at least one is current.
    pub(super) async fn update(&mut self, state: &State) -> bool {
        let mut roots = BTreeMap::from_iter(self.state_dir.clone().map(|root| (root, None)));
        let directories = self.node.disks().directories().iter();
        for directory in directories.filter(|directory| directory.is_usable()) {
            roots.insert(directory.volume.root().to_owned(), Some(Arc::clone(directory)));
        }
        self.writes.retain(|root, _| roots.contains_key(root));
        for (root, disk) in roots {
            let mount = disk.as_ref().map(|disk| disk.volume.mount());
            let is_settled = self.writes.get(&root).is_some_and(|last| {
                let needs_retry = last.failed_at.is_some_and(|at| at.elapsed() >= RETRY_DELAY);
                last.mount == mount && last.revision == state.revision && !needs_retry
            });
            if is_settled {
                continue;
            }
            let written = self.write(state.clone(), root.clone(), disk).await;
            let has_failed_before = self
                .writes
                .get(&root)
                .is_some_and(|last| last.failed_at.is_some());
            if let Err(error) = &written
                && !has_failed_before
            {
                tracing::warn!(%error, "Cannot update a copy of the credentials; the node continues, and tries again");
            }
            let last = LastWrite {
                mount,
                revision: state.revision,
                failed_at: written.is_err().then(Instant::now),
            };
            self.writes.insert(root, last);
        }
        self.writes.values().any(|last| last.failed_at.is_none())
    }

    async fn write(
        &self,
        state: State,
        root: PathBuf,
        disk: Option<Arc<Directory>>,
    ) -> Result<(), JoinError> {
        let no_disk = JoinError::NoDisk(root.clone());
        let writing = blocking(move || {
            let is_present = disk.is_none_or(|disk| disk.is_current());
            is_present.then(|| state.write(&root))
        });
        match timeout(self.disk_timeout, writing).await {
            Ok(Ok(Some(written))) => written,
            _ => Err(no_disk),
        }
    }
}
