//! Decides how an upload continues after a round that has left chunks with too few copies.

use std::time::Duration;

/// Pause before a request is repeated for a reason that needs time to pass.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Time to wait for nodes that are still deleting the same content.
const WAITING_TIME: Duration = Duration::from_secs(90);

/// Once this many nodes have failed, the coordinator is not asked for further ones.
const MAX_FAILED_NODES: usize = 12;

/// The reason why the same nodes may take a chunk later.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MayImprove {
    #[default]
    No,
    /// A node will take it once it has deleted its old copy.
    AfterDeletion,
    /// Enough nodes were only busy, and the round has waited for them. The backoff limits the time.
    AfterBackoff,
    /// A node has just become unreachable, and may be back soon at another address. Its last success limits the time.
    AfterReturn,
}

/// The facts about a round that has left chunks with too few copies.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ShortRound {
    /// Some chunks have got all their copies in this round.
    pub(crate) has_progress: bool,
    /// Numbers of the nodes that had failed with this file before the round, and after it.
    pub(crate) failed_before: usize,
    pub(crate) failed_after: usize,
    /// The round has also used nodes that had failed earlier.
    pub(crate) was_last_resort: bool,
    pub(crate) may_improve: MayImprove,
    /// Time since the last round with progress, or since the start.
    pub(crate) since_progress: Duration,
}

/// The next step of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// Some chunks are complete, so the others get the usual attempts again.
    AfterProgress,
    /// Another node has failed. Ask for a plan without it.
    OtherNodes,
    /// Try the nodes that have failed again, unless they hung.
    LastResort,
    /// Even that has failed, but for a reason that may pass. Repeat it after a pause.
    Later,
    /// The durability cannot be reached.
    GiveUp,
}

/// Returns true if a plan without the failed nodes is worth a request, given their number before and after a round.
pub(crate) const fn needs_other_nodes(failed_before: usize, failed_after: usize) -> bool {
    failed_after > failed_before && failed_after < MAX_FAILED_NODES
}

pub(crate) fn next_step(round: &ShortRound) -> Retry {
    let may_improve = match round.may_improve {
        MayImprove::No => false,
        MayImprove::AfterDeletion => round.since_progress < WAITING_TIME,
        MayImprove::AfterBackoff | MayImprove::AfterReturn => true,
    };
    if round.has_progress {
        Retry::AfterProgress
    } else if needs_other_nodes(round.failed_before, round.failed_after) {
        Retry::OtherNodes
    } else if !round.was_last_resort {
        Retry::LastResort
    } else if may_improve {
        Retry::Later
    } else {
        Retry::GiveUp
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::MayImprove::{AfterBackoff, AfterDeletion, No};
    use super::{Retry, ShortRound, next_step};

    #[test]
    fn upload_gives_up_only_when_nothing_is_left_to_try() {
        // Progress, failed nodes before and after, last resort, may improve, seconds since progress.
        let table = [
            (true, 0, 0, false, No, 0, Retry::AfterProgress),
            (true, 11, 12, true, No, 900, Retry::AfterProgress),
            (false, 0, 1, false, No, 0, Retry::OtherNodes),
            (false, 10, 11, true, AfterDeletion, 900, Retry::OtherNodes),
            (false, 11, 12, false, No, 0, Retry::LastResort),
            (false, 0, 0, false, No, 0, Retry::LastResort),
            (false, 3, 3, false, AfterDeletion, 0, Retry::LastResort),
            (false, 3, 3, true, AfterDeletion, 89, Retry::Later),
            (false, 3, 3, true, AfterDeletion, 90, Retry::GiveUp),
            (false, 3, 3, true, AfterBackoff, 900, Retry::Later),
            (false, 3, 3, true, No, 0, Retry::GiveUp),
            (false, 11, 12, true, No, 0, Retry::GiveUp),
        ];
        for (has_progress, failed_before, failed_after, was_last_resort, may_improve, seconds, expected) in
            table
        {
            let round = ShortRound {
                has_progress,
                failed_before,
                failed_after,
                was_last_resort,
                may_improve,
                since_progress: Duration::from_secs(seconds),
            };
            assert_eq!(next_step(&round), expected, "{round:?}");
        }
    }
}
