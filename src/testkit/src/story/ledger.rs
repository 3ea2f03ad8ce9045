//! What clients were promised, and the check that the disks still have it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::{Finding, NodeTruth, Property, chunk_size, hash, strength};

/// Strength of each chunk that can be read, by its hash.
pub(super) type Copies = BTreeMap<String, usize>;

pub(super) fn count_copies(nodes: &[NodeTruth]) -> Copies {
    let mut copies = Copies::new();
    for chunk in nodes.iter().flat_map(|node| &node.chunks) {
        *copies.entry(chunk.clone()).or_default() += 1;
    }
    let coded: BTreeSet<_> = nodes.iter().flat_map(|node| node.shards.keys()).collect();
    copies.extend(
        coded
            .into_iter()
            .map(|chunk| (chunk.clone(), strength(nodes, chunk))),
    );
    copies.retain(|_, strength| *strength > 0);
    copies
}

/// One content of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) content: Bytes,
    pub(super) chunks: Vec<String>,
}

impl Version {
    pub(super) fn new(content: Vec<u8>) -> Self {
        Self {
            chunks: content.chunks(chunk_size(&content)).map(hash).collect(),
            content: content.into(),
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Ledger {
    /// Acknowledged files. After a write without an answer, a file may have any of several versions.
    pub(super) files: BTreeMap<String, Vec<Version>>,
    /// Chunks that were sent, and whether that happened only once. Others may still have deletions from an earlier file.
    sent: BTreeMap<String, bool>,
    /// Acknowledged chunks that a restored state lacks. They must stay until an operator approves.
    pub(super) orphans: BTreeSet<String>,
    /// Highest number of copies that each chunk had, or that a client was told.
    peak: Copies,
    /// Last time at which a fault destroyed a good copy.
    damaged: BTreeMap<String, Instant>,
    /// Chunks whose loss no design could have prevented.
    lost: BTreeSet<String>,
}

impl Ledger {
    pub(super) fn begin_put(&mut self, id: &str, version: &Version) {
        for chunk in &version.chunks {
            self.sent
                .entry(chunk.clone())
                .and_modify(|is_once| *is_once = false)
                .or_insert(true);
            self.orphans.remove(chunk);
        }
        if let Some(versions) = self.files.get_mut(id) {
            versions.push(version.clone());
        }
    }

    /// Records that a file has one of these versions.
    pub(super) fn acknowledge(&mut self, id: String, versions: Vec<Version>, durability: usize) {
        for chunk in versions.iter().flat_map(|version| &version.chunks) {
            self.peak.insert(chunk.clone(), durability);
        }
        self.files.insert(id, versions);
    }

    /// Records what a fault destroyed.
    pub(super) fn excuse(&mut self, before: &Copies, after: &Copies) {
        for (chunk, _) in before
            .iter()
            .filter(|(chunk, copies)| after.get(*chunk) < Some(copies))
        {
            self.damaged.insert(chunk.clone(), Instant::now());
            if !after.contains_key(chunk) {
                self.lost.insert(chunk.clone());
            }
        }
    }

    /// Records the chunks of which a fault has destroyed a file that does not show in their strength, such as a shard before a cut.
    pub(super) fn excuse_shards(&mut self, before: &[NodeTruth], after: &[NodeTruth]) {
        for (before, after) in before.iter().zip(after) {
            let coded = before.shards.iter();
            let hit = coded.filter(|(chunk, shards)| {
                after.shards.get(*chunk) != Some(shards)
                    || before.chunks.contains(*chunk) && !after.chunks.contains(*chunk)
            });
            self.damaged
                .extend(hit.map(|(chunk, _)| (chunk.clone(), Instant::now())));
        }
    }

    /// Records that the coordinator has returned to an earlier state.
    pub(super) fn roll_back(&mut self, earlier: &Self) {
        // After an earlier rollback, this state may be the newer one.
        self.orphans
            .retain(|chunk| !earlier.sent.contains_key(chunk) || earlier.orphans.contains(chunk));
        let is_newer = |chunk: &&String| self.sent[*chunk] && !earlier.sent.contains_key(*chunk);
        let unknown = self
            .files
            .iter()
            .filter(|(id, versions)| versions.len() == 1 && !earlier.files.contains_key(*id));
        let newer: Vec<_> = unknown
            .flat_map(|(_, versions)| &versions[0].chunks)
            .filter(is_newer)
            .cloned()
            .collect();
        self.orphans.extend(newer);
        self.files
            .retain(|id, versions| earlier.files.get(id) == Some(versions));
    }

    /// Records that a deleted version may be the file again. It must have kept its copies.
    pub(super) fn restore(&mut self, id: &str, version: Version, is_certain: bool) {
        for chunk in &version.chunks {
            self.peak.entry(chunk.clone()).or_insert(1);
        }
        if is_certain {
            self.files.insert(id.to_owned(), vec![version]);
        } else if let Some(versions) = self.files.get_mut(id) {
            versions.push(version);
        }
    }

    /// Returns true if a fault has ever destroyed a copy of a chunk.
    pub(super) fn was_damaged(&self, chunk: &str) -> bool {
        self.damaged.contains_key(chunk)
    }

    /// Returns the files whose version is certain, each with each of its chunks.
    pub(super) fn needs(&self) -> impl Iterator<Item = (&String, &String)> {
        let certain = self.files.iter().filter(|(_, versions)| versions.len() == 1);
        certain.flat_map(|(id, versions)| versions[0].chunks.iter().map(move |chunk| (id, chunk)))
    }

    /// Returns the chunks of those files.
    pub(super) fn needed(&self) -> impl Iterator<Item = &String> {
        self.needs().map(|(_, chunk)| chunk)
    }

    /// Checks that the product destroyed nothing. `factor` is the lowest replication factor so far. Damage within the last
    /// `unknowable` may have come after a deletion was decided.
    pub(super) fn check(
        &mut self,
        copies: &Copies,
        factor: usize,
        unknowable: Duration,
    ) -> Result<(), Finding> {
        self.lost.extend(
            self.damaged
                .iter()
                .filter(|(_, at)| at.elapsed() <= unknowable)
                .map(|(chunk, _)| chunk.clone()),
        );
        self.lost.retain(|chunk| !copies.contains_key(chunk));
        let is_gone = |chunk: &&String| !copies.contains_key(*chunk) && !self.lost.contains(*chunk);
        for (id, versions) in &self.files {
            let gone: Option<Vec<_>> = versions
                .iter()
                .map(|version| version.chunks.iter().find(is_gone))
                .collect();
            if let Some(gone) = gone {
                return Property::Safe.fails("the last good copy is gone", format!("{} of {id}", gone[0]));
            }
        }
        if let Some(chunk) = self.orphans.iter().find(is_gone) {
            return Property::Safe.fails("an unknown chunk is gone without approval", chunk);
        }
        for chunk in self
            .needed()
            .filter(|chunk| self.sent[*chunk] && !self.damaged.contains_key(*chunk))
        {
            let (now, peak) = (copies[chunk], self.peak[chunk]);
            if now < peak.min(factor) {
                return Property::Safe.fails("a needed copy is gone", format!("{chunk} has {now} of {peak}"));
            }
        }
        for (chunk, peak) in &mut self.peak {
            *peak = copies.get(chunk).map_or(*peak, |now| *now.max(peak));
        }
        Ok(())
    }
}
