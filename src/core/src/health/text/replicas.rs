//! Sentences for the problems of the replicas. They are written for the status page, and format lists and times as it does.

use std::time::Duration;

use super::{counted, join_with_rest};
use crate::health::ReplicaProblem;

const REVIVE: &str = "Start the missing ones. If one is lost for good, run `coordinator cluster remove NAME`, and add another.";

impl ReplicaProblem {
    /// Returns the description in one line.
    pub fn summary(&self) -> String {
        match self {
            Self::ChangesImpossible(_) => "Changes are impossible".to_owned(),
            Self::RepairWaits => "No leader: repair waits".to_owned(),
            Self::NoLeader => "No leader: changes are impossible".to_owned(),
            Self::LeaderStalled(time) => {
                format!("The leader has been unable to commit for {}", rounded(*time))
            }
            Self::Silent { names, .. } => {
                let replicas = counted(self.count(), "replica");
                let verb = if names.len() == 1 { "does" } else { "do" };
                format!("{replicas} {verb} not respond: {}", short_list(names))
            }
            Self::NotReady(_) => "This replica is not ready".to_owned(),
            Self::Foreign(names) => format!(
                "Replicas of another cluster answer at the addresses of this one: {}",
                short_list(names)
            ),
            Self::OpenAccess(_) => "Open access".to_owned(),
            Self::OldDataVersion { version, .. } => format!("Data version {} is not the newest", version.0),
            Self::SettingsDiffer(names) => format!("Different data settings: {}", short_list(names)),
        }
    }

    /// Returns the consequence, the cause, or the next step for an operator.
    pub fn advice(&self) -> String {
        let advice = match self {
            Self::ChangesImpossible(reason)
            | Self::NotReady(reason)
            | Self::OldDataVersion { reason, .. } => reason,
            Self::RepairWaits => "A replica takes over within seconds.",
            Self::NoLeader => {
                "This page shows the state that this replica knows, which may be old. Start the missing \
                 replicas."
            }
            Self::LeaderStalled(_) => {
                "Changes are impossible meanwhile. Check the disk and the network of the leader."
            }
            Self::Silent { tolerance: 0, .. } => {
                return format!("The next failure of a replica makes changes impossible. {REVIVE}");
            }
            Self::Silent { tolerance, .. } => {
                let replicas = counted((*tolerance).into(), "more replica");
                return format!("{replicas} can fail without losing the quorum. {REVIVE}");
            }
            Self::Foreign(_) => {
                "Clients may reach either cluster. Stop the replicas that are not needed, and delete their \
                 data so that they join."
            }
            Self::OpenAccess(addresses) => {
                let addresses = short_list(addresses);
                return format!(
                    "Everybody who reaches {addresses} can change data. Turn on TLS and permissions."
                );
            }
            Self::SettingsDiffer(_) => {
                "Changed settings take effect once all replicas have them. A shorter retention also needs \
                 `coordinator cluster apply-settings`."
            }
        };
        advice.to_owned()
    }
}

/// Joins the beginnings of the first names, and counts the others.
fn short_list(names: &[String]) -> String {
    const SHOWN: usize = 3;
    const MAX_CHARACTERS: usize = 40;
    let shorten = |name: &String| match name.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => format!("{}…", &name[..end]),
        None => name.clone(),
    };
    let shown: Vec<String> = names.iter().take(SHOWN).map(shorten).collect();
    join_with_rest(&shown, names.len())
}

/// Returns the two largest units of a time of at least a second, such as "1 min 5 s".
pub(super) fn rounded(time: Duration) -> String {
    let mut seconds = (time.as_millis() + 500) / 1_000;
    let mut parts = Vec::new();
    for (unit, length) in [("d", 86_400), ("h", 3_600), ("min", 60), ("s", 1)] {
        if seconds >= length {
            parts.push(format!("{} {unit}", seconds / length));
        }
        seconds %= length;
    }
    parts.truncate(2);
    parts.join(" ")
}
