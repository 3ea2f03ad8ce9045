//! Queue of heartbeats whose senders wait for the recording, because it makes their inactive nodes active again.
//!
//! They are recorded in batches, because after an outage all nodes return at once.

use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::units::AppliedIndex;

use super::pending::ReceivedBeat;
use crate::base::ServiceError;

/// Result of recording a heartbeat.
pub(super) type Answer = Result<AppliedIndex, ServiceError>;

/// A heartbeat with the channel for its result.
#[derive(Debug)]
pub(super) struct UrgentBeat {
    pub(super) node: NodeId,
    pub(super) beat: ReceivedBeat,
    pub(super) answer: oneshot::Sender<Answer>,
}

/// Bounded queue of heartbeats with waiting senders.
#[derive(Debug)]
pub(crate) struct UrgentBeats {
    queue: Mutex<Queue>,
    arrived: Notify,
    capacity: usize,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<UrgentBeat>,
    is_closed: bool,
}

impl UrgentBeats {
    /// Creates a queue for `capacity` heartbeats.
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            queue: Mutex::new(Queue::default()),
            arrived: Notify::new(),
            capacity,
        }
    }

    /// Queues several heartbeats together and waits for all results, which are in the same order.
    pub(crate) async fn record_all(&self, beats: Vec<(NodeId, ReceivedBeat)>) -> Vec<Answer> {
        let answered: Vec<_> = beats
            .into_iter()
            .map(|(node, beat)| self.enqueue(node, beat))
            .collect();
        self.arrived.notify_one();
        join_all(answered).await
    }

    /// Queues a heartbeat. The returned future waits for the result.
    fn enqueue(&self, node: NodeId, beat: ReceivedBeat) -> impl Future<Output = Answer> + use<> {
        let (answer, answered) = oneshot::channel();
        let queued = self.push(UrgentBeat { node, beat, answer });
        async move {
            queued?;
            answered.await.unwrap_or_else(|_| Err(stopping()))
        }
    }

    fn push(&self, waiting: UrgentBeat) -> Result<(), ServiceError> {
        let mut queue = self.queue();
        if queue.is_closed {
            return Err(stopping());
        }
        if queue.waiting.len() >= self.capacity {
            return Err(ServiceError::Overloaded {
                reason: "too many heartbeats of inactive nodes are waiting; retry in a moment".to_owned(),
            });
        }
        queue.waiting.push(waiting);
        Ok(())
    }

    /// Waits until a heartbeat is queued.
    pub(super) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// Takes all queued heartbeats.
    pub(super) fn take(&self) -> Vec<UrgentBeat> {
        std::mem::take(&mut self.queue().waiting)
    }

    /// Rejects further heartbeats, since the flusher has stopped.
    pub(super) fn close(&self) {
        self.queue().is_closed = true;
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }
}

fn stopping() -> ServiceError {
    ServiceError::Unavailable {
        reason: "this replica is stopping; send the heartbeat to another one".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::NodeStats;
    use zephyrfs_core::units::AppliedIndex;

    use super::{ReceivedBeat, UrgentBeats};
    use crate::base::ServiceError;

    async fn record(urgent: &UrgentBeats) -> super::Answer {
        urgent
            .record_all(vec![(NodeId::from("a"), beat())])
            .await
            .remove(0)
    }

    fn beat() -> ReceivedBeat {
        ReceivedBeat {
            received: Instant::now(),
            stats: NodeStats::default(),
        }
    }

    #[tokio::test]
    async fn sender_receives_the_result() {
        let urgent = UrgentBeats::new(1);
        let recorded = async {
            urgent.arrived().await;
            for waiting in urgent.take() {
                assert_eq!(waiting.node, NodeId::from("a"));
                waiting.answer.send(Ok(AppliedIndex::new(5))).unwrap();
            }
        };
        let (answer, ()) = tokio::join!(record(&urgent), recorded);
        assert_eq!(answer, Ok(AppliedIndex::new(5)));
    }

    #[tokio::test]
    async fn batch_is_queued_together_and_answered_individually() {
        let urgent = UrgentBeats::new(2);
        let beats = ["a", "b", "c"].map(|id| (NodeId::from(id), beat()));
        let recorded = async {
            urgent.arrived().await;
            let waiting = urgent.take();
            assert_eq!(waiting.len(), 2, "as many as the queue holds");
            for (waiting, index) in waiting.into_iter().zip(5..) {
                waiting.answer.send(Ok(AppliedIndex::new(index))).unwrap();
            }
        };
        let (answers, ()) = tokio::join!(urgent.record_all(beats.to_vec()), recorded);
        assert_eq!(answers[..2], [Ok(AppliedIndex::new(5)), Ok(AppliedIndex::new(6))]);
        assert!(
            matches!(answers[2], Err(ServiceError::Overloaded { .. })),
            "{answers:?}"
        );
    }

    #[tokio::test]
    async fn full_or_closed_queue_rejects_immediately() {
        let full = UrgentBeats::new(0);
        let answer = record(&full).await;
        assert!(
            matches!(answer, Err(ServiceError::Overloaded { .. })),
            "{answer:?}"
        );

        let closed = UrgentBeats::new(1);
        closed.close();
        let answer = record(&closed).await;
        assert!(
            matches!(answer, Err(ServiceError::Unavailable { .. })),
            "{answer:?}"
        );
    }
}
