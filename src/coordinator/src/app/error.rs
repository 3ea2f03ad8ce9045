//! Errors that prevent the start of the server or stop it.

use std::io;
use std::path::PathBuf;

use zephyrfs_api::grpc::ServeError;
use zephyrfs_api::metrics::MetricsError;
use zephyrfs_api::rest::RestError;
use zephyrfs_raft::{StartError, StoreError};

use crate::config::{Config, PasswordFileError};
use crate::tools::restore_advice;

/// Error that prevents the start of the server or stops it. Its message is the last line of the log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AppError {
    /// The async runtime or its signal handlers cannot be started.
    #[error("cannot start the async runtime: {0}")]
    Runtime(io::Error),
    /// Another program uses the port.
    #[error(
        "{key} {port} is already in use by another program; stop that program, or change {key} (environment variable {variable})"
    )]
    PortTaken {
        key: &'static str,
        port: u16,
        /// Environment variable that sets the port.
        variable: &'static str,
    },
    /// The server cannot listen on the port.
    #[error("cannot listen on {key} {port}: {source}")]
    Listen {
        key: &'static str,
        port: u16,
        source: io::Error,
    },
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] zephyrfs_tls::TlsError),
    /// The public certificate of a hub cannot be used.
    #[error(transparent)]
    PublicCertificate(#[from] zephyrfs_hub::CertificateError),
    /// The gateway of a hub cannot start.
    #[error(transparent)]
    Gateway(#[from] zephyrfs_gateway::embedded::EmbeddedError),
    /// A new hub cannot record that it has data.
    #[error("cannot delete {}: {source}", path.display())]
    Marker { path: PathBuf, source: io::Error },
    /// The settings for backups are invalid.
    #[error(transparent)]
    Backup(#[from] zephyrfs_service::backups::BackupError),
    /// The key for backups on nodes cannot be read.
    #[error("backup.recovery_key_file: {0}")]
    RecoveryKey(zephyrfs_client::ClientError),
    /// The provider of tokens cannot be used.
    #[error(transparent)]
    Provider(#[from] zephyrfs_api::auth::ProviderError),
    /// `database.password_file` cannot be read.
    #[error(transparent)]
    PasswordFile(#[from] PasswordFileError),
    /// The PostgreSQL engine cannot start.
    #[error(transparent)]
    Postgres(#[from] zephyrfs_postgres::StartError),
    /// The embedded engine cannot start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The data is damaged in a way that caused a panic when it was opened. The previous log line contains the panic.
    #[error(
        "failed to open database: {} or the Raft log next to it is damaged; restore both from a backup, or move both \
        away to start empty",
        path.display()
    )]
    Damaged {
        /// Path of the database. The Raft log is in the same directory.
        path: PathBuf,
    },
    /// A part of the data is lost.
    #[error(
        "{cause}. Copying the files of a running replica, as Velero and restic do, can cause this. {advice}"
    )]
    Lost { cause: Box<Self>, advice: String },
    /// The server would start empty although the previous one has data.
    #[error(
        "{0} is a database of the previous server, and this one would start without its files; run `coordinator import \
         --previous-server {0}` (see docs/operations/install.md#replace-the-previous-server), or move it away to start empty"
    )]
    NotImported(String),
    /// The server would run without the data that its cluster had.
    #[error(
        "this cluster has no data here, but {proof}, so it does not start empty. If a disk or DATABASE_URL is missing, provide it. \
         If the data is lost, move any new data away, and bring it back with `coordinator backup recover`, or `coordinator hub --recover` \
         for a hub. To start empty all the same, {remedy}"
    )]
    StartsEmpty { proof: String, remedy: &'static str },
    /// A recovery has put another cluster in the place of this one.
    #[error(
        "this server was replaced: its storage nodes have served a newer one, which was recovered from their backups. \
         So its data is outdated, and it does not serve. Use the newer server; if that is lost too, move the data here away, and recover again"
    )]
    Replaced,
    /// The metrics cannot be created, which is a bug.
    #[error(transparent)]
    Metrics(#[from] MetricsError),
    /// The gRPC server failed.
    #[error(transparent)]
    Grpc(#[from] ServeError),
    /// The REST server failed.
    #[error(transparent)]
    Rest(#[from] RestError),
    /// A server stopped without a request to do so.
    #[error("the {0} server stopped unexpectedly")]
    ServerEnded(&'static str),
    /// The engine failed permanently.
    #[error("the engine failed: {0}; this replica stops so that it can be restarted")]
    EngineFailed(String),
    /// The state could not be written during shutdown. The Raft log still contains it.
    #[error("cannot write the state during shutdown; the next start will restore it from the Raft log: {0}")]
    Close(#[from] StoreError),
}

impl AppError {
    /// Adds the backup to restore if data is lost.
    pub(super) async fn with_advice(self, config: &Config) -> Self {
        let is_loss = match &self {
            Self::Start(StartError::Store(error)) => error.is_loss(),
            other => matches!(other, Self::Damaged { .. }),
        };
        if !is_loss {
            return self;
        }
        Self::Lost {
            cause: Box::new(self),
            advice: restore_advice(config).await,
        }
    }
}
