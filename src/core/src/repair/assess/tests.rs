//! Missing copies and repair delays.

use std::collections::BTreeMap;

use super::{ChunkHealth, RepairPolicy, assess};
use crate::id::NodeId;
use crate::row::{
    ChunkCopy, ChunkRow, CopyState, DesiredState, DiskState, Form, NodeRow, ObservedState, TaskReason,
};
use crate::testing;
use crate::units::{ByteSize, Millis, Timestamp};

const POLICY: RepairPolicy = RepairPolicy {
    wanted: 3,
    delay: Millis::new(900),
    delay_few: Millis::new(180),
    delay_last: Millis::new(60),
    max_away: Millis::new(100_000),
    outage_ended_at: Timestamp::EPOCH,
};
const NOW: Timestamp = Timestamp::from_millis(10_000);

use CopyState::{Assigned, Deleting, Stored};

fn silent_for(millis: u64) -> ObservedState {
    ObservedState::Inactive {
        since: NOW.minus(Millis::new(millis)),
        written_off: false,
    }
}

fn removed() -> DesiredState {
    DesiredState::Removed {
        at: NOW,
        reason: String::new(),
        drain: None,
    }
}

impl ChunkHealth {
    /// Returns true if the chunk needs no repair.
    fn needs_nothing(&self) -> bool {
        self.missing == 0 && self.undelivered.is_empty() && self.forgettable.is_empty()
    }
}

/// Determines the health of a chunk that was registered at the epoch, with copies on nodes in these states.
fn health_of(copies: &[(CopyState, DesiredState, ObservedState)]) -> ChunkHealth {
    health_on(DiskState::default(), copies)
}

fn health_on(disk: DiskState, copies: &[(CopyState, DesiredState, ObservedState)]) -> ChunkHealth {
    health_with(
        &NodeRow {
            disk,
            ..NodeRow::default()
        },
        copies,
    )
}

fn health_with(common: &NodeRow, copies: &[(CopyState, DesiredState, ObservedState)]) -> ChunkHealth {
    let mut nodes = BTreeMap::new();
    let mut replicas = Vec::new();
    for (number, (state, desired, observed)) in copies.iter().enumerate() {
        let id = NodeId::from(format!("n{number}"));
        let node = NodeRow {
            desired: desired.clone(),
            observed: *observed,
            ..common.clone()
        };
        nodes.insert(id.clone(), node);
        replicas.push(ChunkCopy {
            node: id,
            state: *state,
            form: Form::Whole,
            further: Default::default(),
        });
    }
    let chunk = ChunkRow {
        hash: "h".into(),
        size: ByteSize::new(1),
        created_at: Timestamp::EPOCH,
        home: Some("f".into()),
        index: 0,
        sharers: 0,
        unreferenced_since: None,
        replicas,
        is_lost: false,
        needs: Vec::new(),
        other_sizes: Vec::new(),
        codings: Vec::new(),
    };
    assess(&chunk, &nodes, NOW, &POLICY)
}

fn active(state: CopyState) -> (CopyState, DesiredState, ObservedState) {
    (state, DesiredState::InService, ObservedState::Active)
}

fn silent(millis: u64) -> (CopyState, DesiredState, ObservedState) {
    (Stored, DesiredState::InService, silent_for(millis))
}

#[test]
fn chunk_with_enough_copies_needs_nothing() {
    assert!(health_of(&[active(Stored), active(Stored), active(Stored)]).needs_nothing());
    let more = [active(Stored), active(Stored), active(Stored), active(Stored)];
    assert!(health_of(&more).needs_nothing());
}

#[test]
fn copies_that_were_never_assigned_are_missing_at_once() {
    let health = health_of(&[active(Assigned)]);
    assert_eq!((health.missing, health.reason), (2, TaskReason::Unconfirmed));
    let health = health_of(&[active(Stored)]);
    assert_eq!((health.missing, health.reason), (2, TaskReason::LastCopy));
    assert_eq!(health.counted, ["n0".into()]);
}

#[test]
fn repair_delay_depends_on_the_copies_left() {
    for (copies, after) in [
        (&[active(Stored), active(Stored)][..], 900),
        (&[active(Stored)], 60),
        (&[active(Stored), (Stored, removed(), silent_for(0))], 60),
    ] {
        let missing = |millis| {
            let mut copies = copies.to_vec();
            copies.push(silent(millis));
            let without = health_of(&copies[..copies.len() - 1]).missing;
            without - health_of(&copies).missing
        };
        assert_eq!(missing(after - 1), 1, "within the delay: {copies:?}");
        assert_eq!(missing(after), 0, "after the delay: {copies:?}");
    }
    let few = RepairPolicy { wanted: 4, ..POLICY };
    assert_eq!(few.delay_with(2), Millis::new(180));
    assert_eq!(few.delay_with(3), Millis::new(900));
}

#[test]
fn copies_count_in_maintenance_but_not_on_draining_or_removed_nodes() {
    let until = DesiredState::Maintenance { until: NOW };
    let in_maintenance = [active(Stored), active(Stored), (Stored, until, silent_for(9_000))];
    assert!(health_of(&in_maintenance).needs_nothing());
    let draining = (Stored, testing::draining(), ObservedState::Active);
    let health = health_of(&[active(Stored), active(Stored), draining]);
    assert_eq!((health.missing, health.reason), (1, TaskReason::Draining));
    let gone = (Stored, removed(), silent_for(0));
    let health = health_of(&[active(Stored), active(Stored), gone]);
    assert_eq!(
        (health.missing, health.forgettable.len()),
        (1, 0),
        "its replica stays until it is replaced"
    );
}

