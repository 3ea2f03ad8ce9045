//! S3 keys, and the list in which a user revokes sign-ins, devices and keys.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::{delete, get, post};
use serde::Deserialize;
use serde_json::{Value, json};
use zephyrfs_proto::rest::{CallerRecord, CreateCredentialRequest, CredentialKind};
use zephyrfs_server::parameters::{Place, Route};
use zephyrfs_tls::{SIGN_IN_SUFFIX, token_id};

use super::api::{answer, receive};
use super::routes::RouteTable;
use super::visitor::{own_files, token_of};
use crate::failure::{Code, Failure, Result};
use crate::files::{CallerFiles, text};
use crate::gateway::Gateway;

pub(super) fn add_routes(routes: RouteTable) -> RouteTable {
    // Any parameter may be meant to limit the access that it grants.
    let creation = Route::new(Method::POST, "/api/access-key")
        .with(Place::Body(""), &["name", "folder"])
        .with_strict_query();
    routes
        .add(creation, post(access_key))
        .add(Route::new(Method::DELETE, "/api/sign-in"), delete(end_sign_in))
        .add(Route::new(Method::GET, "/api/credentials"), get(list))
        .add(
            Route::new(Method::DELETE, "/api/credentials/{*id}"),
            delete(revoke),
        )
}

/// Returns true if the caller stands for a user, whose keys and links then get tokens of their own.
pub(super) async fn manages_credentials(files: &CallerFiles) -> Result<bool> {
    let caller = files.look_up(files.api().caller()).await?;
    Ok(caller.user.is_some_and(|user| user.manages_credentials))
}

/// Returns true for the short-lived token from `coordinator token sign-in`.
pub(super) fn is_operators_sign_in(caller: &CallerRecord) -> bool {
    caller.is_operator && caller.expires_at.is_some() && caller.name.ends_with(SIGN_IN_SUFFIX)
}

/// Its link is in the browser's history, and opens all files.
async fn end_sign_in(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<StatusCode> {
    let files = own_files(&gateway, &request)?;
    let caller = files.look_up(files.api().caller()).await?;
    let bearer = text(&request.headers, "authorization").and_then(|value| value.split_once(' '));
    let Some((_, token)) = bearer.filter(|_| is_operators_sign_in(&caller)) else {
        return Code::InvalidArgument.fail("this token is not from `coordinator token sign-in`");
    };
    files.api().revoke_token(token_id(token.trim())).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// A field that is meant to limit the rights of a key must not be ignored.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct NewKey {
    name: Option<String>,
    folder: Option<String>,
}

async fn access_key(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Json<Value>> {
    let (files, new) = receive::<Option<NewKey>>(&gateway, &request, body).await?;
    let NewKey { name, folder } = new.unwrap_or_default();
    let mut token =
        token_of(&request)?.ok_or_else(|| Code::Unauthenticated.with("an access key needs a token"))?;
    if !gateway.has_key_file {
        return Code::NotImplemented.fail("access keys need a gateway with --gateway-key");
    }
    let caller = files.look_up(files.api().caller()).await?;
    if is_operators_sign_in(&caller) {
        return Code::InvalidArgument.fail(
            "this sign-in ends within hours, and its key would too; add yourself as a user, and create the key with that link",
        );
    }
    if caller.user.is_some_and(|user| user.manages_credentials) {
        let credential = CreateCredentialRequest {
            name: name.unwrap_or_else(|| "S3 key".to_owned()),
            kind: CredentialKind::S3Key,
            folder,
        };
        let created = files.api().create_credential(&credential).await?;
        token = created.token.parse().map_err(Failure::internal)?;
    } else if name.is_some() || folder.is_some() {
        return Code::InvalidArgument.fail(
            "name and folder need the sign-in of a user; the key of any other token has all its rights",
        );
    }
    let (id, secret) = gateway.secrets.access_key(&token).map_err(Failure::internal)?;
    Ok(Json(json!({"access_key_id": id, "secret_access_key": secret})))
}

async fn list(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let files = own_files(&gateway, &request)?;
    let items = files.look_up(files.api().credentials()).await?.items;
    answer(&files, &json!({"items": items})).await
}

async fn revoke(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
    request: Parts,
) -> Result<StatusCode> {
    own_files(&gateway, &request)?
        .api()
        .revoke_credential(&id)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}
