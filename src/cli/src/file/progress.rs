//! Progress bar of transfers.

use indicatif::{ProgressBar, ProgressStyle};

/// Returns a bar for bytes. It is shown only if stderr is a terminal.
pub(super) fn transfer_bar() -> ProgressBar {
    let bar = ProgressBar::new(0);
    if let Ok(style) =
        ProgressStyle::with_template("{bar:40} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left")
    {
        bar.set_style(style);
    }
    bar
}
