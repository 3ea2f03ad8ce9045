//! Has other nodes prove their copies of a chunk without sending them.

use std::collections::BTreeMap;

use blake3::Hash;
use rand::RngExt as _;
use zephyrfs_api_client::proofs::{Challenge, ProofCheck, ProvenRange};
use zephyrfs_api_client::{NodeClient, NodeError};
use zephyrfs_proto::task::{Source, Task};

use super::Node;
use super::verification::check_content;
use crate::chunk_id::ChunkId;

/// A challenge moves one leaf, so it saves nothing on a chunk of up to this size.
pub(crate) const MAX_DOWNLOADED: u64 = 16 << 10;

/// The question for all holders of a chunk.
pub(super) struct Examination {
    id: ChunkId,
    challenge: Challenge,
    /// A random leaf. It shows that the link carries data, and needs no copy to compare with.
    sample: ProvenRange,
    /// The correct answers by the id of the holder; `None` if this node has no good copy.
    answers: Option<BTreeMap<String, Hash>>,
}

impl Examination {
    /// Returns `None` if the copies must be downloaded.
    ///
    /// Without a copy of its own, a node can check only the sample. That is enough for an audit, but never for a deletion.
    pub(super) async fn prepare(node: &Node, id: ChunkId, task: &Task) -> Option<Self> {
        if task.size <= MAX_DOWNLOADED {
            return None;
        }
        let random = &node.disks.random;
        let challenge = Challenge::new(random.draw(|rng| rng.random()));
        let position = random.draw(|rng| rng.random_range(0..task.size));
        let sample = ProvenRange::around(position..position + 1, task.size)?;
        let answers = answers_from_own_copy(node, id, challenge, &task.sources).await;
        (answers.is_some() || task.is_audit).then_some(Self {
            id,
            challenge,
            sample,
            answers,
        })
    }

    /// Like [`check_content`], for the copy on a node.
    pub(super) async fn put_to(
        &self,
        node: &Node,
        nodes: &NodeClient,
        source: &Source,
    ) -> Result<Option<String>, NodeError> {
        let chunk = NodeClient::on_node(&self.id.to_string(), &source.node_id);
        let download = nodes
            .challenge(&source.address, &chunk, self.challenge, &self.sample)
            .await?;
        let mut download = node.traffic.meter(download, &source.address);
        // Other node programs may know no challenges.
        if !download.is_proven() {
            return check_content(download, self.id).await;
        }
        let mut check = ProofCheck::new(self.sample.clone(), self.id.hash());
        while let Some(part) = download.next().await? {
            if check.accept(&part).is_err() {
                return Ok(None);
            }
        }
        let has_answered = self.answers.as_ref().is_none_or(|answers| {
            download
                .answer()
                .is_some_and(|answer| answers.get(&source.node_id) == Some(&answer))
        });
        let address = download.reached_at().unwrap_or_default();
        Ok((check.is_complete() && has_answered).then(|| address.to_owned()))
    }
}

/// Reads this node's copy once, and computes the answer of each holder from it.
async fn answers_from_own_copy(
    node: &Node,
    id: ChunkId,
    challenge: Challenge,
    holders: &[Source],
) -> Option<BTreeMap<String, Hash>> {
    let mut hashers: Vec<_> = holders
        .iter()
        .map(|holder| (holder.node_id.clone(), challenge.hasher_for(&holder.node_id)))
        .collect();
    let computing = node.on_disks(move |disks| {
        let Some(mut reader) = disks.read(id).map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        let read = reader.verify_with(|part| {
            for (_, hasher) in &mut hashers {
                hasher.update(part);
            }
        });
        read.map_err(|error| error.to_string())?;
        let answers = hashers
            .into_iter()
            .map(|(holder, hasher)| (holder, hasher.finalize()));
        Ok(Some(answers.collect()))
    });
    let computed = computing.await.unwrap_or_else(|error| Err(error.to_string()));
    computed.unwrap_or_else(|error| {
        tracing::debug!(error, chunk_id = %id, "Cannot use this node's copy for a challenge");
        node.suspect(id);
        None
    })
}

#[cfg(test)]
mod tests;
