use proptest::collection::btree_map;
use proptest::sample::select;
use proptest::{prop_assert_eq, proptest};

use super::{Capabilities, StoredNode};
use crate::row::route::{Check, Routing};
use crate::row::{KeptBackup, Knowledge, NodeRow, Traffic};
use crate::units::{ByteSize, Timestamp};

fn capabilities<'t>(pairs: impl IntoIterator<Item = (&'t str, &'t str)>) -> Capabilities {
    let pairs = pairs.into_iter();
    pairs
        .map(|(key, text)| (key.to_owned(), text.to_owned()))
        .collect()
}

#[test]
fn state_moves_from_the_capabilities_into_its_fields() {
    let mut stored = StoredNode::from(NodeRow::default());
    stored.disk.terms.traffic = Traffic::Reserve;
    stored.capabilities = capabilities([
        ("follows-cluster", "1"),
        ("traffic", "reserve"),
        ("address-checks", "failed public"),
        ("public-ip", "203.0.113.7"),
        ("relay-1", "relay:9400"),
        ("known-replicas", "a b"),
        ("known-cas", "c"),
        ("certificate-ca", "d"),
        ("kept-backup", "1 2 3 4"),
        ("newer-backup-of", "5"),
    ]);
    let row = NodeRow::from(stored.clone());

    assert_eq!(row.capabilities, capabilities([("follows-cluster", "1")]));
    let routing = Routing {
        checks: Some(vec![Check::Failed, Check::Public]),
        public_ip: Some([203, 0, 113, 7].into()),
        relays: [(1, "relay:9400".to_owned())].into(),
    };
    assert_eq!(row.routing, routing);
    let knowledge = Knowledge {
        replicas: vec!["a".to_owned(), "b".to_owned()],
        authorities: vec!["c".to_owned()],
        issuer: "d".to_owned(),
        backup: Some(KeptBackup {
            created_at: Timestamp::from_millis(1),
            current_at: Timestamp::from_millis(2),
            size: ByteSize::new(3),
            key: 4,
        }),
        newer_backup_of: Some(5),
    };
    assert_eq!(row.knowledge.as_deref(), Some(&knowledge));
    assert_eq!(StoredNode::from(row), stored);
}

const KEYS: &[&str] = &[
    "follows-cluster",
    "traffic",
    "address-checks",
    "public-ip",
    "relay-0",
    "relay-01",
    "relay-+2",
    "known-replicas",
    "known-cas",
    "certificate-ca",
    "kept-backup",
    "newer-backup-of",
];

const TEXTS: &[&str] = &[
    "",
    "reserve",
    "public failed",
    "public  unknown ",
    "10.0.0.1",
    "2001:0DB8:0::1",
    "+7",
    "1 2 3",
    "1 2 3 4",
    "01 2 3 4 5",
];

proptest! {
    #[test]
    fn any_registered_text_is_stored_unchanged(pairs in btree_map(select(KEYS), select(TEXTS), 0..KEYS.len())) {
        let registered = capabilities(pairs);
        let row = NodeRow::with_capabilities(registered.clone());
        let stored = StoredNode::from(row.clone());
        prop_assert_eq!(&stored.capabilities, &registered);
        prop_assert_eq!(NodeRow::from(stored), row);
    }
}
