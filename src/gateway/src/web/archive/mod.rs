//! Downloads of several files as one ZIP archive, which is sent while it is made.

mod zip;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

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
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_proto::rest::SoughtFile;
use zephyrfs_server::parameters::{Place, Route};

use super::api::receive;
use super::entries::{Entry, admit_to_folder};
use super::routes::RouteTable;
use super::visitor::{ARCHIVE, Visitor, token_of};
use super::{attachment, moment_of};
use crate::failure::{Code, Failure, Result};
use crate::files::{
    ByteStream, COMPONENT, CallerFiles, Expected, Incoming, ids_and_hashes, query_of, stream_of,
};
use crate::gateway::Gateway;
use crate::secrets::Grant;
use zephyrfs_runtime::UtcTime;
use zip::{Memory, Zip};

/// Size of a form with the names of a selection.
const MAX_FORM: usize = 4 << 20;

/// Files up to this size are read ahead, several at a time. Otherwise each would cost a round trip to a node.
const SMALL_FILE: u64 = 128 << 10;
const FILES_AHEAD: usize = 8;

/// Memory for a short page of entries, and for the files that are read ahead.
const WORKING_MEMORY: usize = 2 << 20;
const SHORT_PAGE: usize = 200;

/// Further memory for full pages, with their chunks and tickets.
const PAGE_MEMORY: usize = 3 << 20;

/// A larger selection is picked from a list of the whole folder.
const MAX_LISTS: usize = 16;

/// Files are looked up again after this time, because their nodes may have changed.
const MAX_RECORD_AGE: Duration = Duration::from_secs(30);

/// Between two files, a link is checked again after this time, or after this many bytes.
const MAX_LINK_AGE: Duration = Duration::from_secs(1);
const MAX_UNCONFIRMED: u64 = 32 << 20;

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
    let expires_at = UtcTime::now().as_seconds() + ADDRESS_SECONDS;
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
        confirmed_at: Instant::now(),
        unconfirmed_bytes: 0,
        has_page_memory: false,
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
    /// When the link of the visitor was last known to be valid.
    confirmed_at: Instant,
    unconfirmed_bytes: u64,
    has_page_memory: bool,
}

/// Returns the content of an entry. That of a small file has arrived already.
async fn content_of(files: CallerFiles, record: Result<FileRecord>) -> Result<ByteStream> {
    let object = files.object_of(record?).await?;
    let content = files.read(&object, 0..object.digests.size);
    if object.digests.size > SMALL_FILE {
        return Ok(content);
    }
    // Copies, because the blocks would hold the budget for transfers while the client is slow.
    let blocks: Vec<Vec<u8>> = content.map_ok(|block| block.to_vec()).try_collect().await?;
    Ok(stream::iter(blocks).map(|block| Ok(block.into())).boxed())
}

fn has_content(entry: &Entry) -> bool {
    entry.target.is_none() && !(entry.id.ends_with('/') && entry.size == 0)
}

/// Returns the selected name that includes a path, and the names after that path. `names` is the result of [`selection`].
fn locate<'n>(names: &'n [String], path: &str) -> (Option<&'n String>, &'n [String]) {
    let (earlier, later) = names.split_at(names.partition_point(|name| name.as_str() <= path));
    let includes = |name: &&String| *name == path || is_folder(name) && path.starts_with(name.as_str());
    (earlier.last().filter(includes), later)
}

impl Archiver {
    async fn write(mut self, names: Vec<String>) -> Result<()> {
        let per_list = if names.len() > MAX_LISTS { names.len() } else { 1 };
        for names in names.chunks(per_list) {
            self.add_selected(names).await?;
        }
        if !self.notes.is_empty() {
            let now = UtcTime::now().as_seconds();
            self.zip.add_text(NOTES, now, self.notes).await?;
        }
        self.zip.finish().await
    }

