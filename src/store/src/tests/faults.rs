//! Disks that are full, read-only or damaged.

use rustix::io::Errno;
use zephyrfs_proto::capability::DiskFault;
use zephyrfs_testkit::disks::{Machine, SIZE};

use super::{check, content, id_of, open, scan, start, store, try_store};
use crate::disk::{DiskError, Finding, Mounts};

#[test]
fn bad_disk_affects_no_other_and_still_serves_its_chunks() {
    for (is_full, is_restarted) in [(false, false), (false, true), (true, false), (true, true)] {
        let machine = Machine::new(2);
        let mut disks = start(&machine);
        let old: Vec<_> = (0..30).map(|number| store(&disks, &[number])).collect();
        machine.disk(0).state().is_full = is_full;
        machine.disk(0).state().is_read_only = !is_full;
        if is_restarted {
            disks = start(&machine);
        }
        for number in 30..60 {
            assert!(disks.delete(store(&disks, &[number])).unwrap());
        }
        assert_eq!(check(&disks), [is_full, true]);
        assert!(old.iter().all(|id| content(&disks, *id).is_some()));
        assert_eq!(
            scan(&disks) == 30,
            is_full,
            "copies on a read-only disk do not count"
        );
        machine.disk(0).state().is_read_only = false;
        assert_eq!((check(&disks), scan(&disks)), (vec![true, true], 30));
    }
}

#[test]
fn new_disk_that_is_full_is_used_once_it_has_space() {
    let machine = Machine::new(2);
    machine.disk(0).state().is_full = true;
    let disks = start(&machine);
    assert_eq!(check(&disks), [false, true]);
    machine.disk(0).state().is_full = false;
    assert_eq!(check(&disks), [true, true]);
}

#[test]
fn capacity_includes_chunks_and_leaves_a_reserve() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let empty = disks.usage().unwrap();
    store(&disks, &vec![1; SIZE as usize / 2]);
    assert!(matches!(
        try_store(&disks, &vec![2; SIZE as usize * 47 / 100]),
        Err(DiskError::Full)
    ));
    let restarted = start(&machine).usage().unwrap();
    assert_eq!((restarted.capacity, restarted.used), (empty.capacity, SIZE / 2));
}

#[test]
fn max_size_holds_for_concurrent_chunks_and_unknown_sizes() {
    let machine = Machine::new(2);
    let disks = open(&machine, None, Some(1_000));
    disks.recall(&Mounts::default()).unwrap();
    assert!(
        matches!(try_store(&disks, b"x"), Err(DiskError::NotReady)),
        "not counted yet"
    );
    check(&disks);
    let pending = disks.begin(id_of(b"a"), Some(600)).unwrap();
    assert!(matches!(try_store(&disks, &[1; 401]), Err(DiskError::Limit)));
    let mut unknown = disks.begin(id_of(b"b"), None).unwrap();
    unknown.write(&[0; 400]).unwrap();
    assert!(matches!(unknown.write(&[0]), Err(DiskError::Limit)));
    drop((pending, unknown));
    // Storing a chunk again takes no further space.
    assert_eq!(store(&disks, &[1; 1_000]), store(&disks, &[1; 1_000]));

    let lowered = open(&machine, None, Some(500));
    check(&lowered);
    let usage = lowered.usage().unwrap();
    assert_eq!((usage.used, usage.available, usage.capacity), (1_000, 0, 500));
}

#[test]
fn damage_on_one_disk_spares_the_copy_on_another() {
    damage_first_of_two_copies(false, &[Finding::Damaged, Finding::Good { size: 5 }]);
}

#[test]
fn damage_on_a_read_only_disk_does_not_hide_a_good_copy() {
    damage_first_of_two_copies(true, &[]);
}

