//! Files over plain HTTP, and the file manager.

mod api;
mod page;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use percent_encoding::utf8_percent_encode;
use zephyrfs_client::relay::NameRules;
use zephyrfs_client::{Outcome, Token};

use crate::failure::{Code, Result, found};
use crate::files::{
    COMPONENT, CallerFiles, Conditions, Expected, Incoming, Revision, WriteTarget, describe, query_of, set,
    stream_of, text,
};
use crate::gateway::Gateway;
use crate::secrets::Grant;

pub(crate) fn router() -> Router<Arc<Gateway>> {
    let unknown = async || Code::NoSuchKey.with("files are at /files/ID; S3 has a port of its own");
    let form =
        async || Code::MethodNotAllowed.with("send the file as the body of PUT, as `curl -T FILE` does");
    page::router()
        .nest("/api", api::router())
        .route("/files/{*id}", get(file).put(file).delete(file).post(form))
        .fallback(unknown)
}

/// There are no cookies, so other sites cannot make a browser send credentials.
fn token_of(request: &Parts) -> Result<Option<Token>> {
    let parse = |value: &str| {
        let token = value
            .split_once(' ')
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .and_then(|(_, token)| token.parse().ok());
        token.ok_or_else(|| Code::Unauthenticated.with("expected the header `Authorization: Bearer TOKEN`"))
    };
    text(&request.headers, "authorization").map(parse).transpose()
}

async fn file(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
    request: Parts,
    body: Body,
) -> Result<Response> {
    let query = query_of(&request.uri);
    let version = query.get("version").map_or("", String::as_str);
    let link = query.get("link");
    let method = if request.method == Method::HEAD {
        "GET"
    } else {
        request.method.as_str()
    };
    let token = match link {
        Some(link) => {
            let grant = Grant {
                method,
                id: &id,
                version,
            };
            gateway
                .secrets
                .open_link(link, &grant, chrono::Utc::now().timestamp())?
        }
        None => token_of(&request)?,
    };
    let files = gateway.files(token, &request)?;
    match method {
        "GET" => {}
        _ if !version.is_empty() => {
            return Code::InvalidArgument.fail("an earlier version can only be read or restored");
        }
        "PUT" => return put(&files, id, &request, body).await,
        _ => {
            files.delete(&id, &Conditions::of(&request.headers, "")).await?;
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
    }
    let revision = if version.is_empty() {
        Revision::Current
    } else {
        Revision::Version(version)
    };
    let object = files.open(&id, revision).await?;
    if id.ends_with('/') && object.digests.size == 0 {
        return Code::InvalidArgument
            .fail("this is a folder; list it with /api/folder?delimiter=/&prefix=ID");
    }
    let mut response = files.respond(&object, &request, None).await?;
    let headers = response.headers_mut();
    if query.contains_key("download") {
        let name = utf8_percent_encode(id.rsplit('/').next().unwrap_or(&id), COMPONENT);
        set(
            headers,
            "content-disposition",
            &format!("attachment; filename*=UTF-8''{name}"),
        )?;
    }
    if !headers.contains_key("cache-control") {
        set(headers, "cache-control", "private, no-cache")?;
    }
    // Without authentication, other sites could load any file as a script or an image.
    if link.is_none() {
        set(headers, "cross-origin-resource-policy", "same-origin")?;
    }
    Ok(response)
}

async fn put(files: &CallerFiles, id: String, request: &Parts, body: Body) -> Result<Response> {
    let mut ending = describe(&request.headers)?;
    let expected = Expected {
        size: body.size_hint().exact(),
        ..Expected::of(&request.headers)?
    };
    if id.ends_with('/') && expected.size != Some(0) {
        return Code::InvalidArgument
            .fail("an id that ends with a slash is a folder; add the name of the file");
    }
    files.check_target(&id, NameRules::BROWSER).await?;
    let conditions = Conditions::of(&request.headers, "");
    let Some(condition) = found(files.write_condition(&id, &conditions).await)? else {
        return Code::PreconditionFailed.fail("the file does not exist");
    };
    ending.condition = condition;
    let content = Incoming::new(stream_of(body), expected).matching_id(&id);
    let stored = files.store(WriteTarget::at_start(id, ending), content).await?;
    let status = if stored.outcome == Outcome::New {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    };
    Ok((status, [("etag", stored.digests.quoted())]).into_response())
}
