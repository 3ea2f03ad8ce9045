//! Uploads in parts, for S3 clients and the file manager. Their state is in the coordinator, as parts of the file: an empty one with
//! the metadata, called the session, and one for each number. So any gateway can continue, and abandoned ones expire like other uploads.

use std::collections::BTreeMap;
use std::sync::Arc;

use data_encoding::HEXLOWER;
use fast_md5::Md5;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_cipher::{EncryptionKey, key_id_of};
use zephyrfs_client::Cause;
use zephyrfs_client::proxy::{Ending, Product, renewal_interval};
use zephyrfs_proto::coordinator::{
    AbortUploadRequest, ComposeFileRequest, FileAttributes, FileSource, FileSummary,
};
use zephyrfs_runtime::UtcTime;
use zephyrfs_runtime::panics::isolate;

use super::upload::{KeyChoice, in_own_task};
use super::{CALLS, CallerFiles, DIGESTS, Digests, Incoming, Object, Revision, WriteTarget};
use crate::failure::{Code, Failure, Result, found};

/// The coordinator puts the first text before the name of a part, and the gateway the second one before the id of a session.
pub(crate) const PART: &str = "part-";
const SESSION: &str = "s3-";

pub(crate) const ID_DIGITS: usize = 32;
pub(crate) const MAX_PARTS: usize = 10_000;

/// Names in the metadata of the file: runs of equal parts, such as `3x5242880,1x7`, and the session that it came from.
pub(crate) const PART_SIZES: &str = "s3.parts";
pub(crate) const ORIGIN: &str = "s3.upload";

/// Longer lists of sizes are stored as an empty text.
const MAX_SIZES: usize = 600;

/// Sources of one composition.
const MAX_SOURCES: usize = 32;

pub(crate) fn no_upload() -> Failure {
    Code::NoSuchUpload.with("the upload is unknown; it may have been completed or aborted, or have expired")
}

/// An upload cannot change its key. Clients begin again after this code, but would repeat the same request after others.
fn end_if_key_is_refused(failure: Failure) -> Failure {
    match failure.cause {
        Some(Cause::PlainRefused) => Code::NoSuchUpload
            .with("the cluster has begun to encrypt since this upload began; begin it again"),
        Some(Cause::StaleKey | Cause::OtherFolderKey) => {
            Code::NoSuchUpload.with("the key of this upload no longer belongs to its folder; begin it again")
        }
        _ => failure,
    }
}

fn is_session_id(text: &str) -> bool {
    text.len() == ID_DIGITS && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Returns the id of an upload, if a part with this name is its session.
pub(crate) fn session_id(name: &str) -> Option<&str> {
    name.strip_prefix(SESSION).filter(|id| is_session_id(id))
}

/// Returns the ETag of a file whose parts have these.
pub(crate) fn joined_etag<'e>(etags: impl ExactSizeIterator<Item = &'e str>) -> String {
    let count = etags.len();
    let mut hashes = Md5::new();
    for etag in etags {
        hashes.update(&HEXLOWER.decode(etag.as_bytes()).unwrap_or_default());
    }
    format!("{}-{count}", HEXLOWER.encode(&hashes.finalize()))
}

/// Passes the uploads below a prefix to `visit`, by file, until it returns false.
async fn visit_uploads(
    files: &CallerFiles,
    prefix: &str,
    mut visit: impl FnMut(&str, FileSummary) -> bool,
) -> Result<()> {
    let mut pages = files.api().uploads(prefix);
    while let Some(page) = files.look_up(pages.next_page()).await? {
        for upload in page.items {
            let name = upload.upload_id.strip_prefix(PART).unwrap_or_default();
            if !visit(name, upload.file.unwrap_or_default()) {
                return Ok(());
            }
        }
    }
    Ok(())
}

pub(crate) struct StoredPart {
    name: String,
    hash: String,
    pub(crate) digests: Digests,
}

/// The parts of one multipart upload, by their names.
#[derive(Clone)]
pub(crate) struct MultipartUpload {
    pub(crate) files: CallerFiles,
    pub(crate) file_id: String,
    pub(crate) session: String,
}

impl MultipartUpload {
    /// Returns an upload with a new id. It exists once it has [begun](Self::begin).
    pub(crate) fn new(files: CallerFiles, file_id: String) -> Self {
        // Ids sort by time, as S3 lists them.
        let session = format!(
            "{SESSION}{:012x}{:020x}",
            UtcTime::now().as_millis(),
            rand::random::<u128>() >> 48
        );
        Self {
            files,
            file_id,
            session,
        }
    }

    /// Returns the upload that a client has named.
    pub(crate) fn named(files: CallerFiles, file_id: String, id: &str) -> Result<Self> {
        if !is_session_id(id) {
            return Err(no_upload());
        }
        let session = format!("{SESSION}{id}");
        Ok(Self {
            files,
            file_id,
            session,
        })
    }

    pub(crate) fn id(&self) -> &str {
        &self.session[SESSION.len()..]
    }

