//! Random stories, which the checker judges.

use std::collections::BTreeSet;

use zephyrfs_testkit::simulation::{EVENTS, simulate};
use zephyrfs_testkit::story::{Kind, Plan, Property};

#[test]
fn random_stories_keep_all_properties() {
    let mut missing: BTreeSet<_> = Kind::all().into_iter().collect();
    let (mut seed, mut read) = (0, 0);
    while seed < 16 || !missing.is_empty() {
        assert!(seed < 100, "{missing:?} never happened");
        // Chance alone would need many stories for the last kinds. Some of them need deleted files, or a fault.
        let rest = missing.iter().copied().chain([Kind::Delete, Kind::Crash]);
        let kinds = if seed < 16 { Kind::all() } else { rest.collect() };
        let (report, _) = simulate(&Plan::of_seed(seed, &kinds, EVENTS));
        assert_eq!(
            report.finding, None,
            "see scripts/simulate --seed {seed} --shrink, with {kinds:?}"
        );
        assert!(report.stored > 0, "seed {seed} stored nothing");
        missing.retain(|kind| !report.happened.contains(kind));
        (seed, read) = (seed + 1, read + report.read);
    }
    assert!(read > 100, "only {read} files were read");
}

/// Each of these stories failed when the safeguard in its comment was removed.
#[test]
fn random_stories_that_need_each_safeguard_keep_all_properties() {
    use Kind::{
        AbandonedPut, BitRot, ChangeFactor, ClonedNode, Decommission, DelayedMessages, Delete,
        DuplicatedMessages, FailedDisk, Get, KeepLostFiles, OtherCluster, Put, ReadOnlyDisk, Rollback,
        SharedAddress, SlowInventories, Unreachable, VanishedChunks,
    };
    let stories: [(u64, &[Kind]); _] = [
        // A chunk remembers that it was stored.
        (2, &[VanishedChunks, FailedDisk, KeepLostFiles]),
        // A missing copy is no expected upload, and a node without space loses its tasks; either one is enough.
        (3, &[FailedDisk, Get, Put]),
        // An abandoned upload is no source, and is given up.
        (4, &[AbandonedPut, Decommission]),
        // Ordered reports and verification; either one is enough.
        (
            15,
            &[SlowInventories, ChangeFactor, DelayedMessages, DuplicatedMessages],
        ),
        // Only one process has an id.
        (3, &[ClonedNode]),
        // Nodes at one address count once.
        (3, &[SharedAddress]),
        // Verification.
        (0, &[BitRot, ChangeFactor]),
        // Audits.
        (2, &[Unreachable, Delete]),
        // Unknown chunks need approval.
        (0, &[OtherCluster]),
        // Rollbacks are detected.
        (0, &[Rollback]),
        // A drain covers more than stored copies.
        (3, &[ReadOnlyDisk, Decommission]),
    ];
    for (seed, kinds) in stories {
        assert_eq!(
            simulate(&Plan::random(seed, kinds, EVENTS)).0.finding,
            None,
            "seed {seed}, {kinds:?}"
        );
    }
}

#[test]
fn random_stories_with_undelete_and_policies_keep_all_properties() {
    use Kind::{ChangePolicy, DeadNode, Delete, InterruptedPut, Replace, SharedChunks, Undelete};
    let mut happened = BTreeSet::new();
    for seed in 0..4 {
        let kinds = [
            ChangePolicy,
            DeadNode,
            Delete,
            InterruptedPut,
            Replace,
            SharedChunks,
            Undelete,
        ];
        let (report, _) = simulate(&Plan::random(seed, &kinds, EVENTS));
        assert_eq!(report.finding, None, "seed {seed}");
        happened.extend(report.happened);
    }
    assert!(happened.contains(&Undelete) && happened.contains(&ChangePolicy));
}

/// These found faults: a late registration, overwritten last copies, a truncated unknown chunk, a lost disk with new chunks,
/// a cancelled deletion of a copy that never arrived, late heartbeats taken for lost disks, and forgotten copies and earlier contents
/// on nodes without inventories.
#[test]
fn random_stories_that_once_failed_keep_all_properties() {
    // Another list of kinds would give these seeds other events.
    let mut kinds = Kind::all();
    kinds.retain(|kind| {
        !matches!(kind, Kind::Undelete | Kind::ChangePolicy | Kind::Examine)
            && !(Kind::Move..=Kind::Expire).contains(kind)
            && !(Kind::HungDisk..=Kind::Cheater).contains(kind)
            && !(Kind::Partition..=Kind::FullNetwork).contains(kind)
            && !kind.is_about_shards()
            && !Kind::ABOUT_HISTORY.contains(kind)
    });
    for seed in [
        293, 926, 1032, 828, 2417, 2567, 124, 312, 834, 2846, 34, 5859, 6913, 7626,
    ] {
        assert_eq!(
            simulate(&Plan::random(seed, &kinds, EVENTS)).0.finding,
            None,
            "seed {seed}"
        );
    }
}

/// These found forgotten garbage on a decommissioned node, an untested address behind unknown chunks, witnesses that were all wrong,
/// an unreachable node without witnesses, space only on disputed nodes, and a last copy that was reported lost as its disk returned.
#[test]
fn random_stories_of_all_kinds_that_once_failed_keep_all_properties() {
    // Another list of kinds would give these seeds other events.
    let mut kinds = Kind::all();
    kinds.retain(|kind| {
        *kind != Kind::ClosedHome
            && !(Kind::Sleep..=Kind::Cheater).contains(kind)
            && !kind.is_about_shards()
            && !Kind::ABOUT_HISTORY.contains(kind)
    });
    for seed in [1858, 1960, 3213, 721, 772, 1468] {
        assert_eq!(
            simulate(&Plan::random(seed, &kinds, EVENTS)).0.finding,
            None,
            "seed {seed}"
        );
    }
}

#[test]
fn seed_decides_every_command() {
    for seed in 0..2 {
        let plan = Plan::of_seed(seed, clap::ValueEnum::value_variants(), EVENTS);
        let (first, second) = (simulate(&plan), simulate(&plan));
        let difference = first
            .1
            .iter()
            .flatten()
            .zip(second.1.iter().flatten())
            .find(|(one, other)| one != other);
        assert_eq!((difference, first.0), (None, second.0), "seed {seed}");
    }
}

#[test]
fn random_stories_with_overwritten_chunks_and_restored_states_are_safe() {
    let kinds = [
        Kind::Replace,
        Kind::InterruptedPut,
        Kind::ReplacedDisk,
        Kind::Crash,
        Kind::ChangeFactor,
        Kind::ClockJump,
        Kind::Restore,
    ];
    for seed in 0..6 {
        let (report, _) = simulate(&Plan {
            is_foreign: true,
            ..Plan::random(seed, &kinds, EVENTS)
        });
        assert!(
            report
                .finding
                .is_none_or(|finding| finding.property != Property::Safe),
            "seed {seed}: {:#?}",
            report.log
        );
    }
}
