//! The S3 API, with path-style addresses. An object is the file `BUCKET/KEY`.

mod buckets;
mod call;
mod chunked;
mod completion;
mod features;
mod listing;
mod multipart;
mod objects;
mod signature;
#[cfg(test)]
mod tests;
mod xml;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use futures::FutureExt as _;

use crate::failure::{Code, Result};
use crate::gateway::Gateway;
use call::Call;
use xml::Xml;

pub(crate) fn router() -> Router<Arc<Gateway>> {
    Router::new().fallback(serve)
}

async fn serve(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Response {
    let id = format!("{:016X}", rand::random::<u64>());
    let waits = request.headers.contains_key("expect");
    let is_empty = body.is_end_stream();
    let response = answer(&gateway, request, body).await.unwrap_or_else(|failure| {
        let code = if failure.code == Code::Unauthenticated {
            Code::InvalidAccessKeyId
        } else {
            failure.code
        };
        let error = Xml::default()
            .text("Code", format!("{code:?}"))
            .text("Message", &failure.message)
            .text("RequestId", &id);
        failure.respond(
            code.status(),
            ([("content-type", xml::TYPE)], error.into_document("Error")),
        )
    });
    // After a response without `100 Continue`, the AWS CLI takes its status for that of all later ones on the connection.
    let close = if waits && (is_empty || !response.status().is_success()) {
        Some([("connection", "close")])
    } else {
        None
    };
    ([("x-amz-request-id", id)], close, response).into_response()
}

async fn answer(gateway: &Arc<Gateway>, request: Parts, body: Body) -> Result<Response> {
    let call = Call::new(gateway, request).await?;
    let method = call.request.method.as_str();
    let resource = features::resource_of(&call)?;
    let unsupported = || Code::NotImplemented.fail(format!("{method} is not supported for this resource"));
    let operation = match (call.bucket.as_str(), call.key.as_str()) {
        ("", "") if (method, resource) == ("GET", "") => call.list_buckets().boxed(),
        ("", _) => {
            return Code::MethodNotAllowed
                .fail("the path must start with a bucket; use path-style addresses");
        }
        (_, "") => match (method, resource) {
            ("PUT", "") => call.create_bucket(body).boxed(),
            ("DELETE", "") => call.delete_bucket().boxed(),
            ("HEAD", "") | ("GET", "location") => call.empty_setting("LocationConstraint").boxed(),
            ("GET", "versioning") => call.empty_setting("VersioningConfiguration").boxed(),
            ("GET", "" | "versions") => call.list_objects().boxed(),
            ("GET", "uploads") => call.list_uploads().boxed(),
            ("POST", "delete") => call.delete_objects(body).boxed(),
            _ => return unsupported(),
        },
        _ => match (method, resource) {
            ("GET" | "HEAD", "") => call.get_object().boxed(),
            ("PUT", "") if call.parameter("partNumber").is_some() => {
                return Code::InvalidArgument.fail("a part needs an uploadId");
            }
            ("PUT", "") if call.header(objects::COPY_SOURCE).is_some() => call.copy_object().boxed(),
            ("PUT", "") => call.put_object(body).boxed(),
            ("DELETE", "") => call.delete_object().boxed(),
            ("GET", "tagging") => call.get_tags().boxed(),
            ("POST", "uploads") => call.create_upload().boxed(),
            ("PUT", "uploadId") => call.put_part(body).boxed(),
            ("GET", "uploadId") => call.list_parts().boxed(),
            ("POST", "uploadId") => call.complete_upload(body).boxed(),
            ("DELETE", "uploadId") => call.abort_upload().boxed(),
            _ => return unsupported(),
        },
    };
    operation.await
}
