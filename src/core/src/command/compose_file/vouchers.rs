//! Records the copies for which a commit brings vouchers, in the same decision.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::command::{HeldChunk, RecordInventory, ReportOrder};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{ChunkId, NodeId};
use crate::rejection::Rejection;
use crate::row::capability::REGISTRATION;
use crate::row::{CopyState, Form};
use crate::units::{ByteSize, Millis};
use crate::view::View;

/// A node's report of one chunk that a client has carried. The proposer has checked that it comes from the node.
///
/// A client can keep it for any time. So it counts only for a copy that the node was assigned, and only until the node reports
/// a removal or registers again, which it does whenever its disks change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VouchedCopy {
    /// Id of the node.
    pub node: NodeId,
    /// Id of the chunk, which is its hash.
    pub chunk: ChunkId,
    /// Size of the copy.
    pub size: ByteSize,
    /// Number of the registration during which the node stored it.
    pub registration: u64,
    /// Position among the node's reports.
    pub order: ReportOrder,
}

impl VouchedCopy {
    /// Returns the effects of the node's own report; `None` if the voucher does not count.
    fn as_report(&self, view: &View, context: &Context) -> Option<Effects> {
        let registration = view.nodes.get(&self.node)?.capabilities.get(REGISTRATION)?;
        let state = view.chunks.get(&self.chunk)?.state_on(&self.node);
        if registration.parse() != Ok(self.registration) || state != Some(CopyState::Assigned) {
            return None;
        }
        let report = RecordInventory {
            node: self.node.clone(),
            held: vec![HeldChunk {
                chunk: self.chunk.clone(),
                hash: self.chunk.as_str().into(),
                size: self.size,
                form: Form::Whole,
                is_new_shard: false,
                further: Default::default(),
            }],
            missing: Vec::new(),
            removed: Vec::new(),
            order: Some(self.order.clone()),
            is_verified: true,
            // These two concern only copies that were not assigned.
            quarantine: Millis::new(0),
            max_copies: 0,
        };
        report.decide(view, context).ok()
    }
}

/// The rows that a report can change.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Chunk(ChunkId),
    Node(NodeId),
    Task(NodeId, ChunkId),
}

impl Key {
    fn of(mutation: &Mutation) -> Option<Self> {
        match mutation {
            Mutation::PutChunk(id, _) | Mutation::DeleteChunk(id) => Some(Self::Chunk(id.clone())),
            Mutation::PutNode(id, _) => Some(Self::Node(id.clone())),
            Mutation::PutTask(node, chunk, _) | Mutation::DeleteTask(node, chunk) => {
                Some(Self::Task(node.clone(), chunk.clone()))
            }
            _ => None,
        }
    }
}

/// Makes a decision as if the nodes had reported these copies just before. A rejection records none of them.
pub(super) fn decide_with(
    copies: &[VouchedCopy],
    (view, context): (&View, &Context),
    decide: impl FnOnce(&View) -> Result<Effects, Rejection>,
) -> Result<Effects, Rejection> {
    if copies.is_empty() {
        return decide(view);
    }
    let mut view = view.clone();
    let mut reported = Vec::new();
    for copy in copies {
        let report = copy.as_report(&view, context);
        for mutation in report.into_iter().flat_map(|effects| effects.mutations) {
            match &mutation {
                Mutation::PutChunk(id, row) => drop(view.chunks.insert(id.clone(), row.clone())),
                Mutation::PutNode(id, row) => drop(view.nodes.insert(id.clone(), Arc::from(row.clone()))),
                _ => {}
            }
            reported.push(mutation);
        }
    }
    let mut effects = decide(&view)?;
    // Each row may have only one mutation, and the last one contains the earlier ones.
    let mut written: BTreeSet<Key> = effects.mutations.iter().filter_map(Key::of).collect();
    let is_last = |mutation: &Mutation| Key::of(mutation).is_none_or(|key| written.insert(key));
    effects
        .mutations
        .extend(reported.into_iter().rev().filter(is_last));
    Ok(effects)
}

#[cfg(test)]
mod tests {
    use super::VouchedCopy;
    use crate::command::{
        Author, BeginUpload, Command, LocationChange, PromoteFile, RecordInventory, ReportOrder,
    };
    use crate::id::{FileId, Stage};
    use crate::row::CopyState;
    use crate::row::capability::{CHUNKS_HTTP, INCARNATION, REGISTRATION};
    use crate::testing::{NewFile, World, locations, register};
    use crate::units::{ByteSize, Millis};
    use crate::{Rejection, Response};

    fn upload() -> FileId {
        FileId::from("f").staged(Stage::Upload, "1")
    }

