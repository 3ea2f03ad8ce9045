//! `coordinator key begin`, `key replace` and `key export`: the commands for the keys that the cluster keeps.

use clap::Args;
use serde::Serialize;
use zephyrfs_cipher::{SEAL_PREFIX, key_folder_of};
use zephyrfs_proto::rest::{ReplaceKeyRequest, Success};

use crate::arguments::{ClientArgs, WriteArgs};
use crate::exit::CliError;
use crate::session::Session;
use crate::{display, values};

#[derive(Debug, Args)]
pub(super) struct ReplaceArgs {
    /// A top-level folder, or a file that is in no folder
    #[arg(value_parser = values::id)]
    folder: String,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    /// Id of a file
    #[arg(value_parser = values::id)]
    file_id: String,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

pub(super) async fn begin(session: &mut Session<'_>) -> Result<(), CliError> {
    let render = |done: Success| display::outcome(done.message, || "new content is encrypted".to_owned());
    session.show(session.api().begin_encryption(), render).await
}

pub(super) async fn replace(args: ReplaceArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let mut path = args.folder;
    session.resolve(&mut path).await?;
    let folder = key_folder_of(&path);
    if !matches!(path.strip_prefix(folder), Some("" | "/")) {
        let folder = display::escaped(folder);
        return Err(CliError::Local(format!(
            "{} shares its key with all of {folder}; to replace that key, run `coordinator key replace {folder}`",
            display::escaped(&path)
        )));
    }
    // Otherwise a mistyped name would get the new key. Files without a name share one that is no id.
    if folder != SEAL_PREFIX && !session.catalogue()?.exists(folder).await? {
        return Err(CliError::NotFound(format!(
            "there is no file or folder {}",
            display::escaped(folder)
        )));
    }
    let request = ReplaceKeyRequest {
        folder: folder.to_owned(),
    };
    let render = |done: Success| display::outcome(done.message, || "the key was replaced".to_owned());
    let replacement = session.api().replace_key(&request).with_key(args.write.key());
    session.show(replacement, render).await
}

/// The result of `key export` as JSON.
#[derive(Serialize)]
struct Exported<'e> {
    key_id: &'e str,
    key: String,
}

pub(super) async fn export(args: ExportArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let mut id = args.file_id;
    session.resolve(&mut id).await?;
    let key = session.catalogue()?.key_of(&id).await?;
    let exported = Exported {
        key_id: key.id(),
        key: key.expose_text(),
    };
    // Output to a file is JSON by default, but that file is meant to be a key file.
    if args.client.output.is_some() {
        session
            .output
            .result(&exported, |exported| format!("{}\n", exported.key))?;
    } else {
        session.output.text(&format!("{}\n", exported.key))?;
    }
    session.output.note(&format!(
        "keep this key secret: it also decrypts the other files in {}",
        display::escaped(key_folder_of(&id))
    ));
    Ok(())
}
