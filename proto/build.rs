//! Compiles the `.proto` files with protox, a compiler written in Rust: no `protoc` has to be installed.

use std::error::Error;
use std::path::PathBuf;

use prost::Message as _;

/// Trailing comment of the messages that the REST API sends as JSON, with the same fields.
const JSON_MARKER: &str = "JSON";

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

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=zephyrfs");
    let mut public = protox::compile(["zephyrfs/coordinator.proto"], ["."])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), public.encode_to_vec())?;
    let peer = protox::compile(["zephyrfs/peer.proto"], ["."])?;
    let mut builder = tonic_prost_build::configure().emit_rerun_if_changed(false);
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
            .take_if(|text| text.trim() == JSON_MARKER);
        let (Some(_), &[MESSAGE_TYPE, index]) = (marker, location.path.as_slice()) else {
            continue;
        };
        let message = &file.message_type[usize::try_from(index)?];
        let path = format!(".zephyrfs.coordinator.{}", message.name());
        builder = builder.message_attribute(
            &path,
            "#[derive(serde::Serialize, serde::Deserialize, utoipa::ToSchema)]",
        );
        for field in &message.field {
            if !KEY_FIELDS.contains(&format!("{}.{}", message.name(), field.name()).as_str()) {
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
