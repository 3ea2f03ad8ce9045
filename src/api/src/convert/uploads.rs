//! Converts messages about uploads and deleted files.

use std::collections::BTreeMap;

use zephyrfs_core::UploadTargets;
use zephyrfs_core::row::Publicity;
use zephyrfs_core::row::{Attributes, Fate, FileKind};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{
    At, BegunUpload, FileResults, ListPage, Promoted, PurgedVersions, ServiceError, StagedFile, UploadLimits,
};

use crate::convert::Convert;
use crate::error::{error_cause, error_status};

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

/// Describes the error for one file of a batch.
pub(crate) fn refusal(error: &ServiceError) -> Option<wire::Refusal> {
    let status = error_status(error);
    Some(wire::Refusal {
        code: status.grpc.into(),
        error: status.text.to_owned(),
        cause: error_cause(error).unwrap_or_default().to_owned(),
        details: error.to_string(),
        is_temporary: status.is_retryable || matches!(error, ServiceError::UnknownOutcome { .. }),
    })
}

impl Convert<FileResults<BegunUpload>> for wire::BeginUploadsResponse {
    fn convert(FileResults { results }: FileResults<BegunUpload>) -> Self {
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
                    wanted_copies: value.wanted_copies,
                    is_deferred: value.is_deferred,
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

impl Convert<FileResults<Promoted>> for wire::CommitUploadsResponse {
    fn convert(FileResults { results }: FileResults<Promoted>) -> Self {
        let results = results.into_iter().map(|result| wire::CommittedUpload {
            refusal: result.as_ref().err().and_then(refusal),
            version_id: result
                .as_ref()
                .ok()
                .and_then(|done| done.value.version)
                .map(|id| id.to_string()),
            outcome: result.map_or("", |done| done.value.outcome.as_str()).to_owned(),
        });
        Self {
            results: results.collect(),
        }
    }
}

fields!(limits: UploadLimits => {
    max_file_size, max_chunk_size, max_chunks, max_files, max_file_id_length, requires_encryption, quota,
    checks_commits: true,
    can_compose: true,
    can_keep_attributes: true,
    takes_vouchers: true,
    is_public: limits.public != Publicity::Off,
    is_public_if_encrypted: limits.public == Publicity::IncludingEncrypted,
    timeout_seconds: limits.timeout.as_secs(),
} for wire::UploadLimits);

fields!(_done: () => { success: true, message: "upload aborted" } for wire::AbortUploadResponse);

fields!(done: Promoted => {
    success: true,
    outcome: done.outcome.as_str(),
} for wire::RestoreFileResponse { message: "file restored" }, wire::ComposeFileResponse {
    message: "file composed",
    version_id: done.version.map(|id| id.to_string()),
});

fields!(staged: StagedFile => {
    expires_at,
    file: Some(staged.file),
} for wire::UploadSummary { upload_id: staged.token }, wire::DeletedFile {
    deleted_at, earlier_id, is_superseded, deleted_with,
    deleted_at_millis: staged.deleted_at.unwrap_or_default().as_millis(),
    named_since_millis: staged.file.file.named_since().as_millis(),
    version: staged.token,
    is_moved: staged.file.file.provenance.fate == Fate::Moved,
    is_updated: staged.file.file.provenance.fate == Fate::Updated,
});

fields!(purged: PurgedVersions => {
    versions, bytes, has_current, next_page_token,
    locked_versions: Some(purged.locked.cast_signed()).filter(|count| *count > 0),
    other_names: Vec::from_iter(purged.other_names),
    success: true,
    message: "versions purged",
} for wire::PurgeVersionsResponse);

fields!(page: ListPage<StagedFile> => {
    items, next_page_token,
} for wire::ListUploadsResponse, wire::ListDeletedFilesResponse);

#[cfg(test)]
mod tests {
    use zephyrfs_core::Rejection;
    use zephyrfs_core::id::ChunkId;
    use zephyrfs_core::units::{AppliedIndex, ByteSize};
    use zephyrfs_service::ServiceError;

    use super::refusal;

    #[test]
    fn lack_of_room_has_a_cause_and_keeps_the_wording_that_older_clients_read() {
        let rejection = Rejection::NoRoom {
            chunk: ChunkId::from("c"),
            size: ByteSize::ZERO,
        };
        let index = AppliedIndex::new(1);
        let with_nodes = |has_full_nodes| ServiceError::NoRoom {
            rejection: rejection.clone(),
            nodes: String::new(),
            has_full_nodes,
            index,
        };
        let without_nodes = ServiceError::Rejected {
            rejection: rejection.clone(),
            index,
        };
        for (error, cause) in [
            (with_nodes(true), "nodes full"),
            (with_nodes(false), "no active nodes"),
            (without_nodes, "no active nodes"),
        ] {
            let refusal = refusal(&error).unwrap();
            assert_eq!(refusal.cause, cause);
            assert_eq!(refusal.error, "no node has room");
            assert!(refusal.details.starts_with("no active node"), "{refusal:?}");
        }
        assert_eq!(refusal(&ServiceError::Internal).unwrap().cause, "");
    }
}
