//! Keeps unfinished uploads from expiring.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use tokio::time::{Instant, timeout_at};
use zephyrfs_proto::coordinator::UploadLimits;

const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the age at which an upload is renewed. That leaves time for several attempts before the coordinator discards it.
pub fn renewal_interval(limits: &UploadLimits) -> Duration {
    let timeout = Duration::from_secs(limits.timeout_seconds.unsigned_abs());
    (timeout / 4).max(MIN_INTERVAL)
}

/// The time of the next renewal.
pub(crate) struct Renewal {
    interval: Duration,
    last: Instant,
}

impl Renewal {
    /// Starts the clock for something that was created or renewed just now.
    pub(crate) fn new(limits: &UploadLimits) -> Self {
        Self {
            interval: renewal_interval(limits),
            last: Instant::now(),
        }
    }

    /// Waits for `work`, and calls `renew` whenever that is due. Fails as soon as a renewal does.
    ///
    /// It completes a renewal that has begun before it returns. Otherwise, a series of short pieces of work could cancel every one.
    pub(crate) async fn during<T, E, R>(
        &mut self,
        work: impl Future<Output = T>,
        renew: impl Fn() -> R,
    ) -> Result<T, E>
    where
        R: Future<Output = Result<(), E>>,
    {
        let mut work = pin!(work);
        loop {
            if let Ok(output) = timeout_at(self.last + self.interval, &mut work).await {
                return Ok(output);
            }
            let output = match select(Box::pin(renew()), &mut work).await {
                Either::Left((renewed, _)) => {
                    renewed?;
                    None
                }
                Either::Right((output, renewing)) => {
                    renewing.await?;
                    Some(output)
                }
            };
            self.last = Instant::now();
            if let Some(output) = output {
                return Ok(output);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::{Renewal, UploadLimits};

    fn every_ten_seconds() -> Renewal {
        Renewal::new(&UploadLimits {
            timeout_seconds: 40,
            ..UploadLimits::default()
        })
    }

    #[tokio::test(start_paused = true)]
    async fn slow_renewals_complete_between_short_pieces_of_work() {
        let began = Instant::now();
        let completed_at = RefCell::new(Vec::new());
        let renew = || async {
            sleep(Duration::from_secs(5)).await;
            completed_at.borrow_mut().push(began.elapsed().as_secs());
            Ok::<(), ()>(())
        };
        let mut renewal = every_ten_seconds();
        for _ in 0..8 {
            renewal
                .during(sleep(Duration::from_secs(3)), renew)
                .await
                .unwrap();
        }
        assert_eq!(*completed_at.borrow(), [15, 30]);
    }

    #[tokio::test(start_paused = true)]
    async fn failed_renewal_ends_the_work() {
        let endless = std::future::pending::<()>();
        let result = every_ten_seconds()
            .during(endless, || async { Err("expired") })
            .await;
        assert_eq!(result, Err("expired"));
    }
}
