//! Files and their lists of chunks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{AppliedPolicies, ChunkRow, Edition, Metadata};
use crate::id::{ChunkId, ContentHash, FileId, NodeId, is_hash};
use crate::units::{ByteSize, Timestamp};

/// A file in any [`Stage`](crate::id::Stage).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRow {
    /// Name that the client gave it.
    pub name: String,
    /// Size of the content.
    pub size: ByteSize,
    /// Hash of the whole content.
    pub hash: ContentHash,
    /// Node that registered the file, according to the client. It need not be a registered node.
    pub owner: Option<NodeId>,
    /// Time at which this content was registered.
    pub created_at: Timestamp,
    /// Chunks by ascending index. Shared, because rows are copied more often than changed.
    pub chunks: Arc<[FileChunk]>,
    /// Attributes that the client has uploaded with it.
    #[serde(default, rename = "attributes@10")]
    pub attributes: Option<Box<Attributes>>,
    /// Effect of the policies.
    #[serde(default, rename = "policies@10")]
    pub policies: AppliedPolicies,
    /// How it got its content.
    #[serde(default, rename = "provenance@11")]
    pub provenance: Provenance,
    /// What its author says about the content.
    #[serde(default, rename = "metadata@15")]
    pub metadata: Option<Box<Metadata>>,
}

/// How a file got its content. Other authors share the chunks, and any of them may lie.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The author may not read every chunk, and has not shown that it had the content. The file gives no right to read it.
    pub is_unproven: bool,
    /// Sizes that differ from those in the rows of the chunks, which the first author chose.
    pub sizes: BTreeMap<ChunkId, ByteSize>,
    /// It was deleted or replaced, and then restored.
    pub is_restored: bool,
    /// Of an upload: the condition with which it began, as [`RegisterFile::replaces`](crate::command::RegisterFile::replaces).
    #[serde(default, rename = "replaces@15")]
    pub replaces: Option<ContentHash>,
    /// See [`FileRow::written_at`].
    #[serde(default, rename = "rewritten_at@15")]
    pub rewritten_at: Option<Timestamp>,
    /// See [`FileRow::current_since`].
    #[serde(default, rename = "restored_at@15")]
    pub restored_at: Option<Timestamp>,
    /// See [`FileRow::named_since`].
    #[serde(default, rename = "named_since@15")]
    pub named_since: Option<Timestamp>,
    /// Of a deleted version: how it ended.
    #[serde(default, rename = "fate@15")]
    pub fate: Fate,
    /// The move that gave this version its id. Later versions do not repeat it.
    #[serde(default, rename = "moved_from@17")]
    pub moved_from: Option<Box<MovedFrom>>,
    /// Of a version that was deleted with a whole folder: 1 if that is its own folder, 2 for the one around it, and so on.
    /// Otherwise 0. Unlike the folder's id, this stays true after a rename.
    #[serde(default, rename = "deleted_levels@17")]
    pub deleted_levels: u32,
    /// See [`FileRow::is_uploaded`].
    #[serde(default, rename = "is_uploaded@17")]
    pub is_uploaded: bool,
    /// Of a version: the bytes with which it counts as history. `None` until they are measured.
    #[serde(default, rename = "history_bytes@17")]
    pub history_bytes: Option<ByteSize>,
    /// Of the version that a move leaves, and of the record of a folder's rename under its old name: the new one.
    #[serde(default, rename = "moved_to@17")]
    pub moved_to: Option<FileId>,
    /// See [`FileRow::edition`].
    #[serde(default, rename = "edition@17")]
    pub edition: Option<Box<Edition>>,
}

/// The id that a file had before a move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedFrom {
    /// The earlier id.
    pub id: FileId,
    /// Time of the move.
    pub at: Timestamp,
}

/// How a version that is no longer current has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// It was deleted or replaced, or has expired.
    #[default]
    Removed,
    /// It got another name.
    Moved,
    /// It was restored, and stays only as history.
    Restored,
    /// Only its attributes have changed; the next version has the same content.
    #[serde(rename = "Updated@16")]
    Updated,
    /// Its content and attributes were discarded early. It only shows that the file existed, and until when.
    #[serde(rename = "Purged@16")]
    Purged,
}

/// What a file system knows about a file besides its content.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    /// Kind of the entry.
    pub kind: FileKind,
    /// Permission bits.
    pub mode: u32,
    /// Time of the last modification: Unix seconds, and nanoseconds.
    pub modified: (i64, u32),
}

