//! Cluster status as reported by a replica, and its formatting.

use std::time::Duration;

use zephyrfs_proto::coordinator::ClusterMember;
use zephyrfs_proto::rest::ClusterStatus;

use crate::display;
use crate::table::{self, Align};

/// Formats the cluster status for people.
pub(crate) fn render(status: &ClusterStatus) -> String {
    let leader = status.leader.as_deref();
    let mut fields = vec![
        (
            "Cluster",
            format!(
                "{} ({})",
                display::text(&status.cluster_id),
                display::text(&status.engine)
            ),
        ),
        ("Leader", leader_line(leader, status.leader_address.as_deref())),
        ("Term", status.term.to_string()),
        (
            "Applied",
            format!("{} of {}", status.applied_index, status.commit_index),
        ),
        ("Failure tolerance", tolerance(status)),
    ];
    if status.data_version > 0 {
        let upgrade = status.upgrade.as_deref().map(display::text);
        fields.push((
            "Data version",
            match upgrade {
                Some(reason) => format!("{}; {reason}", status.data_version),
                None => status.data_version.to_string(),
            },
        ));
    }
    if let Some(verification) = &status.verification {
        fields.push(("Compared", display::text(verification)));
    }
    if !status.settings.is_empty() {
        fields.push(("Data settings", display::text(&status.settings)));
        for member in &status.members {
            if !member.settings.is_empty() && member.settings != status.settings {
                let settings = display::text(&member.settings);
                fields.push((
                    "Different",
                    format!(
                        "{} is configured with {settings}; see `coordinator cluster apply-settings`",
                        display::text(&member.name)
                    ),
                ));
            }
        }
    }
    if !status.open_addresses.is_empty() {
        fields.push((
            "Open access",
            format!(
                "anyone who can reach {} can change data",
                display::text(&status.open_addresses.join(", "))
            ),
        ));
    }
    for replica in &status.foreign_replicas {
        fields.push((
            "Other cluster",
            format!(
                "{} at {} belongs to {}; stop the one that is not needed and move its data away",
                display::text(&replica.name),
                display::text(&replica.address),
                display::text(&replica.cluster_id)
            ),
        ));
    }
    if status.stalled_ms > 0 {
        fields.push((
            "Stalled",
            format!(
                "the leader has been unable to commit for {:.1} s",
                Duration::from_millis(status.stalled_ms).as_secs_f64()
            ),
        ));
    }
    if let Some(reason) = &status.not_ready {
        fields.push((
            "Not ready",
            format!("the responding replica: {}", display::text(reason)),
        ));
    }
    let mut text = table::fields(fields);
    if !status.members.is_empty() {
        let header = [
            ("REPLICA", Align::Left),
            ("ROLE", Align::Left),
            ("ADDRESS", Align::Left),
            ("HEALTHY", Align::Left),
            ("LAG", Align::Right),
            ("VERSION", Align::Left),
        ];
        let row = |member: &ClusterMember| {
            let is_leader = leader == Some(member.name.as_str());
            vec![
                display::text(&member.name),
                if is_leader {
                    "leader".to_owned()
                } else {
                    display::text(&member.role)
                },
                display::text(&member.address),
                if member.healthy { "yes" } else { "no" }.to_owned(),
                // A new leader does not know how far a lost replica was.
                if member.healthy || member.lag > 0 {
                    member.lag.to_string()
                } else {
                    display::EMPTY.to_owned()
                },
                display::text(&member.program_version),
            ]
        };
        text.push('\n');
        // The API returns members in no useful order.
        let mut members: Vec<&ClusterMember> = status.members.iter().collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        text.push_str(&table::rows(&header, members.into_iter().map(row)));
    }
    text
}

fn leader_line(leader: Option<&str>, address: Option<&str>) -> String {
    match (leader, address) {
        (None, _) => "none: writes are unavailable at the responding replica".to_owned(),
        (Some(leader), None) => display::text(leader),
        (Some(leader), Some(address)) => {
            format!("{}, gRPC at {}", display::text(leader), display::text(address))
        }
    }
}

fn tolerance(status: &ClusterStatus) -> String {
    let of_quorum = replicas(status.failure_tolerance);
    match status.node_failure_tolerance {
        Some(count) => format!(
            "{}, because storage nodes may know too few replicas; the quorum tolerates {of_quorum}",
            replicas(count)
        ),
        None => of_quorum,
    }
}

fn replicas(count: u32) -> String {
    match count {
        0 => "none".to_owned(),
        1 => "1 replica".to_owned(),
        count => format!("{count} replicas"),
    }
}
