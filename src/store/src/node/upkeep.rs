//! Finds failed disks and bad chunks in the background, while other copies exist.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt as _, stream};
use rand::RngExt as _;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use zephyrfs_agent::Storage as _;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::panics::{blocking, supervise};

use super::holding::Inspection;
use super::{ChunkError, DEFAULT_HEARTBEAT, Node, unanswered};
use crate::chunk_id::ChunkId;
use crate::disk::{Directory, TICK};

/// Delay before another attempt to use a disk.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// After damage, a disk is read until this many chunks in a row are good for each damaged one. Damage comes in clusters, so much of it needs a full pass.
const SAMPLE: u64 = 200;

/// A disk rests once it has not been used for this long.
const IDLE_TIME: Duration = Duration::from_mins(1);

/// It is then woken after this time, for a check and a part of the scrub. So a dead disk counts as healthy for no longer.
const REST_TIME: Duration = Duration::from_hours(1);

/// A scrub with this period or a shorter one leaves a disk no rest.
const SHORT_SCRUB: Duration = Duration::from_hours(24);

/// Suspect chunks that are examined at the same time.
const EXAMINATIONS: usize = 4;

/// Runs until the future is dropped. Each disk has its own jobs, so that a slow one delays neither others nor heartbeats.
pub(crate) async fn keep_up(node: &Node, scrub_period: Duration) {
    let of_disks = node.disks.directories().iter().map(|directory| async move {
        tokio::join!(
            supervise("disk check", || watch(
                node,
                directory,
                scrub_period > SHORT_SCRUB
            )),
            supervise("scrub", || scrub(node, directory, scrub_period)),
            supervise("sample", || sample_after_damage(node, directory)),
        );
    });
    let deadlines = async || loop {
        sleep(TICK).await;
        node.disks.tick();
    };
    tokio::join!(
        supervise("disk deadlines", deadlines),
        join_all(of_disks),
        supervise("failed reads", || examine_suspects(node))
    );
}

async fn watch(node: &Node, directory: &Arc<Directory>, allows_rest: bool) {
    let mut heartbeat = node.heartbeat.subscribe();
    let mut woken_at = Instant::now();
    loop {
        if directory.take_use() || woken_at.elapsed() >= REST_TIME {
            woken_at = Instant::now();
        }
        let is_idle = allows_rest && woken_at.elapsed() >= IDLE_TIME;
        let directory = Arc::clone(directory);
        let process = Arc::clone(&node.process);
        let checked = node.on_disks(move |disks| {
            let rests = is_idle && directory.may_rest();
            directory.set_resting(rests);
            if !rests {
                disks.check(&directory)?;
                disks.save_seen(&directory, || process.seen());
            } else if !directory.has_space_changed() {
                return Ok(());
            }
            directory.patrol()
        });
        let delay = match checked.await {
            Ok(Ok(())) => DEFAULT_HEARTBEAT.min(*heartbeat.borrow()),
            Ok(Err(_)) | Err(_) => RETRY_DELAY,
        };
        let _has_changed = timeout(delay, heartbeat.changed()).await;
    }
}

