//! Request values with limits, as components of the OpenAPI description.
//!
//! The service enforces the limits, which are settings. The types in `proto` name the components. Their schemas are
//! filled in with the current limits when a replica starts.

use serde_json::{Value, json};
use zephyrfs_core::command::PAGE;
use zephyrfs_core::event::ChangeKind;
use zephyrfs_core::row::NodeStatus;
use zephyrfs_proto::rest::bounded;
use zephyrfs_service::{Limits, MAX_NAMED_CHUNKS};

use super::{push, reference};
use crate::rest::span::SPAN_PATTERN;

/// No control characters.
const NO_CONTROL_CHARACTERS: &str = "^[^\\u0000-\\u001f\\u007f-\\u009f]*$";

/// Anything but NUL.
const NO_NUL: &str = "^[^\\u0000]*$";

/// Text that a header transports unchanged: printable ASCII without spaces at the ends.
const HEADER_TEXT: &str = "^[!-~]([ -~]*[!-~])?$";

const PAGE_TOKEN: &str = "`next_page_token` of the previous page. Empty for the first page.";

const ANY_TEXT: &str = "Any text without NUL. The length is counted in bytes of UTF-8.";

/// The largest integer that requests can contain.
const MAX_NUMBER: u64 = i64::MAX.unsigned_abs();

/// Adds the components with limits to the schemas of a description.
pub(super) fn fill_in(schemas: &mut Value, limits: &Limits) {
    let components = [
        texts(limits),
        page_tokens(limits),
        collections(limits),
        numbers(limits),
        words(),
    ];
    for (name, schema) in components.into_iter().flatten() {
        schemas[name] = schema;
    }
    bound_shared_requests(schemas, limits);
}

