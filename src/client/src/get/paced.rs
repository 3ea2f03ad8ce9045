//! Follows the progress of one transfer, and notices if another node would finish it much sooner.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep_until};
use zephyrfs_api_client::{Download, NodeError};

use crate::transfer::speeds::{Load, Outlook, Speeds, time_at};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The rate is that of this many intervals, because a lost packet can stop a healthy transfer for a second.
const INTERVALS: usize = 3;

/// Time for a ticket, a connection and the start of TCP at another node.
const COST_OF_MOVE: Duration = Duration::from_millis(500);

/// Another node must promise to be this many times quicker, because transfers that share a line do not share it evenly.
const MIN_GAIN: u32 = 3;

/// Remaining time from which it is worth trying a node of unknown speed. The reader's own line may be the slow one.
const WORTH_A_TRY: Duration = Duration::from_secs(4);

/// The reason why a transfer ends before its last byte.
pub(crate) enum Interruption {
    Failed(NodeError),
    /// The node with this id should send the rest.
    Overtaken(String),
}

/// A response, and the other nodes that could take it over.
pub(crate) struct PacedDownload {
    pub(crate) download: Download,
    load: Load,
    speeds: Speeds,
    rivals: Vec<String>,
    /// Bytes that a rival would have to send again.
    repeated: u64,
    chunk_size: u64,
    /// The time of each recent check, with the bytes that remained then. The newest one is last.
    checks: VecDeque<(Instant, u64)>,
}

impl PacedDownload {
    /// `load` has begun.
    pub(crate) fn new(
        download: Download,
        load: Load,
        speeds: &Speeds,
        rivals: Vec<String>,
        repeated: u64,
        chunk_size: u64,
    ) -> Self {
        Self {
            download,
            checks: VecDeque::from([(Instant::now(), load.remaining())]),
            load,
            speeds: speeds.clone(),
            rivals,
            repeated,
            chunk_size,
        }
    }

    /// Returns the next bytes; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Interruption> {
        let overtaken = async {
            while let Some((&(oldest, earlier), &(latest, _))) = self.checks.front().zip(self.checks.back()) {
                sleep_until(latest + CHECK_INTERVAL).await;
                let remaining = self.load.remaining();
                let rate = (earlier - remaining) as f64 / oldest.elapsed().as_secs_f64();
                self.checks.push_back((Instant::now(), remaining));
                if self.checks.len() > INTERVALS {
                    self.checks.pop_front();
                }
                let rivals = self.rivals.iter().map(|id| (id, self.speeds.outlook(id)));
                if remaining > 0
                    && let Some(rival) =
                        quicker_rival(time_at(rate, remaining), remaining + self.repeated, rivals)
                {
                    return Some(rival.clone());
                }
            }
            None
        };
        // Bytes that are waiting go first, because the delay may be that of this machine.
        let part = tokio::select! {
            biased;
            part = self.download.next() => part.map_err(Interruption::Failed)?,
            Some(rival) = overtaken, if !self.rivals.is_empty() => return Err(Interruption::Overtaken(rival)),
        };
        if let Some(bytes) = &part {
            self.load.add(bytes.len() as u64);
            self.speeds
                .limit
                .pace_download(self.chunk_size, bytes.len())
                .await;
        }
        Ok(part)
    }
}

/// Returns the node that should send these bytes instead of a transfer that still needs `time_left`.
fn quicker_rival<N>(
    time_left: Duration,
    bytes: u64,
    rivals: impl Iterator<Item = (N, Outlook)>,
) -> Option<N> {
    let mut untried = None;
    let mut quickest: Option<(N, Duration)> = None;
    for (rival, outlook) in rivals {
        match outlook.time_for(bytes) {
            Some(time) if quickest.as_ref().is_none_or(|(_, best)| time < *best) => {
                quickest = Some((rival, time))
            }
            None if outlook.is_untried() && untried.is_none() => untried = Some(rival),
            Some(_) | None => {}
        }
    }
    match quickest {
        Some((rival, time)) if time.saturating_add(COST_OF_MOVE) < time_left / MIN_GAIN => Some(rival),
        Some(_) | None => untried.filter(|_| time_left > WORTH_A_TRY),
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Speeds, quicker_rival, time_at};

    const MB: u64 = 1_000_000;

    #[tokio::test(start_paused = true)]
    async fn transfer_moves_only_for_a_clear_gain_or_a_long_wait() {
        let speeds = Speeds::default();
        for (node, bytes) in [("fast", 10 * MB), ("slow", MB / 2)] {
            let mut load = speeds.request(node, bytes);
            load.begin(bytes);
            tokio::time::sleep(Duration::from_secs(1)).await;
            load.add(bytes);
        }
        let _being_measured = speeds.request("asked", MB);
        // The rate of a transfer that has 4 MB left, its rivals, and the one that takes over.
        let table: [(u64, &[&str], Option<&str>); 7] = [
            (MB / 10, &["slow", "new", "fast"], Some("fast")),
            (2 * MB, &["fast"], None),
            (MB / 4, &["slow"], None),
            (0, &["slow"], Some("slow")),
            (MB / 2, &["slow", "new"], Some("new")),
            (2 * MB, &["new"], None),
            (MB / 2, &["asked"], None),
        ];
        for (rate, rivals, expected) in table {
            let outlooks = rivals.iter().map(|id| (*id, speeds.outlook(id)));
            assert_eq!(
                quicker_rival(time_at(rate as f64, 4 * MB), 4 * MB, outlooks),
                expected,
                "{rate} {rivals:?}"
            );
        }
    }
}
