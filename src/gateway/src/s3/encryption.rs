//! Server-side encryption. `AES256` stands for both the gateway's own key and the keys of the cluster.

use axum::body::Body;
use axum::http::{HeaderValue, Method};
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;

use super::call::Call;
use super::settings::done;
use super::xml::Xml;
use crate::failure::{Code, Result};
use crate::files::Object;

pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";
pub(super) const AES256: &str = "AES256";

/// The start of the algorithms that need Amazon's key service.
const KMS: &str = "aws:kms";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CUSTOMER_ALGORITHM: &str = "x-amz-server-side-encryption-customer-algorithm";

/// The default encryption of a bucket.
#[derive(Deserialize)]
pub(super) struct Configuration {
    #[serde(rename = "Rule")]
    rule: Rule,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rule {
    apply_server_side_encryption_by_default: Option<DefaultEncryption>,
    #[serde(default)]
    bucket_key_enabled: bool,
    blocked_encryption_types: Option<BlockedTypes>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DefaultEncryption {
    #[serde(rename = "SSEAlgorithm")]
    algorithm: String,
    #[serde(rename = "KMSMasterKeyID", default)]
    key_id: String,
}

#[derive(Deserialize)]
struct BlockedTypes {
    #[serde(rename = "EncryptionType", default)]
    types: Vec<String>,
}

/// Refuses what S3 would refuse too. Status 501 would suggest that only this gateway lacks something.
fn check_algorithm(algorithm: Option<&str>, has_kms_key: bool) -> Result<()> {
    match algorithm {
        Some(name) if name.starts_with(KMS) => Ok(()),
        _ if has_kms_key => {
            Code::InvalidArgument.fail(format!("the id of a KMS key needs the encryption {KMS}"))
        }
        None | Some(AES256) => Ok(()),
        Some(name) => {
            Code::InvalidArgument.fail(format!("the encryption {name:.30} is unknown; use {AES256}"))
        }
    }
}

impl Configuration {
    /// Accepts only what an encrypting gateway does anyway.
    pub(super) fn check(self) -> Result<()> {
        let rule = self.rule;
        if let Some(default) = rule.apply_server_side_encryption_by_default {
            check_algorithm(Some(&default.algorithm), !default.key_id.is_empty())?;
            if default.algorithm != AES256 {
                return Code::NotImplemented.fail(format!("KMS is not supported; use {AES256}"));
            }
        }
        if rule.bucket_key_enabled {
            return Code::NotImplemented
                .fail("bucket keys are a feature of KMS; set BucketKeyEnabled to false");
        }
        let mut blocked = rule
            .blocked_encryption_types
            .into_iter()
            .flat_map(|blocked| blocked.types);
        if blocked.any(|name| name != "SSE-C") {
            return Code::NotImplemented.fail("SSE-C is not supported, so it is always blocked");
        }
        Ok(())
    }
}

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
    /// Refuses headers about encryption that contradict each other or the method.
    pub(super) fn check_encryption_headers(&self) -> Result<()> {
        let algorithm = self.header(ENCRYPTION);
        if algorithm.is_some() && matches!(self.request.method, Method::GET | Method::HEAD) {
            return Code::InvalidArgument.fail(format!("only writes take the header {ENCRYPTION}"));
        }
        if algorithm.is_some() && self.header(CUSTOMER_ALGORITHM).is_some() {
            return Code::InvalidArgument.fail(format!("send either {ENCRYPTION} or {CUSTOMER_ALGORITHM}"));
        }
        check_algorithm(algorithm, self.header(KMS_KEY).is_some())
    }

    /// Refuses a request that asks for encryption if its content would be stored plain.
    pub(super) async fn check_encryption(&self) -> Result<()> {
        if self.header(ENCRYPTION).is_none() {
            return Ok(());
        }
        self.require_encryption().await
    }

    async fn require_encryption(&self) -> Result<()> {
        if self.files.encrypts(&self.id()).await? {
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

    pub(super) async fn get_bucket_encryption(&self) -> Result<Response> {
        self.require_bucket(&self.bucket).await?;
        if !self.files.encrypts(&self.id()).await? {
            return Code::ServerSideEncryptionConfigurationNotFoundError
                .fail("the bucket has no default encryption");
        }
        let algorithm = Xml::default().text("SSEAlgorithm", AES256);
        let rule = Xml::default()
            .group("ApplyServerSideEncryptionByDefault", algorithm)
            .text("BucketKeyEnabled", false);
        self.answer(
            "ServerSideEncryptionConfiguration",
            Xml::default().group("Rule", rule),
        )
        .await
    }

    /// Stores nothing: it succeeds only if new objects are encrypted anyway.
    pub(super) async fn put_bucket_encryption(&self, body: Body) -> Result<Response> {
        let configuration: Configuration = self.required_document(body).await?;
        self.require_whole_bucket().await?;
        self.require_bucket(&self.bucket).await?;
        configuration.check()?;
        self.require_encryption().await?;
        Ok(().into_response())
    }

    /// As in S3, the bucket returns to the default, and so new objects are still encrypted.
    pub(super) async fn delete_bucket_encryption(&self) -> Result<Response> {
        self.require_bucket(&self.bucket).await?;
        Ok(done())
    }
}
