//! Turns for requests that search the state. Their requests and responses are small, but they hold many rows while they run.

use tokio::sync::{Semaphore, SemaphorePermit};
use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::Consistency;

use super::Base;
use super::error::ServiceError;
use super::request::RequestContext;

/// Searches that run at the same time. One can hold several megabytes.
const TURNS: usize = 8;

/// Limits concurrent searches.
pub(crate) struct Searches {
    /// Local searches have turns of their own, because the others keep theirs while they wait for a leader.
    local: Semaphore,
    others: Semaphore,
}

impl Default for Searches {
    fn default() -> Self {
        Self {
            local: Semaphore::new(TURNS),
            others: Semaphore::new(TURNS),
        }
    }
}

impl Base {
    /// Waits until a search may run. A request must not wait for a second turn.
    pub(crate) async fn search_turn(
        &self,
        context: &RequestContext,
    ) -> Result<SemaphorePermit<'_>, ServiceError> {
        let turns = match context.freshness.consistency {
            Consistency::Local => &self.searches.local,
            Consistency::Linearizable | Consistency::Leader => &self.searches.others,
        };
        // Otherwise a deadline that has passed would be blamed on other searches.
        if let Ok(turn) = turns.try_acquire() {
            return Ok(turn);
        }
        let waiting = async {
            // Without a quorum, all searches fail together here, instead of one turn after the other.
            self.engine.view(ReadSet::default(), context.freshness).await?;
            Ok(turns.acquire().await)
        };
        let turn = self
            .read("the state, behind other searches", context.deadline, waiting)
            .await?;
        turn.map_err(|_never_closed| ServiceError::Internal)
    }
}
