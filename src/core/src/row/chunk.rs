//! Chunks: their content, their copies, and the files that reference them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{AppliedPolicies, Form, PARITY_SHARDS, Shard, ShardSet};
use crate::id::{ContentHash, FileId, NodeId, Stage};
use crate::units::{ByteSize, Timestamp};

/// A known chunk.
///
/// Its home is the file under which it is shown. Further files that reference it have rows of their own
/// ([`super::Row::Sharer`]), so that a chunk in ten thousand files costs no more to change than one in a single file.
///
/// Add new fields to [`super::PackedChunk`] too, or backups lack them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkRow {
    /// Hash of the content.
    pub hash: ContentHash,
    /// Size of the content, as its first author declared it or as nodes have corrected it.
    pub size: ByteSize,
    /// Time of the registration.
    pub created_at: Timestamp,
    /// File under which the chunk is shown; `None` if no file references it.
    pub home: Option<FileId>,
    /// Index of the chunk in its home; [`ChunkRow::UNKNOWN`] for a chunk that no file ever referenced.
    pub index: u32,
    /// Number of files that reference the chunk in addition to its home.
    pub sharers: u32,
    /// Time at which the last file released the chunk; `None` while a file references it. For an unknown chunk that was
    /// found on a node: the end of its quarantine.
    pub unreferenced_since: Option<Timestamp>,
    /// Existing and planned copies, in the order in which they were assigned. There is at most one per node.
    pub replicas: Vec<ChunkCopy>,
    /// The chunk was stored, but no stored copy is left.
    #[serde(default, rename = "is_lost@7")]
    pub is_lost: bool,
    /// Numbers of copies that policies ask for, ascending, each with the number of files that list the chunk and have such a policy.
    #[serde(default, rename = "needs@10")]
    pub needs: Vec<(u32, u32)>,
    /// Sizes that nodes have measured, if they differ from `size`. Only those of stored copies count.
    #[serde(default, rename = "other_sizes@15")]
    pub other_sizes: Vec<(NodeId, ByteSize)>,
    /// Like `needs`, for the numbers of data shards above one.
    #[serde(default, rename = "codings@16")]
    pub codings: Vec<(u8, u32)>,
}

/// A copy of a chunk on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkCopy {
    /// Id of the node.
    pub node: NodeId,
    /// State of the copy.
    pub state: CopyState,
    /// Whether it is whole or a shard.
    #[serde(default, rename = "form@16")]
    pub form: Form,
    /// Shards that the node has besides the one that `form` names, such as those of a rescued disk. They can be read, but fail with
    /// their node, so they add no [strength](ChunkRow::strength) to a chunk that is readable without them.
    #[serde(default, rename = "further@17")]
    pub further: ShardSet,
}

impl ChunkCopy {
    /// Returns a whole copy.
    pub const fn whole(node: NodeId, state: CopyState) -> Self {
        Self {
            node,
            state,
            form: Form::Whole,
            further: ShardSet::EMPTY,
        }
    }

    /// Returns the shards that a reader can ask for, the one that counts first. There are none for a whole copy.
    pub fn readable_shards(&self) -> impl Iterator<Item = Shard> + use<> {
        let further = self.further;
        let counted = self.form.shard().into_iter();
        counted.flat_map(move |shard| std::iter::once(shard).chain(further.iter()))
    }

    /// Changes the state. Only a stored copy can have a task that changes its form, and clients upload only whole ones.
    pub(crate) fn set_state(&mut self, state: CopyState) {
        self.state = state;
        self.form = match (state, self.form) {
            (CopyState::Assigned, _) => Form::Whole,
            (CopyState::Stored, Form::Refuted(shard)) => Form::Shard(shard),
            (CopyState::Stored, form) => form,
            (_, form) if form.shard().is_none() => Form::Whole,
            (_, form) => form.without_task(),
        };
        if self.form == Form::Whole {
            self.further = ShardSet::EMPTY;
        }
    }
}

/// State of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CopyState {
    /// A client should upload the copy. A node that does not confirm uploads may have it already.
    Assigned,
    /// The node has confirmed the copy.
    Stored,
    /// The node must delete the copy. The copy no longer counts, and the node cannot get a new one until it is deleted.
    Deleting,
    /// The node has a task to fetch the copy from another one.
    #[serde(rename = "Fetching@7")]
    Fetching,
    /// The copy was looked for and not found. It may return with a disk.
    #[serde(rename = "Missing@7")]
    Missing,
}

impl CopyState {
    /// Returns true if the copy is on its way, from a client or from another node.
    pub const fn is_expected(self) -> bool {
        matches!(self, Self::Assigned | Self::Fetching)
    }

    /// Returns true if the copy is stored or on its way.
    pub const fn counts(self) -> bool {
        self.is_expected() || matches!(self, Self::Stored)
    }

