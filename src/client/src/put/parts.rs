//! Joins the segments of a stream.
//!
//! A segment that is durable joins a part, which is an invisible file. Parts expire like uploads, and each needs its own renewal.
//! So parts of similar size are joined too, like the digits of a binary counter, and a stream of n segments has about log n of
//! them. At the end, one request turns them into the file.

use tokio::time::sleep;
use zephyrfs_api_client::{Cause, ClientError, StatusCode};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::{ComposeFileRequest, ComposeFileResponse, FileSource, NewUpload};
use zephyrfs_runtime::panics::blocking;

use super::content::HashedFile;
use super::opening::Draft;
use super::renewal::Renewal;
use super::requests::{describe_chunks, only};
use super::retry::RETRY_DELAY;
use super::source::Source;
use super::stream::{Ending, Product};
use super::upload::{MAX_RECOMMITS, Upload};
use super::writer::Writer;
use crate::content::budget::{Budget, BudgetSizes};
use crate::content::chunking::{Chunk, ChunkFormat};
use crate::content::digests::{self, DIGESTS};
use crate::content::keys::{content_size, file_hash};
use crate::get::layout::StoredChunk;
use crate::get::reader::{ChunkOwner, Reader};
use crate::transfer::cluster_keys::is_outdated_key;

/// Chunks whose copies one request looks up.
const CHUNKS_PER_LOOKUP: usize = 1_000;

/// A durable stretch of the stream.
struct Part {
    name: String,
    /// Number of the segments that have been joined to it.
    segments: usize,
    chunks: Vec<Chunk>,
}

impl Part {
    fn upload_id(&self) -> String {
        format!("part-{}", self.name)
    }
}

/// A chunk of a part that has lost copies since it was sent.
struct WeakChunk {
    upload_id: String,
    chunk: Chunk,
    holders: Vec<String>,
}

/// The durable beginning of a stream.
pub(crate) struct Parts<'w> {
    writer: &'w Writer,
    file_id: &'w str,
    /// In the order of the stream.
    parts: Vec<Part>,
    /// `None` until the first part is begun.
    renewal: Option<Renewal>,
}

impl<'w> Parts<'w> {
    pub(crate) fn new(writer: &'w Writer, file_id: &'w str) -> Self {
        Self {
            writer,
            file_id,
            parts: Vec::new(),
            renewal: None,
        }
    }

    /// Returns true if no segment has been added.
    pub(crate) const fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Waits for `work`, and keeps the parts from expiring meanwhile.
    pub(crate) async fn keep_alive<T>(&mut self, work: impl Future<Output = T>) -> Result<T, ClientError> {
        let work = Box::pin(work);
        let Some(renewal) = &mut self.renewal else {
            return Ok(work.await);
        };
        let writer = self.writer;
        let file_id = self.file_id;
        let parts = &self.parts;
        let renew = || async move {
            for part in parts {
                // Joining a part to itself renews it.
                let request = ComposeFileRequest {
                    part: part.name.clone(),
                    ..join_request(writer, file_id, std::slice::from_ref(part))
                };
                writer.transfer.api.compose(&request).await?;
            }
            Ok(())
        };
        renewal.during(work, renew).await
    }

    /// Adds a segment that is not the last one.
    pub(crate) async fn append(&mut self, segment: HashedFile) -> Result<(), ClientError> {
        let mut first_joined = self.parts.len();
        let mut segments = 1;
        while first_joined > 0 && self.parts[first_joined - 1].segments <= segments {
            first_joined -= 1;
            segments += self.parts[first_joined].segments;
        }
        let name = self.writer.random_name();
        let request = ComposeFileRequest {
            part: name.clone(),
            ..join_request(self.writer, self.file_id, &self.parts[first_joined..])
        };
        let upload = self.begin(segment).await?;
        self.renewal.get_or_insert_with(|| Renewal::new(&upload.limits));
        let new_chunks = upload.file.chunks.to_vec();
        self.join(upload, request, false).await?;

        let joined = self.parts.drain(first_joined..);
        let chunks = joined.flat_map(|part| part.chunks).chain(new_chunks).collect();
        self.parts.push(Part {
            name,
            segments,
            chunks,
        });
        Ok(())
    }

