//! Files over plain HTTP, and the file manager.

mod api;
mod page;
mod routes;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::{Path, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::middleware::map_request_with_state;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{delete, get, post, put};
use percent_encoding::utf8_percent_encode;
use zephyrfs_client::proxy::NameRules;
use zephyrfs_client::{Moment, Outcome, Token};
use zephyrfs_proto::rest::UploadChecks;
use zephyrfs_runtime::duration;
use zephyrfs_server::parameters::{Place, Route};

use crate::failure::{Code, Result, found};
use crate::files::{
    COMPONENT, CallerFiles, Conditions, Expected, Incoming, Revision, WriteTarget, check_spelling, describe,
    query_of, set, stream_of, text,
};
use crate::gateway::Gateway;
use crate::secrets::Grant;
use routes::RouteTable;

const FILE_PATH: &str = "/files/{*id}";

pub(crate) fn router(gateway: Arc<Gateway>) -> Router<Arc<Gateway>> {
    let unknown = async || Code::NoSuchKey.with("files are at /files/ID; S3 has a port of its own");
    let unknown_list =
        async || Code::NoSuchKey.with("the lists are folder, deleted-files, fsck and why?id=ID");
    let form =
        async || Code::MethodNotAllowed.with("send the file as the body of PUT, as `curl -T FILE` does");
    routes()
        .into_router()
        .route(FILE_PATH, post(form))
        .route("/api/{list}", get(unknown_list))
        .merge(page::router())
        .fallback(unknown)
        .layer(map_request_with_state(gateway, check_host))
}

/// Returns all routes that read or change files.
fn routes() -> RouteTable {
    let read = Route::new(Method::GET, FILE_PATH).with(Place::Query, &["link", "version", "at", "download"]);
    let write = |method| {
        Route::new(method, FILE_PATH).with(Place::Query, &["link"]).with(
            Place::Header,
            &["If-Match", "If-None-Match", "If-Unmodified-Since"],
        )
    };
    api::routes()
        .add(read, get(read_file))
        .add(write(Method::PUT), put(store_file))
        .add(write(Method::DELETE), delete(delete_file))
}

async fn check_host(State(gateway): State<Arc<Gateway>>, request: Request) -> Result<Request> {
    let (head, body) = request.into_parts();
    gateway.check_host(&head.headers).await?;
    Ok(Request::from_parts(head, body))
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

/// Returns the files with the rights of the request's link, or else of its token.
fn files_for(gateway: &Arc<Gateway>, request: &Parts, grant: &Grant<'_>) -> Result<CallerFiles> {
    let token = match query_of(&request.uri).get("link") {
        Some(link) => gateway
            .secrets
            .open_link(link, grant, chrono::Utc::now().timestamp())?,
        None => token_of(request)?,
    };
    gateway.files(token, request)
}

/// Parses `at` as the lists of the coordinator do.
fn moment_of(text: &str) -> Result<Moment> {
    if let Ok(time) = chrono::DateTime::parse_from_rfc3339(text.trim()) {
        return Ok(Moment::Time(time.into()));
    }
    match duration::parse(text) {
        Some(age) => Ok(Moment::Ago(age)),
        None => Code::InvalidArgument
            .fail("at: must be a time such as 2030-01-31T12:00:00Z, or an age such as 10m"),
    }
}

async fn read_file(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
    request: Parts,
) -> Result<Response> {
    let query = query_of(&request.uri);
    let version = query.get("version").map_or("", String::as_str);
    let link = query.get("link");
    let grant = Grant {
        method: "GET",
        id: &id,
        version,
    };
    let files = files_for(&gateway, &request, &grant)?;
    let moment = query.get("at").map(|text| moment_of(text)).transpose()?;
    let revision = match (&moment, version) {
        (None, "") => Revision::Current,
        (None, version) => Revision::Version(version),
        // A link acts with its author's token, which could read the whole history.
        (Some(_), _) if link.is_some() => {
            return Code::AccessDenied.fail("at: a link gives no access to other versions of its file");
        }
        (Some(moment), "") => Revision::At(moment),
        (Some(_), _) => return Code::InvalidArgument.fail("give either `at` or `version`"),
    };
    let (files, object) = match revision {
        Revision::Current if link.is_none() && !request.headers.contains_key("authorization") => {
            files.open_without_credentials(&id, &request).await?
        }
        Revision::Current if link.is_none() => files.open_own_or_public(&id, &request).await?,
        _ => {
            let object = files.open(&id, revision).await?;
            (files, object)
        }
    };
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
        let rule = if files.is_public() {
            "no-cache"
        } else {
            "private, no-cache"
        };
        set(headers, "cache-control", rule)?;
    }
    // Without authentication, other sites could load any file as a script or an image.
    if link.is_none() && !files.is_public() {
        set(headers, "cross-origin-resource-policy", "same-origin")?;
    }
    Ok(response)
}

async fn delete_file(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
    request: Parts,
) -> Result<StatusCode> {
    let grant = Grant {
        method: "DELETE",
        id: &id,
        version: "",
    };
    let files = files_for(&gateway, &request, &grant)?;
    files.delete(&id, &Conditions::of(&request.headers, "")).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn store_file(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
    request: Parts,
    body: Body,
) -> Result<Response> {
    let grant = Grant {
        method: "PUT",
        id: &id,
        version: "",
    };
    let files = files_for(&gateway, &request, &grant)?;
    let mut ending = describe(&request.headers)?;
    let expected = Expected {
        size: body.size_hint().exact(),
        ..Expected::of(&request.headers)?
    };
    if id.ends_with('/') && expected.size != Some(0) {
        return Code::InvalidArgument
            .fail("an id that ends with a slash is a folder; add the name of the file");
    }
    check_spelling(&id, NameRules::BROWSER)?;
    let conditions = Conditions::of(&request.headers, "");
    // Unlike S3 clients, a browser or `curl -T` does not mean to remove what it leaves out.
    ending.merges_metadata = true;
    let mut content = Incoming::new(stream_of(body), expected).matching_id(&id);
    let mut target = WriteTarget::at_start(id, ending);
    let checks = UploadChecks {
        has_free_name: true,
        ..UploadChecks::default()
    };
    let small = files.store_small(&target, &mut content, &conditions, checks);
    let stored = if let Some(stored) = small.await? {
        stored
    } else {
        files.check_target(&target.id, NameRules::BROWSER).await?;
        let Some(condition) = found(files.write_condition(&target.id, &conditions).await)? else {
            return Code::PreconditionFailed.fail("the file does not exist");
        };
        target.ending.condition = condition;
        files.store(target, content).await?
    };
    let status = if stored.outcome == Outcome::New {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    };
    Ok((status, [("etag", stored.digests.quoted())]).into_response())
}
