//! Invariants that hold between the rows after every command.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{ChunkId, FileId, NodeId};
use crate::row::{
    ChunkRow, CopyState, FileRow, Form, NodeRow, PolicyRow, ReleaseRow, Row, TaskKind, TaskRow, users,
};
use crate::units::Timestamp;

/// Rows, indexed for lookups.
#[derive(Default)]
struct RowLookup<'a> {
    nodes: BTreeMap<&'a NodeId, &'a NodeRow>,
    heartbeats: Vec<&'a NodeId>,
    files: BTreeMap<&'a FileId, &'a FileRow>,
    chunks: BTreeMap<&'a ChunkId, &'a ChunkRow>,
    sharers: BTreeMap<&'a ChunkId, BTreeMap<&'a FileId, u32>>,
    releases: Vec<&'a ReleaseRow>,
    policies: Vec<&'a PolicyRow>,
    tasks: BTreeMap<(&'a NodeId, &'a ChunkId), &'a TaskRow>,
    /// First index of each chunk in each file that lists it.
    listed: BTreeMap<(&'a FileId, &'a ChunkId), u32>,
    /// Chunks that a deleted or replaced file listed and that are not released yet.
    pending: BTreeSet<(&'a FileId, &'a ChunkId)>,
}

/// Checks every invariant between rows.
///
/// # Errors
/// The violated invariant and the row.
pub fn check(rows: &[Row]) -> Result<(), String> {
    let lookup = RowLookup::of(rows);
    lookup.heartbeats_have_nodes()?;
    lookup.listed_chunks_refer_to_their_file()?;
    lookup.releases_are_unfinished()?;
    lookup.tasks_match_replicas()?;
    lookup.policies_count_their_files()?;
    lookup.needs_match_files()?;
    for (id, chunk) in &lookup.chunks {
        let check = || {
            lookup.replicas_are_on_distinct_nodes(chunk)?;
            lookup.home_lists_the_chunk(id, chunk)?;
            lookup.changing_replicas_have_tasks(id, chunk)?;
            lookup.drained_nodes_have_no_copies(chunk)?;
            lookup.sharers_are_counted_and_list_the_chunk(id, chunk)
        };
        check().map_err(|what: String| format!("chunk {id}: {what}: {chunk:?}"))?;
    }
    match lookup.sharers.keys().find(|id| !lookup.chunks.contains_key(*id)) {
        Some(id) => Err(format!("chunk {id} has sharers but no row")),
        None => Ok(()),
    }
}

/// Checks that no row was created, registered or updated by a heartbeat after `now`.
///
/// # Errors
/// The row.
pub fn check_times(rows: &[Row], now: Timestamp) -> Result<(), String> {
    match rows.iter().find(|row| row.latest_time() > now) {
        Some(row) => Err(format!("{row:?} has a time after {now:?}")),
        None => Ok(()),
    }
}

impl<'a> RowLookup<'a> {
    fn of(rows: &'a [Row]) -> Self {
        let mut lookup = Self::default();
        for row in rows {
            match row {
                Row::Node(id, node) => {
                    lookup.nodes.insert(id, node);
                }
                Row::Beat(id, _) => lookup.heartbeats.push(id),
                Row::File(id, file) => {
                    for chunk in file.chunks.iter() {
                        lookup.listed.entry((id, &chunk.id)).or_insert(chunk.index);
                    }
                    lookup.files.insert(id, file);
                }
                Row::Chunk(id, chunk) => {
                    lookup.chunks.insert(id, chunk);
                }
                Row::Sharer(chunk, file, index) => {
                    lookup.sharers.entry(chunk).or_default().insert(file, *index);
                }
                Row::Release(_, release) => {
                    let pending = release.next_page(usize::MAX).iter();
                    lookup
                        .pending
                        .extend(pending.map(|chunk| (&release.file, &chunk.id)));
                    lookup.releases.push(release);
                }
                Row::Task(node, chunk, task) => {
                    lookup.tasks.insert((node, chunk), task);
                }
                Row::Policy(_, policy) => lookup.policies.push(policy),
                Row::Request(..) | Row::Named(..) => {}
            }
        }
        lookup
    }

    fn heartbeats_have_nodes(&self) -> Result<(), String> {
        match self.heartbeats.iter().find(|id| !self.nodes.contains_key(*id)) {
            Some(id) => Err(format!("node {id} has a heartbeat but no row")),
            None => Ok(()),
        }
    }

