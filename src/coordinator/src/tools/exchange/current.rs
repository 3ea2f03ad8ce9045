//! The data of a stopped replica, or of a PostgreSQL database that may be in use.

use std::path::PathBuf;

use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_core::Totals;
use zephyrfs_core::row::{ClusterRow, Row};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_postgres::{Access, Export};
use zephyrfs_raft::{Files, StoppedReplica, StoreError};

use super::{database_access, rejected, rejected_at};
use crate::config::{Config, DatabaseEngine};

/// The data that the server would use.
pub(crate) struct CurrentData {
    /// Data file or database.
    pub(crate) location: String,
    rows: Rows,
}

enum Rows {
    Database(Box<Export>),
    Replica(Box<StoppedReplica>),
}

impl CurrentData {
    /// Opens the data of the configured engine.
    ///
    /// # Errors
    /// `Rejected` if there is none or if it is in use.
    pub(crate) async fn open(config: &Config, output: &mut Output<'_>) -> Result<Self, CliError> {
        match config.database.engine {
            DatabaseEngine::Postgres => Self::of_database(&database_access(config)?).await,
            DatabaseEngine::Redb => Self::open_replica(config, true, output),
        }
    }

    /// Opens a PostgreSQL database.
    ///
    /// # Errors
    /// `Rejected` if it has no data of a coordinator, or cannot be reached.
    pub(crate) async fn of_database(access: &Access) -> Result<Self, CliError> {
        let location = access.place().map_err(rejected)?;
        let export = Export::begin(access).await.map_err(rejected_at(&location))?;
        Ok(Self {
            location,
            rows: Rows::Database(Box::new(export)),
        })
    }

    /// Opens the database file of a stopped replica. If its log is damaged, the latest writes are missing.
    ///
    /// # Errors
    /// `Rejected` if it is in use or damaged.
    pub(crate) fn of_file(path: PathBuf) -> Result<Self, CliError> {
        let location = path.display().to_string();
        let disk = Files::new(path).map_err(rejected)?;
        let replica = StoppedReplica::open(&disk).or_else(|error| match error {
            StoreError::Locked { .. } => Err(error),
            error => StoppedReplica::open_without_log(&disk).or(Err(error)),
        });
        Ok(Self {
            location,
            rows: Rows::Replica(Box::new(replica.map_err(rejected)?)),
        })
    }

    pub(super) fn open_replica(
        config: &Config,
        with_log: bool,
        output: &mut Output<'_>,
    ) -> Result<Self, CliError> {
        let path = config.database_path();
        // `Files::new` would create the directory.
        if path.parent().is_some_and(|directory| !directory.exists()) {
            return Err(CliError::Rejected(format!(
                "nothing to export: {} does not exist; set DATA_PATH as for the server",
                path.display()
            )));
        }
        let location = path.display().to_string();
        let disk = Files::new(path).map_err(rejected)?;
        let replica = if with_log {
            StoppedReplica::open(&disk)
        } else {
            StoppedReplica::open_without_log(&disk)
        };
        let replica = replica.map_err(not_stopped)?;
        let (part, lost) = if with_log {
            ("log", "")
        } else {
            ("state", "; after a crash, later writes are missing")
        };
        let others = match replica.others() {
            [] => String::new(),
            others => format!(
                "; if the log of {} ends later, use that replica instead",
                others.join(" or ")
            ),
        };
        output.note(&format!(
            "the {part} of {} ends at term {}, index {}{lost}{others}",
            replica.name(),
            replica.term(),
            replica.index()
        ));
        Ok(Self {
            location,
            rows: Rows::Replica(Box::new(replica)),
        })
    }

    /// Applied index of the data.
    pub(crate) fn index(&self) -> AppliedIndex {
        match &self.rows {
            Rows::Database(export) => export.index(),
            Rows::Replica(replica) => replica.index(),
        }
    }

    /// Row of the cluster, once a leader has supervised it.
    pub(crate) fn cluster(&self) -> Option<&ClusterRow> {
        match &self.rows {
            Rows::Database(export) => export.cluster(),
            Rows::Replica(replica) => replica.cluster(),
        }
    }

    /// Approximate totals of the data.
    pub(super) fn totals(&self) -> &Totals {
        match &self.rows {
            Rows::Database(export) => export.totals(),
            Rows::Replica(replica) => replica.totals(),
        }
    }

    /// Passes every row to `take` until it returns false.
    ///
    /// # Errors
    /// `Rejected` if the data cannot be read.
    pub(crate) async fn dump(self, take: &mut (dyn FnMut(Row) -> bool + Send)) -> Result<(), CliError> {
        match self.rows {
            Rows::Database(export) => export.dump(take).await.map_err(rejected_at(&self.location)),
            Rows::Replica(replica) => replica.dump(take).map_err(rejected),
        }
    }
}

fn not_stopped(error: StoreError) -> CliError {
    if matches!(error, StoreError::Locked { .. }) {
        return rejected(format_args!(
            "{error}; wait if an import is running, or write a backup of a running coordinator with `coordinator backup create`"
        ));
    }
    rejected(error)
}