    fn register_process(world: &mut World, node: &str, incarnation: &str, registration: &str) {
        let Command::RegisterNode(mut command) = register(node) else {
            unreachable!()
        };
        command.addresses = vec![node.to_owned()];
        command.capabilities = [
            (CHUNKS_HTTP, "1"),
            (INCARNATION, incarnation),
            (REGISTRATION, registration),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
        world.apply(Command::RegisterNode(command)).unwrap();
    }

    /// An upload has assigned the chunk `c` to `n1` and `n2`, but not to `n3`.
    fn world() -> World {
        let mut world = World::with_nodes([]);
        for node in ["n1", "n2", "n3"] {
            register_process(&mut world, node, "7", "1");
        }
        let file = NewFile::new(upload().as_str(), ["c"]).with(|file| file.size = ByteSize::new(100));
        let Command::RegisterFile(registration) = file.on(["n1", "n2"]).into() else {
            unreachable!()
        };
        let begin = BeginUpload {
            registration,
            attributes: None,
            avoid: Vec::new(),
            copies: 0,
            metadata: None,
        };
        world.apply(Command::BeginUpload(begin)).unwrap();
        world
    }

    fn order(sequence: u64, last_removal: u64) -> ReportOrder {
        ReportOrder {
            incarnation: "7".to_owned(),
            sequence,
            last_removal,
        }
    }

    fn voucher(node: &str) -> VouchedCopy {
        VouchedCopy {
            node: node.into(),
            chunk: "c".into(),
            size: ByteSize::new(100),
            registration: 1,
            order: order(5, 0),
        }
    }

    fn commit(world: &mut World, vouched: Vec<VouchedCopy>) -> Result<Response, Rejection> {
        world.apply(Command::PromoteFile(PromoteFile {
            source: upload(),
            copies: 2,
            replaces: None,
            keep_for: Millis::new(0),
            author: Author::Trusted,
            vouched,
        }))
    }

    /// Has `n2` report a removal.
    fn remove(world: &mut World, chunk: &str, sequence: u64) -> Result<Response, Rejection> {
        world.apply(Command::RecordInventory(RecordInventory {
            node: "n2".into(),
            held: Vec::new(),
            missing: Vec::new(),
            removed: vec![chunk.into()],
            quarantine: Millis::new(1),
            max_copies: 3,
            order: Some(order(sequence, sequence)),
            is_verified: true,
        }))
    }

    fn assert_lacks_a_copy(world: &mut World, second: VouchedCopy) {
        let before = world.chunk("c");
        let refused = commit(world, vec![voucher("n1"), second]);
        assert!(
            matches!(refused, Err(Rejection::TooFewCopies { confirmed: 1, .. })),
            "{refused:?}"
        );
        assert_eq!(world.chunk("c"), before);
    }

    #[test]
    fn commit_records_the_vouched_copies() {
        let mut world = world();
        world.apply(locations("c", LocationChange::Add, ["n1"])).unwrap();
        commit(&mut world, ["n1", "n2", "n2", "unknown"].map(voucher).into()).unwrap();
        let chunk = world.chunk("c").unwrap();
        assert_eq!(chunk.nodes_in(CopyState::Stored).count(), 2);
        assert_eq!(chunk.home, Some("f".into()));
    }

    #[test]
    fn only_an_assigned_copy_counts_and_only_once() {
        assert_lacks_a_copy(&mut world(), voucher("n3"));
        assert_lacks_a_copy(&mut world(), voucher("n1"));
    }

    #[test]
    fn voucher_ends_with_a_later_removal_or_registration() {
        let mut removed = world();
        remove(&mut removed, "other", 5).unwrap();
        assert_lacks_a_copy(&mut removed, voucher("n2"));

        for (incarnation, registration) in [("7", "2"), ("8", "1")] {
            let mut world = world();
            register_process(&mut world, "n2", incarnation, registration);
            assert_lacks_a_copy(&mut world, voucher("n2"));
        }
    }

    #[test]
    fn earlier_removal_that_arrives_late_does_not_undo_a_voucher() {
        let mut world = world();
        let after_removal = VouchedCopy {
            order: order(5, 4),
            ..voucher("n2")
        };
        commit(&mut world, vec![voucher("n1"), after_removal]).unwrap();
        let late = remove(&mut world, "c", 4);
        assert!(matches!(late, Err(Rejection::OutdatedReport { .. })), "{late:?}");
    }

    #[test]
    fn vouched_size_is_checked_like_a_reported_one() {
        let larger = |node| VouchedCopy {
            size: ByteSize::new(5_000),
            ..voucher(node)
        };
        let refused = commit(&mut world(), vec![larger("n1"), larger("n2")]);
        assert!(matches!(refused, Err(Rejection::WrongSize { .. })), "{refused:?}");
    }
}
