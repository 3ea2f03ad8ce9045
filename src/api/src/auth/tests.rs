//! Tests of roles and of the table of operations.

use zephyrfs_operations::Operation;
use zephyrfs_tls::Extent;

use super::{Permission, Role};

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