    /// Adds the entries with these names, from one list.
    async fn add_selected(&mut self, names: &[String]) -> Result<()> {
        let folder = self.folder.clone();
        let listed = match names {
            [only] => only.as_str(),
            _ => "",
        };
        let prefix = format!("{folder}{listed}");
        let moment = self.moment.clone();
        let query = FolderQuery {
            prefix: &prefix,
            exact: !is_folder(listed),
            at: moment.as_ref(),
            skip_unknown: moment.is_some(),
            ..FolderQuery::default()
        };
        let api = self.visitor.files.api();
        let mut pages = api.folder(&query);
        let place_of = |id: &str| locate(names, id.get(folder.len()..).unwrap_or_default());
        let mut missing: BTreeSet<&String> = names.iter().filter(|name| !name.is_empty()).collect();
        while let Some(page) = self.visitor.files.look_up(pages.next_page()).await? {
            if page.items.len() > SHORT_PAGE && !self.has_page_memory {
                self.zip.memory.take(PAGE_MEMORY)?;
                self.has_page_memory = true;
            }
            for unknown in page.unknown {
                let is_around = |name: &String| format!("{folder}{name}").starts_with(&unknown.prefix);
                if names.len() == 1 || place_of(&unknown.prefix).0.is_some() || names.iter().any(is_around) {
                    self.note(&unknown.prefix, "Its state at that moment is not known.")?;
                }
            }
            let mut entries: VecDeque<Entry> = page.items.into_iter().map(Entry::of_listed).collect();
            let last = entries.back().map(|entry| entry.id.clone());
            entries.retain(|entry| {
                place_of(&entry.id)
                    .0
                    .inspect(|name| _ = missing.remove(name))
                    .is_some()
            });
            while !entries.is_empty() {
                self.add_first(&mut entries).await?;
            }
            // The list jumps over a large part that is not selected.
            if let Some(last) = last.filter(|_| pages.token().is_some())
                && let (None, later) = place_of(&last)
            {
                let Some(next) = later.first() else { break };
                let mut before_next = format!("{folder}{next}");
                before_next.pop();
                if before_next > last {
                    pages = api.folder(&FolderQuery {
                        start_after: &before_next,
                        ..query
                    });
                }
            }
        }
        for name in missing {
            self.note(&format!("{folder}{name}"), "It does not exist any more.")?;
        }
        Ok(())
    }

    async fn confirm(&mut self) -> Result<()> {
        self.visitor.confirm().await?;
        self.confirmed_at = Instant::now();
        self.unconfirmed_bytes = 0;
        Ok(())
    }

    /// Looks up the first entries with one request. Returns their records, and the files through which to read them.
    async fn look_up(
        &mut self,
        entries: &VecDeque<Entry>,
    ) -> Result<(VecDeque<Result<FileRecord>>, CallerFiles)> {
        let sought = entries
            .iter()
            .filter(|entry| has_content(entry))
            .map(|entry| SoughtFile {
                file_id: entry.id.clone(),
                version: entry.version.clone(),
            });
        let sought: Vec<_> = sought.collect();
        let mut files = self.visitor.files.clone();
        let mut records = Vec::new();
        if !sought.is_empty() {
            records = files.find_first(sought.into_iter()).await?;
        }
        // Files outside of folders have one key each. This caches them with one request.
        files.keys_of(&ids_and_hashes(records.iter().flatten())).await?;
        self.confirm().await?;
        files.caller = files.caller.for_reads_of(records.iter().flatten());
        Ok((records.into(), files))
    }

    /// Takes the entries that one lookup covers, and adds them.
    async fn add_first(&mut self, entries: &mut VecDeque<Entry>) -> Result<()> {
        let (mut records, files) = self.look_up(entries).await?;
        let looked_up_at = Instant::now();
        let mut ahead = VecDeque::new();
        loop {
            // A large file is opened only when it is its turn, because it would hold its budget meanwhile.
            while ahead.len() < FILES_AHEAD
                && looked_up_at.elapsed() < MAX_RECORD_AGE
                && let Some(entry) = entries.pop_front_if(|next| {
                    (next.size <= SMALL_FILE || ahead.is_empty())
                        && !(has_content(next) && records.is_empty())
                })
            {
                let record = records.pop_front_if(|_| has_content(&entry));
                let read = |record| AbortOnDropHandle::new(tokio::spawn(content_of(files.clone(), record)));
                ahead.push_back((entry, record.map(read)));
            }
            let Some((entry, content)) = ahead.pop_front() else {
                return Ok(());
            };
            if self.confirmed_at.elapsed() >= MAX_LINK_AGE || self.unconfirmed_bytes >= MAX_UNCONFIRMED {
                self.confirm().await?;
            }
            self.unconfirmed_bytes = self.unconfirmed_bytes.saturating_add(entry.size);
            let name = entry.id.get(self.folder.len()..).unwrap_or_default();
            let modified = entry.modified.div_euclid(1_000);
            match (content, entry.target) {
                (Some(content), _) => match content.await.map_err(Failure::internal)? {
                    Ok(content) => self.zip.add_file(name, modified, content).await?,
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
