//! Downloads of several files as one ZIP archive, which is sent while it is made.

mod zip;

use std::collections::VecDeque;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use zephyrfs_client::Moment;
use zephyrfs_client::api::FolderQuery;
use zephyrfs_server::parameters::{Place, Route};

use super::api::receive;
use super::entries::{Entry, admit_to_folder};
use super::routes::RouteTable;
use super::visitor::{ARCHIVE, Visitor, token_of};
use super::{attachment, moment_of};
use crate::failure::{Code, Failure, Result};
use crate::files::{ByteStream, COMPONENT, CallerFiles, Expected, Incoming, Revision, query_of, stream_of};
use crate::gateway::Gateway;
use crate::secrets::Grant;
use zip::{Memory, Zip};

/// Size of a form with the names of a selection.
const MAX_FORM: usize = 4 << 20;

/// Files up to this size are read ahead, several at a time. Otherwise each would cost a round trip to a node.
const SMALL_FILE: u64 = 128 << 10;
const FILES_AHEAD: usize = 8;

/// Entries that are listed at a time.
const PAGE: usize = 200;

/// Memory for a page and for the files that are read ahead.
const WORKING_MEMORY: usize = 2 << 20;

/// The address of an archive stays in the browser's list of downloads, so it is valid only briefly.
const ADDRESS_SECONDS: i64 = 120;

/// The file in an archive that names what is missing from it.
const NOTES: &str = "NOT INCLUDED.txt";

