//! Power cuts at every write during transfer and installation of a snapshot.

use std::sync::Arc;

use crate::tests::runtime::SimRuntime;
use openraft::type_config::AsyncRuntime;

use super::{
    Content, RECEIVER, SENDER, content, digest, fill, id_of, open, parts_after, receive_parts, threads,
    view_of,
};
use crate::disk::Memory;
use crate::machine::SnapshotView;
use crate::tests::simulated_disk::SimulatedDisk;
use crate::workers::{Tasks, Workers};

fn tasks() -> Arc<dyn Workers> {
    Arc::new(Tasks::<SimRuntime>::default())
}

/// Receives and installs a snapshot until the power is cut. Returns true if the installation was reported as
/// successful.
async fn receive_and_install(view: &SnapshotView, disk: &SimulatedDisk, cut_after: u64) -> bool {
    let receiver = open(disk, RECEIVER, &tasks());
    disk.cut_power_after(cut_after);
    let Ok(incoming) = receiver.receive(id_of(view)).await else {
        return false;
    };
    let Ok(snapshot) = receive_parts(incoming, parts_after(view, None).await).await else {
        return false;
    };
    let header = snapshot.header().unwrap();
    let installed = receiver.install(snapshot, header).await.is_ok();
    // Fails after a power cut.
    let _ = receiver.close().await;
    installed
}

#[test]
fn power_cut_leaves_the_old_or_the_new_state() {
    let (old, new, view) = futures::executor::block_on(async {
        let old = open(&Memory::default(), RECEIVER, &threads());
        fill(&old, 4, 3).await;
        let sender = open(&Memory::default(), SENDER, &threads());
        fill(&sender, 12, 5).await;
        (digest(&old), digest(&sender), view_of(&sender))
    });
    let new_content = content(&view);
    let (mut cut_after, mut old_count, mut new_count, mut unreported) = (0, 0, 0, 0);
    loop {
        let sent = view.with_workers(tasks());
        let (disk, installed, completed) = SimRuntime::with_seed(cut_after).block_on(async {
            let disk = SimulatedDisk::default();
            let receiver = open(&disk, RECEIVER, &tasks());
            fill(&receiver, 4, 3).await;
            receiver.close().await.unwrap();
            drop(receiver);
            let before = disk.changes();
            let installed = receive_and_install(&sent, &disk, cut_after).await;
            let completed = disk.changes() - before < cut_after;
            (disk, installed, completed)
        });
        for chance in 0..4 {
            let back = restart(&disk.cut_power(cut_after * 4 + chance), &new, &new_content);
            let (is_old, is_new) = (back == old, back == new);
            assert!(
                is_old || is_new,
                "power cut after {cut_after} changes: mixed state {back}"
            );
            assert!(
                is_new || !installed,
                "power cut after {cut_after} changes: a successful installation is lost"
            );
            old_count += u32::from(is_old);
            new_count += u32::from(is_new);
            unreported += u32::from(is_new && !installed);
        }
        if completed {
            break;
        }
        cut_after += 1;
    }
    assert!(
        cut_after > 50 && old_count > 100,
        "{cut_after} power cuts, old state {old_count} times"
    );
    assert!(new_count > 4, "new state only {new_count} times");
    assert!(
        unreported > 0 && unreported < new_count,
        "{unreported} of {new_count} installations were durable but not reported"
    );
}

/// Returns the digest of the state on a disk after a restart, and checks that the state is writable.
fn restart(disk: &SimulatedDisk, new: &str, new_content: &Content) -> String {
    SimRuntime::with_seed(0).block_on(async {
        let store = open(disk, RECEIVER, &tasks());
        let back = digest(&store);
        if back == new {
            assert_eq!(&content(&view_of(&store)), new_content);
        }
        super::apply(&store, crate::tests::support::node("later"));
        store.flush().await.unwrap();
        back
    })
}
