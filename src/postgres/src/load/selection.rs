//! The query for a read set. Each table has a part, which may take keys from earlier parts.
//!
//! A row of the result has the columns of all parts, so their names must differ. Those of the other parts are null.

use std::collections::BTreeSet;

use futures::TryStreamExt as _;
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::{AssertSqlSafe, Encode, Postgres, Row as _, Type, query_with};
use zephyrfs_core::ReadSet;
use zephyrfs_core::id::{ChunkId, FileId, NodeId};

use crate::columns::Uuid;
use crate::error::StoreError;
use crate::session::Session;
use crate::statement::bind;
use crate::tables::{
    chunks, clock, files, heartbeats, nodes, policies, releases, requests, sharers, tasks, tokens, usage,
};

/// In SQL, a part is named like `of_chunks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Clock,
    Releases,
    Files,
    Tasks,
    Chunks,
    Sharers,
    Nodes,
    Usage,
    Requests,
    Expiries,
    Tokens,
    Cluster,
    Policies,
}

#[derive(Default)]
pub(super) struct Selection {
    parts: Vec<(Part, String)>,
    arguments: PgArguments,
    /// Arrays with the ids of the chunks that other rows name.
    chunk_ids: Vec<String>,
}

const RELEASED_FILES: &str = "ARRAY(SELECT release_file FROM of_releases)";

/// PostgreSQL cannot store NUL, so no row has an id with it.
fn can_exist(id: &str) -> bool {
    !id.contains('\0')
}

pub(super) fn without_nul<'t>(ids: impl Iterator<Item = &'t str>) -> Vec<&'t str> {
    let ids: BTreeSet<&str> = ids.filter(|id| can_exist(id)).collect();
    ids.into_iter().collect()
}

/// No list is longer, and a position plus this still fits an `integer`.
fn to_limit(limit: usize) -> i32 {
    limit.min(1 << 30) as i32
}

impl Selection {
    pub(super) fn of(reads: &ReadSet, with_time: bool) -> Result<Self, StoreError> {
        let mut all = Self::default();
        if with_time {
            all.parts
                .push((Part::Clock, format!("SELECT {} AS now_at", clock::NOW)));
        }
        all.releases(reads)?;
        all.files(reads)?;
        all.tasks(reads)?;
        all.chunks(reads)?;
        all.nodes(reads)?;
        for (part, keys, columns, rest) in [
            (
                Part::Requests,
                &reads.requests,
                requests::COLUMNS,
                "request_version FROM requests WHERE request_key",
            ),
            (
                Part::Expiries,
                &reads.request_expiries,
                requests::EXPIRY_COLUMNS,
                "expiry_version FROM requests WHERE request_key",
            ),
            (
                Part::Tokens,
                &reads.named,
                tokens::COLUMNS,
                "token_version FROM tokens WHERE token_id",
            ),
        ] {
            if let Some(keys) = all.keys(keys.iter().map(String::as_str), None)? {
                all.parts.push((
                    part,
                    format!("SELECT {columns}, xmin::text AS {rest} = ANY({keys})"),
                ));
            }
        }
        if reads.cluster {
            all.parts.push((
                Part::Cluster,
                "SELECT state, xmin::text AS cluster_version FROM cluster_state".to_owned(),
            ));
        }
        all.policies(reads)?;
        Ok(all)
    }

    pub(super) async fn fetch(
        self,
        connection: &mut Session,
        mut take: impl FnMut(Part, &PgRow) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if self.parts.is_empty() {
            return Ok(());
        }
        let (mut definitions, mut joins, mut markers) = (Vec::new(), Vec::new(), Vec::new());
        for (number, (part, sql)) in self.parts.iter().enumerate() {
            definitions.push(format!("of_{part:?} AS ({sql})"));
            // The offset keeps the condition in front of the part, which therefore runs once.
            joins.push(format!(
                "LEFT JOIN LATERAL (SELECT true AS has_{number}, * FROM of_{part:?} WHERE part = {number} OFFSET 0) AS part_{number} ON true"
            ));
            markers.push(format!("has_{number}"));
        }
        let sql = format!(
            "WITH {} SELECT * FROM generate_series(0, {}) AS part {} WHERE {}",
            definitions.join(", "),
            self.parts.len() - 1,
            joins.join(" "),
            markers.join(" OR ")
        );
        let mut rows = query_with(AssertSqlSafe(sql), self.arguments).fetch(connection);
        while let Some(row) = rows.try_next().await? {
            let part = self.parts.get(row.try_get::<i32, _>(0)?.unsigned_abs() as usize);
            take(
                part.ok_or_else(|| StoreError::corrupt("a row belongs to no part of its query"))?
                    .0,
                &row,
            )?;
        }
        Ok(())
    }

