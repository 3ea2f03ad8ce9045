use super::{ChunkClaim, DrainCheck, Obstacle, repair_obstacle};
use crate::NodeMap;
use crate::drains::Hold;
use crate::id::NodeId;
use crate::row::ClusterRow;
use crate::row::CopyState::{Assigned, Deleting, Fetching, Missing, Stored};
use crate::test_nodes::{
    NOW, TestNode, basic_node, chunk, four_stores, node_map, old_store, seconds_ago, store,
};

fn check<'a>(id: &'a NodeId, nodes: &'a NodeMap) -> Option<DrainCheck<'a>> {
    DrainCheck::new(id, nodes, None, 3)
}

fn listed(node: TestNode) -> TestNode {
    node.disk(|disk| disk.listed_at = NOW)
}

#[test]
fn node_that_is_not_draining_has_no_check() {
    let nodes = four_stores([]);
    assert!(check(&"a".into(), &nodes).is_none());
    assert!(check(&"unknown".into(), &nodes).is_none());
}

#[test]
fn chunk_keeps_a_node_that_may_have_a_needed_copy() {
    use ChunkClaim::{Holds, HoldsIfOwner, Released};
    let rows = [
        (store("a"), Stored, Holds(Hold::Stored)),
        (store("a"), Deleting, Holds(Hold::Deleting)),
        (store("a"), Missing, Holds(Hold::Missing)),
        (store("a"), Fetching, Released),
        (store("a"), Assigned, Released),
        (basic_node("a"), Assigned, Holds(Hold::Unconfirmed)),
        (listed(basic_node("a")), Assigned, Released),
        (basic_node("a").empty(), Assigned, HoldsIfOwner(Hold::Unconfirmed)),
        // This heartbeat is from before the drain.
        (
            basic_node("a").empty().quiet_for(1_001),
            Assigned,
            Holds(Hold::Unconfirmed),
        ),
    ];
    for (node, state, expected) in rows {
        let nodes = four_stores([node.clone().draining()]);
        let row = chunk(&[("a", state), ("b", Stored)]);
        let claim = check(&node.id, &nodes).unwrap().add_chunk(&row);
        assert_eq!(claim, expected, "{state:?} on {node:?}");
    }
}

#[test]
fn garbage_keeps_its_last_node_while_the_newest_backup_may_need_it() {
    let nodes = four_stores([store("a").draining()]);
    let id = NodeId::from("a");
    for (holders, backup_age, expected) in [
        (&[("a", Stored)][..], 20, ChunkClaim::Holds(Hold::Backup)),
        (&[("a", Stored)], 5, ChunkClaim::Released),
        (&[("a", Stored), ("b", Stored)], 20, ChunkClaim::Released),
    ] {
        let mut garbage = chunk(holders);
        garbage.home = None;
        garbage.unreferenced_since = Some(seconds_ago(10));
        let cluster = ClusterRow {
            backed_up_at: Some(seconds_ago(backup_age)),
            ..ClusterRow::default()
        };
        let mut check = DrainCheck::new(&id, &nodes, Some(&cluster), 3).unwrap();
        assert_eq!(check.add_chunk(&garbage), expected, "{holders:?}");
    }
}

#[test]
fn rows_suffice_after_an_inventory_or_a_drain_that_cannot_refill() {
    let restarted_after_inventory = store("a").draining().disk(|disk| {
        disk.listed_at = seconds_ago(20);
        disk.since = seconds_ago(10);
    });
    for (node, expected) in [
        (store("a").draining(), false),
        (listed(store("a").draining()), true),
        (restarted_after_inventory, false),
        (store("a").drained(), true),
        (basic_node("a").drained(), false),
        (basic_node("a").drained().silent_for(100), true),
    ] {
        let nodes = four_stores([node.clone()]);
        assert_eq!(
            check(&node.id, &nodes).unwrap().rows_suffice(),
            expected,
            "{node:?}"
        );
    }
}

#[test]
fn reported_chunks_that_no_row_explains_are_an_obstacle() {
    let inventory = |was_asked| Some(Obstacle::Inventory { was_asked });
    let unlisted = |known| Some(Obstacle::Unlisted { reported: 10, known });
    // Each node reports ten chunks.
    for (node, rows, expected) in [
        (store("a"), 10, inventory(false)),
        (
            store("a").disk(|disk| disk.needs_inventory = true),
            10,
            inventory(true),
        ),
        (store("a").disk(|disk| disk.since = NOW), 10, inventory(true)),
        (store("a").silent_for(100), 0, None),
        (old_store("a"), 10, None),
        (old_store("a"), 9, inventory(false)),
        (basic_node("a"), 10, None),
        (basic_node("a"), 9, unlisted(9)),
        (basic_node("a").silent_for(100), 10, None),
        (basic_node("a").silent_for(100), 9, unlisted(9)),
        // It was inactive before its drain.
        (basic_node("a").silent_for(1_001), 0, None),
    ] {
        let nodes = four_stores([node.clone().draining()]);
        let mut check = check(&node.id, &nodes).unwrap();
        for _ in 0..rows {
            check.add_chunk(&chunk(&[("a", Assigned)]));
        }
        assert_eq!(check.unexplained_chunks(), expected, "{rows} rows of {node:?}");
    }
}

#[test]
fn no_drain_proceeds_while_repair_is_stopped_or_all_verifiers_are_down() {
    let silent = |id| store(id).silent_for(100);
    for (nodes, is_paused, expected) in [
        (four_stores([]), false, None),
        (four_stores([]), true, Some(Obstacle::Stopped)),
        (
            four_stores(["a", "b", "c"].map(silent)),
            false,
            Some(Obstacle::Stopped),
        ),
        (
            node_map([silent("a"), old_store("b")]),
            false,
            Some(Obstacle::NoVerifier),
        ),
        (node_map([silent("a"), store("b")]), false, None),
        (node_map([old_store("a")]), false, None),
    ] {
        let mut cluster = ClusterRow::default();
        cluster.repair.is_paused = is_paused;
        assert_eq!(repair_obstacle(&nodes, Some(&cluster)), expected);
    }
}
