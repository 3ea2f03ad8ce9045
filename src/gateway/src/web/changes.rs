//! Copies, moves, deletes and restores files. The routes for one file make a batch of one.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::post;
use serde::Deserialize;
use serde_json::{Value, json};
use zephyrfs_client::proxy::MoveRules;
use zephyrfs_proto::coordinator::WriteRules;
use zephyrfs_proto::rest::{FileAction, FileChange, MAX_BATCH_FILES};
use zephyrfs_server::parameters::{Place, Route};

use super::api::{answer, receive, receive_up_to};
use super::routes::RouteTable;
use super::visitor::own_files;
use crate::failure::{Code, Result};
use crate::files::CallerFiles;
use crate::gateway::Gateway;

const MAX_BODY: usize = 1 << 20;

pub(super) fn add_routes(routes: RouteTable) -> RouteTable {
    let call = |path, fields| Route::new(Method::POST, path).with(Place::Body(""), fields);
    let moving = ["id", "to", "replace", "allow_weaker_policy", "renames_folder"];
    let copying = ["id", "version", "to", "replace", "allow_weaker_policy"];
    routes
        .add(call("/api/changes", &["changes"]), post(change_many))
        .add(call("/api/move", &moving), post(rename))
        .add(call("/api/copy", &copying), post(copy))
        .add(call("/api/restore", &["id", "version"]), post(restore))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes {
    changes: Vec<Change>,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum Change {
    Move(Move),
    Copy(Duplicate),
    Restore(Restore),
    Delete(Delete),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Move {
    id: String,
    to: String,
    #[serde(default)]
    replace: bool,
    #[serde(default)]
    allow_weaker_policy: bool,
    #[serde(default)]
    renames_folder: Option<String>,
}

/// Copies a file or one of its versions. Unlike a restore, this also works for a version that was restored before.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Duplicate {
    id: String,
    #[serde(default)]
    version: String,
    to: String,
    #[serde(default)]
    replace: bool,
    #[serde(default)]
    allow_weaker_policy: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Restore {
    id: String,
    version: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Delete {
    id: String,
    #[serde(default)]
    with_folder: Option<String>,
}

impl Change {
    /// Returns the new id of a folder's entry that moves.
    fn new_folder(&self) -> Option<&str> {
        match self {
            Self::Move(Move { to, .. }) if to.ends_with('/') => Some(to),
            _ => None,
        }
    }

    /// `replaced_size` is that of the entry at [`Self::new_folder`].
    fn for_coordinator(self, replaced_size: u64) -> Result<FileChange> {
        // An empty hash demands that there is no such file.
        let condition = |may_replace: bool| (!may_replace).then(String::new);
        Ok(match self {
            Self::Move(moved) => {
                check_kinds(&moved.id, &moved.to)?;
                let is_folder = moved.to.ends_with('/');
                let merges = MoveRules::BROWSER.may_replace(is_folder, replaced_size);
                FileChange {
                    source_id: moved.id,
                    replaces: condition(moved.replace && !is_folder || merges),
                    allow_weaker_policy: moved.allow_weaker_policy,
                    folder: moved.renames_folder,
                    ..FileChange::new(FileAction::Move, moved.to)
                }
            }
            Self::Copy(copy) => {
                check_kinds(&copy.id, &copy.to)?;
                FileChange {
                    source_id: copy.id,
                    version: copy.version,
                    replaces: condition(copy.replace),
                    allow_weaker_policy: copy.allow_weaker_policy,
                    ..FileChange::new(FileAction::Copy, copy.to)
                }
            }
            Self::Restore(Restore { id, version }) => FileChange {
                version,
                ..FileChange::new(FileAction::Restore, id)
            },
            Self::Delete(Delete { id, with_folder }) => FileChange {
                folder: with_folder,
                ..FileChange::new(FileAction::Delete, id)
            },
        })
    }
}

fn check_kinds(old: &str, new: &str) -> Result<()> {
    if old.ends_with('/') != new.ends_with('/') {
        return Code::InvalidArgument.fail("only the id of a folder ends with a slash");
    }
    Ok(())
}

async fn apply(files: &CallerFiles, changes: Vec<Change>) -> Result<Vec<Result<()>>> {
    let folders: Vec<&str> = changes.iter().filter_map(Change::new_folder).collect();
    let mut entries = files.find_all(&folders).await?.into_iter();
    let mut targets = Vec::new();
    let convert = |change: Change| {
        targets.push(match &change {
            Change::Move(moved) => Some(moved.to.clone()),
            _ => None,
        });
        let replaced = change
            .new_folder()
            .and_then(|_| entries.next())
            .transpose()?
            .flatten();
        change.for_coordinator(replaced.map_or(0, |entry| entry.file_size.unsigned_abs()))
    };
    let changes = changes.into_iter().map(convert).collect();
    let results = files.change_all(changes, WriteRules::BROWSER).await;
    let explain = |(result, target): (Result<()>, Option<String>)| match (result, target) {
        (Err(failure), Some(to)) if failure.code == Code::PreconditionFailed => {
            Code::PreconditionFailed.fail(format!("{to} exists; choose another name"))
        }
        (result, _) => result,
    };
    Ok(results.into_iter().zip(targets).map(explain).collect())
}

async fn change_many(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Response> {
    let files = own_files(&gateway, &request)?;
    let Changes { changes } = receive_up_to(MAX_BODY, &files, &request, body).await?;
    if changes.len() > MAX_BATCH_FILES {
        return Code::InvalidArgument.fail("changes: name at most 1,000");
    }
    let describe = |result: Result<()>| match result {
        Ok(()) => json!({"status": StatusCode::NO_CONTENT.as_u16()}),
        Err(failure) => {
            let mut refusal = failure.to_json();
            refusal["status"] = failure.code.status().as_u16().into();
            refusal
        }
    };
    let results: Vec<Value> = apply(&files, changes).await?.into_iter().map(describe).collect();
    answer(&files, &json!({"results": results})).await
}

async fn change_one(files: &CallerFiles, change: Change) -> Result<StatusCode> {
    apply(files, vec![change])
        .await?
        .into_iter()
        .collect::<Result<()>>()?;
    Ok(StatusCode::NO_CONTENT)
}

async fn rename(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<StatusCode> {
    let (files, moved) = receive(&gateway, &request, body).await?;
    change_one(&files, Change::Move(moved)).await
}

async fn copy(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<StatusCode> {
    let (files, copy) = receive(&gateway, &request, body).await?;
    change_one(&files, Change::Copy(copy)).await
}

async fn restore(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<StatusCode> {
    let (files, restore) = receive(&gateway, &request, body).await?;
    change_one(&files, Change::Restore(restore)).await
}
