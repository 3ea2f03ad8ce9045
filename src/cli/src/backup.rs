//! `coordinator backup create` and `confirm`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use zephyrfs_client::EncryptionKey;
use zephyrfs_proto::rest::{BackupResponse, ConfirmKitRequest, Success};

use crate::arguments::ClientArgs;
use crate::cluster::{InvalidKit, Kit};
use crate::display;
use crate::exit::CliError;
use crate::question::read_secret;
use crate::session::Session;
use crate::table;

/// Time for a backup, unless the user sets another one.
const TIMEOUT: Duration = Duration::from_hours(1);

/// Makes a coordinator write a backup.
///
/// # Errors
/// Any [`CliError`] of a write.
pub async fn create(session: &mut Session<'_>) -> Result<(), CliError> {
    session.set_default_timeout(TIMEOUT);
    let render = |created: BackupResponse| {
        table::fields([
            ("Result", display::text(&created.message)),
            ("Backup", display::text(&created.path)),
            ("On replica", display::text(&created.replica)),
            (
                "Size",
                display::size(created.size_bytes.try_into().unwrap_or(i64::MAX)),
            ),
            ("Rows", created.rows.to_string()),
            ("Digest", display::text(&created.digest)),
        ])
    };
    session.show(session.api().create_backup(), render).await
}

/// Check your own copy of a hub's recovery kit, or of a cluster's recovery key. `status` warns until you have
///
/// Only the ids of the keys are sent.
#[derive(Args)]
pub struct ConfirmCommand {
    /// File with your copy [default: ask for it]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The cluster to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}

impl ConfirmCommand {
    /// Sends the ids of the keys in the copy.
    ///
    /// # Errors
    /// `Local` if it has neither a kit nor a key; `Rejected` if it does not fit the cluster.
    pub async fn run(&self, session: &mut Session<'_>) -> Result<(), CliError> {
        let path = self.file.as_deref().unwrap_or(Path::new("-"));
        check_file(path)?;
        let (origin, content) = read_secret(path, "Recovery kit or key, from your own copy:");
        let unusable =
            |error: &dyn std::fmt::Display| CliError::Local(format!("cannot use {origin}: {error}"));
        let content = content.map_err(|error| unusable(&error))?;
        let ids = match content.parse::<Kit>() {
            Ok(kit) => ConfirmKitRequest {
                recovery_key_id: kit.recovery_key().id().to_owned(),
                ca_id: Some(kit.ca_id()?),
            },
            Err(InvalidKit::Missing) => {
                let key = content.parse::<EncryptionKey>().map_err(|_| {
                    unusable(&"it is neither a recovery kit (zephyrfs-kit-...) nor a complete recovery key (zfk1_...)")
                })?;
                ConfirmKitRequest {
                    recovery_key_id: key.id().to_owned(),
                    ca_id: None,
                }
            }
            Err(error) => return Err(unusable(&error)),
        };
        let render = |confirmed: Success| display::text(&confirmed.message) + "\n";
        session.show(session.api().confirm_kit(&ids), render).await
    }
}

fn check_file(path: &Path) -> Result<(), CliError> {
    let name = path.to_string_lossy().to_lowercase();
    if !path.exists() && (name.contains("zephyrfs-kit-") || name.contains("zfk1_")) {
        return Err(CliError::Local(
            "other users can see arguments, so give a file, or no argument to type the secret".to_owned(),
        ));
    }
    // The folder of a replica, and `ca` of a hub.
    if path.is_file()
        && ["config.yaml", "../hub.json"]
            .iter()
            .any(|beside| path.with_file_name(beside).exists())
        && path.with_file_name("node-ca.key").exists()
    {
        return Err(CliError::Rejected(format!(
            "{} is the server's own file, and would be lost with it; use the copy that you keep elsewhere",
            path.display()
        )));
    }
    Ok(())
}
