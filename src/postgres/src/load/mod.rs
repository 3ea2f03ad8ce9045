//! Loads the rows that a decision needs, all from the snapshot of the transaction.

mod merge;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Row, query};
use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::row::TaskRow;
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{ReadSet, View};

use crate::columns::{Time, Uuid, to_bigint};
use crate::error::StoreError;
use crate::session::Session;
use crate::tables::{
    chunks, clock, cluster, files, heartbeats, nodes, policies, releases, requests, sharers, tasks, tokens,
    usage,
};

pub(crate) use merge::merge_read_sets;

/// Loaded rows, with additional data for writing.
#[derive(Default)]
pub(crate) struct Loaded {
    pub(crate) view: View,
    /// Positions of the copies of each chunk.
    pub(crate) positions: BTreeMap<ChunkId, Vec<i64>>,
    /// Time of the cluster.
    pub(crate) now: Timestamp,
}

impl Loaded {
    /// Adds the node and the heartbeat of a row, if it has them.
    fn add_node(&mut self, row: &PgRow) -> Result<(), StoreError> {
        let Some(id) = row.try_get::<Option<&str>, _>("node_id")?.map(NodeId::new) else {
            return Ok(());
        };
        if let Some(beat) = heartbeats::read(row)? {
            self.view.beats.insert(id.clone(), beat);
        }
        self.view.nodes.insert(id, Arc::new(nodes::read(row)?));
        Ok(())
    }
}

/// Isolation and locking of a load.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoadMode {
    /// All statements see the snapshot of the transaction.
    Snapshot,
    /// The same, but `now` may be missing.
    SnapshotWithoutTime,
    /// Each statement sees what is committed when it starts. Nodes are locked before anything else is read, so what is
    /// read later stays valid until the transaction ends. Stored responses are locked when they are read.
    LockNodesAndRequests,
}

/// Loads the rows of a read set.
pub(crate) async fn load(
    connection: &mut Session,
    reads: &ReadSet,
    mode: LoadMode,
) -> Result<Loaded, StoreError> {
    let mut load = Load {
        connection,
        mode,
        loaded: Loaded::default(),
        loaded_nodes: BTreeSet::new(),
        task_chunks: Vec::new(),
    };
    let needs_time = mode != LoadMode::SnapshotWithoutTime;
    load.nodes(reads.nodes.iter().cloned().collect(), needs_time)
        .await?;
    load.releases(&reads.releases).await?;
    load.files(reads).await?;
    load.tasks(&reads.tasks).await?;
    load.node_tasks(&reads.node_tasks).await?;
    load.chunks(reads).await?;
    if let Some(files) = &reads.sharers {
        load.sharers(files).await?;
    }
    if reads.copy_nodes {
        load.copy_nodes().await?;
    }
    load.usage(&reads.usage).await?;
    load.loaded.view.requests = load
        .requests(&reads.requests, requests::COLUMNS, requests::read)
        .await?;
    load.loaded.view.request_expiries = load
        .requests(
            &reads.request_expiries,
            requests::EXPIRY_COLUMNS,
            requests::read_expiry,
        )
        .await?;
    load.tokens(&reads.tokens).await?;
    if reads.cluster {
        load.loaded.view.cluster = cluster::read(load.connection).await?;
    }
    if reads.policies {
        load.loaded.view.policies = policies::all(load.connection).await?;
    }
    Ok(load.loaded)
}

