//! The S3 API. An object is the file `BUCKET/KEY`.

mod acl;
mod address;
mod attributes;
mod buckets;
mod call;
mod chunked;
mod completion;
mod copy;
mod cors;
mod deletions;
mod encryption;
mod features;
mod form;
mod lifecycle;
mod listing;
mod multipart;
mod objects;
mod old_signature;
mod settings;
mod signature;
mod tags;
#[cfg(test)]
mod tests;
mod versions;
mod xml;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::State;
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::failure::{Code, Failure, Result};
use crate::gateway::Gateway;
pub(crate) use address::S3Hosts;
use call::Call;
pub(crate) use call::is_signed_link;
use cors::CrossOrigin;
pub(crate) use lifecycle::expiration::ExpiryCache;
use xml::Xml;

pub(crate) fn router() -> Router<Arc<Gateway>> {
    Router::new().fallback(serve)
}

async fn serve(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Response {
    let id = format!("{:016X}", rand::random::<u64>());
    let waits = request.headers.contains_key("expect");
    let is_empty = body.is_end_stream();
    let page = CrossOrigin::of(&gateway, &request);
    let response = if request.method == Method::OPTIONS {
        cors::preflight(page)
            .await
            .unwrap_or_else(|failure| error(failure, &id))
    } else {
        // A page must be able to read errors too.
        let (permission, answer) = tokio::join!(cors::permission(page), answer(&gateway, request, body));
        (permission, answer.unwrap_or_else(|failure| error(failure, &id))).into_response()
    };
    // After a response without `100 Continue`, the AWS CLI takes its status for that of all later ones on the connection.
    let close = if waits && (is_empty || !response.status().is_success()) {
        Some([("connection", "close")])
    } else {
        None
    };
    (
        [("x-amz-request-id", id)],
        [("vary", cors::VARY)],
        close,
        response,
    )
        .into_response()
}

fn error(failure: Failure, request_id: &str) -> Response {
    let code = if failure.code == Code::Unauthenticated {
        Code::InvalidAccessKeyId
    } else {
        failure.code
    };
    let error = Xml::default()
        .text("Code", format!("{code:?}"))
        .text("Message", &failure.message)
        .text("RequestId", request_id);
    failure.respond(
        code.status(),
        ([("content-type", xml::TYPE)], error.into_document("Error")),
    )
}

async fn answer(gateway: &Arc<Gateway>, request: Parts, body: Body) -> Result<Response> {
    if form::is_form(&request) {
        return form::upload(gateway, request, body).boxed().await;
    }
    if !call::is_signed(&request) {
        return read_public(gateway, request).boxed().await;
    }
    let call = Call::new(gateway, request).await?;
    let resource = features::resource_of(&call)?;
    let operation = match (call.bucket.as_str(), call.key.as_str()) {
        ("", "") if call.request.method == Method::GET && resource.is_empty() => call.list_buckets().boxed(),
        ("", _) => return Err(address::lacks_bucket()),
        (_, "") => bucket_operation(&call, resource, body)?,
        _ => object_operation(&call, resource, body)?,
    };
    if call.reports_expiration(resource) {
        return call.with_expiration(operation).await;
    }
    operation.await
}

/// Answers a request without a signature.
async fn read_public(gateway: &Arc<Gateway>, request: Parts) -> Result<Response> {
    let unsigned = || Code::AccessDenied.with("S3 requests need a signature, except to read a public object");
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return Err(unsigned());
    }
    let call = Call::public(gateway, request)?;
    // Anyone could otherwise make a link that shows an object as another type.
    let sets_headers = call.query.keys().any(|name| name.starts_with("response-"));
    // Only the current file is public.
    let names_version = call.parameter("versionId").is_some();
    if call.key.is_empty() || sets_headers || names_version || !features::resource_of(&call)?.is_empty() {
        return Err(unsigned());
    }
    call.get_object().await.map_err(|failure| match failure.code {
        Code::AccessDenied | Code::Unauthenticated => unsigned(),
        _ => failure,
    })
}

type Operation<'c> = BoxFuture<'c, Result<Response>>;

