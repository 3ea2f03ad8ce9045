//! Uploads: a file appears only when its chunks are stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zephyrfs_core::command::{Author, BeginUpload, DiscardFiles, PromoteFile, RegisterFile};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{FileId, NodeId, RequestId, Stage};
use zephyrfs_core::repair::NodeLookup as _;
use zephyrfs_core::row::{Attributes, FileKind, NodeStatus, ReplicaState};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{Command, FileOutcome, ReadSet, Rejection, Response, UploadTargets};

use crate::engine_error::unexpected_response;
use crate::error::ServiceError;
use crate::file_batch::FileResults;
use crate::fingerprint::Fingerprinter;
use crate::node_map::NodeMap;
use crate::registration::{Placing, fingerprint_of};
use crate::request::{NewUpload, RequestContext, UploadCommit};
use crate::state::Service;
use crate::validate::{self, ValidFile};

/// Limits of uploads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UploadLimits {
    /// Size of a file.
    pub max_file_size: ByteSize,
    /// Size of a chunk.
    pub max_chunk_size: ByteSize,
    /// Chunks of a file.
    pub max_chunks: usize,
    /// Files in one request.
    pub max_files: usize,
    /// Bytes of a file id.
    pub max_file_id_length: usize,
    /// Time after which an upload expires unless it is begun again.
    pub timeout: Duration,
}

/// An upload that has begun.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BegunUpload {
    /// Id of the upload.
    pub upload_id: String,
    /// Number of confirmed copies that the commit needs.
    pub copies: u32,
    /// Nodes for each chunk, in the order of the request.
    pub chunks: Vec<UploadTargets>,
    /// For each chunk: the commit needs a receipt for it.
    pub needs_receipt: Vec<bool>,
    /// Addresses of these nodes.
    pub addresses: BTreeMap<NodeId, String>,
}

impl Service {
    /// Returns the limits of uploads. With a file id, they include its quota.
    ///
    /// # Errors
    /// [`ServiceError`]; `Unsupported` before data version 10.
    pub async fn upload_limits(
        &self,
        file_id: String,
        context: RequestContext,
    ) -> Result<At<UploadLimits>, ServiceError> {
        let file: Option<FileId> = validate::optional_id(&self.limits.for_files(), "file_id", file_id)?;
        file.iter().try_for_each(|file| context.scope.check_file(file))?;
        let reads = ReadSet {
            files: file.iter().cloned().collect(),
            policies: true,
            ..ReadSet::default()
        };
        let view = self.engine.view(reads, context.freshness);
        let At { index, value: view } = self.read("the policies", context.deadline, view).await?;
        self.require_stages()?;
        let mut max_file_size = ByteSize::new(self.limits.max_file_size);
        if let Some(file) = &file
            && let Err(Rejection::QuotaExceeded { quota, used, .. }) =
                view.policies.check_quota(file, max_file_size)
        {
            let own = view.files.get(file).map_or(ByteSize::ZERO, |row| row.size);
            max_file_size = max_file_size.min(quota.minus(used).plus(own));
        }
        let value = UploadLimits {
            max_file_size,
            max_chunk_size: ByteSize::new(self.limits.max_chunk_size),
            max_chunks: self.limits.max_chunks_per_file,
            max_files: self.limits.max_files_per_request,
            max_file_id_length: self.limits.for_files().max_id_length,
            timeout: self.policy().upload_timeout,
        };
        Ok(At { index, value })
    }

    /// Begins or continues uploads, and selects nodes for their chunks. Each has its own result.
    ///
    /// # Errors
    /// [`ServiceError`] if the request as a whole is invalid; `Unsupported` before data version 10.
    pub async fn begin_uploads(
        &self,
        uploads: Vec<NewUpload>,
        avoid_nodes: Vec<String>,
        context: RequestContext,
    ) -> Result<FileResults<BegunUpload>, ServiceError> {
        self.require_stages()?;
        let avoid = validate::node_ids(&self.limits, "avoid_nodes", avoid_nodes)?;
        let begin = |upload, context| self.begin_upload(upload, &avoid, context);
        self.for_each_file("uploads", uploads, context, begin).await
    }

