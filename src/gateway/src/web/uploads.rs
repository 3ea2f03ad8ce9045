//! Uploads that can continue after an interruption. They are [multipart uploads](crate::files::multipart) with parts of a fixed size.
//!
//! All files that arrive through a link for dropping take this way, because it states their size before their content.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::{delete, get, post, put};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use serde::Deserialize;
use serde_json::{Value, json};
use zephyrfs_client::proxy::{Condition, Ending, IdCheck, MAX_BODY_FILE};
use zephyrfs_proto::coordinator::{UploadSummary, WriteRules};
use zephyrfs_proto::rest::{CountDropRequest, LinkOperation, LinkRecord};
use zephyrfs_server::parameters::{Place, Route};

use super::api::{answer, receive_with};
use super::entries::Entry;
use super::routes::RouteTable;
use super::visitor::{listed_link_of, own_files};
use crate::failure::{Code, Failure, Result, found};
use crate::files::multipart::{
    ID_DIGITS, MAX_PARTS, MultipartUpload, PART, joined_etag, no_upload, session_id,
};
use crate::files::{
    Algorithm, CallerFiles, Digests, Expected, Incoming, Object, attributes_at, check_size, query_of,
    stream_of,
};
use crate::gateway::Gateway;

/// The name in the metadata of a session for the size of its file.
const SIZE: &str = "s3.size";

/// The name in the metadata of a session for the id of the link through which it was begun.
const LINK: &str = "s3.link";

/// Uploads on a page of their list. Each takes a lookup.
const PAGE_SIZE: usize = 50;

/// Parts consist of whole chunks, so that equal content shares them with the uploads of other clients.
const CHUNK: u64 = 4 << 20;
const MIN_PART: u64 = 2 * CHUNK;

/// A dropped file whose name is taken gets a number up to this one, and then a random one.
const MAX_NUMBER: u32 = 20;

pub(super) fn add_routes(routes: RouteTable) -> RouteTable {
    let path = "/api/uploads";
    let of_upload = |method, path| Route::new(method, path).with(Place::Query, &["link", "upload"]);
    let beginning = Route::new(Method::POST, path)
        .with(Place::Query, &["link"])
        .with(Place::Body(""), &["id", "size", "modified", "type"]);
    let part = of_upload(Method::PUT, path).with(Place::Query, &["part", "crc32"]);
    let end = of_upload(Method::POST, "/api/uploads/finish").with(Place::Body(""), &["replace"]);
    let list =
        Route::new(Method::GET, "/api/unfinished-uploads").with(Place::Query, &["prefix", "page_token"]);
    routes
        .add(list, get(list_unfinished))
        .add(beginning, post(begin))
        .add(of_upload(Method::GET, path), get(show))
        .add(part, put(store_part))
        .add(end, post(finish))
        .add(of_upload(Method::DELETE, path), delete(abort))
}

/// The division of a file into parts. An empty file has one.
#[derive(Clone, Copy)]
struct Division {
    size: u64,
}

impl Division {
    fn of_session(session: &Object) -> Result<Self> {
        let size = session
            .record
            .metadata
            .get(SIZE)
            .and_then(|size| size.parse().ok());
        let size = size.filter(|size| *size <= MAX_BODY_FILE).ok_or_else(no_upload)?;
        Ok(Self { size })
    }

    fn part_size(self) -> u64 {
        self.size
            .div_ceil(MAX_PARTS as u64)
            .next_multiple_of(CHUNK)
            .max(MIN_PART)
    }

    fn count(self) -> usize {
        self.size.div_ceil(self.part_size()).max(1) as usize
    }

    /// Returns the offset and the size of a part. Their numbers start at 1.
    fn place_of(self, number: usize) -> Option<(u64, u64)> {
        (1..=self.count()).contains(&number).then(|| {
            let offset = (number as u64 - 1) * self.part_size();
            (offset, self.part_size().min(self.size - offset))
        })
    }
}

/// A user, or the holder of a link for dropping files.
struct Uploader {
    files: CallerFiles,
    link: Option<LinkRecord>,
}

impl Uploader {
    async fn of(gateway: &Arc<Gateway>, request: &Parts) -> Result<Self> {
        match listed_link_of(gateway, request).await? {
            Some((_, link)) if link.operation != LinkOperation::Drop => {
                Err(Code::AccessDenied.tell("This link does not allow uploads."))
            }
            Some((files, link)) => Ok(Self {
                files,
                link: Some(link),
            }),
            None => Ok(Self {
                files: own_files(gateway, request)?,
                link: None,
            }),
        }
    }

