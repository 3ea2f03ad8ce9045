//! Makes, lists and withdraws links, and describes one to its holder.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::{delete, get, post};
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zephyrfs_client::Token;
use zephyrfs_client::proxy::{Condition, Ending};
use zephyrfs_proto::coordinator::WriteRules;
use zephyrfs_proto::rest::{CreateLinkRequest, LinkOperation, LinkRecord};
use zephyrfs_runtime::UtcTime;
use zephyrfs_runtime::duration;
use zephyrfs_server::parameters::{Place, Route};

use super::api::{answer, receive};
use super::credentials::manages_credentials;
use super::entries::Entry;
use super::routes::RouteTable;
use super::visitor::{bound_method, content_tag, listed_link_of, own_files, own_use_mark, token_of};
use crate::failure::{Code, Failure, Result};
use crate::files::{COMPONENT, CallerFiles, Incoming, PATH, Revision, WriteTarget};
use crate::gateway::Gateway;
use crate::secrets::{Grant, MAX_LINK_SECONDS, invalid_link};

const METHODS: [(&str, LinkOperation); 4] = [
    ("GET", LinkOperation::Read),
    ("PUT", LinkOperation::Write),
    ("DELETE", LinkOperation::Delete),
    ("DROP", LinkOperation::Drop),
];

const HOUR: i64 = 3_600;

pub(super) fn add_routes(routes: RouteTable) -> RouteTable {
    let fields = [
        "id",
        "method",
        "expires_in",
        "version",
        "max_size",
        "unlisted",
        "own_use",
    ];
    // Any parameter may be meant to limit the access that it grants.
    let creation = Route::new(Method::POST, "/api/links")
        .with(Place::Body(""), &fields)
        .with_strict_query();
    let description = Route::new(Method::GET, "/api/link").with(Place::Query, &["link"]);
    routes
        .add(creation, post(create))
        .add(Route::new(Method::GET, "/api/links"), get(list))
        .add(Route::new(Method::DELETE, "/api/links/{*id}"), delete(withdraw))
        .add(description, get(describe))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewLink {
    id: String,
    method: Option<String>,
    expires_in: Option<String>,
    #[serde(default)]
    version: String,
    #[serde(default)]
    max_size: u64,
    /// It needs no write, and cannot be withdrawn. The file manager shows and downloads files through such links.
    #[serde(default)]
    unlisted: bool,
    /// Its downloads from the address of this request do not count as those of a visitor.
    #[serde(default)]
    own_use: bool,
}

/// A link as its author sees it.
#[derive(Serialize)]
struct OwnLink {
    /// Names it in a withdrawal; `None` if it is unlisted.
    link_id: Option<String>,
    id: String,
    method: &'static str,
    /// Leads to the bytes: those of the file, or an archive of the folder.
    path: String,
    /// Leads to a page for people.
    page: Option<String>,
    expires_at: i64,
    ends_with_process: bool,
    max_size: u64,
    used_size: u64,
}

fn method_of(operation: LinkOperation) -> &'static str {
    let found = METHODS.iter().find(|(_, known)| *known == operation);
    found.map_or("GET", |(method, _)| method)
}

fn file_path(id: &str, version: &str, secret: &str) -> String {
    // Browsers resolve dots between slashes.
    let has_dots = id.split('/').any(|name| matches!(name, "." | ".."));
    let encoded = utf8_percent_encode(id, if has_dots { COMPONENT } else { PATH });
    let path = format!("/files/{encoded}?link={secret}");
    if version.is_empty() {
        return path;
    }
    format!("{path}&version={}", utf8_percent_encode(version, COMPONENT))
}