    async fn begin_upload(
        &self,
        upload: NewUpload,
        avoid: &[NodeId],
        context: RequestContext,
    ) -> Result<At<BegunUpload>, ServiceError> {
        let copies = validate::copies(self.policy().max_nodes_per_chunk, upload.copies)?;
        let (mut file, attributes) = validate::upload(&self.limits, upload)?;
        let author = self.author_for(&[&file.id], |_| false, &context).await?;
        self.check_place(&file.id, &context).await?;
        let proven = self.proven_chunks(&file.id, &context).await?;
        let upload_id = upload_id(&file, attributes.as_ref(), context.scope.owner().as_ref());
        file.id = file.id.staged(Stage::Upload, &upload_id);
        let mut avoid = avoid.to_vec();
        let (index, chunks, placed) = loop {
            let placing = Placing {
                file: &file,
                upload_copies: Some(copies),
                avoid: &avoid,
                author: &author,
                scope: &context.scope,
            };
            let command = |registration: RegisterFile| {
                Command::BeginUpload(BeginUpload {
                    registration,
                    attributes: attributes.clone(),
                    avoid: avoid.clone(),
                })
            };
            let begun = self.place_file(placing, command, None, context.deadline).await;
            let (At { index, value }, placed) =
                begun.inspect_err(|error| context.scope.note_rejection(error))?;
            let Response::UploadBegun { chunks } = value else {
                return Err(unexpected_response("begin_upload"));
            };
            let needed = PromoteFile::copies_for(copies, placed.policy_copies);
            let leaving = leaving_nodes(&chunks, needed, &placed.node_map);
            if leaving.is_empty() {
                break (index, chunks, placed);
            }
            avoid.extend(leaving);
        };
        let nodes: BTreeSet<&NodeId> = chunks
            .iter()
            .flat_map(|chunk| chunk.stored.iter().chain(&chunk.assigned))
            .collect();
        let mut node_map = placed.node_map;
        if nodes.iter().any(|id| node_map.node(id).is_none()) || !avoid.is_empty() {
            // A node that has failed may have another address by now.
            node_map = self
                .fresh_node_map(Freshness::default(), context.deadline)
                .await?;
        }
        let address = |id: &NodeId| Some((id.clone(), node_map.node(id)?.first_address().to_owned()));
        let value = BegunUpload {
            upload_id,
            copies: PromoteFile::copies_for(copies, placed.policy_copies),
            needs_receipt: file
                .places()
                .map(|at| {
                    proven
                        .as_ref()
                        .is_some_and(|proven| !proven.contains(&file.chunks[at].id))
                })
                .collect(),
            addresses: nodes.into_iter().filter_map(address).collect(),
            chunks: file
                .places()
                .filter_map(|chunk| chunks.get(chunk).cloned())
                .collect(),
        };
        Ok(At { index, value })
    }

    /// Makes uploads the current files. Each has its own result.
    ///
    /// # Errors
    /// As [`Self::begin_uploads`].
    pub async fn commit_uploads(
        &self,
        uploads: Vec<UploadCommit>,
        context: RequestContext,
    ) -> Result<FileResults<FileOutcome>, ServiceError> {
        self.require_stages()?;
        let node_map = self.cached_node_map(context.deadline).await?;
        let has_drains = node_map.nodes().any(|node| node.row.drain().is_some());
        let commit = |commit: UploadCommit, context: RequestContext| async move {
            let source = self.staged_id(commit.file_id, Stage::Upload, commit.upload_id)?;
            let copies = validate::copies(self.policy().max_nodes_per_chunk, commit.copies)?;
            let mut author = self
                .author_for(&[&source, &source.public()], |_| false, &context)
                .await?;
            if context.scope.prefixes().is_some()
                && self.check_receipts(&source, commit.receipts, &context).await?
            {
                author = Author::Trusted;
            }
            if has_drains {
                self.check_lasting_copies(&source, copies, &context).await?;
            }
            self.promote((source, author), copies, commit.replaces, context)
                .await
        };
        self.for_each_file("uploads", uploads, context, commit).await
    }