/// Kind of an entry of a file system. Only regular files have chunks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileKind {
    /// A file with content.
    #[default]
    Regular,
    /// A folder.
    Folder,
    /// A symbolic link with its target.
    Link(String),
}

/// A chunk of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileChunk {
    /// Id of the chunk.
    pub id: ChunkId,
    /// Index in the file. Indexes ascend but need not be contiguous.
    pub index: u32,
}

impl FileRow {
    /// Returns the time of the last write, move, copy or restore, even if that left the content as it was.
    pub fn written_at(&self) -> Timestamp {
        self.provenance.rewritten_at.unwrap_or(self.current_since())
    }

    /// Returns the start of the interval in which this is, or was, the current version.
    pub fn current_since(&self) -> Timestamp {
        self.provenance.restored_at.unwrap_or(self.created_at)
    }

    /// Returns the earliest moment for which this version can stand if its predecessors have expired.
    ///
    /// For a folder, this ignores changes of its time. Each new file causes one, so an archive that only grows would otherwise
    /// lose its past when those versions expire.
    pub fn valid_since(&self) -> Timestamp {
        if *self.kind() == FileKind::Folder && !self.provenance.is_restored {
            return self.created_at;
        }
        self.current_since()
    }

    /// Returns the time since when the id has named a file without interruption. It reveals predecessors that are no longer kept.
    pub fn named_since(&self) -> Timestamp {
        self.provenance.named_since.unwrap_or(self.current_since())
    }

    /// Returns false for a file that a storage node has only registered, as in the previous server's protocol.
    ///
    /// Rows from before data version 17 have no mark, so any doubt counts for an upload.
    pub const fn is_uploaded(&self) -> bool {
        self.provenance.is_uploaded
            || self.owner.is_none()
            || self.attributes.is_some()
            || self.metadata.is_some()
    }

    /// Returns true if the cluster may encrypt this content with its keys, or has done so.
    ///
    /// Nodes of the previous server read their registered files themselves. An author who has only named chunks must not get the
    /// content of others under its key.
    pub fn is_encryptable(&self) -> bool {
        self.is_uploaded()
            && !self.provenance.is_unproven
            && !has_own_key(self.hash.as_str())
            && !self.chunks.is_empty()
            && self.chunks.iter().all(|chunk| is_hash(chunk.id.as_str()))
    }

    /// Returns the [digests](Metadata::DIGESTS), or an empty text.
    pub fn digests(&self) -> &str {
        let metadata = self.metadata.as_deref();
        let digests = metadata.and_then(|metadata| metadata.values.get(Metadata::DIGESTS));
        digests.map_or("", String::as_str)
    }

    /// Keeps an uploaded file uploaded when its version goes on in this row, which may have an owner.
    pub(crate) const fn inherit_retention(&mut self, earlier: &Self) {
        if earlier.is_uploaded() && !self.is_uploaded() {
            self.provenance.is_uploaded = true;
        }
    }

    /// Returns the bytes that a version takes as history, or its whole size if they are not measured yet.
    pub fn history_size(&self) -> ByteSize {
        self.provenance.history_bytes.unwrap_or(self.size)
    }

    /// Identifies the list of chunks. Unlike the hash, no author can choose it. Only the id of a single chunk looks like a hash.
    pub fn content_id(&self) -> String {
        if let [only] = &*self.chunks {
            return only.id.to_string();
        }
        let mut hasher = blake3::Hasher::new();
        for chunk in self.chunks.iter() {
            hasher.update(chunk.id.as_str().as_bytes()).update(b"\n");
        }
        format!("chunks-{}", hasher.finalize())
    }

    /// Returns the kind of the entry.
    pub fn kind(&self) -> &FileKind {
        static REGULAR: FileKind = FileKind::Regular;
        self.attributes
            .as_ref()
            .map_or(&REGULAR, |attributes| &attributes.kind)
    }

    /// Returns the size of a chunk in this file.
    pub fn size_of(&self, id: &ChunkId, chunk: &ChunkRow) -> ByteSize {
        self.provenance.sizes.get(id).copied().unwrap_or(chunk.size)
    }

    /// Returns true if hash, size and chunks are equal.
    pub fn has_same_content(&self, other: &Self) -> bool {
        self.hash == other.hash && self.size == other.size && self.chunks == other.chunks
    }

