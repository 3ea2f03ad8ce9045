//! Tests of roles and of the table of operations.

use std::collections::BTreeSet;

use prost::Message as _;
use prost_types::FileDescriptorSet;
use zephyrfs_tls::Extent;

use super::{Operation, Permission, Role, rpc_name};

/// Returns the names of all RPCs for clients.
fn rpcs() -> BTreeSet<String> {
    let files = FileDescriptorSet::decode(zephyrfs_proto::FILE_DESCRIPTOR_SET).unwrap();
    let public = files
        .file
        .iter()
        .filter(|file| file.package() == "zephyrfs.coordinator");
    let methods = public
        .flat_map(|file| &file.service)
        .flat_map(|service| &service.method);
    methods.map(|method| method.name().to_owned()).collect()
}

#[test]
fn every_rpc_has_a_permission() {
    let rpcs = rpcs();
    assert!(rpcs.len() > 30);
    let missing: Vec<_> = rpcs
        .iter()
        .filter(|name| Operation::find(name).is_none())
        .collect();
    assert!(
        missing.is_empty(),
        "{missing:?}: add them to the table of operations"
    );
}

#[test]
fn operations_have_different_names() {
    let names: BTreeSet<_> = Operation::all().iter().map(|operation| operation.name).collect();
    assert_eq!(names.len(), Operation::all().len());
    assert_eq!(rpc_name("find_chunk_locations"), "FindChunkLocations");
    assert_eq!(rpc_name(""), "");
}

#[test]
fn unknown_operations_need_the_highest_role() {
    assert_eq!(Operation::of_rpc("Invented").permission, Permission::Operate);
}

#[test]
fn roles_have_only_their_permissions() {
    use Permission::{ActForNode, DeleteFiles, Nothing, Operate, Read, RegisterFiles};
    let all = [Nothing, Read, RegisterFiles, DeleteFiles, ActForNode, Operate];
    let extents = |role: Role| all.map(|permission| role.extent(permission));
    let (everywhere, own) = (Some(Extent::All), Some(Extent::OwnNode));
    assert_eq!(
        extents(Role::Viewer),
        [everywhere, everywhere, None, None, None, None]
    );
    assert_eq!(
        extents(Role::Client),
        [everywhere, everywhere, everywhere, everywhere, None, None]
    );
    assert_eq!(
        extents(Role::Node),
        [everywhere, everywhere, own, None, own, None]
    );
    assert_eq!(extents(Role::Operator), [everywhere; 6]);
}
