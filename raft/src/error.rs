//! Errors of the data on disk. Each message says what to do next.

use std::io;
use std::ops::RangeInclusive;

use zephyrfs_core::encoding::Version;

/// A storage error. The replica stops after the first one, because the state of its data is uncertain.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// `recover` found no data.
    #[error(
        "there is no Raft log of a cluster beside {path}, so there is nothing to recover; use a replica that still has its data"
    )]
    NothingToRecover {
        /// Path of the state database.
        path: String,
    },
    /// `recover` found the data of another replica.
    #[error("{}", copied(path, name, owner))]
    Copied {
        /// Path of the data.
        path: String,
        /// Name of this replica.
        name: String,
        /// Name of the replica to which the data belongs.
        owner: String,
    },
    /// `export` found no rows.
    #[error(
        "{path} contains no replica data, so there is nothing to export; set DATA_PATH as for the server"
    )]
    NothingToExport {
        /// Path of the state database.
        path: String,
    },
    /// `import` found existing data.
    #[error(
        "{path} already exists; an import needs an empty data directory, so move the existing files away first"
    )]
    NotEmpty {
        /// Path of the file.
        path: String,
    },
    /// The directory contains an unfinished import.
    #[error(
        "{path}: an import into this directory is running or has failed; wait for it, or run `coordinator import` \
         or `coordinator backup restore` again to start over; to start without the imported rows, delete this file"
    )]
    Importing {
        /// Path of the log.
        path: String,
    },
    /// The imported rows are not the complete rows of one state.
    #[error("the rows are incomplete or inconsistent: {detail}; nothing was imported")]
    Unfit {
        /// Description of the problem.
        detail: String,
    },
    /// The data directory or one of its files cannot be created, opened, read or written.
    #[error("cannot {doing} {path}: {source}")]
    File {
        /// The failed action as a verb, such as "open".
        doing: &'static str,
        /// Path of the file or directory.
        path: String,
        /// Cause of the failure.
        source: io::Error,
    },
    /// Another process has the database open.
    #[error(
        "{path} is locked: another coordinator is running on this data; stop it, or use another data directory"
    )]
    Locked {
        /// Path of the file.
        path: String,
    },
    /// An existing file is not a database of this program.
    #[error(
        "{path} is not a coordinator database{hint}; move it out of the way, or set database.path to another file"
    )]
    Foreign {
        /// Path of the file.
        path: String,
        /// Description of the file's content, if it is recognized.
        hint: &'static str,
    },
    /// A database cannot be read.
    #[error(
        "{path} is damaged: {reason}; this replica copies the data of the others if they have a leader when it starts; if a \
         majority is damaged, run `coordinator recover` on an intact replica; if there are no others, move the data directory away and run `coordinator backup restore`"
    )]
    Damaged {
        /// Path of the file.
        path: String,
        /// Description of the damage.
        reason: String,
    },
    /// The log lacks records that were durable, possibly votes. With them, the replica could vote twice in a term or lose
    /// acknowledged commands.
    #[error(
        "the Raft log is damaged: {path}: {reason}; if the other replicas have a leader, move the whole data directory away \
         and start again, so that this one copies their data; otherwise keep the files, and run `coordinator recover` on an \
         intact replica, or save the state with `coordinator export --without-log`, or restore a backup"
    )]
    DamagedLog {
        /// Path of the damaged or missing file.
        path: String,
        /// Description of the damage.
        reason: String,
    },
    /// The log ends before an entry that this replica had stored.
    #[error(
        "{path} ends at entry {last}, but this replica had stored all entries up to {stored}: it is an older copy; put \
         the current log back, or wait until the other replicas have a leader and start this one again, so that it copies \
         their data; if there are no others or they are lost, run `coordinator recover`"
    )]
    OlderCopy {
        /// Path of the log.
        path: String,
        /// Index of the last entry.
        last: u64,
        /// Index of the last entry that was stored.
        stored: u64,
    },
    /// The state ends before the log begins.
    #[error(
        "{path} ends before the Raft log beside it begins: it is an older copy; put the current file back, or wait until the \
         other replicas have a leader and start this one again, so that it copies their data; if there are no others, run \
         `coordinator backup restore`"
    )]
    OlderState {
        /// Path of the state database.
        path: String,
    },
    /// The leader lacks committed entries.
    #[error(
        "the leader lacks writes that {path} has: other replicas were started on older copies of their data, or belong to a test cluster; save both sides \
         with `coordinator export` or a backup; to keep only this side, run `coordinator recover` here, although its term is \
         lower; to keep only the other, move the data directory of this replica away so that it joins"
    )]
    Forgotten {
        /// Path of the state database.
        path: String,
    },
    /// The journal of the log failed.
    #[error(transparent)]
    Journal(zephyrfs_journal::Error),
    /// The database was written by a newer version.
    #[error(
        "{path} has format {found}, but this version supports at most {supported}: it was written by {program}; start \
         that version or a newer one"
    )]
    NewerFormat {
        /// Path of the file.
        path: String,
        /// Format of the file.
        found: u32,
        /// The newest format that this version supports.
        supported: u32,
        /// The program that wrote the file.
        program: String,
    },
    /// A file was written before the first release.
    #[error(
        "{path} has format {found}, but this version supports only {supported}: it was written before the first \
         release; move it away, then register its nodes and files again"
    )]
    OlderFormat {
        /// Path of the file.
        path: String,
        /// Format of the file.
        found: u32,
        /// The only format that this version supports.
        supported: u32,
    },
    /// The log and the state in the data directory belong to different replicas.
    #[error(
        "{state} and the Raft log beside it belong to different replicas, or one of them is missing or empty; restore the missing one, \
         or move the whole data directory away so that this replica rejoins; if an import was interrupted, run it again; \
         if only the state is left, `coordinator export --without-log` saves it"
    )]
    Mismatched {
        /// Path of the log.
        log: String,
        /// Path of the state database.
        state: String,
    },
    /// The database engine failed.
    #[error("cannot {doing}: {source}")]
    Database {
        /// The failed action as a verb phrase, such as "commit the log".
        doing: &'static str,
        /// Cause of the failure.
        source: Box<redb::Error>,
    },
    /// Stored bytes are invalid.
    #[error(
        "corrupt data in {table}: {detail}; restore this replica from a backup, or delete its data so that it rejoins"
    )]
    Corrupt {
        /// Name of the table.
        table: &'static str,
        /// Description of the problem.
        detail: String,
    },
    /// A log entry cannot be decoded by this version.
    #[error("log entry {index} cannot be applied: {detail}; start the version that wrote it, or a newer one")]
    UnknownEntry {
        /// Index of the entry.
        index: u64,
        /// Cause of the failure.
        detail: String,
    },
    /// The cluster has risen to a version that this program does not support.
    #[error(
        "the cluster has data version {version}, but this binary supports only versions up to {newest}; start the \
         release that the other replicas run"
    )]
    UnsupportedVersion {
        /// Data version of the cluster.
        version: Version,
        /// Newest version that this program supports.
        newest: Version,
    },
    /// An earlier failure stopped the store.
    #[error("the store stopped after an earlier failure: {0}")]
    Stopped(String),
    /// A page of the state differs from its checksum. Only a full check shows if data is lost.
    #[error(
        "{path} may be damaged: {reason}; check the disk, and start this replica again: it verifies the whole file, and copies \
         the data of the other replicas if necessary"
    )]
    Suspect {
        /// Path of the file.
        path: String,
        /// Description of the difference.
        reason: String,
    },
    /// The rows differ from those of the majority.
    #[error(
        "{path} has different rows from the majority of the replicas; start this replica again while the others have a leader, so \
         that it copies their data; if they are lost, run `coordinator recover`"
    )]
    Outvoted {
        /// Path of the state database.
        path: String,
    },
    /// A file of a running replica has disappeared.
    #[error(
        "{path} was deleted, emptied or moved, or replaced by another file, while this replica was running; put the original back, or start this replica again \
         so that it copies the data of the others; if there are no others, run `coordinator backup restore`"
    )]
    Deleted {
        /// Path of the file.
        path: String,
    },
}