fn damage_first_of_two_copies(is_read_only: bool, expected: &[Finding]) {
    let machine = Machine::new(2);
    let disks = start(&machine);
    for away in [0, 1] {
        let disk = machine.mount(away, None);
        store(&disks, b"twice");
        machine.mount(away, disk);
    }
    assert_eq!(scan(&disks), 1);
    let id = id_of(b"twice");
    machine.disk(0).set_chunk(&id.to_string(), Some(b"wrong".into()));
    for disk in [0, 1] {
        machine.disk(disk).state().is_read_only = is_read_only;
    }
    check(&disks);
    assert_eq!(disks.verify(id).unwrap(), expected);
    assert_eq!(content(&disks, id).unwrap(), b"twice");
}

#[test]
fn damaged_chunk_that_cannot_be_moved_does_not_count_until_it_is_replaced() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let id = store(&disks, b"hello");
    machine.disk(0).set_chunk(&id.to_string(), Some(b"wrong".into()));
    machine.disk(0).state().is_full = true;
    assert_eq!(disks.verify(id).unwrap(), [Finding::Damaged]);
    assert_eq!((disks.usage().unwrap().chunks, scan(&disks)), (0, 0));
    machine.disk(0).state().is_full = false;
    store(&disks, b"hello");
    assert_eq!((disks.usage().unwrap().chunks, scan(&disks)), (1, 1));
}

#[test]
fn chunk_counts_again_after_a_temporary_read_error() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let id = store(&disks, b"hello");
    machine.disk(0).state().read_error = Some(Errno::IO);
    assert_eq!(
        (disks.verify(id).unwrap(), scan(&disks)),
        (vec![Finding::Damaged], 0)
    );
    machine.disk(0).state().read_error = None;
    disks.take_news();
    assert_eq!(disks.directories()[0].to_scrub(id.prefix()).unwrap(), [id.into()]);
    assert_eq!(disks.verify(id).unwrap(), [Finding::Good { size: 5 }]);
    assert_eq!((disks.take_news(), scan(&disks)), (true, 1));
}

#[test]
fn lack_of_descriptors_condemns_neither_chunk_nor_disk() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let id = store(&disks, b"hello");
    machine.disk(0).state().read_error = Some(Errno::MFILE);
    disks.verify(id).unwrap_err();
    check(&disks);
    assert_eq!(scan(&disks), 1);
}

#[test]
fn scrub_position_survives_a_restart_on_a_full_disk() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    disks.directories()[0].save_scrub_position(1).unwrap();
    machine.disk(0).state().is_full = true;
    disks.directories()[0].save_scrub_position(0xabcd).unwrap();
    assert_eq!(start(&machine,).directories()[0].scrub_position(), Some(0xabcd));
}

#[test]
fn chunk_counts_again_at_the_next_check_after_its_permissions_are_corrected() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let id = store(&disks, b"hello");
    machine.disk(0).state().read_error = Some(Errno::ACCESS);
    disks.take_news();
    assert_eq!(
        disks.verify(id).unwrap(),
        [Finding::Absent],
        "no removal is reported"
    );
    assert_eq!(
        (disks.take_news(), scan(&disks), disks.fault()),
        (true, 0, Some(DiskFault::Missing))
    );
    machine.disk(0).state().read_error = None;
    disks.take_news();
    check(&disks);
    assert_eq!((disks.take_news(), scan(&disks), disks.fault()), (true, 1, None));
}

#[test]
fn unreadable_chunk_counts_after_a_restart_only_if_it_can_be_read() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let id = store(&disks, b"hello");
    machine.disk(0).state().read_error = Some(Errno::IO);
    disks.verify(id).unwrap();
    machine.disk(0).state().read_error = None;
    disks.directories()[0].patrol().unwrap();
    let restarted = start(&machine);
    assert_eq!(scan(&restarted), 0);
    restarted.directories()[0].patrol().unwrap();
    assert_eq!((scan(&restarted), scan(&start(&machine))), (1, 1));
}

#[test]
fn directory_that_cannot_be_listed_is_a_fault_until_it_can() {
    for error in [Errno::ACCESS, Errno::IO] {
        let machine = Machine::new(1);
        let disks = start(&machine);
        store(&disks, b"hello");
        machine.disk(0).state().list_error = Some(error);
        assert_eq!((scan(&disks), disks.fault()), (0, Some(DiskFault::Missing)));
        machine.disk(0).state().list_error = None;
        disks.take_news();
        disks.directories()[0].patrol().unwrap();
        assert_eq!((disks.take_news(), disks.fault(), scan(&disks)), (true, None, 1));
    }
}

