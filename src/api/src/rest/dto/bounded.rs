//! Request values with limits, as components of the OpenAPI description.
//!
//! The service enforces the limits, which are settings. The types in `proto` name the components. Their schemas are
//! filled in with the current limits when the description is built.

use utoipa::openapi::schema::AdditionalProperties;
use utoipa::openapi::{Components, ObjectBuilder, OneOfBuilder, Ref, RefOr, Schema, Type};
use utoipa::{Number, ToSchema};
use zephyrfs_core::command::PAGE;
use zephyrfs_core::event::ChangeKind;
use zephyrfs_core::row::NodeStatus;
use zephyrfs_service::{Limits, MAX_NAMED_CHUNKS};

use crate::rest::span::SPAN_PATTERN;

/// No control characters.
const NO_CONTROL_CHARACTERS: &str = "^[^\\u0000-\\u001f\\u007f-\\u009f]*$";

/// Anything but NUL.
const NO_NUL: &str = "^[^\\u0000]*$";

/// Text that a header transports unchanged: printable ASCII without spaces at the ends.
const HEADER_TEXT: &str = "^[!-~]([ -~]*[!-~])?$";

/// Defines the schema of each component.
macro_rules! components {
    ($($name:ident: $schema:expr;)*) => {
        /// Adds the schemas of all components to a description, with the current limits.
        pub(in crate::rest) fn fill_in(components: &mut Components, limits: &Limits) {
            $({
                let build: fn(&Limits) -> Schema = $schema;
                components
                    .schemas
                    .insert(super::$name::name().into_owned(), RefOr::T(build(limits)));
            })*
            bound_shared_requests(components, limits);
        }
    };
}

components! {
    Id: |limits| described(
        text(NO_CONTROL_CHARACTERS).min_length(Some(1)).max_length(Some(limits.max_id_length)),
        "The length is counted in bytes of UTF-8. Control characters are not allowed.",
    );
    FileId: |limits| described(
        text(NO_CONTROL_CHARACTERS).min_length(Some(1)).max_length(Some(limits.for_files().max_id_length)),
        "Like `Id`, but uploaded files can have longer ones.",
    );
    FilePrefix: |limits| described(
        text(NO_CONTROL_CHARACTERS).max_length(Some(limits.for_files().max_id_length)),
        "Like `FileId`, but can be empty.",
    );
    FilePageToken: |limits| described(
        text(&page_token_pattern()).max_length(Some(limits.for_files().max_id_length.saturating_mul(2))),
        "`next_page_token` of the previous page. Empty for the first page.",
    );
    StagedPageToken: |limits| described(
        text(&pair_token_pattern()).max_length(Some(limits.for_files().max_id_length.saturating_mul(4).saturating_add(1))),
        "`next_page_token` of the previous page. Empty for the first page.",
    );
    OptionalId: |limits| described(
        text(NO_CONTROL_CHARACTERS).max_length(Some(limits.max_id_length)),
        "Like `Id`, but can be empty.",
    );
    Hash: |limits| described(
        text(NO_CONTROL_CHARACTERS).max_length(Some(limits.max_id_length)),
        "Any algorithm and encoding. The coordinator only compares hashes.",
    );
    FileName: |limits| described(
        text(NO_NUL).max_length(Some(limits.max_name_length)),
        "Any text without NUL. The length is counted in bytes of UTF-8.",
    );
    Reason: |limits| described(
        text(NO_NUL).max_length(Some(limits.max_name_length)),
        "Any text without NUL. The length is counted in bytes of UTF-8.",
    );
    Addresses: |limits| array(
        Schema::from(text(NO_CONTROL_CHARACTERS).min_length(Some(1)).max_length(Some(limits.max_address_length))),
        0,
        limits.max_addresses_per_node,
    );
    Capabilities: |limits| {
        let name = text(NO_CONTROL_CHARACTERS).min_length(Some(1)).max_length(Some(limits.max_capability_length));
        let value = text(NO_NUL).max_length(Some(limits.max_capability_length));
        ObjectBuilder::new()
            .schema_type(Type::Object)
            .property_names(Some(name))
            .additional_properties(Some(AdditionalProperties::from(RefOr::T(value.into()))))
            .max_properties(Some(limits.max_capabilities_per_node))
            .into()
    };
    NodeIds: |limits| array(reference("Id"), 1, limits.max_node_ids_per_request);
    ChunkList: |limits| array(reference("ChunkMetadata"), 0, limits.max_chunks_per_file);
    FileList: |limits| array(reference("RegisterFileRequest"), 1, limits.max_files_per_request);
    ByteCount: |_| whole_number(0, i64::MAX.unsigned_abs());
    FileSize: |limits| whole_number(0, limits.max_file_size.min(i64::MAX.unsigned_abs()));
    ChunkSize: |limits| whole_number(0, limits.max_chunk_size.min(i64::MAX.unsigned_abs()));
    ChunkIndex: |_| whole_number(0, i32::MAX.unsigned_abs().into());
    Count: |_| whole_number(0, i64::MAX.unsigned_abs());
    Percent: |_| described(
        ObjectBuilder::new().schema_type(Type::Number).minimum(Some(0)),
        "0 to 100. Higher values, such as the sum of several CPU cores, count as 100.",
    );
    Span: |_| text(SPAN_PATTERN).into();
    PageToken: |limits| described(
        text(&page_token_pattern()).max_length(Some(limits.max_id_length.saturating_mul(2))),
        "`next_page_token` of the previous page. Empty for the first page.",
    );
    TaskPageToken: |limits| described(
        text(&pair_token_pattern()).max_length(Some(limits.max_id_length.saturating_mul(4).saturating_add(1))),
        "`next_page_token` of the previous page. Empty for the first page.",
    );
    PageLimit: |limits| whole_number(1, limits.max_page_size as u64);
    NamedChunkCount: |_| whole_number(0, MAX_NAMED_CHUNKS.into());
    IdempotencyKey: |limits| text(HEADER_TEXT)
        .min_length(Some(1))
        .max_length(Some(limits.max_id_length))
        .into();
    BatchIdempotencyKey: |limits| text(HEADER_TEXT)
        .min_length(Some(1))
        .max_length(Some(limits.max_batch_key_length()))
        .into();
    FileTag: |limits| text("^\"[!#-~]+\"$")
        .min_length(Some(3))
        .max_length(Some(limits.max_id_length + 2))
        .into();
    AnyVersion: |_| one_of(&["*"]);
    Operation: |_| one_of(&["add", "remove"]);
    NodeStatusWord: |_| one_of(&NodeStatus::ALL.map(NodeStatus::as_str));
    TaskStateWord: |_| one_of(&["pending", "issued"]);
    ChangeKindWord: |_| one_of(&ChangeKind::ALL.map(ChangeKind::as_str));
}

