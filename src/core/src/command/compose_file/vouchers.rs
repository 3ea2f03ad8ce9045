//! Records the copies for which a commit brings vouchers, in the same decision.

use serde::{Deserialize, Serialize};

use crate::command::{HeldChunk, RecordInventory, ReportOrder};
use crate::context::Context;
use crate::effects::Effects;
use crate::id::{ChunkId, NodeId};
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
    pub(super) fn as_report(&self, view: &View, context: &Context) -> Option<Effects> {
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
            vouched: Default::default(),
            // These two concern only copies that were not assigned.
            quarantine: Millis::new(0),
            max_copies: 0,
        };
        report.decide(view, context).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::VouchedCopy;
    use crate::command::{
        Author, BeginUpload, Command, ComposeFile, HeldChunk, LocationChange, PromoteFile, RecordInventory,
        ReportOrder, Source,
    };
    use crate::id::{FileId, Stage};
    use crate::row::CopyState;
    use crate::row::capability::{CHUNKS_HTTP, INCARNATION, REGISTRATION};
    use crate::testing::{NewFile, World, delete_copies, locations, register};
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

    fn without_upload() -> World {
        let mut world = World::with_nodes([]);
        for node in ["n1", "n2", "n3"] {
            register_process(&mut world, node, "7", "1");
        }
        world
    }

    fn begin() -> BeginUpload {
        let file = NewFile::new(upload().as_str(), ["c"]).with(|file| file.size = ByteSize::new(100));
        let Command::RegisterFile(registration) = file.on(["n1", "n2"]).into() else {
            unreachable!()
        };
        BeginUpload {
            registration,
            attributes: None,
            avoid: Vec::new(),
            copies: 0,
            metadata: None,
        }
    }

    /// An upload has assigned the chunk `c` to `n1` and `n2`, but not to `n3`.
    fn world() -> World {
        let mut world = without_upload();
        world.apply(Command::BeginUpload(begin())).unwrap();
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
            vouched: Default::default(),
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

    fn commit_deferred(world: &mut World, nodes: &[&str]) -> Result<Response, Rejection> {
        world.apply(Command::ComposeFile(ComposeFile {
            removes_sources: true,
            deferred: Some(Box::new(begin())),
            vouched: nodes.iter().copied().map(voucher).collect(),
            ..ComposeFile::new(vec![Source::new(upload())], "f".into(), Millis::new(0))
        }))
    }

    /// Has a node report the chunk for which it has given a voucher.
    fn follow_voucher(world: &mut World, node: &str) {
        let report = RecordInventory {
            node: node.into(),
            held: vec![HeldChunk::whole("c".into(), "c".into(), ByteSize::new(100))],
            missing: Vec::new(),
            removed: Vec::new(),
            quarantine: Millis::new(1_000),
            max_copies: 3,
            order: Some(order(5, 0)),
            is_verified: true,
            vouched: ["c".into()].into(),
        };
        world.apply(Command::RecordInventory(report)).unwrap();
    }

    #[test]
    fn deferred_begin_leaves_the_same_rows_as_a_recorded_one() {
        let mut recorded = world();
        commit(&mut recorded, vec![voucher("n1"), voucher("n2")]).unwrap();
        let mut deferred = without_upload();
        commit_deferred(&mut deferred, &["n1", "n2"]).unwrap();
        assert_eq!(
            Vec::from_iter(deferred.model().files().keys()),
            [&FileId::from("f")]
        );
        let [one, other] = [recorded, deferred].map(|world| world.chunk("c").unwrap());
        assert_eq!(
            (one.home, one.sharers, one.replicas),
            (other.home, other.sharers, other.replicas)
        );
    }

    #[test]
    fn deferred_commit_never_releases_a_chunk_that_a_third_file_has() {
        let mut world = world();
        world.apply(NewFile::new("f", ["c"]).on(["n1"])).unwrap();
        let mut third = begin();
        third.registration.file = FileId::from("g").staged(Stage::Upload, "1");
        world.apply(Command::BeginUpload(third)).unwrap();

        // It ends both the home of the chunk and its first sharer.
        let mut empty = begin();
        empty.registration.chunks.clear();
        empty.registration.size = ByteSize::ZERO;
        let refused = world.apply(Command::ComposeFile(ComposeFile {
            removes_sources: true,
            deferred: Some(Box::new(empty)),
            ..ComposeFile::new(vec![Source::new(upload())], "f".into(), Millis::new(0))
        }));
        assert!(
            matches!(refused, Err(Rejection::CannotCompose { .. })),
            "{refused:?}"
        );
        assert!(world.chunk("c").unwrap().is_referenced());
    }

    #[test]
    fn refused_commit_records_no_deferred_begin() {
        let mut world = without_upload();
        let refused = commit_deferred(&mut world, &["n1", "n3"]);
        assert!(
            matches!(refused, Err(Rejection::TooFewCopies { confirmed: 1, .. })),
            "{refused:?}"
        );
        assert!(world.model().files().is_empty() && world.chunk("c").is_none());
    }

    #[test]
    fn chunk_of_a_deferred_upload_is_garbage_until_its_commit() {
        let mut world = without_upload();
        follow_voucher(&mut world, "n1");
        let garbage = world.chunk("c").unwrap();
        assert!(!garbage.is_referenced() && !garbage.is_unknown());
        commit_deferred(&mut world, &["n2"]).unwrap();
        assert!(world.chunk("c").unwrap().is_referenced());
    }

    #[test]
    fn deferred_commit_counts_no_copy_that_was_collected_meanwhile() {
        let mut world = without_upload();
        follow_voucher(&mut world, "n2");
        world.advance(Millis::new(1));
        world.apply(delete_copies(&["c"], world.now())).unwrap();
        assert_eq!(
            world.chunk("c").unwrap().state_on(&"n2".into()),
            Some(CopyState::Deleting)
        );
        for has_reported in [false, true] {
            if has_reported {
                remove(&mut world, "c", 6).unwrap();
            }
            let refused = commit_deferred(&mut world, &["n1", "n2"]);
            assert!(
                matches!(refused, Err(Rejection::TooFewCopies { confirmed: 1, .. })),
                "{refused:?}"
            );
        }
    }
}
