//! Calls about files. Most are those of the coordinator, which browsers may not reach.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::get;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zephyrfs_client::api::{FileList, WhyKind};
use zephyrfs_client::proxy::PolicyComparison;
use zephyrfs_proto::coordinator::FilePolicy;
use zephyrfs_runtime::UtcTime;
use zephyrfs_runtime::duration;
use zephyrfs_server::parameters::{Place, Route};

use super::routes::RouteTable;
use super::visitor::own_files;
use crate::failure::{Code, Failure, Result};
use crate::files::{CallerFiles, Expected, Incoming, query_of, stream_of, text};
use crate::gateway::Gateway;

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
    let explanation = Route::new(Method::GET, "/api/why").with(Place::Query, &["id"]);
    let comparison = Route::new(Method::GET, "/api/policy-changes").with(Place::Query, &["id", "to"]);
    let moments = Route::new(Method::GET, "/api/mass-changes").with(Place::Query, &["folder"]);
    let mut routes = RouteTable::default()
        .add(Route::new(Method::GET, "/api/account"), get(account))
        .add(explanation, get(why))
        .add(moments, get(mass_changes))
        .add(comparison, get(policy_changes));
    for list in &LISTS {
        let route = Route::new(Method::GET, list.path).with(Place::Query, list.parameters);
        routes = routes.add(route, get(move |gateway, request| read(list, gateway, request)));
    }
    super::credentials::add_routes(routes)
}

async fn read(list: &List, State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let files = own_files(&gateway, &request)?;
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
    let files = own_files(&gateway, &request)?;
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

/// Lists the moments before a large part of a folder was deleted or replaced.
async fn mass_changes(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let files = own_files(&gateway, &request)?;
    let folder = query_of(&request.uri).remove("folder").unwrap_or_default();
    let changes = files.look_up(files.api().mass_changes(&folder)).await?;
    answer(&files, &changes).await
}

/// Says what a file or a whole folder would lose under another name. A folder moves entry by entry, so no single move can.
async fn policy_changes(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Json<Value>> {
    let files = own_files(&gateway, &request)?;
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

/// Tells the file manager who its user is, and what to offer.
async fn account(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let files = own_files(&gateway, &request)?;
    let caller = files.look_up(files.api().caller()).await?;
    let policies = files.look_up(files.api().policies()).await?;
    let describe = |policy: FilePolicy| {
        json!({
            "prefix": policy.prefix.trim_start_matches('/'),
            "includes_file": policy.includes_file,
            "quota": policy.quota,
            "used": policy.used_bytes,
            "history": policy.history_bytes,
            "history_budget": policy.history_budget,
            "keep_deleted": duration::parse(&policy.keep_deleted).map(|span| span.as_secs()),
        })
    };
    let account = json!({
        "is_operators_sign_in": super::credentials::is_operators_sign_in(&caller),
        "name": caller.name,
        "user": caller.user,
        "readable": caller.readable,
        "writable": caller.writable,
        "named_files": caller.named_files,
        "keep_deleted": caller.keep_deleted_seconds,
        "policies": Vec::from_iter(policies.items.into_iter().map(describe)),
        "shared_history": policies.shared_history_bytes,
        "shared_history_budget": policies.shared_history_budget,
        "has_access_keys": gateway.has_key_file,
        // The clock of a browser may be wrong.
        "now": UtcTime::now().as_seconds(),
    });
    answer(&files, &account).await
}

/// Answers with JSON that may be long.
pub(super) async fn answer(files: &CallerFiles, value: &(impl Serialize + Sync)) -> Result<Response> {
    let text = serde_json::to_string(value).map_err(Failure::internal)?;
    files.document("application/json", text).await
}

/// Reads the JSON of a request that has a token of its own.
pub(super) async fn receive<T: DeserializeOwned>(
    gateway: &Arc<Gateway>,
    request: &Parts,
    body: Body,
) -> Result<(CallerFiles, T)> {
    let files = own_files(gateway, request)?;
    let document = receive_with(&files, request, body).await?;
    Ok((files, document))
}

pub(super) async fn receive_with<T: DeserializeOwned>(
    files: &CallerFiles,
    request: &Parts,
    body: Body,
) -> Result<T> {
    receive_up_to(MAX_BODY, files, request, body).await
}

pub(super) async fn receive_up_to<T: DeserializeOwned>(
    max_bytes: usize,
    files: &CallerFiles,
    request: &Parts,
    body: Body,
) -> Result<T> {
    // Other sites can send forms without permission, but not this type.
    if !text(&request.headers, "content-type").is_some_and(|kind| kind.starts_with("application/json")) {
        return Code::InvalidArgument.fail("expected the header `Content-Type: application/json`");
    }
    // Strangers must not hold a connection with a slow body.
    files.look_up(files.api().upload_limits(None)).await?;
    let parse = |text: &str| serde_json::from_str(text).or_else(|error| Code::InvalidArgument.fail(error));
    let incoming = Incoming::new(stream_of(body), Expected::default());
    incoming.parse(max_bytes, &files.gateway.budgets, parse).await
}
