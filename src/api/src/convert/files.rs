//! Converts messages about files.

use tonic::Code;
use zephyrfs_core::Placement;
use zephyrfs_core::row::Fate;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{ChunkMetadata, FileItem, RegisterFileRequest};
use zephyrfs_service::{
    At, ChunkDescription, FileChunkDetails, FileDetails, FileListQuery, FileRegistration, FileSummary,
    FolderEntry, FolderPage, ListPage, PageQuery, RegisteredFile, RegisteredFiles, ServiceError,
};

use crate::convert::{Convert, Converted as _};
use crate::error::error_status;
use crate::response_message::RejectionMessage;
use crate::saturate::to_i32;

impl Convert<RegisteredFile> for wire::RegisterFileResponse {
    fn convert(RegisteredFile { placements, wanted }: RegisteredFile) -> Self {
        let is_complete = placements
            .iter()
            .all(|placement| placement.nodes.len() >= wanted as usize);
        let chunk_placements = placements
            .into_iter()
            .map(|Placement { chunk, nodes }| wire::ChunkPlacement {
                chunk_id: chunk.into(),
                target_nodes: nodes.into_iter().map(String::from).collect(),
                replication_factor: to_i32(wanted),
            })
            .collect();
        Self {
            success: true,
            message: if is_complete {
                "file registered".to_owned()
            } else {
                format!(
                    "file registered; too few nodes have room for {wanted} copies, so the rest follows later"
                )
            },
            chunk_placements,
        }
    }
}

impl Convert<RegisteredFiles> for wire::RegisterFilesResponse {
    fn convert(RegisteredFiles { results }: RegisteredFiles) -> Self {
        Self {
            results: results.into_iter().map(file_result).collect(),
        }
    }
}

fn file_result(result: Result<At<RegisteredFile>, ServiceError>) -> wire::RegisterFileResult {
    let (code, response) = match result {
        Ok(At { value, .. }) => (Code::Ok, wire::RegisterFileResponse::convert(value)),
        Err(error) => (
            error_status(&error).grpc,
            wire::RegisterFileResponse::rejection(error.to_string()),
        ),
    };
    wire::RegisterFileResult {
        code: code.into(),
        response: Some(response),
    }
}

impl Convert<wire::ListFilesRequest> for FileListQuery {
    fn convert(request: wire::ListFilesRequest) -> Self {
        let wire::ListFilesRequest {
            limit,
            page_token,
            prefix,
            all_kinds,
            with_updates,
            versions: _,
        } = request;
        Self {
            all_kinds,
            with_updates,
            prefix,
            page: PageQuery {
                limit: limit.into(),
                token: page_token,
            },
        }
    }
}

impl Convert<FileSummary> for FileItem {
    fn convert(file: FileSummary) -> Self {
        Self {
            summary: file.converted(),
            chunks: None,
        }
    }
}

impl Convert<FileDetails> for FileItem {
    fn convert(file: FileDetails) -> Self {
        let summary = FileSummary {
            id: file.id.clone(),
            file: file.file.clone(),
        }
        .converted();
        let wire::FileRecord { chunks, .. } = file.converted();
        Self {
            summary,
            chunks: Some(chunks),
        }
    }
}

request!(wire::RegisterFileRequest, RegisterFileRequest => FileRegistration {
    file_id, file_name, file_size, file_hash, chunks, owner_node_id, replaces, required_capability
});
request!(wire::ChunkMetadata, ChunkMetadata => ChunkDescription { chunk_id, hash, size, index });

fields!(details: FileDetails => {
    success: true,
    message: "file found",
    file_info: Some(details),
} for wire::GetFileInfoResponse);

fields!(_done: () => { success: true, message: "file deleted" } for wire::DeleteFileResponse);

fields!(page: ListPage<FileSummary> => { items, next_page_token } for wire::ListFilesResponse);

fields!(details: FileDetails => {
    chunks, last_accessed,
    written_at: details.file.written_at(),
    object_version: details.file.edition().map(|_| &details.file),
    content_type: details.file.metadata.as_ref().map(|metadata| metadata.content_type.clone()),
    metadata: details.file.metadata.unwrap_or_default().values,
    file_id: details.id,
    file_name: details.file.name,
    file_size: details.file.size,
    file_hash: details.file.hash,
    owner_node_id: details.file.owner,
    created_at: details.file.created_at,
    attributes: details.file.attributes.map(|attributes| *attributes),
} for wire::FileRecord);

fields!(chunk: FileChunkDetails => {
    hash, size, index, shards,
    chunk_id: chunk.id,
    replication_count: chunk.nodes.len(),
    stored_at_nodes: chunk.nodes,
} for wire::ChunkRecord);

fields!(item: FileSummary => {
    hash_is_chunk_id: matches!(&*item.file.chunks, [only] if only.id.as_str() == item.file.hash.as_str()),
    chunk_count: item.file.chunks.len(),
    created_at_millis: item.file.created_at.as_millis(),
    is_restored: item.file.provenance.is_restored,
    written_at: item.file.written_at(),
    object_version: item.file.edition().map(|_| &item.file),
    digests: item.file.metadata.as_ref().and_then(|metadata| metadata.values.get("digests").cloned()),
    content_type: item.file.metadata.map(|metadata| metadata.content_type),
    file_id: item.id,
    file_name: item.file.name,
    file_size: item.file.size,
    file_hash: item.file.hash,
    owner_node_id: item.file.owner,
    created_at: item.file.created_at,
    attributes: item.file.attributes.map(|attributes| *attributes),
} for wire::FileSummary);

