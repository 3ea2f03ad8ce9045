//! Creates snapshots of this replica's state.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::RaftSnapshotBuilder;
use openraft::storage::Snapshot;
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::SnapshotOf;

use super::view::SnapshotView;
use crate::error::StoreError;
use crate::machine::store::StateStore;
use crate::types::RaftTypes;

impl SnapshotView {
    /// Returns the last durable state as a snapshot.
    pub(crate) fn last<R: AsyncRuntime>(
        store: &StateStore,
    ) -> Result<SnapshotOf<RaftTypes<R>, Self>, StoreError> {
        let view = Self {
            base: store.read().base(),
            path: store.path().to_owned(),
            workers: store.workers(),
            received: None,
            row_bytes: store.row_bytes.load(Ordering::Relaxed),
        };
        Ok(Snapshot {
            meta: view.meta::<R>()?,
            snapshot: view,
        })
    }
}

/// Creates a snapshot by making everything applied so far durable. openraft may then purge the log up to this state.
pub(crate) struct SnapshotBuilder {
    pub(in crate::machine) store: Arc<StateStore>,
}

impl<R: AsyncRuntime> RaftSnapshotBuilder<RaftTypes<R>> for SnapshotBuilder {
    type SnapshotData = SnapshotView;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<RaftTypes<R>, SnapshotView>> {
        self.store.flush().await?;
        Ok(SnapshotView::last::<R>(&self.store)?)
    }
}
