//! Tells the operator what a recovery has found, and what is left to do.

use zephyrfs_cli::{display, table};
use zephyrfs_core::health::first_names;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::units::Timestamp;
use zephyrfs_service::backups::Completeness;
use zephyrfs_service::backups::sealed::Contents;

use super::collect::Collected;
use crate::config::Config;

/// Callers name themselves, and are not authenticated.
const MAX_LATER_NODES: usize = 100;

const HOLD: &str =
    "Trimming, expiry and garbage collection wait until you run `coordinator deletions keep` or `approve`.\n";

/// What is being recovered. Each has its own words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Subject {
    Cluster,
    Hub {
        /// Id of the CA in the kit.
        ca_id: String,
    },
}

/// A verified backup, and the configuration that it is for.
pub(super) struct Report<'a> {
    pub(super) subject: &'a Subject,
    pub(super) collected: &'a Collected,
    pub(super) contents: &'a Contents,
    pub(super) config: &'a Config,
}

impl Report<'_> {
    fn is_complete(&self) -> bool {
        self.collected.completeness == Completeness::Complete
    }

    fn has_other_settings(&self) -> bool {
        self.contents.header.settings != self.config.coordinator.settings_text()
    }

    /// Returns true if deletions must wait for the operator. Other settings may keep fewer copies, or keep them for less time.
    pub(super) fn needs_hold(&self) -> bool {
        let was_on_hold = self
            .collected
            .backup
            .cluster
            .as_ref()
            .is_some_and(|lost| lost.is_on_hold);
        !self.is_complete() || self.has_other_settings() || was_on_hold
    }

    /// Returns the nodes that have called, and may have joined after the backup.
    pub(super) fn later_nodes(&self) -> Vec<NodeId> {
        let calling = self.collected.nodes.keys().map(|id| NodeId::from(id.as_str()));
        calling
            .filter(|id| !self.is_complete() && !self.contents.nodes.contains(id))
            .take(MAX_LATER_NODES)
            .collect()
    }

    /// Describes the backup. Beside a running cluster, nothing can be missing yet.
    pub(super) fn facts(&self, is_running: bool) -> String {
        let header = &self.contents.header;
        let mut fields = vec![
            ("Backup", display::timestamp(header.created_at)),
            ("Files", self.contents.files.to_string()),
        ];
        if self.is_complete() {
            fields.push(("Missing", "nothing".to_owned()));
        } else if !is_running {
            fields.extend(self.gap());
        }
        let later_nodes = self.later_nodes();
        if !later_nodes.is_empty() {
            // Anyone can call under any name, so no name becomes part of a command.
            let names: Vec<_> = later_nodes
                .iter()
                .map(|id| display::escaped(id.as_str()))
                .collect();
            let advice = "readmit those that you know with: coordinator node invite --node ID";
            fields.push(("Joined later", format!("{}; {advice}", names.join(", "))));
        }
        if self.has_other_settings() {
            let place = match self.subject {
                Subject::Cluster => "the configuration of each replica",
                Subject::Hub { .. } => "the hub's config.yaml",
            };
            fields.push((
                "Earlier settings",
                format!("{}; put them into {place}", header.settings),
            ));
        }
        table::fields(fields)
    }

    /// Names the time that may be missing, and the nodes that may have it.
    fn gap(&self) -> Vec<(&'static str, String)> {
        let Collected {
            nodes, completeness, ..
        } = self.collected;
        let backup_at = self.contents.header.created_at;
        let mut fields = vec![(
            "May be missing",
            format!("changes after {}", display::timestamp(backup_at)),
        )];
        let witnesses = nodes.iter().filter(|(_, node)| node.seen_at > Timestamp::EPOCH);
        let seen = match witnesses.max_by_key(|(_, node)| node.seen_at) {
            // Nodes learn the time of the state only every few seconds.
            Some((_, node)) if node.seen_at <= backup_at => "none after the backup".to_owned(),
            Some((id, node)) => format!("{}, by {}", display::timestamp(node.seen_at), display::text(id)),
            None => "unknown".to_owned(),
        };
        fields.push(("Newest state seen", seen));

        let has_called = |id: &&NodeId| nodes.contains_key(id.as_str());
        let (ahead, silent): (Vec<_>, Vec<_>) = match completeness {
            Completeness::MayBeOn(suspects) => suspects.iter().partition(has_called),
            _ => (
                Vec::new(),
                self.contents.nodes.iter().filter(|id| !has_called(id)).collect(),
            ),
        };
        for (title, ids, meaning) in [
            ("Not heard from", silent, "they may have a newer backup"),
            ("Not received from", ahead, "they have or had a newer backup"),
        ] {
            if !ids.is_empty() {
                fields.push((
                    title,
                    format!("{}; {meaning}", display::escaped(&first_names(&ids))),
                ));
            }
        }
        fields
    }

    /// Says what the operator must do after the recovery.
    pub(super) fn consequences(&self) -> String {
        let hold = if self.needs_hold() { HOLD } else { "" };
        let lost = match self.subject {
            Subject::Cluster => "If a lost replica turns up, do not start it with its old data.",
            Subject::Hub { .. } => "If the old server turns up, leave its hub off.",
        };
        let result = if self.is_complete() {
            "The recovery is complete: it has every change that was acknowledged without a warning.\n"
        } else {
            "The recovery may be incomplete. Changes after the backup are undone; repeat them.\n\
             Users and devices that were removed after it may be back; check `coordinator user list`.\n\
             A node that joined later needs a new invitation, even if it has not called yet and is not named here.\n"
        };
        format!("{result}{hold}{lost} It would stop as soon as a node tells it that it was replaced.\n")
    }
}
