//! Disks that are mounted late, replaced or mixed up.

use std::path::Path;

use zephyrfs_proto::capability::DiskFault;
use zephyrfs_testkit::disks::{Disk, Machine};

use super::{check, content, open, scan, start, start_after, store, try_store};
use crate::disk::{FileSystem as _, Mounts};

#[test]
fn node_waits_for_its_only_disk_with_and_without_an_id() {
    for id in [None, Some("n")] {
        let machine = Machine::new(1);
        let first = start(&machine);
        store(&first, b"hello");
        let disk = machine.mount(0, None);
        let disks = open(&machine, id, None);
        disks.recall(&first.mounts()).unwrap();
        assert_eq!((check(&disks), disks.mounts()), (vec![false], first.mounts()));
        try_store(&disks, b"other").unwrap_err();
        assert_eq!(machine.disk(0).state().changes, 0);
        machine.mount(0, disk);
        assert_eq!(
            (check(&disks), disks.node_id(), scan(&disks)),
            (vec![true], Some("n"), 1)
        );
    }
}

#[test]
fn replacement_is_used_when_it_is_mounted() {
    let machine = Machine::new(2);
    let former = start(&machine).mounts();
    machine.mount(0, Some(Disk::default()));
    machine.mount(1, None);
    let disks = start_after(&machine, &former);
    assert_eq!(check(&disks), [true, false]);
    machine.mount(1, Some(Disk::default()));
    assert_eq!(check(&disks), [true, true]);
}

#[test]
fn operator_accepts_a_former_mount_point_once() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    machine.mount(0, None);
    assert_eq!(check(&disks), [false]);
    machine.create(Path::new("/0/new-disk")).unwrap();
    assert_eq!(check(&disks), [true]);
    machine.size(Path::new("/0/new-disk")).unwrap_err();
    assert_eq!(check(&start_after(&machine, &disks.mounts())), [true]);
}

#[test]
fn old_data_below_the_mount_point_is_not_taken_for_the_disk() {
    let machine = Machine::new(1);
    let disk = machine.mount(0, None);
    start(&machine);
    machine.mount(0, disk);
    let disks = start(&machine);
    machine.mount(0, None);
    try_store(&disks, b"hello").unwrap_err();
    assert_eq!(check(&disks), [false]);
    assert_eq!(check(&start_after(&machine, &disks.mounts())), [false]);
}

#[test]
fn disk_of_another_node_is_never_changed_or_counted() {
    let (machine, other) = (Machine::new(1), Machine::new(1));
    let owner = open(&other, Some("other"), None);
    owner.recall(&Mounts::default()).unwrap();
    let id = store(&owner, b"hello");
    let disks = start(&machine);
    let changes = other.disk(0).state().changes;
    machine.mount(0, Some(other.disk(0)));
    // Before and after the node notices it.
    for _ in 0..2 {
        disks.set_cluster("cluster");
        try_store(&disks, b"other").unwrap_err();
        assert!(!disks.delete(id).unwrap() && disks.verify(id).unwrap().is_empty());
        assert_eq!((scan(&disks), check(&disks)), (0, vec![false]));
    }
    assert_eq!(other.disk(0).state().changes, changes);
    assert_eq!(content(&owner, id).unwrap(), b"hello");
}

#[test]
fn inventory_notices_a_disk_that_disappeared_since_its_check() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    store(&disks, b"hello");
    let disk = machine.mount(0, None);
    assert_eq!((scan(&disks), disks.fault()), (0, Some(DiskFault::Missing)));
    machine.mount(0, disk);
    assert_eq!(
        (check(&disks), scan(&disks), disks.fault()),
        (vec![true], 1, None)
    );
}

#[test]
fn disk_that_disappears_at_any_step_of_its_check_is_missing() {
    for accesses in 0.. {
        let machine = Machine::new(1);
        let disks = start(&machine);
        machine.unmount_after(0, accesses);
        let checked = disks.check(&disks.directories()[0]);
        assert_eq!(
            disks.fault(),
            checked.is_err().then_some(DiskFault::Missing),
            "after {accesses} accesses: {checked:?}"
        );
        if machine.mount(0, None).is_some() {
            assert!(accesses > 0);
            break;
        }
        assert_eq!(
            (check(&disks), disks.fault()),
            (vec![false], Some(DiskFault::Missing))
        );
        assert_eq!(machine.disk(0).state().changes, 0, "after {accesses} accesses");
    }
}
