//! The log of a replica that begins with a state from elsewhere.

use openraft::type_config::AsyncRuntime;
use redb::Database;
use zephyrfs_journal::Storage;

use super::LogId;
use super::database::CACHE_BYTES;
use super::identity::{Identity, begin_importing, mint_cluster_id};
use super::recovery::NewCluster;
use crate::disk::{DatabaseKind, Disk, JournalKind, open_database, refuse_bbolt};
use crate::error::StoreError;
use crate::types::Peer;

/// A log without an identity. No other process can open it while this value exists.
pub(crate) struct NewLog {
    database: Database,
    raft_id: u64,
}

impl NewLog {
    /// Locks the log, marks it as an unfinished import, and chooses the identity of the replica.
    ///
    /// # Errors
    /// [`StoreError::NotEmpty`] if it is a replica's or a state is there, or why it cannot be opened.
    pub(crate) fn take<R: AsyncRuntime>(disk: &dyn Disk) -> Result<Self, StoreError> {
        if let Some(journal) = disk.journal(JournalKind::Log)? {
            return Err(StoreError::NotEmpty {
                path: journal.path(""),
            });
        }
        refuse_bbolt(disk)?;
        let database = open_database(disk, DatabaseKind::Log, CACHE_BYTES)?;
        let path = disk.name(DatabaseKind::Log);
        if Identity::load(&database, &path)?.is_some() {
            return Err(StoreError::NotEmpty { path });
        }
        if disk.exists(DatabaseKind::State)? {
            return Err(StoreError::NotEmpty {
                path: disk.name(DatabaseKind::State),
            });
        }
        begin_importing(&database)?;
        Ok(Self {
            database,
            raft_id: Identity::mint::<R>().raft_id,
        })
    }

    /// Returns the id of the replica.
    pub(crate) const fn raft_id(&self) -> u64 {
        self.raft_id
    }

    /// Makes the log, in one commit, that of the only member of a new cluster, whose state is as of `applied` and in which it leads
    /// in `term`. Gives the id of the cluster.
    ///
    /// # Errors
    /// Why it could not be written.
    pub(crate) fn begin_cluster<R: AsyncRuntime>(
        self,
        applied: LogId<R>,
        term: u64,
        peer: &Peer,
    ) -> Result<String, StoreError> {
        let cluster_id = mint_cluster_id::<R>();
        let beginning = NewCluster::<R> {
            cluster_id: cluster_id.clone(),
            raft_id: self.raft_id,
            term,
            last_index: applied.index,
            purged: Some(applied),
        };
        beginning.write(&self.database, peer)?;
        Ok(cluster_id)
    }
}
