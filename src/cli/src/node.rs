//! `coordinator node`: lists and shows storage nodes, and changes their state.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use zephyrfs_client::api::{ApiCall, Json};
use zephyrfs_proto::capability::{AWAY_FOR, RELEASE, TRAFFIC, TRAFFIC_EXHAUSTED, TRAFFIC_RESERVE, ZONE};
use zephyrfs_proto::coordinator::NodeStats;
use zephyrfs_proto::rest::{CheckStopResponse, NodeRecord, NodeRoute, NodeStateResponse, Success};

use crate::arguments::{ClientArgs, ListArgs, WriteArgs};
use crate::display::{self, EMPTY};
use crate::drain::{self, DrainArgs};
use crate::exit::CliError;
use crate::list;
use crate::session::Session;
use crate::table::{self, Align};
use crate::values;

/// List and invite storage nodes, drain them, or announce maintenance
#[derive(Debug, Args)]
pub(crate) struct NodeCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: NodeAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeAction {
    /// List nodes, sorted by id
    List {
        /// List only nodes with this status
        #[arg(long)]
        status: Option<NodeStatus>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Print an invitation, with which a volunteer runs `store join`
    Invite(crate::invite::InviteArgs),
    /// Show a node
    Show {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
    },
    /// Move all chunks from a node to others, and place no new ones on it
    Drain {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
        #[command(flatten)]
        drain: DrainArgs,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Drain a node, then unregister it
    Decommission {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
        #[command(flatten)]
        drain: DrainArgs,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Unregister a node that is gone for good, without a drain; exit code 2 if data may become unreadable
    Unregister {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
        /// Accept the loss of data that may exist only on this node
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Cancel a drain; chunks that have not moved stay
    CancelDrain {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Show the progress of a drain, and why chunks remain
    DrainStatus {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
        /// Maximum number of remaining chunks to list
        #[arg(long, value_name = "N", default_value_t = 0)]
        chunks: u32,
    },
    /// Return a node to service after a drain or maintenance
    Activate {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Check that all data stays readable if these nodes stop together; exit code 2 if not, or if uncertain
    OkToStop {
        /// Node ids
        #[arg(value_name = "ID", value_parser = values::id, required_unless_present = "zone")]
        ids: Vec<String>,
        /// Include all nodes of this zone
        #[arg(long)]
        zone: Option<String>,
    },
    /// Announce maintenance: repair does not replace the node's chunks during that time. Ends a drain
    Maintenance {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
        /// Duration of the maintenance
        #[arg(long = "for", value_name = "DURATION", value_parser = values::maintenance_duration)]
        duration: Duration,
        #[command(flatten)]
        write: WriteArgs,
    },
}

/// Status of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum NodeStatus {
    /// Sends heartbeats and accepts chunks
    Active,
    /// Sends no heartbeats, or is unregistered
    Inactive,
    /// In announced maintenance
    Maintenance,
    /// Its chunks are being moved to other nodes
    Draining,
}

impl NodeStatus {
    fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Inactive => "inactive",
            Self::Maintenance => "maintenance",
            Self::Draining => "draining",
        }
    }
}

impl NodeAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        match self {
            Self::List { status, list } => {
                let nodes = match status {
                    Some(status) => api.nodes_with_status(status.as_str()),
                    None => api.nodes(),
                };
                list::print(session, nodes, list, render_list).await
            }
            Self::Invite(args) => crate::invite::run(args, session).await,
            Self::Show { id } => session.show(api.node(&id), |node| render_node(&node)).await,
            Self::Drain { id, drain, write } => {
                let changed = change(session, &id, api.drain(&id, drain.force), write).await;
                follow_drain(session, &id, &drain, changed).await
            }
            Self::Decommission { id, drain, write } => {
                let changed = change(session, &id, api.decommission(&id, drain.force), write).await;
                follow_drain(session, &id, &drain, changed).await
            }
            Self::Unregister { id, force, write } => unregister(session, &id, force, write).await,
            Self::CancelDrain { id, write } => change(session, &id, api.cancel_drain(&id), write).await,
            Self::DrainStatus { id, chunks } => drain::show(session, &id, chunks).await,
            Self::Activate { id, write } => change(session, &id, api.activate(&id), write).await,
            Self::OkToStop { ids, zone } => check_stop(session, &ids, zone.as_deref()).await,
            Self::Maintenance { id, duration, write } => {
                change(session, &id, api.announce_maintenance(&id, duration), write).await
            }
        }
    }
}

async fn unregister(
    session: &mut Session<'_>,
    id: &str,
    force: bool,
    write: WriteArgs,
) -> Result<(), CliError> {
    if !force {
        let CheckStopResponse { ok, reasons, .. } =
            ask_to_stop(session, &[id.to_owned()], None).await?.read()?;
        if !ok {
            return Err(CliError::Rejected(display::text(&format!(
                "{id} is not unregistered, because data may become unreadable ({}); `coordinator node ok-to-stop {id}` lists \
                 the files. Decommission the node, or accept the data loss with --force",
                reasons.join("; ")
            ))));
        }
    }
    let render = |_: Success| format!("{} is unregistered\n", display::text(id));
    let call = session.api().unregister_node(id, "unregistered by an operator");
    session.show(call.with_key(write.key()), render).await
}

async fn ask_to_stop(
    session: &mut Session<'_>,
    ids: &[String],
    zone: Option<&str>,
) -> Result<Json<CheckStopResponse>, CliError> {
    // The check reads all chunks of the nodes. Servers allow this time by default.
    session.set_default_timeout(Duration::from_secs(30));
    session.send(session.api().check_stop(ids, zone)).await
}

async fn check_stop(session: &mut Session<'_>, ids: &[String], zone: Option<&str>) -> Result<(), CliError> {
    let response = ask_to_stop(session, ids, zone).await?;
    let CheckStopResponse { ok, message, .. } = response.read()?;
    // A closed pipe must not hide the verdict.
    let printed = session
        .output
        .response(&response.into_response(), |check| render_stop_check(&check));
    if ok {
        printed
    } else {
        Err(CliError::Rejected(display::text(&message)))
    }
}

fn render_stop_check(check: &CheckStopResponse) -> String {
    if check.ok {
        return display::text(&check.message) + "\n";
    }
    let lines = |lines: &[String]| -> String {
        lines
            .iter()
            .map(|line| format!("- {}\n", display::escaped(line)))
            .collect()
    };
    let mut text = format!("Reasons:\n{}", lines(&check.reasons));
    if !check.files.is_empty() {
        text += &format!(
            "Files at risk, including uploads and deleted versions:\n{}",
            lines(&check.files)
        );
    }
    if !check.complete {
        text += "The search ended early; more files may be at risk.\n";
    }
    text
}

/// Waits until a drain is complete, if that was requested. `started` is the result of the request that starts it.
async fn follow_drain(
    session: &mut Session<'_>,
    id: &str,
    args: &DrainArgs,
    started: Result<(), CliError>,
) -> Result<(), CliError> {
    match started {
        // A repeated command finds the node unregistered. Its drain tells whether that was the expected end.
        Ok(()) | Err(CliError::NotFound(_)) if args.wait => drain::wait(session, id, args.interval).await,
        started => started,
    }
}

/// Changes the state of a node, and prints the result.
async fn change(
    session: &mut Session<'_>,
    id: &str,
    call: ApiCall<'_, NodeStateResponse>,
    write: WriteArgs,
) -> Result<(), CliError> {
    let render = |change: NodeStateResponse| {
        display::outcome(change.message, || {
            let status = if change.status.is_empty() {
                "changed"
            } else {
                &change.status
            };
            format!("{id} is {status}")
        })
    };
    session.show(call.with_key(write.key()), render).await
}

/// Status in words. The API calls unregistered nodes inactive.
fn state(node: &NodeRecord) -> String {
    if node.removed {
        "unregistered".to_owned()
    } else {
        display::text(&node.status)
    }
}

/// The last heartbeat of an unregistered node may be from before the end of its drain.
fn current_stats(node: &NodeRecord) -> Option<&NodeStats> {
    if node.removed { None } else { node.stats.as_ref() }
}

fn render_list(nodes: Vec<NodeRecord>) -> String {
    let header = [
        ("NODE", Align::Left),
        ("STATUS", Align::Left),
        ("ZONE", Align::Left),
        ("ADDRESS", Align::Left),
        ("CHUNKS", Align::Right),
        ("USED", Align::Right),
        ("CAPACITY", Align::Right),
        ("LAST HEARTBEAT", Align::Left),
        ("RELEASE", Align::Left),
    ];
    let row = |node: NodeRecord| {
        let number = |number: fn(&NodeStats) -> String| current_stats(&node).map_or(EMPTY.to_owned(), number);
        let zone = node.capabilities.get(ZONE).map_or("", String::as_str);
        let address = match node.addresses.as_slice() {
            [] => EMPTY.to_owned(),
            [only] => display::text(only),
            [first, others @ ..] => format!("{} (+{})", display::text(first), others.len()),
        };
        vec![
            display::text(&node.node_id),
            state(&node),
            display::text(zone),
            address,
            number(|stats| stats.chunks_stored.to_string()),
            number(|stats| display::size(stats.storage_used)),
            display::size(node.storage_capacity),
            display::optional(node.last_heartbeat.as_deref()),
            display::optional(node.capabilities.get(RELEASE).map(String::as_str)),
        ]
    };
    table::rows(&header, nodes.into_iter().map(row))
}

fn render_route(route: &NodeRoute) -> String {
    let tester = if route.kind == "relay" {
        "the node itself"
    } else {
        "the coordinator"
    };
    let evidence = match (route.reached_by.join(" and "), route.has_failed) {
        (names, false) if names.is_empty() => "not tested".to_owned(),
        (names, true) if names.is_empty() => format!("{tester} cannot reach it"),
        (names, false) => format!("reached by {names}"),
        (names, true) => format!("reached by {names}, but not by {tester}"),
    };
    display::text(&format!("{} ({}): {evidence}", route.address, route.kind))
}

/// Explains the capabilities by which an owner takes the node away.
fn render_terms(node: &NodeRecord) -> Vec<(&'static str, String)> {
    let value = |key| node.capabilities.get(key).map(String::as_str);
    let seconds = value(AWAY_FOR).and_then(|seconds| seconds.parse().ok());
    let sleep = seconds.filter(|seconds| *seconds > 0).map(|seconds| {
        let span = display::duration(seconds);
        (
            "May sleep",
            format!("for {span}, if coordinator.max_away allows that"),
        )
    });
    let traffic = match value(TRAFFIC) {
        Some(TRAFFIC_RESERVE) => Some("nearly used up; it takes no chunks, and sends only last copies"),
        Some(TRAFFIC_EXHAUSTED) => Some("used up; it refuses reads, so its copies do not count"),
        _ => None,
    };
    let traffic = traffic.map(|text| ("Monthly traffic", text.to_owned()));
    sleep.into_iter().chain(traffic).collect()
}

fn render_node(node: &NodeRecord) -> String {
    let capabilities: Vec<_> = node
        .capabilities
        .iter()
        .map(|(name, value)| format!("{}={}", display::escaped(name), display::escaped(value)))
        .collect();
    let mut fields = vec![("Node", display::text(&node.node_id)), ("Status", state(node))];
    if node.routes.is_empty() {
        fields.push(("Addresses", display::text(&node.addresses.join(", "))));
    }
    fields.extend(node.routes.iter().map(|route| ("Address", render_route(route))));
    fields.extend(
        node.advice
            .as_deref()
            .map(|advice| ("Advice", display::text(advice))),
    );
    fields.extend([
        ("Capabilities", display::text(&capabilities.join(", "))),
        ("Capacity", display::size(node.storage_capacity)),
        ("Registered", display::text(&node.registered_at)),
        (
            "Last heartbeat",
            display::optional(node.last_heartbeat.as_deref()),
        ),
    ]);
    fields.extend(render_terms(node));
    if let Some(drained) = node.drained {
        let word = if drained {
            "yes; it can be switched off"
        } else {
            "no"
        };
        fields.push(("Drained", word.to_owned()));
    }
    if let Some(returns) = node.returns {
        let until = display::optional(node.held_until.as_deref());
        fields.push((
            "Flapping",
            format!("returned {returns} times in a row without staying; avoided until {until}"),
        ));
    }
    if let Some(stats) = current_stats(node) {
        fields.extend([
            ("Used", display::size(stats.storage_used)),
            ("Available", display::size(stats.storage_available)),
            ("Chunks", stats.chunks_stored.to_string()),
            ("Upload", format!("{}/s", display::size(stats.bandwidth_up))),
            ("Download", format!("{}/s", display::size(stats.bandwidth_down))),
            ("CPU", format!("{:.1} %", stats.cpu_usage)),
            ("Memory", format!("{:.1} %", stats.memory_usage)),
            ("Uptime", display::duration(stats.uptime_seconds)),
        ]);
    }
    table::fields(fields)
}
