//! Progress display on stderr: updated in place on a terminal, otherwise one plain line every ten seconds.

use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use tokio_util::sync::CancellationToken;

/// Update interval on a terminal.
const LIVE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of plain lines.
const PLAIN_INTERVAL: Duration = Duration::from_secs(10);

/// One line of the display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Name of the value.
    pub label: &'static str,
    /// Current value.
    pub text: String,
}

/// Rate at which a counter grows between two calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    last: u64,
}

impl Rate {
    /// Returns the growth of `count` per second, where `elapsed` is the time since the previous call.
    pub fn per_second(&mut self, count: u64, elapsed: Duration) -> f64 {
        let grown = count.saturating_sub(self.last);
        self.last = count;
        grown as f64 / elapsed.as_secs_f64().max(0.001)
    }
}

/// Displays the result of `lines` until `stop` is cancelled. `lines` receives the time since its previous call.
pub async fn show(stop: CancellationToken, lines: impl FnMut(Duration) -> Vec<Line> + Send) {
    if std::io::stderr().is_terminal() {
        show_live(&stop, lines).await;
    } else {
        show_plain(&stop, lines).await;
    }
}

async fn show_live(stop: &CancellationToken, mut lines: impl FnMut(Duration) -> Vec<Line> + Send) {
    let display = MultiProgress::new();
    let style = ProgressStyle::with_template("{prefix:>10.bold} {msg}")
        .unwrap_or_else(|_| ProgressStyle::default_spinner());
    let mut bars: Vec<ProgressBar> = Vec::new();
    let mut last = tokio::time::Instant::now();
    while wait_for_next(stop, LIVE_INTERVAL).await {
        let elapsed = last.elapsed();
        last = tokio::time::Instant::now();
        let lines = lines(elapsed);
        while bars.len() < lines.len() {
            bars.push(display.add(ProgressBar::new_spinner().with_style(style.clone())));
        }
        for (bar, Line { label, text }) in bars.iter().zip(lines) {
            bar.set_prefix(label);
            bar.set_message(text);
        }
    }
    for bar in bars {
        bar.finish_and_clear();
    }
}

async fn show_plain(stop: &CancellationToken, mut lines: impl FnMut(Duration) -> Vec<Line> + Send) {
    let mut last = tokio::time::Instant::now();
    while wait_for_next(stop, PLAIN_INTERVAL).await {
        let elapsed = last.elapsed();
        last = tokio::time::Instant::now();
        let parts: Vec<_> = lines(elapsed)
            .iter()
            .map(|line| format!("{}: {}", line.label, line.text))
            .collect();
        if writeln!(std::io::stderr(), "{}", parts.join("; ")).is_err() {
            // stderr is closed. The run continues without a display.
            return;
        }
    }
}

/// Waits for the interval; returns false if `stop` is cancelled first.
async fn wait_for_next(stop: &CancellationToken, interval: Duration) -> bool {
    tokio::select! {
        () = stop.cancelled() => false,
        () = tokio::time::sleep(interval) => true,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Rate;

    #[test]
    fn rate_is_the_growth_per_second() {
        let mut rate = Rate::default();
        assert_eq!(rate.per_second(20, Duration::from_secs(10)), 2.0);
        assert_eq!(rate.per_second(25, Duration::from_millis(500)), 10.0);
        assert_eq!(rate.per_second(25, Duration::from_millis(500)), 0.0);
    }
}