impl OwnLink {
    fn listed(gateway: &Gateway, record: LinkRecord, token: Option<&Token>) -> Result<Self> {
        let own_token = gateway.secrets.token_of_link(&record);
        let secret = gateway
            .secrets
            .listed_link(&record.id, own_token.as_ref().or(token), record.expires_at)
            .map_err(Failure::internal)?;
        let path = match record.operation {
            LinkOperation::Drop => format!("/api/uploads?link={secret}"),
            LinkOperation::Read if record.file_id.ends_with('/') => {
                let folder = utf8_percent_encode(&record.file_id, COMPONENT);
                format!("/api/archive?link={secret}&folder={folder}")
            }
            _ => file_path(&record.file_id, &record.version, &secret),
        };
        let has_page = matches!(record.operation, LinkOperation::Read | LinkOperation::Drop);
        Ok(Self {
            link_id: Some(record.id),
            id: record.file_id,
            method: method_of(record.operation),
            path,
            // Browsers send the fragment to no server, so it appears in no log.
            page: has_page.then(|| format!("/link#{secret}")),
            expires_at: record.expires_at,
            ends_with_process: !gateway.has_key_file,
            max_size: record.max_size,
            used_size: record.used_size,
        })
    }

    /// Without a record, nothing could tell a later file of the same name from this one. So `content` binds a reader to it.
    fn unlisted(
        gateway: &Gateway,
        link: CreateLinkRequest,
        content: Option<String>,
        token: Option<&Token>,
        expires_at: i64,
        own_request: Option<&Parts>,
    ) -> Result<Self> {
        let method = method_of(link.operation);
        let bound = content.as_deref().map(|content| bound_method(method, content));
        let grant = Grant {
            method: bound.as_deref().unwrap_or(method),
            id: &link.file_id,
            version: &link.version,
        };
        let secret = gateway
            .secrets
            .link(&grant, token, expires_at)
            .map_err(Failure::internal)?;
        let mut path = file_path(&link.file_id, &link.version, &secret);
        path.extend(content.map(|content| format!("&content={content}")));
        path.extend(own_request.map(|request| format!("&own={}", own_use_mark(gateway, request, &secret))));
        Ok(Self {
            link_id: None,
            id: link.file_id,
            method,
            path,
            page: None,
            expires_at,
            ends_with_process: !gateway.has_key_file,
            max_size: 0,
            used_size: 0,
        })
    }
}

impl NewLink {
    /// Returns the record to make, and its lifetime in seconds.
    fn checked(self) -> Result<(CreateLinkRequest, i64)> {
        let seconds = duration::parse(self.expires_in.as_deref().unwrap_or("1h"))
            .map(|span| span.as_secs().cast_signed())
            .filter(|seconds| (1..=MAX_LINK_SECONDS).contains(seconds))
            .ok_or_else(|| Code::InvalidArgument.with("expires_in must be a duration from 1s to 7d"))?;
        let method = self.method.as_deref().unwrap_or("GET");
        let operation = METHODS.iter().find(|(name, _)| *name == method);
        let operation = operation.map(|(_, operation)| *operation);
        let is_folder = self.id.ends_with('/');
        let has_version = !self.version.is_empty();
        let operation = match operation {
            Some(operation) if !has_version || operation == LinkOperation::Read && !is_folder => operation,
            _ => {
                return Code::InvalidArgument.fail(
                    "method must be GET, PUT, DELETE or DROP, and only GET of a file can have a version",
                );
            }
        };
        if self.own_use && !self.unlisted {
            return Code::InvalidArgument.fail("own_use needs an unlisted link");
        }
        let is_drop = operation == LinkOperation::Drop;
        if is_drop != (self.max_size > 0) || is_drop && !is_folder {
            return Code::InvalidArgument
                .fail("DROP needs a folder and max_size, which no other method takes");
        }
        let request = CreateLinkRequest {
            file_id: self.id,
            operation,
            version: self.version,
            valid_for: format!("{seconds}s"),
            max_size: self.max_size,
            token: None,
        };
        Ok((request, seconds))
    }
}

