//! The brake stops repair when many nodes become silent or lose their disks together. The likely cause is then the network or a mistake,
//! not failed disks.
//!
//! Copying all chunks of these nodes would take hours, fill the remaining nodes, and be useless once the nodes return.
//! So repair stops until they return or an operator writes them off. The decision depends on stored rows only, so all
//! replicas and every new leader reach the same one.

mod absence;
#[cfg(test)]
mod reference;
mod sweep;

use std::collections::BTreeSet;

use crate::copies::{NodeLiveness, Successors};
use crate::id::NodeId;
use crate::row::NodeStatus;
use crate::units::{Millis, Timestamp};
use sweep::OutageSweep;

/// Minimum number of nodes in a mass failure. A single silent node never triggers the brake.
const MIN_SILENT_NODES: usize = 2;

/// Number of failure domains whose complete loss triggers the brake.
const MIN_LOST_DOMAINS: usize = 2;
const MIN_NODES_OF_DOMAINS: usize = MIN_LOST_DOMAINS * MIN_SILENT_NODES;

/// Nodes that fail one after another within this many windows count together.
const CASCADE_WINDOWS: u32 = 60;

/// A cascade stops repair at one and a half times the usual share: the chunks of the first nodes may be copied already.
const fn cascade_permille(ratio_permille: u64) -> u64 {
    ratio_permille.saturating_mul(3) / 2
}

/// Reason why repair is stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Brake {
    /// Time at which the first of the nodes became silent.
    pub since: Timestamp,
    /// Nodes that became silent together, shortly before that, or since.
    pub silent: BTreeSet<NodeId>,
    /// Number of nodes that were active before.
    pub of: usize,
    /// Failure domains that lost all their nodes, such as `zone b`.
    pub domains: Vec<String>,
}

/// Checks all nodes and returns the reason if repair must stop.
///
/// Nodes that became silent within one window are checked together. Written-off and replaced nodes do not count, nor do ids whose machine
/// has registered under a new one. The brake releases by itself when enough of the nodes return.
pub fn brake<'a>(
    nodes: impl IntoIterator<Item = NodeLiveness<'a>>,
    now: Timestamp,
    policy: &BrakePolicy,
) -> Option<Brake> {
    let mut expected: Vec<NodeLiveness<'a>> = nodes.into_iter().collect();
    // The usual case needs no index of all addresses.
    expected.iter().find(|node| node.outage(policy).is_some())?;
    let successors = Successors::of(expected.iter().copied());
    expected.retain(|node| node.is_expected(now, policy) && !successors.include_one_for(node));
    let silent = silent_nodes(&expected, now, policy);
    let together = || {
        let mut sweep = start_sweep(&expected, &silent, policy)?;
        find_mass_failure(&silent, &mut sweep, policy)
    };
    let began = together().or_else(|| find_cascade(&expected, &silent, policy))?;
    describe(began, &expected, &silent, policy)
}

