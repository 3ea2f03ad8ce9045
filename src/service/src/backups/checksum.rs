//! The header `Content-MD5`. Buckets with object lock require a checksum, and all servers accept this one.
//!
//! The S3 library cannot send it, and Amazon S3 refuses it outside the signature. So the request is signed again.

use std::error::Error;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::request::Parts;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{HttpRequest, HttpRequestBody};

/// Adds the MD5 digest of its body to a signed request.
pub(super) async fn with_checksum(
    mut head: Parts,
    md5: &[u8],
    credentials: &AwsCredentialProvider,
) -> Result<Parts, Box<dyn Error + Send + Sync>> {
    let header = |name: &str| head.headers.get(name)?.to_str().ok();
    // Directory buckets have sessions with their own keys, and no object lock.
    if header("x-amz-s3session-token").is_some() {
        return Ok(head);
    }
    let scope = header("authorization").and_then(|text| text.split_once("/s3/aws4_request"));
    let region = scope
        .and_then(|(scope, _)| scope.rsplit('/').next())
        .map(str::to_owned);
    // Any 32 bytes in hex; otherwise the body is unsigned.
    let sha256 = header("x-amz-content-sha256").and_then(|hex| blake3::Hash::from_hex(hex).ok());
    head.headers
        .insert("content-md5", BASE64_STANDARD.encode(md5).try_into()?);
    let mut request = HttpRequest::from_parts(head, HttpRequestBody::empty());
    if let Some(region) = region {
        let credential = credentials.get_credential().await?;
        AwsAuthorizer::new(&credential, "s3", &region)
            .with_sign_payload(sha256.is_some())
            .try_authorize(&mut request, sha256.as_ref().map(blake3::Hash::as_slice))?;
    }
    Ok(request.into_parts().0)
}
