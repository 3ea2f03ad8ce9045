//! Calls about files. Most are those of the coordinator, which browsers may not reach.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zephyrfs_client::api::{FileList, WhyKind};
use zephyrfs_client::proxy::{MoveRules, NameRules, Placement, PolicyComparison};
use zephyrfs_proto::coordinator::RestoreFileRequest;
use zephyrfs_runtime::duration;
use zephyrfs_server::parameters::{Place, Route};

use super::routes::RouteTable;
use super::token_of;
use crate::failure::{Code, Failure, Result};
use crate::files::{
    COMPONENT, CallerFiles, Expected, Incoming, PATH, Revision, check_spelling, query_of, stream_of, text,
};
use crate::gateway::Gateway;
use crate::secrets::{Grant, MAX_LINK_SECONDS};

const MAX_BODY: usize = 32 << 10;

/// A list of the coordinator, with the parameters that the gateway passes on.
struct List {
    path: &'static str,
    kind: FileList,
    parameters: &'static [&'static str],
}

const LISTS: [List; 3] = [
    List {
        path: "/api/folder",
        kind: FileList::Folder,
        parameters: &[
            "prefix",
            "delimiter",
            "start_after",
            "at",
            "exact",
            "with_sizes",
            "with_copies",
            "with_later",
            "skip_unknown",
            "limit",
            "page_token",
        ],
    },
    List {
        path: "/api/deleted-files",
        kind: FileList::Deleted,
        parameters: &["prefix", "with_updates", "limit", "page_token"],
    },
    List {
        path: "/api/fsck",
        kind: FileList::Health,
        parameters: &["prefix", "unhealthy", "limit", "page_token"],
    },
];

pub(super) fn routes() -> RouteTable {
    let call = |path, fields| Route::new(Method::POST, path).with(Place::Body(""), fields);
    let explanation = Route::new(Method::GET, "/api/why").with(Place::Query, &["id"]);
    let comparison = Route::new(Method::GET, "/api/policy-changes").with(Place::Query, &["id", "to"]);
    let mut routes = RouteTable::default()
        .add(call("/api/move", &["id", "to"]), post(rename))
        .add(call("/api/restore", &["id", "version"]), post(restore))
        // Any parameter of these two may be meant to limit the access that they grant.
        .add(
            call("/api/links", &["id", "method", "expires_in", "version"]).with_strict_query(),
            post(link),
        )
        .add(call("/api/access-key", &[]).with_strict_query(), post(access_key))
        .add(explanation, get(why))
        .add(comparison, get(policy_changes));
    for list in &LISTS {
        let route = Route::new(Method::GET, list.path).with(Place::Query, list.parameters);
        routes = routes.add(route, get(move |gateway, request| read(list, gateway, request)));
    }
    routes
}

async fn read(list: &List, State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let files = gateway.files(token_of(&request)?, &request)?;
    let query = query_of(&request.uri);
    let parameters = list
        .parameters
        .iter()
        .filter_map(|&name| Some((name, query.get(name)?.clone())))
        .collect();
    let text = files
        .look_up(files.api().forward_page(list.kind, parameters))
        .await?
        .to_string();
    files.document("application/json", text).await
}

async fn why(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let files = gateway.files(token_of(&request)?, &request)?;
    let query = query_of(&request.uri);
    let Some(id) = query.get("id") else {
        return Code::NoSuchKey.fail("name the file, as in why?id=ID");
    };
    let answer = files
        .look_up(files.api().why(WhyKind::File, id).json_quietly())
        .await?;
    let text = answer.into_response().body.to_string();
    files.document("application/json", text).await
}

