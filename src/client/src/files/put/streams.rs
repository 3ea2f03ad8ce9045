//! Stores a stream of unknown length.
//!
//! Each segment stays in memory until it is durable, and then joins a part. Parts of similar size are joined too, like the digits of a
//! binary counter, so that few need renewing. At the end they become the file.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::io::{AsyncRead, duplex};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use zephyrfs_proto::coordinator::{ChunkRecord, ComposeFileRequest, FileRecord, FileSource};

use super::content::HashedFile;
use super::protocol::{RETRY_DELAY, receipts_of};
use super::segments::Segments;
use super::{COMMITS, LocalFiles, StoreOptions, Uploads};
use crate::files::chunking::Chunk;
use crate::files::keys::{content_size, file_hash};
use crate::{ClientError, Files, IdempotencyKey, Outcome, Report, StatusCode, StoredFile, TransferError};

/// Chunks whose copies one request looks up.
const CHECKED: usize = 1_000;

/// A durable stretch of the stream.
struct Part {
    name: String,
    segments: usize,
    chunks: Vec<Chunk>,
}

impl Part {
    fn upload_id(&self) -> String {
        format!("part-{}", self.name)
    }
}

/// What a stream becomes at its end.
#[derive(Debug, Clone, Default)]
pub struct Ending {
    /// Name of a part; empty for the file itself.
    pub part: String,
    /// Hash that the file must have; empty if it must not exist.
    pub replaces: Option<String>,
    /// Media type.
    pub content_type: String,
    /// Values to store with it.
    pub metadata: HashMap<String, String>,
}

pub(super) struct Stream {
    pub(super) uploads: Arc<Uploads>,
    pub(super) id: String,
    pub(super) ending: Ending,
    parts: Vec<Part>,
    renewed: Instant,
    /// The upload that is being sent.
    open: Option<String>,
}

impl Files {
    /// Stores all that a reader yields. The file appears only once the reader has ended without an error.
    ///
    /// It holds two segments of 16 MiB. A temporary file takes larger chunks, and the whole input in a dry run or before data version 15.
    ///
    /// # Errors
    /// `Invalid`, `Rejected`, `Io` or `Client` if nothing was sent. The report has a later failure.
    pub async fn put_stream(
        &self,
        id: &str,
        reader: impl AsyncRead + Unpin,
        options: &StoreOptions,
    ) -> Result<Report, TransferError> {
        let uploads = Arc::new(Uploads::new(self, options, Some(id)).await?);
        if uploads.options.keep_encrypted {
            uploads.transfer.require_plain(id).await?;
        }
        let mut segments = Box::new(Segments::new(reader, id, &uploads, uploads.options.chunk_size));
        if options.dry_run || !uploads.limits.can_compose {
            let whole = LocalFiles {
                files: vec![segments.take(u64::MAX).await?],
                ..LocalFiles::default()
            };
            return Box::pin(self.store(whole.with_literal_id(), options)).await;
        }
        let mut stream = Stream::new(Arc::clone(&uploads), id);
        let mut report = Report::default();
        match Box::pin(stream.store(&mut segments)).await {
            Ok(outcome) => {
                report.has_misleading_id =
                    blake3::Hash::from_hex(id).is_ok_and(|hash| hash != segments.hasher.finalize());
                report.add(id.to_owned(), segments.hasher.count(), outcome);
            }
            Err(error) => {
                stream.abort().await;
                report.failures.push((id.to_owned(), error));
            }
        }
        report.sent = uploads.sent.load(Ordering::Relaxed);
        Ok(report)
    }
}

/// Returns true if a composition lacks copies or receipts.
fn may_improve(error: &ClientError) -> bool {
    matches!(error.status(), Some(StatusCode::CONFLICT | StatusCode::FORBIDDEN))
}

impl Stream {
    pub(super) fn new(uploads: Arc<Uploads>, id: &str) -> Self {
        Self {
            uploads,
            id: id.to_owned(),
            ending: Ending::default(),
            parts: Vec::new(),
            renewed: Instant::now(),
            open: None,
        }
    }

