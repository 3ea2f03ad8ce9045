//! Files over plain HTTP, and the file manager.

mod api;
mod archive;
mod changes;
mod credentials;
mod entries;
mod links;
mod page;
mod routes;
#[cfg(test)]
mod tests;
mod uploads;
mod viewing;
mod visitor;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::{Path, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::middleware::{from_fn, map_request_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{delete, get, post, put};
use percent_encoding::utf8_percent_encode;
use zephyrfs_client::{Moment, Outcome};
use zephyrfs_proto::coordinator::WriteRules;
use zephyrfs_runtime::duration;
use zephyrfs_server::parameters::{Place, Route};

use crate::failure::{Code, Result, found};
use crate::files::{
    COMPONENT, Conditions, Expected, Incoming, Revision, WriteTarget, attributes_at, describe, query_of, set,
    stream_of,
};
use crate::gateway::Gateway;
use crate::secrets::Grant;
use routes::RouteTable;
use visitor::Visitor;
use zephyrfs_runtime::UtcTime;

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
        .layer(map_request_with_state(gateway, check_page))
        .layer(from_fn(viewing::explain_failures))
}

/// Returns all routes that read or change files.
fn routes() -> RouteTable {
    let read = Route::new(Method::GET, FILE_PATH).with(
        Place::Query,
        &["link", "content", "own", "version", "at", "download"],
    );
    let write = |method| {
        Route::new(method, FILE_PATH).with(Place::Query, &["link"]).with(
            Place::Header,
            &["If-Match", "If-None-Match", "If-Unmodified-Since"],
        )
    };
    [
        archive::add_routes,
        changes::add_routes,
        entries::add_routes,
        links::add_routes,
        uploads::add_routes,
    ]
    .iter()
    .fold(api::routes(), |routes, add| add(routes))
    .add(read, get(read_file))
    .add(
        write(Method::PUT).with(Place::Query, &["modified"]),
        put(store_file),
    )
    .add(
        write(Method::DELETE).with(Place::Query, &["with_folder"]),
        delete(delete_file),
    )
}

async fn check_page(State(gateway): State<Arc<Gateway>>, request: Request) -> Result<Request> {
    let (head, body) = request.into_parts();
    gateway.check_host(&head.headers).await?;
    gateway.check_origin(&head.headers).await?;
    Ok(Request::from_parts(head, body))
}

/// Returns the value of `Content-Disposition` that makes a browser save a response.
fn attachment(name: &str) -> String {
    format!(
        "attachment; filename*=UTF-8''{}",
        utf8_percent_encode(name, COMPONENT)
    )
}

/// Parses `at` as the lists of the coordinator do.
fn moment_of(text: &str) -> Result<Moment> {
    if let Some(time) = UtcTime::parse_rfc3339(text.trim()).and_then(UtcTime::to_system_time) {
        return Ok(Moment::Time(time));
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
    let grant = Grant {
        method: "GET",
        id: &id,
        version,
    };
    let visitor = Visitor::admit(&gateway, &request, &grant).await?;
    let files = visitor.files.clone();
    let has_link = visitor.has_link();
    let moment = query.get("at").map(|text| moment_of(text)).transpose()?;
    let revision = match (&moment, version) {
        (None, version) => Revision::named(version),
        // A link acts with its author's token, which could read the whole history.
        (Some(_), _) if has_link => {
            return Code::AccessDenied.fail("at: a link gives no access to other versions of its file");
        }
        (Some(moment), "") => Revision::At(moment),
        (Some(_), _) => return Code::InvalidArgument.fail("give either `at` or `version`"),
    };
    let opened = match revision {
        Revision::Current if !has_link && !request.headers.contains_key("authorization") => {
            files.clone().open_without_credentials(&id, &request).await
        }
        Revision::Current if !has_link => files.open_own_or_public(&id, &request).await,
        _ => files
            .open(&id, revision)
            .await
            .map(|object| (files.clone(), object)),
    };
    let (files, object) = match opened {
        Err(missing) if missing.code == Code::NoSuchKey && !has_link => {
            // Visitors may not search, and a failure of the search says less than the missing file.
            let Ok(Some(stored)) = files.other_spelling(&id).await else {
                return Err(missing);
            };
            let object = files.open(&stored, revision).await?;
            (files, object)
        }
        opened => opened?,
    };
    visitor.confirm_file(&object).await?;
    if id.ends_with('/') && object.digests.size == 0 {
        return Code::InvalidArgument
            .fail("this is a folder; list it with /api/folder?delimiter=/&prefix=ID");
    }
    let mut response = files.respond(&object, &request, None).await?;
    let headers = response.headers_mut();
    if query.contains_key("download") {
        let name = id.rsplit('/').next().unwrap_or(&id);
        set(headers, "content-disposition", &attachment(name))?;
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
    if !has_link && !files.is_public() {
        set(headers, "cross-origin-resource-policy", "same-origin")?;
    }
    if viewing::is_navigation(&request.headers) {
        return viewing::prepare(response).await;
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
    let files = Visitor::admit(&gateway, &request, &grant).await?.files;
    let folder = query_of(&request.uri).remove("with_folder");
    let conditions = Conditions::of(&request.headers, "");
    files.delete(id, folder, conditions).await?;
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
    let files = Visitor::admit(&gateway, &request, &grant).await?.files;
    let mut ending = describe(&request.headers)?;
    let expected = Expected {
        size: body.size_hint().exact(),
        ..Expected::of(&request.headers)?
    };
    if id.ends_with('/') && expected.size != Some(0) {
        return Code::InvalidArgument
            .fail("an id that ends with a slash is a folder; add the name of the file");
    }
    let conditions = Conditions::of(&request.headers, "");
    // Unlike S3 clients, a browser or `curl -T` does not mean to remove what it leaves out.
    ending.merges_metadata = true;
    let content = Incoming::new(stream_of(body), expected).matching_id(&id);
    let modified = query_of(&request.uri)
        .get("modified")
        .map(|text| text.parse())
        .transpose();
    let Ok(modified) = modified else {
        return Code::InvalidArgument.fail("modified: must be a time in Unix milliseconds");
    };
    let Some(condition) = found(files.put_condition(&id, &conditions).await)? else {
        return Code::PreconditionFailed.fail("the file does not exist");
    };
    ending.condition = condition;
    let target = WriteTarget {
        attributes: modified.map(|modified| attributes_at(&id, modified)),
        rules: files.rules(WriteRules::BROWSER),
        ..WriteTarget::at_start(id, ending)
    };
    let stored = files.store(target, content).await?;
    let status = if stored.outcome == Outcome::New {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    };
    Ok((status, [("etag", stored.digests.quoted())]).into_response())
}
