//! The retention and the legal hold of a version.

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use zephyrfs_proto::coordinator::{NewVersion, ObjectVersion, RetentionLock};
use zephyrfs_proto::rest::ChangeLockRequest;
use zephyrfs_runtime::UtcTime;

use super::{Versioning, is_marker, no_version};
use crate::failure::{Code, Failure, Result};
use crate::files::{Object, set, text};
use crate::s3::call::Call;
use crate::s3::xml::{Xml, time_text};

const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const HOLD: &str = "x-amz-object-lock-legal-hold";
const BYPASS: &str = "x-amz-bypass-governance-retention";

/// The headers that lock a new object.
pub(in crate::s3) const LOCK_HEADERS: [&str; 3] = [MODE, UNTIL, HOLD];

/// Name in the metadata of a multipart upload's session. Its value is the lock for the file, in JSON.
pub(in crate::s3) const SESSION_LOCK: &str = "s3.lock";

/// Enough for a date with nanoseconds and an offset.
const MAX_DATE_BYTES: usize = 40;

/// Returns the coordinator's name for a mode.
fn mode_named(text: &str) -> Option<String> {
    matches!(text, "GOVERNANCE" | "COMPLIANCE").then(|| text.to_lowercase())
}

pub(super) fn mode_of_document(text: &str) -> Result<String> {
    mode_named(text).ok_or_else(|| Code::MalformedXML.with("Mode must be GOVERNANCE or COMPLIANCE"))
}

fn hold_named(text: &str) -> Option<bool> {
    match text {
        "ON" => Some(true),
        "OFF" => Some(false),
        _ => None,
    }
}

/// Returns the end of a retention, which must be after `now`. Both are in Unix milliseconds.
fn end_of_retention(text: &str, now: i64) -> Result<i64> {
    let date = (text.len() <= MAX_DATE_BYTES).then(|| UtcTime::parse_rfc3339(text));
    let Some(date) = date.flatten() else {
        return Code::InvalidArgument.fail("the date of a retention needs the form 2030-01-31T12:00:00Z");
    };
    if date.as_millis() <= now {
        return Code::InvalidArgument.fail("the date of a retention must be in the future");
    }
    Ok(date.as_millis())
}

/// Returns the lock that the headers of a write ask for.
pub(super) fn lock_of_headers(headers: &HeaderMap, now: i64) -> Result<NewVersion> {
    if let Some(name) = LOCK_HEADERS
        .iter()
        .find(|name| headers.get_all(**name).iter().count() > 1)
    {
        return Code::InvalidArgument.fail(format!("send {name} only once"));
    }
    let header = |name| text(headers, name);
    let retention = match (header(MODE).map(mode_named), header(UNTIL)) {
        (None, None) => None,
        (Some(Some(mode)), Some(until)) => Some(RetentionLock {
            mode,
            until_millis: end_of_retention(until, now)?,
        }),
        _ => {
            return Code::InvalidArgument.fail(format!(
                "a retention needs both {UNTIL} and {MODE}, which must be GOVERNANCE or COMPLIANCE"
            ));
        }
    };
    let Some(is_held) = header(HOLD).map_or(Some(false), hold_named) else {
        return Code::InvalidArgument.fail(format!("{HOLD} must be ON or OFF"));
    };
    Ok(NewVersion { retention, is_held })
}

/// Returns the lock with which a multipart upload was created. Its retention may have ended during the upload.
pub(in crate::s3) fn lock_of_session(session: &Object) -> Result<NewVersion> {
    let Some(text) = session.record.metadata.get(SESSION_LOCK) else {
        return Ok(NewVersion::default());
    };
    let Ok(mut lock) = serde_json::from_str::<NewVersion>(text) else {
        return Code::InvalidRequest.fail("the lock of this upload cannot be read; begin it again");
    };
    let now = UtcTime::now().as_millis();
    lock.retention.take_if(|retention| retention.until_millis <= now);
    Ok(lock)
}

