//! Uploads from a signed form in a browser.

pub(super) mod file_name;
pub(super) mod parser;
pub(super) mod policy;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use percent_encoding::utf8_percent_encode;
use tokio::time::timeout;
use zephyrfs_client::Url;

use super::address::lacks_bucket;
use super::call::{Call, Credentials, credentials_of};
use super::encryption::{ENCRYPTION, with_encryption};
use super::features::check_header;
use super::objects::headers_of;
use super::tags::{TAGGING_HEADER, Tags};
use super::versions::locks::LOCK_HEADERS;
use super::versions::with_new_version;
use super::{old_signature, signature};
use crate::failure::{Code, Result};
use crate::files::{ByteStream, CONTENT_HEADERS, Digests, Expected, Incoming, PATH, set, stream_of, text};
use crate::gateway::Gateway;
use parser::Form;
use policy::Policy;
use zephyrfs_runtime::UtcTime;

/// Time for the fields to arrive. Their sender may be a stranger, who must not hold a connection for long.
const FIELDS_TIMEOUT: Duration = Duration::from_secs(10);

type Fields = BTreeMap<String, String>;

pub(super) fn is_form(request: &Parts) -> bool {
    const TYPE: &str = "multipart/form-data";
    let has_type = |stated: &str| {
        stated
            .get(..TYPE.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(TYPE))
    };
    // With a query, it may be another operation whose object has this type.
    request.method == Method::POST
        && request.uri.query().is_none_or(str::is_empty)
        && text(&request.headers, "content-type").is_some_and(has_type)
}

pub(super) async fn upload(gateway: &Arc<Gateway>, mut request: Parts, body: Body) -> Result<Response> {
    let mut address = gateway.s3_hosts.address_of(&request)?;
    if address.bucket.is_empty() {
        return Err(lacks_bucket());
    }
    if !address.key.is_empty() {
        return Code::MethodNotAllowed.fail("send a form to the address of its bucket");
    }
    let content_type = text(&request.headers, "content-type").unwrap_or_default();
    let Ok(form) = timeout(FIELDS_TIMEOUT, Form::read(content_type, stream_of(body))).await else {
        return Code::RequestTimeout.fail("the fields of the form have not arrived in time");
    };
    let Form {
        mut fields,
        file_name,
        content,
    } = form?;

    // As in S3, the conditions of the policy apply to the result.
    file_name::expand(&mut fields, &file_name)?;
    address.key = fields.get("key").cloned().unwrap_or_default();
    if address.key.is_empty() || address.key.ends_with('/') {
        return Code::InvalidArgument
            .fail("the form needs a field `key` that names a file, before the field `file`");
    }
    let (credentials, policy) = authenticate(gateway, &fields).await?;
    credentials.check_page(gateway, &request).await?;
    let stated_bucket = fields.insert("bucket".to_owned(), address.bucket.clone());
    if stated_bucket.is_some_and(|stated| stated != address.bucket) {
        return Code::AccessDenied.fail("the form is for another bucket");
    }
    policy.check(&fields, UtcTime::now().as_seconds())?;

    let files = gateway.s3_files(credentials.token, &request)?;
    let location = location_of(&request, &address.key, gateway.has_tls);
    // The signature does not cover the request's own headers.
    request.headers = headers_from(&fields)?;
    let mut call = Call::of_caller(files, request, address)?;
    call.key_id = credentials.key_id;
    let checksum = call.checksum()?;
    let expected = Expected {
        algorithm: checksum.as_ref().map(|checksum| checksum.algorithm),
        checksum: Arc::new(checksum.map(|checksum| checksum.value.into()).unwrap_or_default()),
        ..Expected::of(&call.request.headers)?
    };
    let content = Incoming::new(within(content, policy.sizes), expected);
    let store = async {
        let stored = call.store_object(content).await?;
        let response = confirm(&call, &fields, &stored.digests, &location).await?;
        with_new_version(
            with_encryption(response, stored.is_encrypted),
            stored.version_id.as_deref(),
        )
    };
    call.with_expiration(Box::pin(store)).await
}