    fn has(&self, part: Part) -> bool {
        self.parts.iter().any(|(other, _)| *other == part)
    }

    /// Returns the placeholder.
    fn bind<'q>(&mut self, value: impl Encode<'q, Postgres> + Type<Postgres>) -> Result<String, StoreError> {
        Ok(format!("${}", bind(&mut self.arguments, value)?))
    }

    /// Returns an array of keys, followed by the array `more`; `None` if there can be no key.
    fn keys<'t>(
        &mut self,
        keys: impl Iterator<Item = &'t str>,
        more: Option<&str>,
    ) -> Result<Option<String>, StoreError> {
        let keys = without_nul(keys);
        Ok(match more {
            None if keys.is_empty() => None,
            None => Some(self.bind(keys)?),
            Some(more) => Some(format!("{} || {more}", self.bind(keys)?)),
        })
    }

    /// Returns a table `asked` with the columns `id` and `at_most`.
    fn limits<'t>(&mut self, asked: impl Iterator<Item = (&'t str, usize)>) -> Result<String, StoreError> {
        let (ids, limits): (Vec<_>, Vec<_>) = asked
            .filter(|(id, _)| can_exist(id))
            .map(|(id, limit)| (id, to_limit(limit)))
            .unzip();
        Ok(format!(
            "unnest({}, {}) AS asked(id, at_most)",
            self.bind(ids)?,
            self.bind(limits)?
        ))
    }

    fn releases(&mut self, reads: &ReadSet) -> Result<(), StoreError> {
        if reads.releases.is_empty() {
            return Ok(());
        }
        let (ids, limits): (Vec<_>, Vec<_>) = reads
            .releases
            .iter()
            .map(|(id, limit)| (Uuid(*id.as_bytes()), to_limit(*limit)))
            .unzip();
        let sql = format!(
            "SELECT found.*, at_most FROM unnest({}::uuid[], {}) AS asked(id, at_most) CROSS JOIN LATERAL \
             (SELECT {}, xmin::text AS release_version FROM releases WHERE release_id = asked.id LIMIT 1) AS found",
            self.bind(ids)?,
            self.bind(limits)?,
            releases::COLUMNS
        );
        self.parts.push((Part::Releases, sql));
        let next_page = "release_chunks[greatest(done, 0) + 1 : greatest(done, 0) + at_most]";
        self.chunk_ids
            .push(format!("ARRAY(SELECT unnest({next_page}) FROM of_releases)"));
        Ok(())
    }

    fn files(&mut self, reads: &ReadSet) -> Result<(), StoreError> {
        let named = reads
            .files
            .iter()
            .chain(reads.file_chunks.iter().map(|(file, _)| file));
        if let Some(ids) = self.keys(
            named.map(FileId::as_str),
            self.has(Part::Releases).then_some(RELEASED_FILES),
        )? {
            let sql = format!(
                "SELECT {}, xmin::text AS file_version FROM files WHERE file_id = ANY({ids})",
                files::COLUMNS
            );
            self.parts.push((Part::Files, sql));
        }
        if !reads.file_chunks.is_empty() {
            let asked = self.limits(
                reads
                    .file_chunks
                    .iter()
                    .map(|(file, limit)| (file.as_str(), *limit)),
            )?;
            self.chunk_ids.push(format!(
                "ARRAY(SELECT unnest((SELECT chunk_ids[1 : at_most] FROM files WHERE file_id = asked.id)) FROM {asked})"
            ));
        }
        Ok(())
    }

    fn tasks(&mut self, reads: &ReadSet) -> Result<(), StoreError> {
        let of_node = format!(
            "SELECT {}, xmin::text AS task_version FROM tasks WHERE node_id = asked.id",
            tasks::COLUMNS
        );
        let mut queries = Vec::new();
        if !reads.tasks.is_empty() {
            let keys = reads
                .tasks
                .iter()
                .map(|(node, chunk)| (node.as_str(), chunk.as_str()));
            let (nodes, chunks): (Vec<_>, Vec<_>) = keys
                .filter(|(node, chunk)| can_exist(node) && can_exist(chunk))
                .unzip();
            queries.push(format!(
                "SELECT found.*, false AS with_chunk FROM unnest({}, {}) AS asked(id, chunk) \
                 CROSS JOIN LATERAL ({of_node} AND chunk_id = asked.chunk LIMIT 1) AS found",
                self.bind(nodes)?,
                self.bind(chunks)?
            ));
        }
        if !reads.node_tasks.is_empty() {
            let asked = self.limits(
                reads
                    .node_tasks
                    .iter()
                    .map(|(node, limit)| (node.as_str(), *limit)),
            )?;
            queries.push(format!(
                "SELECT found.*, true AS with_chunk FROM {asked} CROSS JOIN LATERAL ({of_node} ORDER BY chunk_id LIMIT at_most) AS found"
            ));
            self.chunk_ids
                .push("ARRAY(SELECT task_chunk FROM of_tasks WHERE with_chunk)".to_owned());
        }
        if !queries.is_empty() {
            self.parts.push((Part::Tasks, queries.join(" UNION ALL ")));
        }
        Ok(())
    }

    /// Adds chunks and their sharers.
    fn chunks(&mut self, reads: &ReadSet) -> Result<(), StoreError> {
        let more = (!self.chunk_ids.is_empty()).then(|| self.chunk_ids.join(" || "));
        let Some(ids) = self.keys(reads.chunks.iter().map(ChunkId::as_str), more.as_deref())? else {
            return Ok(());
        };
        let sql = format!(
            "SELECT {}, chunks.xmin::text AS chunk_version FROM {} WHERE chunks.chunk_id = ANY({ids})",
            chunks::COLUMNS,
            chunks::FROM
        );
        self.parts.push((Part::Chunks, sql));
        let Some(files) = &reads.sharers else {
            return Ok(());
        };
        let files = self.keys(
            files.iter().map(FileId::as_str),
            self.has(Part::Releases).then_some(RELEASED_FILES),
        )?;
        let of_chunk = format!(
            "SELECT {} FROM chunk_sharers WHERE chunk_id = of_chunks.chunk_id",
            sharers::COLUMNS
        );
        // Both lists can be long. Going through the shorter one keeps a batch from looking up each file for each chunk.
        // `IS TRUE` keeps the subquery a hashed filter. As a join, it could do just those lookups.
        let named = files.map_or_else(String::new, |files| {
            format!(
                "UNION ALL {of_chunk} AND abs(sharers) > cardinality({files}) AND file_id = ANY({files}) \
                 UNION ALL {of_chunk} AND abs(sharers) <= cardinality({files}) AND (file_id IN (SELECT unnest({files}))) IS TRUE"
            )
        });
        // A lost chunk without sharers has -1.
        let sql = format!(
            "SELECT found.* FROM of_chunks CROSS JOIN LATERAL (({of_chunk} ORDER BY file_id LIMIT 1) {named}) AS found \
             WHERE sharers NOT IN (0, -1)"
        );
        self.parts.push((Part::Sharers, sql));
        Ok(())
    }

    fn nodes(&mut self, reads: &ReadSet) -> Result<(), StoreError> {
        let holders = (reads.copy_nodes && self.has(Part::Chunks))
            .then_some("ARRAY(SELECT unnest(of_chunks.nodes) FROM of_chunks)");
        if let Some(ids) = self.keys(reads.nodes.iter().map(NodeId::as_str), holders)? {
            let sql = format!(
                "SELECT {}, {}, nodes.xmin::text AS node_version, heartbeats.xmin::text AS beat_version FROM nodes \
                 {} WHERE nodes.node_id = ANY({ids})",
                nodes::COLUMNS,
                heartbeats::COLUMNS,
                heartbeats::join()
            );
            self.parts.push((Part::Nodes, sql));
        }
        if let Some(ids) = self.keys(reads.usage.iter().map(NodeId::as_str), None)? {
            self.parts.push((Part::Usage, usage::of_nodes(&ids)));
        }
        Ok(())
    }

    /// For files, this selects all policies below those that may cover them: only a decoded row shows if it has a quota.
    /// `chr(1)` is the row of the shared budget for history.
    fn policies(&mut self, reads: &ReadSet) -> Result<(), StoreError> {
        if !reads.policies && reads.file_policies.is_empty() {
            return Ok(());
        }
        let mut sql = format!(
            "SELECT policies.xmin::text AS policy_version, {}",
            policies::WITH_USAGE
        );
        if !reads.policies {
            // The slash at the end finds the policy that has the file's name.
            let lines = reads
                .file_policies
                .iter()
                .flat_map(|file| ["\n", file.parts().0.trim_start_matches('/'), "/"]);
            let lines = lines.collect::<String>().replace('\0', "\n");
            let has_other_forms = !lines.is_ascii();
            let lines = self.bind(lines)?;
            sql += &format!(
                " WHERE prefix = chr(1) OR ltrim(prefix, '/') ^@ ANY(ARRAY(\
                 SELECT ltrim(prefix, '/') FROM policies WHERE strpos({lines}, chr(10) || ltrim(prefix, '/')) > 0))"
            );
            // Only the rules compare Unicode forms, because the tables of the server may differ.
            if has_other_forms {
                sql += " OR prefix ~ '[^ -~]'";
            }
        }
        self.parts.push((Part::Policies, sql));
        Ok(())
    }
}
