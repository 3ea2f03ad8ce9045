//! Networks of homes, and what follows for their nodes.

use super::{Exposure, Site};
use crate::evidence::address_sharers;
use crate::row::{Reach, Sighting};
use crate::test_nodes::{TestNode, node_map, store, volunteer};

const HOME: &str = "203.0.113.1";
const LAN: (&str, &str) = ("192.168.1.2", "untested");

fn open(id: &str) -> TestNode {
    volunteer(id, "203.0.113.9", &[("203.0.113.9", "public")])
}

fn closed(id: &str) -> TestNode {
    volunteer(id, HOME, &[(HOME, "failed"), LAN])
}

fn internal(id: &str) -> TestNode {
    volunteer(id, "", &[("192.168.1.2", "reached")])
}

fn seen(node: TestNode, position: usize, is_outside: bool) -> TestNode {
    node.with(|row| {
        row.reach.note_sighting(
            position,
            Sighting {
                witness: 1,
                is_outside,
            },
        )
    })
}

#[test]
fn only_evidence_from_outside_makes_a_node_public() {
    let confirmed = || volunteer("a", HOME, &[(HOME, "public")]);
    for (node, expected) in [
        (confirmed(), Exposure::Direct),
        (confirmed().unreadable_for(&["far"]), Exposure::Unproven),
        (seen(closed("a"), 0, true), Exposure::Direct),
        (seen(closed("a"), 1, false), Exposure::Unproven),
        (closed("a").unreadable_for(&["near"]), Exposure::Unproven),
        (
            closed("a").unreadable_for(&["far"]).read_by("near"),
            Exposure::Closed,
        ),
        (internal("a"), Exposure::Unproven),
        (
            seen(internal("a"), 0, true).unreadable_for(&["far"]),
            Exposure::Unproven,
        ),
        (store("a"), Exposure::Direct),
        (store("a").unreadable_for(&["far"]), Exposure::Unproven),
        (
            volunteer("a", HOME, &[("[2001:db8::1]", "reached")]),
            Exposure::OnlyIpv6,
        ),
        (
            volunteer("a", HOME, &[("relay", "public"), ("relay2", "failed")]),
            Exposure::Relayed(["relay".to_owned()].into()),
        ),
    ] {
        let nodes = node_map([node.clone(), open("far"), closed("near")]);
        assert_eq!(*nodes.sites().exposure(&node.id), expected, "{node:?}");
    }
}

#[test]
fn witness_without_ipv4_does_not_put_an_ipv4_address_in_doubt() {
    let only_ipv6 = volunteer("six", "2001:db8::1", &[("[2001:db8::1]", "reached")]);
    let nodes = node_map([open("a").unreadable_for(&["six"]), only_ipv6]);
    assert_eq!(*nodes.sites().exposure(&"a".into()), Exposure::Direct);
}

#[test]
fn network_within_one_lan_has_no_local_nodes() {
    let advertised = |id| volunteer(id, HOME, &[("192.168.1.2", "failed")]);
    for nodes in [["a", "b"].map(internal), ["a", "b"].map(advertised)] {
        assert_eq!(*node_map(nodes).sites().exposure(&"a".into()), Exposure::Direct);
    }
}

#[test]
fn closed_home_stays_in_use_while_too_few_others_could_replace_it() {
    let [a, b] = ["a", "b"].map(|id| closed(id).unreadable_for(&["x"]));
    let nodes = node_map([a.clone(), b, open("x"), open("y")]);
    assert_eq!(nodes.sites().to_confine(&nodes, 2).len(), 2);
    assert_eq!(nodes.sites().to_confine(&nodes, 3).len(), 0);
    let alone = node_map([a, open("x")]);
    assert_eq!(alone.sites().to_confine(&alone, 3).len(), 1);
}

#[test]
fn witness_that_always_fails_does_not_keep_removing_the_evidence_of_others() {
    let blind = Reach::digest(&"blind".into());
    for (earlier_failures, is_kept) in [(0, false), (1, true)] {
        let mut reach = seen(closed("a").failed_reads("blind", earlier_failures), 0, true)
            .row
            .reach;
        reach.doubt_sightings(blind, true);
        assert_eq!(reach.sightings[0].is_some(), is_kept);
    }
}

#[test]
fn joined_nodes_with_equal_addresses_are_different_machines() {
    assert!(address_sharers(node_map(["a", "b"].map(closed)).nodes()).is_empty());
}

#[test]
fn only_a_neighbour_is_sent_to_a_private_address() {
    let row = volunteer("a", HOME, &[("relay", "public"), (HOME, "failed"), LAN]).row;
    let from = |ip: &str| row.directions(Some(Site::of(ip.parse().unwrap()))).addresses;
    assert_eq!(from("203.0.113.7"), ["https://relay", "https://203.0.113.1"]);
    assert_eq!(
        from(HOME),
        ["https://192.168.1.2", "https://relay", "https://203.0.113.1"]
    );
}

#[test]
fn node_is_relayed_unless_a_direct_address_works_for_the_caller() {
    let is_relayed = |check: &str, caller: &str| {
        let row = volunteer("a", HOME, &[("relay", "public"), (HOME, check), LAN]).row;
        row.is_relayed_for(Some(Site::of(caller.parse().unwrap())))
    };
    assert!(is_relayed("failed", "203.0.113.7"));
    assert!(!is_relayed("public", "203.0.113.7"));
    assert!(!is_relayed("failed", HOME));
    assert!(!open("a").row.is_relayed_for(None));
}

#[test]
fn plain_address_that_a_volunteer_has_registered_earlier_reaches_no_client() {
    let mut row = open("a").row;
    row.addresses = vec!["http://192.168.1.1".to_owned()];
    assert_eq!((row.client_address(), row.routes().count()), ("", 0));
}