/// Loads the nodes of a read set with one statement. Returns `None` if any of its files, chunks or stored responses
/// exists, or any policy. The read set must not ask for anything else.
pub(crate) async fn load_for_insert(
    connection: &mut Session,
    reads: &ReadSet,
) -> Result<Option<Loaded>, StoreError> {
    let sql = format!(
        "SELECT {} AS now_at, EXISTS (SELECT 1 FROM files WHERE file_id = ANY($2)) \
         OR EXISTS (SELECT 1 FROM chunks WHERE chunk_id = ANY($3)) \
         OR EXISTS (SELECT 1 FROM policies WHERE prefix >= '') \
         OR EXISTS (SELECT 1 FROM requests WHERE request_key = ANY($4)) AS is_known, {}, {} FROM (VALUES (1)) AS one_row \
         LEFT JOIN nodes ON nodes.node_id = ANY($1) LEFT JOIN heartbeats ON heartbeats.node_id = nodes.node_id",
        clock::NOW,
        nodes::COLUMNS,
        heartbeats::COLUMNS,
    );
    let of_chunks = reads.file_chunks.iter().map(|(file, _)| file);
    let rows = query(AssertSqlSafe(sql))
        .bind(without_nul(reads.nodes.iter().map(NodeId::as_str)))
        .bind(without_nul(
            reads.files.iter().chain(of_chunks).map(FileId::as_str),
        ))
        .bind(without_nul(reads.chunks.iter().map(ChunkId::as_str)))
        .bind(without_nul(reads.requests.iter().map(String::as_str)))
        .fetch_all(&mut *connection)
        .await?;
    let mut loaded = Loaded::default();
    for row in &rows {
        if row.try_get("is_known")? {
            return Ok(None);
        }
        loaded.now = row.try_get::<Time, _>("now_at")?.0;
        loaded.add_node(row)?;
    }
    Ok(Some(loaded))
}

struct Load<'c> {
    connection: &'c mut Session,
    mode: LoadMode,
    loaded: Loaded,
    loaded_nodes: BTreeSet<NodeId>,
    /// Chunks of the tasks that were loaded by node.
    task_chunks: Vec<ChunkId>,
}

/// Removes ids with NUL. PostgreSQL cannot store them, so no row has such an id.
fn without_nul<'t>(ids: impl Iterator<Item = &'t str>) -> Vec<&'t str> {
    let ids: BTreeSet<&str> = ids.filter(|id| !id.contains('\0')).collect();
    ids.into_iter().collect()
}