    pub(super) async fn abort(&mut self) {
        self.close().await;
        for part in &self.parts {
            self.uploads.abort(&self.id, part.upload_id()).await;
        }
    }

    async fn store(
        &mut self,
        segments: &mut Segments<'_, impl AsyncRead + Unpin>,
    ) -> Result<Outcome, TransferError> {
        let (read, mut to_send) = mpsc::channel(1);
        let reading = async move {
            while !segments.has_ended
                && let Ok(slot) = read.reserve().await
            {
                let segment = segments.next().await;
                segments.has_ended |= segment.is_err();
                slot.send(
                    segment.map(|segment| (segment, segments.has_ended.then(|| segments.hasher.finalize()))),
                );
            }
            std::future::pending().await
        };
        let sending = async {
            loop {
                let (segment, hash) = self
                    .renewing(to_send.recv())
                    .await?
                    .ok_or(TransferError::Aborted)??;
                let outcome = self.append(&segment, hash).await?;
                if hash.is_some() {
                    return Ok(outcome);
                }
            }
        };
        tokio::select! { biased; outcome = sending => outcome, never = reading => never }
    }

    fn source(&self, upload_id: String) -> FileSource {
        FileSource {
            file_id: self.id.clone(),
            upload_id,
            ..FileSource::default()
        }
    }

    /// Returns the request that joins parts to a new one; with an empty name, to the file.
    fn join(&self, parts: &[Part], name: &str) -> ComposeFileRequest {
        ComposeFileRequest {
            file_id: self.id.clone(),
            sources: parts.iter().map(|part| self.source(part.upload_id())).collect(),
            remove_sources: true,
            part: name.to_owned(),
            copies: self.uploads.copies,
            ..ComposeFileRequest::default()
        }
    }

    /// Keeps the parts from expiring while other work goes on.
    pub(super) async fn renewing<T>(&mut self, work: impl Future<Output = T>) -> Result<T, TransferError> {
        let interval = (Duration::from_secs(self.uploads.limits.timeout_seconds.unsigned_abs()) / 4)
            .max(RETRY_DELAY / 2);
        let mut work = Box::pin(work);
        loop {
            if let Ok(done) = timeout_at(self.renewed + interval, &mut work).await {
                return Ok(done);
            }
            for part in self.parts.chunks(1) {
                self.uploads
                    .transfer
                    .compose(&self.join(part, &part[0].name))
                    .await?;
            }
            self.renewed = Instant::now();
        }
    }

    async fn send(&mut self, segment: &HashedFile) -> Result<String, TransferError> {
        let uploads = Arc::clone(&self.uploads);
        uploads.set_apart(segment);
        let plan = uploads.begin_alone(segment, &uploads.avoided()).await?;
        self.open = Some(plan.upload_id.clone());
        self.renewing(uploads.send_file(segment, plan)).await?
    }

    async fn close(&mut self) {
        if let Some(upload_id) = self.open.take() {
            self.uploads.abort(&self.id, upload_id).await;
        }
    }