/// Explains that the replica `name` has the data of `owner`.
pub(crate) fn copied(path: &str, name: &str, owner: &str) -> String {
    format!(
        "{path} is a copy of the data of {owner}, but this replica is {name}; two replicas with the same data could vote \
         twice; if volumes were swapped, swap them back; if only the name is wrong, set REPLICA_NAME; if {owner} is running \
         with its own data, move this copy away so that {name} joins the cluster again"
    )
}

impl StoreError {
    /// The data on disk is incomplete, so the replica may have forgotten votes or acknowledged entries.
    pub const fn is_loss(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. }
                | Self::DamagedLog { .. }
                | Self::OlderCopy { .. }
                | Self::OlderState { .. }
                | Self::Mismatched { .. }
                | Self::Corrupt { .. }
                | Self::Outvoted { .. }
        )
    }

    /// Rejects a file whose format this version does not support. `program` is the version of the program that wrote it,
    /// if known.
    pub(crate) fn check_format(
        path: &str,
        found: u32,
        supported: RangeInclusive<u32>,
        program: Option<String>,
    ) -> Result<(), Self> {
        let path = path.to_owned();
        let (oldest, newest) = supported.into_inner();
        if found < oldest {
            return Err(Self::OlderFormat {
                path,
                found,
                supported: oldest,
            });
        }
        if found > newest {
            return Err(Self::NewerFormat {
                path,
                found,
                supported: newest,
                program: program.map_or_else(
                    || "a newer coordinator".to_owned(),
                    |version| format!("coordinator {version}"),
                ),
            });
        }
        Ok(())
    }

    /// Creates a [`StoreError::Corrupt`].
    pub(crate) fn corrupt(table: &'static str, detail: impl std::fmt::Display) -> Self {
        Self::Corrupt {
            table,
            detail: detail.to_string(),
        }
    }
}

/// Adds the failed action to an error of the database engine.
pub(crate) trait Doing<T> {
    /// Names the failed action as a verb phrase, such as "commit the log".
    fn doing(self, doing: &'static str) -> Result<T, StoreError>;
}

impl<T, E: Into<redb::Error>> Doing<T> for Result<T, E> {
    fn doing(self, doing: &'static str) -> Result<T, StoreError> {
        self.map_err(|error| StoreError::Database {
            doing,
            source: Box::new(error.into()),
        })
    }
}

impl From<zephyrfs_journal::Error> for StoreError {
    fn from(error: zephyrfs_journal::Error) -> Self {
        use zephyrfs_journal::Error;

        match error {
            Error::Io {
                action: doing,
                path,
                source,
            } => Self::File { doing, path, source },
            Error::Locked { path } => Self::Locked { path },
            Error::MissingFile { path } => Self::DamagedLog {
                path,
                reason: "this file is missing".to_owned(),
            },
            Error::NoJournal { path } => Self::DamagedLog {
                path,
                reason: "this directory contains no journal".to_owned(),
            },
            Error::Damaged { path, offset, reason } => Self::DamagedLog {
                path,
                reason: format!("{reason} (at offset {offset})"),
            },
            Error::Replaced { path } => Self::Deleted { path },
            error => Self::Journal(error),
        }
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        Self::other(error)
    }
}