    /// Returns the text by which later requests name an upload. That of a user outlasts the gateway key.
    fn name_of(&self, upload: &MultipartUpload) -> Result<String> {
        let name = format!("{}{}", upload.id(), upload.file_id);
        let Some(link) = &self.link else {
            return Ok(BASE64URL_NOPAD.encode(name.as_bytes()));
        };
        let sealed = self.files.gateway.secrets.seal_upload(&link.id, name.as_bytes());
        sealed.map_err(Failure::internal)
    }

    /// Returns the upload that a request names.
    fn upload(&self, request: &Parts) -> Result<MultipartUpload> {
        let text = query_of(&request.uri).remove("upload").unwrap_or_default();
        let bytes = match &self.link {
            Some(link) => self.files.gateway.secrets.open_upload(&link.id, &text),
            None => BASE64URL_NOPAD.decode(text.as_bytes()).ok(),
        };
        let name = bytes
            .and_then(|bytes| String::from_utf8(bytes).ok())
            .unwrap_or_default();
        let (id, file_id) = name.split_at_checked(ID_DIGITS).ok_or_else(no_upload)?;
        MultipartUpload::named(self.files.clone(), file_id.to_owned(), id)
    }

    /// Takes room of the link for a file, or gives it back.
    async fn count(&self, size: u64, is_given_up: bool) -> Result<()> {
        match &self.link {
            Some(link) => self.count_for(&link.id, size, is_given_up).await,
            None => Ok(()),
        }
    }

    async fn count_for(&self, link_id: &str, size: u64, is_given_up: bool) -> Result<()> {
        let file = CountDropRequest { size, is_given_up };
        match self.files.api().count_drop(link_id, &file).await {
            Err(error) if error.status() == Some(StatusCode::CONFLICT) => Err(Code::EntityTooLarge.tell(
                "This link has no room left for the file. Unfinished uploads take room too. Ask its owner to discard \
                 them, or to make a link with more room.",
            )),
            counted => counted.map(drop).map_err(Failure::from),
        }
    }

    /// Ends an upload. Only one abort of it can succeed, so its room is given back only once.
    async fn abort(&self, upload: &MultipartUpload) -> Result<()> {
        let session = upload.open(&upload.session).await?;
        let division = Division::of_session(&session)?;
        upload.abort().await?;
        match session.record.metadata.get(LINK) {
            // The link may have ended, or belong to another user of the folder.
            Some(link_id) if self.link.is_none() => {
                found(self.count_for(link_id, division.size, true).await).map(drop)
            }
            _ => self.count(division.size, true).await,
        }
    }

    /// Describes a listed upload. Returns `None` if it has ended, or was begun by another kind of client.
    async fn describe(&self, listed: UploadSummary) -> Result<Option<Value>> {
        let name = listed.upload_id.strip_prefix(PART);
        let (Some(id), Some(file)) = (name.and_then(session_id), listed.file) else {
            return Ok(None);
        };
        let upload = MultipartUpload::named(self.files.clone(), file.file_id, id)?;
        let session = match upload.open(&upload.session).await {
            Err(failure) if matches!(failure.code, Code::NoSuchUpload | Code::InvalidObjectState) => {
                return Ok(None);
            }
            opened => opened?,
        };
        let Ok(division) = Division::of_session(&session) else {
            return Ok(None);
        };
        Ok(Some(json!({
            "upload": self.name_of(&upload)?,
            "id": upload.file_id,
            "size": division.size,
            "modified": Entry::of_record(&session.record, "").modified,
            "is_dropped": session.record.metadata.contains_key(LINK),
            "expires_at": listed.expires_at,
        })))
    }
}

/// Lists the unfinished uploads to a user's files. The holder of a link must not learn what others send.
async fn list_unfinished(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let owner = Uploader {
        files: own_files(&gateway, &request)?,
        link: None,
    };
    let mut query = query_of(&request.uri);
    let prefix = query.remove("prefix").unwrap_or_default();
    let mut pages = owner
        .files
        .api()
        .multipart_uploads(&prefix, &prefix)
        .with_page_size(PAGE_SIZE);
    if let Some(token) = query.get("page_token") {
        pages = pages.starting_at(token);
    }
    let page = owner.files.look_up(pages.next_page()).await?;
    let mut items = Vec::new();
    for listed in page.map(|page| page.items).unwrap_or_default() {
        items.extend(owner.describe(listed).await?);
    }
    answer(
        &owner.files,
        &json!({"items": items, "next_page_token": pages.token()}),
    )
    .await
}