fn bucket_operation<'c>(call: &'c Call, resource: &'c str, body: Body) -> Result<Operation<'c>> {
    Ok(match (call.request.method.as_str(), resource) {
        ("PUT", "") => call.create_bucket(body).boxed(),
        ("DELETE", "") => call.delete_bucket().boxed(),
        ("HEAD", "") | ("GET", "location") => call.locate_bucket().boxed(),
        ("GET", "") => call.list_objects().boxed(),
        ("GET", "versions") => call.list_versions().boxed(),
        ("GET", "versioning") => call.get_versioning().boxed(),
        ("PUT", "versioning") => call.put_versioning(body).boxed(),
        ("GET", "object-lock") => call.get_lock_configuration().boxed(),
        ("PUT", "object-lock") => call.put_lock_configuration(body).boxed(),
        ("GET", "uploads") => call.list_uploads().boxed(),
        ("POST", "delete") => call.delete_objects(body).boxed(),
        ("GET", "acl") => call.get_acl().boxed(),
        ("PUT", "acl") => call.put_acl(body).boxed(),
        ("GET", "policy") => call.get_policy().boxed(),
        ("PUT", "policy") => {
            return Code::NotImplemented.fail(
                "bucket policies cannot be set; an operator makes a folder public or private with \
                 `coordinator policy set FOLDER/ --public on` or `off`",
            );
        }
        ("GET", "cors") => call.get_cors().boxed(),
        ("PUT", "cors") => call.put_cors(body).boxed(),
        ("DELETE", "cors") => call.delete_cors().boxed(),
        ("GET", "encryption") => call.get_bucket_encryption().boxed(),
        ("PUT", "encryption") => call.put_bucket_encryption(body).boxed(),
        ("DELETE", "encryption") => call.delete_bucket_encryption().boxed(),
        ("GET", "tagging") => call.get_bucket_tags().boxed(),
        ("PUT", "tagging") => call.put_bucket_tags(body).boxed(),
        ("DELETE", "tagging") => call.delete_bucket_tags().boxed(),
        ("GET", "lifecycle") => call.get_lifecycle().boxed(),
        ("PUT", "lifecycle") => call.put_lifecycle(body).boxed(),
        ("DELETE", "lifecycle") => call.delete_lifecycle().boxed(),
        ("GET" | "DELETE", _) => call.fixed_setting(resource).boxed(),
        _ => return Err(call.unsupported(resource)),
    })
}

fn object_operation<'c>(call: &'c Call, resource: &str, body: Body) -> Result<Operation<'c>> {
    Ok(match (call.request.method.as_str(), resource) {
        ("GET" | "HEAD", "") => call.get_object().boxed(),
        ("PUT", "") if call.parameter("partNumber").is_some() => {
            return Code::InvalidArgument.fail("a part needs an uploadId");
        }
        ("PUT", "") if call.header(copy::COPY_SOURCE).is_some() => call.copy_object().boxed(),
        ("PUT", "") => call.put_object(body).boxed(),
        ("DELETE", "") => call.delete_object().boxed(),
        ("GET", "acl") => call.get_acl().boxed(),
        ("PUT", "acl") => call.put_acl(body).boxed(),
        ("GET", "attributes") => call.get_attributes().boxed(),
        ("GET", "legal-hold") => call.get_legal_hold().boxed(),
        ("PUT", "legal-hold") => call.put_legal_hold(body).boxed(),
        ("GET", "retention") => call.get_retention().boxed(),
        ("PUT", "retention") => call.put_retention(body).boxed(),
        ("GET", "tagging") => call.get_tags().boxed(),
        ("PUT", "tagging") => call.put_tags(body).boxed(),
        ("DELETE", "tagging") => call.delete_tags().boxed(),
        ("POST", "uploads") => call.create_upload().boxed(),
        ("PUT", "uploadId") => call.put_part(body).boxed(),
        ("GET", "uploadId") => call.list_parts().boxed(),
        ("POST", "uploadId") => call.complete_upload(body).boxed(),
        ("DELETE", "uploadId") => call.abort_upload().boxed(),
        _ => return Err(call.unsupported(resource)),
    })
}
