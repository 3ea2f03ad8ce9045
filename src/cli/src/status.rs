//! `coordinator status`: summary of the coordinator's replicas and the storage network.

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use zephyrfs_client::api::Json;
use zephyrfs_proto::coordinator::NetworkStats;
use zephyrfs_proto::rest::{DataSummary, HealthAnswer, Problem, RepairRecord};

use crate::arguments::ClientArgs;
use crate::cluster;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table;

/// Show whether files can be read and stored, what may fail and what needs attention, and then the nodes and replicas
#[derive(Debug, Args)]
pub(crate) struct StatusCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    /// Exit with code 2 if something needs attention, or if the health is not known
    #[arg(long)]
    pub(crate) check: bool,
}

/// Two API responses, unmodified, with the problems and the summary.
#[derive(Debug, Serialize)]
struct StatusReport {
    cluster: Value,
    network: Option<Value>,
    /// `None` if they are not known.
    problems: Option<Vec<Problem>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<DataSummary>,
}

/// Prints the summary. The cluster status is available even without a quorum. If only the network statistics fail, this
/// prints the cluster status and returns the error.
///
/// # Errors
/// Any [`CliError`] of a read. With `check`, `Rejected` if something needs attention.
pub(crate) async fn run(check: bool, session: &mut Session<'_>) -> Result<(), CliError> {
    let cluster = session.send(session.api().cluster_status()).await?;
    let network = session.send(session.api().network_stats()).await;
    let cluster_status = cluster.read()?;
    let network_stats = network.as_ref().ok().map(Json::read).transpose()?;
    let repair = if network.is_ok() {
        repair_status(session).await
    } else {
        None
    };
    let (problems, summary) = repair
        .map(|repair| (repair.problems, repair.summary))
        .unwrap_or_default();
    let status = StatusReport {
        problems,
        summary,
        cluster: cluster.into_response().body,
        network: network.as_ref().ok().map(|response| response.body().clone()),
    };
    session.output.result(&status, |_| {
        let mut sections = verdict(status.summary.as_ref(), status.problems.as_deref());
        let history = status.summary.as_ref().map_or(0, |summary| summary.history_bytes);
        sections.extend(network_stats.as_ref().map(|network| render(network, history)));
        sections.push(cluster::render(&cluster_status));
        sections.join("\n")
    })?;
    network?;
    if check {
        return status.check(&cluster_status.replica_problems);
    }
    Ok(())
}

impl StatusReport {
    /// Fails unless all is known to be well. Notices end by themselves, so they do not count.
    fn check(&self, of_replicas: &[Problem]) -> Result<(), CliError> {
        let Some(of_data) = &self.problems else {
            return Err(CliError::Rejected(
                "the health of the files is not known".to_owned(),
            ));
        };
        let problems = of_data.iter().chain(of_replicas);
        let urgent = problems.filter(|problem| problem.severity != "notice");
        let mut reasons: Vec<String> = urgent.map(|problem| problem.summary.clone()).collect();
        if reasons.is_empty() {
            let answers = self.summary.iter().flat_map(answers);
            let bad = answers.filter(|(_, answer)| answer.grade == "bad");
            reasons.extend(bad.map(|(question, answer)| format!("{question}: {}", answer.text)));
        }
        if reasons.is_empty() {
            return Ok(());
        }
        let reasons = display::escaped(&reasons.join("; "));
        Err(CliError::Rejected(format!(
            "the cluster needs attention: {reasons}"
        )))
    }
}

/// Returns the sections with which the summary begins: the answers, and then what needs attention.
fn verdict(summary: Option<&DataSummary>, problems: Option<&[Problem]>) -> Vec<String> {
    let answers = summary.map(answers).unwrap_or_default();
    let backup = summary.and_then(|summary| summary.backup.as_ref());
    let mut sections = Vec::new();
    if !answers.is_empty() {
        let all = answers
            .iter()
            .copied()
            .chain(backup.map(|answer| ("Backup", answer)));
        sections.push(table::fields(
            all.map(|(question, answer)| (question, display::text(&answer.text))),
        ));
    }
    // A list without problems must not call the files healthy while an answer says otherwise.
    let is_contradicted =
        matches!(problems, Some([])) && answers.iter().any(|(_, answer)| answer.grade != "good");
    if !is_contradicted {
        sections.push(render_problems(problems));
    }
    sections
}

/// Reads the problems. Without --check, neither they nor a failure to read them changes the exit code, on which scripts rely.
async fn repair_status(session: &mut Session<'_>) -> Option<RepairRecord> {
    let response = session.send(session.api().repair_status()).await;
    match response.and_then(|response| Ok(response.read()?)) {
        Ok(repair) => Some(repair),
        Err(error) => {
            session.output.note(&format!("cannot read the problems: {error}"));
            None
        }
    }
}

fn answers(summary: &DataSummary) -> Vec<(&'static str, &HealthAnswer)> {
    let all = [
        ("Can read", &summary.can_read),
        ("Can store", &summary.can_store),
        ("May fail", &summary.may_fail),
    ];
    all.into_iter()
        .filter_map(|(question, answer)| Some((question, answer.as_ref()?)))
        .collect()
}

pub(crate) fn render_problems(problems: Option<&[Problem]>) -> String {
    let render = |problem: &Problem| {
        format!(
            " {:<8}  {}\n{:11}{}\n",
            display::text(&problem.severity.to_uppercase()),
            display::text(&problem.summary),
            "",
            display::text(&problem.advice)
        )
    };
    match problems {
        None => " The health of the files is not known.\n".to_owned(),
        Some([]) => " Files and storage nodes are healthy.\n".to_owned(),
        Some(problems) => problems.iter().map(render).collect(),
    }
}

fn render(network: &NetworkStats, history_bytes: i64) -> String {
    // Truncate to whole seconds.
    let average_uptime = network.average_node_uptime as i64;
    let mut fields = vec![
        (
            "Nodes",
            match (network.total_nodes - network.removed_nodes, network.removed_nodes) {
                (present, 0) => format!("{} active of {present}", network.active_nodes),
                (present, removed) => {
                    format!(
                        "{} active of {present}, {removed} unregistered",
                        network.active_nodes
                    )
                }
            },
        ),
        (
            "Storage",
            display::usage(network.total_storage_used, network.total_storage_capacity),
        ),
        ("Files", network.total_files.to_string()),
    ];
    if history_bytes > 0 {
        let size = display::size(history_bytes);
        fields.push((
            "History",
            format!("{size} in earlier versions, without their copies"),
        ));
    }
    fields.extend([
        ("Chunks", network.total_chunks.to_string()),
        (
            "Network uptime",
            display::duration(network.network_uptime_seconds),
        ),
        (
            "Node uptime",
            format!("{} on average", display::duration(average_uptime)),
        ),
    ]);
    table::fields(fields)
}
