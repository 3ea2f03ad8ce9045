//! Each command of a batch must get the same rows as if it had loaded them alone.

use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::sample::{select, subsequence};
use proptest::test_runner::{Config, TestCaseError, TestRunner};
use proptest::{option, prop_assert_eq};
use zephyrfs_core::id::{ChunkId, FileId, NodeId};
use zephyrfs_core::model::Model;
use zephyrfs_core::{Command, ReadSet};
use zephyrfs_testkit::conformance::{Sequence, sequences};

use crate::load::{merge_read_sets, view_for};

/// Approximate size of small files.
const SMALL: usize = 8;

/// More chunks than any command loads at once.
const LARGE: usize = 3_000;

/// Ids that appear in the commands. The rows may have been rejected, replaced or deleted.
#[derive(Debug, Clone, Default)]
struct KnownIds {
    nodes: Vec<NodeId>,
    files: Vec<FileId>,
    chunks: Vec<ChunkId>,
    keys: Vec<String>,
}

impl KnownIds {
    fn of(sequence: &Sequence) -> Self {
        // One id of each kind that does not exist.
        let mut ids = Self {
            nodes: vec![NodeId::from("missing")],
            files: vec![FileId::from("nothing")],
            chunks: vec![ChunkId::from("nothing")],
            keys: vec!["nothing".to_owned()],
        };
        for (_, envelope) in sequence.steps() {
            let reads = envelope.proposal.reads();
            ids.nodes.extend(reads.nodes);
            ids.files.extend(reads.files);
            ids.files
                .extend(reads.file_chunks.into_iter().map(|(file, _)| file));
            ids.chunks.extend(reads.chunks);
            ids.keys.extend(reads.requests);
        }
        ids.nodes.sort();
        ids.nodes.dedup();
        ids.files.sort();
        ids.files.dedup();
        ids.chunks.sort();
        ids.chunks.dedup();
        ids.keys.sort();
        ids.keys.dedup();
        ids
    }

    /// Generates read sets like those of batched commands.
    fn reads(&self) -> impl Strategy<Value = ReadSet> + use<> {
        let some = |most: usize, of: usize| 0..=most.min(of);
        let limit = || select(vec![0, 1, 2, 3, 1_000, LARGE]);
        (
            subsequence(self.nodes.clone(), some(4, self.nodes.len())),
            subsequence(self.files.clone(), some(3, self.files.len())),
            vec((select(self.files.clone()), limit()), 0..3),
            subsequence(self.chunks.clone(), some(SMALL, self.chunks.len())),
            option::weighted(
                0.8,
                subsequence(self.files.clone(), some(SMALL, self.files.len())),
            ),
            any::<bool>(),
            subsequence(self.keys.clone(), some(2, self.keys.len())),
        )
            .prop_map(
                |(nodes, files, file_chunks, chunks, sharers, copy_nodes, requests)| ReadSet {
                    nodes,
                    files,
                    file_chunks,
                    chunks,
                    sharers,
                    copy_nodes,
                    requests,
                    ..ReadSet::default()
                },
            )
    }
}

/// Generates a command sequence, and the read sets of a batch.
fn batches() -> impl Strategy<Value = (Sequence, Vec<ReadSet>)> {
    sequences().prop_flat_map(|sequence| {
        let ids = KnownIds::of(&sequence);
        // Shared chunks are rare, so one read set asks for all of them.
        let everything = ReadSet {
            chunks: ids.chunks.clone(),
            sharers: Some(ids.files.clone()),
            ..ReadSet::default()
        };
        vec(ids.reads(), 1..6).prop_map(move |made| {
            let batch = std::iter::once(everything.clone()).chain(made).collect();
            (sequence.clone(), batch)
        })
    })
}

/// Read sets of the next commands that can be batched.
fn next_read_sets(sequence: &Sequence, applied: usize) -> Vec<ReadSet> {
    let next = sequence
        .steps()
        .skip(applied)
        .map(|(_, envelope)| &envelope.proposal);
    let sharing = next.filter(|proposal| {
        matches!(
            proposal.command,
            Command::RegisterFile(_) | Command::UpdateChunkLocations(_) | Command::DeleteFile(_)
        )
    });
    sharing.take(4).map(|proposal| proposal.reads()).collect()
}

#[test]
#[ignore = "scripts/test postgres"]
fn batched_commands_get_the_same_rows_as_single_ones() {
    let config = Config::default();
    // This test is fast without a database, so it runs more cases.
    let mut runner = TestRunner::new(Config {
        cases: config.cases.saturating_mul(4),
        failure_persistence: None,
        max_shrink_time: 30_000,
        ..config
    });
    let outcome = runner.run(&batches(), |(sequence, made)| {
        let mut model = Model::default();
        for (applied, (index, envelope)) in (1..).zip(sequence.steps()) {
            // A rejected command is part of the sequence, too.
            let _refused = model.apply(envelope, index);
            for batch in [&made, &next_read_sets(&sequence, applied)] {
                let loaded = model.view(&merge_read_sets(batch));
                for reads in batch {
                    let (part, alone) = (view_for(&loaded, reads), model.view(reads));
                    prop_assert_eq!(part, alone, "{:?} among {:?}", reads, batch);
                }
            }
        }
        Ok::<(), TestCaseError>(())
    });
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
}