/// Says what a file or a whole folder would lose under another name. A folder moves entry by entry, so no single move can.
async fn policy_changes(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Json<Value>> {
    let files = gateway.files(token_of(&request)?, &request)?;
    let query = query_of(&request.uri);
    let (Some(id), Some(to)) = (query.get("id"), query.get("to")) else {
        return Code::InvalidArgument.fail("name both ids, as in policy-changes?id=OLD&to=NEW");
    };
    let is_file = !id.ends_with('/') && files.summary(id).await?.is_some();
    let spelled = |name: &str| {
        if is_file || name.ends_with('/') {
            name.to_owned()
        } else {
            format!("{name}/")
        }
    };
    let id = spelled(id);
    let to = spelled(to);
    let api = files.api();
    let policies = files.look_up(PolicyComparison::read(&api, &id, &to)).await?;
    let changes: Vec<String> = policies.changes(&[&id]).iter().map(ToString::to_string).collect();
    Ok(Json(json!({"changes": changes})))
}

async fn receive<T: DeserializeOwned>(
    gateway: &Arc<Gateway>,
    request: &Parts,
    body: Body,
) -> Result<(CallerFiles, T)> {
    // Other sites can send forms without permission, but not this type.
    if !text(&request.headers, "content-type").is_some_and(|kind| kind.starts_with("application/json")) {
        return Code::InvalidArgument.fail("expected the header `Content-Type: application/json`");
    }
    let files = gateway.files(token_of(request)?, request)?;
    // Strangers must not hold a connection with a slow body.
    files.look_up(files.api().upload_limits(None)).await?;
    let parse = |text: &str| serde_json::from_str(text).or_else(|error| Code::InvalidArgument.fail(error));
    let incoming = Incoming::new(stream_of(body), Expected::default());
    let document = incoming.parse(MAX_BODY, &gateway.budgets, parse).await?;
    Ok((files, document))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Link {
    id: String,
    method: Option<String>,
    expires_in: Option<String>,
    #[serde(default)]
    version: String,
}

async fn link(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Json<Value>> {
    let (files, link) = receive(&gateway, &request, body).await?;
    let Link {
        id,
        method,
        expires_in,
        version,
    } = link;
    let seconds = duration::parse(expires_in.as_deref().unwrap_or("1h"))
        .map(|span| span.as_secs().cast_signed())
        .filter(|seconds| (1..=MAX_LINK_SECONDS).contains(seconds))
        .ok_or_else(|| Code::InvalidArgument.with("expires_in must be a duration from 1s to 7d"))?;
    let expires_at = chrono::Utc::now().timestamp() + seconds;
    let grant = Grant {
        method: method.as_deref().unwrap_or("GET"),
        id: &id,
        version: &version,
    };
    // The author should learn of a mistake, rather than the recipient.
    match (grant.method, grant.version) {
        ("GET", "") => drop(files.open(&id, Revision::Current).await?),
        ("GET", version) => drop(files.open(&id, Revision::Version(version)).await?),
        ("PUT" | "DELETE", "") => drop(files.summary(&id).await?),
        _ => return Code::InvalidArgument.fail("method must be GET, or without a version PUT or DELETE"),
    }
    let link = gateway
        .secrets
        .link(&grant, token_of(&request)?.as_ref(), expires_at)
        .map_err(Failure::internal)?;
    // Browsers resolve dots between slashes.
    let has_dots = id.split('/').any(|name| matches!(name, "." | ".."));
    let encoded = utf8_percent_encode(&id, if has_dots { COMPONENT } else { PATH });
    let version = if version.is_empty() {
        version
    } else {
        format!("&version={}", utf8_percent_encode(&version, COMPONENT))
    };
    Ok(Json(json!({
        "path": format!("/files/{encoded}?link={link}{version}"),
        "expires_at": expires_at,
        "ends_with_process": !gateway.has_key_file,
    })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Move {
    id: String,
    to: String,
}

async fn rename(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<StatusCode> {
    let (files, Move { id, to }) = receive(&gateway, &request, body).await?;
    if id.ends_with('/') != to.ends_with('/') {
        return Code::InvalidArgument.fail("only the id of a folder ends with a slash");
    }
    check_spelling(&to, NameRules::BROWSER)?;
    // A file may move into a new folder that takes its name.
    if let Some(clash) = files.find_clash(&to, NameRules::BROWSER).await?
        && (clash.stored() != id || id.ends_with('/'))
    {
        return Err(clash.into());
    }
    let is_folder = to.ends_with('/');
    // A file is never replaced, so its size does not matter.
    let replaced = if is_folder {
        files.summary(&to).await?
    } else {
        None
    };
    let replaced_size = replaced.map_or(0, |entry| entry.file_size.unsigned_abs());
    let placement = Placement {
        source: &id,
        target: &to,
        moves: true,
        may_replace: MoveRules::BROWSER.may_replace(is_folder, replaced_size),
    };
    match placement.carry_out(&files.api()).await? {
        Some(_) => Ok(StatusCode::NO_CONTENT),
        None => Code::PreconditionFailed.fail(format!("{to} exists; choose another name")),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Restore {
    id: String,
    version: String,
}

async fn restore(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<StatusCode> {
    let (files, Restore { id, version }) = receive(&gateway, &request, body).await?;
    // The id may have a spelling that only other interfaces permit.
    if let Some(clash) = files.find_clash(&id, NameRules::BROWSER).await? {
        return Err(clash.into());
    }
    let restoration = RestoreFileRequest {
        file_id: id,
        version,
        replaces: None,
    };
    files.api().restore_file(&restoration).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// A key has all rights of its token, so a field that is meant to limit them must not be ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoFields {}

async fn access_key(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Json<Value>> {
    receive::<Option<NoFields>>(&gateway, &request, body).await?;
    let token =
        token_of(&request)?.ok_or_else(|| Code::Unauthenticated.with("an access key needs a token"))?;
    if !gateway.has_key_file {
        return Code::NotImplemented.fail("access keys need a gateway with --gateway-key");
    }
    let (id, secret) = gateway.secrets.access_key(&token).map_err(Failure::internal)?;
    Ok(Json(json!({"access_key_id": id, "secret_access_key": secret})))
}
