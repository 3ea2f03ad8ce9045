//! The log of a replica that begins with a state from elsewhere.

use openraft::type_config::AsyncRuntime;

use super::LogId;
use super::database::LogDatabase;
use super::identity::{Identity, mint_cluster_id};
use super::journal::{Header, JournalWriter};
use super::recovery::NewCluster;
use crate::disk::{DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;
use crate::types::Peer;

/// A log without an identity. No other process can open it while this value exists.
pub(crate) struct NewLog {
    _lock: LogDatabase,
    identity: Identity,
}

impl NewLog {
    /// Locks the log, marks it as an unfinished import, and chooses the identity of the replica.
    ///
    /// # Errors
    /// [`StoreError::NotEmpty`] if it is a replica's or a state is there, or why it cannot be opened.
    pub(crate) fn take<R: AsyncRuntime>(disk: &dyn Disk) -> Result<Self, StoreError> {
        let refuse_journal = || match disk.journal(JournalKind::Log)? {
            Some(_) => Err(StoreError::NotEmpty {
                path: disk.log_name(),
            }),
            None => Ok(()),
        };
        refuse_journal()?;
        let database = LogDatabase::lock(disk)?;
        // Another process may have had the lock in between.
        refuse_journal()?;
        if database.header()?.is_some() {
            return Err(StoreError::NotEmpty {
                path: disk.log_name(),
            });
        }
        if disk.exists(DatabaseKind::State)? {
            return Err(StoreError::NotEmpty {
                path: disk.name(DatabaseKind::State),
            });
        }
        database.mark_import()?;
        Ok(Self {
            _lock: database,
            identity: Identity::mint::<R>(),
        })
    }

    /// Returns the id of the replica.
    pub(crate) const fn raft_id(&self) -> u64 {
        self.identity.raft_id
    }

    /// Makes the log, atomically, that of the only member of a new cluster, whose state is as of `applied` and in which it leads
    /// in `term`. Gives the id of the cluster.
    ///
    /// # Errors
    /// Why it could not be written.
    pub(crate) fn begin_cluster<R: AsyncRuntime>(
        self,
        disk: &dyn Disk,
        applied: LogId<R>,
        term: u64,
        peer: &Peer,
    ) -> Result<String, StoreError> {
        let cluster_id = mint_cluster_id::<R>();
        let beginning = NewCluster::<R> {
            cluster_id: cluster_id.clone(),
            raft_id: self.identity.raft_id,
            term,
            last_index: applied.index,
            purged: Some(applied),
        };
        let mut journal = JournalWriter::create::<R>(disk, Header::new(self.identity))?;
        beginning.write(&mut journal, peer)?;
        journal.publish(disk, JournalKind::Log)?;
        disk.remove(DatabaseKind::Log)?;
        Ok(cluster_id)
    }
}