/// Checks the signature of the policy.
async fn authenticate(gateway: &Gateway, fields: &Fields) -> Result<(Credentials, Policy)> {
    let field = |name: &str| {
        let missing = || {
            Code::InvalidArgument.with(format!(
                "the form needs the field {name}, before the field `file`"
            ))
        };
        fields.get(name).map(String::as_str).ok_or_else(missing)
    };
    let Some(encoded) = fields.get("policy") else {
        return Code::AccessDenied.fail("a form needs a signed policy, before the field `file`");
    };
    let credentials = if let Some(key_id) = fields.get("awsaccesskeyid") {
        let signature = field("signature")?;
        let credentials = credentials_of(gateway, key_id).await?;
        old_signature::check(&credentials.secret, encoded, signature)?;
        credentials
    } else {
        if field("x-amz-algorithm")? != signature::REQUEST_ALGORITHM {
            return Code::InvalidArgument.fail(format!(
                "x-amz-algorithm must be {}",
                signature::REQUEST_ALGORITHM
            ));
        }
        let (key_id, scope) = field("x-amz-credential")?.split_once('/').unwrap_or_default();
        let time = field("x-amz-date")?;
        let signature = field("x-amz-signature")?;
        let credentials = credentials_of(gateway, key_id).await?;
        signature::check_policy(&credentials.secret, scope, time, encoded, signature)?;
        credentials
    };
    Ok((credentials, Policy::parse(encoded)?))
}

/// Returns the headers of an equal `PUT`. Only the fields that describe the new object become one, so no form can copy an object.
pub(super) fn headers_from(fields: &Fields) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (field, value) in fields {
        let name = if field == "acl" { "x-amz-acl" } else { field };
        check_header(name, value.as_bytes())?;
        let is_kept = [
            "content-type",
            "content-md5",
            "x-amz-acl",
            ENCRYPTION,
            TAGGING_HEADER,
        ]
        .contains(&name)
            || CONTENT_HEADERS.contains(&name)
            || LOCK_HEADERS.contains(&name)
            || name.starts_with("x-amz-meta-")
            || name.starts_with("x-amz-checksum-");
        if is_kept {
            set(&mut headers, name, value)?;
        } else if name == "tagging" {
            let document = quick_xml::de::from_str(value).map_err(|error| Code::MalformedXML.with(error))?;
            set(
                &mut headers,
                TAGGING_HEADER,
                &Tags::of_document(document)?.to_header(),
            )?;
        }
    }
    Ok(headers)
}

/// Fails as soon as the content is too large, or at its end if it is too small.
pub(super) fn within(content: ByteStream, sizes: RangeInclusive<u64>) -> ByteStream {
    let (smallest, largest) = sizes.into_inner();
    let checked = stream::try_unfold((content, 0), move |(mut content, size)| async move {
        let Some(bytes) = content.try_next().await? else {
            if size < smallest {
                return Code::EntityTooSmall
                    .fail(format!("the form needs a file of at least {smallest} bytes"));
            }
            return Ok(None);
        };
        let size = size + bytes.len() as u64;
        if size > largest {
            return Code::EntityTooLarge.fail(format!("the form takes a file of at most {largest} bytes"));
        }
        Ok(Some((bytes, (content, size))))
    });
    checked.boxed()
}

/// Returns the URL of the new object.
fn location_of(request: &Parts, key: &str, has_tls: bool) -> String {
    let is_secure = has_tls || text(&request.headers, "x-forwarded-proto") == Some("https");
    let scheme = if is_secure { "https" } else { "http" };
    let host = text(&request.headers, "host").unwrap_or_default();
    let bucket_path = request.uri.path().trim_end_matches('/');
    format!(
        "{scheme}://{host}{bucket_path}/{}",
        utf8_percent_encode(key, PATH)
    )
}

/// Answers in the way that the form asks for.
async fn confirm(call: &Call, fields: &Fields, digests: &Digests, location: &str) -> Result<Response> {
    let mut headers = headers_of(digests)?;
    let redirect = fields
        .get("success_action_redirect")
        .or_else(|| fields.get("redirect"));
    let target = redirect.and_then(|url| Url::parse(url).ok());
    if let Some(mut target) = target.filter(|url| matches!(url.scheme(), "http" | "https")) {
        target
            .query_pairs_mut()
            .append_pair("bucket", &call.bucket)
            .append_pair("key", &call.key)
            .append_pair("etag", &digests.quoted());
        set(&mut headers, "location", target.as_str())?;
        return Ok((StatusCode::SEE_OTHER, headers).into_response());
    }
    set(&mut headers, "location", location)?;
    Ok(match fields.get("success_action_status").map(String::as_str) {
        Some("200") => headers.into_response(),
        Some("201") => {
            let result = call
                .names()
                .text("Location", location)
                .text("ETag", digests.quoted());
            (
                StatusCode::CREATED,
                headers,
                call.answer("PostResponse", result).await?,
            )
                .into_response()
        }
        _ => (StatusCode::NO_CONTENT, headers).into_response(),
    })
}
