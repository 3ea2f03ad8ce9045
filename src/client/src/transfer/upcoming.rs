//! Gets the tickets of many reads with one request, if the reads are known before they begin.

use std::collections::{HashMap, VecDeque};

use tokio::sync::Mutex;
use tokio::time::Instant;
use zephyrfs_api_client::NodeClient;
use zephyrfs_proto::coordinator::ChunkOnNode;
use zephyrfs_tls::ChunkOperation;

use super::Transfer;
use super::tickets::{MAX_KEPT, MAX_TICKETS};

/// Places before the wanted one that a request includes.
const OVERLAP: usize = 32;

/// The copies that a call will read.
#[derive(Default)]
pub(crate) struct UpcomingReads(Mutex<Upcoming>);

#[derive(Default)]
struct Upcoming {
    /// In the order of the reads.
    places: Vec<ChunkOnNode>,
    /// The last two responses, because reads that run at the same time may need both.
    issued: VecDeque<(Instant, HashMap<ChunkOnNode, NodeClient>)>,
}

impl UpcomingReads {
    pub(crate) fn of(places: Vec<ChunkOnNode>) -> Self {
        Self(Mutex::new(Upcoming {
            places,
            issued: VecDeque::new(),
        }))
    }
}

impl Upcoming {
    fn find(&self, wanted: &[ChunkOnNode]) -> Option<Vec<NodeClient>> {
        let recent = || self.issued.iter().filter(|(since, _)| since.elapsed() < MAX_KEPT);
        let client = |place| recent().find_map(|(_, tickets)| tickets.get(place).cloned());
        wanted.iter().map(client).collect()
    }

    /// Returns the places that one request should name; `None` if a wanted one was not expected.
    fn next_places(&self, wanted: &[ChunkOnNode]) -> Option<Vec<ChunkOnNode>> {
        let chunk = wanted.first()?;
        let is_of_chunk =
            |place: &ChunkOnNode| place.chunk_id == chunk.chunk_id && place.file_id == chunk.file_id;
        let start = self.places.iter().position(is_of_chunk)?;
        // Reads that begin together ask in any order.
        let places = self
            .places
            .iter()
            .skip(start.saturating_sub(OVERLAP))
            .take(MAX_TICKETS);
        let places: Vec<_> = places.cloned().collect();
        wanted
            .iter()
            .all(|place| places.contains(place))
            .then_some(places)
    }
}

impl Transfer {
    /// Returns the clients for an expected read. With `None`, the read asks for its own tickets, and gets the reason for a refusal.
    pub(super) async fn upcoming_tickets(&self, wanted: &[ChunkOnNode]) -> Option<Vec<NodeClient>> {
        let mut upcoming = self.upcoming.0.lock().await;
        if let Some(clients) = upcoming.find(wanted) {
            return Some(clients);
        }
        let places = upcoming.next_places(wanted)?;
        match self.issue(ChunkOperation::Read, places.clone()).await {
            Ok(clients) => {
                upcoming.issued.truncate(1);
                upcoming
                    .issued
                    .push_front((Instant::now(), places.into_iter().zip(clients).collect()));
            }
            Err(error) => {
                tracing::debug!(%error, "Cannot get the tickets of several files; each asks for its own");
                upcoming.places.clear();
            }
        }
        upcoming.find(wanted)
    }
}
