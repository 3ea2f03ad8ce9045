//! Tells the cluster about a mirror, so that the operator learns when it stops. A failure here does not fail the mirror.

use zephyrfs_client::{Api, ClientError};
use zephyrfs_proto::rest::AnnounceMirrorRequest;

use super::Settings;
use crate::display::escaped;
use crate::exit::CliError;
use crate::output::Output;
use crate::session::Session;

/// Announces the period of a mirror, and perhaps that it has just succeeded.
pub(super) async fn announce(settings: &Settings, has_succeeded: bool, session: &mut Session<'_>) {
    let request = AnnounceMirrorRequest {
        folder: settings.folder.clone(),
        period: settings.every.length().to_owned(),
        has_succeeded,
    };
    match session.api().announce_mirror(&request).await {
        Ok(_) => {}
        // The run that follows reports an outage itself.
        Err(ClientError::Unavailable { .. }) if !has_succeeded => {}
        Err(error) => {
            let note = format!("cannot tell the cluster about this mirror: {error}");
            session.output.note(&escaped(&note));
        }
    }
}

/// Ends the cluster's watch over a mirror.
pub(super) async fn end(folder: &str, api: &Api, output: &mut Output<'_>) {
    match api.forget_mirror(folder).await.map_err(CliError::from) {
        Ok(_) | Err(CliError::NotFound(_)) => {}
        Err(error) => output.note(&format!(
            "the cluster may report this mirror as missed, until `coordinator notify forget {}` ends that: {error}",
            escaped(folder)
        )),
    }
}
