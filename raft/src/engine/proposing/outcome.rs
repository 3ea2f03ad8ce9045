//! Result of an attempt to propose a command.

use std::sync::Arc;

use zephyrfs_core::encoding::{self, DecodeError, EncodeError, Mark};
use zephyrfs_core::engine::EngineError;
use zephyrfs_core::units::AppliedIndex;

use crate::recent::Decision;

/// Result of one attempt to propose a command.
#[derive(Clone)]
pub(super) enum ProposalOutcome {
    /// The command was decided.
    Decided(Arc<Decision>),
    /// The command was not accepted, but another leader may accept it.
    NotAccepted,
    /// The command was not accepted. The caller gets this error.
    Refused(EngineError),
    /// Sent to a leader that did not answer: the outcome is unknown.
    Lost(String),
}

pub(super) fn encode_decision(decision: &Decision) -> Result<Vec<u8>, EncodeError> {
    let Decision { index, result } = decision;
    encoding::encode_marked(&(index.get(), result), Mark::Byte)
}

pub(super) fn decode_decision(bytes: &[u8]) -> Result<Decision, DecodeError> {
    let (index, result) = encoding::decode_marked(bytes, Mark::Byte)?;
    Ok(Decision {
        index: AppliedIndex::new(index),
        result,
    })
}
