//! Validation of uploads.

use std::collections::HashMap;

use zephyrfs_core::id::is_hash;
use zephyrfs_core::row::capability::CHUNKS_HTTP;
use zephyrfs_core::row::{Attributes, FileKind, Metadata, content_size};
use zephyrfs_core::units::ByteSize;
use zephyrfs_proto::coordinator as wire;

use super::{ValidFile, file};
use crate::base::validate::{at_most, free_text, id, invalid, plain_text};
use crate::base::{ChunkDescription, Limits, ServiceError};
use crate::uploads::request::FileRegistration;

/// Room for a path of 4,096 bytes that are all escaped.
const MAX_LINK_TARGET: usize = 20 << 10;

const MAX_CONTENT_TYPE: usize = 256;
const MAX_VALUES: usize = 64;
pub(crate) const MAX_METADATA_BYTES: usize = 4_096;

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
