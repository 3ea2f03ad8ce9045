//! Access control lists. None is stored: they show what the policy of a folder says, and only an equal one can be written.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use serde_json::json;

use super::call::Call;
use super::xml::{OWNER, Xml};
use crate::failure::{Code, Failure, Result};
use crate::files::Object;

const EVERYBODY: &str = "http://acs.amazonaws.com/groups/global/AllUsers";

/// The values of `x-amz-acl` in S3, whether or not the gateway supports them.
const CANNED_ACLS: [&str; 8] = [
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-full-control",
    "bucket-owner-read",
    "log-delivery-write",
    "private",
    "public-read",
    "public-read-write",
];

#[derive(Deserialize)]
struct AccessControlPolicy {
    #[serde(rename = "AccessControlList")]
    list: AccessControlList,
}

#[derive(Deserialize)]
struct AccessControlList {
    #[serde(rename = "Grant", default)]
    grants: Vec<Grant>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Grant {
    grantee: Grantee,
    permission: String,
}

#[derive(Deserialize)]
struct Grantee {
    #[serde(rename = "ID")]
    id: Option<String>,
    #[serde(rename = "URI")]
    group: Option<String>,
}

impl Grant {
    fn is_for_owner(&self) -> bool {
        self.grantee.id.as_deref() == Some(OWNER) && self.permission == "FULL_CONTROL"
    }

    fn is_public_read(&self) -> bool {
        self.grantee.group.as_deref() == Some(EVERYBODY) && self.permission == "READ"
    }
}

fn stays_public() -> Failure {
    Code::AccessDenied.with(
        "the policy of a folder makes objects here public, and those that are stored stay public; move them to another folder, \
         or have an operator run `coordinator policy set FOLDER/ --public off`",
    )
}

impl Call {
    /// Returns true if everybody could read a file under the id of this request.
    async fn is_public(&self, has_own_key: bool) -> Result<bool> {
        self.is_public_as(&self.id(), has_own_key).await
    }

    async fn is_public_as(&self, id: &str, has_own_key: bool) -> Result<bool> {
        let limits = self
            .files
            .look_up(self.files.api().upload_limits(Some(id)))
            .await?;
        Ok(if has_own_key {
            limits.is_public_if_encrypted
        } else {
            limits.is_public
        })
    }

    /// Returns true if the request says that its object is meant to be public.
    pub(super) fn wants_public(&self) -> Result<bool> {
        Ok(self.canned_acl()? == Some(true))
    }

    /// Refuses a copy that would make a private object public. The coordinator does so too, but does not see the copies whose
    /// content passes through the gateway.
    pub(super) async fn check_exposure(&self, source: &Object, copy_has_own_key: bool) -> Result<()> {
        let id = &source.record.file_id;
        if self.is_public(copy_has_own_key).await? && !self.is_public_as(id, source.has_own_key()).await? {
            return Code::AccessDenied.fail(format!(
                "{id} is private, but its copy would be public; if that is intended, send `x-amz-acl: public-read`, \
                 as `aws s3 cp --acl public-read` does"
            ));
        }
        Ok(())
    }

    /// Returns the public folders in the bucket.
    pub(super) async fn public_folders(&self) -> Result<Vec<String>> {
        self.require_whole_bucket().await?;
        let bucket = self.id();
        let policies = self.files.look_up(self.files.api().policies()).await?.items;
        let public = policies
            .iter()
            .filter(|policy| !matches!(policy.public.as_str(), "" | "off"));
        let folders = public.map(|policy| policy.prefix.strip_prefix('/').unwrap_or(&policy.prefix));
        Ok(folders
            .filter(|folder| folder.starts_with(&bucket))
            .map(str::to_owned)
            .collect())
    }

    /// Refuses a request whose sender would believe that nothing in the bucket is public from now on.
    pub(super) async fn require_private_bucket(&self) -> Result<()> {
        if self.public_folders().await?.is_empty() {
            Ok(())
        } else {
            Err(stays_public())
        }
    }

    /// Shows the public folders as a bucket policy, because that is where clients look for them.
    pub(super) async fn get_policy(&self) -> Result<Response> {
        self.require_bucket(&self.bucket).await?;
        let folders = self.public_folders().await?;
        if folders.is_empty() {
            return Code::NoSuchBucketPolicy.fail("the bucket has no policy, and no public folder");
        }
        let resources: Vec<_> = folders
            .iter()
            .map(|folder| format!("arn:aws:s3:::{folder}*"))
            .collect();
        let statement = json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:GetObject"], "Resource": resources});
        let policy = json!({"Version": "2012-10-17", "Statement": [statement]});
        self.files.document("application/json", policy.to_string()).await
    }

