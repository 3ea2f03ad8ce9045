//! Validation of file registrations. Indexes must be unique within a file. Chunks can occur several times.

mod uploads;

use std::collections::HashMap;

use zephyrfs_core::command::Repeat;
use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId};
use zephyrfs_core::units::ByteSize;

use super::request::FileRegistration;
use crate::base::validate::{at_most, byte_size, free_text, id, invalid, plain_text};
use crate::base::{ChunkDescription, Limits, ServiceError};

pub(super) use crate::base::validate::{
    batch_key, copies, file_count, id_of_version, node_ids, optional_id, staged_id,
};
pub(super) use uploads::{MAX_METADATA_BYTES, metadata, upload};

/// A validated file registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ValidFile {
    pub(crate) id: FileId,
    pub(crate) name: String,
    pub(crate) size: ByteSize,
    pub(crate) hash: ContentHash,
    pub(crate) owner: Option<NodeId>,
    /// Different chunks, ordered by their first index.
    pub(crate) chunks: Vec<ValidChunk>,
    /// Further places of the same chunks, ordered by index.
    pub(crate) repeats: Vec<Repeat>,
    /// Hash of the version that this one may replace.
    pub(crate) replaces: Option<ContentHash>,
    /// Capability that the nodes of new copies must have; may be empty.
    pub(crate) capability: String,
}

/// A validated chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ValidChunk {
    pub(crate) id: ChunkId,
    pub(crate) hash: ContentHash,
    pub(crate) size: ByteSize,
    pub(crate) index: u32,
    /// Position in the request, for errors that are detected later.
    pub(crate) position: usize,
}

impl ValidFile {
    /// Returns the chunk with an id.
    pub(crate) fn chunk(&self, id: &ChunkId) -> Option<&ValidChunk> {
        self.chunks.iter().find(|chunk| chunk.id == *id)
    }

    /// Returns the position in `chunks` for each place in the file, in order.
    pub(crate) fn places(&self) -> impl Iterator<Item = usize> {
        let first = self.chunks.iter().map(|chunk| chunk.index).zip(0..);
        let repeats = self
            .repeats
            .iter()
            .map(|repeat| (repeat.index, repeat.chunk as usize));
        let mut places: Vec<_> = first.chain(repeats).collect();
        places.sort_unstable();
        places.into_iter().map(|(_, chunk)| chunk)
    }
}

/// Validates a file registration.
pub(crate) fn file(limits: &Limits, registration: FileRegistration) -> Result<ValidFile, ServiceError> {
    let FileRegistration {
        file_id,
        file_name,
        file_size,
        file_hash,
        chunks,
        owner_node_id,
        replaces,
        required_capability,
    } = registration;
    let id = id(limits, "file_id", file_id)?;
    let name = free_text("file_name", file_name, limits.max_name_length)?;
    let size = byte_size("file_size", file_size, limits.max_file_size)?;
    let hash = ContentHash::from(plain_text("file_hash", file_hash, limits.max_id_length)?);
    let owner = optional_id(limits, "owner_node_id", owner_node_id)?;
    let replaces = match replaces {
        Some(hash) if !hash.is_empty() => Some(plain_text("replaces", hash, limits.max_id_length)?),
        replaces => replaces,
    };
    let capability = plain_text(
        "required_capability",
        required_capability,
        limits.max_capability_length,
    )?;
    at_most("chunks", "chunks", chunks.len(), limits.max_chunks_per_file)?;
    let mut chunks = chunks
        .into_iter()
        .enumerate()
        .map(|(position, description)| chunk(limits, position, description))
        .collect::<Result<Vec<_>, _>>()?;
    reject_duplicate_indexes(&chunks)?;
    chunks.sort_unstable_by_key(|chunk| chunk.index);
    let (chunks, repeats) = separate_repeats(chunks)?;
    Ok(ValidFile {
        id,
        name,
        size,
        hash,
        owner,
        chunks,
        repeats,
        replaces: replaces.map(ContentHash::from),
        capability,
    })
}

fn chunk(
    limits: &Limits,
    position: usize,
    description: ChunkDescription,
) -> Result<ValidChunk, ServiceError> {
    let ChunkDescription {
        chunk_id,
        hash,
        size,
        index,
    } = description;
    let id = id(limits, format_args!("chunks[{position}].chunk_id"), chunk_id)?;
    let hash = plain_text(
        format_args!("chunks[{position}].hash"),
        hash,
        limits.max_id_length,
    )?;
    let size = byte_size(
        format_args!("chunks[{position}].size"),
        size,
        limits.max_chunk_size,
    )?;
    // The APIs use signed 32-bit integers for indexes.
    let Some(index) = i32::try_from(index)
        .ok()
        .and_then(|index| u32::try_from(index).ok())
    else {
        let field = format_args!("chunks[{position}].index");
        return invalid(field, format!("must be from 0 to {}, got {index}", i32::MAX));
    };
    Ok(ValidChunk {
        id,
        hash: ContentHash::from(hash),
        size,
        index,
        position,
    })
}

fn reject_duplicate_indexes(chunks: &[ValidChunk]) -> Result<(), ServiceError> {
    let mut seen = HashMap::with_capacity(chunks.len());
    for ValidChunk { position, index, .. } in chunks {
        if let Some(first) = seen.insert(index, position) {
            return invalid(
                format_args!("chunks[{position}].index"),
                format!("must be unique, but chunks[{first}] also has {index}"),
            );
        }
    }
    Ok(())
}

