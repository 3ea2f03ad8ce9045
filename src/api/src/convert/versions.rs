//! Converts messages about listed versions and locks.

use zephyrfs_core::row::{FileRow, LockTerm, VersionSettings};
use zephyrfs_core::stack::Entry;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{ListedVersion, VersionPage};
use zephyrfs_service::{FileSummary, ListedVersions};

use super::Convert;
use super::policies::to_text;

impl Convert<&FileRow> for wire::ObjectVersion {
    fn convert(row: &FileRow) -> Self {
        let lock = row.lock();
        let retention = |term: LockTerm| wire::RetentionLock {
            mode: term.mode.as_str().to_owned(),
            until_millis: term.until.as_millis().cast_signed(),
        };
        Self {
            id: row.version_id().to_string(),
            retention: lock.term.map(retention),
            is_held: lock.is_held,
        }
    }
}

impl Convert<VersionSettings> for wire::VersionSettings {
    fn convert(settings: VersionSettings) -> Self {
        Self {
            versioning: settings.versioning.map(|state| state.as_str().to_owned()),
            keep_versions: settings.keep_versions.map(to_text),
            lock_for: settings.lock_for.map(to_text),
            lock_mode: settings.lock_mode.map(|mode| mode.as_str().to_owned()),
            max_lock: settings.max_lock.map(to_text),
        }
    }
}

/// Returns the settings in effect, with their defaults.
pub(crate) fn effective_settings(settings: VersionSettings) -> wire::VersionSettings {
    wire::VersionSettings::convert(VersionSettings {
        versioning: Some(settings.state()),
        lock_for: settings.default_lock().map(|(_, span)| span),
        lock_mode: Some(settings.lock_mode.unwrap_or_default()),
        max_lock: Some(settings.longest_lock()),
        ..settings
    })
}

impl Convert<Entry> for ListedVersion {
    fn convert(entry: Entry) -> Self {
        let Entry {
            id,
            row,
            chunks,
            is_latest,
        } = entry;
        let made_at = match row.edition() {
            Some(edition) => edition.stamp.at,
            None => row.written_at(),
        };
        Self {
            version_id: row.version_id().to_string(),
            version: id.parts().1.to_owned(),
            made_at_millis: made_at.as_millis().cast_signed(),
            is_marker: row.is_marker(),
            is_latest,
            file: wire::FileSummary {
                chunk_count: i64::convert(chunks),
                ..wire::FileSummary::convert(FileSummary {
                    id: id.public(),
                    file: row,
                })
            },
        }
    }
}

impl Convert<ListedVersions> for VersionPage {
    fn convert(page: ListedVersions) -> Self {
        Self {
            items: page.items.into_iter().map(ListedVersion::convert).collect(),
            folders: page.folders,
            next: page.next,
        }
    }
}
