//! The directory as nodes and gateways get it.

use zephyrfs_core::directory::{Directory, ListedReplica};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::to_pem;

/// All replicas with the same directory give it the same version.
pub(super) fn describe(
    directory: &Directory,
    cluster_id: &str,
    is_empty: bool,
    responder: String,
) -> wire::Directory {
    let announced = || directory.replicas.iter().map(|replica| &replica.announced);
    let authorities = announced().flat_map(|own| &own.authorities);
    let intermediates = announced().flat_map(|own| own.chain.iter().skip(1));
    let shared = wire::Directory {
        cluster_id: cluster_id.to_owned(),
        is_empty,
        relays: directory.relays(),
        replicas: directory.replicas.iter().map(describe_replica).collect(),
        authorities: distinct(authorities.map(|der| to_pem(der))),
        intermediates: distinct(intermediates.map(|der| to_pem(der))),
        ..wire::Directory::default()
    };
    let digest = blake3::hash(format!("{shared:?}").as_bytes());
    wire::Directory {
        version: digest.to_hex()[..16].to_owned(),
        responder,
        ..shared
    }
}

fn describe_replica(replica: &ListedReplica) -> wire::ListedReplica {
    let announced = &replica.announced;
    wire::ListedReplica {
        name: replica.name.clone(),
        id: replica.id.clone(),
        grpc_addresses: replica.addresses.clone(),
        rest_addresses: replica.rest_addresses(),
        certificate: announced.chain.first().map(|der| to_pem(der)).unwrap_or_default(),
        node_ca: announced.node_cas.first().cloned().unwrap_or_default(),
    }
}

/// Leaves out repetitions, and keeps the order.
pub(super) fn distinct(texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut found = Vec::new();
    for text in texts {
        if !found.contains(&text) {
            found.push(text);
        }
    }
    found
}