#[test]
fn forbidden_chunks_are_found_without_a_read_and_stay_a_fault_until_all_are_replaced() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    for number in 0..5 {
        store(&disks, &[number]);
    }
    machine.disk(0).state().read_error = Some(Errno::ACCESS);
    assert_eq!((scan(&disks), disks.fault()), (0, Some(DiskFault::Missing)));
    machine.disk(0).state().read_error = None;
    for number in 0..5 {
        assert_eq!(disks.fault(), Some(DiskFault::Missing));
        store(&disks, &[number]);
    }
    assert_eq!((scan(&disks), disks.fault()), (5, None));
}

#[test]
fn patrol_finds_a_chunk_that_is_put_back() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let id = store(&disks, b"hello").to_string();
    for content in [None, Some(b"hello".to_vec())] {
        disks.take_news();
        machine.disk(0).set_chunk(&id, content);
        disks.directories()[0].patrol().unwrap();
        assert!(disks.take_news());
    }
}

#[test]
fn patrol_finds_a_chunk_in_a_directory_that_never_had_one() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    assert_eq!(scan(&disks), 0);
    disks.take_news();
    machine
        .disk(0)
        .set_chunk(&id_of(b"hello").to_string(), Some(b"hello".to_vec()));
    for _ in 0..256 {
        disks.directories()[0].patrol().unwrap();
    }
    assert!(disks.take_news());
}

#[test]
fn file_in_place_of_a_damaged_chunk_counts_if_it_is_good() {
    for (can_be_moved, content, copies) in [
        (true, b"hello", 1),
        (false, b"hello", 1),
        (true, b"wrong", 0),
        (false, b"other", 0),
    ] {
        let machine = Machine::new(1);
        let disks = start(&machine);
        let id = store(&disks, b"hello");
        machine.disk(0).set_chunk(&id.to_string(), Some(b"wrong".into()));
        machine.disk(0).state().is_full = !can_be_moved;
        assert_eq!(disks.verify(id).unwrap(), [Finding::Damaged]);
        machine.disk(0).state().is_full = false;
        disks.take_news();
        machine.disk(0).set_chunk(&id.to_string(), Some(content.into()));
        for _ in 0..2 {
            disks.directories()[0].patrol().unwrap();
        }
        let found = (disks.take_news(), scan(&disks));
        assert_eq!(found, (copies > 0, copies), "{can_be_moved}, {content:?}");
    }
}

#[test]
fn series_of_damaged_chunks_is_a_fault_of_the_disk() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    for (content, fault) in [(b"one", None), (b"two", Some(DiskFault::Damaged))] {
        let id = store(&disks, content);
        machine.disk(0).set_chunk(&id.to_string(), Some(b"bad".into()));
        assert_eq!(disks.verify(id).unwrap(), [Finding::Damaged]);
        assert_eq!(disks.fault(), fault);
    }
    disks.directories()[0].save_scrub_position(0xabcd).unwrap();
    drop(disks);
    let restarted = start(&machine);
    assert_eq!(
        restarted.fault(),
        Some(DiskFault::Damaged),
        "only a sample ends it"
    );
    restarted.directories()[0].pass_sample(2);
    drop(restarted);
    let restarted = start(&machine);
    assert_eq!(
        (restarted.fault(), restarted.directories()[0].scrub_position()),
        (None, Some(0xabcd))
    );
}

#[test]
fn damaged_chunk_that_is_put_back_during_a_restart_does_not_count() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let id = store(&disks, b"hello");
    machine.disk(0).set_chunk(&id.to_string(), Some(b"wrong".into()));
    assert_eq!(disks.verify(id).unwrap(), [Finding::Damaged]);
    disks.directories()[0].patrol().unwrap();
    drop(disks);
    machine.disk(0).set_chunk(&id.to_string(), Some(b"wrong".into()));
    assert_eq!(scan(&start(&machine)), 0);
}
