//! Returns the result of a log entry from openraft to its proposer.
//!
//! The responder holds the admission permits, so that a command counts as pending for as long as it takes memory, even
//! if its proposer has stopped waiting. The engine creates one for each entry, and openraft calls it.

use std::sync::Arc;

use openraft::async_runtime::{Oneshot, OneshotSender};
use openraft::raft::responder::Responder;
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::LogIdOf;
use openraft::{OptionalSend, RaftTypeConfig};
use tokio::sync::OwnedSemaphorePermit;

use crate::timeline::Timeline;

type Sender<R, T> = <<R as AsyncRuntime>::Oneshot as Oneshot>::Sender<T>;
type Receiver<R, T> = <<R as AsyncRuntime>::Oneshot as Oneshot>::Receiver<T>;

/// Sends the result of an entry and releases the admission permits of its commands.
pub struct CommandResponder<R: AsyncRuntime, T: OptionalSend> {
    sender: Sender<R, T>,
    permits: Vec<Arc<OwnedSemaphorePermit>>,
    timelines: Vec<Arc<Timeline>>,
}

impl<R: AsyncRuntime, T: OptionalSend> CommandResponder<R, T> {
    /// Creates a responder, and the receiver of the result.
    pub(crate) fn new(
        permits: Vec<Arc<OwnedSemaphorePermit>>,
        timelines: Vec<Arc<Timeline>>,
    ) -> (Self, Receiver<R, T>) {
        let (sender, receiver) = R::Oneshot::channel();
        let responder = Self {
            sender,
            permits,
            timelines,
        };
        (responder, receiver)
    }
}

impl<C, T> Responder<C, T> for CommandResponder<C::AsyncRuntime, T>
where
    C: RaftTypeConfig,
    T: OptionalSend + 'static,
{
    fn on_commit(&mut self, _: LogIdOf<C>) {
        self.timelines.iter().for_each(|timeline| timeline.committed());
    }

    fn on_complete(self, result: T) {
        let Self { sender, permits, .. } = self;
        drop(permits);
        // The proposer may have stopped waiting.
        drop(sender.send(result));
    }
}
