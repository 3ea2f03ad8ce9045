//! The warnings that look ahead, and the findings of the leader's watches.

use super::problems::{Row, row};
use super::{Scene, healthy};
use crate::health::{Details, MassChange, Month, Problem, ProblemKind, add_space_sample, daily_growth};
use crate::row::Mirror;
use crate::test_nodes::{TestNode, store};
use crate::units::{ByteSize, Millis, Timestamp};

const DAY: Millis = Millis::from_seconds(86_400);

fn laptop(id: &str) -> TestNode {
    store(id).capability("away-for", "57600")
}

fn metered(used: u64, day: u32) -> Scene {
    let node = store("c").capability("monthly-traffic", &format!("{used}/100"));
    let month = Month {
        elapsed: DAY.times(day),
        left: DAY.times(30 - day),
    };
    let scene = healthy().only_nodes([store("a"), store("b"), node]);
    scene.with(|scene| scene.month = month)
}

fn growing(gibibytes: u64) -> Scene {
    healthy().with(|scene| scene.watched.daily_growth = ByteSize::new(gibibytes << 30))
}

pub(super) fn mass_change(folder: &str) -> MassChange {
    MassChange {
        folder: folder.to_owned(),
        before: Timestamp::from_millis(1_500),
        until: Timestamp::from_millis(9_000),
        changed: 30,
        files: 40,
    }
}

pub(super) fn missed_mirror() -> Mirror {
    Mirror {
        folder: "ana/Pictures/".to_owned(),
        period: DAY,
        announced_at: Timestamp::EPOCH,
        succeeded_at: Some(Timestamp::EPOCH.plus(DAY)),
    }
}

pub(super) fn rows() -> Vec<Row> {
    let in_reserve = store("c").capability("traffic", "reserve");
    let failing = ("1a2b".to_owned(), "status 500".to_owned());
    vec![
        row(healthy().only_nodes([store("a"), laptop("b"), store("c")]), []),
        row(
            healthy().only_nodes([store("a"), laptop("b"), in_reserve]),
            [
                "uploads_fail_during_sleep, 1: New files cannot be stored while these storage nodes sleep: b",
                "too_few_nodes, 1: New files get too few copies: 80.0 GiB with only 2 of 3 copies",
                "nodes_in_reserve, 1: Storage nodes keep the rest of their monthly traffic for last copies: c",
            ],
        ),
        row(
            metered(70, 15),
            [
                "traffic_runs_out, 1: Storage nodes that new files need will use up their monthly traffic within a week: c",
            ],
        ),
        row(metered(70, 26), []),
        row(metered(30, 1), []),
        row(metered(70, 15).node(store("d")), []),
        row(growing(1), []),
        row(
            growing(100),
            ["space_runs_out, 1: The storage nodes will be full soon if the files keep growing: 3 days left"],
        ),
        row(
            healthy().with(|scene| scene.watched.missed_mirrors = vec![missed_mirror()]),
            [
                "mirrors_missed, 1: Scheduled mirrors have not succeeded for two periods: ana/Pictures/ (last success 1970-01-02T00:00:00Z)",
            ],
        ),
        row(
            healthy().with(|scene| scene.watched.mass_changes = vec![mass_change("ana/")]),
            [
                "mass_change, 1: A large part of a folder was deleted or replaced: 30 of 40 files in ana/ (to undo it: \
                 `coordinator file restore --at 1970-01-01T00:00:01.500Z ana/`)",
            ],
        ),
        row(
            healthy().with(|scene| scene.watched.failing_receivers = vec![failing]),
            ["receivers_failing, 1: Receivers of messages cannot be reached: 1a2b (status 500)"],
        ),
    ]
}

#[test]
fn one_large_upload_is_no_trend() {
    let growth = |used: &[u64]| {
        let mut samples = Vec::new();
        for (day, used) in (0..).zip(used) {
            let now = Timestamp::EPOCH.plus(DAY.times(day));
            assert!(add_space_sample(&mut samples, now, ByteSize::new(*used)));
            assert!(!add_space_sample(&mut samples, now, ByteSize::ZERO));
        }
        daily_growth(&samples).get()
    };
    assert_eq!(growth(&[0, 900]), 0);
    assert_eq!(growth(&[0, 900, 905, 910]), 5);
    assert_eq!(growth(&[0, 100, 200, 150, 250]), 100);
}

#[test]
fn mirror_is_missed_after_two_periods() {
    let is_missed = |days| missed_mirror().is_missed(Timestamp::EPOCH.plus(DAY.times(days)));
    assert_eq!([is_missed(3), is_missed(4)], [false, true]);
}

#[test]
fn name_of_a_folder_stays_one_word_of_the_command() {
    let command = mass_change("-a b'$(x)/").command();
    assert!(command.ends_with(r"Z -- '-a b'\''$(x)/'"), "{command}");
}

#[test]
fn every_folder_with_a_mass_change_is_named_with_its_command() {
    let changes: Vec<_> = (0..7)
        .map(|number| mass_change(&format!("user{number}/")))
        .collect();
    let problem = Problem::single(ProblemKind::MassChange, Details::MassChanges(changes.clone()));
    let summary = problem.summary();
    assert!(
        changes.iter().all(|change| summary.contains(&change.command())),
        "{summary}"
    );
}

#[test]
fn advice_to_purge_says_when_the_space_returns() {
    for kind in [ProblemKind::NodesFull, ProblemKind::SpaceLow] {
        assert!(kind.advice().contains("first backup after"), "{kind:?}");
    }
}
