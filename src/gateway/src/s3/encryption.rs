//! Server-side encryption. `AES256` stands for both the gateway's own key and the keys of the cluster.

use axum::http::HeaderValue;
use axum::response::Response;

use super::call::Call;
use crate::failure::{Code, Result};
use crate::files::Object;

pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";
pub(super) const AES256: &str = "AES256";

/// Says in a response that its object is stored encrypted, if it is.
pub(super) fn with_encryption(mut response: Response, is_encrypted: bool) -> Response {
    if is_encrypted {
        response
            .headers_mut()
            .insert(ENCRYPTION, HeaderValue::from_static(AES256));
    }
    response
}

impl Call {
    /// Refuses a request that asks for encryption if its content would be stored plain.
    pub(super) async fn check_encryption(&self) -> Result<()> {
        if self.header(ENCRYPTION).is_none() || self.files.encrypts(&self.id()).await? {
            return Ok(());
        }
        // A caller who may not write gets no key either.
        self.files.check_target(&self.id(), self.files.rules("")).await?;
        Code::NotImplemented.fail(
            "neither this cluster nor this gateway encrypts; see `coordinator status`, or start the gateway with --encryption-key",
        )
    }

    /// Like [`Self::check_encryption`], for a request that continues a multipart upload.
    pub(super) fn check_session_encryption(&self, session: &Object) -> Result<()> {
        if self.header(ENCRYPTION).is_some() && !session.is_encrypted() {
            return Code::NotImplemented
                .fail("this upload began without encryption, so its parts stay plain");
        }
        Ok(())
    }
}
