//! Keeps a retention that was raised after a backup, because the shorter one would end versions for good.

use super::{Grants, Revocations};
use crate::row::{Policies, PolicyRow, Timeline};
use crate::units::Millis;

fn chosen_retention(policies: &Policies, prefix: &str) -> Option<Millis> {
    let mut covering = policies.above(prefix);
    covering.find_map(|(_, row)| row.settings.keep_deleted)
}

impl Revocations {
    pub(super) fn learn_retention(&mut self, backup: &Grants, other: &Grants) {
        let mut default = self.retention.or(backup.lineage.retention);
        if default.is_some() && other.lineage.retention > default {
            default = other.lineage.retention;
            self.retention = default;
            self.descriptions.insert("longer default retention".to_owned());
        }
        let mut restored = backup.policies.clone();
        restored.0.extend(self.policies.clone());
        // A prefix sorts before the longer ones that inherit from it.
        let mut all = other.policies.0.clone();
        all.extend(restored.0.clone());
        for (prefix, row) in all {
            let later = chosen_retention(&other.policies, &prefix).or(other.lineage.retention);
            let earlier = chosen_retention(&restored, &prefix).or(default);
            if earlier.is_none() || later <= earlier {
                continue;
            }
            let policy = restored.0.entry(prefix.clone()).or_insert_with(|| PolicyRow {
                ignores_slash: row.ignores_slash,
                ignores_form: row.ignores_form,
                coverage: row.coverage,
                ..PolicyRow::new(row.id)
            });
            policy.settings.keep_deleted = later;
            // The backup lacks what the shorter time has ended, or has never kept.
            let kept_since = backup.complete_until().minus(earlier.unwrap_or_default());
            policy.forgotten_until = policy.forgotten_until.max(kept_since);
            let shown = if prefix.is_empty() { "/" } else { &prefix };
            self.descriptions.insert(format!("longer retention of {shown}"));
            self.policies.insert(prefix, policy.clone());
        }
    }

    /// Returns the timeline of the backup as it is to be restored.
    pub fn amend_timeline(&self, mut timeline: Timeline) -> Timeline {
        if let Some(longer) = self.retention {
            if timeline.retention.get() == 0 {
                timeline.history.forgotten_until = timeline.complete_until;
            }
            timeline.retention = longer;
        }
        timeline
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Grants, Revocations};
    use crate::id::RequestId;
    use crate::row::{History, PolicyRow, Row, Timeline};
    use crate::units::{Millis, Timestamp};

    fn state(default: u64, policies: &[(&str, u64)]) -> Grants {
        let mut grants = Grants::default();
        grants.lineage.cluster_id = "a".to_owned();
        grants.lineage.retention = Some(Millis::new(default));
        for (prefix, retention) in policies {
            let mut row = PolicyRow::new(RequestId::from_bytes([1; 16]));
            row.settings.keep_deleted = Some(Millis::new(*retention));
            grants.add(Row::Policy((*prefix).to_owned(), row));
        }
        grants
    }

    #[test]
    fn only_longer_retentions_are_taken_over() {
        let backup = state(30, &[("cut/", 50), ("raised/", 1), ("removed/", 1)]);
        let later = state(40, &[("cut/", 2), ("new/", 90), ("raised/", 20), ("short/", 3)]);
        let mut revocations = Revocations::default();
        revocations.learn(&backup, &later);
        let mut kept = Vec::new();
        for (prefix, row) in &revocations.policies {
            kept.push((prefix.as_str(), row.settings.keep_deleted.unwrap().get()));
        }
        assert_eq!(kept, [("new/", 90), ("raised/", 20), ("removed/", 40)]);
        let timeline = Timeline {
            complete_until: Timestamp::EPOCH,
            history: History::default(),
            retention: Millis::new(30),
        };
        assert_eq!(revocations.amend_timeline(timeline).retention, Millis::new(40));
    }
}
