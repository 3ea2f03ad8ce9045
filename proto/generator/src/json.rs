//! Turns the markers in `coordinator.proto` into the attributes of messages that the REST API uses too.

use std::collections::BTreeMap;
use std::error::Error;

use protox::prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use protox::prost_reflect::prost_types::{FieldDescriptorProto, FileDescriptorProto};
use tonic_prost_build::Builder;

/// Field numbers in descriptors: the messages of a file, and the fields of a message.
const MESSAGES: i32 = 4;
const FIELDS: i32 = 2;

/// Examples of request bodies, for the OpenAPI description.
const EXAMPLES: [(&str, &str); 10] = [
    (
        "CreateInvitationRequest",
        r#"{"valid_for": "1d", "uses": 3, "zone": "berlin"}"#,
    ),
    (
        "ComposeFileRequest",
        r#"{"file_id": "docs/new.txt", "sources": [{"file_id": "docs/note.txt"}], "remove_sources": true, "replaces": ""}"#,
    ),
    (
        "PurgeVersionsRequest",
        r#"{"file_id": "docs/passwords.txt", "dry_run": true}"#,
    ),
    ("FindChunksRequest", r#"{"chunk_ids": ["report-0", "report-1"]}"#),
    (
        "IssueTicketsRequest",
        r#"{"operation": "read", "file_id": "docs/note.txt",
            "chunks": [{"chunk_id": "ea8f163db38682925e4491c5e58d4bb3506ef8c14eb78a86e908c5624a67200f", "node_id": "node-1"}]}"#,
    ),
    (
        "BeginUploadsRequest",
        r#"{"uploads": [{"file_id": "docs/note.txt", "file_name": "note.txt", "file_size": 5,
            "file_hash": "ea8f163db38682925e4491c5e58d4bb3506ef8c14eb78a86e908c5624a67200f",
            "chunks": [{"hash": "ea8f163db38682925e4491c5e58d4bb3506ef8c14eb78a86e908c5624a67200f", "size": 5}]}]}"#,
    ),
    (
        "CommitUploadsRequest",
        r#"{"uploads": [{"file_id": "docs/note.txt", "upload_id": "5f0c2a91d3b84e67a1c09d7e3b2f6a48"}]}"#,
    ),
    (
        "AbortUploadRequest",
        r#"{"file_id": "docs/note.txt", "upload_id": "5f0c2a91d3b84e67a1c09d7e3b2f6a48"}"#,
    ),
    (
        "RestoreFileRequest",
        r#"{"file_id": "docs/note.txt", "version": "01a3185c50007be41d09"}"#,
    ),
    (
        "SetPolicyRequest",
        r#"{"prefix": "docs/", "copies": 4, "keep_deleted": "30d", "quota": 1000000000}"#,
    ),
];

/// Adds the attributes for all markers of a file, and removes the markers.
pub(crate) fn add_attributes(
    mut builder: Builder,
    file: &mut FileDescriptorProto,
) -> Result<Builder, Box<dyn Error>> {
    let mut markers = take_markers(file);
    for (position, message) in (0..).zip(&file.message_type) {
        let Some(marker) = markers.remove([MESSAGES, position].as_slice()) else {
            continue;
        };
        let path = format!(".zephyrfs.coordinator.{}", message.name());
        let (is_request, is_strict) = match marker.as_str() {
            "JSON" => (false, false),
            "JSON request" => (true, false),
            "JSON request, strict" => (true, true),
            _ => return Err(format!("{path} has the unknown marker {marker:?}").into()),
        };
        builder = builder.message_attribute(
            &path,
            "#[derive(serde::Serialize, serde::Deserialize, crate::ToSchema)]",
        );
        if let Some((_, example)) = EXAMPLES.iter().find(|(name, _)| *name == message.name()) {
            builder = builder.message_attribute(&path, format!("#[schema(examples(json!({example})))]"));
        }
        if is_strict {
            // A misspelled field must not delete copies or widen access.
            builder = builder.message_attribute(&path, "#[serde(deny_unknown_fields)]");
        }
        for (number, field) in (0..).zip(&message.field) {
            let path = format!("{path}.{}", field.name());
            let marker = markers.remove([MESSAGES, position, FIELDS, number].as_slice());
            let attribute = match marker.as_deref() {
                // Clients recognize a message by these. All others can be missing, because the server may have another version.
                Some("JSON key") => continue,
                Some("JSON if set") => {
                    let is_unset = check_for_unset(field)?;
                    format!(r#"#[serde(default, skip_serializing_if = "{is_unset}")]"#)
                }
                Some(marker) => return Err(format!("{path} has the unknown marker {marker:?}").into()),
                None if is_request => "#[serde(default)]".to_owned(),
                None => "#[serde(default)] #[schema(required)]".to_owned(),
            };
            builder = builder.field_attribute(path, attribute);
        }
    }
    match markers.values().next() {
        Some(marker) => Err(format!("the marker {marker:?} is outside a JSON message").into()),
        None => Ok(builder),
    }
}

/// Returns the comments at the ends of lines, by the paths of their items. They would otherwise become documentation.
fn take_markers(file: &mut FileDescriptorProto) -> BTreeMap<Vec<i32>, String> {
    file.source_code_info
        .iter_mut()
        .flat_map(|info| &mut info.location)
        .filter_map(|location| {
            let marker = location.trailing_comments.take()?;
            Some((location.path.clone(), marker.trim().to_owned()))
        })
        .collect()
}

/// Returns the function that tells whether a field is unset.
fn check_for_unset(field: &FieldDescriptorProto) -> Result<&'static str, String> {
    match field.r#type() {
        _ if field.label() == Label::Repeated => Ok("Vec::is_empty"),
        _ if field.proto3_optional() => Ok("Option::is_none"),
        Type::Message => Ok("Option::is_none"),
        Type::Bool => Ok("std::ops::Not::not"),
        Type::String => Ok("String::is_empty"),
        _ => Err(format!("{} cannot be unset; make it optional", field.name())),
    }
}
