use crate::NodeMap;
use crate::copies::NodeLookup as _;
use crate::test_nodes::{TestNode, four_stores, node_map, store};

const REACHABLE: Option<bool> = None;
const UNREACHABLE: Option<bool> = Some(false);
const CONTESTED: Option<bool> = Some(true);

fn verdict_on_a(nodes: &NodeMap) -> Option<bool> {
    let id = "a".into();
    nodes.witnesses().verdict(&id, nodes.node(&id).unwrap(), nodes)
}

fn a_unreadable_for(witnesses: &[&str]) -> TestNode {
    store("a").unreadable_for(witnesses)
}

#[test]
fn node_is_unreachable_only_if_the_whole_panel_keeps_failing() {
    let unreadable = || a_unreadable_for(&["b", "c", "d"]);
    let rows = [
        ("no complaints", four_stores([]), REACHABLE),
        (
            "a witness has not failed",
            four_stores([a_unreadable_for(&["b", "c"])]),
            REACHABLE,
        ),
        (
            "a failure may be a coincidence",
            four_stores([a_unreadable_for(&["b", "c"]).failed_reads("d", 2)]),
            REACHABLE,
        ),
        ("all fail", four_stores([unreadable()]), UNREACHABLE),
        (
            "a read has succeeded since",
            four_stores([unreadable().read_by("gone")]),
            REACHABLE,
        ),
        (
            "the node is down",
            four_stores([unreadable().silent_for(100)]),
            REACHABLE,
        ),
        (
            "silent witnesses have no vote",
            four_stores([a_unreadable_for(&["b", "c"]), store("d").silent_for(100)]),
            UNREACHABLE,
        ),
        (
            "only silent witnesses have failed",
            node_map([a_unreadable_for(&["b"]), store("b").silent_for(100)]),
            REACHABLE,
        ),
    ];
    for (case, nodes, expected) in rows {
        assert_eq!(verdict_on_a(&nodes), expected, "{case}");
    }
}

#[test]
fn verdict_is_contested_if_the_witnesses_may_be_at_fault() {
    let unreadable = || a_unreadable_for(&["b", "c", "d"]);
    let accused_back = |id| store(id).failed_reads("a", 1);
    let rows = [
        (
            "one witness",
            node_map([a_unreadable_for(&["b"]), store("b")]),
            CONTESTED,
        ),
        (
            "the link fails in both directions",
            four_stores([unreadable(), accused_back("b")]),
            CONTESTED,
        ),
        (
            "that witness is unreachable itself",
            four_stores([unreadable(), accused_back("b").condemned(false)]),
            UNREACHABLE,
        ),
        (
            "nothing can be read anywhere",
            four_stores([
                unreadable(),
                accused_back("b").condemned(false),
                store("c").failed_reads("d", 1),
                store("d").failed_reads("c", 1),
            ]),
            CONTESTED,
        ),
        (
            "all witnesses also fail on a readable node",
            node_map([
                a_unreadable_for(&["b", "c"]),
                store("b").unreadable_for(&["c"]).read_by("a"),
                store("c").unreadable_for(&["b"]).read_by("a"),
            ]),
            CONTESTED,
        ),
        (
            "only one of them does",
            node_map([
                a_unreadable_for(&["b", "c"]),
                store("b").unreadable_for(&["c"]).read_by("a"),
                store("c"),
            ]),
            UNREACHABLE,
        ),
    ];
    for (case, nodes, expected) in rows {
        assert_eq!(verdict_on_a(&nodes), expected, "{case}");
    }
}

#[test]
fn panel_of_five_includes_the_nearest_witness_and_the_last_reader() {
    let network = |a: TestNode| {
        let far = ["f1", "f2", "f3", "f4", "f5", "f6"].map(store);
        let near = [a, store("near")].map(|node| node.capability("zone", "x"));
        node_map(far.into_iter().chain(near))
    };
    let accused = || {
        store("a")
            .failed_reads("f1", 1)
            .read_by("f6")
            .failed_reads("f2", 1)
    };
    let nodes = network(accused());
    let id = "a".into();
    let panel = nodes.witnesses().panel(&id, nodes.node(&id).unwrap());
    let panel: Vec<&str> = panel.iter().map(|id| id.as_str()).collect();
    assert_eq!(panel.len(), 5);
    assert_eq!(panel[..2], ["near", "f6"]);

    let all_far = ["f1", "f2", "f3", "f4", "f5", "f6"];
    assert_eq!(
        verdict_on_a(&network(accused().unreadable_for(&all_far))),
        REACHABLE
    );
    assert_eq!(
        verdict_on_a(&network(accused().unreadable_for(&panel))),
        UNREACHABLE
    );
}