/// Adds the lock of an object to the response to a read.
pub(in crate::s3) fn describe_lock(headers: &mut HeaderMap, object: &Object) -> Result<()> {
    let Some(version) = &object.record.object_version else {
        return Ok(());
    };
    if let Some(retention) = &version.retention {
        set(headers, MODE, &retention.mode.to_uppercase())?;
        set(headers, UNTIL, &time_text(retention.until_millis))?;
    }
    if version.is_held {
        set(headers, HOLD, "ON")?;
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Retention {
    #[serde(rename = "@xmlns")]
    _namespace: Option<String>,
    mode: Option<String>,
    retain_until_date: Option<String>,
}

impl Retention {
    /// An empty document gives an empty mode, which removes a retention.
    pub(super) fn validate(&self, now: i64) -> Result<RetentionLock> {
        match (&self.mode, &self.retain_until_date) {
            (None, None) => Ok(RetentionLock::default()),
            (Some(mode), Some(until)) => Ok(RetentionLock {
                mode: mode_of_document(mode)?,
                until_millis: end_of_retention(until, now)?,
            }),
            _ => Code::MalformedXML.fail("a retention needs both Mode and RetainUntilDate"),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct LegalHold {
    #[serde(rename = "@xmlns")]
    _namespace: Option<String>,
    status: String,
}

impl Call {
    pub(in crate::s3) fn bypasses_governance(&self) -> bool {
        self.is_true(BYPASS)
    }

    async fn require_lockable(&self) -> Result<()> {
        if self.versioning_at(&self.id()).await? == Versioning::Lockable {
            return Ok(());
        }
        self.require_bucket(&self.bucket).await?;
        // Clients look for the words of S3.
        Code::InvalidRequest
            .fail("Bucket is missing ObjectLockConfiguration; an operator can enable locks for it")
    }

    /// Returns the lock for the object that this request writes. A bucket without locks is noticed before the content arrives.
    pub(in crate::s3) async fn stated_lock(&self) -> Result<NewVersion> {
        let lock = lock_of_headers(&self.request.headers, UtcTime::now().as_millis())?;
        if lock != NewVersion::default() {
            self.require_lockable().await?;
        }
        Ok(lock)
    }

    /// Returns the lock of the version that the request names. That needs no key for its content.
    async fn stored_lock(&self) -> Result<ObjectVersion> {
        let version_id = self.version_id()?;
        let lock = match (self.files.find_version(&self.id(), version_id).await?, version_id) {
            (Some(listed), Some(id)) if listed.is_marker => return Err(is_marker(id)),
            (Some(listed), Some(_)) => listed.file.object_version,
            (Some(listed), None) if listed.is_latest && !listed.is_marker => listed.file.object_version,
            (_, version_id) => {
                self.require_bucket(&self.bucket).await?;
                let no_object = || Code::NoSuchKey.with("there is no such object");
                return Err(version_id.map_or_else(no_object, no_version));
            }
        };
        let lock = lock.unwrap_or_default();
        // An operator's default also locks files in folders where clients cannot.
        if lock.retention.is_none() && !lock.is_held {
            self.require_lockable().await?;
        }
        Ok(lock)
    }

    async fn change_lock(&self, retention: Option<RetentionLock>, is_held: Option<bool>) -> Result<Response> {
        let change = ChangeLockRequest {
            file_id: self.id(),
            version_id: self.version_id()?.unwrap_or_default().to_owned(),
            retention,
            is_held,
            bypass_governance: self.bypasses_governance(),
        };
        let changed = self.files.api().change_lock(&change).await;
        match self
            .blame_bucket(&self.bucket, changed.map_err(Failure::from))
            .await
        {
            Err(failure) if failure.code == Code::NoSuchKey && !change.version_id.is_empty() => {
                Err(no_version(&change.version_id))
            }
            changed => changed.map(|_| ().into_response()),
        }
    }

    pub(in crate::s3) async fn get_retention(&self) -> Result<Response> {
        let Some(retention) = self.stored_lock().await?.retention else {
            return Code::NoSuchObjectLockConfiguration.fail("this version has no retention");
        };
        let xml = Xml::default()
            .text("Mode", retention.mode.to_uppercase())
            .time_in_millis("RetainUntilDate", retention.until_millis);
        self.answer("Retention", xml).await
    }

    pub(in crate::s3) async fn put_retention(&self, body: Body) -> Result<Response> {
        let stated: Retention = self.required_document(body).await?;
        let retention = stated.validate(UtcTime::now().as_millis())?;
        self.change_lock(Some(retention), None).await
    }

    pub(in crate::s3) async fn get_legal_hold(&self) -> Result<Response> {
        let status = if self.stored_lock().await?.is_held {
            "ON"
        } else {
            "OFF"
        };
        self.answer("LegalHold", Xml::default().text("Status", status))
            .await
    }

    pub(in crate::s3) async fn put_legal_hold(&self, body: Body) -> Result<Response> {
        let stated: LegalHold = self.required_document(body).await?;
        let Some(is_held) = hold_named(&stated.status) else {
            return Code::MalformedXML.fail("the Status of a legal hold must be ON or OFF");
        };
        self.change_lock(None, Some(is_held)).await
    }
}
