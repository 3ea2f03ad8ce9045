//! Forwarding commands to the leader over one stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::channel::{mpsc, oneshot};
use futures::{SinkExt, StreamExt};
use openraft::type_config::AsyncRuntime;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OwnedSemaphorePermit;
use zephyrfs_core::encoding::Encoded;
use zephyrfs_core::engine::EngineError;
use zephyrfs_proto::peer::forwarded_outcome::Outcome;
use zephyrfs_proto::peer::{ForwardReply, ForwardRequest, ForwardedCommand, ForwardedOutcome, LeaderStages};
use zephyrfs_trace::{Stage, Trace};

use super::batches::batches;
use super::leader::Leader;
use super::leader_stages::to_stages;
use super::outcome::{ProposalOutcome, decode_decision};
use super::send_state::SendState;
use crate::meter::Meter;
use crate::peers::{ConnectionPurpose, PeerError, Routes, Timeouts, Transport, retry_delay};

/// Maximum number of queued commands. Further proposers wait.
const MAX_QUEUED: usize = 256;

/// A command to forward.
pub(super) struct OutboundCommand {
    pub(super) encoded: Arc<Encoded>,
    pub(super) sent_before: Option<u64>,
    /// Admission permit, released when the command is answered.
    pub(super) permit: Arc<OwnedSemaphorePermit>,
    pub(super) send_state: Arc<SendState>,
}

/// Forwards commands to the current leader.
pub(in crate::engine) struct Forwarder<R: AsyncRuntime> {
    transport: Arc<dyn Transport>,
    routes: Arc<Routes<R>>,
    timeouts: Arc<Timeouts>,
    stream: Mutex<Option<LeaderStream>>,
}

/// Stream to the leader of one term.
struct LeaderStream {
    leader: Leader,
    queue: mpsc::Sender<QueuedCommand>,
    /// The leader has accepted the stream.
    is_open: Arc<AtomicBool>,
    /// Number of consecutive earlier streams that the leader did not accept.
    failures: u32,
}

/// A queued command. If it is dropped, it was not sent, and its proposer notices that the sender is gone.
struct QueuedCommand {
    command: OutboundCommand,
    request_id: String,
    reply: oneshot::Sender<Answer>,
}

/// Outcome of a command, and where the time went if the leader reported that.
type Answer = (ProposalOutcome, Option<LeaderStages>);

/// Commands that were sent but not answered.
#[derive(Default)]
struct UnansweredCommands {
    next: u64,
    sent: BTreeMap<u64, SentCommand>,
    /// The stream has ended, so no more answers will arrive.
    has_ended: bool,
}

/// Outcome of the unanswered commands after their stream has ended.
enum StreamEnd {
    NotAccepted,
    Lost(String),
}

struct SentCommand {
    reply: oneshot::Sender<Answer>,
    _permit: Arc<OwnedSemaphorePermit>,
}

type SharedUnanswered = Arc<Mutex<UnansweredCommands>>;

impl<R: AsyncRuntime> Forwarder<R> {
    pub(in crate::engine) fn new(
        transport: Arc<dyn Transport>,
        routes: Arc<Routes<R>>,
        timeouts: Arc<Timeouts>,
    ) -> Self {
        Self {
            transport,
            routes,
            timeouts,
            stream: Mutex::new(None),
        }
    }

    /// Forwards a command to a leader and waits for the result.
    pub(super) async fn forward(
        &self,
        leader: &Leader,
        command: OutboundCommand,
        meter: &Meter,
    ) -> ProposalOutcome {
        let mut forwarding = meter.stage(Stage::Forwarding);
        let (reply, result) = oneshot::channel();
        let mut queue = self.queue_to(leader);
        let request_id = Trace::current().and_then(|trace| trace.known_id().map(ToString::to_string));
        let queued = QueuedCommand {
            command,
            request_id: request_id.unwrap_or_default(),
            reply,
        };
        if queue.send(queued).await.is_err() {
            return ProposalOutcome::NotAccepted;
        }
        // The sender was dropped because the stream ended while the command was still queued.
        let Ok((outcome, stages)) = result.await else {
            return ProposalOutcome::NotAccepted;
        };
        for (stage, time) in stages.iter().flat_map(to_stages) {
            forwarding.assign(stage, time);
        }
        outcome
    }

