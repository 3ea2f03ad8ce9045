//! Opens a file as a public one, if the caller has no other right to it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::http::request::Parts;

use super::{CallerFiles, Object, Revision};
use crate::failure::{Code, Result};

/// A file, and the rights with which it can be read.
type Opened = (CallerFiles, Arc<Object>);

impl CallerFiles {
    /// Returns `None` if the file is not public.
    async fn open_public(&self, id: &str, request: &Parts) -> Result<Option<Opened>> {
        let files = self.gateway.public_files(request)?;
        match files.open(id, Revision::Current).await {
            Err(failure) if matches!(failure.code, Code::AccessDenied | Code::Unauthenticated) => Ok(None),
            opened => opened.map(|object| Some((files, object))),
        }
    }

    /// Opens the current file. A caller with credentials for other folders may read as much as a stranger.
    pub(crate) async fn open_own_or_public(&self, id: &str, request: &Parts) -> Result<Opened> {
        match self.open(id, Revision::Current).await {
            Err(refusal) if refusal.code == Code::AccessDenied && !self.is_public() => {
                match self.open_public(id, request).await {
                    Ok(Some(opened)) => Ok(opened),
                    // The caller's own refusal says more than a failure of this second attempt.
                    Ok(None) | Err(_) => Err(refusal),
                }
            }
            opened => Ok((self.clone(), opened?)),
        }
    }

    /// Opens the current file as a public one, unless the network needs no credentials. The way that has applied last comes first,
    /// because coordinators log each refusal.
    pub(crate) async fn open_without_credentials(self, id: &str, request: &Parts) -> Result<Opened> {
        let needs_credentials = &self.gateway.needs_credentials;
        let starts_with_public = needs_credentials.load(Ordering::Relaxed);
        if starts_with_public && let Some(opened) = self.open_public(id, request).await? {
            return Ok(opened);
        }
        let opened = self.open(id, Revision::Current).await;
        let is_refused = opened
            .as_ref()
            .is_err_and(|failure| failure.code == Code::Unauthenticated);
        needs_credentials.store(is_refused, Ordering::Relaxed);
        if is_refused
            && !starts_with_public
            && let Some(opened) = self.open_public(id, request).await?
        {
            return Ok(opened);
        }
        Ok((self, opened?))
    }
}
