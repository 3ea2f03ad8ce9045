//! The gateway's own credential. It gets the keys of public files, and is used for nothing else.

use std::path::{Path, PathBuf};

use zephyrfs_client::proxy::Proxy;
use zephyrfs_client::{ClientFiles, Credentials, TlsError, Token};

use crate::args::Args;
use crate::server::StartError;

/// `coordinator cluster init` writes this file beside each `ca.crt` that a gateway may use.
const DEFAULT_NAME: &str = "gateway-credential.crt";

/// Gives the proxy the credential that the options name, or else the default one if that exists.
pub(crate) fn add_to(proxy: &mut Proxy, args: &Args) -> Result<(), StartError> {
    let mut add = |path: &Path| -> Result<(), StartError> { Ok(proxy.set_credentials(read(path)?)?) };
    if let Some(path) = &args.credential {
        return add(path);
    }
    // The file may be meant for the gateway of another user. Only public folders need it.
    if let Some(path) = default_path(args)
        && let Err(error) = add(&path)
    {
        tracing::warn!(%error, "The gateway's credential cannot be used; public files cannot be decrypted");
    }
    Ok(())
}

fn default_path(args: &Args) -> Option<PathBuf> {
    let path = args.common.ca_file.as_ref()?.with_file_name(DEFAULT_NAME);
    path.exists().then_some(path)
}

fn read(path: &Path) -> Result<Credentials, TlsError> {
    let mut credentials = Credentials::default();
    if path.extension().is_some_and(|extension| extension == "crt") {
        credentials.files = ClientFiles {
            ca: None,
            identity: Some((path.to_owned(), path.with_extension("key"))),
        };
    } else {
        credentials.token = Some(Token::in_file(path)?);
    }
    Ok(credentials)
}