#[test]
fn copy_on_a_removed_node_is_forgotten_once_enough_are_stored() {
    let gone = || (Stored, removed(), silent_for(0));
    let health = health_of(&[gone(), active(Stored), active(Stored), active(Stored)]);
    assert_eq!((health.missing, health.forgettable), (0, vec!["n0".into()]));
    let health = health_of(&[gone(), active(Stored), active(Stored), active(Assigned)]);
    assert!(health.forgettable.is_empty(), "one copy is not stored yet");
}

#[test]
fn undelivered_copies_are_fetched_from_a_stored_one() {
    let health = health_of(&[active(Stored), active(Assigned), active(Assigned)]);
    assert_eq!(health.undelivered, ["n1".into(), "n2".into()]);
    assert_eq!(health.missing, 0);
    assert!(health_of(&[active(Assigned), active(Assigned), active(Assigned)]).needs_nothing());
}

#[test]
fn assigned_copy_on_a_node_in_maintenance_does_not_count() {
    let until = DesiredState::Maintenance { until: NOW };
    let in_maintenance = (Assigned, until, ObservedState::Active);
    let health = health_of(&[active(Stored), in_maintenance.clone(), in_maintenance]);
    assert_eq!((health.missing, health.counted), (2, vec!["n0".into()]));
}

#[test]
fn nothing_is_missing_without_a_source_and_deleting_copies_do_not_count() {
    assert!(health_of(&[silent(9_000), silent(9_000)]).needs_nothing());
    let health = health_of(&[active(Deleting), active(Stored), active(Stored)]);
    assert_eq!(health.missing, 1);
    assert!(!health.counted.contains(&"n0".into()));
}

#[test]
fn lacking_since_is_the_time_of_the_loss_that_caused_it() {
    let since = |copies: &[(CopyState, DesiredState, ObservedState)]| {
        let health = health_of(copies);
        health.lacking_since.map(|since| NOW.since(since).get())
    };
    let three = [active(Stored), active(Stored), active(Stored)];
    assert_eq!(since(&three), None);
    assert_eq!(since(&[active(Stored), active(Stored), silent(40)]), Some(40));
    assert_eq!(
        since(&[active(Stored), active(Stored), silent(40), silent(9_000)]),
        Some(40),
        "the earlier loss was repaired"
    );
    assert_eq!(since(&[active(Stored), silent(40), silent(9_000)]), Some(9_000));
    assert_eq!(
        since(&[active(Stored), active(Stored)]),
        Some(10_000),
        "the third copy never existed"
    );
}

#[test]
fn waits_until_is_the_end_of_the_repair_delay() {
    let waits = |copies: &[(CopyState, DesiredState, ObservedState)]| health_of(copies).waits_until;
    assert_eq!(waits(&[active(Stored), active(Stored), active(Stored)]), None);
    let until = NOW.plus(Millis::new(860));
    assert_eq!(waits(&[active(Stored), active(Stored), silent(40)]), Some(until));
    assert_eq!(
        waits(&[active(Stored), active(Stored), silent(900)]),
        None,
        "the delay is over"
    );
    let in_maintenance_until = |until| {
        let desired = DesiredState::Maintenance { until };
        waits(&[active(Stored), active(Stored), (Stored, desired, silent_for(40))])
    };
    let later = NOW.plus(Millis::new(5_000));
    assert_eq!(
        in_maintenance_until(later),
        Some(later.plus(POLICY.delay)),
        "the delay begins at the end of maintenance"
    );
    assert_eq!(in_maintenance_until(NOW), Some(NOW.plus(POLICY.delay)));
}

#[test]
fn no_delay_follows_the_maintenance_of_a_written_off_or_unreachable_node() {
    let until = NOW.plus(Millis::new(5_000));
    let waits = |node: &NodeRow, observed| {
        health_with(node, &[(Stored, DesiredState::Maintenance { until }, observed)]).waits_until
    };
    let written_off = ObservedState::Inactive {
        since: NOW,
        written_off: true,
    };
    let mut node = NodeRow::default();
    assert_eq!(waits(&node, written_off), Some(until));
    node.reach.unreachable_since = Some(NOW);
    assert_eq!(waits(&node, ObservedState::Active), Some(until));
}

#[test]
fn repair_does_not_wait_for_a_node_or_disk_that_is_written_off() {
    for written_off in [false, true] {
        let silent = ObservedState::Inactive {
            since: NOW,
            written_off,
        };
        let node = health_of(&[
            active(Stored),
            active(Stored),
            (Stored, DesiredState::InService, silent),
        ]);
        let disk = DiskState {
            written_off,
            ..DiskState::default().emptied(NOW)
        };
        let disk = health_on(
            disk,
            &[active(Stored), active(Stored), active(CopyState::Missing)],
        );
        for health in [node, disk] {
            assert_eq!(
                (health.missing, health.waits_until.is_none()),
                (usize::from(written_off), written_off)
            );
        }
    }
}

#[test]
fn copy_on_a_node_from_another_cluster_justifies_no_deletion() {
    let copies = [(Stored, DesiredState::InService, ObservedState::Active)];
    assert_eq!(health_of(&copies).proven.len(), 1);
    let visitor = DiskState {
        foreign_since: Some(NOW),
        ..DiskState::default()
    };
    let health = health_on(visitor, &copies);
    assert_eq!((health.available.len(), health.proven.len()), (1, 0));
}
