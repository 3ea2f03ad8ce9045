//! The core and `proto` each spell the names of capabilities, because neither may depend on the other.

use zephyrfs_core::row::capability as rules;
use zephyrfs_proto::capability as wire;

#[test]
fn rules_and_nodes_agree_on_the_names_of_capabilities() {
    for (in_rules, on_wire) in [
        (rules::CHUNKS_HTTP, wire::CHUNKS_HTTP),
        (rules::VERIFIES, wire::VERIFIES),
        (rules::FOLLOWS, wire::FOLLOWS),
        (rules::SHARDS, wire::SHARDS),
        (rules::JOINED, zephyrfs_tls::joined::JOINED_CAPABILITY),
        (rules::INCARNATION, wire::INCARNATION),
        (rules::REGISTRATION, wire::REGISTRATION),
        (rules::CLUSTER_ID, wire::CLUSTER_ID),
        (rules::DISK, wire::DISK),
        (rules::DISK_FAULT, wire::DISK_FAULT),
        (rules::CERTIFICATE_EXPIRY, zephyrfs_tls::joined::EXPIRY_CAPABILITY),
        (rules::ADDRESS_CHECKS, wire::ADDRESS_CHECKS),
        (rules::PUBLIC_IP, wire::PUBLIC_IP),
        (rules::RELAY_PREFIX, wire::RELAY_PREFIX),
        (rules::REGION, wire::REGION),
        (rules::ZONE, wire::ZONE),
        (rules::RACK, wire::RACK),
        (rules::HOST, wire::HOST),
    ] {
        assert_eq!(in_rules, on_wire);
    }
}

#[test]
fn rules_and_nodes_agree_on_the_names_of_disk_faults() {
    let in_rules = rules::DiskFault::KNOWN.map(|fault| (format!("{fault:?}"), fault.as_str()));
    let on_wire: Vec<_> = wire::DiskFault::ALL
        .iter()
        .map(|fault| (format!("{fault:?}"), fault.as_str()))
        .collect();
    assert_eq!(on_wire, in_rules);
}
