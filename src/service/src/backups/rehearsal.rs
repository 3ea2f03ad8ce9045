//! Passes the calls of nodes to the dry run of a recovery, while the cluster runs.
//!
//! Nodes may accept no connections, and call only their replicas. The replica needs no key for this, and stores nothing.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::{BackupLabel, MAX_REPORTED, PART_BYTES};
use zephyrfs_runtime::clock;

use crate::base::{RequestContext, ServiceError, validate};

/// Time for which the dry run waits for the call of a node.
const POLL_TIME: Duration = Duration::from_secs(1);
/// Time for which a node waits for the answer. Otherwise it calls again after its next heartbeat.
const ANSWER_TIME: Duration = Duration::from_secs(3);
/// A dry run that has not asked for this long has ended.
const IDLE_TIME: Duration = Duration::from_secs(5);
const MAX_CALLS: usize = 64;
const MAX_ID_BYTES: usize = 4_096;

/// The calls of nodes that wait for a dry run.
#[derive(Default)]
pub struct Rehearsal {
    state: Mutex<State>,
    has_call: Notify,
}

#[derive(Default)]
struct State {
    asked_at: Option<Instant>,
    last_number: u64,
    calls: VecDeque<Call>,
}

struct Call {
    number: u64,
    /// `None` once it was passed on.
    offer: Option<wire::ReturnBackupRequest>,
    answer: oneshot::Sender<wire::ReturnBackupResponse>,
}

impl Rehearsal {
    /// Returns true while a dry run asks this replica.
    pub fn is_running(&self) -> bool {
        let asked_at = self.state.lock().asked_at;
        asked_at.is_some_and(|asked_at| clock::since(asked_at) < IDLE_TIME)
    }

    /// Delivers the dry run's answer to a node, and returns the next call.
    pub async fn exchange(&self, request: wire::RehearseRecoveryRequest) -> wire::RehearseRecoveryResponse {
        self.answer(request);
        let waiting = async {
            loop {
                match self.next_call() {
                    Some(call) => return call,
                    None => self.has_call.notified().await,
                }
            }
        };
        timeout(POLL_TIME, waiting).await.unwrap_or_default()
    }

    fn answer(&self, request: wire::RehearseRecoveryRequest) {
        let mut state = self.state.lock();
        state.asked_at = Some(clock::now());
        let position = state.calls.iter().position(|call| call.number == request.call);
        if let Some(call) = position.and_then(|position| state.calls.remove(position)) {
            // The node may have given up.
            drop(call.answer.send(request.answer.unwrap_or_default()));
        }
    }

    fn next_call(&self) -> Option<wire::RehearseRecoveryResponse> {
        let mut state = self.state.lock();
        let call = state.calls.iter_mut().find(|call| call.offer.is_some())?;
        Some(wire::RehearseRecoveryResponse {
            call: call.number,
            offer: call.offer.take(),
        })
    }

    /// Passes the call of a node to the dry run, and returns its answer.
    ///
    /// # Errors
    /// [`ServiceError`] if the call is for another node, or too large.
    pub async fn pass_on(
        &self,
        mut offer: wire::ReturnBackupRequest,
        context: RequestContext,
    ) -> Result<wire::ReturnBackupResponse, ServiceError> {
        context.scope.check(&offer.node_id)?;
        validate::at_most("node_id", "bytes", offer.node_id.len(), MAX_ID_BYTES)?;
        validate::at_most("content", "bytes", offer.content.len(), PART_BYTES as usize)?;
        for labels in [&mut offer.backups, &mut offer.outdated] {
            labels.truncate(MAX_REPORTED);
            labels.retain(|label| BackupLabel::parse(label).is_some());
        }
        offer
            .part
            .take_if(|part| BackupLabel::parse(&part.backup).is_none());
        let answer = timeout(ANSWER_TIME, self.enqueue(offer)).await;
        Ok(answer.ok().and_then(Result::ok).unwrap_or_default())
    }

    /// A call for which there is no room gets no answer.
    fn enqueue(&self, offer: wire::ReturnBackupRequest) -> oneshot::Receiver<wire::ReturnBackupResponse> {
        let (answer, receiver) = oneshot::channel();
        let mut state = self.state.lock();
        state.calls.retain(|call| !call.answer.is_closed());
        if state.calls.len() < MAX_CALLS {
            state.last_number += 1;
            let number = state.last_number;
            state.calls.push_back(Call {
                number,
                offer: Some(offer),
                answer,
            });
            self.has_call.notify_one();
        }
        receiver
    }
}