/// Separates the first places of chunks from further ones. Ids are hashes of the content in most networks, so files with equal
/// parts, such as disk images, contain the same chunk several times.
fn separate_repeats(ordered: Vec<ValidChunk>) -> Result<(Vec<ValidChunk>, Vec<Repeat>), ServiceError> {
    let mut positions: HashMap<ChunkId, usize> = HashMap::with_capacity(ordered.len());
    let mut chunks: Vec<ValidChunk> = Vec::with_capacity(ordered.len());
    let mut repeats = Vec::new();
    for chunk in ordered {
        let Some(&number) = positions.get(&chunk.id) else {
            positions.insert(chunk.id.clone(), chunks.len());
            chunks.push(chunk);
            continue;
        };
        let first = &chunks[number];
        if !first.hash.as_str().eq_ignore_ascii_case(chunk.hash.as_str()) {
            return invalid(
                format_args!("chunks[{}].hash", chunk.position),
                format!(
                    "must be {:?} as in chunks[{}], which has the same chunk_id",
                    first.hash.as_str(),
                    first.position
                ),
            );
        }
        repeats.push(Repeat {
            chunk: u32::try_from(number).unwrap_or(u32::MAX),
            index: chunk.index,
        });
    }
    Ok((chunks, repeats))
}

#[cfg(test)]
mod tests {
    use super::file;
    use crate::base::{ChunkDescription, Limits, ServiceError};
    use crate::uploads::request::FileRegistration;

    fn chunk(id: &str, index: i64) -> ChunkDescription {
        ChunkDescription {
            chunk_id: id.to_owned(),
            hash: format!("hash of {id}"),
            size: 10,
            index,
        }
    }

    fn good() -> FileRegistration {
        FileRegistration {
            file_id: "file-1".to_owned(),
            file_name: "a name".to_owned(),
            file_size: 30,
            file_hash: "hash".to_owned(),
            chunks: vec![chunk("c", 2), chunk("a", 0), chunk("b", 1)],
            owner_node_id: String::new(),
            replaces: None,
            required_capability: String::new(),
        }
    }

    #[test]
    fn chunks_are_sorted_by_index_and_keep_their_position() {
        let valid = file(&Limits::default(), good()).unwrap();
        let seen: Vec<_> = valid
            .chunks
            .iter()
            .map(|chunk| (chunk.id.as_str(), chunk.index, chunk.position))
            .collect();
        assert_eq!(seen, [("a", 0, 1), ("b", 1, 2), ("c", 2, 0)]);
        assert_eq!(valid.owner, None);
    }

    #[test]
    fn file_can_contain_a_chunk_several_times() {
        let mut registration = good();
        registration.chunks = [("a", 0), ("c", 5), ("b", 1), ("a", 2), ("b", 4), ("a", 3)]
            .map(|(id, index)| chunk(id, index))
            .to_vec();
        registration.chunks[3].size = 4;
        let valid = file(&Limits::default(), registration).unwrap();
        let ids: Vec<_> = valid.chunks.iter().map(|chunk| chunk.id.as_str()).collect();
        assert_eq!(ids, ["a", "b", "c"]);
        assert_eq!(valid.places().collect::<Vec<_>>(), [0, 1, 0, 0, 1, 2]);
    }

    #[test]
    fn error_names_the_malformed_field_of_a_file() {
        type Spoil = fn(&mut FileRegistration);
        let cases: [(Spoil, &str); 14] = [
            (|file| file.file_id.clear(), "file_id: must not be empty"),
            (
                |file| file.file_id = "f".repeat(257),
                "file_id: must be at most 256",
            ),
            (
                |file| file.file_name = "n".repeat(4_097),
                "file_name: must be at most 4096",
            ),
            (
                |file| file.file_size = -1,
                "file_size: must not be negative, got -1",
            ),
            (
                |file| file.file_size = i64::MAX,
                "file_size: must be at most 1152921504606846976",
            ),
            (
                |file| file.file_hash = "\r".to_owned(),
                "file_hash: must not contain",
            ),
            (
                |file| file.owner_node_id = "\r".to_owned(),
                "owner_node_id: must not contain",
            ),
            (
                |file| file.chunks[1].chunk_id.clear(),
                "chunks[1].chunk_id: must not be empty",
            ),
            (
                |file| file.chunks[1].hash = "h".repeat(257),
                "chunks[1].hash: must be at most 256",
            ),
            (
                |file| file.chunks[2].size = -1,
                "chunks[2].size: must not be negative, got -1",
            ),
            (
                |file| file.chunks[2].size = (1 << 40) + 1,
                "chunks[2].size: must be at most 1099511627776",
            ),
            (
                |file| file.chunks[0].index = i64::from(i32::MAX) + 1,
                "chunks[0].index: must be from 0 to 2147483647, got 2147483648",
            ),
            (
                |file| file.chunks[2].chunk_id = "c".to_owned(),
                "chunks[0].hash: must be \"hash of b\" as in chunks[2], which has the same chunk_id",
            ),
            (
                |file| file.chunks[2].index = 2,
                "chunks[2].index: must be unique, but chunks[0] also has 2",
            ),
        ];
        for (spoil, expected) in cases {
            let mut registration = good();
            spoil(&mut registration);
            let error = file(&Limits::default(), registration).expect_err(expected);
            assert!(matches!(error, ServiceError::Invalid(_)), "{error}");
            assert!(error.to_string().starts_with(expected), "{error}");
        }
    }

    #[test]
    fn too_many_chunks_exceed_a_limit() {
        let limits = Limits {
            max_chunks_per_file: 2,
            ..Limits::default()
        };
        let error = file(&limits, good()).expect_err("three chunks");
        assert!(matches!(error, ServiceError::TooLarge(_)), "{error}");
        assert_eq!(error.to_string(), "chunks: must have at most 2 chunks, got 3");
    }
}
