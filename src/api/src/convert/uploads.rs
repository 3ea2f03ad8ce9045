//! Converts messages about uploads and deleted files.

use std::collections::BTreeMap;

use zephyrfs_core::row::{Attributes, FileKind};
use zephyrfs_core::{FileOutcome, UploadTargets};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{
    At, BegunUpload, FileAttributes, FileRestoration, FileResults, ListPage, NewUpload, ServiceError,
    StagedFile, UploadCommit, UploadLimits,
};

use crate::convert::{Convert, Converted as _};
use crate::error::error_status;
use crate::response_message::ResponseMessage;
use crate::saturate::to_i64;

copy_fields!(FileAttributes => FileAttributes { kind, mode, modified_at, modified_nanos, link_target });
copy_fields!(UploadCommit => UploadCommit { file_id, upload_id, copies, replaces, receipts });
copy_fields!(RestoreFileRequest => FileRestoration { file_id, version, replaces });

impl Convert<wire::NewUpload> for NewUpload {
    fn convert(upload: wire::NewUpload) -> Self {
        let wire::NewUpload {
            file_id,
            file_name,
            file_size,
            file_hash,
            chunks,
            attributes,
            copies,
            replaces,
        } = upload;
        Self {
            file_id,
            file_name,
            file_size,
            file_hash,
            chunks: chunks
                .into_iter()
                .map(|wire::UploadChunk { hash, size }| (hash, size))
                .collect(),
            attributes: attributes.map(Convert::convert),
            copies,
            replaces,
        }
    }
}

impl Convert<Attributes> for wire::FileAttributes {
    fn convert(Attributes { kind, mode, modified }: Attributes) -> Self {
        let (kind, link_target) = match kind {
            FileKind::Regular => ("file", String::new()),
            FileKind::Folder => ("folder", String::new()),
            FileKind::Link(target) => ("link", target),
        };
        Self {
            kind: kind.to_owned(),
            mode,
            modified_at: modified.0,
            modified_nanos: modified.1,
            link_target,
        }
    }
}

impl ResponseMessage<UploadLimits> for wire::UploadLimits {
    fn success(limits: UploadLimits) -> Self {
        Self {
            max_file_size: limits.max_file_size.to_wire(),
            max_chunk_size: limits.max_chunk_size.to_wire(),
            max_chunks: to_i64(limits.max_chunks),
            max_files: to_i64(limits.max_files),
            max_file_id_length: to_i64(limits.max_file_id_length),
            timeout_seconds: to_i64(limits.timeout.as_secs()),
        }
    }
}

fn refusal(error: &ServiceError) -> Option<wire::Refusal> {
    let status = error_status(error);
    Some(wire::Refusal {
        code: status.grpc.into(),
        error: status.text.to_owned(),
        details: error.to_string(),
        is_temporary: status.is_retryable || matches!(error, ServiceError::UnknownOutcome { .. }),
    })
}

impl ResponseMessage<FileResults<BegunUpload>> for wire::BeginUploadsResponse {
    fn success(FileResults { results }: FileResults<BegunUpload>) -> Self {
        let mut nodes = BTreeMap::new();
        let targets = |(
            UploadTargets {
                stored,
                assigned,
                is_waiting,
            },
            needs_receipt,
        )| wire::ChunkTargets {
            needs_receipt,
            stored: stored.into_iter().map(String::from).collect(),
            assigned: assigned.into_iter().map(String::from).collect(),
            is_waiting,
        };
        let results = results.into_iter().map(|result| match result {
            Ok(At { value, .. }) => {
                nodes.extend(value.addresses);
                wire::BegunUpload {
                    refusal: None,
                    upload_id: value.upload_id,
                    copies: value.copies,
                    chunks: value
                        .chunks
                        .into_iter()
                        .zip(value.needs_receipt)
                        .map(targets)
                        .collect(),
                }
            }
            Err(error) => wire::BegunUpload {
                refusal: refusal(&error),
                ..wire::BegunUpload::default()
            },
        });
        Self {
            results: results.collect(),
            nodes: nodes
                .into_iter()
                .map(|(id, address)| wire::NodeAddress {
                    node_id: id.into(),
                    address,
                })
                .collect(),
        }
    }
}

impl ResponseMessage<FileResults<FileOutcome>> for wire::CommitUploadsResponse {
    fn success(FileResults { results }: FileResults<FileOutcome>) -> Self {
        let results = results.into_iter().map(|result| wire::CommittedUpload {
            refusal: result.as_ref().err().and_then(refusal),
            outcome: result.map_or("", |outcome| outcome.value.as_str()).to_owned(),
        });
        Self {
            results: results.collect(),
        }
    }
}

impl ResponseMessage<()> for wire::AbortUploadResponse {
    fn success((): ()) -> Self {
        Self {
            success: true,
            message: "upload aborted".to_owned(),
        }
    }
}

impl ResponseMessage<FileOutcome> for wire::RestoreFileResponse {
    fn success(outcome: FileOutcome) -> Self {
        Self {
            success: true,
            message: "file restored".to_owned(),
            outcome: outcome.as_str().to_owned(),
        }
    }
}

impl Convert<StagedFile> for wire::UploadSummary {
    fn convert(upload: StagedFile) -> Self {
        Self {
            file: Some(upload.file.converted()),
            upload_id: upload.token,
            expires_at: upload.expires_at.as_unix_seconds(),
        }
    }
}

impl Convert<StagedFile> for wire::DeletedFile {
    fn convert(deleted: StagedFile) -> Self {
        Self {
            file: Some(deleted.file.converted()),
            version: deleted.token,
            deleted_at: deleted.deleted_at.unwrap_or_default().as_unix_seconds(),
            expires_at: deleted.expires_at.as_unix_seconds(),
        }
    }
}

impl ResponseMessage<ListPage<StagedFile>> for wire::ListUploadsResponse {
    fn success(page: ListPage<StagedFile>) -> Self {
        Self {
            items: page.items.into_iter().map(Convert::convert).collect(),
            next_page_token: page.next_page_token.unwrap_or_default(),
        }
    }
}

impl ResponseMessage<ListPage<StagedFile>> for wire::ListDeletedFilesResponse {
    fn success(page: ListPage<StagedFile>) -> Self {
        Self {
            items: page.items.into_iter().map(Convert::convert).collect(),
            next_page_token: page.next_page_token.unwrap_or_default(),
        }
    }
}
