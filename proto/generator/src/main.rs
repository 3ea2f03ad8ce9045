//! Compiles the `.proto` files with protox, a compiler written in Rust: no `protoc` has to be installed.

use std::error::Error;
use std::path::PathBuf;

use prost::Message as _;

/// Trailing comment of the messages that the REST API sends as JSON, with the same fields.
const JSON_MARKER: &str = "JSON";

/// The same for messages that the REST API receives. Their fields are optional.
const REQUEST_MARKER: &str = "JSON request";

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

/// Field number of the messages in a file descriptor.
const MESSAGE_TYPE: i32 = 4;

/// Fields by which clients recognize a JSON message. All others can be missing, because the server may have another version.
const KEY_FIELDS: [&str; 15] = [
    "GetFileInfoResponse.success",
    "ChunkDetails.chunk_id",
    "ChunkPlacement.chunk_id",
    "ChunkRecord.chunk_id",
    "ClusterMember.name",
    "FileHealth.file_id",
    "FileHealth.health",
    "FileRecord.file_id",
    "FileSummary.file_id",
    "ForeignReplica.name",
    "NodeStatus.node_id",
    "RegisterFileResponse.success",
    "RegisterNodeResponse.assigned_node_id",
    "WatchedReplica.node_id",
    "GetActiveNodesResponse.nodes",
];

/// Lists in JSON responses that are left out while they are empty.
const RARE_LISTS: [&str; 5] = [
    "ChangePolicyResponse.notes",
    "ChunkDetails.shards",
    "ChunkRecord.shards",
    "FoundChunk.shards",
    "IssueTicketsResponse.shard_holders",
];

/// Optional fields that are left out of JSON unless they are set.
const RARE_VALUES: [&str; 14] = [
    "CommittedUpload.version_id",
    "ComposeFileRequest.new_version",
    "ComposeFileResponse.version_id",
    "FilePolicy.versions",
    "FileRecord.object_version",
    "FileSummary.object_version",
    "PurgeVersionsResponse.locked_versions",
    "SetPolicyRequest.versions",
    "UploadCommit.new_version",
    "VersionSettings.keep_versions",
    "VersionSettings.lock_for",
    "VersionSettings.lock_mode",
    "VersionSettings.max_lock",
    "VersionSettings.versioning",
];