impl Load<'_> {
    /// Loads nodes with their heartbeats. The first call of a transaction also reads the clock.
    async fn nodes(&mut self, ids: BTreeSet<NodeId>, is_first: bool) -> Result<(), StoreError> {
        let ids: Vec<&NodeId> = ids.iter().filter(|id| !self.loaded_nodes.contains(id)).collect();
        let names = without_nul(ids.iter().map(|id| id.as_str()));
        if names.is_empty() && !is_first {
            return Ok(());
        }
        if self.mode == LoadMode::LockNodesAndRequests {
            query("SELECT 1 FROM nodes WHERE node_id = ANY($1) ORDER BY node_id FOR UPDATE")
                .bind(&names)
                .execute(&mut *self.connection)
                .await?;
        }
        let sql = format!(
            "SELECT {} AS now_at, {}, {} FROM (VALUES (1)) AS one_row \
             LEFT JOIN nodes ON nodes.node_id = ANY($1) LEFT JOIN heartbeats ON heartbeats.node_id = nodes.node_id",
            clock::NOW,
            nodes::COLUMNS,
            heartbeats::COLUMNS,
        );
        let rows = query(AssertSqlSafe(sql))
            .bind(&names)
            .fetch_all(&mut *self.connection)
            .await?;
        for row in &rows {
            self.loaded.now = row.try_get::<Time, _>("now_at")?.0;
            self.loaded.add_node(row)?;
        }
        self.loaded_nodes.extend(ids.into_iter().cloned());
        Ok(())
    }

    async fn releases(&mut self, requested: &[(RequestId, usize)]) -> Result<(), StoreError> {
        if requested.is_empty() {
            return Ok(());
        }
        let ids: Vec<Uuid> = requested.iter().map(|(id, _)| Uuid(*id.as_bytes())).collect();
        let sql = format!(
            "SELECT {} FROM releases WHERE release_id = ANY($1)",
            releases::COLUMNS
        );
        let rows = query(AssertSqlSafe(sql))
            .bind(&ids)
            .fetch_all(&mut *self.connection)
            .await?;
        for row in &rows {
            let (id, release) = releases::read(row)?;
            self.loaded.view.releases.insert(id, release);
        }
        Ok(())
    }

    async fn files(&mut self, reads: &ReadSet) -> Result<(), StoreError> {
        let released = self.loaded.view.releases.values().map(|release| &release.file);
        let requested = reads
            .files
            .iter()
            .chain(reads.file_chunks.iter().map(|(file, _)| file));
        let ids = without_nul(requested.chain(released).map(FileId::as_str));
        if ids.is_empty() {
            return Ok(());
        }
        let sql = format!("SELECT {} FROM files WHERE file_id = ANY($1)", files::COLUMNS);
        let rows = query(AssertSqlSafe(sql))
            .bind(&ids)
            .fetch_all(&mut *self.connection)
            .await?;
        for row in &rows {
            let (id, file) = files::read(row)?;
            self.loaded.view.files.insert(id, file);
        }
        Ok(())
    }

    async fn tasks(&mut self, keys: &[TaskKey]) -> Result<(), StoreError> {
        for (key, task) in tasks_by_key(self.connection, keys).await? {
            self.loaded.view.tasks.insert(key, task);
        }
        Ok(())
    }

    async fn node_tasks(&mut self, requested: &[(NodeId, usize)]) -> Result<(), StoreError> {
        let requested: Vec<_> = requested
            .iter()
            .filter(|(node, _)| !node.as_str().contains('\0'))
            .collect();
        if requested.is_empty() {
            return Ok(());
        }
        let (nodes, limits): (Vec<&str>, Vec<i64>) = requested
            .iter()
            .map(|(node, limit)| (node.as_str(), to_bigint(*limit as u64)))
            .unzip();
        let sql = format!(
            "SELECT {} FROM unnest($1::text[], $2::bigint[]) AS asked(of_node, at_most) CROSS JOIN LATERAL \
             (SELECT * FROM tasks WHERE tasks.node_id = asked.of_node ORDER BY tasks.chunk_id LIMIT asked.at_most) AS tasks",
            tasks::COLUMNS
        );
        let rows = query(AssertSqlSafe(sql))
            .bind(nodes)
            .bind(limits)
            .fetch_all(&mut *self.connection)
            .await?;
        for row in &rows {
            let (key, task) = tasks::read(row)?;
            self.task_chunks.push(key.1.clone());
            self.loaded.view.tasks.insert(key, task);
        }
        Ok(())
    }

    /// Loads the chunks of the read set, of its files and releases, and of the tasks that were loaded by node.
    async fn chunks(&mut self, reads: &ReadSet) -> Result<(), StoreError> {
        let view = &self.loaded.view;
        let of_files = reads.file_chunks.iter().filter_map(|(file, limit)| {
            let chunks = &view.files.get(file)?.chunks;
            Some(&chunks[..(*limit).min(chunks.len())])
        });
        let of_releases = reads
            .releases
            .iter()
            .filter_map(|(id, limit)| Some(view.releases.get(id)?.next_page(*limit)));
        let held = of_files.chain(of_releases).flatten().map(|chunk| &chunk.id);
        let ids: Vec<String> = without_nul(
            reads
                .chunks
                .iter()
                .chain(held)
                .chain(&self.task_chunks)
                .map(ChunkId::as_str),
        )
        .into_iter()
        .map(str::to_owned)
        .collect();
        if ids.is_empty() {
            return Ok(());
        }
        let sql = format!(
            "SELECT {} FROM {} WHERE chunks.chunk_id = ANY($1)",
            chunks::COLUMNS,
            chunks::FROM
        );
        let rows = query(AssertSqlSafe(sql))
            .bind(&ids)
            .fetch_all(&mut *self.connection)
            .await?;
        for row in &rows {
            let chunks::StoredChunk { id, row, positions } = chunks::read(row)?;
            self.loaded.positions.insert(id.clone(), positions);
            self.loaded.view.chunks.insert(id, row);
        }
        Ok(())
    }

    async fn sharers(&mut self, files: &[FileId]) -> Result<(), StoreError> {
        let view = &self.loaded.view;
        let shared = view.chunks.iter().filter(|(_, chunk)| chunk.sharers > 0);
        let shared: Vec<&str> = shared.map(|(id, _)| id.as_str()).collect();
        if shared.is_empty() {
            return Ok(());
        }
        let released = view.releases.values().map(|release| &release.file);
        let files = without_nul(files.iter().chain(released).map(FileId::as_str));
        let sql = format!(
            "SELECT {columns} FROM chunk_sharers WHERE chunk_id = ANY($1) AND file_id = ANY($2) UNION \
             SELECT first.* FROM unnest($1) AS asked(of_chunk) CROSS JOIN LATERAL \
             (SELECT {columns} FROM chunk_sharers WHERE chunk_id = asked.of_chunk ORDER BY file_id LIMIT 1) AS first",
            columns = sharers::COLUMNS
        );
        let rows = query(AssertSqlSafe(sql))
            .bind(&shared)
            .bind(&files)
            .fetch_all(&mut *self.connection)
            .await?;
        for row in &rows {
            let (key, index) = sharers::read(row)?;
            self.loaded.view.sharers.insert(key, index);
        }
        Ok(())
    }

    async fn copy_nodes(&mut self) -> Result<(), StoreError> {
        let replicas = self.loaded.view.chunks.values().flat_map(|chunk| &chunk.replicas);
        let nodes = replicas.map(|replica| replica.node.clone()).collect();
        self.nodes(nodes, false).await
    }

    async fn usage(&mut self, nodes: &[NodeId]) -> Result<(), StoreError> {
        let nodes = without_nul(nodes.iter().map(NodeId::as_str));
        if nodes.is_empty() {
            return Ok(());
        }
        self.loaded.view.usage = usage::read(self.connection, &nodes).await?;
        Ok(())
    }

    async fn requests<T>(
        &mut self,
        keys: &[String],
        columns: &str,
        read: impl Fn(&PgRow) -> Result<(String, T), StoreError>,
    ) -> Result<BTreeMap<String, T>, StoreError> {
        let keys = without_nul(keys.iter().map(String::as_str));
        if keys.is_empty() {
            return Ok(BTreeMap::new());
        }
        let lock = match self.mode {
            LoadMode::Snapshot | LoadMode::SnapshotWithoutTime => "",
            LoadMode::LockNodesAndRequests => " ORDER BY request_key FOR UPDATE",
        };
        let sql = format!("SELECT {columns} FROM requests WHERE request_key = ANY($1){lock}");
        let rows = query(AssertSqlSafe(sql))
            .bind(&keys)
            .fetch_all(&mut *self.connection)
            .await?;
        rows.iter().map(read).collect()
    }

    async fn tokens(&mut self, ids: &[String]) -> Result<(), StoreError> {
        let ids = without_nul(ids.iter().map(String::as_str));
        if ids.is_empty() {
            return Ok(());
        }
        let sql = format!("SELECT {} FROM tokens WHERE token_id = ANY($1)", tokens::COLUMNS);
        let rows = query(AssertSqlSafe(sql))
            .bind(&ids)
            .fetch_all(&mut *self.connection)
            .await?;
        for row in &rows {
            let (id, token) = tokens::read(row)?;
            self.loaded.view.tokens.insert(id, token);
        }
        Ok(())
    }
}

pub(crate) async fn tasks_by_key(
    connection: &mut Session,
    keys: &[TaskKey],
) -> Result<BTreeMap<TaskKey, TaskRow>, StoreError> {
    let keys = keys
        .iter()
        .filter(|(node, chunk)| !node.as_str().contains('\0') && !chunk.as_str().contains('\0'));
    let (nodes, of_chunks): (Vec<&str>, Vec<&str>) =
        keys.map(|(node, chunk)| (node.as_str(), chunk.as_str())).unzip();
    if nodes.is_empty() {
        return Ok(BTreeMap::new());
    }
    let sql = format!(
        "SELECT {} FROM tasks JOIN unnest($1::text[], $2::text[]) AS asked(node_id, chunk_id) \
         ON tasks.node_id = asked.node_id AND tasks.chunk_id = asked.chunk_id",
        tasks::COLUMNS
    );
    let rows = query(AssertSqlSafe(sql))
        .bind(nodes)
        .bind(of_chunks)
        .fetch_all(connection)
        .await?;
    rows.iter().map(tasks::read).collect()
}
