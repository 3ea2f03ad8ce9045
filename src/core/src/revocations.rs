//! Finds the access that a restore would give back, by comparing the backup with other states of its cluster.
//!
//! A revocation deletes the row of a token or link. So a missing row counts as revoked, but only in a state that once had it.

mod files;
mod keys;
mod locks;
mod protection;
mod purges;
mod retention;

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{FileId, NodeId};
use crate::row::{DesiredState, History, NamedRow, ObservedState, Policies, PolicyRow, Row, TokenKind};
use crate::units::{AppliedIndex, Millis, Timestamp};

/// The place of a state in the life of a cluster.
#[derive(Debug, Clone, Default)]
pub struct Lineage {
    /// Id of its cluster; empty if it is not known. Each restore changes it.
    pub cluster_id: String,
    /// Its applied index.
    pub index: AppliedIndex,
    /// It has every change up to this time.
    pub complete_until: Timestamp,
    /// Its history, whose start stays the same through restores.
    pub history: Option<History>,
    /// Its default retention, if that is known.
    pub retention: Option<Millis>,
}

/// The rows of a state that give or deny access.
#[derive(Debug, Clone, Default)]
pub struct Grants {
    /// The state.
    pub lineage: Lineage,
    /// Of the backup to restore: the number of copies that its files get without a policy.
    pub replication_factor: u32,
    latest: Timestamp,
    named: BTreeMap<String, NamedRow>,
    nodes: BTreeMap<NodeId, DesiredState>,
    policies: Policies,
    files: files::Files,
    keys: keys::Keys,
    locks: locks::Locks,
    versions: purges::Versions,
}

impl Grants {
    /// Adds a row of the state.
    pub fn add(&mut self, row: Row) {
        self.latest = self.latest.max(row.latest_time());
        match row {
            Row::Named(_, NamedRow::Token(token)) if token.kind == TokenKind::TicketKey => {}
            Row::Named(id, row @ (NamedRow::Token(_) | NamedRow::Link(_) | NamedRow::User(_))) => {
                self.files.add_link(&id, &row);
                self.named.insert(id, row);
            }
            Row::Named(_, NamedRow::Keys(row)) => self.keys.add(row),
            Row::File(id, file) => {
                self.files.add(&id, &file);
                self.versions.add(&id, &file);
                self.locks.add(&id, &file);
            }
            Row::Node(id, node) => {
                self.nodes.insert(id, node.desired);
            }
            Row::Policy(prefix, policy) => {
                self.policies.0.insert(prefix, policy);
            }
            _ => {}
        }
    }

    /// Returns true if the state has storage nodes.
    pub fn has_nodes(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// Returns the time up to which the state has every change.
    pub fn complete_until(&self) -> Timestamp {
        self.lineage.complete_until.max(self.latest)
    }

    /// Returns true if both are states of one cluster, or of clusters that were restored from it.
    fn is_related_to(&self, other: &Self) -> bool {
        let start = |grants: &Self| grants.lineage.history.as_ref().map(|history| history.since);
        let id = &self.lineage.cluster_id;
        !id.is_empty() && *id == other.lineage.cluster_id
            || start(self).is_some() && start(self) == start(other)
    }

    /// Returns true if this state contains what happened in the related `backup` at a time.
    fn has_seen(&self, time: Timestamp, backup: &Self) -> bool {
        let history = self.lineage.history.as_ref();
        let is_lost = history.is_some_and(|history| history.gap_at(time).is_some());
        !is_lost && (time <= self.complete_until() || backup.lineage.index <= self.lineage.index)
    }
}

/// The changes to a backup that keep later revocations.
#[derive(Debug, Clone, Default)]
pub struct Revocations {
    /// The rows to use instead of the backup's; `None` leaves one out.
    named: BTreeMap<String, Option<NamedRow>>,
    removed_nodes: BTreeMap<NodeId, DesiredState>,
    policies: BTreeMap<String, PolicyRow>,
    withheld: BTreeSet<FileId>,
    purges: purges::Purges,
    locks: locks::Locks,
    descriptions: BTreeSet<String>,
    /// A default retention that is longer than the backup's.
    retention: Option<Millis>,
}

impl Revocations {
    /// Adds what another state has revoked of a backup's grants. Returns false if it belongs to another cluster.
    pub fn learn(&mut self, backup: &Grants, other: &Grants) -> bool {
        if !other.is_related_to(backup) {
            return false;
        }
        self.learn_credentials(backup, other);
        self.learn_removed_nodes(backup, other);
        self.learn_replaced_keys(backup, other);
        if other.has_seen(backup.complete_until(), backup) {
            self.learn_retention(backup, other);
            self.learn_protection(backup, other);
            self.learn_locks(backup, other);
            self.learn_purges(backup, other);
            self.learn_removed_files(backup, other);
        }
        true
    }