    /// Checks that the policy gives what an ACL asks for.
    async fn check_publicity(&self, wants_public: bool, has_own_key: bool) -> Result<()> {
        if self.key.is_empty() && !wants_public {
            return self.require_private_bucket().await;
        }
        match (wants_public, self.is_public(has_own_key).await?) {
            (true, false) => {
                let value = if has_own_key { "including-encrypted" } else { "on" };
                Code::AccessDenied.fail(format!(
                    "public-read needs a public folder; an operator makes one with \
                     `coordinator policy set FOLDER/ --public {value}`"
                ))
            }
            (false, true) => Err(stays_public()),
            _ => Ok(()),
        }
    }

    /// Reports a misspelled ACL as such, and not as a missing feature.
    pub(super) fn check_acl_name(&self) -> Result<()> {
        let name = self.header("x-amz-acl").unwrap_or_default();
        if name.is_empty() || CANNED_ACLS.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        Code::InvalidArgument.fail(format!(
            "the ACL {name:.30} is unknown; use private or public-read"
        ))
    }

    /// Returns whether the header `x-amz-acl` asks for a public object; `None` if it asks for nothing.
    fn canned_acl(&self) -> Result<Option<bool>> {
        let mut values = self.request.headers.get_all("x-amz-acl").iter();
        let value = values.next().map(|value| value.as_bytes().to_ascii_lowercase());
        if values.next().is_some() {
            return Code::InvalidArgument.fail("send x-amz-acl only once");
        }
        Ok(match value.as_deref() {
            Some(b"public-read") => Some(true),
            Some(b"private") => Some(false),
            _ => None,
        })
    }

    /// Checks the header `x-amz-acl` of a request that creates an object or a bucket.
    pub(super) async fn check_canned_acl(&self, has_own_key: bool) -> Result<()> {
        match self.canned_acl()? {
            Some(wants_public) => self.check_publicity(wants_public, has_own_key).await,
            None => Ok(()),
        }
    }

    /// Like [`Self::check_canned_acl`], for a bucket that exists already. Some clients create theirs before each upload, and say
    /// `private` by default.
    pub(super) async fn check_repeated_acl(&self) -> Result<()> {
        if self.wants_public()? {
            self.check_publicity(true, self.files.gateway.has_own_key())
                .await?;
        }
        Ok(())
    }

    /// Checks that the bucket or the object exists. Returns true if the object, or a new one in the bucket, has the gateway's own key.
    async fn target_has_own_key(&self) -> Result<bool> {
        if self.key.is_empty() {
            self.require_bucket(&self.bucket).await?;
            return Ok(self.files.gateway.has_own_key());
        }
        Ok(self.open(&self.bucket, &self.key).await?.has_own_key())
    }

    pub(super) async fn get_acl(&self) -> Result<Response> {
        let has_own_key = self.target_has_own_key().await?;
        let mut grants = Xml::default().grant("CanonicalUser", Xml::user(), "FULL_CONTROL");
        if !self.key.is_empty() && self.is_public(has_own_key).await? {
            grants = grants.grant("Group", Xml::default().text("URI", EVERYBODY), "READ");
        }
        let policy = Xml::default().owner("Owner").group("AccessControlList", grants);
        self.answer("AccessControlPolicy", policy).await
    }

    pub(super) async fn put_acl(&self, body: Body) -> Result<Response> {
        let has_own_key = self.target_has_own_key().await?;
        let document: Option<AccessControlPolicy> = self.document(body, self.checksum()?).await?;
        let wants_public = match (document, self.header("x-amz-acl")) {
            (None, Some(_)) => self.wants_public()?,
            (Some(AccessControlPolicy { list }), None) => {
                let is_known = |grant: &Grant| grant.is_for_owner() || grant.is_public_read();
                if !list.grants.iter().all(is_known) || !list.grants.iter().any(Grant::is_for_owner) {
                    return Code::NotImplemented
                        .fail("grants are not supported; tokens and policies decide about access");
                }
                list.grants.iter().any(Grant::is_public_read)
            }
            _ => return Code::InvalidRequest.fail("send an ACL either in x-amz-acl or in the body"),
        };
        self.check_publicity(wants_public, has_own_key).await?;
        Ok(().into_response())
    }
}
