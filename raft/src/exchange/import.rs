//! Import of rows from another engine into an empty data directory.
//!
//! The rows are written to temporary files and verified before they take effect. Meanwhile the log is locked and marked
//! as importing, so no server and no other import can start. If an import fails or is interrupted, the mark stays:
//! servers refuse to start, and the next import deletes the leftovers.
//!
//! At the end, one rename creates the log of a new replica, and another makes the rows its state. After a
//! crash between these two steps, the log refers to a missing state, and no server starts.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use openraft::TokioRuntime;
use openraft::type_config::AsyncRuntime;
use redb::Database;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::id::{ChunkId, FileId};
use zephyrfs_core::row::{ChunkRow, ClusterRow, FileRow, Row, Timeline};
use zephyrfs_core::store::RowStore;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{DumpDigest, Dumper, Mutation, ReadSet};

use super::sorter::Sorter;
use super::staging::{Staged, StagedRows, StagingWriter};
use crate::disk::{DatabaseKind, Disk, Files};
use crate::error::StoreError;
use crate::kv::Base;
use crate::log::{NewLog, log_id_from_record};
use crate::state::{LogIdRecord, State};
use crate::types::Peer;

const CACHE_BYTES: usize = 64 << 20;

/// Bytes to collect in memory before a commit.
const COMMIT_BYTES: usize = if cfg!(test) { 16 << 10 } else { 32 << 20 };

/// Segments to add to the index of nodes at once.
const INDEX_BATCH: usize = 8_192;

/// Term of the imported state. The replica becomes leader in the next term.
const TERM: u64 = 1;

/// Result of an import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Imported {
    /// Id of the new cluster. This replica is its only member.
    pub cluster_id: String,
}

/// Imports rows, which must be sorted by kind.
pub struct Importer {
    // Dropped before the database that it reads.
    state: State,
    database: Database,
    staging: StagingState,
    pending: Vec<Mutation>,
    added: u64,
    latest: Timestamp,
    timeline: Option<Timeline>,
    // Dropped after the databases, because it deletes their files.
    temporary: TemporaryFiles,
    log: NewLog,
}

/// Temporary databases. They are deleted on drop, unless the import has renamed them.
struct TemporaryFiles(Arc<dyn Disk>);

impl Drop for TemporaryFiles {
    fn drop(&mut self) {
        for kind in [
            DatabaseKind::Incoming,
            DatabaseKind::IncomingChecksums,
            DatabaseKind::Staging,
        ] {
            if let Err(error) = self.0.remove(kind) {
                tracing::warn!(%error, "Cannot delete temporary import files; the next start or import retries");
            }
        }
    }
}

/// Progress of the staged files and chunks.
enum StagingState {
    /// More files and chunks may follow.
    Open(Box<StagingWriter>),
    /// They are being written to the state. The entries of the chunk index have random keys, so each commit would rewrite
    /// most of its pages. They are sorted instead, and written last.
    Writing(Box<Sorter>),
    /// All files and chunks are written to the state.
    Done,
}

impl Importer {
    /// Starts an import into an empty data directory.
    ///
    /// # Errors
    /// [`StoreError::NotEmpty`], or another problem with the directory.
    pub fn begin(disk: Files) -> Result<Self, StoreError> {
        Self::begin_on::<TokioRuntime>(Arc::new(disk))
    }

    /// Makes the imported rows the durable state of a new cluster with one member. Their index is the one after
    /// `index`. Watchers of the previous service must start over, because no earlier events are available. `digest` is that of the
    /// added rows, which their reader has computed already.
    ///
    /// # Errors
    /// [`StoreError::Unfit`] if the rows are inconsistent or incomplete; other errors if they cannot be written.
    pub fn finish(
        self,
        index: AppliedIndex,
        digest: DumpDigest,
        peer: &Peer,
    ) -> Result<Imported, StoreError> {
        self.finish_on::<TokioRuntime>(index, digest, peer)
    }

    pub(crate) fn begin_on<R: AsyncRuntime>(disk: Arc<dyn Disk>) -> Result<Self, StoreError> {
        let log = NewLog::take::<R>(&*disk)?;
        let temporary = TemporaryFiles(disk);
        let disk = &*temporary.0;
        disk.discard_incoming()?;
        disk.remove_marks()?;
        let database = disk.open_incoming(CACHE_BYTES)?.database;
        Base::create(&database)?;
        let base = Arc::new(Base::last(&database)?);
        let state = State::open(base, &disk.name(DatabaseKind::Incoming))?;
        let staging = StagingState::Open(Box::new(StagingWriter::begin(disk)?));
        Ok(Self {
            state,
            database,
            staging,
            pending: Vec::new(),
            added: 0,
            latest: Timestamp::EPOCH,
            timeline: None,
            temporary,
            log,
        })
    }

