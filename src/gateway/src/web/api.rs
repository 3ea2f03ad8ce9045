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
use zephyrfs_client::Request;
use zephyrfs_proto::coordinator::{ComposeFileRequest, FileSource};
use zephyrfs_runtime::duration;

use super::{check_new_id, token_of};
use crate::failure::{Code, Failure, Result};
use crate::files::{COMPONENT, Expected, Files, Incoming, PATH, Revision, query_of, stream_of, text};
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
    let (files, query) = (
        gateway.files(token_of(&request)?, &request)?,
        query_of(&request.uri),
    );
    let call = match (list.as_str(), query.get("id")) {
        ("why", Some(id)) => Request::get(["why", "file", id]),
        (list @ ("folder" | "deleted-files" | "fsck"), _) => PARAMETERS
            .into_iter()
            .filter_map(|name| Some((name, query.get(name)?)))
            .fold(Request::get([list]), |call, (name, value)| {
                call.query(name, value)
            }),
        _ => return Code::NoSuchKey.fail("the lists are folder, deleted-files, fsck and why?id=ID"),
    };
    let text = files.ask::<Value>(call).await?.to_string();
    files.document("application/json", text).await
}

async fn receive<T: DeserializeOwned>(
    gateway: &Arc<Gateway>,
    request: &Parts,
    body: Body,
) -> Result<(Files, T)> {
    // Other sites can send forms without permission, but not this type.
    if !text(&request.headers, "content-type").is_some_and(|kind| kind.starts_with("application/json")) {
        return Code::InvalidArgument.fail("expected the header `Content-Type: application/json`");
    }
    let files = gateway.files(token_of(request)?, request)?;
    // Strangers must not hold a connection with a slow body.
    files
        .ask::<IgnoredAny>(Request::get(["uploads", "limits"]))
        .await?;
    let parse = |text: &str| serde_json::from_str(text).or_else(|error| Code::InvalidArgument.fail(error));
    Ok((
        files,
        Incoming::new(stream_of(body), Expected::default())
            .parse(MAX_BODY, &gateway.budgets, parse)
            .await?,
    ))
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
    let (
        files,
        Link {
            id,
            method,
            expires_in,
            version,
        },
    ) = receive(&gateway, &request, body).await?;
    let seconds = duration::parse(expires_in.as_deref().unwrap_or("1h"))
        .map(|span| span.as_secs().cast_signed())
        .filter(|seconds| (1..=MAX_LINK_SECONDS).contains(seconds));
    let expires_at = chrono::Utc::now().timestamp()
        + seconds.ok_or_else(|| Code::InvalidArgument.with("expires_in must be a duration from 1s to 7d"))?;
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
    let encoded = utf8_percent_encode(
        &id,
        if id.split('/').any(|name| matches!(name, "." | "..")) {
            COMPONENT
        } else {
            PATH
        },
    );
    let version = if version.is_empty() {
        version
    } else {
        format!("&version={}", utf8_percent_encode(&version, COMPONENT))
    };
    Ok(Json(
        json!({"path": format!("/files/{encoded}?link={link}{version}"), "expires_at": expires_at, "ends_with_process": !gateway.has_key_file}),
    ))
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
    check_new_id(&files, &to).await?;
    // The entries of two folders merge, so that an interrupted move can be repeated.
    let replaces = (!to.ends_with('/') || files.summary(&to).await?.is_some_and(|known| known.file_size > 0))
        .then(String::new);
    let sources = vec![FileSource {
        file_id: id,
        ..FileSource::default()
    }];
    match files
        .compose(&ComposeFileRequest {
            file_id: to.clone(),
            sources,
            remove_sources: true,
            replaces,
            ..ComposeFileRequest::default()
        })
        .await
    {
        Err(Failure {
            code: code @ Code::PreconditionFailed,
            ..
        }) => code.fail(format!("{to} exists; choose another name")),
        moved => moved.map(|()| StatusCode::NO_CONTENT),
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
    files
        .post(
            &["deleted-files", "restore"],
            &json!({"file_id": id, "version": version}),
        )
        .await
        .map(|()| StatusCode::NO_CONTENT)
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
