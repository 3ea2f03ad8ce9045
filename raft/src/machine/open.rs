use std::sync::Arc;

use super::log_durability::LogDurability;
use super::snapshot::SnapshotReceiver;
use super::store::StateStore;
use super::writer::StateWriter;
use crate::disk::{CheckedDatabase, DatabaseKind, Disk, open_checked};
use crate::error::StoreError;
use crate::kv::{Base, RetiredDatabase};
use crate::meter::Meter;
use crate::state::State;
use crate::workers::Workers;

/// Opens the state, creating it if it does not exist, and starts its writer. The writer waits for `log` before each
/// commit.
///
/// # Errors
/// The reason why the state cannot be opened.
pub(crate) fn open_state(
    disk: &dyn Disk,
    cache_size: usize,
    workers: &Arc<dyn Workers>,
    log: Arc<dyn LogDurability>,
    meter: Meter,
) -> Result<Arc<StateStore>, StoreError> {
    let path = disk.name(DatabaseKind::State);
    // An interrupted snapshot is sent again from the beginning.
    disk.discard_incoming()?;
    // An interrupted import starts over.
    disk.remove(DatabaseKind::Staging)?;
    let CheckedDatabase { database, file } = open_checked(disk, DatabaseKind::State, cache_size)?;
    let retired = RetiredDatabase::default();
    let state = Base::create(&database)
        .and_then(|()| Base::last_with(&database, &retired, cache_size))
        .and_then(|base| State::open(Arc::new(base), &path));
    // Damage that was found has invalidated the checksums, so the next attempt checks the whole file.
    let state = state.map_err(|error| {
        file.damage().map_or(error, |reason| StoreError::Suspect {
            path: path.clone(),
            reason: reason.to_owned(),
        })
    })?;
    let receiver = SnapshotReceiver::new(disk.shared(), Arc::clone(workers), cache_size);
    let store = Arc::new(StateStore::new(
        state,
        file,
        path.clone(),
        Arc::clone(workers),
        receiver,
        meter,
    ));
    let writer = StateWriter::new(database, retired, Arc::clone(&store), log);
    workers
        .start("state", Box::pin(writer.run()))
        .map_err(|source| StoreError::File {
            doing: "start the writer thread of",
            path,
            source,
        })?;
    Ok(store)
}
