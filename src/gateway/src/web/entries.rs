//! Lists and searches folders for the pages. The entries are short, and have nothing that the holder of a link must not see.

use std::sync::Arc;

use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::get;
use serde::Serialize;
use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;
use zephyrfs_client::api::FolderQuery;
use zephyrfs_proto::coordinator::{FileAttributes, FileRecord, FolderEntry, ListFolderResponse};
use zephyrfs_server::parameters::{Place, Route};

use super::api::answer;
use super::moment_of;
use super::routes::RouteTable;
use super::visitor::{ARCHIVE, Visitor};
use crate::failure::{Code, Result};
use crate::files::{CallerFiles, content_type_of, query_of};
use crate::gateway::Gateway;
use crate::secrets::Grant;

pub(super) fn add_routes(routes: RouteTable) -> RouteTable {
    let parameters = ["folder", "deep", "search", "at", "page_token", "link"];
    routes.add(
        Route::new(Method::GET, "/api/entries").with(Place::Query, &parameters),
        get(list),
    )
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A file, a symbolic link, or a folder, whose id ends with a slash.
#[derive(Default, Serialize)]
pub(super) struct Entry {
    pub(super) id: String,
    pub(super) size: u64,
    /// In Unix milliseconds: the time that the file had on its author's disk, or else that of its last write. 0 if it is unknown.
    pub(super) modified: i64,
    #[serde(rename = "type", skip_serializing_if = "is_default")]
    content_type: String,
    /// Empty for the current file.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) version: String,
    /// 0 unless the file is known to be healthy.
    #[serde(skip_serializing_if = "is_default")]
    copies: u32,
    /// Equal for two versions with the same content and attributes. Only in deep lists, and not for the holder of a link.
    #[serde(skip_serializing_if = "is_default")]
    tag: String,
    /// Set for a symbolic link.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) target: Option<String>,
}

impl Entry {
    fn new(id: String, content_type: &str, attributes: Option<&FileAttributes>, written_at: i64) -> Self {
        let (seconds, nanos) =
            attributes.map_or((written_at, 0), |own| (own.modified_at, own.modified_nanos));
        let link = attributes.filter(|attributes| attributes.kind == "link");
        Self {
            modified: seconds
                .saturating_mul(1_000)
                .saturating_add(i64::from(nanos / 1_000_000)),
            target: link.map(|link| link.link_target.clone()),
            content_type: if id.ends_with('/') {
                String::new()
            } else {
                content_type_of(&id, content_type).to_owned()
            },
            id,
            ..Self::default()
        }
    }

    pub(super) fn of_listed(listed: FolderEntry) -> Self {
        let file = listed.file.unwrap_or_default();
        let identity = format!("{} {}", listed.content_id, listed.attributes_id);
        Self {
            tag: blake3::hash(identity.as_bytes()).to_hex()[..20].to_owned(),
            size: file.file_size.unsigned_abs(),
            version: listed.version,
            copies: listed.safe_copies,
            ..Self::new(
                file.file_id,
                &file.content_type,
                file.attributes.as_ref(),
                file.written_at,
            )
        }
    }

    pub(super) fn of_record(file: &FileRecord, version: &str) -> Self {
        Self {
            size: file.file_size.unsigned_abs(),
            version: version.to_owned(),
            ..Self::new(
                file.file_id.clone(),
                &file.content_type,
                file.attributes.as_ref(),
                file.written_at,
            )
        }
    }

    fn folder(id: &str) -> Self {
        Self {
            id: id.to_owned(),
            ..Self::default()
        }
    }
}

#[derive(Default, Serialize)]
struct Page {
    entries: Vec<Entry>,
    next_page_token: Option<String>,
    /// Files and folders whose state at the moment is not known.
    unknown: Vec<String>,
    /// Set instead of all entries if the folder's history begins after the moment. In RFC 3339.
    history_start: Option<String>,
}

/// Letters that Unicode does not split into a base and an accent, as people type them without their key.
const PLAIN_SPELLINGS: [(char, &str); 11] = [
    ('ß', "ss"),
    ('æ', "ae"),
    ('ð', "d"),
    ('ø', "o"),
    ('þ', "th"),
    ('đ', "d"),
    ('ħ', "h"),
    ('ı', "i"),
    ('ł', "l"),
    ('œ', "oe"),
    ('ς', "σ"),
];

/// Ignores case and accents, and the way in which a system encodes those.
fn folded(text: &str) -> String {
    let letters = text.nfkd().filter(|letter| !is_combining_mark(*letter));
    let mut folded = String::with_capacity(text.len());
    for letter in letters.flat_map(char::to_lowercase) {
        match PLAIN_SPELLINGS.iter().find(|(special, _)| *special == letter) {
            Some((_, plain)) => folded.push_str(plain),
            None => folded.push(letter),
        }
    }
    folded
}

/// Returns the files and folders below `folder` whose own names contain all words. A folder may appear on several pages.
fn search(entries: Vec<Entry>, folder: &str, words: &str) -> Vec<Entry> {
    let words = folded(words);
    let matches = |name: &str| {
        let name = folded(name);
        !name.is_empty() && words.split_whitespace().all(|word| name.contains(word))
    };
    let mut found = Vec::new();
    let mut previous = String::new();
    for entry in entries {
        let mut end = folder.len();
        let mut is_match = false;
        for name in entry.id.get(end..).unwrap_or_default().split_inclusive('/') {
            end += name.len();
            let id = &entry.id[..end];
            match name.strip_suffix('/') {
                Some(name) if !previous.starts_with(id) && matches(name) => found.push(Entry::folder(id)),
                Some(_) => {}
                None => is_match = matches(name),
            }
        }
        previous.clone_from(&entry.id);
        if is_match {
            found.push(entry);
        }
    }
    found
}

/// Checks the name of a folder, and admits those who may read all of it.
pub(super) async fn admit_to_folder(
    gateway: &Arc<Gateway>,
    request: &Parts,
    folder: &str,
) -> Result<Visitor> {
    if !folder.is_empty() && !folder.ends_with('/') {
        return Code::InvalidArgument.fail("folder: must be empty, or end with a slash");
    }
    let grant = Grant {
        method: ARCHIVE,
        id: folder,
        version: "",
    };
    let visitor = Visitor::admit(gateway, request, &grant).await?;
    if visitor.has_listed_link() && query_of(&request.uri).contains_key("at") {
        return Code::AccessDenied.fail("at: a link gives no access to earlier versions");
    }
    // A user may open a folder before it has content. The folder of a link always has an entry.
    if visitor.has_listed_link() {
        let query = FolderQuery {
            prefix: folder,
            ..FolderQuery::default()
        };
        let files = &visitor.files;
        if files
            .look_up(files.api().first_in_folder(&query))
            .await?
            .is_none()
        {
            return Err(Code::NoSuchKey
                .tell("This folder does not exist. It may have been deleted, moved or renamed."));
        }
    }
    Ok(visitor)
}

async fn list(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let parameters = query_of(&request.uri);
    let parameter = |name: &str| parameters.get(name).map_or("", String::as_str);
    let folder = parameter("folder");
    let visitor = admit_to_folder(&gateway, &request, folder).await?;
    let moment = parameters.get("at").map(|text| moment_of(text)).transpose()?;
    let words = parameter("search").trim();
    let is_deep = parameter("deep") == "true" || !words.is_empty();
    let query = FolderQuery {
        prefix: folder,
        delimiter: if is_deep { "" } else { "/" },
        at: moment.as_ref(),
        skip_unknown: moment.is_some(),
        with_copies: !is_deep && moment.is_none() && !visitor.has_link(),
        ..FolderQuery::default()
    };
    let mut page = read_page(&visitor.files, &query, parameter("page_token")).await?;
    if !words.is_empty() {
        page.entries = search(page.entries, folder, words);
    }
    if !is_deep || visitor.has_link() {
        page.entries.iter_mut().for_each(|entry| entry.tag.clear());
    }
    visitor.confirm().await?;
    answer(&visitor.files, &page).await
}

async fn read_page(files: &CallerFiles, query: &FolderQuery<'_>, token: &str) -> Result<Page> {
    let mut pages = files.api().folder(query);
    if !token.is_empty() {
        pages = pages.starting_at(token);
    }
    let reading = async {
        match pages.next_page().await {
            Err(error) if error.status() == Some(StatusCode::GONE) => {
                let with_start = FolderQuery {
                    with_later: true,
                    skip_unknown: false,
                    ..*query
                };
                let page = files
                    .api()
                    .folder(&with_start)
                    .with_page_size(1)
                    .next_page()
                    .await?;
                let start = page
                    .map(|page| page.history_start)
                    .filter(|start| !start.is_empty());
                Ok(Some(ListFolderResponse {
                    history_start: start.ok_or(error)?,
                    ..ListFolderResponse::default()
                }))
            }
            page => page,
        }
    };
    let listed = files.look_up(reading).await?.unwrap_or_default();
    let folders = listed.folders.iter().map(|folder| Entry::folder(&folder.prefix));
    Ok(Page {
        entries: folders
            .chain(listed.items.into_iter().map(Entry::of_listed))
            .collect(),
        next_page_token: listed.next_page_token,
        unknown: listed.unknown.into_iter().map(|unknown| unknown.prefix).collect(),
        history_start: Some(listed.history_start).filter(|start| !start.is_empty()),
    })
}

#[cfg(test)]
mod tests {
    use super::{Entry, search};

    #[test]
    fn search_finds_files_and_folders_by_their_own_names() {
        let ids = [
            "köln/",
            "köln/Ko\u{308}ln 2026/a.jpg",
            "köln/Ko\u{308}ln 2026/b.jpg",
            "köln/notes/2026 in KÖLN.txt",
            "köln/notes/other.txt",
        ];
        let found = |words| {
            let entries = ids.iter().map(|id| Entry::folder(id)).collect();
            Vec::from_iter(search(entries, "köln/", words).into_iter().map(|entry| entry.id))
        };
        assert_eq!(found("koln 2026"), ["köln/Ko\u{308}ln 2026/", ids[3]]);
        assert_eq!(found(".JPG"), ids[1..3]);
        assert_eq!(found("notes/other"), [""; 0]);
    }
}
