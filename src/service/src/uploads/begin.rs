//! The limits, the begin and the abort of an upload. Its file appears only with the [commit](super::commit).

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use zephyrfs_core::command::{Author, BeginUpload, DiscardFiles, PromoteFile, RegisterFile};
use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{FileId, NodeId, RequestId, Stage};
use zephyrfs_core::row::{Attributes, FileKind, Metadata, Publicity};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{ReadSet, Rejection, UploadTargets, View};
use zephyrfs_proto::coordinator as wire;

use super::compose::with_metadata;
use super::registration::{Placing, fingerprint_of};
use super::validate::ValidFile;
use super::{Uploads, validate};
use crate::base::{FileResults, Fingerprinter, RequestContext, ServiceError};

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
    /// The policy of the file requires encryption.
    pub requires_encryption: bool,
    /// What its policy makes public.
    pub public: Publicity,
    /// Quota of the file.
    pub quota: Option<wire::FileQuota>,
}

/// An upload that has begun.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BegunUpload {
    /// Id of the upload.
    pub upload_id: String,
    /// Number of confirmed copies that the commit needs.
    pub copies: u32,
    /// Number of copies that the file should have.
    pub wanted_copies: u32,
    /// Nodes for each chunk, in the order of the request.
    pub chunks: Vec<UploadTargets>,
    /// For each chunk: the commit needs a receipt for it.
    pub needs_receipt: Vec<bool>,
    /// Addresses of these nodes.
    pub addresses: BTreeMap<NodeId, String>,
    /// Nothing was recorded, so the commit has to repeat the begin.
    pub is_deferred: bool,
}

/// An upload that its caller may begin.
pub(super) struct CheckedUpload {
    /// Under the id of the upload.
    pub(super) file: ValidFile,
    pub(super) author: Author,
    pub(super) copies: u32,
    attributes: Option<Attributes>,
    metadata: Option<Box<Metadata>>,
}

impl CheckedUpload {
    pub(super) fn begin(&self, registration: RegisterFile, avoid: &[NodeId]) -> BeginUpload {
        BeginUpload {
            registration,
            attributes: self.attributes.clone(),
            metadata: self.metadata.clone(),
            avoid: avoid.to_vec(),
            copies: self.copies,
        }
    }
}

