//! Control of tokio's clock, for tests of timeouts over real sockets.

use std::time::Duration;

use tokio::time::advance;

use crate::harness::TIMEOUT;

/// Stops tokio's clock until it is dropped: timers fire only through `advance`, however slow the machine is. Needs the
/// current-thread runtime. The Raft engine needs timers, so use [`with_slow_clock`] with it.
pub(crate) struct StoppedClock {
    _release: std::sync::mpsc::Sender<()>,
}

impl StoppedClock {
    pub(crate) fn new() -> Self {
        tokio::time::pause();
        // A paused clock jumps to the next timer while tasks wait for a socket, unless a blocking task runs. This one
        // ends eventually, so that the timeouts of a stuck test fire.
        let (release, released) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || released.recv_timeout(TIMEOUT * 2));
        Self { _release: release }
    }
}

impl Drop for StoppedClock {
    fn drop(&mut self) {
        tokio::time::resume();
    }
}

/// Runs a future while tokio's clock has at most a tenth of its speed. It stands still while the thread is busy.
pub(crate) async fn with_slow_clock<T>(future: impl Future<Output = T>) -> T {
    let _clock = StoppedClock::new();
    let mut future = std::pin::pin!(future);
    loop {
        let tick = tokio::task::spawn_blocking(|| std::thread::sleep(Duration::from_millis(10)));
        tokio::select! {
            output = &mut future => return output,
            _ = tick => advance(Duration::from_millis(1)).await,
        }
    }
}
