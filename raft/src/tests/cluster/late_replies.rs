//! Replies to log entries that have reached the leader's host, and wait there, as in the buffer of a stalled socket.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::Fuse;
use openraft::type_config::AsyncRuntime;
use rand::RngExt;
use rand::seq::SliceRandom;
use zephyrfs_proto::peer::{AppendReply, append_reply};

use super::network::{Network, now};
use crate::peers::{PeerError, Replies};
use crate::tests::runtime::SimRuntime;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Each stream continues within this time after a release, so streams overtake each other.
const MAX_RELEASE_DELAY: Duration = Duration::from_millis(30);

type Reply = Result<AppendReply, PeerError>;

struct LateReplies {
    network: Arc<Network>,
    host: String,
    incoming: Fuse<Replies<AppendReply>>,
    released: VecDeque<Reply>,
}

/// Delays replies while the network holds those of `host`. Afterwards they may be merged or reordered.
pub(super) fn delay_while_held(
    replies: Replies<AppendReply>,
    network: Arc<Network>,
    host: String,
) -> Replies<AppendReply> {
    let late = LateReplies {
        network,
        host,
        incoming: replies.fuse(),
        released: VecDeque::new(),
    };
    Box::pin(futures::stream::unfold(late, async |mut late| {
        let reply = late.next().await?;
        Some((reply, late))
    }))
}

impl LateReplies {
    async fn next(&mut self) -> Option<Reply> {
        if self.released.is_empty() {
            let reply = self.incoming.next().await?;
            if !self.network.holds_replies(&self.host) {
                return Some(reply);
            }
            let mut held = vec![reply];
            while self.network.holds_replies(&self.host) {
                self.collect(&mut held, POLL_INTERVAL).await;
            }
            let delay = MAX_RELEASE_DELAY.mul_f64(SimRuntime::thread_rng().random());
            self.collect(&mut held, delay).await;
            jumble(&mut held);
            self.released = held.into();
        }
        self.released.pop_front()
    }

    /// Adds the replies that arrive within a time.
    async fn collect(&mut self, held: &mut Vec<Reply>, duration: Duration) {
        let until = now() + duration;
        while let Ok(Some(reply)) = SimRuntime::timeout_at(until, self.incoming.next()).await {
            held.push(reply);
        }
        SimRuntime::sleep_until(until).await;
    }
}

/// Merges or reorders the acknowledgements, or leaves them as they are. Any other reply ends its stream, and stays last.
fn jumble(held: &mut Vec<Reply>) {
    let is_acknowledgement = |reply: &&Reply| {
        let outcome = reply.as_ref().ok().and_then(|reply| reply.outcome.as_ref());
        matches!(outcome, Some(append_reply::Outcome::Matching(_)))
    };
    let acknowledgements = held.iter().take_while(is_acknowledgement).count();
    let mut random = SimRuntime::thread_rng();
    match random.random_range(0..3) {
        // The last one includes the others.
        0 => drop(held.drain(..acknowledgements.saturating_sub(1))),
        1 => held[..acknowledgements].shuffle(&mut random),
        _ => {}
    }
}