/// Schemas with their names.
type Components = Vec<(&'static str, Value)>;

fn texts(limits: &Limits) -> Components {
    let id = |min_length| text(NO_CONTROL_CHARACTERS, min_length, limits.max_id_length);
    let file_id = |min_length| {
        text(
            NO_CONTROL_CHARACTERS,
            min_length,
            limits.for_files().max_id_length,
        )
    };
    let name = || described(text(NO_NUL, 0, limits.max_name_length), ANY_TEXT);
    vec![
        (
            bounded::Id::NAME,
            described(
                id(1),
                "The length is counted in bytes of UTF-8. Control characters are not allowed.",
            ),
        ),
        (
            bounded::OptionalId::NAME,
            described(id(0), "Like `Id`, but can be empty."),
        ),
        (
            bounded::Hash::NAME,
            described(
                id(0),
                "Any algorithm and encoding. The coordinator only compares hashes.",
            ),
        ),
        (
            bounded::FileId::NAME,
            described(file_id(1), "Like `Id`, but uploaded files can have longer ones."),
        ),
        (
            bounded::FilePrefix::NAME,
            described(file_id(0), "Like `FileId`, but can be empty."),
        ),
        (bounded::FileName::NAME, name()),
        (bounded::Reason::NAME, name()),
        (
            bounded::Span::NAME,
            json!({"type": "string", "pattern": SPAN_PATTERN}),
        ),
        (
            bounded::IdempotencyKey::NAME,
            text(HEADER_TEXT, 1, limits.max_id_length),
        ),
        (
            bounded::BatchIdempotencyKey::NAME,
            text(HEADER_TEXT, 1, limits.max_batch_key_length()),
        ),
        (
            bounded::FileTag::NAME,
            text("^\"[!#-~]+\"$", 3, limits.max_id_length + 2),
        ),
    ]
}

fn page_tokens(limits: &Limits) -> Components {
    let one_id = |length: usize| described(text(&page_token_pattern(), 0, 2 * length), PAGE_TOKEN);
    let two_ids = |length: usize| described(text(&pair_token_pattern(), 0, 4 * length + 1), PAGE_TOKEN);
    let file_id_length = limits.for_files().max_id_length;
    vec![
        (bounded::PageToken::NAME, one_id(limits.max_id_length)),
        (bounded::FilePageToken::NAME, one_id(file_id_length)),
        (bounded::TaskPageToken::NAME, two_ids(limits.max_id_length)),
        (bounded::StagedPageToken::NAME, two_ids(file_id_length)),
    ]
}

fn collections(limits: &Limits) -> Components {
    let address = text(NO_CONTROL_CHARACTERS, 1, limits.max_address_length);
    let capabilities = json!({
        "type": "object",
        "propertyNames": text(NO_CONTROL_CHARACTERS, 1, limits.max_capability_length),
        "additionalProperties": text(NO_NUL, 0, limits.max_capability_length),
        "maxProperties": limits.max_capabilities_per_node,
    });
    vec![
        (
            bounded::Addresses::NAME,
            array(address, 0, limits.max_addresses_per_node),
        ),
        (bounded::Capabilities::NAME, capabilities),
        (
            bounded::NodeIds::NAME,
            array(reference("Id"), 1, limits.max_node_ids_per_request),
        ),
        (
            bounded::ChunkList::NAME,
            array(reference("ChunkMetadata"), 0, limits.max_chunks_per_file),
        ),
        (
            bounded::FileList::NAME,
            array(reference("RegisterFileRequest"), 1, limits.max_files_per_request),
        ),
    ]
}

fn numbers(limits: &Limits) -> Components {
    let percent = described(
        json!({"type": "number", "minimum": 0}),
        "0 to 100. Higher values, such as the sum of several CPU cores, count as 100.",
    );
    vec![
        (bounded::ByteCount::NAME, whole_number(0, MAX_NUMBER)),
        (bounded::Count::NAME, whole_number(0, MAX_NUMBER)),
        (
            bounded::FileSize::NAME,
            whole_number(0, limits.max_file_size.min(MAX_NUMBER)),
        ),
        (
            bounded::ChunkSize::NAME,
            whole_number(0, limits.max_chunk_size.min(MAX_NUMBER)),
        ),
        (
            bounded::ChunkIndex::NAME,
            whole_number(0, i32::MAX.unsigned_abs().into()),
        ),
        (
            bounded::PageLimit::NAME,
            whole_number(1, limits.max_page_size as u64),
        ),
        (
            bounded::NamedChunkCount::NAME,
            whole_number(0, MAX_NAMED_CHUNKS.into()),
        ),
        (bounded::Percent::NAME, percent),
    ]
}

fn words() -> Components {
    vec![
        (bounded::AnyVersion::NAME, one_of(&["*"])),
        (bounded::Operation::NAME, one_of(&["add", "remove"])),
        (
            bounded::NodeStatusWord::NAME,
            one_of(&NodeStatus::ALL.map(NodeStatus::as_str)),
        ),
        (bounded::TaskStateWord::NAME, one_of(&["pending", "issued"])),
        (
            bounded::ChangeKindWord::NAME,
            one_of(&ChangeKind::ALL.map(ChangeKind::as_str)),
        ),
    ]
}

/// Adds limits to the requests that are generated from gRPC messages, in which every field is optional and unlimited.
fn bound_shared_requests(schemas: &mut Value, limits: &Limits) {
    let files = |name| array(reference(name), 1, limits.max_files_per_request);
    let nodes = || array(reference("Id"), 0, limits.max_node_ids_per_request);
    let nullable = |name| json!({"oneOf": [{"type": "null"}, reference(name)]});
    for (message, field, mut schema, is_required) in [
        ("BeginUploadsRequest", "uploads", files("NewUpload"), true),
        ("BeginUploadsRequest", "avoid_nodes", nodes(), false),
        ("BeginCheckedUploadRequest", "avoid_nodes", nodes(), false),
        (
            "IssueTicketsRequest",
            "operation",
            one_of(&["read", "write", "delete"]),
            true,
        ),
        ("IssueTicketsRequest", "file_id", reference("FilePrefix"), false),
        ("IssueTicketsRequest", "upload_id", reference("OptionalId"), false),
        (
            "IssueTicketsRequest",
            "chunks",
            array(reference("ChunkOnNode"), 0, PAGE),
            false,
        ),
        ("ChunkOnNode", "chunk_id", reference("Id"), true),
        ("ChunkOnNode", "node_id", reference("Id"), true),
        ("ChunkOnNode", "file_id", reference("FilePrefix"), false),
        ("ChunkOnNode", "upload_id", reference("OptionalId"), false),
        (
            "FindChunksRequest",
            "chunk_ids",
            array(reference("Id"), 0, PAGE),
            false,
        ),
        ("CommitUploadsRequest", "uploads", files("UploadCommit"), true),
        ("AbortUploadRequest", "file_id", reference("FileId"), true),
        ("AbortUploadRequest", "upload_id", reference("Id"), true),
        ("PurgeVersionsRequest", "file_id", reference("FileId"), true),
        ("RestoreFileRequest", "file_id", reference("FileId"), true),
        ("RestoreFileRequest", "version", reference("Id"), true),
        ("RestoreFileRequest", "replaces", nullable("Hash"), false),
        ("SetPolicyRequest", "prefix", reference("FilePrefix"), false),
        ("SetPolicyRequest", "quota", nullable("ByteCount"), false),
        ("SetPolicyRequest", "history_budget", nullable("ByteCount"), false),
    ] {
        let Some(message) = schemas.get_mut(message) else {
            continue;
        };
        if let Some(description) = message["properties"][field].get("description") {
            schema["description"] = description.clone();
        }
        message["properties"][field] = schema;
        if is_required {
            push(&mut message["required"], field.into());
        }
    }
}

fn text(pattern: &str, min_length: usize, max_length: usize) -> Value {
    let mut schema = json!({"type": "string", "pattern": pattern, "maxLength": max_length});
    if min_length > 0 {
        schema["minLength"] = min_length.into();
    }
    schema
}

fn described(mut schema: Value, description: &str) -> Value {
    schema["description"] = description.into();
    schema
}

fn one_of(values: &[&str]) -> Value {
    json!({"type": "string", "enum": values})
}

fn whole_number(minimum: u64, maximum: u64) -> Value {
    json!({"type": "integer", "minimum": minimum, "maximum": maximum})
}

fn array(items: Value, min_items: usize, max_items: usize) -> Value {
    let mut schema = json!({"type": "array", "maxItems": max_items});
    schema["items"] = items;
    if min_items > 0 {
        schema["minItems"] = min_items.into();
    }
    schema
}

/// Returns the pattern of a page token: an id in hex.
fn page_token_pattern() -> String {
    format!("^({})*$", hex_of_characters())
}

/// Returns the pattern of a page token with two ids.
fn pair_token_pattern() -> String {
    let characters = hex_of_characters();
    format!("^(({characters})+\\.({characters})+)?$")
}

/// Returns alternatives that match one character of UTF-8 in hex, except control characters.
fn hex_of_characters() -> String {
    let tail = "[89ab][0-9a-f]";
    let characters = [
        "[2-6][0-9a-f]".to_owned(),
        "7[0-9a-e]".to_owned(),
        "c2[ab][0-9a-f]".to_owned(),
        format!("(c[3-9a-f]|d[0-9a-f]){tail}"),
        format!("e0[ab][0-9a-f]{tail}"),
        format!("e[1-9a-cef]({tail}){{2}}"),
        format!("ed[89][0-9a-f]{tail}"),
        format!("f0[9ab][0-9a-f]({tail}){{2}}"),
        format!("f[1-3]({tail}){{3}}"),
        format!("f48[0-9a-f]({tail}){{2}}"),
    ];
    characters.join("|")
}
