//! Opening the data of a replica.
//!
//! A replica that has lost a part of its data may have forgotten votes or acknowledged entries. If its cluster works without it,
//! it joins again under a new identity. Otherwise it does not start, because its data may be the best that is left.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use openraft::type_config::AsyncRuntime;

use super::cluster::FormerPeers;
use super::{Options, StartError};
use crate::disk::DatabaseKind;
use crate::error::StoreError;
use crate::log::{
    Identity, LogStore, StoppedLog, check_same_replica, forget_reached, older_log, reached, replace_data,
    replace_state,
};
use crate::machine::{StateStore, open_state};
use crate::meter::Meter;
use crate::state::read_header;

/// The opened data of a replica.
pub(super) struct OpenedData<R: AsyncRuntime> {
    pub(super) log: LogStore<R>,
    pub(super) store: Arc<StateStore>,
}

/// Opens the data of a replica. Replaces it by an empty log if a part was lost and the cluster has a leader.
///
/// # Errors
/// [`StartError`]; the message says what to do.
pub(super) async fn open_data<R: AsyncRuntime>(options: &Options) -> Result<OpenedData<R>, StartError> {
    if options.disk.exists(DatabaseKind::Ahead)? {
        let path = options.disk.name(DatabaseKind::State);
        return Err(StoreError::Forgotten { path }.into());
    }
    let mut opened = open_files::<R>(options).await;
    if let Err(StartError::Store(StoreError::Suspect { .. })) = opened {
        opened = open_files::<R>(options).await;
    }
    let (error, peers) = match opened {
        Ok(data) => match check_with_peers(options, &data).await {
            Ok(()) => return Ok(data),
            Err(problem) => {
                data.close().await;
                match problem {
                    Problem::Loss(error, peers) => (error, *peers),
                    Problem::WrongData(error) => return Err(error),
                }
            }
        },
        Err(StartError::Store(error)) if error.is_loss() => match former_peers::<R>(options).await {
            Some(peers) => (error, peers),
            None => return Err(error.into()),
        },
        Err(error) => return Err(error),
    };
    tracing::error!(%error, "This replica has lost data; looking for the leader of its cluster");
    if !peers.has_leader::<R>(&*options.transport).await {
        return Err(error.into());
    }
    replace_data::<R>(&*options.disk, &peers.cluster_id)?;
    tracing::warn!(
        kept = options.disk.name(DatabaseKind::DamagedState),
        "Replaced the data of this replica; it joins its cluster with a new identity"
    );
    open_files(options).await
}

async fn open_files<R: AsyncRuntime>(options: &Options) -> Result<OpenedData<R>, StartError> {
    let meter = Meter::new::<R>(Arc::clone(&options.observer));
    let log = LogStore::<R>::open(&*options.disk, &*options.workers, meter)?;
    // The database library panics on some damage.
    let opening = AssertUnwindSafe(async { open_state_of(options, &log) });
    let opened = opening.catch_unwind().await.unwrap_or_else(|_| {
        Err(StoreError::Damaged {
            path: options.disk.name(DatabaseKind::State),
            reason: "the database library panicked".to_owned(),
        })
    });
    let data = match opened {
        Ok(store) => OpenedData { log, store },
        Err(error) => {
            // It would stay locked otherwise.
            log.close().await;
            return Err(error.into());
        }
    };
    if let Err(error) = data.check_pair(options) {
        // Nothing may be written to such a state. Its writer has to end, because it keeps the log locked.
        data.store.fail(error.to_string());
        drop(data.store.close().await);
        data.log.close().await;
        return Err(error.into());
    }
    let applied = data.store.read().header().applied;
    if let Err(error) = data.log.check_entries(applied).await {
        data.close().await;
        return Err(error.into());
    }
    Ok(data)
}

fn open_state_of<R: AsyncRuntime>(
    options: &Options,
    log: &LogStore<R>,
) -> Result<Arc<StateStore>, StoreError> {
    let disk = &*options.disk;
    let identity = log.identity();
    if log.is_empty() && identity.is_joining() {
        // The replacement of lost data was interrupted before its last step.
        let header = read_header(disk)?;
        if header.raft_id != identity.raft_id
            && (header.raft_id != 0 || disk.exists(DatabaseKind::Outvoted)?)
        {
            replace_state(disk)?;
        }
    }
    if disk.exists(DatabaseKind::Outvoted)? {
        return Err(StoreError::Outvoted {
            path: disk.name(DatabaseKind::State),
        });
    }
    open_state(
        disk,
        options.cache_size,
        &options.workers,
        Arc::new(log.clone()),
        log.meter().clone(),
    )
}