async fn create(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Json<OwnLink>> {
    let (files, new): (_, NewLink) = receive(&gateway, &request, body).await?;
    let token = token_of(&request)?;
    let is_unlisted = new.unlisted;
    let own_request = new.own_use.then_some(&request);
    let (mut link, seconds) = new.checked()?;
    let id = link.file_id.as_str();
    let is_for_folder =
        id.ends_with('/') && matches!(link.operation, LinkOperation::Read | LinkOperation::Drop);
    // The author should learn of a mistake, rather than the recipient.
    let mut content = None;
    if is_for_folder && is_unlisted {
        return Code::InvalidArgument.fail("the link of a folder cannot be unlisted");
    } else if is_for_folder {
        give_entry_to_folder(&files, id, link.operation).await?;
    } else if link.operation == LinkOperation::Read {
        let object = files.open(id, Revision::named(&link.version)).await?;
        content = Some(content_tag(&object));
    } else {
        files.summary(id).await?;
    }

    if !is_unlisted {
        // Without a lasting key, the next process could not derive the token again.
        if gateway.has_key_file && token.is_some() && manages_credentials(&files).await? {
            link.token = Some(gateway.secrets.new_link_token());
        }
        let record = files.api().create_link(&link).await?;
        return OwnLink::listed(&gateway, record, token.as_ref()).map(Json);
    }
    let mut expires_at = UtcTime::now().as_seconds() + seconds;
    if seconds >= 2 * HOUR {
        // The address stays the same for an hour, so that a browser can use the pictures in its cache.
        expires_at -= expires_at % HOUR;
    }
    OwnLink::unlisted(&gateway, link, content, token.as_ref(), expires_at, own_request).map(Json)
}

/// A folder that consists only of its files has no entry, whose deletion would end the link.
async fn give_entry_to_folder(files: &CallerFiles, id: &str, operation: LinkOperation) -> Result<()> {
    match files.first_file(id, "").await? {
        Some(first) if first.file_id == id => return Ok(()),
        None if operation == LinkOperation::Read => {
            return Err(
                Code::NoSuchKey.tell("This folder is empty or does not exist, so there is nothing to share.")
            );
        }
        _ => {}
    }
    let ending = Ending {
        condition: Condition::Absent,
        ..Ending::default()
    };
    let target = WriteTarget {
        rules: files.rules(WriteRules::BROWSER),
        ..WriteTarget::at_start(id.to_owned(), ending)
    };
    match files.store(target, Incoming::empty()).await {
        Err(failure) if failure.code == Code::AccessDenied => Err(Code::AccessDenied.tell(
            "Only a user who may change this folder can share it as a whole. You can share its files.",
        )),
        Err(failure) if failure.code != Code::PreconditionFailed => Err(failure),
        _ => Ok(()),
    }
}

async fn list(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let files = own_files(&gateway, &request)?;
    let token = token_of(&request)?;
    let mut records = files.look_up(files.api().links()).await?.items;
    records.sort_by_key(|record| std::cmp::Reverse(record.created_at));
    let items = records
        .into_iter()
        .map(|record| OwnLink::listed(&gateway, record, token.as_ref()))
        .collect::<Result<Vec<_>>>()?;
    answer(&files, &json!({"items": items})).await
}

async fn withdraw(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
    request: Parts,
) -> Result<StatusCode> {
    own_files(&gateway, &request)?.api().withdraw_link(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Tells the page of a link what to show.
async fn describe(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Json<Value>> {
    let (files, link) = listed_link_of(&gateway, &request)
        .await?
        .ok_or_else(invalid_link)?;
    let mut file = None;
    if link.operation == LinkOperation::Read && !link.file_id.ends_with('/') {
        let object = files.open(&link.file_id, Revision::named(&link.version)).await?;
        file = Some(Entry::of_record(&object.record, &link.version));
    }
    let mut free_size = link.max_size.saturating_sub(link.used_size);
    if link.operation == LinkOperation::Drop {
        // The quota of the folder may leave less.
        let limits = files
            .look_up(files.api().upload_limits(Some(&link.file_id)))
            .await?;
        free_size = limits
            .quota
            .map_or(free_size, |quota| free_size.min(quota.free.max(0).unsigned_abs()));
    }
    Ok(Json(json!({
        "id": link.file_id,
        "method": method_of(link.operation),
        "expires_at": link.expires_at,
        "free_size": free_size,
        "file": file,
    })))
}
