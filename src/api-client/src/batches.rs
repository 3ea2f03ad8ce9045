//! Lets small transfers with one node share a request.
//!
//! A batch only saves work. If it fails or is slow, its transfers are repeated one by one, with their usual timeouts and errors.
//! That also covers nodes without batches.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::{StatusCode, Url};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use zephyrfs_proto::batch::{self, Item, MAX_ITEMS, MAX_MESSAGE, Reply};

use crate::transport::Http;

/// With up to this many transfers at a time, none waits for others.
const MAX_ALONE: usize = 2;

/// Time for which further ones are collected.
const COLLECT_FOR: Duration = Duration::from_millis(1);

/// Time without batches after one has failed.
const PAUSE: Duration = Duration::from_secs(120);

/// What the transfers of a batch have in common. Each has its own ticket, but they share the identities of a connection.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct BatchKey {
    pub(crate) url: Url,
    pub(crate) server_name: Option<Arc<str>>,
    /// Reads must not wait for syncs.
    pub(crate) is_write: bool,
}

#[derive(Default)]
pub(crate) struct Batches(Mutex<HashMap<BatchKey, Arc<Lane>>>);

/// The small transfers with one destination. Each holds a reference while it runs.
pub(crate) struct Lane {
    url: Url,
    waiting: Mutex<Vec<(Item, oneshot::Sender<Reply>)>>,
    state: Mutex<LaneState>,
}

#[derive(Default)]
enum LaneState {
    #[default]
    Untried,
    /// The node may be old or hang, so it gets one batch at a time until it has answered one.
    Trying,
    Works,
    FailedAt(Instant),
}

impl std::fmt::Debug for Batches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Batches").finish_non_exhaustive()
    }
}

impl Batches {
    pub(crate) fn enter(&self, destination: BatchKey) -> Arc<Lane> {
        let mut lanes = self.0.lock();
        if let Some(lane) = lanes.get(&destination) {
            return Arc::clone(lane);
        }
        lanes.retain(|_, lane| Arc::strong_count(lane) > 1 || lane.is_paused());
        let lane = Arc::new(Lane {
            url: destination.url.clone(),
            waiting: Mutex::default(),
            state: Mutex::default(),
        });
        lanes.insert(destination, Arc::clone(&lane));
        lane
    }
}

impl Lane {
    fn is_paused(&self) -> bool {
        match *self.state.lock() {
            LaneState::Untried | LaneState::Works => false,
            LaneState::Trying => true,
            LaneState::FailedAt(at) => at.elapsed() < PAUSE,
        }
    }

    /// Returns `None` if the item needs a request of its own.
    pub(crate) async fn send(self: &Arc<Self>, item: Item, http: Http, within: Duration) -> Option<Reply> {
        // `Batches` holds one reference.
        if Arc::strong_count(self) - 1 <= MAX_ALONE || self.is_paused() {
            return None;
        }
        let (sender, reply) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            if waiting.len().is_multiple_of(MAX_ITEMS) {
                tokio::spawn(Arc::clone(self).collect(http, within));
            }
            waiting.push((item, sender));
        }
        reply
            .await
            .ok()
            .filter(|reply| reply.status != u32::from(StatusCode::PAYLOAD_TOO_LARGE.as_u16()))
    }

    /// Sends one batch. It runs as a task, so that no caller's cancellation affects the others.
    async fn collect(self: Arc<Self>, http: Http, within: Duration) {
        sleep(COLLECT_FOR).await;
        let (items, senders): (Vec<_>, Vec<_>) = {
            let mut waiting = self.waiting.lock();
            let count = waiting.len().min(MAX_ITEMS);
            waiting
                .drain(..count)
                .filter(|(_, sender)| !sender.is_closed())
                .unzip()
        };
        if items.len() < 2 || self.is_paused() {
            return;
        }
        if let state @ (LaneState::Untried | LaneState::FailedAt(_)) = &mut *self.state.lock() {
            *state = LaneState::Trying;
        }
        match timeout(within, self.exchange(&http, &items)).await {
            Ok(Ok(replies)) => {
                *self.state.lock() = LaneState::Works;
                for (sender, reply) in senders.into_iter().zip(replies) {
                    let _caller_left = sender.send(reply);
                }
            }
            failure => {
                tracing::debug!(?failure, url = %self.url, "A batch failed; its chunks are transferred one by one");
                *self.state.lock() = LaneState::FailedAt(Instant::now());
            }
        }
    }

    /// Returns no replies if the node is too busy.
    async fn exchange(
        &self,
        http: &Http,
        items: &[Item],
    ) -> Result<Vec<Reply>, Box<dyn std::error::Error + Send + Sync>> {
        let request = http
            .client
            .post(self.url.clone())
            .query(&[("chunks", items.len())]);
        let response = http.send(request.body(batch::encode(items))).await?;
        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            return Ok(Vec::new());
        }
        let mut response = response.error_for_status()?;
        let mut body = Vec::new();
        while let Some(part) = response.chunk().await? {
            body.extend_from_slice(&part);
            if body.len() > items.len() * MAX_MESSAGE {
                return Err("the response is too long".into());
            }
        }
        Ok(batch::decode(body.into(), items.len()).ok_or("the response is invalid")?)
    }
}