impl<R: AsyncRuntime> OpenedData<R> {
    /// Checks that the state belongs to the log, and that this program supports its version.
    fn check_pair(&self, options: &Options) -> Result<(), StoreError> {
        let header = self.store.read().header().clone();
        check_same_replica(
            &*options.disk,
            self.log.identity().raft_id,
            self.log.is_purged(),
            header.raft_id,
        )?;
        let (version, newest) = (header.version(), options.newest_version);
        if version > newest {
            return Err(StoreError::UnsupportedVersion { version, newest });
        }
        let purged = self.log.purged_index();
        if purged > header.applied.map(|applied| applied.index) {
            return Err(StoreError::OlderState {
                path: options.disk.name(DatabaseKind::State),
            });
        }
        let last = self.log.last_index().max(purged.unwrap_or_default());
        let reached = reached(&*options.disk, self.log.identity().raft_id)?;
        if let Some(stored) = header.logged_index().max(reached).filter(|stored| *stored > last) {
            return Err(older_log(&*options.disk, last, stored));
        }
        forget_reached(&*options.disk)
    }

    async fn close(&self) {
        if let Err(error) = self.store.close().await {
            tracing::warn!(%error, "Cannot close the state");
        }
        self.log.close().await;
    }
}

/// Reason why opened data cannot be used.
enum Problem {
    /// A part was lost.
    Loss(StoreError, Box<FormerPeers>),
    /// It belongs to another replica.
    WrongData(StartError),
}

/// Compares the data with the membership and with what the other replicas know.
async fn check_with_peers<R: AsyncRuntime>(options: &Options, data: &OpenedData<R>) -> Result<(), Problem> {
    let identity = data.log.identity();
    if identity.cluster_id.is_empty() || data.log.is_empty() {
        return Ok(());
    }
    let header = data.store.read().header().clone();
    let membership = header.membership.as_ref().map(|(_, membership)| membership);
    if let Some(owner) =
        membership.and_then(|members| members.owner_of_copy(identity.raft_id, &options.peer.name))
    {
        return Err(Problem::WrongData(StartError::Copied {
            path: options.disk.name(DatabaseKind::State),
            name: options.peer.name.clone(),
            owner: owner.to_owned(),
        }));
    }
    let own = options.describe(&identity);
    let Some(peers) = FormerPeers::find::<R>(options, own, membership).await else {
        return Ok(());
    };
    let stored = peers
        .stored_index::<R>(&*options.transport, header.membership_index())
        .await;
    let stored = stored.map_err(Problem::WrongData)?;
    let applied = header.applied.map_or(0, |applied| applied.index);
    let last = data.log.last_index().max(applied);
    tracing::debug!(last, stored, "Compared the log with what the other replicas know");
    if stored <= last {
        return Ok(());
    }
    Err(Problem::Loss(
        older_log(&*options.disk, last, stored),
        Box::new(peers),
    ))
}

/// Reads the cluster to which damaged data belongs from the intact part.
async fn former_peers<R: AsyncRuntime>(options: &Options) -> Option<FormerPeers> {
    let header = readable(|| read_header(&*options.disk)).unwrap_or_default();
    let log = readable(|| StoppedLog::open(&*options.disk)).flatten();
    let log = log.map(|log| (log.cluster_id().to_owned(), log.raft_id()));
    let (log_cluster_id, log_raft_id) = log.unwrap_or_default();
    let membership = header.membership.as_ref().map(|(_, membership)| membership);
    // With the id in a copy of the leader's state, this replica would take the leader for itself.
    let mut members = membership.iter().flat_map(|membership| &membership.members);
    let has_foreign_state = !log_cluster_id.is_empty()
        && members.any(|(id, name, ..)| *id == header.raft_id && *name != options.peer.name);
    let identity = Identity {
        cluster_id: Some(header.cluster_id.unwrap_or(log_cluster_id)).filter(|id| !id.is_empty())?,
        raft_id: if header.raft_id == 0 || has_foreign_state {
            log_raft_id
        } else {
            header.raft_id
        },
        is_founder: false,
    };
    let own = options.describe(&identity);
    FormerPeers::find::<R>(options, own, membership).await
}

/// Reads something from damaged data. The database library panics on some damage.
fn readable<T>(read: impl FnOnce() -> Result<T, StoreError>) -> Option<T> {
    std::panic::catch_unwind(AssertUnwindSafe(read)).ok()?.ok()
}
