//! Validation of changes of policies.

use std::time::Duration;

use zephyrfs_core::command::ChangePolicy;
use zephyrfs_core::row::{Coverage, LockMode, MAX_DATA_SHARDS, Publicity, VersionChange, Versioning};
use zephyrfs_core::units::{ByteSize, Millis};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::duration;

use crate::base::validate::{byte_size, copies, invalid, plain_text};
use crate::base::{Limits, ServiceError};

/// Longest retention of deleted files.
const MAX_KEEP: Duration = Duration::from_hours(36_500 * 24);

fn publicity(name: &str) -> Result<Option<Publicity>, ServiceError> {
    match Publicity::named(name) {
        None if !name.is_empty() => invalid("public", "must be on, including-encrypted or off"),
        value => Ok(value),
    }
}

/// Validates a setting that an empty text clears.
#[expect(
    clippy::option_option,
    reason = "the form in which commands keep or clear a setting"
)]
fn clearable<T>(
    field: &str,
    text: Option<&str>,
    parse: impl Fn(&str) -> Option<T>,
    problem: &str,
) -> Result<Option<Option<T>>, ServiceError> {
    match text {
        None => Ok(None),
        Some("") => Ok(Some(None)),
        Some(text) => parse(text).map_or_else(|| invalid(field, problem), |value| Ok(Some(Some(value)))),
    }
}

fn version_change(settings: &wire::VersionSettings) -> Result<VersionChange, ServiceError> {
    let span = |field, text: Option<&str>| {
        let parse = |text: &str| {
            duration::parse(text)
                .filter(|span| *span <= MAX_KEEP)
                .map(Millis::from)
        };
        clearable(
            field,
            text,
            parse,
            "must be a duration of at most 36500d, such as 30d",
        )
    };
    Ok(VersionChange {
        versioning: clearable(
            "versions.versioning",
            settings.versioning.as_deref(),
            Versioning::named,
            "must be on, lockable, suspended or off",
        )?,
        keep_versions: span("versions.keep_versions", settings.keep_versions.as_deref())?,
        lock_for: span("versions.lock_for", settings.lock_for.as_deref())?,
        lock_mode: clearable(
            "versions.lock_mode",
            settings.lock_mode.as_deref(),
            LockMode::named,
            "must be governance or compliance",
        )?,
        max_lock: span("versions.max_lock", settings.max_lock.as_deref())?,
    })
}

/// Validates a change of a policy.
pub(crate) fn policy_change(
    limits: &Limits,
    max_copies: u32,
    change: wire::SetPolicyRequest,
) -> Result<ChangePolicy, ServiceError> {
    let wire::SetPolicyRequest {
        prefix,
        copies: requested,
        keep_deleted,
        quota,
        dry_run: _,
        encryption,
        expire_after,
        public,
        is_lifecycle_rule,
        data_shards,
        history_budget,
        versions,
    } = change;
    let versions = version_change(&versions.unwrap_or_default())?;
    if requested.is_none()
        && keep_deleted.is_none()
        && quota.is_none()
        && expire_after.is_none()
        && encryption.is_none()
        && public.is_none()
        && data_shards.is_none()
        && history_budget.is_none()
        && versions == VersionChange::default()
    {
        return invalid(
            "body",
            "must have at least one of copies, data_shards, keep_deleted, expire_after, encryption, public, history_budget, versions and quota",
        );
    }
    let span = |text: String| match duration::parse(&text).filter(|span| *span <= MAX_KEEP) {
        None if !text.is_empty() => invalid(
            "keep_deleted",
            "must be a duration of at most 36500d, such as 30d or 0s",
        ),
        span => Ok(span.map(Millis::from)),
    };
    let age = |text: String| match duration::parse(&text)
        .filter(|span| (Duration::from_secs(1)..=MAX_KEEP).contains(span))
    {
        None if !text.is_empty() => invalid(
            "expire_after",
            "must be a duration from 1s to 36500d, such as 90d",
        ),
        span => Ok(span.map(Millis::from)),
    };
    let requested = requested
        .map(|requested| copies(max_copies, requested))
        .transpose()?;
    let quota = quota
        .map(|quota| byte_size("quota", quota, u64::MAX))
        .transpose()?;
    let history_budget = history_budget
        .map(|budget| byte_size("history_budget", budget, u64::MAX))
        .transpose()?;
    let data_shards = match data_shards.map(u8::try_from) {
        None => None,
        Some(Ok(data @ ..=MAX_DATA_SHARDS)) => Some(Some(data).filter(|data| *data > 0)),
        Some(_) => return invalid("data_shards", format!("must be at most {MAX_DATA_SHARDS}")),
    };
    Ok(ChangePolicy {
        coverage: Coverage::Start,
        versions,
        data_shards,
        history_budget: history_budget.map(|budget| Some(budget).filter(|budget| *budget > ByteSize::ZERO)),
        public: public.map(|name| publicity(&name)).transpose()?,
        is_lifecycle_rule,
        prefix: plain_text("prefix", prefix, limits.for_files().max_id_length)?,
        copies: requested.map(|copies| Some(copies).filter(|copies| *copies > 0)),
        keep_deleted: keep_deleted.map(span).transpose()?,
        expire_after: expire_after.map(age).transpose()?,
        requires_encryption: match encryption.as_deref() {
            None => None,
            Some("") => Some(None),
            Some("required") => Some(Some(true)),
            Some("optional") => Some(Some(false)),
            Some(_) => return invalid("encryption", "must be required or optional"),
        },
        quota: quota.map(|quota| Some(quota).filter(|quota| *quota > ByteSize::ZERO)),
    })
}