impl Uploads {
    /// Returns the limits of uploads. With a file id, they include its quota.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn upload_limits(
        &self,
        file_id: String,
        context: RequestContext,
    ) -> Result<At<UploadLimits>, ServiceError> {
        let file: Option<FileId> = validate::optional_id(&self.base.limits.for_files(), "file_id", file_id)?;
        file.iter().try_for_each(|file| context.scope.check_file(file))?;
        let reads = ReadSet {
            files: file.iter().cloned().collect(),
            file_policies: file.iter().cloned().collect(),
            ..ReadSet::default()
        };
        let At { index, value: view } = self
            .base
            .view("the policies", reads, context.freshness, context.deadline)
            .await?;
        let quota = file.as_ref().and_then(|file| quota_of(file, &view));
        let room = quota.map_or(u64::MAX, |quota| {
            quota.free.max(0).unsigned_abs() + quota.file_size.unsigned_abs()
        });
        let value = UploadLimits {
            max_file_size: ByteSize::new(self.base.limits.max_file_size.min(room)),
            quota,
            public: file
                .as_ref()
                .map(|file| view.policies.publicity(file))
                .unwrap_or_default(),
            requires_encryption: file.is_some_and(|file| view.policies.encryption_of(&file).is_some()),
            max_chunk_size: ByteSize::new(self.base.limits.max_chunk_size),
            max_chunks: self.base.limits.max_chunks_per_file,
            max_files: self.base.limits.max_files_per_request,
            max_file_id_length: self.base.limits.for_files().max_id_length,
            timeout: self.base.settings().upload_timeout,
        };
        Ok(At { index, value })
    }

    /// Begins or continues uploads, and selects nodes for their chunks. Each has its own result.
    ///
    /// # Errors
    /// [`ServiceError`] if the request as a whole is invalid.
    pub async fn begin_uploads(
        &self,
        uploads: Vec<wire::NewUpload>,
        avoid_nodes: Vec<String>,
        context: RequestContext,
    ) -> Result<FileResults<BegunUpload>, ServiceError> {
        self.begin_all(uploads, avoid_nodes, None, context).await
    }

    /// With a `deferral`, an upload is only planned if that is safe, at the freshness of that context.
    pub(super) async fn begin_all(
        &self,
        uploads: Vec<wire::NewUpload>,
        avoid_nodes: Vec<String>,
        deferral: Option<&RequestContext>,
        context: RequestContext,
    ) -> Result<FileResults<BegunUpload>, ServiceError> {
        let avoid = validate::node_ids(&self.base.limits, "avoid_nodes", avoid_nodes)?;
        let begin = |upload, context| self.begin_upload(upload, &avoid, deferral, context);
        self.base
            .for_each_file("uploads", uploads, |upload| upload.chunks.len(), context, begin)
            .await
    }

    /// Makes the checks of a begin that are no part of its command.
    pub(super) async fn check_upload(
        &self,
        mut upload: wire::NewUpload,
        context: &RequestContext,
    ) -> Result<CheckedUpload, ServiceError> {
        let copies = validate::copies(self.base.settings().max_nodes_per_chunk, upload.copies)?;
        let metadata = validate::metadata(take(&mut upload.content_type), take(&mut upload.metadata))?;
        let nonce = take(&mut upload.nonce);
        let allows_plain = upload.allow_unencrypted;
        let is_in_place = upload.in_place;
        if is_in_place {
            super::in_place::check_operator(&context.scope)?;
        }
        let (mut file, attributes) = validate::upload(&self.base.limits, upload)?;
        let author = self.access.author_for(&[&file.id], |_| false, context).await?;
        self.access.check_place((&file.id, file.size), context).await?;
        Box::pin(
            self.keys
                .check_write(&file.id, file.hash.as_str(), file.size, context),
        )
        .await?;
        if !allows_plain && !is_in_place {
            Box::pin(self.check_forgotten_key(&file, context)).await?;
        }
        let upload_id = upload_id(
            &file,
            attributes.as_ref(),
            (metadata.as_deref(), &nonce),
            context.scope.owner().as_ref(),
        );
        file.id = if is_in_place {
            file.id.in_place_upload(&upload_id)
        } else {
            file.id.staged(Stage::Upload, &upload_id)
        };
        Ok(CheckedUpload {
            file,
            author,
            copies,
            attributes,
            metadata,
        })
    }

    async fn begin_upload(
        &self,
        upload: wire::NewUpload,
        avoid: &[NodeId],
        deferral: Option<&RequestContext>,
        context: RequestContext,
    ) -> Result<At<BegunUpload>, ServiceError> {
        let upload = self.check_upload(upload, &context).await?;
        let file = &upload.file;
        let proven = self.access.proven_chunks(&file.id.public(), &context).await?;
        let placing = Placing {
            file,
            upload_copies: Some(upload.copies),
            avoid,
            author: &upload.author,
            scope: &context.scope,
            deferral: deferral.filter(|_| self.may_defer(&upload)),
        };
        let command = |registration| upload.begin(registration, avoid);
        let begun = self.place_file(placing, command, None, context.deadline).await;
        let (At { index, value: chunks }, placed) =
            begun.inspect_err(|error| context.scope.note_rejection(error))?;
        let nodes: BTreeSet<&NodeId> = chunks
            .iter()
            .flat_map(|chunk| chunk.stored.iter().chain(&chunk.assigned))
            .collect();
        // A node that has failed may have another address by now.
        let fresh = if nodes.iter().any(|id| placed.node_map.node(id).is_none()) || !avoid.is_empty() {
            let reads = ReadSet {
                nodes: nodes.iter().copied().cloned().collect(),
                ..ReadSet::default()
            };
            let view = self.base.view(
                "the nodes of the upload",
                reads,
                Freshness::default(),
                context.deadline,
            );
            Some(view.await?.value)
        } else {
            None
        };
        let address = |id: &NodeId| {
            let row = match &fresh {
                Some(view) => view.node(id),
                None => placed.node_map.node(id),
            };
            Some((id.clone(), row?.client_address().to_owned()))
        };
        let value = BegunUpload {
            upload_id: file.id.parts().1.to_owned(),
            is_deferred: placed.is_deferred,
            copies: PromoteFile::copies_for(upload.copies, placed.policy_copies),
            wanted_copies: placed
                .policy_copies
                .unwrap_or(self.base.settings().replication_factor),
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
        let upload = validate::staged_id(&self.base.limits, file_id, Stage::Upload, upload_id)?;
        context.scope.check_file(&upload)?;
        self.access.check_owner(&[&upload], |_| false, &context).await?;
        let idempotency = self.base.idempotency(&context, || {
            Fingerprinter::of("abort_upload").text(upload.as_str()).finish()
        })?;
        let _turn = self.base.turns.take(0, &context).await?;
        let rejection = Rejection::missing(&upload);
        let At {
            index,
            value: discarded,
        } = self
            .base
            .propose(discard(upload), idempotency, context.deadline)
            .await?;
        if discarded == 0 {
            return Err(ServiceError::Rejected { rejection, index });
        }
        Ok(At { index, value: () })
    }
}

/// Returns `None` without a quota, or while its files are being counted.
pub(super) fn quota_of(file: &FileId, view: &View) -> Option<wire::FileQuota> {
    let prefix = view.policies.quota_of(file)?;
    let quota = view
        .policies
        .0
        .get(prefix)
        .filter(|row| row.is_counted)?
        .settings
        .quota?;
    // The prefix of a policy for one file is longer than that file's id.
    let lengths = [prefix, file.as_str()].map(|text| text.strip_prefix('/').unwrap_or(text).len());
    Some(wire::FileQuota {
        prefix_length: u32::try_from(lengths[0].min(lengths[1])).ok()?,
        free: quota.to_wire() - view.policies.usage(prefix).1.to_wire(),
        file_size: view.files.get(file).map_or(0, |row| row.size.to_wire()),
    })
}

pub(super) fn discard(upload: FileId) -> DiscardFiles {
    DiscardFiles {
        files: vec![upload],
        lifetimes: None,
    }
}

/// Derives the id of an upload from its file, so that a client that starts again continues it.
fn upload_id(
    file: &ValidFile,
    attributes: Option<&Attributes>,
    (metadata, nonce): (Option<&Metadata>, &str),
    owner: Option<&NodeId>,
) -> String {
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
    if metadata.is_some() || !nonce.is_empty() {
        digest = with_metadata(digest.text("nonce").text(nonce), metadata);
    }
    let mut id = [0; 16];
    id.copy_from_slice(&digest.finish().as_bytes()[..16]);
    RequestId::from_bytes(id).to_string()
}