/// Adds limits to the requests that are generated from gRPC messages, in which every field is optional and unlimited.
fn bound_shared_requests(components: &mut Components, limits: &Limits) {
    let files = |name| RefOr::T(array(reference(name), 1, limits.max_files_per_request));
    let nodes = || RefOr::T(array(reference("Id"), 0, limits.max_node_ids_per_request));
    let nullable = |name| {
        let null = ObjectBuilder::new().schema_type(Type::Null);
        RefOr::T(OneOfBuilder::new().item(null).item(reference(name)).into())
    };
    for (message, field, mut schema, is_required) in [
        ("BeginUploadsRequest", "uploads", files("NewUpload"), true),
        ("BeginUploadsRequest", "avoid_nodes", nodes(), false),
        ("BeginCheckedUploadRequest", "avoid_nodes", nodes(), false),
        (
            "IssueTicketsRequest",
            "operation",
            RefOr::T(one_of(&["read", "write", "delete"])),
            true,
        ),
        ("IssueTicketsRequest", "file_id", reference("FilePrefix"), false),
        ("IssueTicketsRequest", "upload_id", reference("OptionalId"), false),
        (
            "IssueTicketsRequest",
            "chunks",
            RefOr::T(array(reference("ChunkOnNode"), 0, PAGE)),
            false,
        ),
        ("ChunkOnNode", "chunk_id", reference("Id"), true),
        ("ChunkOnNode", "node_id", reference("Id"), true),
        ("ChunkOnNode", "file_id", reference("FilePrefix"), false),
        ("ChunkOnNode", "upload_id", reference("OptionalId"), false),
        (
            "FindChunksRequest",
            "chunk_ids",
            RefOr::T(array(reference("Id"), 0, PAGE)),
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
        let Some(RefOr::T(Schema::Object(message))) = components.schemas.get_mut(message) else {
            continue;
        };
        let description = match message.properties.get(field) {
            Some(RefOr::T(Schema::Object(old))) => old.description.clone(),
            Some(RefOr::T(Schema::Array(old))) => old.description.clone(),
            _ => None,
        };
        match &mut schema {
            RefOr::Ref(new) => new.description = description.unwrap_or_default(),
            RefOr::T(Schema::Array(new)) => new.description = description,
            RefOr::T(Schema::Object(new)) => new.description = description,
            RefOr::T(Schema::OneOf(new)) => new.description = description,
            RefOr::T(_) => {}
        }
        message.properties.insert(field.to_owned(), schema);
        message.required.extend(is_required.then(|| field.to_owned()));
    }
}

fn reference(name: &str) -> RefOr<Schema> {
    RefOr::Ref(Ref::from_schema_name(name))
}

fn text(pattern: &str) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .pattern(Some(pattern))
}

fn described(schema: ObjectBuilder, description: &str) -> Schema {
    schema.description(Some(description)).into()
}

fn one_of(values: &[&str]) -> Schema {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(values.iter().copied()))
        .into()
}

fn whole_number(minimum: u64, maximum: u64) -> Schema {
    let number = |number| Number::UInt(usize::try_from(number).unwrap_or(usize::MAX));
    ObjectBuilder::new()
        .schema_type(Type::Integer)
        .minimum(Some(number(minimum)))
        .maximum(Some(number(maximum)))
        .into()
}

fn array(items: impl Into<RefOr<Schema>>, min_items: usize, max_items: usize) -> Schema {
    let mut array = utoipa::openapi::Array::new(items);
    array.min_items = Some(min_items).filter(|min| *min > 0);
    array.max_items = Some(max_items);
    Schema::Array(array)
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