    fn listed_chunks_refer_to_their_file(&self) -> Result<(), String> {
        for (id, file) in &self.files {
            let ascending = file.chunks.windows(2).all(|pair| pair[0].index < pair[1].index);
            if !ascending {
                return Err(format!("file {id} lists chunks in the wrong order: {file:?}"));
            }
            for entry in file.chunks.iter() {
                let Some(chunk) = self.chunks.get(&entry.id) else {
                    return Err(format!("file {id} lists chunk {}, which has no row", entry.id));
                };
                let shares = self.sharer_index(&entry.id, id).is_some();
                if chunk.home.as_ref() != Some(id) && !shares {
                    return Err(format!(
                        "file {id} lists chunk {}, which does not refer to it: {chunk:?}",
                        entry.id
                    ));
                }
            }
        }
        Ok(())
    }

    fn policies_count_their_files(&self) -> Result<(), String> {
        for policy in &self.policies {
            let files = self
                .files
                .values()
                .filter(|file| file.policies.counted_in.contains(&policy.id));
            let counted = files.fold((0, 0), |(files, bytes), file| {
                (files + 1, file.size.get().wrapping_add(bytes))
            });
            if counted != (policy.files, policy.bytes) {
                return Err(format!("{policy:?} has these files and bytes: {counted:?}"));
            }
            let history = self
                .files
                .values()
                .filter(|file| file.policies.history_in.contains(&policy.id))
                .fold(0, |bytes, file| file.history_size().get().wrapping_add(bytes));
            if history != policy.history_bytes {
                return Err(format!("{policy:?} has versions of {history} bytes"));
            }
        }
        Ok(())
    }

    fn needs_match_files(&self) -> Result<(), String> {
        let mut needs: BTreeMap<&ChunkId, BTreeMap<u32, u32>> = BTreeMap::new();
        let mut codings: BTreeMap<&ChunkId, BTreeMap<u8, u32>> = BTreeMap::new();
        for (file, chunk) in self.listed.keys() {
            if let Some(data) = self.files[file].policies.data_shards {
                *codings.entry(chunk).or_default().entry(data).or_default() += 1;
            }
            if let Some(copies) = self.files[file].policies.copies {
                *needs.entry(chunk).or_default().entry(copies).or_default() += 1;
            }
        }
        // No file lists previous content. It keeps the needs that it had.
        for (id, chunk) in self.chunks.iter().filter(|(id, _)| !id.is_previous()) {
            let expected: Vec<_> = needs.remove(id).unwrap_or_default().into_iter().collect();
            if chunk.needs != expected {
                return Err(format!("the files of chunk {id} need {expected:?}: {chunk:?}"));
            }
            let expected: Vec<_> = codings.remove(id).unwrap_or_default().into_iter().collect();
            if chunk.codings != expected {
                return Err(format!(
                    "the files of chunk {id} allow the data shards {expected:?}: {chunk:?}"
                ));
            }
        }
        Ok(())
    }

    fn releases_are_unfinished(&self) -> Result<(), String> {
        match self
            .releases
            .iter()
            .find(|release| release.next_page(1).is_empty())
        {
            Some(release) => Err(format!("the release of file {} has no chunks left", release.file)),
            None => Ok(()),
        }
    }

    /// A task fetches an expected copy, deletes one in the state `Deleting`, or changes the form of a stored one. A verification needs no copy.
    fn tasks_match_replicas(&self) -> Result<(), String> {
        for ((node, chunk), task) in &self.tasks {
            let replica = self.chunks.get(chunk).and_then(|row| row.copy_on(node));
            let state = replica.map(|replica| replica.state);
            let form = replica.map_or(Form::Whole, |replica| replica.form);
            let is_cutting = matches!(form, Form::Cutting(_));
            let fits = match task.kind {
                TaskKind::Replicate => {
                    state.is_some_and(CopyState::is_expected) || form.is_changing() && !is_cutting
                }
                TaskKind::Delete if task.is_cut() => is_cutting,
                TaskKind::Delete => state == Some(CopyState::Deleting),
                TaskKind::Verify => state != Some(CopyState::Deleting) && !form.is_changing(),
            };
            if !fits {
                return Err(format!(
                    "{task:?} of node {node} for chunk {chunk} does not match its replica {replica:?}"
                ));
            }
            if task.attempt == 0 || task.deadline < task.created_at {
                return Err(format!(
                    "{task:?} of node {node} for chunk {chunk} has no attempt or an early deadline"
                ));
            }
        }
        Ok(())
    }