/// Reads all chunks of a disk once in each `period`.
async fn scrub(node: &Node, directory: &Arc<Directory>, period: Duration) {
    loop {
        if let Err(error) = scrub_while_usable(node, directory, period).await {
            tracing::warn!(%error, "The scrub was interrupted, and will continue");
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Goes through the ids in equal steps, and records each step on the disk. Steps that are due during a rest follow after it.
async fn scrub_while_usable(
    node: &Node,
    directory: &Arc<Directory>,
    period: Duration,
) -> Result<(), ChunkError> {
    let width: u16 = if period > SHORT_SCRUB { 1 } else { 256 };
    let mut steps = interval((period / (1 << 16) * width.into()).max(Duration::from_millis(1)));
    if period <= SHORT_SCRUB {
        steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    }
    let disk = Arc::clone(directory);
    // A random start reaches all chunks in the end, even if the position can never be saved.
    let mut position = blocking(move || disk.scrub_position())
        .await?
        .unwrap_or_else(|| node.disks.random.draw(|rng| rng.random()))
        / width
        * width;
    let (mut listed, mut ids) = (None, Vec::new());
    while directory.is_usable() {
        let [prefix, _] = position.to_be_bytes();
        if listed.replace(prefix) != Some(prefix) {
            let disk = Arc::clone(directory);
            ids = blocking(move || disk.to_scrub(prefix)).await??;
        }
        for name in ids
            .iter()
            .filter(|name| name.chunk.position() / width == position / width)
        {
            examine(node, name.chunk).await;
        }
        position = position.wrapping_add(width);
        let disk = Arc::clone(directory);
        if let Err(error) = blocking(move || disk.save_scrub_position(position)).await? {
            tracing::debug!(%error, "Cannot save the position of the scrub");
        }
        let finished_at = Instant::now();
        let has_caught_up = steps.tick().await > finished_at;
        while has_caught_up && directory.is_resting() {
            sleep(TICK).await;
        }
    }
    Ok(())
}

/// Damage seldom comes alone, and the scrub may take weeks to find the rest.
async fn sample_after_damage(node: &Node, directory: &Arc<Directory>) {
    let mut damage = node.damage.subscribe();
    loop {
        while directory.damaged() == 0 || !directory.is_usable() {
            // Damage from before a restart, or on a disk that cannot be used, is not announced.
            let _has_changed = timeout(RETRY_DELAY, damage.changed()).await;
        }
        if let Err(error) = sample(node, directory).await {
            tracing::warn!(%error, "Cannot look for further damage yet");
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Reads chunks until enough in a row are good, or all were read, and records the amount of damage that this covers.
async fn sample(node: &Node, directory: &Arc<Directory>) -> Result<(), ChunkError> {
    let first: u8 = node.disks.random.draw(|rng| rng.random());
    let (mut damaged, mut good) = (directory.damaged(), 0);
    'disk: for prefix in (0..=u8::MAX).map(|step| first.wrapping_add(step)) {
        let disk = Arc::clone(directory);
        for chunk in blocking(move || disk.scan(prefix)).await?? {
            examine(node, chunk.id.chunk).await;
            let before = std::mem::replace(&mut damaged, directory.damaged());
            good = if damaged == before { good + 1 } else { 0 };
            if good >= SAMPLE.saturating_mul(damaged) {
                break 'disk;
            }
        }
        // Such a disk lists no chunks, which proves nothing.
        if !directory.is_usable() {
            return Ok(());
        }
    }
    let disk = Arc::clone(directory);
    Ok(blocking(move || disk.pass_sample(damaged)).await?)
}

async fn examine_suspects(node: &Node) {
    let mut suspects = node.suspects.subscribe();
    while suspects.wait_for(|ids| !ids.is_empty()).await.is_ok() {
        let ids = node.suspects.send_replace(Default::default());
        stream::iter(ids)
            .for_each_concurrent(EXAMINATIONS, |id| examine(node, id))
            .await;
    }
}

/// Reads a chunk, and reports it if it is damaged or missing, or if its size needs correcting.
async fn examine(node: &Node, id: ChunkId) {
    let _lock = node.locks.lock(id).await;
    let has_wrong_size = node.wrong_sizes.lock().remove(&id);
    let examined = match node.inspect(id).await {
        Ok(Inspection {
            holding: Some(holding),
            ..
        }) if has_wrong_size => node.report(holding).await,
        Ok(Inspection {
            holding: None,
            has_lost_file: false,
        }) => report_if_lost(node, id).await,
        verified => verified.map(drop),
    };
    if let Err(error) = examined {
        tracing::warn!(%error, chunk_id = %id, "Cannot check or report a chunk yet");
    }
}

/// Reports an absent chunk if the coordinator counts on it. Clients also ask for chunks that have not arrived yet.
async fn report_if_lost(node: &Node, id: ChunkId) -> Result<(), ChunkError> {
    // Only the inventory can tell the loss of single chunks from that of a disk.
    let is_listing = node.is_listing.load(Ordering::Relaxed);
    let is_confirmed = is_confirmed(node, id).await;
    if matches!(is_confirmed, Ok(false)) {
        return Ok(());
    }
    // A scan that misses chunks causes an inventory. That finds further losses, and is repeated until it arrives.
    let is_lost = node.on_disks(move |disks| {
        // The chunk may be on a disk that is away. The coordinator has its own delays for that.
        let has_all_disks =
            || disks.fault().is_none() && disks.directories().iter().all(|directory| directory.is_current());
        let had_all_disks = has_all_disks();
        // Such a disk may have returned while the coordinator answered, so only this scan proves the absence.
        disks
            .scan(id.prefix())
            .map(|chunks| had_all_disks && has_all_disks() && chunks.iter().all(|chunk| chunk.id.chunk != id))
    });
    if is_lost.await?? && !is_listing && is_confirmed? {
        node.metrics.damaged.inc();
        tracing::error!(chunk_id = %id, "A chunk is missing, and is copied from another node; find out what deleted it");
        node.report_reduction(id, None).await?;
    }
    Ok(())
}

/// Returns true if the coordinator has a confirmed copy on this node.
async fn is_confirmed(node: &Node, id: ChunkId) -> Result<bool, ChunkError> {
    // A chunk with a voucher is reported late. Its loss must end the voucher too.
    node.recorded(node.confirmations.flush().await, ChunkError::Unanswered)?;
    let own = node.id();
    // This question is cheaper, but its answer includes copies that are only assigned.
    if !node
        .look_up(id)
        .await?
        .chunk
        .is_some_and(|chunk| chunk.stored_at_nodes.contains(&own))
    {
        return Ok(false);
    }
    let links = node.links();
    let question = wire::ExplainChunkRequest {
        chunk_id: id.to_string(),
    };
    let explained = links.coordinators.call(question, async |mut client, request| {
        client.explain_chunk(request).await
    });
    let copies = explained.await.map_err(|error| unanswered(&error))?.replicas;
    Ok(copies
        .iter()
        .any(|copy| copy.node_id == own && copy.state == "stored"))
}
