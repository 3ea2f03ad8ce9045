//! Decides whether clients may keep their connections to this replica.
//!
//! A load balancer applies readiness only to new connections. A client that kept its connection would stay with a replica
//! that cannot help it, although others can.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// Interval between two readiness checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Time for which a replica may be unready without consequences, so that an election does not disconnect all clients.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Keeps `keep_alive` up to date until the future is dropped.
pub(super) async fn follow(is_ready: impl Fn() -> bool, keep_alive: &watch::Sender<bool>) {
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    let mut unready_since = None;
    loop {
        ticks.tick().await;
        if is_ready() {
            unready_since = None;
        } else {
            unready_since.get_or_insert_with(Instant::now);
        }
        let is_kept = unready_since.is_none_or(|since| since.elapsed() < GRACE_PERIOD);
        // Each notification wakes all connections.
        if *keep_alive.borrow() != is_kept {
            keep_alive.send_replace(is_kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use tokio::sync::watch;
    use tokio::time::sleep;

    use super::{GRACE_PERIOD, follow};

    #[tokio::test(start_paused = true)]
    async fn connections_outlast_an_election_but_not_an_outage() {
        let is_ready = Cell::new(true);
        let (sender, keep_alive) = watch::channel(true);
        let story = async {
            for _election in 0..3 {
                is_ready.set(false);
                sleep(Duration::from_millis(700)).await;
                is_ready.set(true);
                sleep(Duration::from_millis(300)).await;
            }
            assert!(!keep_alive.has_changed().unwrap());

            is_ready.set(false);
            sleep(GRACE_PERIOD * 2).await;
            assert!(!*keep_alive.borrow());

            is_ready.set(true);
            sleep(GRACE_PERIOD).await;
            assert!(*keep_alive.borrow());
        };
        tokio::select! {
            () = follow(|| is_ready.get(), &sender) => panic!("it follows for ever"),
            () = story => {}
        }
    }
}
