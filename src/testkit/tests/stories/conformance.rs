use std::collections::BTreeSet;

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngSeed, TestRunner};
use zephyrfs_core::Mutation;
use zephyrfs_core::Rejection;
use zephyrfs_core::Response;
use zephyrfs_core::Totals;
use zephyrfs_core::command::Command;
use zephyrfs_core::envelope::Envelope;
use zephyrfs_core::event::{Change, TaskChanged};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::{NodeStatus, Row};
use zephyrfs_core::store::RowStore;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::view::{ReadSet, View};
use zephyrfs_testkit::conformance::{
    StoreUnderTest, run, run_with, unversioned_sequences, versioned_sequences,
};

#[test]
fn model_keeps_every_invariant() {
    run(Model::default).unwrap();
}

/// Name of an enum variant, taken from its `Debug` output.
fn variant(outcome: &impl std::fmt::Debug) -> String {
    let shown = format!("{outcome:?}");
    let end = shown.find([' ', '{']).unwrap_or(shown.len());
    shown[..end].to_owned()
}

#[test]
fn sequences_produce_every_response_and_rejection() {
    let expected = [
        "ChunkBeingDeleted",
        "ChunkConflict",
        "ChunkLocationsUpdated",
        "ChunkNotFound",
        "ChunksReleased",
        "ClusterUpdated",
        "CopiesDeleted",
        "CopiesTrimmed",
        "CopyBeingDeleted",
        "Decommissioned",
        "DeletionsStarted",
        "DisksReviewed",
        "Drained",
        "DuplicateChunk",
        "FileChanged",
        "FileDeleted",
        "FileNotFound",
        "FileRegistered",
        "ForeignFile",
        "Forgotten",
        "Found",
        "HeartbeatsRecorded",
        "IdempotencyKeyReused",
        "Missing",
        "NeedsOperator",
        "NoRoom",
        "NodeDrained",
        "NodeInUse",
        "NodeNotFound",
        "NodeRegistered",
        "NodeRemoved",
        "NodeStateSet",
        "NodeUnregistered",
        "NodesExpired",
        "NodesWrittenOff",
        "NotDraining",
        "NothingToDo",
        "OutdatedReport",
        "PlacementStale",
        "Quarantined",
        "ReleaseFinished",
        "ReplicasForgotten",
        "SomeChunksReleased",
        "TasksAbandoned",
        "TasksRenewed",
        "TasksStarted",
        "TokenChanged",
        "TokenNotForNode",
        "TokenNotFound",
        "TooManyReplicas",
        "VerifiedDeletion",
        "FilePromoted",
        "FilesDiscarded",
        "PoliciesChanged",
        "PolicyNotFound",
        "QuotaExceeded",
        "QuotaPending",
        "TooFewCopies",
        "UploadBegun",
        "WrongSize",
        "VersionNotFound",
        "CannotCompose",
    ];
    let mut runner = TestRunner::deterministic();
    let mut seen: BTreeSet<String> = BTreeSet::new();
    for _ in 0..10_000 {
        if seen.len() == expected.len() {
            break;
        }
        let sequence = unversioned_sequences().new_tree(&mut runner).unwrap().current();
        let mut model = Model::default();
        for (index, envelope) in sequence.steps() {
            seen.insert(match model.apply(envelope, index) {
                Ok(Response::DeletionsStarted { started: 1.., .. })
                    if matches!(envelope.proposal.command, Command::RecordVerifications(_)) =>
                {
                    "VerifiedDeletion".to_owned()
                }
                // A release with pages left is recorded separately.
                Ok(Response::ChunksReleased { left }) if left > 0 => "SomeChunksReleased".to_owned(),
                // A command on tasks or copies that found none does not count as tested.
                Ok(
                    Response::TasksStarted { started: 0 }
                    | Response::CopiesDeleted { started: 0, .. }
                    | Response::TasksRenewed { renewed: 0 }
                    | Response::TasksAbandoned { abandoned: 0 }
                    | Response::ReplicasForgotten { forgotten: 0 }
                    | Response::CopiesTrimmed { trimmed: 0 }
                    | Response::NodesWrittenOff { nodes: 0 },
                ) => "NothingToDo".to_owned(),
                // Each of these responses has several outcomes.
                Ok(Response::DrainsFinished { drained, removed }) => {
                    seen.extend((!drained.is_empty()).then(|| "Drained".to_owned()));
                    seen.extend((!removed.is_empty()).then(|| "Decommissioned".to_owned()));
                    continue;
                }
                Ok(Response::InventoryRecorded {
                    found,
                    missing,
                    quarantined,
                }) => {
                    let outcomes = [
                        ("Found", found),
                        ("Missing", missing),
                        ("Quarantined", quarantined),
                    ];
                    let had = outcomes.into_iter().filter(|(_, count)| *count > 0);
                    seen.extend(had.map(|(name, _)| name.to_owned()));
                    continue;
                }
                Ok(response) => variant(&response),
                Err(rejection) => variant(&rejection),
            });
        }
    }
    assert_eq!(seen, expected.map(str::to_owned).into());
}