    /// Adds a segment. The last one comes with the hash of the whole stream, and completes the file.
    pub(super) async fn append(
        &mut self,
        segment: &HashedFile,
        hash: Option<blake3::Hash>,
    ) -> Result<Outcome, TransferError> {
        let uploads = Arc::clone(&self.uploads);
        let (mut first, mut segments) = (self.parts.len(), 1);
        while first > 0 && (hash.is_some() || self.parts[first - 1].segments <= segments) {
            first -= 1;
            segments += self.parts[first].segments;
        }
        let name = if hash.is_some() {
            self.ending.part.clone()
        } else {
            IdempotencyKey::draw(&uploads.transfer.files.random).to_string()
        };
        uploads.transfer.add_total(segment.size);
        let (mut upload_id, mut attempts) = (self.send(segment).await?, 0);
        let outcome = loop {
            let mut request = self.join(&self.parts[first..], &name);
            request.file_hash = hash
                .map(|hash| {
                    file_hash(
                        uploads.key(),
                        hash,
                        self.parts
                            .iter()
                            .flat_map(|part| &part.chunks)
                            .chain(segment.chunks.iter()),
                    )
                })
                .unwrap_or_default();
            if hash.is_some() {
                let Ending {
                    replaces,
                    content_type,
                    metadata,
                    ..
                } = self.ending.clone();
                request = ComposeFileRequest {
                    replaces,
                    content_type,
                    metadata,
                    ..request
                };
            }
            request.sources.push(FileSource {
                receipts: receipts_of(segment),
                ..self.source(upload_id)
            });
            match uploads.transfer.compose(&request).await {
                Err(error) if may_improve(&error) && attempts < COMMITS => attempts += 1,
                outcome => break outcome?,
            }
            sleep(RETRY_DELAY).await;
            if hash.is_some() {
                let open = self.open.take();
                let healed = Box::pin(self.heal(segment)).await;
                self.close().await;
                self.open = open;
                healed?;
            }
            upload_id = self.renewing(uploads.send_again(segment)).await??;
        };
        let chunks = self
            .parts
            .drain(first..)
            .flat_map(|part| part.chunks)
            .chain(segment.chunks.iter().copied())
            .collect();
        self.parts.push(Part {
            name,
            segments,
            chunks,
        });
        self.open = None;
        Ok(outcome)
    }

    /// Replaces the copies that the parts have lost since they were sent, from those that are left.
    async fn heal(&mut self, segment: &HashedFile) -> Result<(), TransferError> {
        let mut lacking = Vec::new();
        for part in &self.parts {
            for chunks in part.chunks.chunks(CHECKED) {
                // Only its description is used.
                let mut probe = segment.clone();
                (probe.size, probe.chunks, probe.nonce) = (
                    chunks
                        .iter()
                        .map(|chunk| content_size(self.uploads.key(), chunk.size))
                        .sum(),
                    Arc::from(chunks),
                    OnceLock::new(),
                );
                self.uploads.set_apart(&probe);
                let plan = self.uploads.begin_alone(&probe, &[]).await?;
                self.uploads.abort(&self.id, plan.upload_id).await;
                for (chunk, targets) in chunks.iter().zip(plan.chunks) {
                    if targets.stored.len() < plan.copies {
                        lacking.push((part.upload_id(), *chunk, targets.stored));
                    }
                }
            }
        }
        let uploads = Arc::clone(&self.uploads);
        for (upload_id, chunk, nodes) in lacking {
            let content = self
                .renewing(read_back(&uploads, (&segment.id, upload_id), chunk, nodes))
                .await??;
            self.send(&content).await?;
            self.close().await;
        }
        Ok(())
    }
}

/// Reads a chunk of a part from the nodes, as a segment.
async fn read_back(
    uploads: &Uploads,
    (id, upload_id): (&str, String),
    chunk: Chunk,
    stored_at_nodes: Vec<String>,
) -> Result<HashedFile, TransferError> {
    let (hash, size) = (chunk.hash.to_string(), chunk.size.cast_signed());
    let chunks = vec![ChunkRecord {
        chunk_id: hash.clone(),
        hash,
        size,
        stored_at_nodes,
        ..ChunkRecord::default()
    }];
    let length = content_size(uploads.key(), chunk.size);
    let record = FileRecord {
        file_id: id.to_owned(),
        file_size: length.cast_signed(),
        file_hash: file_hash(uploads.key(), chunk.hash, [&chunk]),
        chunks,
        ..FileRecord::default()
    };
    let stored = StoredFile::of_upload(
        &uploads.transfer.files.clone().with_progress(|_, _| {}),
        record,
        upload_id,
    )?;
    let (mut writer, reader) = duplex(1 << 20);
    let mut segments = Segments::new(reader, id, uploads, Some(length));
    Ok(futures::try_join!(async move { stored.read(.., &mut writer).await }, segments.next())?.1)
}
