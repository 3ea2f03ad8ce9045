//! Compaction of the state while commands are applied.

use std::sync::Arc;

use crate::tests::runtime::SimRuntime;
use futures::executor::block_on;
use openraft::type_config::AsyncRuntime;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{RECEIVER, SENDER, apply, content, digest, fill, open, send, threads, view_of};
use crate::disk::{DatabaseKind, Disk, Memory};
use crate::machine::{CompactionStep, StateStore};
use crate::tests::simulated_disk::SimulatedDisk;
use crate::tests::support::{deletion, file};
use crate::workers::{Tasks, Workers};

const SMALL_STEP: CompactionStep = CompactionStep::Copy { bytes: 1_500 };

#[test]
fn copy_contains_the_commits_between_its_steps() {
    for seed in 0..4 {
        let (disk, random) = (Memory::default(), &mut SmallRng::seed_from_u64(seed));
        block_on(async {
            let stores = [&disk, &Memory::default()].map(|disk| open(disk, RECEIVER, &threads()));
            let [compacted, untouched] = &stores;
            for store in &stores {
                if seed % 2 == 0 {
                    let newest = zephyrfs_core::encoding::Version::NEWEST;
                    store.write().header_mut().raise_version(newest, newest).unwrap();
                }
                fill(store, 60, 5).await;
            }
            let (old, mut steps) = (view_of(compacted), 0);
            let old_content = content(&old);
            let mut present = [true; 60];
            while !compacted.compact(SMALL_STEP).await.unwrap() {
                steps += 1;
                for _ in 0..3 {
                    let number = random.random_range(0..present.len());
                    let id = format!("f{number}");
                    let proposal = if present[number] {
                        deletion(&id)
                    } else {
                        file(&id, 5)
                    };
                    present[number] ^= true;
                    stores.iter().for_each(|store| apply(store, proposal.clone()));
                    if random.random_bool(0.5) {
                        compacted.flush().await.unwrap();
                    }
                }
            }
            assert!(steps > 10, "{steps}");
            assert_eq!(digest(compacted), digest(untouched));
            assert_eq!(content(&old), old_content, "readers of the old file can finish");
            compacted.close().await.unwrap();
            untouched.flush().await.unwrap();
            let reopened = open(&disk, RECEIVER, &threads());
            assert_eq!(content(&view_of(&reopened)), content(&view_of(untouched)));
            assert_eq!(digest(&reopened), digest(untouched));
        });
    }
}

#[test]
fn snapshot_from_the_leader_ends_a_compaction() {
    block_on(async {
        let disk = Memory::default();
        let (receiver, sender) = (
            open(&disk, RECEIVER, &threads()),
            open(&Memory::default(), SENDER, &threads()),
        );
        fill(&receiver, 30, 5).await;
        fill(&sender, 40, 2).await;
        assert!(!receiver.compact(SMALL_STEP).await.unwrap());
        receiver.compact(CompactionStep::Abandon).await.unwrap_err();
        assert!(!disk.exists(DatabaseKind::Incoming).unwrap());

        assert!(!receiver.compact(SMALL_STEP).await.unwrap());
        let view = view_of(&sender);
        let incoming = receiver.receive(super::id_of(&view)).await.unwrap();
        for _ in 0..2 {
            receiver.compact(SMALL_STEP).await.unwrap_err();
        }
        drop(incoming);
        send(&view, &receiver).await;
        while !receiver.compact(SMALL_STEP).await.unwrap() {}
        assert_eq!(digest(&receiver), digest(&sender));
    });
}

#[test]
#[ignore = "scripts/test slow"]
fn power_cut_during_a_compaction_keeps_all_rows() {
    let start = |disk: &SimulatedDisk| -> Arc<StateStore> {
        let workers: Arc<dyn Workers> = Arc::new(Tasks::<SimRuntime>::default());
        open(disk, RECEIVER, &workers)
    };
    for cut_after in 0.. {
        let (disk, rows, is_complete) = SimRuntime::with_seed(cut_after).block_on(async {
            let disk = SimulatedDisk::default();
            let store = start(&disk);
            fill(&store, 8, 3).await;
            let rows = digest(&store);
            disk.cut_power_after(cut_after);
            let compacted = store.compact(CompactionStep::Copy { bytes: 1 << 20 }).await;
            (disk, rows, compacted.is_ok())
        });
        for chance in 0..2 {
            let disk = disk.cut_power(cut_after * 2 + chance);
            let back = SimRuntime::with_seed(0).block_on(async { digest(&start(&disk)) });
            assert_eq!(back, rows, "power cut after {cut_after} changes");
        }
        if is_complete {
            assert!(cut_after > 50, "{cut_after}");
            break;
        }
    }
}