    /// Stores the session, from which the file will get its type, its metadata, its attributes and its key. Returns true if it is encrypted.
    pub(crate) async fn begin(&self, ending: Ending, attributes: Option<FileAttributes>) -> Result<bool> {
        // The coordinator refuses no empty session as plain, so an outdated cache would be noticed only at the first part.
        let key = self.files.current_key(&self.file_id).await?;
        let ending = Ending {
            product: Product::Part(self.session.clone()),
            ..ending
        };
        let target = WriteTarget {
            attributes,
            key: KeyChoice::Fixed(key),
            ..WriteTarget::at_start(self.file_id.clone(), ending)
        };
        Ok(self.files.store(target, Incoming::empty()).await?.is_encrypted)
    }

    /// Stores a part, which replaces an earlier one with its number. `offset` is its likely position in the file.
    pub(crate) async fn store_part(
        &self,
        session: &Object,
        number: usize,
        offset: u64,
        content: Incoming,
    ) -> Result<Digests> {
        self.renew(session).await.map_err(end_if_key_is_refused)?;
        let ending = Ending {
            product: Product::Part(self.name_of(number)),
            ..Ending::default()
        };
        let target = WriteTarget {
            offset,
            key: KeyChoice::Fixed(session.layout.key().cloned()),
            ..WriteTarget::at_start(self.file_id.clone(), ending)
        };
        let upload = self.clone();
        // A client that cancels closes its connection first. The part must not stay then.
        in_own_task(async move {
            let stored = upload.files.store(target, content).await;
            let digests = stored.map_err(end_if_key_is_refused)?.digests;
            // The upload may have ended meanwhile.
            if let Err(failure) = upload.open(&upload.session).await {
                if failure.code == Code::NoSuchUpload {
                    upload.discard(&upload.name_of(number)).await?;
                }
                return Err(failure);
            }
            Ok(digests)
        })
        .await
    }

    /// Ends the upload. Of an abort and a completion, only one succeeds.
    pub(crate) async fn abort(&self) -> Result<()> {
        let aborted = self.discard(&self.session).await?;
        self.discard_parts().await?;
        aborted.ok_or_else(no_upload)
    }

    /// Takes a part out of the result of [`Self::parts`]. Returns `None` if it is missing, or has another key than the session.
    pub(crate) fn take_part(
        &self,
        session: &Object,
        parts: &mut BTreeMap<String, FileSummary>,
        number: usize,
    ) -> Option<StoredPart> {
        let name = self.name_of(number);
        let file = parts.remove(&name)?;
        let key = session.layout.key();
        (key_id_of(&file.file_hash) == key.map(EncryptionKey::id)).then(|| StoredPart {
            name,
            digests: Digests::of_summary(&file, key),
            hash: file.file_hash,
        })
    }

    /// Makes the file. One command creates it and ends the session. `ending` has its type, its metadata, its lock and the
    /// condition. Returns the id of the version; `None` without versioning.
    pub(crate) async fn complete(
        &self,
        session: &Object,
        parts: Vec<StoredPart>,
        digests: &Digests,
        ending: Ending,
    ) -> Result<Option<String>> {
        let key = session.layout.key();
        let runs = parts
            .chunk_by(|one, next| one.digests.size == next.digests.size)
            .map(|run| format!("{}x{}", run.len(), run[0].digests.size));
        let mut sizes = Vec::from_iter(runs).join(",");
        if sizes.len() > MAX_SIZES {
            sizes.clear();
        }
        let mut metadata = ending.metadata;
        metadata.extend(
            [
                (DIGESTS, digests.encode(key)?),
                (PART_SIZES, sizes),
                (ORIGIN, self.session.clone()),
            ]
            .map(|(name, value)| (name.to_owned(), value)),
        );
        let file = ComposeFileRequest {
            file_id: self.file_id.clone(),
            replaces: ending.condition.into_field(),
            file_hash: match key {
                Some(key) => self.seal(&parts, key).await?,
                None => String::new(),
            },
            sources: self.sources(parts).await.map_err(end_if_key_is_refused)?,
            remove_sources: true,
            // Each part was durable when it was acknowledged, and repair looks after it. The client cannot send it again now.
            copies: 1,
            content_type: ending.content_type,
            metadata,
            new_version: ending.new_version,
            ..ComposeFileRequest::default()
        };
        self.files.compose(&file).await.map_err(end_if_key_is_refused)
    }

    /// Returns the current file if this upload has made it. The response to a completion may have been lost.
    pub(crate) async fn completed_file(&self) -> Result<Option<Arc<Object>>> {
        let file = found(self.files.open(&self.file_id, Revision::Current).await)?;
        Ok(file.filter(|file| file.record.metadata.get(ORIGIN) == Some(&self.session)))
    }

    /// Releases what a completion has left. Thousands of parts would delay its response.
    pub(crate) fn clean_up_later(self) {
        tokio::spawn(isolate(async move {
            if let Err(error) = self.discard_parts().await {
                tracing::warn!(%error, file_id = self.file_id, "Cannot release the parts of an upload; they will expire");
            }
        }));
    }

