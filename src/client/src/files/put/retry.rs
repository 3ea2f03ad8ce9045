//! Decides how an upload continues after a round that has left chunks with too few copies.

use std::time::Duration;

/// Pause before a request is repeated for a reason that needs time to pass.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Time to wait for nodes that are still deleting the same content.
pub(super) const WAITING_TIME: Duration = Duration::from_secs(90);

/// Once this many nodes have failed, the coordinator is not asked for further ones.
const MAX_FAILED_NODES: usize = 12;

/// The facts about a round that has left chunks with too few copies.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ShortRound {
    /// Some chunks have got all their copies in this round.
    pub(super) has_progress: bool,
    /// Numbers of the nodes that had failed with this file before the round, and after it.
    pub(super) failed_before: usize,
    pub(super) failed_after: usize,
    /// The round has also used nodes that had failed earlier.
    pub(super) was_last_resort: bool,
    /// A node will take a chunk once it has deleted its old copy.
    pub(super) may_improve: bool,
    /// Time since the last round with progress, or since the start.
    pub(super) since_progress: Duration,
}

/// The next step of an upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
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

pub(super) fn next_step(round: &ShortRound) -> Retry {
    let has_new_failure = round.failed_after > round.failed_before;
    if round.has_progress {
        Retry::AfterProgress
    } else if has_new_failure && round.failed_after < MAX_FAILED_NODES {
        Retry::OtherNodes
    } else if !round.was_last_resort {
        Retry::LastResort
    } else if round.may_improve && round.since_progress < WAITING_TIME {
        Retry::Later
    } else {
        Retry::GiveUp
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Retry, ShortRound, next_step};

    #[test]
    fn upload_gives_up_only_when_nothing_is_left_to_try() {
        // Progress, failed nodes before and after, last resort, may improve, seconds since progress.
        let table = [
            (true, 0, 0, false, false, 0, Retry::AfterProgress),
            (true, 11, 12, true, false, 900, Retry::AfterProgress),
            (false, 0, 1, false, false, 0, Retry::OtherNodes),
            (false, 10, 11, true, true, 900, Retry::OtherNodes),
            (false, 11, 12, false, false, 0, Retry::LastResort),
            (false, 0, 0, false, false, 0, Retry::LastResort),
            (false, 3, 3, false, true, 0, Retry::LastResort),
            (false, 3, 3, true, true, 89, Retry::Later),
            (false, 3, 3, true, true, 90, Retry::GiveUp),
            (false, 3, 3, true, false, 0, Retry::GiveUp),
            (false, 11, 12, true, false, 0, Retry::GiveUp),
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