pub(super) fn add_routes(routes: RouteTable) -> RouteTable {
    let archive = |method| Route::new(method, "/api/archive").with(Place::Query, &["folder", "at", "link"]);
    let address = Route::new(Method::POST, "/api/archive-links")
        .with(Place::Body(""), &["folder"])
        .with_strict_query();
    routes
        .add(archive(Method::GET), get(download))
        .add(archive(Method::POST), post(download))
        .add(address, post(link))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Folder {
    folder: String,
}

/// A browser cannot add its token to a download, so it asks for an address that contains it.
async fn link(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Json<Value>> {
    let (_, Folder { folder }) = receive(&gateway, &request, body).await?;
    let grant = Grant {
        method: ARCHIVE,
        id: &folder,
        version: "",
    };
    let expires_at = chrono::Utc::now().timestamp() + ADDRESS_SECONDS;
    let secret = gateway
        .secrets
        .link(&grant, token_of(&request)?.as_ref(), expires_at);
    let secret = secret.map_err(Failure::internal)?;
    let folder = utf8_percent_encode(&folder, COMPONENT);
    Ok(Json(
        json!({"path": format!("/api/archive?link={secret}&folder={folder}")}),
    ))
}

/// Returns the names in a form, without those that another one includes. Without any, the whole folder is meant.
fn selection(form: &str, memory: &mut Memory) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for (field, name) in form_urlencoded::parse(form.as_bytes()) {
        if field != "name" {
            return Code::InvalidArgument
                .fail("the form may have only the field `name`, once for each entry");
        }
        memory.take(name.len() + 2 * size_of::<String>())?;
        names.push(name.into_owned());
    }
    if names.is_empty() {
        names.push(String::new());
    }
    names.sort_unstable();
    names.dedup_by(|next, kept| next == kept || is_folder(kept) && next.starts_with(kept.as_str()));
    Ok(names)
}

fn is_folder(name: &str) -> bool {
    name.is_empty() || name.ends_with('/')
}

async fn download(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Response> {
    let mut query = query_of(&request.uri);
    let folder = query.remove("folder").unwrap_or_default();
    let visitor = admit_to_folder(&gateway, &request, &folder).await?;
    let mut moment = query.get("at").map(|text| moment_of(text)).transpose()?;
    // An age would move while the archive is made.
    if let Some(Moment::Ago(age)) = moment {
        moment = Some(Moment::Time(
            std::time::SystemTime::now()
                .checked_sub(age)
                .unwrap_or(std::time::UNIX_EPOCH),
        ));
    }
    // Strangers must not hold a connection with a slow body.
    visitor
        .files
        .look_up(visitor.files.api().upload_limits(None))
        .await?;
    let mut memory = Memory::new(&gateway.archive_memory);
    memory.take(WORKING_MEMORY)?;
    let form = Incoming::new(stream_of(body), Expected::default());
    let names = form
        .parse(MAX_FORM, &gateway.budgets, |form| selection(form, &mut memory))
        .await?;

    let title = match &names[..] {
        [only] if !only.is_empty() => only,
        _ => &folder,
    };
    let title = title
        .trim_end_matches('/')
        .rsplit('/')
        .next()
        .filter(|name| !name.is_empty());
    let headers = [
        ("content-type", "application/zip".to_owned()),
        (
            "content-disposition",
            attachment(&format!("{}.zip", title.unwrap_or("files"))),
        ),
        ("cache-control", "no-store".to_owned()),
    ];
    let (sender, mut receiver) = mpsc::channel(1);
    let archiver = Archiver {
        visitor,
        folder,
        moment,
        zip: Zip::new(sender, memory),
        notes: String::new(),
    };
    // In a task of its own, a lookup ends even if the client stops reading.
    let task = AbortOnDropHandle::new(tokio::spawn(archiver.write(names)));
    let end = stream::once(async { task.await.map_err(Failure::internal)? });
    let failure = end.filter_map(async |result| result.err().map(Err));
    let mut blocks = stream::poll_fn(move |context| receiver.poll_recv(context))
        .map(Ok)
        .chain(failure)
        .boxed();
    // A failure before the first bytes can still have a status. A later one breaks the connection.
    let first = blocks.try_next().await?;
    let counted = stream::iter(first.map(Ok))
        .chain(blocks)
        .inspect(move |block| match block {
            Ok(block) => gateway.metrics.sent.inc_by(block.len() as u64),
            Err(error) => {
                gateway.metrics.broken_reads.inc();
                tracing::warn!(%error, "The download of an archive failed midway");
            }
        });
    Ok((headers, Body::from_stream(counted)).into_response())
}

/// Writes one archive.
struct Archiver {
    visitor: Visitor,
    folder: String,
    moment: Option<Moment>,
    zip: Zip,
    notes: String,
}

/// Returns the content of an entry. That of a small file has arrived already.
async fn content_of(files: CallerFiles, id: String, version: String) -> Result<ByteStream> {
    let object = files.open(&id, Revision::named(&version)).await?;
    let content = files.read(&object, 0..object.digests.size);
    if object.digests.size > SMALL_FILE {
        return Ok(content);
    }
    // Copies, because the blocks would hold the budget for transfers while the client is slow.
    let blocks: Vec<Vec<u8>> = content.map_ok(|block| block.to_vec()).try_collect().await?;
    Ok(stream::iter(blocks).map(|block| Ok(block.into())).boxed())
}

impl Archiver {
    async fn write(mut self, names: Vec<String>) -> Result<()> {
        for name in names {
            let prefix = format!("{}{name}", self.folder);
            let mut pages = self.visitor.files.api().folder(&FolderQuery {
                prefix: &prefix,
                exact: !is_folder(&name),
                at: self.moment.as_ref(),
                skip_unknown: self.moment.is_some(),
                ..FolderQuery::default()
            });
            pages.set_page_size(PAGE);
            let mut is_found = name.is_empty();
            while let Some(page) = self.visitor.files.look_up(pages.next_page()).await? {
                self.visitor.confirm().await?;
                is_found |= !page.items.is_empty();
                for unknown in page.unknown {
                    self.note(&unknown.prefix, "Its state at that moment is not known.")?;
                }
                self.add_all(page.items.into_iter().map(Entry::of_listed).collect())
                    .await?;
            }
            if !is_found {
                self.note(&prefix, "It does not exist any more.")?;
            }
        }
        if !self.notes.is_empty() {
            let now = chrono::Utc::now().timestamp();
            self.zip.add_text(NOTES, now, self.notes).await?;
        }
        self.zip.finish().await
    }

    async fn add_all(&mut self, mut entries: VecDeque<Entry>) -> Result<()> {
        let mut ahead = VecDeque::new();
        loop {
            // A large file is opened only when it is its turn, because its list of nodes would grow stale.
            while ahead.len() < FILES_AHEAD
                && let Some(entry) = entries.pop_front_if(|next| next.size <= SMALL_FILE || ahead.is_empty())
            {
                let content = self.start_reading(&entry);
                ahead.push_back((entry, content));
            }
            let Some((entry, content)) = ahead.pop_front() else {
                return Ok(());
            };
            let name = entry.id.get(self.folder.len()..).unwrap_or_default();
            let modified = entry.modified.div_euclid(1_000);
            match (content, entry.target) {
                (Some(content), _) => match content.await.map_err(Failure::internal)? {
                    Ok(content) => {
                        // A slow reader must not get files after its link has ended.
                        self.visitor.confirm().await?;
                        self.zip.add_file(name, modified, content).await?;
                    }
                    Err(failure) if matches!(failure.code, Code::NoSuchKey | Code::InvalidObjectState) => {
                        self.note(&entry.id, &failure.for_people())?;
                    }
                    Err(failure) => return Err(failure),
                },
                // As a link, it could lead later files out of the folder.
                (None, Some(target)) => {
                    self.zip
                        .add_text(&format!("{name}.symlink"), modified, target)
                        .await?;
                }
                (None, None) if name.is_empty() => {}
                (None, None) => self.zip.add_folder(name, modified).await?,
            }
        }
    }

    /// Returns `None` for an entry without content.
    fn start_reading(&self, entry: &Entry) -> Option<AbortOnDropHandle<Result<ByteStream>>> {
        if entry.target.is_some() || entry.id.ends_with('/') && entry.size == 0 {
            return None;
        }
        let files = CallerFiles {
            caller: self.visitor.files.caller.for_another_read(),
            wants_content: true,
            ..self.visitor.files.clone()
        };
        let reading = content_of(files, entry.id.clone(), entry.version.clone());
        Some(AbortOnDropHandle::new(tokio::spawn(reading)))
    }

    fn note(&mut self, id: &str, reason: &str) -> Result<()> {
        let line = format!(
            "{}: {reason}\r\n",
            id.get(self.folder.len()..).unwrap_or_default()
        );
        self.zip.memory.take(2 * line.len())?;
        self.notes.push_str(&line);
        Ok(())
    }
}
