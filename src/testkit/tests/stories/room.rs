//! A full network gets its space back after a fault, and the checker notices if it does not.

use zephyrfs_testkit::simulation::{Bug, EVENTS};
use zephyrfs_testkit::story::{Fill, Kind, Owner, Plan, Property};

use crate::scene::{plan_of, play};

/// Returns a plan in which one of several equal nodes is off for longer than the repair delay.
fn outage(nodes: usize, factor: u32, data_shards: usize, percent: u64) -> Plan {
    let fill = Fill {
        percent,
        data_shards,
        owners: vec![Owner::default(); nodes],
    };
    Plan {
        nodes,
        factor,
        fill: Some(fill),
        ..plan_of(&[Kind::Crash])
    }
}

#[test]
fn planted_bugs_that_waste_space_are_detected() {
    let plan = outage(3, 2, 1, 70);
    assert_eq!(play(&plan, None).finding, None);
    for (bug, symptom) in [
        (Bug::KeepsSurplus, "the space does not return"),
        (Bug::OverlooksFreedSpace, "an upload no longer fits"),
    ] {
        let report = play(&plan, Some(bug));
        let found = report.finding.map(|finding| (finding.property, finding.symptom));
        assert_eq!(
            found,
            Some((Property::Roomy, symptom)),
            "{bug:?}: {:#?}",
            report.log
        );
    }
}

#[test]
fn coded_network_without_a_spare_node_has_its_space_back_after_an_outage() {
    let report = play(&outage(6, 3, 4, 65), None);
    assert_eq!(report.finding, None, "{:#?}", report.log);
}

#[test]
fn seeds_draw_full_networks_with_all_kinds_of_limits() {
    let plans = (0..200).map(|seed| Plan::of_seed(seed, &Kind::all(), EVENTS));
    let fills: Vec<_> = plans.filter_map(|plan| plan.fill).collect();
    assert!(fills.iter().all(|fill| (50..=90).contains(&fill.percent)));

    let has_everything = |fill: &&Fill| {
        let owners = || fill.owners.iter();
        fill.data_shards > 1
            && owners().any(|owner| owner.sleeps)
            && owners().any(|owner| owner.monthly_traffic.is_some())
            && owners().any(|owner| owner.max_size != fill.owners[0].max_size)
    };
    assert!(fills.iter().filter(has_everything).count() >= 3, "{fills:?}");
}

/// In this story, a chunk is left with a shard too few, and a whole copy on a node that may sleep.
#[test]
fn shard_takes_the_place_of_a_whole_copy_on_a_sleeper() {
    let report = play(&Plan::of_seed(169, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None, "{:#?}", report.log);
}

/// In this story, a nearly full node loses power after its whole copies were cut.
#[test]
fn power_cut_brings_no_whole_copy_back_to_a_full_node() {
    let report = play(&Plan::of_seed(517, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None, "{:#?}", report.log);
}

/// In this story, urgent repair sends shards to a nearly full node that has whole copies to split.
#[test]
fn urgent_repair_leaves_a_node_room_to_split_its_whole_copies() {
    let report = play(&Plan::of_seed(269, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None, "{:#?}", report.log);
}

#[test]
fn conversion_goes_on_if_only_a_sleeper_spreads_the_whole_copies() {
    let report = play(&Plan::of_seed(1045, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None);
}

#[test]
fn many_shards_at_once_leave_a_node_room_to_split_its_whole_copies() {
    let report = play(&Plan::of_seed(1877, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None);
}

#[test]
fn rebalancing_gives_an_even_network_its_uploads_back() {
    let report = play(&Plan::of_seed(953, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None);
}

#[test]
fn way_back_ends_although_a_node_returns_with_two_shards() {
    let report = play(&Plan::of_seed(282, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None);
}

#[test]
fn repair_uses_a_replaced_false_shard_whose_report_was_lost() {
    let report = play(&Plan::of_seed(589, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None);
}

#[test]
fn shard_replaces_a_whole_copy_in_a_crowded_zone_if_there_is_no_way_back() {
    let report = play(&Plan::of_seed(1521, &Kind::all(), EVENTS), None);
    assert_eq!(report.finding, None);
}