    /// Identifies mode, time, kind, type and the chosen metadata.
    pub fn attributes_id(&self) -> String {
        let mut hasher = blake3::Hasher::new();
        let mut add = |text: &str| {
            hasher.update(&(text.len() as u64).to_le_bytes());
            hasher.update(text.as_bytes());
        };
        match self.attributes.as_deref() {
            None => add(""),
            Some(Attributes { kind, mode, modified }) => {
                let kind = match kind {
                    FileKind::Regular => "file".to_owned(),
                    FileKind::Folder => "folder".to_owned(),
                    FileKind::Link(target) => format!("link {target}"),
                };
                add(&format!("{mode} {} {} {kind}", modified.0, modified.1));
            }
        }
        let metadata = self.metadata.as_deref();
        add(metadata.map_or("", |metadata| &metadata.content_type));
        for (name, value) in metadata.into_iter().flat_map(Metadata::chosen_values) {
            add(name);
            add(value);
        }
        hasher.finalize().to_hex()[..32].to_owned()
    }

    /// Returns true if this row, which has that id, connects the histories of two names.
    pub fn links_names(&self, id: &FileId) -> bool {
        let Provenance {
            moved_from, moved_to, ..
        } = &self.provenance;
        if !id.parts().0.ends_with('/') {
            return moved_from.is_some();
        }
        // The folder's own entry may have moved too, but that version lasted beyond its move.
        moved_to.is_some()
            || moved_from
                .as_ref()
                .is_some_and(|from| Some(from.at) == id.deleted_at())
    }

    /// Returns a version without content, which only records something that happened now.
    pub(crate) fn record(now: Timestamp, provenance: Provenance) -> Self {
        Self {
            name: String::new(),
            size: ByteSize::ZERO,
            hash: ContentHash::from(""),
            owner: None,
            created_at: now,
            chunks: Arc::new([]),
            attributes: None,
            policies: AppliedPolicies::default(),
            provenance: Provenance {
                fate: Fate::Purged,
                ..provenance
            },
            metadata: None,
        }
    }

    /// Returns what is left of a version that is purged.
    #[must_use]
    pub(crate) fn purged(&self) -> Self {
        Self {
            size: ByteSize::ZERO,
            hash: ContentHash::from(""),
            chunks: Arc::new([]),
            attributes: None,
            metadata: None,
            provenance: Provenance {
                restored_at: self.provenance.restored_at,
                named_since: self.provenance.named_since,
                moved_from: self.provenance.moved_from.clone(),
                moved_to: self.provenance.moved_to.clone(),
                fate: Fate::Purged,
                ..Provenance::default()
            },
            ..self.clone()
        }
    }

    /// Returns each chunk once, at its first place.
    pub fn distinct_chunks(&self) -> impl Iterator<Item = &FileChunk> {
        let mut seen = BTreeSet::new();
        self.chunks.iter().filter(move |chunk| seen.insert(&chunk.id))
    }

    /// Returns the index of a chunk in this file, if the file references it.
    pub fn index_of(&self, chunk: &ChunkId) -> Option<u32> {
        self.chunks
            .iter()
            .find(|entry| entry.id == *chunk)
            .map(|entry| entry.index)
    }
}

/// Start of the hash of an encrypted file, and the top-level name of the files whose id is that hash.
pub const SEAL_PREFIX: &str = "enc1-";

/// Returns true if a file with this hash says that its client has encrypted it, with a key of either kind.
pub fn is_encrypted(hash: &str) -> bool {
    hash.starts_with(SEAL_PREFIX)
}

/// Returns true if a file with this hash is encrypted with a key that the cluster does not have.
pub fn has_own_key(hash: &str) -> bool {
    is_encrypted(hash) && cluster_key_of(hash).is_none()
}

/// Returns the id of the key of a file with this hash, if the cluster keeps that key.
pub fn cluster_key_of(hash: &str) -> Option<&str> {
    let id = hash.strip_prefix(SEAL_PREFIX)?.split('-').next()?;
    id.starts_with('k').then_some(id)
}

/// Returns the top-level name whose key encrypts the file with this public id. Clients use the same rule in `zephyrfs-cipher`.
pub fn key_folder_of(id: &str) -> &str {
    match id.match_indices('/').find(|(at, _)| *at > 0) {
        Some((at, _)) => &id[..at],
        None if id.starts_with(SEAL_PREFIX) => SEAL_PREFIX,
        None => id,
    }
}

/// Returns the bytes of content in a chunk of a file with this hash. Encryption adds 16 to each frame of 1 MiB.
pub fn content_size(hash: &str, chunk: ByteSize) -> ByteSize {
    let frames = if is_encrypted(hash) {
        chunk.get().div_ceil((1 << 20) + 16)
    } else {
        0
    };
    // No chunk is free of charge.
    chunk
        .minus(ByteSize::new(frames * 16))
        .max(chunk.min(ByteSize::new(1)))
}
