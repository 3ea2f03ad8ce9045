//! The commands of a node's owner.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use reqwest::RequestBuilder;
use tokio::time::sleep;
use zephyrfs_runtime::duration;

use super::address_file::{ControlAddress, FILE};
use super::orders::Order;
use super::report::{Report, Standing, printable};
use super::server::{KEY, PROOF, has_secret};
use crate::setup::{data_directory, service_directories};

/// The node gives up on the coordinator well before this.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The interval between two looks at a drain doubles within this range.
const FIRST_POLL: Duration = Duration::from_millis(250);
const LAST_POLL: Duration = Duration::from_secs(10);

/// Commands for a node that runs on this machine.
#[derive(Debug, Subcommand)]
pub(crate) enum OwnerCommand {
    /// Show what the running node holds and sends
    Status {
        #[command(flatten)]
        node: Location,
        /// Print JSON instead of text
        #[arg(long)]
        json: bool,
    },
    /// Announce that this machine will be off for a while, so that its chunks are not copied meanwhile
    Pause {
        #[command(flatten)]
        node: Location,
        /// Length of the pause, such as 2h or 3d
        #[arg(long = "for", value_name = "TIME", default_value = "1d", value_parser = crate::args::duration)]
        length: Duration,
    },
    /// End a pause early
    Resume {
        #[command(flatten)]
        node: Location,
    },
    /// Move all chunks to other nodes, and wait until it is safe to switch off
    Leave {
        #[command(flatten)]
        node: Location,
        /// Stop leaving, and keep the remaining chunks
        #[arg(long)]
        cancel: bool,
        /// Return at once; `store status` shows the progress
        #[arg(long, conflicts_with = "cancel")]
        no_wait: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Location {
    /// A data directory of the running node [default: the service on this machine]
    #[arg(long, env = "STORE_DATA", value_name = "DIR", value_delimiter = ',')]
    data: Vec<PathBuf>,
}

impl Location {
    fn directories(&self) -> Vec<PathBuf> {
        if self.data.is_empty() {
            return service_directories();
        }
        let resolve = |named: &PathBuf| {
            let inner = data_directory(named);
            if inner.is_dir() { inner } else { named.clone() }
        };
        self.data.iter().map(resolve).collect()
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("no node is running in {}; start it, or name its directory with --data", .0.display())]
    NotRunning(PathBuf),
    #[error("cannot read {}: {source}; run this command with sudo, or as the node's user", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("the node does not answer: {0}")]
    Http(#[from] reqwest::Error),
    #[error("cannot read the node's answer: {0}; restart the node if it was upgraded")]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Tls(#[from] zephyrfs_tls::TlsError),
    #[error("{0}")]
    Refused(String),
    #[error("the node is not drained, so do not switch it off; its state is {0}")]
    NotLeaving(String),
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl OwnerCommand {
    pub(crate) async fn run(&self, output: &mut impl Write) -> Result<(), CommandError> {
        let (Self::Status { node, .. }
        | Self::Pause { node, .. }
        | Self::Resume { node }
        | Self::Leave { node, .. }) = self;
        let (node, report) = RunningNode::find(&node.directories()).await?;
        match self {
            Self::Status { json: true, .. } => {
                writeln!(output, "{}", serde_json::to_string_pretty(&report)?)?
            }
            Self::Status { .. } => print_status(&node, &report, output)?,
            Self::Pause { length, .. } => {
                let duration = duration::to_text(*length);
                node.order(&Order::Pause { duration }, output).await?;
                writeln!(
                    output,
                    "Paused for {}. If the node is off for longer, its chunks are copied elsewhere.",
                    duration::display(*length)
                )?;
            }
            Self::Resume { .. } | Self::Leave { cancel: true, .. } => {
                let is_resume = matches!(self, Self::Resume { .. });
                node.order(
                    if is_resume {
                        &Order::Resume
                    } else {
                        &Order::CancelLeave
                    },
                    output,
                )
                .await?;
                writeln!(output, "The node is back in service.")?;
            }
            Self::Leave { no_wait, .. } => {
                if !matches!(report.standing, Standing::Leaving { .. } | Standing::Drained) {
                    node.order(&Order::Leave, output).await?;
                }
                if *no_wait {
                    writeln!(
                        output,
                        "Leaving. Keep the node running; `store status` shows the progress."
                    )?;
                } else {
                    writeln!(
                        output,
                        "Leaving. This continues if you interrupt the command; `store leave --cancel` ends it."
                    )?;
                    wait_until_drained(&node, output).await?;
                }
            }
        }
        Ok(())
    }
}

pub(crate) fn print_status(node: &RunningNode, report: &Report, output: &mut impl Write) -> io::Result<()> {
    let mut line = |label: &str, text: &str| writeln!(output, "{label:<11} {}", printable(text));
    line("Node", &report.node_id)?;
    for row in report.rows() {
        line(row.label, &row.text)?;
    }
    line("Page", &node.address.url())
}

async fn wait_until_drained(node: &RunningNode, output: &mut impl Write) -> Result<(), CommandError> {
    let (mut pause, mut shown) = (FIRST_POLL, String::new());
    loop {
        let standing = node.report().await?.standing;
        let text = printable(&standing.describe());
        if !matches!(
            standing,
            Standing::Leaving { .. } | Standing::Drained | Standing::Unknown { .. }
        ) {
            return Err(CommandError::NotLeaving(text));
        }
        if text != shown {
            writeln!(output, "{text}")?;
            shown = text;
        }
        if standing == Standing::Drained {
            return Ok(());
        }
        sleep(pause).await;
        pause = LAST_POLL.min(pause * 2);
    }
}

pub(crate) struct RunningNode {
    directory: PathBuf,
    address: ControlAddress,
    http: reqwest::Client,
}

impl RunningNode {
    /// Tries each directory, because a disk that has failed has the address of an earlier process.
    pub(crate) async fn find(directories: &[PathBuf]) -> Result<(Self, Report), CommandError> {
        let mut failure = None;
        for directory in directories {
            let asking = async {
                let node = Self::at(directory)?;
                let report = node.report().await?;
                Ok((node, report))
            };
            match asking.await {
                Ok(found) => return Ok(found),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.unwrap_or_else(|| CommandError::NotRunning(PathBuf::new())))
    }

    fn at(directory: &Path) -> Result<Self, CommandError> {
        let address = ControlAddress::read(directory).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => CommandError::NotRunning(directory.to_owned()),
            _ => CommandError::Unreadable {
                path: directory.join(FILE),
                source,
            },
        })?;
        // The client needs a TLS configuration, although it never uses one.
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(zephyrfs_tls::unverified()?)
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .pool_max_idle_per_host(0)
            .timeout(TIMEOUT);
        Ok(Self {
            directory: directory.to_owned(),
            address,
            http: builder.build()?,
        })
    }

    async fn report(&self) -> Result<Report, CommandError> {
        let request = self.http.get(format!("{}report", self.address.url()));
        Ok(serde_json::from_str(&self.send(request).await?)?)
    }

    /// Prints the coordinator's message, because it may warn about the consequences.
    async fn order(&self, order: &Order, output: &mut impl Write) -> Result<(), CommandError> {
        let request = self
            .http
            .post(format!("{}orders", self.address.url()))
            .json(order);
        let message = self.send(request).await?;
        Ok(writeln!(output, "Coordinator: {}", printable(&message))?)
    }

    async fn send(&self, request: RequestBuilder) -> Result<String, CommandError> {
        let response = match request.header(KEY, &self.address.key).send().await {
            Ok(response) if has_secret(response.headers(), PROOF, &self.address.proof) => response,
            Err(error) if !error.is_connect() => return Err(error.into()),
            _ => return Err(CommandError::NotRunning(self.directory.clone())),
        };
        let is_success = response.status().is_success();
        let text = response.text().await?;
        if is_success {
            Ok(text)
        } else {
            Err(CommandError::Refused(printable(&text)))
        }
    }
}