/// Describes the whole outage around a mass failure. Repair waits for its other nodes too, so a release has to cover them.
fn describe(
    began: Timestamp,
    expected: &[NodeLiveness<'_>],
    silent: &[(Timestamp, usize)],
    policy: &BrakePolicy,
) -> Option<Brake> {
    let from = began.minus(policy.window.times(CASCADE_WINDOWS));
    let failed = &silent[silent.partition_point(|(since, _)| *since < from)..];
    let earlier = failed.partition_point(|(since, _)| *since < began);
    let mut sweep = OutageSweep::new(expected, policy, failed.len() >= MIN_NODES_OF_DOMAINS);
    sweep.advance_to(began);
    for (_, index) in failed {
        sweep.set_silent(*index, true);
    }
    Some(Brake {
        since: failed.first()?.0,
        silent: failed
            .iter()
            .map(|(_, index)| expected[*index].id.clone())
            .collect(),
        // A late node may have registered after the failure.
        of: (sweep.present() + earlier).max(failed.len()),
        domains: sweep.lost_domains().collect(),
    })
}

/// Checks the nodes that became silent one after another within a longer time: the cause may be the same, and each repair
/// fills the remaining nodes.
fn find_cascade(
    expected: &[NodeLiveness<'_>],
    silent: &[(Timestamp, usize)],
    policy: &BrakePolicy,
) -> Option<Timestamp> {
    if silent.len() < MIN_SILENT_NODES {
        return None;
    }
    let policy = BrakePolicy {
        window: policy.window.times(CASCADE_WINDOWS),
        ratio_permille: cascade_permille(policy.ratio_permille),
        ..*policy
    };
    // Failure domains do not count: over a longer time, each may lose its nodes for another reason.
    let mut sweep = OutageSweep::new(expected, &policy, false);
    find_mass_failure(silent, &mut sweep, &policy)
}

/// Creates the sweep over the silent nodes; `None` if there are never enough of them in one window.
fn start_sweep<'a>(
    expected: &[NodeLiveness<'a>],
    silent: &[(Timestamp, usize)],
    policy: &BrakePolicy,
) -> Option<OutageSweep<'a>> {
    let fits_window = |some: &[(Timestamp, usize)]| some[some.len() - 1].0.since(some[0].0) <= policy.window;
    let has_event = silent.windows(MIN_SILENT_NODES).any(fits_window);
    let needs_domains = || silent.windows(MIN_NODES_OF_DOMAINS).any(fits_window);
    has_event.then(|| OutageSweep::new(expected, policy, needs_domains()))
}

/// Returns the start of the first window in which too many nodes became silent.
fn find_mass_failure(
    silent: &[(Timestamp, usize)],
    sweep: &mut OutageSweep<'_>,
    policy: &BrakePolicy,
) -> Option<Timestamp> {
    let mut end = 0;
    for (begin, (since, _)) in silent.iter().enumerate() {
        if let Some(previous) = begin.checked_sub(1) {
            sweep.set_silent(silent[previous].1, false);
        }
        sweep.advance_to(*since);
        let before = end;
        while let Some((_, index)) = silent
            .get(end)
            .filter(|(at, _)| at.since(*since) <= policy.window)
        {
            sweep.set_silent(*index, true);
            end += 1;
        }
        // A window that adds no node is part of the one before, which did not trigger the brake.
        let has_new_node = end > before;
        if has_new_node && is_mass_failure(end - begin, sweep, policy) {
            return Some(*since);
        }
    }
    None
}

/// Indexes of the silent nodes that are not written off, sorted by the time at which they became silent. Late nodes are
/// included, as silent from now on, if another node became silent within the last window. Empty if no node is inactive.
fn silent_nodes(
    expected: &[NodeLiveness<'_>],
    now: Timestamp,
    policy: &BrakePolicy,
) -> Vec<(Timestamp, usize)> {
    let inactive = expected
        .iter()
        .enumerate()
        .filter_map(|(index, node)| match node.outage(policy) {
            Some((since, false)) if since > now && node.row.terms.may_sleep() => None,
            Some((since, false)) => Some((since, index)),
            Some((_, true)) | None => None,
        });
    let mut silent: Vec<(Timestamp, usize)> = inactive.collect();
    let last_inactive = silent.iter().map(|(since, _)| *since).max();
    if last_inactive.is_some_and(|last_inactive| now.since(last_inactive) <= policy.window) {
        let nodes = expected.iter().enumerate();
        let late = nodes.filter(|(_, node)| {
            node.is_late(now, policy.late_after)
                && node.row.status() != NodeStatus::Maintenance
                && !node.row.terms.may_sleep()
        });
        silent.extend(late.map(|(index, _)| (now, index)));
    }
    silent.sort_unstable();
    silent
}

/// Returns true if this many nodes, which became silent together, are too large a share of the nodes present at that
/// time, or make up enough whole failure domains.
fn is_mass_failure(together: usize, sweep: &OutageSweep<'_>, policy: &BrakePolicy) -> bool {
    let is_too_many = together as u64 * 1_000 > policy.ratio_permille * sweep.present() as u64;
    together >= MIN_SILENT_NODES && is_too_many
        || together >= MIN_NODES_OF_DOMAINS && sweep.lost_domains().nth(MIN_LOST_DOMAINS - 1).is_some()
}

/// Conditions under which repair stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrakePolicy {
    /// Repair stops if more than this share of the active nodes, in permille, becomes silent together.
    pub ratio_permille: u64,
    /// Nodes that become silent within this time of each other count as one event.
    pub window: Millis,
    /// A node without a heartbeat for this long is late. It counts as silent if other nodes became inactive just now.
    pub late_after: Millis,
    /// Longest sleep that counts as no failure.
    pub max_away: Millis,
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::{Brake, BrakePolicy, NodeLiveness, brake, find_mass_failure, silent_nodes, start_sweep};
    use crate::id::NodeId;
    use crate::row::{Contact, DesiredState, Drain, NodeRow, ObservedState};
    use crate::units::{ByteSize, Millis, Timestamp};

    const POLICY: BrakePolicy = BrakePolicy {
        ratio_permille: 300,
        window: Millis::from_seconds(60),
        late_after: Millis::from_seconds(45),
        max_away: Millis::from_seconds(86_400),
    };

    fn at(seconds: u64) -> Timestamp {
        Timestamp::EPOCH.plus(Millis::from_seconds(seconds))
    }

    const fn silent_since(since: Timestamp) -> ObservedState {
        ObservedState::Inactive {
            since,
            written_off: false,
        }
    }

    /// Nodes in zones with two racks each, and the empty ones. The last heartbeat of all nodes is at second 1,000.
    struct Fleet(BTreeMap<NodeId, (NodeRow, Timestamp)>, BTreeSet<NodeId>);

    impl Fleet {
        fn new(zones: u64, nodes_per_zone: u64) -> Self {
            let mut nodes = BTreeMap::new();
            for zone in 0..zones {
                for number in 0..nodes_per_zone {
                    let row = NodeRow {
                        addresses: Vec::new(),
                        capacity: ByteSize::ZERO,
                        capabilities: [
                            ("zone".to_owned(), format!("{zone}")),
                            ("rack".to_owned(), format!("{}", number % 2)),
                        ]
                        .into(),
                        registered_at: at(0),
                        desired: DesiredState::InService,
                        observed: ObservedState::Active,
                        contact: Contact::default(),
                        ..NodeRow::default()
                    };
                    nodes.insert(format!("{zone}-{number}").into(), (row, at(1_000)));
                }
            }
            Self(nodes, BTreeSet::new())
        }

        fn change(&mut self, node: &str, change: impl FnOnce(&mut NodeRow)) {
            change(&mut self.0.get_mut(&node.into()).unwrap().0);
        }

        fn silence(&mut self, nodes: &[&str], since: u64) {
            for &node in nodes {
                self.change(node, |row| row.observed = silent_since(at(since)));
                self.0.get_mut(&node.into()).unwrap().1 = at(since.saturating_sub(60));
            }
        }

        fn liveness(&self) -> impl Iterator<Item = NodeLiveness<'_>> {
            self.0.iter().map(|(id, (row, last))| NodeLiveness {
                id,
                row,
                last: Some(*last),
                has_chunks: Some(!self.1.contains(id)),
            })
        }

        fn brake(&self, now: u64) -> Option<Brake> {
            brake(self.liveness(), at(now), &POLICY)
        }
    }

    fn drain() -> Drain {
        match crate::testing::draining() {
            DesiredState::Draining(drain) => drain,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn silence_above_the_ratio_stops_repair_until_nodes_return() {
        let mut fleet = Fleet::new(1, 10);
        fleet.silence(&["0-0", "0-2", "0-4"], 990);
        assert_eq!(fleet.brake(1_000), None, "three of ten are exactly 30 %");
        fleet.silence(&["0-6"], 1_050);
        let brake = fleet.brake(1_001).unwrap();
        assert_eq!((brake.silent.len(), brake.of, brake.since), (4, 10, at(990)));
        assert_eq!(
            fleet.brake(1_000_000).unwrap(),
            brake,
            "the brake holds for any length of time"
        );
        fleet.change("0-2", |row| row.observed = ObservedState::Active);
        fleet.0.get_mut(&"0-2".into()).unwrap().1 = at(1_000);
        assert_eq!(fleet.brake(1_001), None);
    }

    #[test]
    fn outage_includes_failures_of_the_hour_before_and_all_later_ones() {
        let mut fleet = Fleet::new(5, 2);
        fleet.silence(&["0-0"], 1_000);
        fleet.silence(&["0-1"], 9_000);
        fleet.silence(&["1-0", "1-1", "2-0", "2-1"], 10_000);
        fleet.silence(&["3-0", "3-1"], 50_000);
        let brake = fleet.brake(60_000).unwrap();
        assert_eq!((brake.silent.len(), brake.of, brake.since), (7, 9, at(9_000)));
        assert_eq!(brake.domains, ["zone 1", "zone 2", "zone 3"]);
    }

    #[test]
    fn nodes_failing_over_days_do_not_stop_repair() {
        let mut fleet = Fleet::new(1, 10);
        for number in 0..9 {
            fleet.silence(&[&format!("0-{number}")], 10_000 + 3_601 * number);
            assert_eq!(fleet.brake(100_000), None, "{number}");
        }
    }

    #[test]
    fn nodes_failing_one_by_one_within_an_hour_stop_repair() {
        let mut fleet = Fleet::new(1, 10);
        for number in 0..5 {
            assert_eq!(fleet.brake(10_000), None, "{number}");
            fleet.silence(&[&format!("0-{number}")], 1_000 + 61 * number);
        }
        assert_eq!(fleet.brake(10_000).unwrap().silent.len(), 5);
    }

    #[test]
    fn nodes_that_unregister_together_stop_repair_for_a_day() {
        let mut fleet = Fleet::new(1, 10);
        for number in 0..4 {
            fleet.change(&format!("0-{number}"), |row| {
                row.desired = DesiredState::Removed {
                    at: at(1_000),
                    reason: String::new(),
                    drain: None,
                };
                row.observed = silent_since(at(1_000));
            });
        }
        assert_eq!(fleet.brake(1_001).unwrap().silent.len(), 4);
        assert_eq!(fleet.brake(100_000), None);
    }

    #[test]
    fn single_silent_node_does_not_stop_repair() {
        let mut fleet = Fleet::new(1, 3);
        fleet.silence(&["0-0"], 990);
        assert_eq!(fleet.brake(1_000), None);
        fleet.silence(&["0-1"], 991);
        assert!(fleet.brake(1_000).is_some());
    }

    #[test]
    fn loss_of_two_failure_domains_stops_repair() {
        let mut fleet = Fleet::new(10, 4);
        fleet.silence(&["0-0", "0-1", "0-2", "0-3"], 990);
        assert_eq!(
            fleet.brake(1_000),
            None,
            "only one zone was lost; its racks do not count again"
        );
        fleet.silence(&["1-0"], 991);
        assert_eq!(fleet.brake(1_000), None, "one node does not make a lost rack");
        fleet.silence(&["1-2"], 992);
        assert_eq!(fleet.brake(1_000).unwrap().domains, ["zone 0", "rack 0"]);
    }

    #[test]
    fn written_off_maintained_and_removed_nodes_do_not_count() {
        let mut fleet = Fleet::new(1, 10);
        fleet.silence(&["0-0", "0-2", "0-4", "0-6"], 990);
        fleet.change("0-0", |row| {
            row.observed = ObservedState::Inactive {
                since: at(990),
                written_off: true,
            };
        });
        assert_eq!(fleet.brake(1_000), None, "one node was written off");
        fleet.silence(&["0-0"], 990);
        fleet.change("0-0", |row| {
            row.desired = DesiredState::Maintenance { until: at(5_000) }
        });
        assert_eq!(fleet.brake(1_000), None, "three of ten");
        fleet.silence(&["0-8"], 990);
        assert!(fleet.brake(1_000).is_some(), "four of ten");
        fleet.change("0-8", |row| row.disk.replaced_at = Some(at(999)));
        assert_eq!(fleet.brake(1_000), None, "one was repaired");
        fleet.change("0-2", |row| {
            row.desired = DesiredState::Removed {
                at: at(995),
                reason: String::new(),
                drain: Some(Drain {
                    done_at: Some(at(994)),
                    ..drain()
                }),
            };
        });
        assert_eq!(fleet.brake(1_000), None, "two of nine");
    }

    #[test]
    fn empty_nodes_do_not_count() {
        let mut fleet = Fleet::new(1, 10);
        fleet.silence(&["0-0", "0-2", "0-4", "0-6"], 990);
        fleet.1.extend(["0-0".into(), "0-2".into()]);
        assert_eq!(fleet.brake(1_000), None, "two of eight");
        fleet.1.clear();
        assert!(fleet.brake(1_000).is_some());
    }

    #[test]
    fn drained_nodes_can_be_switched_off_together() {
        let mut fleet = Fleet::new(1, 10);
        let drained = ["0-0", "0-2", "0-4", "0-6"];
        fleet.silence(&drained, 990);
        for node in drained {
            fleet.change(node, |row| row.desired = crate::testing::draining());
        }
        assert!(fleet.brake(1_000).is_some(), "the drains have not ended");
        for node in drained {
            fleet.change(node, |row| {
                let drain = *row.drain().unwrap();
                row.desired = DesiredState::Draining(Drain {
                    done_at: Some(at(980)),
                    ..drain
                });
            });
        }
        assert_eq!(fleet.brake(1_000), None);
    }

    #[test]
    fn late_nodes_count_once_another_node_is_inactive() {
        let mut fleet = Fleet::new(1, 10);
        for node in ["0-2", "0-4", "0-6"] {
            fleet.0.get_mut(&node.into()).unwrap().1 = at(950);
        }
        assert_eq!(fleet.brake(1_000), None, "no node is inactive yet");
        fleet.silence(&["0-0"], 1_000);
        assert_eq!(fleet.brake(1_000).unwrap().silent.len(), 4);
        assert_eq!(fleet.brake(995), None, "they are not late yet");
    }

    #[test]
    fn nodes_registered_after_the_failure_do_not_lower_the_ratio() {
        let mut fleet = Fleet::new(1, 10);
        fleet.silence(&["0-0", "0-2", "0-4", "0-6"], 990);
        for number in 1..10 {
            let id = format!("0-{number}");
            if number % 2 == 1 {
                fleet.change(&id, |row| row.registered_at = at(991));
            }
        }
        assert_eq!(fleet.brake(1_000).unwrap().of, 5);
    }

    #[test]
    fn each_node_is_updated_a_bounded_number_of_times() {
        // 4,000 nodes. Every fourth fails, one after another, so that each window contains five.
        let mut fleet = Fleet::new(40, 100);
        for zone in 0..40 {
            for number in (0..100).step_by(4) {
                let since = 15 * (zone * 25 + number / 4);
                fleet.silence(&[&format!("{zone}-{number}")], since);
            }
        }
        let nodes: Vec<_> = fleet.liveness().collect();
        let silent = silent_nodes(&nodes, at(20_000), &POLICY);
        let mut sweep = start_sweep(&nodes, &silent, &POLICY).unwrap();
        assert_eq!(find_mass_failure(&silent, &mut sweep, &POLICY), None);
        assert_eq!(silent.len(), 1_000);
        // At most four updates for each node: present, silent, no longer silent, absent.
        assert!(sweep.updates <= 4 * nodes.len(), "{}", sweep.updates);
    }

    #[test]
    fn flapping_nodes_are_grouped_by_last_heartbeat() {
        let mut fleet = Fleet::new(1, 10);
        for (node, since) in [("0-0", 100), ("0-2", 300), ("0-4", 500), ("0-6", 700)] {
            fleet.silence(&[node], since);
            fleet.0.get_mut(&node.into()).unwrap().1 = at(935);
        }
        assert_eq!(fleet.brake(1_000).unwrap().silent.len(), 4);
    }
}