    fn learn_credentials(&mut self, backup: &Grants, other: &Grants) {
        for (id, row) in &backup.named {
            match other.named.get(id) {
                _ if is_revoked_certificate(row) || row.is_expired(other.complete_until()) => {}
                None if other.has_seen(row.created_at(), backup) => {
                    self.named.insert(id.clone(), None);
                    self.descriptions.insert(describe(row));
                }
                // The user was removed. A later one with that name must not get the files of the backup.
                Some(newer @ NamedRow::User(_)) if newer.created_at() > row.created_at() => {
                    self.named.insert(id.clone(), None);
                    self.descriptions.insert(describe(row));
                }
                // A node that joins again gets another secret under the same id.
                Some(newer) if newer.created_at() > row.created_at() => {
                    let known = self
                        .named
                        .entry(id.clone())
                        .or_insert_with(|| Some(newer.clone()));
                    if let Some(known) = known
                        .as_mut()
                        .filter(|known| known.created_at() < newer.created_at())
                    {
                        known.clone_from(newer);
                    }
                    self.descriptions.insert(format!("earlier {}", describe(row)));
                }
                Some(_) | None => {}
            }
        }
        for (id, row) in &other.named {
            if is_revoked_certificate(row) && !backup.named.contains_key(id) {
                self.named.insert(id.clone(), Some(row.clone()));
                self.descriptions.insert(describe(row));
            }
        }
    }

    fn learn_removed_nodes(&mut self, backup: &Grants, other: &Grants) {
        for (id, earlier) in &backup.nodes {
            if let Some(removed @ DesiredState::Removed { at, .. }) = other.nodes.get(id)
                && *at >= backup.complete_until()
                && !matches!(earlier, DesiredState::Removed { .. })
            {
                self.removed_nodes.insert(id.clone(), removed.clone());
                self.descriptions.insert(format!("node {id}"));
            }
        }
    }

    /// Returns true if the backup stays as it is.
    pub fn is_empty(&self) -> bool {
        self.descriptions.is_empty() && self.withheld.is_empty() && !self.has_purges()
    }

    /// Names what stays revoked.
    pub fn descriptions(&self) -> impl Iterator<Item = &str> {
        self.descriptions.iter().map(String::as_str)
    }

    /// Returns a row of the backup as it is to be restored; `None` if it is left out, or is among [`Self::added_rows`].
    pub fn apply(&self, row: Row) -> Option<Row> {
        match self.purges.apply(row)? {
            Row::Named(id, _) if self.named.contains_key(&id) => None,
            Row::Policy(prefix, _) if self.policies.contains_key(&prefix) => None,
            Row::File(id, mut file) => {
                // No policy publishes such a file, and every data version has this mark.
                file.provenance.is_unproven |= self.withheld.contains(&id);
                self.locks.apply(&id, &mut file);
                Some(Row::File(id, file))
            }
            Row::Node(id, mut node) => {
                if let Some(removed @ DesiredState::Removed { at, .. }) = self.removed_nodes.get(&id) {
                    node.desired = removed.clone();
                    node.observed = ObservedState::Inactive {
                        since: *at,
                        written_off: false,
                    };
                }
                Some(Row::Node(id, node))
            }
            row => Some(row),
        }
    }

