//! Messages to systemd.

use sd_notify::NotifyState;

/// Tells systemd that the service has started, so that `systemctl restart` returns. Has no effect without systemd.
pub fn report_started() {
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!(%error, "Cannot notify systemd that the service has started");
    }
}
