//! Calls about files. Most are those of the coordinator, which browsers may not reach.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use zephyrfs_client::api::{FileList, WhyKind};
use zephyrfs_client::relay::{MoveRules, NameRules, Placement};
use zephyrfs_proto::coordinator::RestoreFileRequest;
use zephyrfs_runtime::duration;

use super::token_of;
use crate::failure::{Code, Failure, Result};
use crate::files::{COMPONENT, CallerFiles, Expected, Incoming, PATH, Revision, query_of, stream_of, text};
use crate::gateway::Gateway;
use crate::secrets::{Grant, MAX_LINK_SECONDS};

const MAX_BODY: usize = 32 << 10;

const PARAMETERS: [&str; 9] = [
    "prefix",
    "delimiter",
    "start_after",
    "at",
    "exact",
    "with_sizes",
    "with_copies",
    "limit",
    "page_token",
];

pub(super) fn router() -> Router<Arc<Gateway>> {
    Router::new()
        .route("/links", post(link))
        .route("/move", post(rename))
        .route("/restore", post(restore))
        .route("/access-key", post(access_key))
        .route("/{list}", get(read))
}

async fn read(
    State(gateway): State<Arc<Gateway>>,
    Path(list): Path<String>,
    request: Parts,
) -> Result<Response> {
    let files = gateway.files(token_of(&request)?, &request)?;
    let query = query_of(&request.uri);
    let list = match (list.as_str(), query.get("id")) {
        ("why", Some(id)) => {
            let answer = files
                .look_up(files.api().why(WhyKind::File, id).json_quietly())
                .await?;
            let text = answer.into_response().body.to_string();
            return files.document("application/json", text).await;
        }
        ("folder", _) => FileList::Folder,
        ("deleted-files", _) => FileList::Deleted,
        ("fsck", _) => FileList::Health,
        _ => return Code::NoSuchKey.fail("the lists are folder, deleted-files, fsck and why?id=ID"),
    };
    let parameters = PARAMETERS
        .into_iter()
        .filter_map(|name| Some((name, query.get(name)?.clone())))
        .collect();
    let text = files
        .look_up(files.api().forward_page(list, parameters))
        .await?
        .to_string();
    files.document("application/json", text).await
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
    files.check_name(&to, NameRules::BROWSER).await?;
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
    let restoration = RestoreFileRequest {
        file_id: id,
        version,
        replaces: None,
    };
    files.api().restore_file(&restoration).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn access_key(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Json<Value>> {
    receive::<IgnoredAny>(&gateway, &request, body).await?;
    let token =
        token_of(&request)?.ok_or_else(|| Code::Unauthenticated.with("an access key needs a token"))?;
    if !gateway.has_key_file {
        return Code::NotImplemented.fail("access keys need a gateway with --gateway-key");
    }
    let (id, secret) = gateway.secrets.access_key(&token).map_err(Failure::internal)?;
    Ok(Json(json!({"access_key_id": id, "secret_access_key": secret})))
}