    /// Adds a row.
    ///
    /// # Errors
    /// [`StoreError::Unfit`] if the row contradicts earlier ones; other errors if it cannot be written.
    pub fn add(&mut self, row: Row) -> Result<(), StoreError> {
        self.added += 1;
        self.latest = self.latest.max(row.latest_time());
        let is_late = matches!(
            row,
            Row::Sharer(..)
                | Row::Release(..)
                | Row::Request(..)
                | Row::Task(..)
                | Row::Named(..)
                | Row::Policy(..)
        );
        if is_late {
            self.write_staged()?;
        }
        let mutation = match row {
            Row::Node(id, row) => Mutation::PutNode(id, row),
            Row::Beat(id, row) => Mutation::PutBeat(id, row),
            Row::File(id, row) => return self.staging()?.add(&Staged::File(id, row)),
            Row::Chunk(id, row) => return self.staging()?.add(&Staged::Chunk(id, row)),
            Row::Sharer(chunk, file, index) => Mutation::PutSharer(chunk, file, index),
            Row::Release(id, row) => Mutation::PutRelease(id, row),
            Row::Request(key, row) => Mutation::PutRequest(key, row),
            Row::Task(node, chunk, row) => Mutation::PutTask(node, chunk, row),
            Row::Named(id, row) => Mutation::PutNamed(id, row),
            Row::Policy(prefix, row) => Mutation::PutPolicy(prefix, row),
        };
        self.pending.push(mutation);
        self.write_pending(1_000)
    }

    /// Continues the history of the dump. Without one, it begins again.
    pub fn set_timeline(&mut self, timeline: Option<Timeline>) {
        self.timeline = timeline;
    }

    fn staging(&mut self) -> Result<&mut StagingWriter, StoreError> {
        match &mut self.staging {
            StagingState::Open(staging) => Ok(staging),
            StagingState::Writing(_) | StagingState::Done => {
                Err(inconsistent("a file or chunk follows rows of a later kind"))
            }
        }
    }

    /// Writes the pending changes if there are at least this many.
    fn write_pending(&mut self, min_count: usize) -> Result<(), StoreError> {
        if self.pending.len() < min_count {
            return Ok(());
        }
        self.state.write(&self.pending).map_err(|error| match error {
            // The rows refer to missing rows. Nothing on disk is damaged.
            StoreError::Corrupt { detail, .. } => inconsistent(detail),
            error => error,
        })?;
        self.pending.clear();
        if let StagingState::Writing(index) = &mut self.staging {
            for (key, value) in self.state.take_index_entries() {
                index.add(&key, value.to_vec())?;
            }
        }
        self.commit_if_due()
    }

