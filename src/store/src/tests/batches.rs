//! Chunks that share their syncs.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::time::Instant;
use zephyrfs_runtime::shared_syncs::{NewFile as _, Syncs};
use zephyrfs_testkit::disks::Machine;

use super::{id_of, start};
use crate::disk::DiskError;
use crate::disks::{Disks, ReceivedChunk};

fn content(number: u8) -> Vec<u8> {
    vec![number; 20]
}

fn receive(disks: &Arc<Disks>, count: u8) -> Vec<ReceivedChunk> {
    let receive = |content: Vec<u8>| ReceivedChunk {
        id: id_of(&content).into(),
        chunk: disks.begin(id_of(&content), Some(20)).unwrap(),
        rest: vec![content.into()],
        is_fresh: false,
    };
    (0..count).map(content).map(receive).collect()
}

fn finish_together(chunks: Vec<ReceivedChunk>) -> Vec<Result<u64, DiskError>> {
    let syncs = Syncs::shared_by(&chunks).unwrap();
    ReceivedChunk::finish_all(chunks, &syncs)
}

#[test]
fn acknowledged_chunks_survive_an_error_or_a_power_cut_at_any_step() {
    const CHUNKS: u8 = 6;
    // A write and a rename for each, and two syncs.
    let steps = 2 * usize::from(CHUNKS) + 2;
    for (step, failures) in (1..=steps + 1).flat_map(|step| [(step, 1), (step, 1_000)]) {
        let machine = Machine::new(1);
        let (chunks, disk) = (receive(&start(&machine), CHUNKS), machine.disk(0));
        let first = disk.state().changes + step;
        disk.state().failing = first..first + failures;
        let results = finish_together(chunks);
        assert_eq!(results.iter().all(Result::is_ok), step > steps, "step {step}");
        disk.cut_power(&mut StdRng::seed_from_u64(step as u64));
        let found = disk.chunks();
        for (content, result) in (0..).map(content).zip(results) {
            match found.get(&id_of(&content).to_string()) {
                Some(found) => assert_eq!(*found, content, "step {step}"),
                None => assert!(result.is_err(), "step {step}"),
            }
        }
    }
}

#[test]
fn wrong_content_fails_only_its_chunk() {
    let machine = Machine::new(1);
    let mut chunks = receive(&start(&machine), 3);
    chunks[0].rest = vec![Bytes::from_static(b"wrong")];
    let results = finish_together(chunks);
    assert!(
        matches!(results[..], [Err(DiskError::WrongContent { .. }), Ok(20), Ok(20)]),
        "{results:?}"
    );
    assert_eq!(machine.disk(0).chunks().len(), 2);
}

#[test]
fn chunks_on_different_disks_share_no_sync() {
    assert!(Syncs::shared_by(&receive(&start(&Machine::new(2)), 100)).is_none());
}

/// Stores chunks that arrive while the disk is busy, cuts the power, and returns the number of syncs.
async fn syncs_for(machine: &Machine, count: u8) -> usize {
    let (disks, disk) = (start(machine), machine.disk(0));
    let chunks = receive(&disks, count).into_iter();
    let mut finishing: Vec<_> = chunks.map(|chunk| Box::pin(disks.finish(chunk))).collect();
    let before = {
        let busy = disk.state();
        assert!(finishing.iter_mut().all(|chunk| chunk.now_or_never().is_none()));
        busy.changes
    };
    for result in join_all(finishing).await {
        assert_eq!(result.unwrap().unwrap(), 20);
    }
    disk.cut_power(&mut StdRng::seed_from_u64(1));
    let expected = (0..count)
        .map(content)
        .map(|content| (id_of(&content).to_string(), content));
    assert_eq!(disk.chunks(), expected.collect());
    disk.state().changes - before - 2 * usize::from(count)
}

#[tokio::test(start_paused = true)]
async fn waiting_chunks_share_their_syncs_and_none_waits_for_company() {
    let began = Instant::now();
    for count in [1, 2, 100] {
        assert_eq!(syncs_for(&Machine::new(1), count).await, 2, "{count} chunks");
    }
    assert!(began.elapsed().is_zero());
}

#[tokio::test(start_paused = true)]
async fn each_chunk_is_synced_if_the_file_system_cannot_be() {
    let machine = Machine::new(1);
    machine.disk(0).state().syncs_only_files = true;
    assert_eq!(syncs_for(&machine, 100).await, 2 * 100);
}