    /// Refuses an upload that relies on draining nodes. Their operator may have been told that they are empty before its chunks
    /// arrived. A drain that begins after this check finds the copies.
    async fn check_lasting_copies(
        &self,
        upload: &FileId,
        copies: u32,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let reads = ReadSet {
            file_chunks: vec![(upload.clone(), usize::MAX)],
            replica_nodes: true,
            policies: true,
            ..ReadSet::default()
        };
        let view = self.engine.view(reads, Freshness::default());
        let At { index, value: view } = self.read("the upload", context.deadline, view).await?;
        let needed = PromoteFile::copies_for(copies, view.policies.copies(upload));
        let listed = view
            .files
            .get(upload)
            .into_iter()
            .flat_map(|file| file.chunks.iter());
        for (chunk, row) in listed.filter_map(|chunk| Some((&chunk.id, view.chunks.get(&chunk.id)?))) {
            let holders = row
                .nodes_in(ReplicaState::Stored)
                .filter_map(|id| view.nodes.get(id));
            let lasting = holders.filter(|node| node.serves_reads() && node.drain().is_none());
            let confirmed = u32::try_from(lasting.count()).unwrap_or(u32::MAX);
            if confirmed < needed {
                let rejection = Rejection::TooFewCopies {
                    chunk: chunk.clone(),
                    confirmed,
                    needed,
                };
                return Err(ServiceError::Rejected { rejection, index });
            }
        }
        Ok(())
    }

    /// Ends an upload without changing its file.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the upload does not exist.
    pub async fn abort_upload(
        &self,
        file_id: String,
        upload_id: String,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let upload = self.staged_id(file_id, Stage::Upload, upload_id)?;
        context.scope.check_file(&upload)?;
        self.check_owner(&[&upload], |_| false, &context).await?;
        let idempotency = self.idempotency(&context, || {
            Fingerprinter::of("abort_upload").text(upload.as_str()).finish()
        })?;
        let rejection = Rejection::missing(&upload);
        let command = Command::DiscardFiles(DiscardFiles {
            files: vec![upload],
            lifetimes: None,
        });
        match self.propose(command, idempotency, context.deadline).await? {
            At {
                index,
                value: Response::FilesDiscarded { files: 0 },
            } => Err(ServiceError::Rejected { rejection, index }),
            At { index, .. } => Ok(At { index, value: () }),
        }
    }
}

/// Returns the targets that need a replacement. The command keeps earlier ones, even if they have left service since.
fn leaving_nodes(chunks: &[UploadTargets], needed: u32, nodes: &NodeMap) -> BTreeSet<NodeId> {
    let is_draining = |id: &&NodeId| nodes.node(id).is_some_and(|node| node.drain().is_some());
    let is_in_maintenance = |id: &&NodeId| {
        nodes
            .node(id)
            .is_some_and(|node| node.status() == NodeStatus::Maintenance)
    };
    let mut leaving = BTreeSet::new();
    for UploadTargets { stored, assigned, .. } in chunks {
        leaving.extend(
            assigned
                .iter()
                .filter(|id| is_draining(id) || is_in_maintenance(id))
                .cloned(),
        );
        if stored.iter().filter(|id| !is_draining(id)).count() < needed as usize {
            leaving.extend(stored.iter().filter(is_draining).cloned());
        }
    }
    leaving
}

/// Derives the id of an upload from its file, so that a client that starts again continues it.
fn upload_id(file: &ValidFile, attributes: Option<&Attributes>, owner: Option<&NodeId>) -> String {
    let mut digest = Fingerprinter::of("upload").list(fingerprint_of(file).as_bytes(), |digest, byte| {
        digest.number((*byte).into())
    });
    if let Some(Attributes { kind, mode, modified }) = attributes {
        digest = digest
            .number((*mode).into())
            .number(modified.0.cast_unsigned())
            .number(modified.1.into());
        digest = match kind {
            FileKind::Regular => digest,
            FileKind::Folder => digest.text(""),
            FileKind::Link(target) => digest.text(target),
        };
    }
    // Otherwise a node could take over the upload of another client.
    if let Some(owner) = owner {
        digest = digest.text("owner").text(owner.as_str());
    }
    let mut id = [0; 16];
    id.copy_from_slice(&digest.finish().as_bytes()[..16]);
    RequestId::from_bytes(id).to_string()
}