    /// Returns the name that clients see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Assigned | Self::Fetching => "assigned",
            Self::Missing => "missing",
            Self::Stored => "stored",
            Self::Deleting => "deleting",
        }
    }
}

impl ChunkRow {
    /// Index of a chunk that a node has although no file ever referenced it. No file has so many chunks.
    pub const UNKNOWN: u32 = u32::MAX;

    /// Returns true if no file ever referenced the chunk, as far as the state shows.
    pub const fn is_unknown(&self) -> bool {
        !self.is_referenced() && self.index == Self::UNKNOWN
    }

    /// Returns true if a file references the chunk. Unreferenced chunks are kept for a grace period and hidden from
    /// clients.
    pub const fn is_referenced(&self) -> bool {
        self.home.is_some()
    }

    /// Returns the stage of the home, which is the earliest one of all files with the chunk; `None` if there is none.
    pub fn stage(&self) -> Option<Stage> {
        self.home.as_ref().map(FileId::stage)
    }

    /// Returns the highest number of copies that any of its files needs. Those without a policy need `default`.
    pub fn wanted(&self, default: usize) -> usize {
        Self::wanted_by(&self.needs, self.sharers, default)
    }

    /// Returns the number of nodes that the chunk needs for that strength, in the layout that it has.
    pub fn wanted_nodes(&self, default: usize) -> usize {
        (self.wanted(default) + usize::from(self.stored_data_shards())).saturating_sub(1)
    }

    /// Returns the number of data shards that the chunk has now; 1 as long as a whole copy is stored.
    pub fn stored_data_shards(&self) -> u8 {
        let stored = self
            .replicas
            .iter()
            .filter(|copy| copy.state == CopyState::Stored);
        let data = stored.map(|copy| copy.form.shard().map_or(1, |shard| shard.data));
        data.min().unwrap_or(1)
    }

    /// Like [`Self::wanted`], from the fields of a row.
    pub fn wanted_by(needs: &[(u32, u32)], sharers: u32, default: usize) -> usize {
        let Some(&(highest, _)) = needs.last() else {
            return default;
        };
        let with_policy: u64 = needs.iter().map(|(_, files)| u64::from(*files)).sum();
        let has_others = with_policy <= u64::from(sharers);
        (highest as usize).max(if has_others { default } else { 1 })
    }

    /// Returns the lowest number of data shards that any of its files allows. Those without such a policy need whole copies: 1.
    pub fn data_shards(&self) -> u8 {
        let with_policy: u64 = self.codings.iter().map(|(_, files)| u64::from(*files)).sum();
        match self.codings.first() {
            Some(&(lowest, _)) if with_policy > u64::from(self.sharers) => lowest,
            Some(_) | None => 1,
        }
    }

    /// Changes the number of files to which these policies apply.
    pub fn count_policies(&mut self, applied: &AppliedPolicies, files: i64) {
        if let Some(copies) = applied.copies {
            count_files(&mut self.needs, copies, files);
        }
        if let Some(data_shards) = applied.data_shards {
            count_files(&mut self.codings, data_shards, files);
        }
    }

    /// Returns true if a policy of one of its files says how it is stored.
    pub const fn has_policy(&self) -> bool {
        !self.needs.is_empty() || !self.codings.is_empty()
    }

    /// Returns true if the chunk has been unreferenced since before a time.
    pub fn is_unreferenced_since_before(&self, time: Timestamp) -> bool {
        !self.is_referenced() && self.unreferenced_since.is_some_and(|since| since < time)
    }

    /// Returns the copy on a node, if there is one.
    pub fn copy_on(&self, node: &NodeId) -> Option<&ChunkCopy> {
        self.replicas.iter().find(|replica| replica.node == *node)
    }

    /// Returns the state of the copy on a node, if there is one.
    pub fn state_on(&self, node: &NodeId) -> Option<CopyState> {
        self.copy_on(node).map(|replica| replica.state)
    }

    /// Changes or adds the copy on a node.
    pub(crate) fn set_state(&mut self, node: &NodeId, state: CopyState) {
        match self.replicas.iter_mut().find(|replica| replica.node == *node) {
            Some(replica) => replica.set_state(state),
            None => self.replicas.push(ChunkCopy::whole(node.clone(), state)),
        }
    }

    /// Changes or adds the copy on a node, with its form. Further shards stay as long as the same shard is stored.
    pub(crate) fn set_copy(&mut self, node: &NodeId, state: CopyState, form: Form) {
        let has_same_files = |known: &&ChunkCopy| {
            known.state == CopyState::Stored
                && state == CopyState::Stored
                && known.form.named_shard() == form.without_task().named_shard()
        };
        let further = self
            .copy_on(node)
            .filter(has_same_files)
            .map(|known| known.further);
        self.put_copy(ChunkCopy {
            node: node.clone(),
            state,
            form,
            further: further.unwrap_or_default(),
        });
    }