    fn commit_if_due(&mut self) -> Result<(), StoreError> {
        if self.state.unflushed_bytes() > COMMIT_BYTES {
            self.commit()?;
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        if let Some(frozen) = self.state.freeze()? {
            let base = self.state.base().commit(&self.database, &frozen)?;
            self.state.flushed(base);
            if let Some(scan) = self.state.base().key_scan() {
                scan.run()?;
            }
        }
        Ok(())
    }

    /// Writes each file together with the chunks whose home it is. Other chunks are written by themselves: unreferenced ones, and
    /// those of deleted or replaced files whose release is unfinished.
    fn write_staged(&mut self) -> Result<(), StoreError> {
        let StagingState::Open(staging) = std::mem::replace(&mut self.staging, StagingState::Done) else {
            return Ok(());
        };
        let staged = staging.end()?;
        self.staging = StagingState::Writing(Box::new(staged.index_sorter()?));
        let mut has_foreign_chunks = false;
        // Chunks with the same home. Their file follows them, if it exists.
        let mut group = BTreeMap::<ChunkId, ChunkRow>::new();
        for row in staged.all()? {
            let row = row?;
            let home = match &row {
                Staged::Chunk(_, chunk) => chunk.home.as_ref(),
                Staged::File(id, _) => Some(id),
            };
            if group
                .values()
                .next()
                .is_some_and(|first| home.is_none() || first.home.as_ref() != home)
            {
                self.write_chunks(&mut group)?;
            }
            match row {
                Staged::Chunk(id, chunk) => drop(group.insert(id, chunk)),
                Staged::File(id, file) => has_foreign_chunks |= self.write_file(id, file, &mut group)?,
            }
        }
        self.write_chunks(&mut group)?;
        self.write_pending(1)?;
        self.write_index()?;
        if has_foreign_chunks {
            self.check_chunks_exist(&staged)?;
        }
        drop(staged);
        self.temporary.0.remove(DatabaseKind::Staging)
    }

    fn write_index(&mut self) -> Result<(), StoreError> {
        let StagingState::Writing(index) = std::mem::replace(&mut self.staging, StagingState::Done) else {
            return Ok(());
        };
        let (index, mut last) = (index.end()?, None);
        for entry in index.all()? {
            let (key, value) = entry?;
            if last.as_ref() == Some(&key) {
                return Err(inconsistent("a chunk occurs twice"));
            }
            last = Some(key.clone());
            self.state.put_index_entry((key, value));
            self.commit_if_due()?;
        }
        Ok(())
    }

    fn write_chunks(&mut self, chunks: &mut BTreeMap<ChunkId, ChunkRow>) -> Result<(), StoreError> {
        for (id, row) in std::mem::take(chunks) {
            self.pending.push(Mutation::PutChunk(id, row));
            self.write_pending(1_000)?;
        }
        Ok(())
    }

    fn check_chunks_exist(&self, staged: &StagedRows) -> Result<(), StoreError> {
        for row in staged.all()? {
            let Staged::File(id, file) = row? else { continue };
            for chunk in &*file.chunks {
                if !self.is_written(&chunk.id)? {
                    return Err(inconsistent(format!(
                        "chunk {} of file {id} is missing",
                        chunk.id
                    )));
                }
            }
        }
        Ok(())
    }

    fn is_written(&self, id: &ChunkId) -> Result<bool, StoreError> {
        let reads = ReadSet {
            chunks: vec![id.clone()],
            ..ReadSet::default()
        };
        Ok(self.state.load(&reads)?.chunks.contains_key(id))
    }

    /// Writes a file with those of `chunks` that it contains. Returns true if it has other chunks too.
    fn write_file(
        &mut self,
        id: FileId,
        row: FileRow,
        chunks: &mut BTreeMap<ChunkId, ChunkRow>,
    ) -> Result<bool, StoreError> {
        // Each file needs a batch of its own. In a larger batch, a file would also take over chunks that it only
        // shares.
        self.write_pending(1)?;
        for file_chunk in &*row.chunks {
            if let Entry::Occupied(chunk) = chunks.entry(file_chunk.id.clone())
                && chunk.get().index == file_chunk.index
            {
                let (id, chunk) = chunk.remove_entry();
                self.pending.push(Mutation::PutChunk(id, chunk));
            }
        }
        let has_others = self.pending.len() < row.chunks.len();
        self.pending.push(Mutation::PutFile(id, row));
        self.write_pending(1)?;
        Ok(has_others)
    }

    pub(crate) fn finish_on<R: AsyncRuntime>(
        mut self,
        index: AppliedIndex,
        digest: DumpDigest,
        peer: &Peer,
    ) -> Result<Imported, StoreError> {
        self.write_staged()?;
        self.write_pending(1)?;
        while self.state.extend_node_index(INDEX_BATCH)? {
            self.write_pending(0)?;
        }
        self.commit()?;
        self.check(digest)?;
        let applied = LogIdRecord {
            term: TERM,
            index: index
                .get()
                .checked_add(1)
                .ok_or_else(|| inconsistent("the index of the rows is out of range"))?,
        };
        let header = self.state.header_mut();
        header.raft_id = self.log.raft_id();
        header.applied = Some(applied);
        header.last_time = self.latest;
        header.raise_version(Version::NEWEST, Version::NEWEST)?;
        // The nodes may have other chunks by now.
        header.cluster = Some(ClusterRow::default().imported(self.timeline.take(), self.latest));
        self.commit()?;
        let Self {
            state,
            database,
            temporary,
            log,
            ..
        } = self;
        drop((state, database));
        let cluster_id =
            log.begin_cluster::<R>(&*temporary.0, log_id_from_record::<R>(applied), TERM + 1, peer)?;
        temporary.0.promote_incoming()?;
        Ok(Imported { cluster_id })
    }

    /// Checks that the written rows are equal to the added ones.
    fn check(&self, digest: DumpDigest) -> Result<(), StoreError> {
        let mut read = Dumper::default();
        for batch in self.state.encoded_rows()? {
            read.add_all(&batch?);
        }
        if read.digest() == digest {
            return Ok(());
        }
        Err(inconsistent(format!(
            "{} rows were added, but the {} rows that were read back differ",
            self.added,
            read.rows()
        )))
    }
}

fn inconsistent(detail: impl std::fmt::Display) -> StoreError {
    StoreError::Unfit {
        detail: detail.to_string(),
    }
}