    fn queue_to(&self, leader: &Leader) -> mpsc::Sender<QueuedCommand> {
        let mut stream = self.stream.lock();
        let mut failures = 0;
        if let Some(previous) = &mut *stream {
            if previous.leader == *leader && !previous.queue.is_closed() {
                return previous.queue.clone();
            }
            if previous.leader == *leader && !previous.is_open.load(Ordering::Relaxed) {
                failures = previous.failures.saturating_add(1);
            }
            // Queued commands are still sent and answered. Then both ends close the stream.
            previous.queue.close_channel();
        }
        let (queue, queued) = mpsc::channel(MAX_QUEUED);
        let is_open = Arc::new(AtomicBool::new(false));
        *stream = Some(LeaderStream {
            leader: leader.clone(),
            queue: queue.clone(),
            is_open: Arc::clone(&is_open),
            failures,
        });
        let timeout = self
            .timeouts
            .connection(&leader.address, ConnectionPurpose::Requests);
        let service = self
            .transport
            .reach(&leader.address, ConnectionPurpose::Requests, timeout);
        let routes = Arc::clone(&self.routes);
        let leader = leader.clone();
        let mut own_queue = queue.clone();
        drop(R::spawn(async move {
            let unanswered = SharedUnanswered::default();
            let requests = requests(routes, &leader, queued, Arc::clone(&unanswered));
            if failures > 0 {
                R::sleep(retry_delay(failures)).await;
            }
            let opening = R::timeout(timeout, service.forward(Box::pin(requests)));
            let end = match opening.await {
                Ok(Ok(replies)) => {
                    is_open.store(true, Ordering::Relaxed);
                    StreamEnd::Lost(read_replies(replies, &unanswered).await)
                }
                // No replica was reached, or one that does not accept the commands.
                Ok(Err(PeerError::Unreachable(_) | PeerError::WrongReceiver(_))) => StreamEnd::NotAccepted,
                Ok(Err(error)) => StreamEnd::Lost(error.to_string()),
                Err(_) => StreamEnd::Lost("the leader did not answer in time".to_owned()),
            };
            own_queue.close_channel();
            let mut unanswered = lock(&unanswered);
            unanswered.has_ended = true;
            for sent in std::mem::take(&mut unanswered.sent).into_values() {
                let outcome = match &end {
                    StreamEnd::NotAccepted => ProposalOutcome::NotAccepted,
                    StreamEnd::Lost(reason) => ProposalOutcome::Lost(reason.clone()),
                };
                // The proposer may have stopped queued.
                drop(sent.reply.send((outcome, None)));
            }
        }));
        queue
    }
}

fn lock(unanswered: &SharedUnanswered) -> MutexGuard<'_, UnansweredCommands> {
    unanswered.lock()
}

fn requests<R: AsyncRuntime>(
    routes: Arc<Routes<R>>,
    leader: &Leader,
    queued: mpsc::Receiver<QueuedCommand>,
    unanswered: SharedUnanswered,
) -> impl futures::Stream<Item = ForwardRequest> + Send + use<R> {
    let (id, term) = (leader.id, leader.term);
    batches(queued, |queued| queued.command.encoded.bytes.len()).filter_map(move |batch| {
        let mut unanswered = lock(&unanswered);
        let commands = batch
            .into_iter()
            .filter_map(|queued| unanswered.send(queued))
            .collect::<Vec<_>>();
        let request = ForwardRequest {
            route: Some(routes.route_to(id)),
            term,
            commands,
        };
        std::future::ready((!request.commands.is_empty()).then_some(request))
    })
}

impl UnansweredCommands {
    /// Registers a command as sent and creates its message. Returns `None` if the stream has ended or the proposer has
    /// cancelled the command. Its sender is dropped then, which tells the proposer that it was not sent.
    fn send(&mut self, queued: QueuedCommand) -> Option<ForwardedCommand> {
        let QueuedCommand {
            command,
            request_id,
            reply,
        } = queued;
        if self.has_ended || !command.send_state.mark_sent() {
            return None;
        }
        let number = self.next;
        self.next += 1;
        let OutboundCommand {
            encoded,
            sent_before,
            permit,
            send_state: _,
        } = command;
        self.sent.insert(
            number,
            SentCommand {
                reply,
                _permit: permit,
            },
        );
        Some(ForwardedCommand {
            number,
            proposal: encoded.bytes.clone(),
            sent_before,
            version: encoded.version.0,
            request_id,
        })
    }
}

/// Delivers results until the stream ends. Returns the reason for the end.
async fn read_replies(
    mut replies: crate::peers::Replies<ForwardReply>,
    unanswered: &SharedUnanswered,
) -> String {
    loop {
        match replies.next().await {
            Some(Ok(ForwardReply { outcomes })) => {
                for answered in outcomes {
                    let ForwardedOutcome {
                        number,
                        outcome,
                        stages,
                    } = answered;
                    let sent = lock(unanswered).sent.remove(&number);
                    if let Some(sent) = sent {
                        // The proposer may have stopped queued.
                        drop(sent.reply.send((from_message(outcome), stages)));
                    }
                }
            }
            Some(Err(error @ PeerError::Unreachable(_))) => return error.to_string(),
            Some(Err(error)) => {
                return format!("the leader was lost while the write was pending: {error}");
            }
            None => return "the leader closed the stream while the write was pending".to_owned(),
        }
    }
}

fn from_message(outcome: Option<Outcome>) -> ProposalOutcome {
    match outcome {
        Some(Outcome::Decided(bytes)) => match decode_decision(&bytes) {
            Ok(decision) => ProposalOutcome::Decided(Arc::new(decision)),
            Err(error) => ProposalOutcome::Refused(EngineError::UnknownOutcome {
                reason: format!("cannot decode the leader's reply: {error}"),
            }),
        },
        Some(Outcome::NotLeader(_)) => ProposalOutcome::NotAccepted,
        Some(Outcome::Overloaded(reason)) => ProposalOutcome::Refused(EngineError::Overloaded { reason }),
        Some(Outcome::Lost(reason)) => ProposalOutcome::Lost(reason),
        Some(Outcome::Unknown(reason)) => ProposalOutcome::Refused(EngineError::UnknownOutcome { reason }),
        Some(Outcome::Failed(reason)) => ProposalOutcome::Refused(EngineError::Failed { reason }),
        None => ProposalOutcome::Lost("the leader's reply is empty".to_owned()),
    }
}
