//! Refuses what the gateway does not do. Ignoring a header could drop a lock or encryption, and ignoring a parameter could store
//! an ACL as content. So all that is not listed here gets status 501.

use super::call::Call;
use crate::failure::{Code, Result};

const RESOURCES: &str = "delete location tagging uploadId uploads versioning versions";

const PARAMETERS: &str = "continuation-token delimiter encoding-type fetch-owner key-marker list-type marker max-buckets max-keys \
    max-parts max-uploads part-number-marker partNumber prefix start-after upload-id-marker version-id-marker x-id";

/// Without `x-amz-`.
const HEADERS: &str = "algorithm api-version checksum-algorithm checksum-crc32 checksum-crc32c checksum-crc64nvme checksum-mode checksum-sha1 \
    checksum-sha256 checksum-type content-sha256 copy-source copy-source-if-match copy-source-if-modified-since \
    copy-source-if-none-match copy-source-if-unmodified-since copy-source-range credential date decoded-content-length expires \
    mp-object-size request-payer sdk-checksum-algorithm security-token signature signedheaders tagging-directive te trailer user-agent";

/// Checks a request, and returns the parameter that selects its operation; empty if there is none.
pub(super) fn resource_of(call: &Call) -> Result<&str> {
    let has = |list: &str, name: &str| list.split(' ').any(|known| known == name);
    for (header, value) in &call.request.headers {
        let Some(name) = header.as_str().strip_prefix("x-amz-") else {
            continue;
        };
        let is_supported = match (name, value.as_bytes().to_ascii_lowercase().as_slice()) {
            ("acl", b"" | b"private" | b"bucket-owner-full-control")
            | ("storage-class", b"standard")
            | ("tagging", b"")
            | ("metadata-directive", b"copy" | b"replace")
            | ("object-ownership", b"bucketownerenforced")
            | ("bucket-object-lock-enabled", b"false") => true,
            // There are no locks to bypass.
            ("bypass-governance-retention", _) => true,
            _ => name.starts_with("meta-") || has(HEADERS, name),
        };
        if !is_supported {
            return Code::NotImplemented.fail(format!("the header {header}, or its value, is not supported"));
        }
    }
    let mut resource = "";
    for (name, value) in &call.query {
        let is_header = name.starts_with("response-") || name.to_lowercase().starts_with("x-amz-");
        if has(RESOURCES, name) && resource.is_empty() {
            resource = name;
        } else if !(is_header || has(PARAMETERS, name) || name == "versionId" && value == "null") {
            return Code::NotImplemented.fail(format!("the parameter {name} is not supported"));
        }
    }
    Ok(resource)
}