    /// Returns the rows that follow those of the backup.
    pub fn added_rows(&self) -> Vec<Row> {
        let named = self.named.clone().into_iter();
        let named = named.filter_map(|(id, row)| Some(Row::Named(id, row?)));
        let policies = self.policies.clone().into_iter();
        named
            .chain(policies.map(|(prefix, row)| Row::Policy(prefix, row)))
            .collect()
    }
}

fn is_revoked_certificate(row: &NamedRow) -> bool {
    matches!(row, NamedRow::Token(token) if token.kind == TokenKind::RevokedCertificate)
}

fn describe(row: &NamedRow) -> String {
    match row {
        NamedRow::Link(row) => format!("link to {}", row.link.file),
        NamedRow::User(row) => format!("user {}", row.user.name),
        row if is_revoked_certificate(row) => format!("certificate {}", row.label()),
        row => format!("token {}", row.label()),
    }
}

#[cfg(test)]
mod tests {
    use super::{Grants, Lineage, Revocations};
    use crate::id::RequestId;
    use crate::row::{
        AppliedPolicies, DesiredState, FileRow, Fingerprint, Gap, History, Link, LinkOperation, LinkRow,
        NamedRow, NodeRow, PolicyRow, Provenance, Publicity, Row, TokenKind, TokenRow, User, UserRow,
    };
    use crate::units::{AppliedIndex, ByteSize, Timestamp};

    const fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    fn token(name: &str, created_at: u64, kind: TokenKind) -> Row {
        let token = TokenRow {
            name: name.to_owned(),
            role: String::new(),
            digest: Fingerprint::from_bytes([0; 32]),
            created_at: at(created_at),
            expires_at: None,
            node: None,
            prefixes: Vec::new(),
            kind,
            assigned_at: None,
        };
        Row::Named(name.to_owned(), NamedRow::Token(token))
    }

    fn policy(prefix: &str, public: Publicity) -> Row {
        let mut row = PolicyRow::new(RequestId::from_bytes([1; 16]));
        row.settings.public = Some(public);
        Row::Policy(prefix.to_owned(), row)
    }

    /// Returns a state whose index is its time.
    fn state(cluster_id: &str, time: u64, rows: &[Row]) -> Grants {
        let mut grants = Grants::default();
        rows.iter().cloned().for_each(|row| grants.add(row));
        for row in rows {
            if let Row::File(id, file) = row {
                grants.add_if_shared(id.clone(), file);
            }
        }
        grants.lineage = Lineage {
            cluster_id: cluster_id.to_owned(),
            index: AppliedIndex::new(time),
            complete_until: at(time),
            ..Lineage::default()
        };
        grants
    }

    fn restore(rows: &[Row], backup: &Grants, other: &Grants) -> Vec<Row> {
        let mut revocations = Revocations::default();
        revocations.learn(backup, other);
        let kept = rows.iter().filter_map(|row| revocations.apply(row.clone()));
        kept.chain(revocations.added_rows()).collect()
    }

    #[test]
    fn every_kind_of_revocation_is_kept_and_nothing_else_is_taken_over() {
        let link = LinkRow {
            link: Link {
                file: "f".into(),
                operation: LinkOperation::Read,
                named_since: None,
            },
            created_at: at(1),
            expires_at: at(99),
        };
        let valid = token("valid", 1, TokenKind::Token);
        let rows = [
            Row::Node("n".into(), Box::default()),
            valid.clone(),
            token("leaked", 1, TokenKind::Token),
            token("rejoined", 1, TokenKind::Token),
            Row::Named("link".to_owned(), NamedRow::Link(link)),
            policy("a/", Publicity::On),
            policy("b/", Publicity::On),
        ];
        let removed = NodeRow {
            desired: DesiredState::Removed {
                at: at(15),
                reason: String::new(),
                drain: None,
            },
            ..NodeRow::default()
        };
        let rejoined = token("rejoined", 15, TokenKind::Token);
        let certificate = token("stolen", 15, TokenKind::RevokedCertificate);
        let newer = [
            Row::Node("n".into(), Box::new(removed)),
            valid.clone(),
            rejoined.clone(),
            certificate.clone(),
            token("later", 15, TokenKind::Token),
            policy("b/", Publicity::On),
            policy("b/private/", Publicity::Off),
            policy("c/", Publicity::On),
        ];
        let restored = restore(&rows, &state("a", 10, &rows), &state("a", 20, &newer));
        assert!(matches!(&restored[0], Row::Node(_, node) if node.is_removed()));
        let expected = [
            valid,
            policy("b/", Publicity::On),
            rejoined,
            certificate,
            policy("a/", Publicity::Off),
            policy("b/private/", Publicity::Off),
        ];
        assert_eq!(restored[1..], expected);
    }

