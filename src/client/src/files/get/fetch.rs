//! Reads a chunk from any node that has it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use blake3::Hasher;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rand::seq::SliceRandom as _;
use tokio::time::{Instant, sleep};
use zephyrfs_cipher::{EncryptionKey, FRAME, TAG};
use zephyrfs_proto::coordinator::ChunkDetails;
use zephyrfs_runtime::panics::blocking;
use zephyrfs_tls::ChunkOperation;

use super::Downloads;
use super::content::Chunk;
use super::place::Place;
use crate::files::keys::content_size;
use crate::files::transfer::{Node, Nodes};
use crate::files::window::IN_MEMORY;
use crate::{Download, NodeClient, NodeError, Request, TransferError};

/// Attempts with a new list of nodes, while a chunk is moved or a node returns.
const ATTEMPTS: u32 = 3;

/// Maximum number of nodes that are asked for a chunk although the coordinator does not list them.
const MAX_UNLISTED: usize = 64;

/// Time without an answer after which the next node is asked too.
const HEDGE_AFTER: Duration = Duration::from_secs(2);

/// Up to this size, hashing a chunk costs less than changing threads.
pub(super) const SMALL_CHUNK: u64 = 16 << 10;

/// Reasons why nodes did not deliver a chunk, by their id.
type Failures = BTreeMap<String, String>;

/// Returns false if the frames are not authentic.
fn decrypt(key: Option<&EncryptionKey>, bytes: &mut Vec<u8>) -> bool {
    key.is_none_or(|key| key.decrypt(bytes).is_ok())
}

impl Downloads {
    /// Writes the verified content of a chunk to its place. Without one, returns it.
    pub(super) async fn fetch(
        &self,
        chunk: &Chunk,
        mut place: Option<Place>,
    ) -> Result<Vec<u8>, TransferError> {
        let mut failures = Failures::new();
        let (mut nodes, mut holders) = (self.transfer.nodes().await?, chunk.info.stored_at_nodes.clone());
        for attempt in 1..=ATTEMPTS {
            if attempt > 1 {
                nodes = self.transfer.current_nodes().await?;
                // The chunk is unknown if its file was just deleted or replaced. Nodes still have it.
                let request = Request::get(["chunks", &chunk.info.chunk_id]);
                let current = match self.transfer.look_up::<ChunkDetails>(&request).await {
                    // It is shown under a file of someone else.
                    Err(error) if error.is_forbidden() => None,
                    current => current?,
                };
                holders = current.map_or(holders, |current| current.stored_at_nodes);
            }
            let mut sources = self.sources(&nodes, &holders, attempt == ATTEMPTS);
            while let Some((node, download)) = self.open_any(&mut sources, chunk, &mut failures).await? {
                match self.receive(node, download, chunk, &mut place).await? {
                    Ok(bytes) => return Ok(bytes),
                    Err(reason) => drop(failures.insert(node.id.clone(), reason)),
                }
            }
        }
        self.check_current(chunk).await?;
        failures.retain(|node, _| holders.contains(node) || chunk.info.stored_at_nodes.contains(node));
        Err(TransferError::ChunkUnavailable {
            chunk_id: chunk.info.chunk_id.clone(),
            index: chunk.info.index.unsigned_abs().into(),
            failures: failures.into_values().collect(),
        })
    }