fields!(entry: FolderEntry => {
    expires_at, safe_copies, is_later, follows_gap,
    version: entry.id.parts().1,
    content_id: entry.file.content_id(),
    attributes_id: entry.file.attributes_id(),
    since_millis: entry.file.current_since().as_millis(),
    is_moved: entry.file.provenance.fate == Fate::Moved,
    earlier_id: if entry.new_id.is_some() { entry.id.parts().0 } else { "" },
    file: Some(FileSummary { id: entry.new_id.unwrap_or_else(|| entry.id.public()), file: entry.file }),
} for wire::FolderEntry);

fields!(folder: wire::Subfolder => { prefix, files, size, first_created_at } for wire::Subfolder);

fields!(unknown: wire::UnknownHistory => { prefix, exact, reason } for wire::UnknownHistory);

fields!(page: FolderPage => { items, folders, next_page_token, at, history_start, unknown } for wire::ListFolderResponse);

#[cfg(test)]
mod tests {
    use zephyrfs_core::Placement;
    use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId};
    use zephyrfs_core::row::{FileChunk, FileRow};
    use zephyrfs_core::units::{ByteSize, Timestamp};
    use zephyrfs_proto::coordinator as wire;

    use crate::convert::Convert as _;
    use zephyrfs_service::{
        FileChunkDetails, FileDetails, FileRegistration, FileSummary, ListPage, RegisteredFile,
    };

    fn file() -> FileRow {
        FileRow {
            provenance: zephyrfs_core::row::Provenance::default(),
            metadata: None,
            name: "name".to_owned(),
            size: ByteSize::new(30),
            hash: ContentHash::from("h"),
            owner: Some(NodeId::from("o")),
            created_at: Timestamp::from_millis(3_000),
            chunks: [FileChunk {
                id: ChunkId::from("c"),
                index: 4,
            }]
            .into(),
            attributes: None,
            policies: Default::default(),
        }
    }

    #[test]
    fn registration_is_converted_without_validation() {
        let request = wire::RegisterFileRequest {
            file_id: "f".to_owned(),
            file_name: "name".to_owned(),
            file_size: -1,
            file_hash: "h".to_owned(),
            chunks: vec![wire::ChunkMetadata {
                chunk_id: "c".to_owned(),
                hash: "ch".to_owned(),
                size: -2,
                index: i32::MIN,
            }],
            owner_node_id: "o".to_owned(),
            replaces: None,
            required_capability: String::new(),
        };
        let registration = FileRegistration::convert(request);
        assert_eq!((registration.file_id.as_str(), registration.file_size), ("f", -1));
        assert_eq!(
            (registration.file_name.as_str(), registration.file_hash.as_str()),
            ("name", "h")
        );
        assert_eq!(registration.owner_node_id, "o");
        let chunk = &registration.chunks[0];
        assert_eq!((chunk.chunk_id.as_str(), chunk.hash.as_str()), ("c", "ch"));
        assert_eq!((chunk.size, chunk.index), (-2, i64::from(i32::MIN)));
    }

    #[test]
    fn placements_have_the_replication_factor() {
        let response = wire::RegisterFileResponse::convert(RegisteredFile {
            placements: vec![Placement {
                chunk: ChunkId::from("c"),
                nodes: vec![NodeId::from("a"), NodeId::from("b")],
            }],
            wanted: 3,
        });
        let expected = wire::ChunkPlacement {
            chunk_id: "c".to_owned(),
            target_nodes: vec!["a".to_owned(), "b".to_owned()],
            replication_factor: 3,
        };
        assert!(response.success);
        assert_eq!(response.chunk_placements, [expected]);
    }

    #[test]
    fn file_has_the_nodes_of_its_chunks() {
        let response = wire::GetFileInfoResponse::convert(FileDetails {
            id: FileId::from("f"),
            file: file(),
            chunks: vec![FileChunkDetails {
                id: ChunkId::from("c"),
                hash: ContentHash::from("ch"),
                size: ByteSize::new(30),
                index: u32::MAX,
                nodes: vec![NodeId::from("a"), NodeId::from("b")],
                shards: Vec::new(),
            }],
            last_accessed: Timestamp::from_millis(3_999),
        });
        let expected = wire::FileRecord {
            attributes: None,
            file_id: "f".to_owned(),
            file_name: "name".to_owned(),
            file_size: 30,
            file_hash: "h".to_owned(),
            chunks: vec![wire::ChunkRecord {
                chunk_id: "c".to_owned(),
                hash: "ch".to_owned(),
                size: 30,
                index: i32::MAX,
                stored_at_nodes: vec!["a".to_owned(), "b".to_owned()],
                replication_count: 2,
                shards: Vec::new(),
            }],
            owner_node_id: "o".to_owned(),
            created_at: 3,
            last_accessed: 3,
            written_at: 3,
            content_type: String::new(),
            metadata: [].into(),
            object_version: None,
        };
        assert_eq!(response.file_info, Some(expected));
    }

    #[test]
    fn last_page_has_no_token() {
        let page = |next_page_token| ListPage {
            items: vec![FileSummary {
                id: FileId::from("f"),
                file: file(),
            }],
            next_page_token,
        };
        let last = wire::ListFilesResponse::convert(page(None));
        assert_eq!(
            (last.items[0].chunk_count, last.next_page_token.as_str()),
            (1, "")
        );
        let first = wire::ListFilesResponse::convert(page(Some("66".to_owned())));
        assert_eq!(first.next_page_token, "66");
    }
}