    fn changing_replicas_have_tasks(&self, id: &ChunkId, chunk: &ChunkRow) -> Result<(), String> {
        let mut replicas = chunk.replicas.iter();
        let without_task = replicas.find(|replica| {
            let kind = self.tasks.get(&(&replica.node, id)).map(|task| task.kind);
            match replica.state {
                CopyState::Deleting => kind != Some(TaskKind::Delete),
                CopyState::Fetching => kind != Some(TaskKind::Replicate),
                CopyState::Stored if replica.form.is_changing() => kind.is_none(),
                _ => false,
            }
        });
        match without_task {
            Some(replica) => Err(format!("{replica:?} has no task")),
            None => Ok(()),
        }
    }

    fn drained_nodes_have_no_copies(&self, chunk: &ChunkRow) -> Result<(), String> {
        let is_drained = |node| self.nodes.get(node).is_some_and(|node| node.is_drained());
        match users(chunk).find(|node| is_drained(*node)) {
            Some(node) => Err(format!("a copy on drained node {node} counts")),
            None => Ok(()),
        }
    }

    fn replicas_are_on_distinct_nodes(&self, chunk: &ChunkRow) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for replica in &chunk.replicas {
            if !seen.insert(&replica.node) {
                return Err(format!("two replicas on node {}", replica.node));
            }
            let is_stored = replica.state == CopyState::Stored;
            if replica.form.is_changing() && !is_stored
                || matches!(replica.form, Form::Refuted(_)) && is_stored
            {
                return Err(format!("the form of {replica:?} does not fit its state"));
            }
            let named = replica.form.named_shard();
            if !replica.further.is_empty() && named.is_none_or(|shard| replica.further.contains(shard)) {
                return Err(format!("the further shards of {replica:?} do not fit its form"));
            }
            if !self.nodes.contains_key(&replica.node) {
                return Err(format!("a replica on node {}, which has no row", replica.node));
            }
        }
        Ok(())
    }

    fn home_lists_the_chunk(&self, id: &ChunkId, chunk: &ChunkRow) -> Result<(), String> {
        if chunk.home.is_none() != chunk.unreferenced_since.is_some() {
            return Err("exactly one of home and unreferenced_since must be set".to_owned());
        }
        let Some(home) = &chunk.home else {
            return match (chunk.sharers, chunk.replicas.len()) {
                (0, 1..) => Ok(()),
                (0, 0) => Err("it has neither a file nor a replica".to_owned()),
                _ => Err("it has sharers but no home".to_owned()),
            };
        };
        self.check_listed_or_pending(home, id, chunk.index)
    }

    fn sharers_are_counted_and_list_the_chunk(&self, id: &ChunkId, chunk: &ChunkRow) -> Result<(), String> {
        let none = BTreeMap::new();
        let sharers = self.sharers.get(id).unwrap_or(&none);
        if sharers.len() != chunk.sharers as usize {
            return Err(format!("it has {} sharer rows: {sharers:?}", sharers.len()));
        }
        for (file, index) in sharers {
            if chunk.home.as_ref() == Some(file) {
                return Err("its home is also one of its sharers".to_owned());
            }
            if chunk.stage() > Some(file.stage()) {
                return Err(format!("its sharer {file} has an earlier stage than its home"));
            }
            self.check_listed_or_pending(file, id, *index)?;
        }
        Ok(())
    }

    fn check_listed_or_pending(&self, file: &FileId, chunk: &ChunkId, index: u32) -> Result<(), String> {
        match self.listed.get(&(file, chunk)) {
            Some(listed) if *listed == index => Ok(()),
            Some(listed) => Err(format!("file {file} lists it at index {listed}, not {index}")),
            None if self.pending.contains(&(file, chunk)) => Ok(()),
            None => Err(format!("file {file} neither lists it nor has yet to release it")),
        }
    }

    fn sharer_index(&self, chunk: &ChunkId, file: &FileId) -> Option<u32> {
        self.sharers.get(chunk)?.get(file).copied()
    }
}