    /// Returns the nodes to ask, the most promising first. Unlisted nodes may have copies that do not count, for example on
    /// a read-only disk or after a drain.
    fn sources<'n>(&self, nodes: &'n Nodes, holders: &[String], with_unlisted: bool) -> VecDeque<&'n Node> {
        let is_suspect = |node: &Node| self.transfer.suspects.failure(&node.id).is_some();
        let mut sources: Vec<&Node> = holders.iter().filter_map(|id| nodes.find(id)).collect();
        if with_unlisted {
            sources.extend(nodes.all().filter(|node| !holders.contains(&node.id)));
        }
        self.transfer.files.random.draw(|rng| sources.shuffle(rng));
        sources.sort_by_cached_key(|node| {
            (
                !holders.contains(&node.id),
                is_suspect(node),
                !node.is_active,
                node.distance,
            )
        });
        sources.truncate(holders.len() + MAX_UNLISTED);
        sources.into()
    }

    /// Returns the first node that begins to send the chunk. Those that are only slower stay in `sources`.
    async fn open_any<'n>(
        &self,
        sources: &mut VecDeque<&'n Node>,
        chunk: &Chunk,
        failures: &mut Failures,
    ) -> Result<Option<(&'n Node, Download)>, TransferError> {
        let suspects = &self.transfer.suspects;
        let (mut opening, mut asked) = (FuturesUnordered::new(), Vec::new());
        loop {
            if let Some(node) = sources.pop_front() {
                if let Some(failure) = suspects.failure(&node.id).filter(|failure| failure.has_hung) {
                    failures.insert(node.id.clone(), failure.reason);
                    continue;
                }
                let client = self.client_for(node, chunk).await?;
                asked.push((node, Instant::now()));
                opening.push(async move {
                    (
                        node,
                        client
                            .get_sized(&node.address, &chunk.info.chunk_id, chunk.stored_size())
                            .await,
                    )
                });
            }
            let (node, opened) = tokio::select! {
                biased;
                Some(answer) = opening.next() => answer,
                () = sleep(HEDGE_AFTER), if !sources.is_empty() => continue,
                else => return Ok(None),
            };
            asked.retain(|(other, _)| other.id != node.id);
            match opened {
                Ok(download) => {
                    for (slower, since) in asked {
                        suspects.blame_if_silent(&slower.id, since);
                        sources.push_back(slower);
                    }
                    return Ok(Some((node, download)));
                }
                Err(error) => {
                    if !matches!(&error, NodeError::Refused { status, .. } if status.is_client_error()) {
                        suspects.blame_for(&node.id, &error);
                    }
                    // A node that finds its copy damaged sets it aside, so its first answer says more.
                    failures
                        .entry(node.id.clone())
                        .or_insert_with(|| error.to_string());
                }
            }
        }
    }

    /// Gets the ticket for one node. Most chunks come from their first node, and each ticket costs a signature.
    async fn client_for(&self, node: &Node, chunk: &Chunk) -> Result<NodeClient, TransferError> {
        let (id, place) = (&chunk.info.chunk_id, vec![(&node.id, &node.address)]);
        let error = match self
            .transfer
            .tickets(ChunkOperation::Read, (&chunk.file_id, &self.upload_id), id, place)
            .await
        {
            Ok(tickets) => return Ok(tickets.client(&node.id)),
            Err(error) => error,
        };
        // With a prefix, there are only tickets for the versions that are kept.
        if error.is_forbidden() {
            self.check_current(chunk).await?;
        }
        Err(error.into())
    }

    /// Fails if the file no longer has the chunk, which explains why that cannot be read. Without an answer, the caller's error stands.
    async fn check_current(&self, chunk: &Chunk) -> Result<(), TransferError> {
        let id = &chunk.info.chunk_id;
        if self.moment.is_none()
            && self.upload_id.is_empty()
            && let Ok(file) = self.transfer.file(&chunk.file_id).await
            && !file.is_some_and(|file| file.chunks.iter().any(|current| current.chunk_id == *id))
        {
            return Err(TransferError::NotFound(format!(
                "{} was replaced or deleted while it was read",
                chunk.file_id
            )));
        }
        Ok(())
    }

    /// Reads a chunk from one node. The inner error says why another one is needed.
    async fn receive(
        &self,
        node: &Node,
        mut download: Download,
        chunk: &Chunk,
        place: &mut Option<Place>,
    ) -> Result<Result<Vec<u8>, String>, TransferError> {
        let (suspects, expected) = (&self.transfer.suspects, chunk.hash);
        let size = chunk.stored_size();
        let held = if place.is_some() {
            size.min(IN_MEMORY.into())
        } else {
            size
        } as usize;
        let (mut bytes, mut hasher) = (Vec::with_capacity(held), Hasher::new());
        let is_good = loop {
            let part = match download.next().await {
                Ok(part) => part,
                Err(error) => {
                    suspects.blame_for(&node.id, &error);
                    // A node closes the connection instead of sending the end of a damaged chunk.
                    let hint = if error.is_stall() {
                        ""
                    } else {
                        " (its copy may be damaged)"
                    };
                    return Ok(Err(format!("{error}{hint}")));
                }
            };
            let length = bytes.len() + part.as_ref().map_or(0, bytes::Bytes::len);
            if hasher.count() + length as u64 > size {
                break false;
            }
            let is_last = part.is_none();
            if is_last && place.is_none() && size <= SMALL_CHUNK {
                break length as u64 == size
                    && blake3::hash(&bytes) == expected
                    && decrypt(chunk.key.as_ref(), &mut bytes);
            }
            if is_last || length > held {
                let (mut target, key) = (place.take(), chunk.key.clone());
                // Only a large chunk is written before it is verified. Its file is incomplete until then.
                let write = move || {
                    let offset = content_size(key.as_ref(), hasher.count());
                    let open_frame = if key.is_none() || is_last {
                        0
                    } else {
                        bytes.len() % (FRAME + TAG)
                    };
                    let rest = bytes.split_off(bytes.len() - open_frame);
                    let is_good = (hasher.update(&bytes).finalize() == expected || !is_last)
                        && decrypt(key.as_ref(), &mut bytes);
                    if let Some(place) = target.as_mut().filter(|_| is_good) {
                        place.write(offset, &bytes)?;
                        bytes.clear();
                    }
                    bytes.extend(rest);
                    Ok::<_, TransferError>((is_good, bytes, hasher, target))
                };
                let is_good;
                (is_good, bytes, hasher, *place) = blocking(write).await??;
                if is_last || !is_good {
                    break is_good && hasher.count() == size;
                }
            }
            bytes.extend_from_slice(&part.unwrap_or_default());
        };
        if is_good {
            suspects.clear(&node.id);
            return Ok(Ok(bytes));
        }
        let reason = format!("{}: the content is damaged", node.address);
        suspects.blame(&node.id, reason.clone());
        Ok(Err(reason))
    }
}
