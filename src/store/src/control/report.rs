//! The state of a node for its owner, and its wording. The command and the page show the same sentences.

use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tonic::{Code, Status};
use zephyrfs_agent::Storage as _;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::duration;

use crate::node::Node;
use crate::reach::Reach;
use crate::traffic::{Allowance, Flow};

/// Maximum time for the coordinator, and for the disks. The owner most needs the report when one of them hangs.
const ANSWER_TIME: Duration = Duration::from_secs(4);

/// The output of `store status --json`. Sizes are in bytes, and rates in bytes per second.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(super) node_id: String,
    #[serde(flatten)]
    pub(crate) standing: Standing,
    /// `None` until the addresses are checked, which only joined nodes do.
    pub(crate) reach: Option<Reach>,
    /// `None` until the chunks are counted.
    pub(super) stored: Option<Stored>,
    pub(crate) unusable_disks: Vec<String>,
    pub(super) month: Flow,
    pub(super) monthly_traffic: Option<u64>,
    pub(super) allowance: Allowance,
    pub(super) rates: Flow,
    pub(super) upload_rate: Option<u64>,
    pub(super) download_rate: Option<u64>,
    pub(super) away_for_seconds: Option<u64>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) chunks: u64,
    pub(super) bytes: u64,
    pub(super) capacity: u64,
}

/// The node's state according to the coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(crate) enum Standing {
    Active,
    Inactive,
    Paused,
    Leaving {
        progress_permille: u32,
        copies_left: u64,
        bytes_left: u64,
        eta_seconds: Option<u64>,
        obstacle: Option<String>,
    },
    Drained,
    /// The coordinator hides the progress of a drain.
    Draining,
    Unknown {
        reason: String,
    },
}

/// One line of the report.
pub(super) struct Row {
    pub(super) label: &'static str,
    pub(super) text: String,
    /// A value and its maximum.
    pub(super) share: Option<(u64, u64)>,
}

impl Report {
    pub(super) async fn of(node: &Node, reach: Option<Reach>) -> Self {
        let (standing, usage) = tokio::join!(
            timeout(ANSWER_TIME, Box::pin(Standing::of(node))),
            timeout(ANSWER_TIME, node.on_disks(|disks| disks.usage()))
        );
        let standing = standing.unwrap_or_else(|_| Err(Status::unavailable("no coordinator answers")));
        let (traffic, limits) = (node.traffic(), node.traffic().limits());
        let unusable = node.disks().states().filter(|(_, is_usable)| !is_usable);
        Self {
            node_id: node.id(),
            standing: standing.unwrap_or_else(|error| Standing::Unknown {
                reason: error.message().to_owned(),
            }),
            reach,
            stored: usage.ok().and_then(Result::ok).flatten().map(|usage| Stored {
                chunks: usage.chunks,
                bytes: usage.used,
                capacity: usage.capacity,
            }),
            unusable_disks: unusable.map(|(root, _)| root.display().to_string()).collect(),
            month: traffic.month().used,
            monthly_traffic: limits.monthly_traffic,
            allowance: traffic.allowance(),
            rates: traffic.rates(),
            upload_rate: limits.upload_rate,
            download_rate: limits.download_rate,
            away_for_seconds: limits.away_for.map(|time| time.as_secs()),
        }
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let row = |label, text, share| Row { label, text, share };
        let progress = match self.standing {
            Standing::Leaving {
                progress_permille, ..
            } => Some((progress_permille.into(), 1_000)),
            _ => None,
        };
        let mut rows = vec![row("State", self.standing.describe(), progress)];
        rows.extend(self.reach.as_ref().map(|reach| {
            let text = match reach {
                Reach::Direct { address } => format!("directly, at {address}"),
                Reach::Relayed { relay } => format!("through the relay {relay}"),
                Reach::Unreachable { advice } => format!("no; {advice}"),
            };
            row("Reachable", text, None)
        }));
        rows.push(match self.stored {
            Some(Stored {
                chunks,
                bytes,
                capacity,
            }) => {
                let unit = if chunks == 1 { "chunk" } else { "chunks" };
                let text = format!("{} of {}, in {chunks} {unit}", size(bytes), size(capacity));
                row("Holds", text, Some((bytes, capacity)))
            }
            None => row("Holds", "not counted yet".to_owned(), None),
        });
        for disk in &self.unusable_disks {
            rows.push(row(
                "Problem",
                format!("{disk} cannot be used; the log says why"),
                None,
            ));
        }
        for (label, rate, limit) in [
            ("Sending", self.rates.sent, self.upload_rate),
            ("Receiving", self.rates.received, self.download_rate),
        ] {
            let limit_text = limit.map_or("no limit".to_owned(), |limit| format!("limit {}/s", size(limit)));
            rows.push(row(
                label,
                format!("{}/s, {limit_text}", size(rate)),
                limit.map(|limit| (rate, limit)),
            ));
        }
        let share = self.monthly_traffic.map(|limit| (self.month.total(), limit));
        rows.push(row("This month", self.describe_month(), share));
        if let Some(seconds) = self.away_for_seconds {
            let time = duration::display(Duration::from_secs(seconds));
            rows.push(row(
                "May be off",
                format!("for {time}, if the operator allows that long"),
                None,
            ));
        }
        rows
    }