    /// Adds the last segment, and turns all parts into the product of the stream. `hash` is that of the whole stream.
    pub(crate) async fn finish(
        &mut self,
        segment: HashedFile,
        hash: blake3::Hash,
        mut ending: Ending,
    ) -> Result<ComposeFileResponse, ClientError> {
        if let Some(digests) = &ending.digests {
            let sealed = digests::seal(digests, segment.key.as_ref())?;
            ending.metadata.insert(DIGESTS.to_owned(), sealed);
        }
        let segment = self.begin(segment).await?;
        let earlier_chunks = self.parts.iter().flat_map(|part| &part.chunks);
        let all_chunks = earlier_chunks.chain(segment.file.chunks.iter());
        let origin = self.writer.origin.as_deref();
        let request = ComposeFileRequest {
            part: match ending.product {
                Product::File => String::new(),
                Product::Part(name) => name,
            },
            file_hash: file_hash(segment.file.key.as_ref(), hash, all_chunks),
            replaces: ending.condition.into_field(),
            content_type: ending.content_type,
            metadata: ending.metadata,
            merge_metadata: ending.merges_metadata,
            keep_attributes: !ending.replaces_attributes,
            rules: self.writer.rules_of_commit(),
            new_version: ending.new_version,
            renames_folder: origin.and_then(|origin| origin.renamed_folder.clone()),
            allow_weaker_policy: origin.is_some_and(|origin| origin.allow_weaker_policy),
            ..join_request(self.writer, self.file_id, &self.parts)
        };
        let composed = self.join(segment, request, true).await?;
        self.parts.clear();
        Ok(composed)
    }

    /// Releases the parts.
    pub(crate) async fn abort(self) {
        for part in &self.parts {
            self.writer.request_abort(self.file_id, &part.upload_id()).await;
        }
    }

    async fn begin(&self, segment: HashedFile) -> Result<Upload<'w>, ClientError> {
        let draft = Draft {
            // Two streams may have equal segments, and the first one to join its segment would end the upload of the other.
            nonce: Some(self.writer.random_name()),
            wants_vouchers: true,
            ..Draft::new(segment)
        };
        Ok(self.writer.begin(draft).await?)
    }

    /// Uploads a segment, and sends the request with it as the last source. This takes the place of the upload's commit.
    async fn join(
        &mut self,
        mut upload: Upload<'w>,
        request: ComposeFileRequest,
        is_last: bool,
    ) -> Result<ComposeFileResponse, ClientError> {
        let result = self.send_and_join(&mut upload, request, is_last).await;
        if result.is_err() {
            upload.abort().await;
        }
        result
    }

    async fn send_and_join(
        &mut self,
        upload: &mut Upload<'w>,
        mut request: ComposeFileRequest,
        is_last: bool,
    ) -> Result<ComposeFileResponse, ClientError> {
        self.keep_alive(upload.send()).await??;
        let writer = self.writer;
        let api = &writer.transfer.api;
        let origin = writer.origin.as_deref().filter(|_| is_last);
        let mut recommits = 0;
        loop {
            request.vouchers = upload.vouchers();
            request.deferred = upload.deferred();
            request.sources.push(FileSource {
                receipts: upload.receipts(),
                ..source(self.file_id, upload.plan.upload_id.clone())
            });
            let composing = match origin {
                Some(origin) => api.compose_moved(&request, &origin.id, &origin.hash),
                None => api.compose(&request),
            };
            match composing.await {
                Err(error) if may_lack_copies(&error) && recommits < MAX_RECOMMITS => recommits += 1,
                response => return response,
            }
            request.sources.pop();
            sleep(RETRY_DELAY).await;
            // Only at the end does the coordinator count the copies of earlier segments again.
            if is_last {
                Box::pin(self.heal(&upload.file)).await?;
            }
            self.keep_alive(upload.send_again()).await??;
        }
    }

    /// Replaces the copies that the parts have lost since they were sent. The content is gone from here, so it is read back.
    async fn heal(&mut self, last_segment: &HashedFile) -> Result<(), ClientError> {
        let weak_chunks = self.find_weak_chunks(last_segment).await?;
        for weak in weak_chunks {
            let segment = self
                .keep_alive(read_back(
                    self.writer,
                    self.file_id,
                    weak,
                    last_segment.key.clone(),
                ))
                .await??;
            let draft = Draft {
                nonce: Some(self.writer.random_name()),
                ..Draft::new(segment)
            };
            let mut upload = self.writer.begin(draft).await?;
            let sent = self.keep_alive(upload.send()).await;
            // The part has the same chunk, so the new copies stay.
            upload.abort().await;
            sent??;
        }
        Ok(())
    }

    /// Only the plan of an upload tells which copies a commit would count. So this begins uploads of the parts' chunks, and
    /// aborts them at once.
    async fn find_weak_chunks(&self, last_segment: &HashedFile) -> Result<Vec<WeakChunk>, ClientError> {
        let writer = self.writer;
        let mut weak_chunks = Vec::new();
        for part in &self.parts {
            for chunks in part.chunks.chunks(CHUNKS_PER_LOOKUP) {
                let key = last_segment.key.as_ref();
                let sizes = chunks.iter().map(|chunk| content_size(key, chunk.size));
                let lookup = NewUpload {
                    file_size: sizes.sum::<u64>().cast_signed(),
                    chunks: describe_chunks(chunks),
                    ..writer.describe(last_segment, Some(&writer.random_name()))
                };
                let plan = only(writer.request_plans(&[lookup], &[]).await)?;
                writer.request_abort(self.file_id, &plan.upload_id).await;
                for (chunk, targets) in chunks.iter().zip(plan.chunks) {
                    if targets.stored.len() < plan.copies {
                        weak_chunks.push(WeakChunk {
                            upload_id: part.upload_id(),
                            chunk: *chunk,
                            holders: targets.stored,
                        });
                    }
                }
            }
        }
        Ok(weak_chunks)
    }
}