    pub(crate) fn name_of(&self, number: usize) -> String {
        format!("{}-{number:05}", self.session)
    }

    fn source(&self, name: &str) -> FileSource {
        FileSource {
            file_id: self.file_id.clone(),
            upload_id: format!("{PART}{name}"),
            ..FileSource::default()
        }
    }

    pub(crate) async fn open(&self, name: &str) -> Result<Arc<Object>> {
        let upload_id = format!("{PART}{name}");
        let opened = self.files.open(&self.file_id, Revision::Upload(&upload_id)).await;
        found(opened)?.ok_or_else(no_upload)
    }

    /// Opens the session for writing. A gateway with an own key stores nothing under another key.
    pub(crate) async fn resume(&self) -> Result<Arc<Object>> {
        let session = self.open(&self.session).await?;
        let own_key = self.files.gateway.own_key.as_ref();
        if session.own_key().map(EncryptionKey::id) == own_key.map(EncryptionKey::id) {
            Ok(session)
        } else {
            Code::InvalidRequest
                .fail("the upload began on a gateway with another --encryption-key; begin it again")
        }
    }

    /// Returns all parts except the session.
    pub(crate) async fn parts(&self) -> Result<BTreeMap<String, FileSummary>> {
        let mut parts = BTreeMap::new();
        let keep = |name: &str, file: FileSummary| {
            let is_own = file.file_id == self.file_id;
            if is_own && name.starts_with(&self.session) && name != self.session {
                parts.insert(
                    name.to_owned(),
                    FileSummary {
                        file_id: String::new(),
                        file_name: String::new(),
                        ..file
                    },
                );
            }
            is_own && parts.len() < 2 * MAX_PARTS
        };
        visit_uploads(&self.files, &self.file_id, keep).await?;
        Ok(parts)
    }

    async fn join(&self, sources: Vec<FileSource>, part: String) -> Result<()> {
        self.files
            .compose(&ComposeFileRequest {
                file_id: self.file_id.clone(),
                sources,
                part,
                ..ComposeFileRequest::default()
            })
            .await?;
        Ok(())
    }

    async fn discard(&self, name: &str) -> Result<Option<()>> {
        let part = AbortUploadRequest {
            file_id: self.file_id.clone(),
            upload_id: format!("{PART}{name}"),
        };
        let aborted = self.files.api().abort_upload_once(&part).await;
        found(aborted.map(drop).map_err(Failure::from))
    }

    /// Releases the parts that a session has left. Only references end, so a finished file keeps its chunks.
    async fn discard_parts(&self) -> Result<()> {
        let discard = |name: String| async move { self.discard(&name).await.map(drop) };
        stream::iter(self.parts().await?.into_keys())
            .map(Ok)
            .boxed()
            .try_for_each_concurrent(CALLS, discard)
            .await
    }

    /// Keeps an upload in use from expiring. The session comes last, so that an interrupted renewal is repeated.
    async fn renew(&self, session: &Object) -> Result<()> {
        let limits = self.files.look_up(self.files.api().upload_limits(None)).await?;
        let age = UtcTime::now().as_seconds() - session.record.created_at;
        if age <= renewal_interval(&limits).as_secs().cast_signed() {
            return Ok(());
        }
        let renew =
            |name: String| async move { found(self.join(vec![self.source(&name)], name).await).map(drop) };
        stream::iter(self.parts().await?.into_keys())
            .map(Ok)
            .boxed()
            .try_for_each_concurrent(CALLS, renew)
            .await?;
        renew(self.session.clone()).await
    }

    /// Returns the hash of an encrypted file. Opening a part checks its own seal.
    async fn seal(&self, parts: &[StoredPart], key: &EncryptionKey) -> Result<String> {
        let chunks_of = |at: usize| async move {
            let part = self.open(&parts[at].name).await?;
            if part.record.file_hash != parts[at].hash {
                return Code::InvalidPart.fail("a part was replaced during the completion");
            }
            Ok::<_, Failure>(Vec::from_iter(part.layout.stored_chunks()))
        };
        let all_chunks = stream::iter(0..parts.len())
            .map(chunks_of)
            .buffered(CALLS)
            .boxed();
        Ok(key.seal(all_chunks.try_concat().await?))
    }

    /// Returns the sources of the file. Many parts are joined in groups first; they stay, so that a failed completion can be repeated.
    async fn sources(&self, parts: Vec<StoredPart>) -> Result<Vec<FileSource>> {
        let mut sources: Vec<_> = parts
            .into_iter()
            .map(|part| FileSource {
                file_hash: Some(part.hash),
                ..self.source(&part.name)
            })
            .collect();
        while sources.len() >= MAX_SOURCES {
            for group in std::mem::take(&mut sources).chunks(MAX_SOURCES) {
                let name = format!("{}-group{:016x}", self.session, rand::random::<u64>());
                sources.push(self.source(&name));
                self.join(group.to_vec(), name).await?;
            }
        }
        sources.insert(0, self.source(&self.session));
        Ok(sources)
    }
}