    #[test]
    fn removed_user_stays_removed_even_if_the_name_was_given_away() {
        let user = |name: &str, created_at: u64| {
            let user = Box::new(User {
                name: name.to_owned(),
                id: created_at,
                folder: format!("{name}/"),
                is_read_only: false,
                is_leaving: false,
            });
            let created_at = at(created_at);
            Row::Named(User::row_id(name), NamedRow::User(UserRow { user, created_at }))
        };
        let rows = [user("kept", 1), user("removed", 1), user("reused", 1)];
        let newer = [user("kept", 1), user("reused", 15)];
        let restored = restore(&rows, &state("a", 10, &rows), &state("a", 20, &newer));
        assert_eq!(restored, rows[..1]);
    }

    #[test]
    fn state_that_never_had_a_token_does_not_revoke_it() {
        let rows = [
            token("old", 2, TokenKind::Token),
            token("new", 8, TokenKind::Token),
        ];
        let with_history = |mut grants: Grants, since, gaps| {
            grants.lineage.history = Some(History {
                since: at(since),
                gaps: Some(gaps),
                ..History::default()
            });
            grants
        };
        let backup = with_history(state("a", 10, &rows), 1, Vec::new());
        let lost = Gap {
            from: at(5),
            until: at(15),
        };
        for (name, other, kept) in [
            (
                "another cluster",
                with_history(state("b", 20, &[]), 12, Vec::new()),
                &rows[..],
            ),
            ("a stale replica", state("a", 5, &[]), &rows[1..]),
            (
                "restored from an older backup",
                with_history(state("b", 20, &[]), 1, vec![lost]),
                &rows[1..],
            ),
            (
                "restored from a newer backup",
                with_history(state("b", 20, &[]), 1, Vec::new()),
                &[],
            ),
        ] {
            assert_eq!(restore(&rows, &backup, &other), kept, "{name}");
        }
    }

    fn file(id: &str, hash: &str, created_at: u64) -> Row {
        let row = FileRow {
            name: String::new(),
            size: ByteSize::ZERO,
            hash: hash.into(),
            owner: None,
            created_at: at(created_at),
            chunks: std::sync::Arc::new([]),
            attributes: None,
            policies: AppliedPolicies::default(),
            provenance: Provenance::default(),
            metadata: None,
        };
        Row::File(id.into(), row)
    }

    fn link_to(file: &str) -> Row {
        let row = LinkRow {
            link: Link {
                file: file.into(),
                operation: LinkOperation::Read,
                named_since: Some(at(1)),
            },
            created_at: at(1),
            expires_at: at(99),
        };
        Row::Named(file.to_owned(), NamedRow::Link(row))
    }

    #[test]
    fn file_that_was_taken_back_returns_unreadable_for_strangers() {
        let unchanged = [
            policy("site/", Publicity::On),
            file("site/kept", "h", 1),
            link_to("site/kept"),
            link_to("deleted"),
            link_to("album/"),
            link_to("redacted"),
        ];
        let earlier = [
            "site/deleted",
            "site/reused",
            "site/returned",
            "site/redacted",
            "redacted",
            "deleted",
            "album/deleted",
        ];
        let rows = [&unchanged[..], &earlier.map(|id| file(id, "h", 1))].concat();
        let later = [
            file("site/reused", "other", 15),
            file("site/returned", "h", 15),
            file("site/redacted", "other", 1),
            file("redacted", "other", 1),
        ];
        let newer = [&unchanged[..], &later].concat();
        let backup = state("a", 10, &rows);

        let mut public = Vec::new();
        let mut links = Vec::new();
        for row in restore(&rows, &backup, &state("a", 20, &newer)) {
            match row {
                Row::File(id, file) if backup.policies.publicity(&id).covers(&file) => {
                    public.push(id.to_string())
                }
                Row::Named(id, _) => links.push(id),
                _ => {}
            }
        }
        assert_eq!(public, ["site/kept", "site/returned"]);
        assert_eq!(links, ["site/kept"]);
        assert_eq!(restore(&rows, &backup, &state("a", 5, &unchanged)), rows);
    }
}
