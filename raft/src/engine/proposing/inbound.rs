//! Commands that other replicas forward to this one as the leader.

use std::pin::Pin;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::encoding::{self, Encoded, Version};
use zephyrfs_core::engine::EngineError;
use zephyrfs_proto::peer::forwarded_outcome::Outcome;
use zephyrfs_proto::peer::{ForwardReply, ForwardRequest, ForwardedCommand, ForwardedOutcome};
use zephyrfs_trace::{RequestId, Trace};

use super::batches::batches;
use super::decode_error;
use super::leader_stages::{report, warn_if_slow};
use super::outcome::{ProposalOutcome, encode_decision};
use crate::engine::RaftEngine;
use crate::peers::{PeerError, Replies, Requests};

/// Maximum number of pending commands per stream. Further ones wait in the stream.
const MAX_IN_FLIGHT: usize = 4_096;

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Proposes the commands of a stream and returns each result as soon as it is known.
    ///
    /// # Errors
    /// If the first message is not for this replica. No command was accepted then.
    pub(in crate::engine) async fn handle_forward(
        self: &Arc<Self>,
        requests: Requests<ForwardRequest>,
    ) -> Result<Replies<ForwardReply>, PeerError> {
        let mut requests = requests.peekable();
        if let Some(first) = Pin::new(&mut requests).peek().await {
            self.routes.check(first.route.as_ref())?;
        }
        let engine = Arc::clone(self);
        let routes = Arc::clone(&self.routes);
        let commands = requests
            .scan((), move |(), request| {
                let checked = routes.check(request.route.as_ref());
                std::future::ready(checked.ok().map(|_| request))
            })
            .flat_map(|ForwardRequest { term, commands, .. }| {
                stream::iter(commands).map(move |command| (term, command))
            });
        let outcomes = commands
            .map(move |(term, command)| {
                let engine = Arc::clone(&engine);
                async move { engine.propose_forwarded(term, command).await }
            })
            .buffer_unordered(MAX_IN_FLIGHT);
        let replies =
            batches(Box::pin(outcomes), size).map(|outcomes| Ok::<_, PeerError>(ForwardReply { outcomes }));
        Ok(Box::pin(replies))
    }

    async fn propose_forwarded(&self, term: u64, command: ForwardedCommand) -> ForwardedOutcome {
        let ForwardedCommand {
            number,
            proposal: bytes,
            sent_before,
            version,
            request_id,
        } = command;
        let trace = Trace::new(RequestId::from_client(request_id.as_bytes()));
        let version = Version(version.max(Version::FIRST.0));
        let encoded = Encoded { version, bytes };
        let admitted = self
            .check_supported(version)
            .and_then(|()| self.admit(encoded.bytes.len()));
        let outcome = match (admitted, encoding::decode(&encoded.bytes, version)) {
            (Err(error), _) => ProposalOutcome::Refused(error),
            (Ok(_), Err(error)) => ProposalOutcome::Refused(decode_error(&error)),
            (Ok(permit), Ok(proposal)) => {
                let permit = Arc::new(permit);
                let proposing = self.propose_as_leader(proposal, &encoded, term, sent_before, permit);
                let outcome = trace.follow(proposing).await;
                trace.within(|| warn_if_slow(trace.stages()));
                outcome
            }
        };
        ForwardedOutcome {
            number,
            outcome: Some(to_message(outcome)),
            stages: report(trace.stages()),
        }
    }
}

fn to_message(outcome: ProposalOutcome) -> Outcome {
    match outcome {
        ProposalOutcome::Decided(decision) => match encode_decision(&decision) {
            Ok(bytes) => Outcome::Decided(bytes),
            Err(error) => Outcome::Lost(format!("cannot encode the result: {error}")),
        },
        ProposalOutcome::NotAccepted => {
            Outcome::NotLeader("this replica is not the leader of that term".to_owned())
        }
        ProposalOutcome::Lost(reason) => Outcome::Lost(reason),
        ProposalOutcome::Refused(EngineError::Overloaded { reason }) => Outcome::Overloaded(reason),
        // The command had no effect, so another leader may accept it.
        ProposalOutcome::Refused(EngineError::Unavailable { reason }) => Outcome::NotLeader(reason),
        ProposalOutcome::Refused(EngineError::UnknownOutcome { reason }) => Outcome::Unknown(reason),
        ProposalOutcome::Refused(EngineError::TimedOut { reason }) => Outcome::Lost(reason),
        ProposalOutcome::Refused(EngineError::Failed { reason } | EngineError::Unsupported { reason }) => {
            Outcome::Failed(reason)
        }
        ProposalOutcome::Refused(EngineError::Rejected { rejection, .. }) => {
            Outcome::Failed(rejection.to_string())
        }
    }
}

fn size(outcome: &ForwardedOutcome) -> usize {
    match &outcome.outcome {
        Some(Outcome::Decided(bytes)) => bytes.len(),
        Some(
            Outcome::NotLeader(reason)
            | Outcome::Overloaded(reason)
            | Outcome::Lost(reason)
            | Outcome::Unknown(reason)
            | Outcome::Failed(reason),
        ) => reason.len(),
        None => 0,
    }
}
