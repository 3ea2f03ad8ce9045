//! Explanation of a file's health.

use std::collections::BTreeMap;

use zephyrfs_core::engine::At;
use zephyrfs_core::id::FileId;
use zephyrfs_core::{ReadSet, Rejection};

use super::coding::Coding;
use super::{Why, poor_spread};
use crate::base::{RequestContext, ServiceError, local_at, validate};
use crate::health::Health;
use crate::watch::RecentChanges;

/// Maximum number of chunks to explain. Each explanation checks all nodes.
const MAX_CHUNKS: usize = 10;

/// Maximum number of groups of chunks whose coding the summary describes.
const MAX_CODINGS: usize = 3;

impl Health {
    /// Explains the health of a file by its worst chunks.
    pub(super) async fn why_file(
        &self,
        id: String,
        context: &RequestContext,
    ) -> Result<At<Why>, ServiceError> {
        let id: FileId = validate::id(&self.base.limits.for_files(), "id", id)?;
        context.scope.check_file(&id)?;
        let reads = ReadSet {
            file_chunks: vec![(id.clone(), usize::MAX)],
            cluster: true,
            ..ReadSet::default()
        };
        let At { index, value: view } = self
            .base
            .view("the file", reads, context.freshness, context.deadline)
            .await?;
        let Some(file) = view.files.get(&id) else {
            let rejection = Rejection::FileNotFound { file: id };
            return Err(ServiceError::Rejected { rejection, index });
        };
        let node_map = self
            .placement
            .fresh_node_map(local_at(index), context.deadline)
            .await?;
        let affected = self.affected_chunks(
            file,
            &view,
            &node_map,
            self.base.is_restoring(view.cluster.as_ref()),
        )?;
        let (mut worst, mut obstacles) = (None, Vec::new());
        for (condition, chunk, row) in affected.iter().take(MAX_CHUNKS) {
            let (mut facts, mut reasons) = self.chunk_facts(chunk, row, &node_map, context.deadline).await?;
            if facts
                .home
                .as_ref()
                .is_some_and(|home| !context.scope.shows(home.parts().0))
            {
                facts.home = Some(id.clone());
            }
            reasons.insert(0, format!("chunk {chunk} is {}", condition.as_str()));
            obstacles.push(reasons.join(": "));
            worst.get_or_insert(facts);
        }
        let spread = self.shared_domain_of(file, &view, &node_map).map(poor_spread);
        obstacles.extend(spread.clone());
        let mut summary = match affected.first().zip(obstacles.first()) {
            None => format!(
                "File {id} is healthy: each of its chunks has enough copies{}.",
                spread.map(|text| format!(", but {text}")).unwrap_or_default()
            ),
            Some(((condition, ..), obstacle)) => format!(
                "File {id} is {}: {} of its {} chunks lack copies; {obstacle}.",
                condition.as_str(),
                affected.len(),
                file.chunks.len()
            ),
        };
        let mut codings = BTreeMap::<Coding, usize>::new();
        for (chunk, row) in &view.chunks {
            if let Some(coding) = self.coding_of(chunk, row, &node_map) {
                *codings.entry(coding).or_default() += 1;
            }
        }
        for (position, (coding, chunks)) in codings.into_iter().take(MAX_CHUNKS).enumerate() {
            let state = format!(
                "{chunks} of its {} chunks {}",
                view.chunks.len(),
                coding.describe(chunks > 1)
            );
            if position < MAX_CODINGS {
                summary += &format!(" {state}.");
            }
            if matches!(coding, Coding::Waits(_) | Coding::Whole(_)) {
                obstacles.push(state);
            }
        }
        // It can be large, and other requests run during the search.
        drop(view);
        let RecentChanges { changes, after } = self.watch.recent_changes(&["file"], id.as_str()).await?;
        let value = Why {
            summary,
            kind: "file",
            id: id.into(),
            obstacles,
            chunk: worst,
            node: None,
            tasks: Vec::new(),
            events: changes,
            events_after: after,
        };
        Ok(At { index, value })
    }
}
