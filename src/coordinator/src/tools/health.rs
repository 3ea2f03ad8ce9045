//! `coordinator health`: health check for containers whose image has no shell.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use serde_json::Value;
use zephyrfs_cli::arguments::USER_AGENT;
use zephyrfs_cli::display;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::{Format, Output};
use zephyrfs_cli::table;
use zephyrfs_cli::values;
use zephyrfs_client::{StatusCode, Url};

use super::settings;
use crate::config::ConfigArgs;

/// Check the health of a replica; exits with 0 if it is healthy, otherwise with 1
#[derive(Args)]
pub(crate) struct HealthCommand {
    /// Health URL [default: /health on the configured metrics port of this host]
    #[arg(long)]
    url: Option<Url>,
    /// Output format [default: table on a terminal, json otherwise]
    #[arg(short, long, value_name = "FORMAT")]
    pub(crate) output: Option<Format>,
    /// Maximum time to wait for the response
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = values::timeout)]
    timeout: Duration,
    #[command(flatten)]
    config: ConfigArgs,
}

#[derive(Deserialize)]
struct Health {
    status: String,
    #[serde(default)]
    checks: BTreeMap<String, Check>,
}

#[derive(Deserialize)]
struct Check {
    status: String,
    #[serde(default)]
    detail: String,
}

/// Requests the health of the replica and prints it.
///
/// # Errors
/// `Unhealthy` unless the status is 200; `Local` and `Config` if the URL cannot be determined.
pub(crate) async fn run(command: HealthCommand, output: &mut Output<'_>) -> Result<(), CliError> {
    let url = match command.url {
        Some(url) => url,
        None => default_url(&command.config)?,
    };
    let failed = format!("health check of {url} failed");
    let (status, body) = zephyrfs_client::get_once(url, USER_AGENT, command.timeout)
        .await
        .map_err(|reason| CliError::Unhealthy(format!("{failed}: {reason}")))?;
    if let Ok(body) = serde_json::from_slice::<Value>(&body) {
        output.result(&body, |body| match Health::deserialize(body) {
            Ok(health) => render(health),
            Err(_) => display::escaped(&body.to_string()) + "\n",
        })?;
    }
    if status == StatusCode::OK {
        return Ok(());
    }
    Err(CliError::Unhealthy(format!("{failed}: HTTP {status}")))
}

/// Returns the health URL of a replica with this configuration on this host.
fn default_url(args: &ConfigArgs) -> Result<Url, CliError> {
    let health = settings::load(args)?.config.health;
    let address = health.listen_address.filter(|address| !address.is_unspecified());
    let address = SocketAddr::new(address.unwrap_or(Ipv4Addr::LOCALHOST.into()), health.metrics_port);
    let scheme = if health.tls { "https" } else { "http" };
    let text = format!("{scheme}://{address}/health");
    Url::parse(&text).map_err(|error| CliError::Local(format!("invalid URL {text}: {error}")))
}

fn render(health: Health) -> String {
    let check = |(name, check): (String, Check)| {
        vec![
            display::text(&name),
            display::text(&check.status),
            display::escaped(&check.detail),
        ]
    };
    let overall = vec!["health".to_owned(), display::text(&health.status)];
    table::headerless(std::iter::once(overall).chain(health.checks.into_iter().map(check)))
}