    /// Replaces or adds the copy on a node.
    pub(crate) fn put_copy(&mut self, copy: ChunkCopy) {
        match self.replicas.iter_mut().find(|replica| replica.node == copy.node) {
            Some(replica) => *replica = copy,
            None => self.replicas.push(copy),
        }
    }

    /// Returns the form of the copy on a node; a whole one if there is none.
    pub fn form_on(&self, node: &NodeId) -> Form {
        self.copy_on(node).map_or(Form::Whole, |copy| copy.form)
    }

    /// Returns the [further shards](ChunkCopy::further) on a node.
    pub fn further_on(&self, node: &NodeId) -> ShardSet {
        self.copy_on(node).map_or(ShardSet::EMPTY, |copy| copy.further)
    }

    /// Returns true if any copy is a shard, or has one beside it.
    pub fn has_shards(&self) -> bool {
        self.replicas.iter().any(|copy| copy.form != Form::Whole)
    }

    /// Returns the names of the shards on each of these nodes, separated by commas. A whole copy has none. The list is empty if all
    /// are whole.
    pub fn shard_names<'n>(&self, nodes: impl IntoIterator<Item = &'n NodeId>) -> Vec<String> {
        if self.replicas.iter().all(|copy| copy.form.shard().is_none()) {
            return Vec::new();
        }
        let name = |node| {
            let shards = self
                .copy_on(node)
                .into_iter()
                .flat_map(ChunkCopy::readable_shards);
            Vec::from_iter(shards.map(|shard| shard.to_string())).join(",")
        };
        nodes.into_iter().map(name).collect()
    }

    /// Returns the first shard that no copy names, preferably one that no node has. If all are named, it returns one whose copies do not count.
    pub(crate) fn free_shard(&self, data: u8, counts: impl Fn(&ChunkCopy) -> bool) -> Option<Shard> {
        let all = || (0..data.saturating_add(PARITY_SHARDS)).map(|index| Shard { data, index });
        let copies_of = |shard| {
            self.replicas
                .iter()
                .filter(move |copy| copy.form.named_shard() == Some(shard))
        };
        let is_further = |shard| self.replicas.iter().any(|copy| copy.further.contains(shard));
        let unnamed = all()
            .filter(|shard| copies_of(*shard).next().is_none())
            .min_by_key(|shard| is_further(*shard));
        unnamed
            .or_else(|| all().find(|shard| !copies_of(*shard).any(&counts)))
            .filter(|shard| shard.is_valid())
    }

    /// Returns the nodes whose copies are in a state.
    pub fn nodes_in(&self, state: CopyState) -> impl Iterator<Item = &NodeId> {
        self.replicas
            .iter()
            .filter(move |replica| replica.state == state)
            .map(|replica| &replica.node)
    }

    /// Returns true if a node has ever confirmed a copy, so that a client may rely on the chunk.
    pub fn was_stored(&self) -> bool {
        self.is_lost || self.stored_strength() > 0
    }

    /// Returns the number of stored and expected copies.
    pub fn copies(&self) -> usize {
        self.replicas
            .iter()
            .filter(|replica| replica.state.counts())
            .count()
    }

    /// Returns the nodes that may provide the chunk: those with a stored copy first, whole ones before shards, and then those with an expected one.
    /// With a strength of at most one, the missing ones follow: a node serves a read-only disk, but does not list it.
    pub fn nodes_stored_first(&self) -> impl Iterator<Item = &NodeId> {
        let expected = self.replicas.iter().filter(|replica| replica.state.is_expected());
        let stored = |is_shard: bool| {
            let copies = self
                .replicas
                .iter()
                .filter(|copy| copy.state == CopyState::Stored);
            copies
                .filter(move |copy| copy.form.shard().is_some() == is_shard)
                .map(|copy| &copy.node)
        };
        stored(false)
            .chain(stored(true))
            .chain(expected.map(|replica| &replica.node))
            .chain(
                self.nodes_in(CopyState::Missing)
                    .filter(|_| self.was_stored() && self.stored_strength() <= 1),
            )
    }

    /// Returns true if the chunk has this hash and size.
    pub fn same_content(&self, hash: &ContentHash, size: ByteSize) -> bool {
        self.hash == *hash && self.size == size
    }
}

/// Changes the number of files with a value in an ascending list.
fn count_files<V: Ord>(list: &mut Vec<(V, u32)>, value: V, files: i64) {
    let mut counts: BTreeMap<V, u32> = list.drain(..).collect();
    let count = counts.entry(value).or_default();
    *count = u32::try_from(i64::from(*count) + files).unwrap_or_default();
    list.extend(counts.into_iter().filter(|(_, files)| *files > 0));
}
