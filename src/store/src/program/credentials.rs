//! The identity of the node, and the callers that it admits.

use axum::http::uri::{Scheme, Uri};
use zephyrfs_api_client::NodeClient;
use zephyrfs_runtime::panics::blocking;
use zephyrfs_tls::{Certificates, Credentials, Role, Subject, TlsFiles, Usage};

use crate::args::{Access, Args};
use crate::error::StartError;
use crate::join::{JoinError, Joined};
use crate::setup::SetupError;
use crate::{disk, follow};

/// Reads the credentials or joins, and completes the id.
pub(super) async fn identify(args: &mut Args) -> Result<(Credentials, Option<Joined>), StartError> {
    // An empty variable means no id.
    args.id.take_if(|id| id.is_empty());
    if args.join.is_some() {
        let joined = join(args).await?;
        args.id = Some(joined.id().to_owned());
        return Ok((joined.credentials(), Some(joined)));
    }
    let credentials = args.credentials.read()?;
    if args.id.is_none()
        && credentials.token.is_none()
        && let Some((certificate, _)) = &credentials.files.identity
        && let Ok(subject) = Subject::in_file(certificate)
        && subject.has_role(Role::Node.as_str())
    {
        args.id = Some(id_on_disks(args).await.unwrap_or(subject.name));
    }
    Ok((credentials, None))
}

async fn join(args: &mut Args) -> Result<Joined, JoinError> {
    // A missing scheme must not send the token without encryption.
    args.coordinator = args.coordinator.iter().map(with_tls).collect();
    let invitation = args.join.as_deref().unwrap_or_default();
    Joined::start(invitation, args, id_on_disks(args).await).await
}

/// Joins, and proves that a coordinator accepts the credentials, which may be old ones.
pub(super) async fn join_only(mut args: Args) -> Result<(), SetupError> {
    let mut joined = Box::pin(join(&mut args)).await?;
    let book = follow::address_book(&args, Some(&joined)).await;
    let links = follow::connect(book.in_use(), &joined.credentials()).map_err(JoinError::Links)?;
    match joined.renew(&links.coordinators.uris()).await {
        Ok(_) => Ok(()),
        Err(error) if error.is_refusal() => Err(JoinError::Revoked(joined.id().to_owned()).into()),
        Err(error) => Err(error.into()),
    }
}

fn with_tls(uri: &Uri) -> Uri {
    let mut parts = uri.clone().into_parts();
    parts.scheme = Some(Scheme::HTTPS);
    Uri::from_parts(parts).unwrap_or_else(|_| uri.clone())
}

async fn id_on_disks(args: &Args) -> Option<String> {
    for root in args.data.clone() {
        if let Ok(Ok(Some(id))) =
            tokio::time::timeout(args.disk_timeout, blocking(move || disk::node_id_on(&root))).await
        {
            return Some(id);
        }
    }
    None
}

/// Returns who may use the chunks. A node with credentials belongs to a secure cluster, so it must not be open by default.
pub(super) fn access(args: &Args, credentials: &Credentials) -> Result<Access, StartError> {
    let subject = credentials
        .files
        .identity
        .as_ref()
        .map(|(certificate, _)| Subject::in_file(certificate));
    let has_certificate = subject.is_some();
    let has_role = subject.is_some_and(|subject| {
        credentials.files.ca.is_some() || subject.is_ok_and(|subject| !subject.roles.is_empty())
    });
    let usual = if has_role || credentials.token.is_some() {
        Access::Clients
    } else {
        Access::Everybody
    };
    let access = args.access.unwrap_or(usual);
    // Clients send tickets only over HTTPS, which a proxy may provide.
    let is_encrypted = args
        .advertise
        .as_deref()
        .filter(|address| address.contains("://"))
        .map_or(has_certificate, NodeClient::is_encrypted);
    if access == Access::Clients && !is_encrypted {
        return Err(StartError::NoCertificate);
    }
    Ok(access)
}

pub(super) fn certificates(credentials: &Credentials) -> Result<Option<Certificates>, StartError> {
    let Some((certificate, key)) = credentials.files.identity.clone() else {
        return Ok(None);
    };
    let ca = credentials.files.ca.clone();
    let usage = if credentials.token.is_none() && ca.is_some() {
        Usage::Node
    } else {
        Usage::Server
    };
    Ok(Some(Certificates::load(TlsFiles {
        certificate,
        key,
        ca,
        peer: None,
        usage,
    })?))
}
