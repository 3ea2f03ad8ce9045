//! Sentences about mirrors and mass changes.

use std::fmt;
use std::time::Duration;

use jiff::civil::{DateTime, date};

use crate::health::MassChange;
use crate::row::Mirror;
use crate::units::Timestamp;

const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// Returns the date and time in UTC, at most the end of the year 9999. RFC 3339 has no later ones.
fn civil(time: Timestamp) -> DateTime {
    EPOCH.saturating_add(Duration::from_millis(time.as_millis()))
}

/// Returns a time in RFC 3339, in whole seconds.
pub(in crate::health) fn utc(time: Timestamp) -> String {
    format!("{:.0}Z", civil(time))
}

pub(super) fn describe_mirror(mirror: &Mirror) -> String {
    match mirror.succeeded_at {
        Some(time) => format!("{} (last success {})", mirror.folder, utc(time)),
        None => format!(
            "{} (no success since {})",
            mirror.folder,
            utc(mirror.announced_at)
        ),
    }
}

impl MassChange {
    /// Returns the moment before the change, as `--at` takes it.
    pub fn moment(&self) -> String {
        format!("{:.3}Z", civil(self.before))
    }

    /// Returns the command that undoes the change. It is safe to paste into a shell, whatever the folder is called.
    pub fn command(&self) -> String {
        let is_plain = |character: char| character.is_ascii_alphanumeric() || "/._-".contains(character);
        let folder = if self.folder.chars().all(is_plain) {
            self.folder.clone()
        } else {
            format!("'{}'", self.folder.replace('\'', r"'\''"))
        };
        let end_of_options = if self.folder.starts_with('-') { "-- " } else { "" };
        format!(
            "coordinator file restore --at {} {end_of_options}{folder}",
            self.moment()
        )
    }
}

impl fmt::Display for MassChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} files in {} (to undo it: `{}`)",
            self.changed,
            self.files,
            self.folder,
            self.command()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::utc;
    use crate::units::Timestamp;

    #[test]
    fn times_are_truncated_and_clamped() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (1_769_861_101_999, "2026-01-31T12:05:01Z"),
            (u64::MAX, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(utc(Timestamp::from_millis(millis)), text);
        }
    }
}
