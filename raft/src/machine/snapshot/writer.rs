//! Writes an incoming snapshot to a database of its own.

use std::sync::{Arc, OnceLock};

use futures::StreamExt;
use futures::channel::{mpsc, oneshot};

use super::error::ReceiveError;
use super::incoming_file::FileLease;
use super::part::{Position, SnapshotId, invalid};
use super::rows::{Rows, read_end};
use super::view::{ReceivedState, SnapshotView};
use crate::disk::CheckedDatabase;
use crate::error::Doing;
use crate::kv::{Base, BulkLoader, Layer, LayerMetadata, RetiredDatabase};
use crate::state::State;
use crate::workers::Workers;

/// Small, because pages are written only once and in order.
const CACHE_BYTES: usize = 16 << 20;

/// Options of the state that a complete snapshot becomes.
pub(super) struct StateOptions {
    pub(super) raft_id: u64,
    /// Cache size of the database.
    pub(super) cache_size: usize,
    pub(super) workers: Arc<dyn Workers>,
}

/// A request from a connection.
pub(super) struct WriterRequest {
    /// Number of the requesting attempt. Requests of earlier attempts are ignored.
    pub(super) attempt: u64,
    pub(super) operation: Operation,
}

pub(super) enum Operation {
    /// Return the position after the rows written so far.
    Resume(oneshot::Sender<Option<Position>>),
    /// Write rows.
    Rows(Vec<u8>),
    /// Verify the complete snapshot and make it durable.
    Finish(Vec<u8>, oneshot::Sender<Box<SnapshotView>>),
}

/// A partially received snapshot.
pub(super) struct SnapshotWriter {
    // Dropped before the lease: the database must be closed before its file is deleted.
    bulk: BulkLoader,
    id: SnapshotId,
    options: StateOptions,
    position: Option<Position>,
    rows: u64,
    lease: FileLease,
}

impl SnapshotWriter {
    /// Processes requests until the snapshot is complete, an error occurs, or all senders are dropped.
    pub(super) async fn run(
        lease: FileLease,
        id: SnapshotId,
        options: StateOptions,
        mut requests: mpsc::Receiver<WriterRequest>,
        failure: Arc<OnceLock<String>>,
    ) {
        let fail = |error: &ReceiveError| {
            tracing::warn!(%error, sender = id.sender, "Partial snapshot discarded");
            // Only the first reason is kept.
            drop(failure.set(error.to_string()));
        };
        let mut writer = match Self::begin(lease, id, options) {
            Ok(writer) => writer,
            Err(error) => return fail(&error),
        };
        let mut attempt = 0;
        while let Some(request) = requests.next().await {
            if request.attempt < attempt {
                continue;
            }
            attempt = request.attempt;
            match request.operation {
                // The caller may be gone. The next attempt asks again.
                Operation::Resume(reply) => drop(reply.send(writer.position.clone())),
                Operation::Rows(part) => {
                    if let Err(error) = writer.take(&part) {
                        return fail(&error);
                    }
                }
                Operation::Finish(end, reply) => {
                    match writer.finish(&end) {
                        // Dropping the snapshot deletes it if the caller is gone.
                        Ok(snapshot) => drop(reply.send(Box::new(snapshot))),
                        Err(error) => fail(&error),
                    }
                    return;
                }
            }
        }
    }

    fn begin(lease: FileLease, id: SnapshotId, options: StateOptions) -> Result<Self, ReceiveError> {
        let bulk = BulkLoader::begin(lease.open(CACHE_BYTES)?.database)?;
        Ok(Self {
            bulk,
            id,
            options,
            position: None,
            rows: 0,
            lease,
        })
    }

    fn take(&mut self, part: &[u8]) -> Result<(), ReceiveError> {
        if !self.lease.is_valid() {
            return Err(ReceiveError::Superseded);
        }
        let Rows { rows, last } = Rows::read(part, self.id.digest(), self.position.as_ref())?;
        self.bulk.append(last.table, &rows)?;
        self.rows += rows.len() as u64;
        self.position = Some(last);
        Ok(())
    }

    fn finish(self, end: &[u8]) -> Result<SnapshotView, ReceiveError> {
        let Self {
            bulk,
            id,
            options,
            position,
            rows,
            lease,
        } = self;
        let claimed = read_end(
            end,
            position.map_or_else(|| id.digest(), |position| position.digest),
        )?;
        if claimed != rows {
            return Err(invalid(format!("it has {rows} rows instead of {claimed}")));
        }
        let path = lease.path();
        let database = bulk.end()?;
        let base = Arc::new(Base::last(&database)?);
        let mut header = State::read_header(&base, &path)?;
        if (header.raft_id, header.applied) != (id.sender, id.applied) {
            return Err(invalid("its content does not match its replica and index"));
        }
        header.raft_id = options.raft_id;
        header.mark_installed();
        let mut metadata = Layer::default();
        header.write_to(&mut metadata)?;
        // The first durable commit. It includes all rows.
        drop(base.commit(&database, &metadata)?);
        drop(base);
        database.close().doing("close a snapshot")?;

        let CheckedDatabase { database, file } = lease.open(options.cache_size)?;
        let retired = RetiredDatabase::default();
        let base = Arc::new(Base::last_with(&database, &retired, options.cache_size)?);
        let state = State::open(Arc::clone(&base), &path)?;
        lease.complete()?;
        let received = ReceivedState {
            state: Box::new(state),
            database,
            file,
            retired,
            lease,
        };
        Ok(SnapshotView::received(base, path, options.workers, received))
    }
}
