//! Disks that block their callers' threads.

use std::sync::Arc;
use std::thread;

use zephyrfs_proto::capability::DiskFault;
use zephyrfs_runtime::Random;
use zephyrfs_testkit::disks::Machine;

use super::{check, content, start, store};
use crate::disk::{DiskError, FileSystem, TICK};
use crate::disks::Disks;

#[test]
fn hung_disk_fails_alone_and_its_stuck_deletion_has_no_effect() {
    let machine = Machine::new(2);
    let disks = start(&machine);
    machine.disk(0).state().is_full = true;
    let id = store(&disks, b"on the good disk");
    machine.disk(0).state().is_full = false;
    let gate = Arc::clone(&machine.disk(0).state().gate);
    let closed = gate.write();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let stuck = Arc::clone(&disks);
    let deletion = thread::spawn(move || stuck.delete(id));
    let waited = runtime.block_on(async {
        let ticks = async {
            while disks.fault().is_none() {
                disks.tick();
                thread::yield_now();
            }
        };
        tokio::join!(biased; disks.unless_hung(std::future::pending::<()>()), ticks).0
    });
    assert!(matches!(waited, Err(DiskError::Hung)));
    assert_eq!(
        (disks.fault(), check(&disks)),
        (Some(DiskFault::Hung), vec![false, true])
    );
    store(&disks, b"new");
    assert_eq!(disks.usage().unwrap().chunks, 2);

    drop(closed);
    assert!(matches!(deletion.join().unwrap(), Err(DiskError::Hung)));
    assert_eq!(content(&disks, id).unwrap(), b"on the good disk");
    disks.tick();
    disks.tick();
    assert_eq!((check(&disks), disks.fault()), (vec![true, true], None));
}

#[test]
fn node_starts_with_a_hung_disk() {
    let machine = Machine::new(2);
    start(&machine);
    let gate = Arc::clone(&machine.disk(0).state().gate);
    let _closed = gate.write();
    let files: Arc<dyn FileSystem> = Arc::new(machine.clone());
    let disks = Disks::open(&files, &machine.roots(), None, None, TICK, Random::default()).unwrap();
    assert_eq!((disks.node_id(), check(&disks)), (Some("n"), vec![false, true]));
}
