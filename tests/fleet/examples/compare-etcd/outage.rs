//! Measures the effect of a leader failure on writers: sends writes at a constant rate to the other members and finds
//! the longest time without a successful write.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};
use tonic::Status;

use crate::api::{Api, Content, Operation};
use crate::cluster::{Cluster, Fault};
use crate::error::CompareError;
use crate::load::keep_alive;

const BETWEEN_WRITES: Duration = Duration::from_millis(5);
/// Timeout of a write.
const DEADLINE: Duration = Duration::from_secs(5);
const CONNECTIONS: usize = 4;
const BEFORE: Duration = Duration::from_secs(1);
/// Duration of the writes after the fault.
const AFTER: Duration = Duration::from_secs(5);
/// Pause before the measurement, so that followers have received heartbeats and caches are warm.
const WARM_UP: Duration = Duration::from_secs(1);

/// Effect of a leader failure on writers.
#[derive(Clone, Debug)]
pub(crate) struct Outage {
    /// Longest time without a successful write.
    pub(crate) gap: Duration,
    pub(crate) failed: u64,
    pub(crate) last_error: Option<String>,
}

struct Written {
    end: Instant,
    result: Result<(), Status>,
}

/// Injects a fault into the leader during writes to the other members, and measures the outage.
pub(crate) async fn run<A: Api>(cluster: &Cluster<A>, fault: Fault) -> Result<Outage, CompareError> {
    let dataset = cluster.wait_until_ready().await?;
    sleep(WARM_UP).await;
    let (leader, _) = cluster.leader().await?;
    let survivors: Vec<_> = cluster
        .all()
        .into_iter()
        .filter(|member| *member != leader)
        .collect();
    let connections: Arc<[A]> = cluster.connections(&survivors, CONNECTIONS).into();
    let mut background = JoinSet::new();
    background.spawn(keep_alive(connections[0].clone()));

    let begin = Instant::now();
    let mut faulted_at = None;
    let mut pace = interval(BETWEEN_WRITES);
    let mut writes = JoinSet::new();
    for turn in 0.. {
        pace.tick().await;
        let now = Instant::now();
        match faulted_at {
            None if now >= begin + BEFORE => {
                cluster.inject(leader, fault)?;
                faulted_at = Some(now);
            }
            Some(faulted_at) if now >= faulted_at + AFTER => break,
            None | Some(_) => {}
        }
        let connection = connections[turn % connections.len()].clone();
        let dataset = dataset.clone();
        // Each write has its own generator, so that writes do not wait for each other.
        let mut own = Content::new();
        writes.spawn(async move {
            let call = connection.call(Operation::Write, &dataset, &mut own);
            let result = timeout(DEADLINE, call)
                .await
                .unwrap_or_else(|_| Err(Status::deadline_exceeded("the write timed out")));
            Written {
                end: Instant::now(),
                result,
            }
        });
    }
    let mut written = vec![];
    while let Some(write) = writes.join_next().await {
        written.push(write?);
    }
    Ok(evaluate(&written, faulted_at.unwrap_or(begin), Instant::now()))
}

/// Finds the longest gap between successes around or after the fault. Without a later success, the gap lasts until
/// `end`.
fn evaluate(written: &[Written], faulted_at: Instant, end: Instant) -> Outage {
    let mut successes: Vec<_> = written
        .iter()
        .filter(|write| write.result.is_ok())
        .map(|write| write.end)
        .collect();
    successes.sort_unstable();
    let after = successes.partition_point(|success| *success <= faulted_at);
    let mut last = after
        .checked_sub(1)
        .map_or(faulted_at, |before| successes[before]);
    let mut gap = Duration::ZERO;
    let later = &successes[after..];
    for success in later.iter().copied().chain(later.is_empty().then_some(end)) {
        gap = gap.max(success - last);
        last = success;
    }
    let mut failures = written.iter().filter_map(|write| write.result.as_ref().err());
    Outage {
        gap,
        failed: failures.clone().count() as u64,
        last_error: failures
            .next_back()
            .map(|status| format!("{:?}: {}", status.code(), status.message())),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;
    use tonic::Status;

    use super::{Written, evaluate};

    fn written(begin: Instant, successes: &[u64], failures: &[u64]) -> Vec<Written> {
        let write = |at: &u64, result| Written {
            end: begin + Duration::from_millis(*at),
            result,
        };
        let failures = failures
            .iter()
            .map(|at| write(at, Err(Status::unavailable("no leader"))));
        successes
            .iter()
            .map(|at| write(at, Ok(())))
            .chain(failures)
            .collect()
    }

    #[test]
    fn gap_lasts_from_the_last_success_before_the_fault_to_the_next() {
        let begin = Instant::now();
        let at = |millisecond| begin + Duration::from_millis(millisecond);
        // The longer gap before the fault does not count.
        let writes = written(begin, &[1000, 0, 1005, 1500, 1505], &[1200, 1300]);
        let outage = evaluate(&writes, at(1010), at(6000));
        assert_eq!((outage.gap, outage.failed), (Duration::from_millis(495), 2));
        let never = evaluate(&written(begin, &[1000], &[]), at(1010), at(6000));
        assert_eq!(never.gap, Duration::from_millis(5000));
    }
}
