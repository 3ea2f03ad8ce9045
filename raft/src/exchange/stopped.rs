//! Rows of a replica that is not running.
//!
//! The state on disk may be older than the log, so the remaining log entries are applied in memory. All entries in the
//! log count as committed, as in a recovery. Among the replicas of a cluster, the one whose log ends with the highest
//! term, and within that term with the highest index, has all acknowledged writes (Ongaro, "Consensus: Bridging Theory
//! and Practice", 3.6.1). The operator must choose this replica.

use std::sync::Arc;

use openraft::type_config::AsyncRuntime;
use openraft::{EntryPayload, TokioRuntime};
use redb::Database;
use zephyrfs_core::Totals;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::row::{ClusterRow, Row};
use zephyrfs_core::store::RowStore;
use zephyrfs_core::units::AppliedIndex;

use crate::disk::{DatabaseKind, Disk, Files, open_database_read_only};
use crate::error::StoreError;
use crate::kv::Base;
use crate::log::{StoppedLog, log_id_to_record, membership_to_record, older_log, reached};
use crate::machine::{decide_command, write_decision};
use crate::state::State;
use crate::types::LogData;

/// Small, because hardly any page is read twice.
const CACHE_BYTES: usize = 64 << 20;

/// Rows of a replica that is not running, up to the end of its log. Nothing on disk is changed.
pub struct StoppedReplica {
    // Dropped before the database that it reads.
    state: State,
    _database: Database,
    name: String,
    others: Vec<String>,
}

impl StoppedReplica {
    /// Opens the data of a replica that is not running.
    ///
    /// # Errors
    /// [`StoreError::NothingToExport`], or the reason why the data cannot be read.
    pub fn open(disk: &Files) -> Result<Self, StoreError> {
        Self::open_on::<TokioRuntime>(disk)
    }

    /// Opens only the state, for a replica whose log is damaged. The latest writes may be missing.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_without_log(disk: &Files) -> Result<Self, StoreError> {
        Self::open_with::<TokioRuntime>(disk, None)
    }

    pub(crate) fn open_on<R: AsyncRuntime>(disk: &dyn Disk) -> Result<Self, StoreError> {
        let log = StoppedLog::open(disk)?.ok_or_else(|| StoreError::NothingToExport {
            path: disk.name(DatabaseKind::State),
        })?;
        Self::open_with::<R>(disk, Some(&log))
    }

    fn open_with<R: AsyncRuntime>(disk: &dyn Disk, log: Option<&StoppedLog>) -> Result<Self, StoreError> {
        let no_rows = || StoreError::NothingToExport {
            path: disk.name(DatabaseKind::State),
        };
        let database = open_database_read_only(disk, DatabaseKind::State, CACHE_BYTES)?;
        // The state may be missing or uninitialized. Then the log contains all entries.
        let database = match database {
            Some(database) => database,
            None => Database::builder()
                .create_with_backend(redb::backends::InMemoryBackend::new())
                .map_err(|error| StoreError::Database {
                    doing: "create a database in memory",
                    source: Box::new(error.into()),
                })?,
        };
        Base::create(&database)?;
        let base = Arc::new(Base::last(&database)?);
        let mut state = State::open(base, &disk.name(DatabaseKind::State))?;
        if let Some(log) = log {
            log.check_pair(disk, state.header().raft_id)?;
            let applied = state.header().applied.map(|applied| applied.index);
            for entry in log.entries_after::<R>(applied)? {
                apply_entry::<R>(&mut state, &entry?)?;
            }
            let last = state.header().applied.map_or(0, |applied| applied.index);
            if let Some(stored) = reached(disk, log.raft_id())?.filter(|stored| *stored > last) {
                return Err(older_log(disk, last, stored));
            }
        }
        let raft_id = log.map_or(state.header().raft_id, StoppedLog::raft_id);
        if state.header().applied.is_none() {
            return Err(no_rows());
        }
        let members = state.header().membership.iter();
        let mut members: Vec<(u64, String)> = members
            .flat_map(|(_, membership)| &membership.members)
            .map(|(id, name, ..)| (*id, name.clone()))
            .collect();
        members.sort();
        let (own, others): (Vec<_>, Vec<_>) = members.into_iter().partition(|(id, _)| *id == raft_id);
        let names = |members: Vec<(u64, String)>| members.into_iter().map(|(_, name)| name);
        Ok(Self {
            state,
            _database: database,
            name: names(own).next().unwrap_or_default(),
            others: names(others).collect(),
        })
    }

    /// Name of the replica; empty if it was never a member of a cluster.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Names of the other members of its cluster. Their logs may contain more entries.
    pub fn others(&self) -> &[String] {
        &self.others
    }

    /// Index of the last log entry.
    pub fn index(&self) -> AppliedIndex {
        AppliedIndex::new(self.state.header().applied.map_or(0, |applied| applied.index))
    }

    /// Term of the last log entry.
    pub fn term(&self) -> u64 {
        self.state.header().applied.map_or(0, |applied| applied.term)
    }

    /// Row of the cluster, which is not among the dumped ones.
    pub fn cluster(&self) -> Option<&ClusterRow> {
        self.state.header().cluster.as_ref()
    }

    /// Totals of all rows.
    pub fn totals(&self) -> &Totals {
        &self.state.header().totals
    }

    /// Passes all rows to `take`, grouped by kind, until it returns false.
    ///
    /// # Errors
    /// The reason why rows cannot be read.
    pub fn dump(&self, take: &mut dyn FnMut(Row) -> bool) -> Result<(), StoreError> {
        self.state.dump(take)
    }
}

/// Applies an entry to a state without other readers.
fn apply_entry<R: AsyncRuntime>(state: &mut State, entry: &crate::log::Entry<R>) -> Result<(), StoreError> {
    let log_id = log_id_to_record(&entry.log_id);
    match &entry.payload {
        EntryPayload::Blank | EntryPayload::Normal(LogData::Checkpoint { .. }) => {}
        EntryPayload::Membership(membership) => {
            state.header_mut().membership = Some((Some(log_id), membership_to_record(membership)));
        }
        EntryPayload::Normal(LogData::RaiseVersion(version)) => {
            state.header_mut().raise_version(*version, Version::NEWEST)?
        }
        EntryPayload::Normal(data @ (LogData::Command(_) | LogData::Group(_))) => {
            for command in data.commands() {
                let decided = decide_command(state, AppliedIndex::new(log_id.index), command.envelope())?;
                // Nothing is waiting for the response or watching the changes.
                let (_answer, _changes) = write_decision(state, decided)?;
            }
        }
    }
    state.header_mut().applied = Some(log_id);
    Ok(())
}
