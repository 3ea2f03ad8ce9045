//! A view of a durable state, which serves as a snapshot without copying anything.

use std::sync::Arc;

use openraft::storage::SnapshotMeta;
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{SnapshotMetaOf, StoredMembershipOf};
use redb::Database;

use super::incoming_file::FileLease;
use super::part::{Position, SnapshotId};
use super::part_stream::PartStream;
use crate::disk::CheckedFile;
use crate::error::StoreError;
use crate::kv::{Base, RetiredDatabase};
use crate::log::{log_id_from_record, membership_from_record};
use crate::state::{Header, State};
use crate::types::RaftTypes;
use crate::workers::Workers;

/// A durable state as of one commit. Later commits do not change it. It is either this replica's own state, or a
/// received one that can be installed.
pub struct SnapshotView {
    pub(super) base: Arc<Base>,
    pub(super) path: String,
    pub(super) workers: Arc<dyn Workers>,
    pub(super) received: Option<ReceivedState>,
    /// Size of the rows when they were last measured.
    pub(super) row_bytes: u64,
}

/// A complete state in a file of its own. Dropping it deletes the file unless the state was installed.
pub(in crate::machine) struct ReceivedState {
    // The lease is dropped last, because it deletes the file.
    pub(in crate::machine) state: Box<State>,
    pub(in crate::machine) database: Database,
    pub(in crate::machine) file: Arc<CheckedFile>,
    pub(in crate::machine) retired: RetiredDatabase,
    pub(super) lease: FileLease,
}

impl ReceivedState {
    /// Replaces the state's file by this one, and waits until that is durable.
    pub(in crate::machine) fn promote(&self) -> Result<(), StoreError> {
        self.lease.promote()
    }
}

impl SnapshotView {
    /// Creates a view of a received state.
    pub(super) const fn received(
        base: Arc<Base>,
        path: String,
        workers: Arc<dyn Workers>,
        received: ReceivedState,
    ) -> Self {
        Self {
            base,
            path,
            workers,
            received: Some(received),
            row_bytes: 0,
        }
    }

    /// Returns the disk space that a receiver needs at least. Rows may have been deleted since they were measured.
    pub(crate) const fn min_bytes(&self) -> u64 {
        self.row_bytes / 4 * 3
    }

    /// Reads the rows after a position, or all rows, in parts for sending.
    ///
    /// # Errors
    /// [`StoreError`] if the reader cannot start.
    pub(crate) fn parts(&self, after: Option<Position>) -> Result<PartStream, StoreError> {
        let Header { raft_id, applied, .. } = self.header()?;
        let id = SnapshotId {
            sender: raft_id,
            applied,
        };
        PartStream::read(Arc::clone(&self.base), id, after, &*self.workers)
    }

    /// Snapshot metadata for openraft.
    ///
    /// # Errors
    /// [`StoreError`] if the header cannot be read.
    pub(crate) fn meta<R: AsyncRuntime>(&self) -> Result<SnapshotMetaOf<RaftTypes<R>>, StoreError> {
        meta::<R>(&self.header()?)
    }

    pub(crate) fn header(&self) -> Result<Header, StoreError> {
        State::read_header(&self.base, &self.path)
    }

    #[cfg(test)]
    pub(crate) fn base(&self) -> &Base {
        &self.base
    }

    /// Returns a view of the same state that uses other workers.
    #[cfg(test)]
    pub(crate) fn with_workers(&self, workers: Arc<dyn Workers>) -> Self {
        Self {
            base: Arc::clone(&self.base),
            path: self.path.clone(),
            workers,
            received: None,
            row_bytes: self.row_bytes,
        }
    }

    /// Returns the tables, and the file that contains them if it can be installed as it is.
    pub(in crate::machine) fn into_content(self) -> (Arc<Base>, Option<ReceivedState>) {
        let Self { base, received, .. } = self;
        (base, received)
    }
}

fn meta<R: AsyncRuntime>(header: &Header) -> Result<SnapshotMetaOf<RaftTypes<R>>, StoreError> {
    Ok(SnapshotMeta {
        last_log_id: header.applied.map(log_id_from_record::<R>),
        last_membership: stored_membership::<R>(header)?,
    })
}

/// Converts the membership of a header.
pub(in crate::machine) fn stored_membership<R: AsyncRuntime>(
    header: &Header,
) -> Result<StoredMembershipOf<RaftTypes<R>>, StoreError> {
    let Some((log_id, record)) = &header.membership else {
        return Ok(StoredMembershipOf::<RaftTypes<R>>::default());
    };
    let log_id = log_id.map(log_id_from_record::<R>);
    Ok(openraft::StoredMembership::new(
        log_id,
        membership_from_record(record)?,
    ))
}
