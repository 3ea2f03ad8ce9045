//! The versioning and the default lock of a bucket. Both are settings in the policy of its folder.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use zephyrfs_proto::coordinator::{FilePolicy, SetPolicyRequest, VersionSettings};
use zephyrfs_runtime::duration;

use super::locks::mode_of_document;
use crate::failure::{Code, Failure, Result};
use crate::s3::call::{Call, id_of};
use crate::s3::xml::Xml;

/// The header that creates a bucket with locks.
pub(in crate::s3) const LOCK_ENABLED: &str = "x-amz-bucket-object-lock-enabled";

const HOURS_PER_DAY: u64 = 24;

/// 365.25 days, so that years can be told from days when they are read back.
const HOURS_PER_YEAR: u64 = 8_766;

/// The longest time that a policy can have.
const MAX_HOURS: u64 = 36_500 * HOURS_PER_DAY;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::s3) enum Versioning {
    Off,
    Suspended,
    On,
    /// It is on, and clients may lock versions.
    Lockable,
}

impl Versioning {
    fn of(settings: &VersionSettings) -> Result<Self> {
        let name = settings.versioning.as_deref().unwrap_or_default();
        let all = [Self::Off, Self::Suspended, Self::On, Self::Lockable];
        let known = all.into_iter().find(|state| state.name() == name);
        known.ok_or_else(|| {
            Failure::internal(format!("the versioning {name:?} is unknown; upgrade the gateway"))
        })
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Suspended => "suspended",
            Self::On => "on",
            Self::Lockable => "lockable",
        }
    }

    /// Returns the change that sets only this.
    fn into_change(self) -> VersionSettings {
        VersionSettings {
            versioning: Some(self.name().to_owned()),
            ..VersionSettings::default()
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct VersioningConfiguration {
    #[serde(rename = "@xmlns")]
    _namespace: Option<String>,
    status: String,
    #[serde(alias = "MFADelete")]
    mfa_delete: Option<String>,
}

impl VersioningConfiguration {
    pub(super) fn validate(&self) -> Result<Versioning> {
        match (self.status.as_str(), self.mfa_delete.as_deref()) {
            (_, Some("Enabled")) => Code::NotImplemented.fail("MFA delete is not supported; use locks"),
            ("Enabled", None | Some("Disabled")) => Ok(Versioning::On),
            ("Suspended", None | Some("Disabled")) => Ok(Versioning::Suspended),
            _ => Code::MalformedXML.fail("Status must be Enabled or Suspended, and MfaDelete Disabled"),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct LockConfiguration {
    #[serde(rename = "@xmlns")]
    _namespace: Option<String>,
    object_lock_enabled: String,
    rule: Option<LockRule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct LockRule {
    default_retention: DefaultRetention,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct DefaultRetention {
    mode: String,
    days: Option<i64>,
    years: Option<i64>,
}

impl DefaultRetention {
    fn hours(&self) -> Result<u64> {
        let (count, unit) = match (self.days, self.years) {
            (Some(days), None) => (days, HOURS_PER_DAY),
            (None, Some(years)) => (years, HOURS_PER_YEAR),
            _ => return Code::MalformedXML.fail("a default retention needs either Days or Years"),
        };
        match u64::try_from(count).map(|count| count.saturating_mul(unit)) {
            Ok(hours @ 1..=MAX_HOURS) => Ok(hours),
            _ => Code::InvalidRetentionPeriod.fail("a default retention must last 1 to 36,500 days"),
        }
    }
}

impl LockConfiguration {
    /// Returns the change of the policy. Without a rule, it clears the default lock.
    pub(super) fn validate(&self) -> Result<VersionSettings> {
        if self.object_lock_enabled != "Enabled" {
            return Code::MalformedXML.fail("ObjectLockEnabled must be Enabled");
        }
        let mut lock_mode = String::new();
        let mut lock_for = String::new();
        if let Some(LockRule { default_retention }) = &self.rule {
            lock_mode = mode_of_document(&default_retention.mode)?;
            lock_for = format!("{}h", default_retention.hours()?);
        }
        Ok(VersionSettings {
            lock_mode: Some(lock_mode),
            lock_for: Some(lock_for),
            ..Versioning::Lockable.into_change()
        })
    }
}

/// Returns the element and the number that state a default lock. S3 has only whole days, so a rest is left out.
pub(super) fn period_of(settings: &VersionSettings) -> Option<(&'static str, u64)> {
    let hours = duration::parse(settings.lock_for.as_deref()?)?.as_secs() / 3_600;
    if hours < HOURS_PER_DAY {
        None
    } else if hours.is_multiple_of(HOURS_PER_YEAR) {
        Some(("Years", hours / HOURS_PER_YEAR))
    } else {
        Some(("Days", hours / HOURS_PER_DAY))
    }
}

impl Call {
    async fn version_settings(&self, id: &str) -> Result<VersionSettings> {
        self.files.look_up(self.files.api().versioning(id)).await
    }

    /// Returns the versioning that applies to a file or a folder.
    pub(in crate::s3) async fn versioning_at(&self, id: &str) -> Result<Versioning> {
        Versioning::of(&self.version_settings(id).await?)
    }

    async fn settings_of_bucket(&self) -> Result<VersionSettings> {
        self.require_bucket(&self.bucket).await?;
        self.version_settings(&self.id()).await
    }

    async fn change_version_settings(&self, versions: VersionSettings) -> Result<()> {
        let change = SetPolicyRequest {
            prefix: id_of(&self.bucket, ""),
            versions: Some(versions),
            ..SetPolicyRequest::default()
        };
        match self.files.api().set_policy(&change).await.map_err(Failure::from) {
            Err(failure) if failure.code == Code::AccessDenied && failure.cause.is_none() => {
                Code::AccessDenied.fail(
                    "only the key of an operator may set or remove the versioning and the locks of a bucket",
                )
            }
            changed => changed.map(drop),
        }
    }

    pub(in crate::s3) async fn get_versioning(&self) -> Result<Response> {
        let status = match Versioning::of(&self.settings_of_bucket().await?)? {
            Versioning::Off => None,
            Versioning::Suspended => Some("Suspended"),
            Versioning::On | Versioning::Lockable => Some("Enabled"),
        };
        let xml = Xml::default().optional("Status", status);
        self.answer("VersioningConfiguration", xml).await
    }

    pub(in crate::s3) async fn put_versioning(&self, body: Body) -> Result<Response> {
        let configuration: VersioningConfiguration = self.required_document(body).await?;
        let wanted = configuration.validate()?;
        match (Versioning::of(&self.settings_of_bucket().await?)?, wanted) {
            (Versioning::Lockable, Versioning::Suspended) => {
                return Code::InvalidBucketState
                    .fail("versioning cannot be suspended in a bucket with locks");
            }
            // Some programs ask for this at every start, also with the key of a user.
            (Versioning::On | Versioning::Lockable, Versioning::On) => {}
            _ => self.change_version_settings(wanted.into_change()).await?,
        }
        Ok(().into_response())
    }

    pub(in crate::s3) async fn get_lock_configuration(&self) -> Result<Response> {
        let settings = self.settings_of_bucket().await?;
        if Versioning::of(&settings)? != Versioning::Lockable {
            return Code::ObjectLockConfigurationNotFoundError.fail("locks are not enabled for this bucket");
        }
        let rule = period_of(&settings).map(|(unit, count)| {
            let mode = settings.lock_mode.as_deref().map(str::to_uppercase);
            let retention = Xml::default().optional("Mode", mode).text(unit, count);
            Xml::default().group("DefaultRetention", retention)
        });
        let xml = Xml::default()
            .text("ObjectLockEnabled", "Enabled")
            .groups("Rule", rule);
        self.answer("ObjectLockConfiguration", xml).await
    }

    pub(in crate::s3) async fn put_lock_configuration(&self, body: Body) -> Result<Response> {
        let configuration: LockConfiguration = self.required_document(body).await?;
        let change = configuration.validate()?;
        let versioning = Versioning::of(&self.settings_of_bucket().await?)?;
        if !matches!(versioning, Versioning::On | Versioning::Lockable) {
            return Code::InvalidBucketState.fail("locks need versioning; enable that first");
        }
        self.change_version_settings(change).await?;
        Ok(().into_response())
    }

    /// Enables locks if the request that creates a bucket asks for them.
    pub(in crate::s3) async fn enable_stated_locks(&self, bucket_exists: bool) -> Result<()> {
        if !self.is_true(LOCK_ENABLED) || self.versioning_at(&self.id()).await? == Versioning::Lockable {
            return Ok(());
        }
        if bucket_exists {
            return Code::InvalidBucketState
                .fail("the bucket exists without locks; enable its versioning, and then its locks");
        }
        self.change_version_settings(Versioning::Lockable.into_change())
            .await
    }

    /// Clears what S3 can set, so that the next bucket with this name starts without it. A default lock without versioning is an
    /// operator's, and stays.
    pub(in crate::s3) async fn remove_versioning(&self) -> Result<()> {
        let folder = self.id();
        let has_versioning = |policy: &FilePolicy| {
            let versioning = policy.versions.as_ref().and_then(|own| own.versioning.as_deref());
            let prefix = policy.prefix.strip_prefix('/').unwrap_or(&policy.prefix);
            prefix == folder && versioning.is_some_and(|name| !["", Versioning::Off.name()].contains(&name))
        };
        let policies = self.files.look_up(self.files.api().policies()).await?;
        if !policies.items.iter().any(has_versioning) {
            return Ok(());
        }
        self.change_version_settings(VersionSettings {
            versioning: Some(String::new()),
            lock_for: Some(String::new()),
            lock_mode: Some(String::new()),
            ..VersionSettings::default()
        })
        .await
    }
}