/// Returns true if a composition may have been refused because it lacks copies or receipts.
fn may_lack_copies(error: &ClientError) -> bool {
    matches!(error.status(), Some(StatusCode::CONFLICT | StatusCode::FORBIDDEN))
        && !error.cause().is_some_and(Cause::is_rule)
        && !matches!(error.cause(), Some(Cause::Locked | Cause::NotLockable))
        && !is_outdated_key(error)
}

fn source(file_id: &str, upload_id: String) -> FileSource {
    FileSource {
        file_id: file_id.to_owned(),
        upload_id,
        ..FileSource::default()
    }
}

/// Returns the request that joins parts and removes them. The caller adds what they become.
fn join_request(writer: &Writer, file_id: &str, parts: &[Part]) -> ComposeFileRequest {
    ComposeFileRequest {
        file_id: file_id.to_owned(),
        sources: parts
            .iter()
            .map(|part| source(file_id, part.upload_id()))
            .collect(),
        remove_sources: true,
        copies: writer.requested_copies(),
        ..ComposeFileRequest::default()
    }
}

/// Reads a chunk of a part from its remaining holders, and returns it as a segment.
async fn read_back(
    writer: &Writer,
    file_id: &str,
    weak: WeakChunk,
    key: Option<EncryptionKey>,
) -> Result<HashedFile, ClientError> {
    let size = content_size(key.as_ref(), weak.chunk.size);
    let stored = StoredChunk {
        file_id: file_id.into(),
        id: weak.chunk.hash.to_string(),
        index: 0,
        hash: weak.chunk.hash,
        stored_size: weak.chunk.size,
        holders: weak.holders,
        key: key.clone(),
        offset: 0,
        size,
        shards: Default::default(),
    };
    let reader = Reader::new(&writer.transfer.files, ChunkOwner::Upload(weak.upload_id));
    // The stream holds memory of its own budget now, and must not wait for more of it.
    let budget = Budget::new(BudgetSizes::PIPE_INPUT);
    let content = reader.fetch_to_spool(&stored, 0..size, &budget).await?;

    let file_id = file_id.to_owned();
    blocking(move || {
        let format = ChunkFormat::fixed(size, key.as_ref());
        let segment = HashedFile::of_segment(&file_id, &content, format, &mut blake3::Hasher::new())?;
        Ok(segment.with_source(Source::Spool(content.into())))
    })
    .await?
}
