use super::{Directory, node_failure_tolerance};
use crate::engine::Member;
use crate::row::Announcement;
use crate::row::capability::{FOLLOWS, JOINED};
use crate::test_nodes::{TestNode, node_map, store};
use crate::units::Timestamp;

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn voter(name: &str) -> Member {
    Member {
        name: name.to_owned(),
        raft_id: 1,
        voter: true,
        address: String::new(),
        healthy: true,
        lag: 0,
        newest_version: None,
        program_version: String::new(),
        settings: String::new(),
    }
}

/// Names the replicas r0, r1 and so on.
fn directory(announced: impl IntoIterator<Item = Announcement>) -> Directory {
    let named: Vec<_> = (0..).map(|number| format!("r{number}")).zip(announced).collect();
    let members: Vec<_> = named.iter().map(|(name, _)| voter(name)).collect();
    let removed = ("removed".to_owned(), at("gone:1", "gone:1", "gone:1"));
    Directory::new(named.into_iter().chain([removed]).collect(), &members)
}

fn at(address: &str, public: &str, certified: &str) -> Announcement {
    Announcement {
        address: address.to_owned(),
        public_addresses: words(public),
        certified_addresses: words(certified),
        ..Announcement::default()
    }
}

fn joined(id: &str, replicas: &str, cas: &str, issuer: &str) -> TestNode {
    store(id)
        .capability(JOINED, "1")
        .capability(FOLLOWS, "1")
        .capability("known-replicas", replicas)
        .capability("known-cas", cas)
        .capability("certificate-ca", issuer)
}

#[test]
fn invitations_name_the_current_replicas() {
    let cases = [
        (
            "a former host",
            [at("a:1", "old:1 a:1", "a:1"), at("b:1", "old:1 b:1", "b:1")],
            "a:1 b:1",
        ),
        (
            "a copied list",
            [at("a:1", "a:1", "a:1"), at("b:1", "a:1", "")],
            "a:1 b:1",
        ),
        (
            "one machine",
            [at("h:2", "h:1 h:2", "h:1 h:2"), at("h:3", "h:2", "h:2")],
            "h:2 h:3",
        ),
        (
            "a load balancer",
            [at("a:1", "lb:1", "lb:1"), at("b:1", "lb:1", "lb:1")],
            "lb:1",
        ),
        (
            "forwarded ports",
            [at("a:1", "h:1 h:2", "h:1 h:2"), at("b:1", "h:1 h:2", "h:1 h:2")],
            "h:1 h:2",
        ),
        (
            "a proxy",
            [at("a:1", "proxy:1", ""), at("b:1", "proxy:1", "")],
            "proxy:1",
        ),
        ("no public address", [at("a:1", "", ""), at("b:1", "", "")], ""),
    ];
    for (name, announced, expected) in cases {
        assert_eq!(
            directory(announced).invitation_addresses(),
            words(expected),
            "{name}"
        );
    }
}

#[test]
fn majority_and_then_age_decide_which_node_ca_is_wrong() {
    let cases: [(&[&str], &str); 5] = [
        (&["x", "y"], "r1"),
        (&["y", "x", "x"], "r0"),
        (&["x", "new x", "x"], ""),
        (&["x", "", ""], ""),
        (&["y"], ""),
    ];
    for (cas, expected) in cases {
        let listed = directory(cas.iter().zip(0..).map(|(cas, since)| Announcement {
            node_cas: words(cas),
            node_cas_since: Timestamp::from_millis(since),
            ..Announcement::default()
        }));
        let wrong = listed
            .replicas
            .iter()
            .filter(|replica| listed.node_ca_conflict(&replica.announced).is_some());
        let names: Vec<_> = wrong.map(|replica| replica.name.clone()).collect();
        assert_eq!(names, words(expected), "{cas:?}");
    }
}

#[test]
fn tolerance_is_that_of_the_active_node_with_the_fewest_replicas() {
    let listed = directory(["a:1", "b:1", "c:1"].map(|address| at(address, "", "")));
    let ids: Vec<_> = listed.replicas.iter().map(|replica| replica.id.clone()).collect();
    let knowing = |count: usize| joined("n", &ids[..count].join(" "), "", "");
    let cases = [
        ("all", knowing(3), false, None),
        ("two", knowing(2), true, None),
        ("one", knowing(1), true, Some(0)),
        ("one, and off", knowing(1).silent_for(100), true, None),
        ("one, and removed", knowing(1).removed(), false, None),
        (
            "an older release",
            store("n").capability(JOINED, "1"),
            true,
            Some(0),
        ),
        ("configured by hand", store("n"), false, None),
    ];
    for (name, node, is_named, tolerance) in cases {
        let behind = listed.nodes_behind(&node_map([node]));
        assert_eq!(!behind.is_empty(), is_named, "{name}");
        assert_eq!(node_failure_tolerance(&behind, 1), tolerance, "{name}");
    }
}

#[test]
fn node_needs_the_old_cas_until_it_trusts_the_new_one_and_has_renewed() {
    let listed = directory([Announcement {
        current_cas: words("new"),
        replaced_cas: words("old"),
        node_cas: words("new-nodes old-nodes"),
        ..Announcement::default()
    }]);
    let id = &listed.replicas[0].id;
    let nodes = node_map([
        joined("done", id, "old new", "new-nodes"),
        joined("not-renewed", id, "old new", "old-nodes"),
        joined("not-trusting", id, "old", "new-nodes"),
        store("older").capability(JOINED, "1"),
    ]);
    let behind = listed.nodes_behind(&nodes);
    let names: Vec<_> = behind.iter().map(|node| node.node.as_str()).collect();
    assert_eq!(names, ["not-renewed", "not-trusting", "older"]);
    assert!(behind.iter().all(|node| node.needs_old_ca));
}

#[test]
fn promotion_is_news_and_counts_at_once() {
    let learner = Member {
        voter: false,
        ..voter("r1")
    };
    let before =
        directory(["a:1", "b:1"].map(|address| at(address, "", ""))).with_members(&[voter("r0"), learner]);
    let after = before.with_members(&[voter("r0"), voter("r1")]);
    assert_ne!(before.replicas[1].id, after.replicas[1].id);

    let nodes = node_map([joined("n", &before.replicas[0].id, "", "")]);
    assert_eq!(before.nodes_behind(&nodes), []);
    assert_eq!(after.nodes_behind(&nodes)[0].lacking, ["r1"]);
}
