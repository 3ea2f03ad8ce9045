//! Refuses the features of S3 that the gateway lacks.
//!
//! SDKs keep adding harmless headers, so unknown ones are ignored. But ignoring one could drop a lock or encryption, so whole
//! families of them get status 501, including their future members. An unknown parameter may select another operation: an older
//! gateway would take `PUT /bucket/key?acl` for an upload. So writes refuse those, and only reads ignore them.

use axum::http::Method;
use zephyrfs_proto::rest::NULL_VERSION;

use super::call::Call;
use super::encryption::AES256;
use super::old_signature::is_part_of_link;
use super::versions::LOCK_ENABLED;
use super::versions::locks::LOCK_HEADERS;
use crate::failure::{Code, Result};
use crate::files::Algorithm;

/// Parameters that select an operation, whether or not the gateway has it.
pub(super) const RESOURCES: &[&str] = &[
    "abac",
    "accelerate",
    "acl",
    "analytics",
    "annotation",
    "annotations",
    "attributes",
    "cors",
    "delete",
    "encryption",
    "intelligent-tiering",
    "inventory",
    "legal-hold",
    "lifecycle",
    "location",
    "logging",
    "metadataConfiguration",
    "metadataTable",
    "metrics",
    "notification",
    "object-lock",
    "ownershipControls",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "replication",
    "requestPayment",
    "restore",
    "retention",
    "select",
    "session",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versioning",
    "versions",
    "website",
];

/// Parameters that are arguments of an operation.
const PARAMETERS: &[&str] = &[
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "key-marker",
    "list-type",
    "marker",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
    "partNumber",
    "prefix",
    "start-after",
    "upload-id-marker",
    "version-id-marker",
    "x-id",
];

/// A header is refused if its name contains one of these, unless [`check_header`] knows it.
const REFUSED_FAMILIES: &[&str] = &[
    "-encryption",
    "-object-lock",
    "-grant-",
    "-if-",
    "-expected-",
    "-rename-",
    "-write-offset",
    "-checksum",
    "-redirect-",
];

/// Checks a request, and returns the parameter that selects its operation; empty if there is none.
pub(super) fn resource_of(call: &Call) -> Result<&str> {
    let is_read = matches!(call.request.method, Method::GET | Method::HEAD);
    call.check_encryption_headers()?;
    call.check_acl_name()?;
    for (name, value) in &call.request.headers {
        check_header(name.as_str(), value.as_bytes())?;
    }
    let mut resource = "";
    for name in call.query.keys() {
        let is_supported = match name.as_str() {
            _ if RESOURCES.contains(&name.as_str()) => std::mem::replace(&mut resource, name).is_empty(),
            "versionId" => true,
            _ => is_read || is_argument(name),
        };
        if !is_supported {
            return Code::NotImplemented.fail(format!("the parameter {name} is not supported here"));
        }
    }
    check_versions_and_locks(call, resource)?;
    Ok(resource)
}

/// Refuses a version or a lock in an operation that would ignore it.
fn check_versions_and_locks(call: &Call, resource: &str) -> Result<()> {
    let operation = (call.request.method.as_str(), resource);
    let is_object = !call.key.is_empty();
    let takes_version = matches!(
        operation,
        ("GET" | "HEAD" | "DELETE", "") | (_, "attributes" | "legal-hold" | "retention" | "tagging")
    );
    // Clients name `null` wherever they have it from a list.
    let names_version = call.parameter("versionId").is_some_and(|id| id != NULL_VERSION);
    if names_version && !(is_object && takes_version) {
        return Code::NotImplemented.fail("the parameter versionId is not supported here");
    }
    let takes_lock = is_object && matches!(operation, ("PUT", "") | ("POST", "uploads"));
    if !takes_lock && LOCK_HEADERS.iter().any(|name| call.header(name).is_some()) {
        return Code::NotImplemented
            .fail("only a request that creates an object or an upload can have the headers of a lock");
    }
    if call.is_true(LOCK_ENABLED) && (is_object || operation != ("PUT", "")) {
        return Code::NotImplemented.fail(format!("only the creation of a bucket takes {LOCK_ENABLED}"));
    }
    Ok(())
}

/// Checks a header, or a field of a form. Some pass only with the values that describe what the gateway does anyway.
pub(super) fn check_header(header: &str, value: &[u8]) -> Result<()> {
    let Some(name) = header.strip_prefix("x-amz-") else {
        return Ok(());
    };
    let is_one_of = |accepted: &[&str]| {
        accepted
            .iter()
            .any(|text| value.eq_ignore_ascii_case(text.as_bytes()))
    };
    let is_supported = match name {
        "server-side-encryption" => value == AES256.as_bytes(),
        "server-side-encryption-bucket-key-enabled" => is_one_of(&["false"]),
        "bucket-object-lock-enabled" => is_one_of(&["false", "true"]),
        "acl" => is_one_of(&["", "private", "public-read", "bucket-owner-full-control"]),
        "metadata-directive" | "tagging-directive" => is_one_of(&["COPY", "REPLACE"]),
        "object-ownership" => is_one_of(&["BucketOwnerEnforced"]),
        "storage-class" => is_one_of(&["", "STANDARD"]),
        "checksum-algorithm"
        | "checksum-mode"
        | "checksum-type"
        | "sdk-checksum-algorithm"
        | "copy-source-if-match"
        | "copy-source-if-modified-since"
        | "copy-source-if-none-match"
        | "copy-source-if-unmodified-since" => true,
        _ if name.starts_with("meta-") || LOCK_HEADERS.contains(&header) => true,
        _ if name.starts_with("checksum-") => Algorithm::ALL.iter().any(|known| known.header() == header),
        _ => !REFUSED_FAMILIES.iter().any(|family| header.contains(family)),
    };
    if !is_supported {
        return Code::NotImplemented.fail(format!("the header {header}, or its value, is not supported"));
    }
    Ok(())
}

fn is_argument(name: &str) -> bool {
    let sets_response_header = name.starts_with("response-");
    // `Call` has copied these to the headers, so they have been checked there.
    let is_request_header = name.to_lowercase().starts_with("x-amz-");
    sets_response_header || is_request_header || is_part_of_link(name) || PARAMETERS.contains(&name)
}