#[test]
fn versioned_sequences_produce_the_outcomes_of_versions_and_locks() {
    let outcomes = [
        "FileMarked",
        "VersionChanged",
        "Locked",
        "NotLockable",
        "LockInPast",
        "VersionsChanged",
    ];
    let mut missing = BTreeSet::from(outcomes.map(str::to_owned));
    let mut runner = TestRunner::deterministic();
    for _ in 0..100 {
        let sequence = versioned_sequences().new_tree(&mut runner).unwrap().current();
        let mut model = Model::default();
        for (index, envelope) in sequence.steps() {
            let outcome = model.apply(envelope, index);
            let name = outcome.map_or_else(|rejection| variant(&rejection), |response| variant(&response));
            assert_ne!(name, "Protected", "{envelope:?}");
            missing.remove(&name);
        }
    }
    assert_eq!(missing, BTreeSet::new());
}

/// A fault of a store.
#[derive(Clone, Copy)]
enum Fault {
    IgnoresIdempotencyKeys,
    KeepsDeletedSharers,
    LosesTimeOfRejectedCommands,
    MiscountsFiles,
    OmitsHeartbeats,
    OmitsSharer,
    OmitsEndedTasks,
}

/// A store with a fault.
struct FaultyStore {
    model: Model,
    fault: Fault,
}

impl StoreUnderTest for FaultyStore {
    fn apply(&mut self, envelope: &Envelope, index: AppliedIndex) -> Result<Response, Rejection> {
        let mut envelope = envelope.clone();
        if matches!(self.fault, Fault::IgnoresIdempotencyKeys) {
            envelope.proposal.idempotency = None;
        }
        let before = self.model.clone();
        let effects = self.model.decide(&envelope, index);
        let outcome = self.model.apply(&envelope, index);
        match (self.fault, effects) {
            (Fault::KeepsDeletedSharers, Ok(effects)) => {
                for mutation in effects.mutations {
                    if let Mutation::DeleteSharer(chunk, file) = mutation {
                        self.model.write(&[Mutation::PutSharer(chunk, file, 0)]).unwrap();
                    }
                }
            }
            (Fault::LosesTimeOfRejectedCommands, Err(_)) => self.model = before,
            _ => {}
        }
        outcome
    }

    fn rows(&self) -> Vec<Row> {
        let mut rows = self.model.rows();
        if matches!(self.fault, Fault::OmitsHeartbeats) {
            rows.retain(|row| !matches!(row, Row::Beat(..)));
        }
        rows
    }

    fn totals(&self) -> Totals {
        let mut totals = *self.model.totals();
        if matches!(self.fault, Fault::MiscountsFiles) && totals.nodes_with(NodeStatus::Draining) > 0 {
            totals.files += 1;
        }
        totals
    }

    fn changes(&self) -> Vec<Change> {
        let mut changes = self.model.changes().to_vec();
        if matches!(self.fault, Fault::OmitsEndedTasks) {
            changes.retain(|change| !matches!(change, Change::Task(_, _, TaskChanged::Ended { .. })));
        }
        changes
    }

    fn view(&self, reads: &ReadSet) -> Option<View> {
        let mut view = self.model.view(reads);
        if matches!(self.fault, Fault::OmitsSharer) {
            view.sharers.pop_first();
        }
        Some(view)
    }
}

#[test]
fn faulty_stores_are_detected() {
    for (fault, message) in [
        (Fault::IgnoresIdempotencyKeys, "should be"),
        (Fault::KeepsDeletedSharers, "should be"),
        (Fault::LosesTimeOfRejectedCommands, "should be"),
        (Fault::MiscountsFiles, "totals are"),
        (Fault::OmitsHeartbeats, "of the dump is"),
        (Fault::OmitsSharer, "loaded"),
        (Fault::OmitsEndedTasks, "reported changes are"),
    ] {
        let config = Config {
            failure_persistence: None,
            max_shrink_iters: 0,
            ..Config::default()
        };
        let faulty = || FaultyStore {
            model: Model::default(),
            fault,
        };
        let failure = run_with(config, faulty).unwrap_err().to_string();
        assert!(failure.contains(message), "{failure}");
        assert!(failure.contains("PROPTEST_RNG_SEED="), "{failure}");
    }
}

#[test]
fn seed_reproduces_a_failure() {
    let fail = || {
        let config = Config {
            failure_persistence: None,
            max_shrink_iters: 500,
            rng_seed: RngSeed::Fixed(3),
            ..Config::default()
        };
        let fault = Fault::KeepsDeletedSharers;
        let faulty = || FaultyStore {
            model: Model::default(),
            fault,
        };
        run_with(config, faulty).unwrap_err().to_string()
    };
    assert_eq!(fail(), fail());
}