fn main() -> Result<(), Box<dyn Error>> {
    let mut public = protox::compile(["zephyrfs/coordinator.proto"], ["."])?;
    let out = PathBuf::from(
        std::env::args_os()
            .nth(1)
            .ok_or("no output directory; run scripts/generate-proto")?,
    );
    std::fs::write(out.join("descriptors.bin"), public.encode_to_vec())?;
    let peer = protox::compile(["zephyrfs/peer.proto"], ["."])?;
    let mut builder = tonic_prost_build::configure()
        .emit_rerun_if_changed(false)
        .out_dir(out);
    // Older servers refuse unknown fields here.
    for field in ["expire_after", "encryption", "data_shards", "history_budget"] {
        builder = builder.field_attribute(
            format!(".zephyrfs.coordinator.SetPolicyRequest.{field}"),
            r#"#[serde(skip_serializing_if = "Option::is_none")]"#,
        );
    }
    for (field, is_unset) in [
        ("recursive", "std::ops::Not::not"),
        ("bypass_governance", "std::ops::Not::not"),
        ("page_token", "Option::is_none"),
    ] {
        builder = builder.field_attribute(
            format!(".zephyrfs.coordinator.PurgeVersionsRequest.{field}"),
            format!(r#"#[serde(skip_serializing_if = "{is_unset}")]"#),
        );
    }
    for field in ["merge_metadata", "keep_attributes", "allow_weaker_policy"] {
        builder = builder.field_attribute(
            format!(".zephyrfs.coordinator.ComposeFileRequest.{field}"),
            r#"#[serde(skip_serializing_if = "std::ops::Not::not")]"#,
        );
    }
    builder = builder.field_attribute(
        ".zephyrfs.coordinator.ComposeFileRequest.renames_folder",
        r#"#[serde(skip_serializing_if = "Option::is_none")]"#,
    );
    for field in ["allow_unencrypted", "in_place"] {
        builder = builder.field_attribute(
            format!(".zephyrfs.coordinator.NewUpload.{field}"),
            r#"#[serde(skip_serializing_if = "std::ops::Not::not")]"#,
        );
    }
    for message in ["ComposeFileRequest", "UploadCommit"] {
        for (field, is_unset) in [
            ("vouchers", "Vec::is_empty"),
            ("rules", "Option::is_none"),
            ("deferred", "Option::is_none"),
        ] {
            builder = builder.field_attribute(
                format!(".zephyrfs.coordinator.{message}.{field}"),
                format!(r#"#[serde(skip_serializing_if = "{is_unset}")]"#),
            );
        }
    }
    for field in [
        "CreateInvitationRequest.away_for",
        "IssueTicketsRequest.client_ticket",
    ] {
        builder = builder.field_attribute(
            format!(".zephyrfs.coordinator.{field}"),
            r#"#[serde(skip_serializing_if = "String::is_empty")]"#,
        );
    }
    let file = public
        .file
        .last_mut()
        .ok_or("coordinator.proto was not compiled")?;
    for location in file
        .source_code_info
        .iter_mut()
        .flat_map(|info| &mut info.location)
    {
        // Removed, because comments become documentation.
        let marker = location
            .trailing_comments
            .take_if(|text| [JSON_MARKER, REQUEST_MARKER].contains(&text.trim()));
        let (Some(marker), &[MESSAGE_TYPE, index]) = (marker, location.path.as_slice()) else {
            continue;
        };
        let message = &file.message_type[usize::try_from(index)?];
        let path = format!(".zephyrfs.coordinator.{}", message.name());
        builder = builder.message_attribute(
            &path,
            "#[derive(serde::Serialize, serde::Deserialize, utoipa::ToSchema)]",
        );
        if let Some((_, example)) = EXAMPLES.iter().find(|(name, _)| *name == message.name()) {
            builder = builder.message_attribute(&path, format!("#[schema(examples(json!({example})))]"));
        }
        if [
            "SetPolicyRequest",
            "IssueTicketsRequest",
            "ChunkOnNode",
            "ComposeFileRequest",
            "FileSource",
            "WriteRules",
            "PurgeVersionsRequest",
            "CreateInvitationRequest",
            "NewVersion",
            "VersionSettings",
        ]
        .contains(&message.name())
        {
            // A misspelled field must not delete copies or widen access.
            builder = builder.message_attribute(&path, "#[serde(deny_unknown_fields)]");
        }
        for field in &message.field {
            let name = format!("{}.{}", message.name(), field.name());
            if RARE_VALUES.contains(&name.as_str()) {
                let attribute = r#"#[serde(default, skip_serializing_if = "Option::is_none")]"#;
                builder = builder.field_attribute(format!("{path}.{}", field.name()), attribute);
            } else if RARE_LISTS.contains(&name.as_str()) {
                let attribute = r#"#[serde(default, skip_serializing_if = "Vec::is_empty")]"#;
                builder = builder.field_attribute(format!("{path}.{}", field.name()), attribute);
            } else if marker.trim() == REQUEST_MARKER {
                builder = builder.field_attribute(format!("{path}.{}", field.name()), "#[serde(default)]");
            } else if !KEY_FIELDS.contains(&name.as_str()) {
                let path = format!("{path}.{}", field.name());
                builder = builder.field_attribute(path, "#[serde(default)] #[schema(required)]");
            }
        }
    }
    for descriptors in [public, peer] {
        builder.clone().compile_fds(descriptors)?;
    }
    Ok(())
}
