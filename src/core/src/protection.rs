//! Compares the protection that policies give a file under two ids.

use crate::id::{FileId, Stage};
use crate::retention::Retention;
use crate::row::Versioning;
use crate::units::Millis;
use crate::view::View;

/// A policy cannot switch off an inherited expiry, so its longest one stands for "never".
pub(crate) const NEVER: Millis = Millis::from_seconds(36_500 * 86_400);

/// Describes the worst loss of a file that moves to another id; `None` if it is protected at least as well there.
///
/// The view needs the policies of both ids, and the cluster.
pub fn loss(view: &View, replication_factor: u32, old: &FileId, new: &FileId) -> Option<&'static str> {
    let policies = &view.policies;
    let lifetime = |stage, file: &FileId| Retention::stored(view).lifetime(stage, file.as_str()).min(NEVER);
    let copies = |file| policies.copies(file).unwrap_or(replication_factor);
    let versions = |file: &FileId| policies.version_settings(file.as_str());
    let is_versioned = |file| versions(file).state() >= Versioning::On;
    if policies.publicity(new) > policies.publicity(old) {
        Some("be public")
    } else if lifetime(Stage::Current, new) < lifetime(Stage::Current, old) {
        Some("expire sooner")
    } else if policies.encryption_of(old).is_some() && policies.encryption_of(new).is_none() {
        Some("no longer have to be encrypted")
    } else if lifetime(Stage::Deleted, new) < lifetime(Stage::Deleted, old) {
        Some("keep its earlier versions for a shorter time")
    } else if versions(new).default_lock() < versions(old).default_lock() {
        Some("be locked less")
    } else if is_versioned(old) && !is_versioned(new) {
        Some("no longer have versioning")
    } else if copies(new) < copies(old) {
        Some("have fewer copies")
    } else {
        None
    }
}

/// Returns true if everybody could read the copy of a file that is not public itself. `source` may be a version.
///
/// The other settings do not matter for a copy: it stays encrypted, and its source keeps its own protection. The view needs the
/// source, and the policies of both ids.
pub fn publishes(view: &View, source: &FileId, target: &FileId) -> bool {
    view.files.get(source).is_some_and(|row| {
        let is_public = |file| view.policies.publicity(file).covers(row);
        is_public(target) && !is_public(source)
    })
}

#[cfg(test)]
mod tests {
    use super::{NEVER, loss};
    use crate::id::RequestId;
    use crate::row::{PolicyRow, PolicySettings, Publicity, Versioning};
    use crate::units::Millis;
    use crate::view::View;

    #[test]
    fn each_setting_is_a_loss_in_one_direction_only() {
        type Change = fn(&mut PolicySettings);
        // The policy of `p/`, and whether a file loses by entering it, and by leaving it.
        let table: [(Change, bool, bool); 10] = [
            (|p| p.versions.lock_for = Some(NEVER), false, true),
            (|p| p.versions.versioning = Some(Versioning::On), false, true),
            (|p| p.public = Some(Publicity::On), true, false),
            (|p| p.expire_after = Some(Millis::new(1)), true, false),
            (|p| p.expire_after = Some(NEVER), false, false),
            (|p| p.requires_encryption = Some(true), false, true),
            (|p| p.keep_deleted = Some(NEVER), false, true),
            (|p| p.copies = Some(2), true, false),
            (|p| p.copies = Some(3), false, false),
            (|p| p.data_shards = Some(4), false, false),
        ];
        for (change, by_entering, by_leaving) in table {
            let mut row = PolicyRow::new(RequestId::from_bytes([0; 16]));
            change(&mut row.settings);
            let settings = row.settings;
            let mut view = View::default();
            view.policies.0.insert("p/".to_owned(), row);
            let loses = |old: &str, new: &str| loss(&view, 3, &old.into(), &new.into()).is_some();
            let losses = [loses("f", "p/f"), loses("p/f", "f"), loses("p/f", "p/g")];
            assert_eq!(losses, [by_entering, by_leaving, false], "{settings:?}");
        }
    }
}
