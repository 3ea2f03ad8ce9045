//! The answers for clients outside the homes of the nodes.

use super::healthy;
use crate::test_nodes::volunteer;

const DIRECT: &[(&str, &str)] = &[("203.0.113.1", "public")];
const CLOSED: &[(&str, &str)] = &[("203.0.113.1", "failed")];
const ONE_RELAY: &[(&str, &str)] = &[("relay1", "public")];
const TWO_RELAYS: &[(&str, &str)] = &[("relay1", "public"), ("relay2", "public")];

#[test]
fn tolerance_leaves_out_local_nodes_and_names_needed_relays() {
    for (routes, expected) in [
        ([DIRECT, DIRECT, ONE_RELAY, ONE_RELAY], "any 2 nodes"),
        ([DIRECT, DIRECT, DIRECT, CLOSED], "any 1 node"),
        ([DIRECT, CLOSED, CLOSED, CLOSED], "unknown"),
        (
            [TWO_RELAYS, ONE_RELAY, ONE_RELAY, ONE_RELAY],
            "any 2 nodes; the relay relay1 must keep running",
        ),
        (
            [DIRECT, ONE_RELAY, TWO_RELAYS, TWO_RELAYS],
            "any 2 nodes; one of the relays relay1, relay2 must keep running",
        ),
    ] {
        let nodes = ["a", "b", "c", "d"].into_iter().zip(routes);
        let scene = healthy().only_nodes(nodes.map(|(id, routes)| volunteer(id, "203.0.113.1", routes)));
        assert_eq!(scene.diagnosis().answers.may_fail.to_string(), expected);
    }
}
