//! Deciding a command on a state, and writing the result.

use zephyrfs_core::event::Change;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{Context, Effects, Envelope, Rejection, Response, decide};

use crate::error::StoreError;
use crate::state::{LoadedSegments, State};

/// Result of a command that is not written to the state yet.
pub(crate) struct PendingDecision {
    effects: Result<Effects, Rejection>,
    at: Timestamp,
    segments: LoadedSegments,
}

/// Decides a command that is the log entry at `index`.
///
/// # Errors
/// The reason why the state cannot be read.
pub(crate) fn decide_command(
    state: &State,
    index: AppliedIndex,
    envelope: &Envelope,
) -> Result<PendingDecision, StoreError> {
    let (view, segments) = state.load_for_write(&envelope.proposal.reads())?;
    let header = state.header();
    let context = Context::following(header.last_time, index, envelope.proposed_at, header.version());
    Ok(PendingDecision {
        effects: decide(envelope, &view, &context),
        at: context.now,
        segments,
    })
}

/// Writes a decision to the state on which it was made. Returns the response, and the changes for watchers.
///
/// # Errors
/// The reason why the state cannot be written.
pub(crate) fn write_decision(
    state: &mut State,
    PendingDecision {
        effects,
        at,
        segments,
    }: PendingDecision,
) -> Result<(Result<Response, Rejection>, Vec<Change>), StoreError> {
    let written = match effects {
        Ok(effects) => {
            let changes = state.write_loaded(&effects.mutations, segments)?;
            (Ok(effects.response), changes)
        }
        Err(rejection) => (Err(rejection), Vec::new()),
    };
    state.header_mut().last_time = at;
    Ok(written)
}