fn numbered(name: &str, number: u32) -> String {
    match name.rsplit_once('.').filter(|(stem, _)| !stem.is_empty()) {
        _ if number == 1 => name.to_owned(),
        Some((stem, extension)) => format!("{stem} ({number}).{extension}"),
        None => format!("{name} ({number})"),
    }
}

/// Returns an id in a folder that no file, folder or upload has. Its sender does not learn it.
async fn free_id(files: &CallerFiles, folder: &str, name: &str) -> Result<String> {
    if name.contains('/') || matches!(name, "" | "." | "..") {
        return Code::InvalidArgument.fail("a dropped file needs a name, which cannot contain folders");
    }
    for number in 1..=MAX_NUMBER {
        let id = format!("{folder}{}", numbered(name, number));
        let first_upload = files.look_up(files.api().uploads(&id).first()).await?;
        let is_arriving = first_upload
            .and_then(|upload| upload.file)
            .is_some_and(|file| file.file_id == id);
        if is_arriving || files.summary(&id).await?.is_some() {
            continue;
        }
        match files.check_target(&id, files.rules(WriteRules::BROWSER)).await {
            Err(failure) if failure.code == Code::OperationAborted => {}
            checked => return checked.map(|_| id),
        }
    }
    Ok(format!(
        "{folder}{}",
        numbered(name, rand::random_range(1_000_000..10_000_000))
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewUpload {
    /// Through a link, only the name of the file.
    id: String,
    size: u64,
    /// In Unix milliseconds.
    modified: Option<i64>,
    #[serde(default, rename = "type")]
    content_type: String,
}

async fn begin(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<Json<Value>> {
    let uploader = Uploader::of(&gateway, &request).await?;
    let files = &uploader.files;
    let new: NewUpload = receive_with(files, &request, body).await?;
    let id = match &uploader.link {
        Some(link) => free_id(files, &link.file_id, &new.id).await?,
        None => new.id,
    };
    if id.ends_with('/') || IdCheck::of(&id).is_some() {
        return Code::InvalidArgument.fail("a folder, or a file whose id is a hash, cannot be sent in parts");
    }
    let max_size = files.check_target(&id, files.rules(WriteRules::BROWSER)).await?;
    if new.size > max_size {
        if uploader.link.is_some() {
            return Err(Code::EntityTooLarge
                .tell("The folder has no room for this file. Tell the person who sent you the link."));
        }
        return Code::EntityTooLarge.fail("its quota or the limits do not allow a file of this size");
    }
    let mut ending = Ending {
        content_type: new.content_type,
        metadata: [(SIZE.to_owned(), new.size.to_string())].into(),
        ..Ending::default()
    };
    if let Some(link) = &uploader.link {
        ending.metadata.insert(LINK.to_owned(), link.id.clone());
    }
    check_size(&ending)?;

    let attributes = new.modified.map(|modified| attributes_at(&id, modified));
    let upload = MultipartUpload::new(files.clone(), id);
    uploader.count(new.size, false).await?;
    if let Err(failure) = upload.begin(ending, attributes).await {
        // The sender has not learned the name of the upload, so it cannot become a file.
        uploader.count(new.size, true).await?;
        return Err(failure);
    }
    let part_size = Division { size: new.size }.part_size();
    Ok(Json(
        json!({"upload": uploader.name_of(&upload)?, "part_size": part_size}),
    ))
}

/// Returns the CRC-32 of each part, or null for one that is missing. The sender compares them with its file.
async fn show(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<Response> {
    let uploader = Uploader::of(&gateway, &request).await?;
    let upload = uploader.upload(&request)?;
    let session = upload.resume().await?;
    let division = Division::of_session(&session)?;
    let mut stored = upload.parts().await?;
    let crc_of = |number| {
        let checksum = upload
            .take_part(&session, &mut stored, number)?
            .digests
            .checksum?;
        let bytes = BASE64.decode(checksum.value.as_bytes()).ok()?;
        Some(u32::from_be_bytes(bytes.try_into().ok()?))
    };
    let parts = Vec::from_iter((1..=division.count()).map(crc_of));
    answer(
        &uploader.files,
        &json!({"part_size": division.part_size(), "parts": parts}),
    )
    .await
}

async fn store_part(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<StatusCode> {
    let upload = Uploader::of(&gateway, &request).await?.upload(&request)?;
    let session = upload.resume().await?;
    let division = Division::of_session(&session)?;
    let query = query_of(&request.uri);
    let number = query.get("part").and_then(|text| text.parse().ok()).unwrap_or(0);
    let crc = query.get("crc32").and_then(|text| text.parse::<u32>().ok());
    let (Some((offset, size)), Some(crc)) = (division.place_of(number), crc) else {
        return Code::InvalidArgument.fail(format!(
            "give `part`, from 1 to {}, and its `crc32` as a decimal number",
            division.count()
        ));
    };
    let stated = Expected::of(&request.headers)?;
    // The server reads no more than this, so the holder of a link can store only what was counted.
    if stated.size != Some(size) || request.headers.contains_key("transfer-encoding") {
        return Code::InvalidArgument.fail(format!("part {number} needs a Content-Length of {size}"));
    }
    let expected = Expected {
        algorithm: Some(Algorithm::Crc32),
        checksum: Arc::new(BASE64.encode(&crc.to_be_bytes()).into()),
        ..stated
    };
    let content = Incoming::new(stream_of(body), expected);
    upload.store_part(&session, number, offset, content).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Finish {
    #[serde(default)]
    replace: bool,
}

async fn finish(State(gateway): State<Arc<Gateway>>, request: Parts, body: Body) -> Result<StatusCode> {
    let uploader = Uploader::of(&gateway, &request).await?;
    let Finish { replace } = receive_with(&uploader.files, &request, body).await?;
    let upload = uploader.upload(&request)?;
    let is_dropped = uploader.link.is_some();
    let condition = if replace && !is_dropped {
        Condition::Any
    } else {
        Condition::Absent
    };
    match complete(&upload, condition).await {
        Ok(()) => {}
        // An earlier attempt may have succeeded, and its response was lost.
        Err(_) if upload.completed_file().await?.is_some() => {}
        // Another file has taken the name meanwhile. The sender begins again, and gets a new one.
        Err(failure) if is_dropped && failure.code == Code::PreconditionFailed => {
            uploader.abort(&upload).await?;
            return Err(no_upload());
        }
        Err(failure) => return Err(failure),
    }
    upload.clean_up_later();
    Ok(StatusCode::NO_CONTENT)
}

async fn complete(upload: &MultipartUpload, condition: Condition) -> Result<()> {
    let session = upload.resume().await?;
    let division = Division::of_session(&session)?;
    let mut stored = upload.parts().await?;
    let part = |number| {
        let size = division.place_of(number).map(|(_, size)| size);
        let part = upload.take_part(&session, &mut stored, number);
        part.filter(|part| Some(part.digests.size) == size)
            .ok_or_else(|| Code::InvalidPart.with(format!("part {number} is missing")))
    };
    let parts = (1..=division.count()).map(part).collect::<Result<Vec<_>>>()?;
    upload
        .files
        .check_target(&upload.file_id, upload.files.rules(WriteRules::BROWSER))
        .await?;
    let digests = Digests {
        size: division.size,
        etag: joined_etag(parts.iter().map(|part| part.digests.etag.as_str())),
        ..Digests::default()
    };
    let ending = Ending {
        condition,
        content_type: session.record.content_type.clone(),
        ..Ending::default()
    };
    upload.complete(&session, parts, &digests, ending).await?;
    Ok(())
}

async fn abort(State(gateway): State<Arc<Gateway>>, request: Parts) -> Result<StatusCode> {
    let uploader = Uploader::of(&gateway, &request).await?;
    uploader.abort(&uploader.upload(&request)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests {
    use super::{Division, MAX_BODY_FILE, MAX_PARTS, MIN_PART, numbered};

    #[test]
    fn parts_cover_a_file_of_any_size() {
        for size in [0, 1, MIN_PART, MIN_PART + 1, MIN_PART * 10_000 + 1, MAX_BODY_FILE] {
            let division = Division { size };
            assert!(division.count() <= MAX_PARTS, "{size}");
            let mut end = 0;
            for (offset, length) in (1..).map_while(|number| division.place_of(number)) {
                assert_eq!(offset, end);
                end += length;
            }
            assert_eq!(end, size);
            assert_eq!(division.place_of(0), None);
        }
    }

    #[test]
    fn number_goes_before_the_extension() {
        let names = ["a.jpg", ".profile", "notes"].map(|name| numbered(name, 2));
        assert_eq!(names, ["a (2).jpg", ".profile (2)", "notes (2)"]);
    }
}
