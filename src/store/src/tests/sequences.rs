//! Acknowledged chunks survive power cuts and faults at any point, and no incomplete chunk is ever visible.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zephyrfs_testkit::disks::Machine;

use super::{check, content, id_of, open, scan, start, start_after, store, try_store};
use crate::disk::Mounts;
use crate::disks::Disks;

const CHUNKS: u8 = 20;

fn chunk(number: u8) -> Vec<u8> {
    vec![number; 100 + usize::from(number)]
}

fn assert_intact(disks: &Disks, acknowledged: &BTreeSet<u8>) {
    for number in 0..CHUNKS {
        match content(disks, id_of(&chunk(number))) {
            Some(found) => assert_eq!(found, chunk(number)),
            None => assert!(!acknowledged.contains(&number), "chunk {number} is lost"),
        }
    }
}

/// Lets `length` changes of a new disk fail, beginning with each change in turn, and then cuts the power.
fn fail_at_each_change(length: usize) {
    for first in 1.. {
        println!("change {first}");
        let machine = Machine::new(1);
        let disk = machine.disk(0);
        disk.state().failing = first..first + length;
        let disks = open(&machine, None, None);
        let mut acknowledged = BTreeSet::new();
        if disks.recall(&Mounts::default()).is_ok() {
            disks.set_cluster("cluster");
            acknowledged.extend(
                [0, 1, 0, 2]
                    .into_iter()
                    .filter(|number| try_store(&disks, &chunk(*number)).is_ok()),
            );
        }
        if disk.state().changes < first {
            assert!(first > 256 && acknowledged.len() == 3);
            break;
        }
        disk.cut_power(&mut StdRng::seed_from_u64(first as u64));
        let restarted = open(&machine, None, None);
        assert!(acknowledged.is_empty() || restarted.node_id() == disks.node_id());
        restarted.recall(&Mounts::default()).unwrap();
        assert_intact(&restarted, &acknowledged);
        store(&restarted, b"next");
    }
}

#[test]
fn power_cut_at_each_change_loses_no_acknowledged_chunk() {
    fail_at_each_change(1_000_000);
}

#[test]
fn failure_of_each_write_and_sync_loses_no_acknowledged_chunk() {
    fail_at_each_change(1);
}

#[test]
#[ignore = "scripts/test slow"]
fn overlapping_faults_lose_nothing_and_write_nothing_below_mount_points() {
    let mut stored = 0;
    for seed in 0..40 {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let machine = Machine::new(2);
        let all = [machine.disk(0), machine.disk(1)];
        let (mut disks, mut acknowledged) = (start(&machine), BTreeSet::new());
        for _ in 0..150 {
            let (at, number) = (random.random_range(0..2), random.random_range(0..CHUNKS));
            let is_bad = random.random_bool(0.3);
            match random.random_range(0..16) {
                0 => all[at].state().is_full = is_bad,
                1 => all[at].state().is_read_only = is_bad,
                2 => drop(machine.mount(at, (!is_bad).then(|| all[at].clone()))),
                3 => {
                    let next = all[at].state().changes + usize::from(number);
                    all[at].state().failing = next..next + 3;
                }
                4 => {
                    all.iter()
                        .filter(|_| is_bad)
                        .for_each(|disk| disk.cut_power(&mut random));
                    disks = start_after(&machine, &disks.mounts());
                }
                5 | 6 => drop(check(&disks)),
                7 => {
                    disks.set_cluster(&number.to_string());
                    disks.verify(id_of(&chunk(number))).unwrap();
                    let _may_fail = disks.directories()[at].save_scrub_position(number.into());
                }
                8 => {
                    acknowledged.remove(&number);
                    let _may_fail = disks.delete(id_of(&chunk(number)));
                }
                _ => acknowledged.extend(try_store(&disks, &chunk(number)).map(|_| number)),
            }
        }
        for (at, disk) in all.iter().enumerate() {
            machine.mount(at, None);
            assert_eq!(
                machine.disk(at).state().changes,
                0,
                "written below the mount point"
            );
            machine.mount(at, Some(disk.clone()));
            let mut disk = disk.state();
            (disk.is_full, disk.is_read_only, disk.failing) = (false, false, 0..0);
        }
        assert_eq!(check(&disks), [true, true]);
        assert_intact(&disks, &acknowledged);
        let tracked = disks.usage();
        assert!(scan(&disks) >= acknowledged.len());
        assert_eq!(tracked, disks.usage(), "the totals equal a recount");
        stored += acknowledged.len();
    }
    assert!(stored > 400, "only {stored} chunks were stored");
}
