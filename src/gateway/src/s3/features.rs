//! Refuses the features of S3 that the gateway lacks.
//!
//! Ignoring a header could drop a lock or encryption. Ignoring a parameter could store an ACL as content, because
//! `PUT /bucket/key?acl` would look like an upload. So all that is not listed here gets status 501.

use super::call::Call;
use crate::failure::{Code, Result};

/// Parameters that select an operation.
const RESOURCES: &[&str] = &[
    "delete",
    "location",
    "tagging",
    "uploadId",
    "uploads",
    "versioning",
    "versions",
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

/// Headers that may have any value, without their prefix `x-amz-`.
const HEADERS: &[&str] = &[
    "algorithm",
    "api-version",
    "checksum-algorithm",
    "checksum-crc32",
    "checksum-crc32c",
    "checksum-crc64nvme",
    "checksum-mode",
    "checksum-sha1",
    "checksum-sha256",
    "checksum-type",
    "content-sha256",
    "copy-source",
    "copy-source-if-match",
    "copy-source-if-modified-since",
    "copy-source-if-none-match",
    "copy-source-if-unmodified-since",
    "copy-source-range",
    "credential",
    "date",
    "decoded-content-length",
    "expires",
    "mp-object-size",
    "request-payer",
    "sdk-checksum-algorithm",
    "security-token",
    "signature",
    "signedheaders",
    "tagging-directive",
    "te",
    "trailer",
    "user-agent",
];

/// Checks a request, and returns the parameter that selects its operation; empty if there is none.
pub(super) fn resource_of(call: &Call) -> Result<&str> {
    for (header, value) in &call.request.headers {
        if let Some(name) = header.as_str().strip_prefix("x-amz-")
            && !is_supported_header(name, value.as_bytes())
        {
            return Code::NotImplemented.fail(format!("the header {header}, or its value, is not supported"));
        }
    }
    let mut resource = "";
    for (name, value) in &call.query {
        // A second resource is refused like an unknown parameter.
        if resource.is_empty() && RESOURCES.contains(&name.as_str()) {
            resource = name;
        } else if !is_supported_parameter(name, value) {
            return Code::NotImplemented.fail(format!("the parameter {name} is not supported"));
        }
    }
    Ok(resource)
}

/// Clients send some headers by default. Those pass with the values that describe what the gateway does anyway.
fn is_supported_header(name: &str, value: &[u8]) -> bool {
    let is_one_of = |accepted: &[&str]| {
        accepted
            .iter()
            .any(|text| value.eq_ignore_ascii_case(text.as_bytes()))
    };
    match name {
        "acl" => is_one_of(&["", "private", "bucket-owner-full-control"]),
        "bucket-object-lock-enabled" => is_one_of(&["false"]),
        "metadata-directive" => is_one_of(&["COPY", "REPLACE"]),
        "object-ownership" => is_one_of(&["BucketOwnerEnforced"]),
        "storage-class" => is_one_of(&["STANDARD"]),
        "tagging" => value.is_empty(),
        // There are no locks to bypass.
        "bypass-governance-retention" => true,
        _ => name.starts_with("meta-") || HEADERS.contains(&name),
    }
}

fn is_supported_parameter(name: &str, value: &str) -> bool {
    // `null` is the only version in a bucket without versioning.
    if name == "versionId" {
        return value == "null";
    }
    let sets_response_header = name.starts_with("response-");
    // `Call` has copied these to the headers, so they have been checked there.
    let is_request_header = name.to_lowercase().starts_with("x-amz-");
    sets_response_header || is_request_header || PARAMETERS.contains(&name)
}