    fn describe_month(&self) -> String {
        let limit = self.monthly_traffic.map(|limit| format!(" of {}", size(limit)));
        let effect = match self.allowance {
            Allowance::Available => "",
            Allowance::Reserve => "; the rest is kept for last copies",
            Allowance::Exhausted => "; no chunks are sent until the month ends",
        };
        format!(
            "{}{} ({} sent, {} received){effect}",
            size(self.month.total()),
            limit.unwrap_or_default(),
            size(self.month.sent),
            size(self.month.received)
        )
    }
}

impl Standing {
    async fn of(node: &Node) -> Result<Self, Status> {
        let links = node.links();
        let question = wire::GetNodeRequest { node_id: node.id() };
        let known = links.coordinators.call(question, async |mut client, request| {
            client.get_node(request).await
        });
        let known = known.await?;
        let record = known.node.ok_or_else(|| Status::not_found(known.message))?;
        match record.status.as_str() {
            "active" => return Ok(Self::Active),
            "maintenance" => return Ok(Self::Paused),
            // A node is unregistered for a moment when its drain ends.
            status if status == "draining" || record.removed => {}
            _ => return Ok(Self::Inactive),
        }
        let question = wire::GetDrainStatusRequest {
            node_id: node.id(),
            chunks: 0,
        };
        let drain = links.coordinators.call(question, async |mut client, request| {
            client.get_drain_status(request).await
        });
        match drain.await {
            Ok(mut drain) => {
                if node.traffic().allowance() == Allowance::Exhausted {
                    drain.held_up =
                        "the month's traffic is used up; restart the node with a higher --monthly-traffic"
                            .to_owned();
                }
                Ok(Self::of_drain(drain))
            }
            Err(error) if error.code() == Code::PermissionDenied && !record.removed => Ok(Self::Draining),
            Err(error) => Err(error),
        }
    }

    fn of_drain(drain: wire::GetDrainStatusResponse) -> Self {
        if !drain.success {
            return Self::Unknown {
                reason: drain.message,
            };
        }
        if drain.drained {
            return Self::Drained;
        }
        Self::Leaving {
            progress_permille: drain.progress_permille,
            copies_left: drain.copies_left,
            bytes_left: drain.bytes_left.try_into().unwrap_or_default(),
            eta_seconds: drain.eta_seconds.and_then(|seconds| seconds.try_into().ok()),
            obstacle: [drain.obstacle, drain.held_up]
                .into_iter()
                .find(|reason| !reason.is_empty()),
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Active => "active".to_owned(),
            Self::Inactive => "inactive: the coordinator has had no recent heartbeat".to_owned(),
            Self::Paused => {
                "paused by you or the operator: the node gets no new chunks, and repair waits for it"
                    .to_owned()
            }
            Self::Leaving {
                progress_permille,
                copies_left,
                bytes_left,
                eta_seconds,
                obstacle,
            } => {
                let eta = eta_seconds
                    .map(|seconds| format!(", about {}", duration::display(Duration::from_secs(seconds))));
                let obstacle = obstacle.as_ref().map(|obstacle| format!("; delayed: {obstacle}"));
                format!(
                    "leaving, keep the node running: {} % done, {copies_left} chunks ({}) left{}{}",
                    progress_permille / 10,
                    size(*bytes_left),
                    eta.unwrap_or_default(),
                    obstacle.unwrap_or_default()
                )
            }
            Self::Drained => {
                "drained: other nodes have all its chunks, so it is safe to switch off".to_owned()
            }
            Self::Draining => "the operator drains this node; ask them before you switch it off".to_owned(),
            Self::Unknown { reason } => format!("unknown: {reason}"),
        }
    }
}

fn size(bytes: u64) -> String {
    ByteSize(bytes).display().si().to_string()
}

/// Replaces control characters, because parts of a report come from the coordinator.
pub(super) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
