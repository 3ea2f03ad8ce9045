//! Sentences about mirrors and mass changes.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use crate::health::MassChange;
use crate::row::Mirror;
use crate::units::Timestamp;

/// The last millisecond of the year 9999. RFC 3339 has no later ones.
const LATEST: u64 = 253_402_300_799_999;

fn since_epoch(time: Timestamp) -> Duration {
    Duration::from_millis(time.as_millis().min(LATEST))
}

/// Returns a time in RFC 3339, in whole seconds.
pub(in crate::health) fn utc(time: Timestamp) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + since_epoch(time)).to_string()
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
        humantime::format_rfc3339_millis(UNIX_EPOCH + since_epoch(self.before)).to_string()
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
