//! Export and import of all rows, to move them to another engine.

mod batch;
mod export;
mod import;
mod previous;

use std::fmt;
use std::time::Duration;

pub use export::Export;
pub use import::Import;
pub use previous::PreviousValue;

use crate::connect::Connector;
use crate::error::StoreError;
use crate::schema::SchemaError;
use crate::session::Session;
use crate::url::{self, UrlError};

/// Access to a database.
#[derive(Clone)]
pub struct Access {
    /// URL of the database. Secret; never logged.
    pub url: String,
    /// Takes precedence over the password in the URL.
    pub password: Option<String>,
    /// Part of the application name that the server shows.
    pub name: String,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Reason for a failed export or import.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// Invalid URL.
    #[error(transparent)]
    Url(#[from] UrlError),
    /// Error of the database, or unusable tables or rows.
    #[error("{0}")]
    Database(String),
    /// The database has no tables.
    #[error(
        "the database has no tables of the coordinator, so there is nothing to export; check database.url"
    )]
    NothingToExport,
    /// The target has rows.
    #[error(
        "the database already has {0}: an import needs a database without rows; create a new one, or point \
         database.url to another"
    )]
    NotEmpty(&'static str),
    /// An instance is running on the database.
    #[error(
        "the instance {0} is running on this database: stop every instance, and import again; a killed instance \
         counts as running until its lease (database.lease) expires, and for at least five seconds"
    )]
    InUse(String),
    /// An instance wrote to the database while an import was running or after it was interrupted.
    #[error(
        "an instance wrote to this database during an import: its acknowledged writes are mixed with a part of the \
         imported rows, and nothing was deleted; stop every instance, and import into a new database"
    )]
    ModifiedDuringImport,
    /// The database has no table of the previous server.
    #[error("the database has no data of the previous server: the table coordinator_data does not exist")]
    NoPreviousData,
    /// Another import is running.
    #[error(
        "another import into this database is running, or its tables are being created; wait until it finishes"
    )]
    Locked,
    /// The response to the final commit was lost.
    #[error(
        "it is unknown whether the import was completed ({0}): start an instance; if it serves requests, the import \
         is complete; if it reports an interrupted import, import again"
    )]
    OutcomeUnknown(String),
    /// The rows are not a complete snapshot.
    #[error("the rows are not a consistent snapshot: {0}; import again from another dump")]
    Inconsistent(String),
}

impl From<StoreError> for ExchangeError {
    fn from(error: StoreError) -> Self {
        Self::Database(error.to_string())
    }
}

impl From<SchemaError> for ExchangeError {
    fn from(error: SchemaError) -> Self {
        Self::Database(error.to_string())
    }
}

impl From<sqlx::Error> for ExchangeError {
    fn from(error: sqlx::Error) -> Self {
        StoreError::from(error).into()
    }
}

impl Access {
    /// Server and database for messages, without secrets.
    pub fn place(&self) -> Result<String, UrlError> {
        url::place(&self.url)
    }

    /// Returns the names of the other databases on the same server.
    ///
    /// # Errors
    /// [`ExchangeError::Url`], [`ExchangeError::Database`].
    pub async fn other_databases(&self) -> Result<Vec<String>, ExchangeError> {
        let mut connection = self.connect().await?;
        let names =
            sqlx::query_scalar("SELECT datname::text FROM pg_database WHERE datname <> current_database()");
        Ok(names.fetch_all(&mut connection).await?)
    }

    /// Connects without a limit for the duration of statements and transactions.
    async fn connect(&self) -> Result<Session, ExchangeError> {
        let servers = url::from_url(&self.url, self.password.as_deref(), &self.name)?;
        // Zero means no timeout.
        let mut connection = Connector::new(servers).connect(Duration::ZERO).await?;
        // Autovacuum may hold a lock. The server cancels it well within this time.
        let settings = [
            ("idle_in_transaction_session_timeout", "0"),
            ("lock_timeout", "'60s'"),
        ];
        connection
            .set(&settings.map(|(name, value)| (name, value.to_owned())))
            .await?;
        Ok(connection)
    }
}
