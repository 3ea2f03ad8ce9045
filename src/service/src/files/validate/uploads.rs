//! Validation of uploads and policies.

use std::collections::HashMap;
use std::time::Duration;

use zephyrfs_core::command::ChangePolicy;
use zephyrfs_core::id::is_hash;
use zephyrfs_core::row::capability::CHUNKS_HTTP;
use zephyrfs_core::row::{
    Attributes, Coverage, FileKind, LockMode, MAX_DATA_SHARDS, Metadata, Publicity, VersionChange,
    Versioning, content_size,
};
use zephyrfs_core::units::{ByteSize, Millis};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::duration;

use super::{ValidFile, file};
use crate::base::validate::{at_most, byte_size, free_text, id, invalid, plain_text};
use crate::base::{ChunkDescription, Limits, ServiceError};
use crate::files::request::FileRegistration;

/// Room for a path of 4,096 bytes that are all escaped.
const MAX_LINK_TARGET: usize = 20 << 10;

const MAX_CONTENT_TYPE: usize = 256;
const MAX_VALUES: usize = 64;
pub(crate) const MAX_METADATA_BYTES: usize = 4_096;
/// Longest retention of deleted files.
const MAX_KEEP: Duration = Duration::from_hours(36_500 * 24);

/// Validates a number of copies. 0 stands for the default.
pub(crate) fn copies(max: u32, copies: u32) -> Result<u32, ServiceError> {
    if copies > max {
        return invalid(
            "copies",
            format!("must be at most {max} (coordinator.max_nodes_per_chunk), got {copies}"),
        );
    }
    Ok(copies)
}

/// Validates an upload.
pub(crate) fn upload(
    limits: &Limits,
    upload: wire::NewUpload,
) -> Result<(ValidFile, Option<Attributes>), ServiceError> {
    let id = id(&limits.for_files(), "file_id", upload.file_id)?;
    if let Some(position) = upload
        .chunks
        .iter()
        .position(|wire::UploadChunk { hash, .. }| !is_hash(hash))
    {
        return invalid(
            format_args!("chunks[{position}].hash"),
            "must be a BLAKE3 hash of 64 lowercase hex digits",
        );
    }
    let total: i128 = upload
        .chunks
        .iter()
        .map(|wire::UploadChunk { size, .. }| {
            ByteSize::from_wire(*size).map_or(*size, |size| content_size(&upload.file_hash, size).to_wire())
        })
        .map(i128::from)
        .sum();
    if total != i128::from(upload.file_size) {
        return invalid(
            "file_size",
            format!(
                "must be {total}, the size of the chunks, got {}",
                upload.file_size
            ),
        );
    }
    let has_content = !upload.chunks.is_empty();
    let chunks = upload
        .chunks
        .into_iter()
        .zip(0..)
        .map(|(wire::UploadChunk { hash, size }, index)| ChunkDescription {
            chunk_id: hash.clone(),
            hash,
            size,
            index,
        });
    let registration = FileRegistration {
        // The real one may be too long for a registration.
        file_id: "upload".to_owned(),
        file_name: upload.file_name,
        file_size: upload.file_size,
        file_hash: upload.file_hash,
        chunks: chunks.collect(),
        owner_node_id: String::new(),
        replaces: upload.replaces,
        required_capability: CHUNKS_HTTP.to_owned(),
    };
    let attributes = upload
        .attributes
        .map(|found| attributes(found, has_content))
        .transpose()?;
    Ok((
        ValidFile {
            id,
            ..file(limits, registration)?
        },
        attributes,
    ))
}

fn attributes(attributes: wire::FileAttributes, has_content: bool) -> Result<Attributes, ServiceError> {
    let wire::FileAttributes {
        kind,
        mode,
        modified_at,
        modified_nanos,
        link_target,
    } = attributes;
    let target = free_text("attributes.link_target", link_target, MAX_LINK_TARGET)?;
    if (kind == "link") == target.is_empty() {
        return invalid(
            "attributes.link_target",
            "must be given for a link, and only then",
        );
    }
    let kind = match kind.as_str() {
        "" | "file" => FileKind::Regular,
        "folder" | "link" if has_content => return invalid("chunks", format!("must be empty for a {kind}")),
        "folder" => FileKind::Folder,
        "link" => FileKind::Link(target),
        _ => return invalid("attributes.kind", "must be file, folder or link"),
    };
    if mode > 0o7777 {
        return invalid("attributes.mode", format!("must be at most 4095, got {mode}"));
    }
    if modified_nanos >= 1_000_000_000 {
        return invalid("attributes.modified_nanos", "must be less than a second");
    }
    Ok(Attributes {
        kind,
        mode,
        modified: (modified_at, modified_nanos),
    })
}

/// Validates the metadata of a file. It must fit in HTTP headers.
pub(crate) fn metadata(
    content_type: String,
    values: HashMap<String, String>,
) -> Result<Option<Box<Metadata>>, ServiceError> {
    let mut metadata = Metadata {
        content_type: plain_text("content_type", content_type, MAX_CONTENT_TYPE)?,
        ..Metadata::default()
    };
    at_most("metadata", "values", values.len(), MAX_VALUES)?;
    at_most(
        "metadata",
        "bytes",
        values.iter().map(|(name, value)| name.len() + value.len()).sum(),
        MAX_METADATA_BYTES,
    )?;
    for (name, value) in values {
        if name.is_empty()
            || !name
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.'))
        {
            return invalid(
                "metadata",
                "names must consist of lowercase letters, digits, `-`, `_` and `.`",
            );
        }
        let value = plain_text(format_args!("metadata.{name}"), value, MAX_METADATA_BYTES)?;
        metadata.values.insert(name, value);
    }
    Ok((metadata != Metadata::default()).then(|| Box::new(metadata)))
}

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
