//! Command line.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::error::{ContextKind, ContextValue};
use clap::{Command, CommandFactory as _, FromArgMatches as _, Parser, Subcommand as _, ValueEnum};
use tonic::transport::Uri;
use zephyrfs_runtime::size::parse_rate;
use zephyrfs_server::help_files::HelpFiles;
use zephyrfs_server::logging::{LogFormat, LogLevel};
use zephyrfs_tls::CredentialArgs;

use crate::control::OwnerCommand;
use crate::setup::{JoinArgs, SetupCommand};

/// The start of every invitation.
pub(crate) const INVITATION_PREFIX: &str = "zfi1_";

/// Storage node of ZephyrFS: keeps chunks as files, and serves them over HTTP
///
/// With --cert-file and --key-file, the node serves HTTPS. If it has credentials, its clients need tickets of the coordinator.
#[derive(Debug, Parser)]
#[command(name = "store", version)]
pub(crate) struct Args {
    /// gRPC address of a coordinator, such as http://localhost:8080; can be repeated
    #[arg(long, env = "STORE_COORDINATOR", value_name = "URL", value_parser = coordinator, value_delimiter = ',', required_unless_present = "join")]
    pub(crate) coordinator: Vec<Uri>,
    /// Invitation from `coordinator node invite`. It replaces --coordinator and all credentials; keep it for later starts
    #[arg(long, env = "STORE_JOIN", value_name = "INVITATION", hide_env_values = true)]
    pub(crate) join: Option<String>,
    /// End after joining, or after checking that the credentials work. `store join` uses this
    #[arg(long, hide = true, requires = "join")]
    pub(crate) join_only: bool,
    /// Directory for a further copy of the credentials from --join, so that all disks can be replaced
    #[arg(long, env = "STORE_STATE_DIR", value_name = "DIR")]
    pub(crate) state_dir: Option<PathBuf>,
    /// Directory for chunks; repeat it for each disk
    #[arg(
        long,
        env = "STORE_DATA",
        value_name = "DIR",
        value_delimiter = ',',
        required = true
    )]
    pub(crate) data: Vec<PathBuf>,
    /// Address to listen on [default: port 9000 on all IPv4 and IPv6 addresses; on 127.0.0.1 if the coordinators are there without TLS, and there is no --advertise]
    #[arg(long, env = "STORE_LISTEN", value_name = "ADDRESS")]
    pub(crate) listen: Option<SocketAddr>,
    /// Host and port at which clients and other nodes reach this one [default: the host name, or the --listen address; with --join, the node finds its addresses itself]
    #[arg(long, env = "STORE_ADVERTISE", value_name = "HOST:PORT", value_parser = address)]
    pub(crate) advertise: Option<String>,
    /// Time for which DNS answers are cached. /ready fails until the name in --advertise has led to this node for this long [default: the name is not tested]
    #[arg(long, env = "STORE_DNS_TTL", value_name = "TIME", value_parser = duration)]
    pub(crate) dns_ttl: Option<Duration>,
    /// Id of the node [default: that on its disks, or in its certificate, or else a random one]
    #[arg(long, env = "STORE_ID", value_name = "ID")]
    pub(crate) id: Option<String>,
    /// Region of the node; copies of a chunk are spread over regions, zones, racks and hosts
    #[arg(long, env = "STORE_REGION")]
    pub(crate) region: Option<String>,
    /// Zone of the node
    #[arg(long, env = "STORE_ZONE")]
    pub(crate) zone: Option<String>,
    /// Rack of the node
    #[arg(long, env = "STORE_RACK")]
    pub(crate) rack: Option<String>,
    /// Host of the node [default: the host name]
    #[arg(long, env = "STORE_HOST")]
    pub(crate) host: Option<String>,
    /// Maximum total size of the chunks on all disks, such as 500GB [default: the free space]
    #[arg(long, env = "STORE_MAX_SIZE", value_name = "SIZE", value_parser = size)]
    pub(crate) max_size: Option<u64>,
    /// Maximum rate at which the node sends, such as 500kB/s or 4Mbit/s [default: no limit]
    #[arg(long, env = "STORE_UPLOAD_RATE", value_name = "RATE", value_parser = parse_rate)]
    pub(crate) upload_rate: Option<u64>,
    /// Maximum rate at which the node receives, such as 2MB/s or 16Mbit/s [default: no limit]
    #[arg(long, env = "STORE_DOWNLOAD_RATE", value_name = "RATE", value_parser = parse_rate)]
    pub(crate) download_rate: Option<u64>,
    /// Maximum traffic in a calendar month, sent and received together, such as 200GB [default: no limit]
    #[arg(long, env = "STORE_MONTHLY_TRAFFIC", value_name = "SIZE", value_parser = monthly_traffic)]
    pub(crate) monthly_traffic: Option<u64>,
    /// Time for which this machine may be off or asleep before its chunks are copied elsewhere, such as 16h or 3d
    #[arg(long, env = "STORE_AWAY_FOR", value_name = "TIME", value_parser = duration)]
    pub(crate) away_for: Option<Duration>,
    /// Port of the page that shows the node's state on 127.0.0.1; if it is in use, the node takes a free one
    #[arg(long, env = "STORE_PAGE_PORT", value_name = "PORT", default_value_t = 9780)]
    pub(crate) page_port: u16,
    /// Maximum time between two heartbeats [default: the coordinator's interval]
    #[arg(long, env = "STORE_HEARTBEAT", value_name = "TIME", value_parser = duration)]
    pub(crate) heartbeat: Option<Duration>,
    /// Scrub period: every chunk is read once in this time, to detect damage
    #[arg(long, env = "STORE_SCRUB", value_name = "TIME", default_value = "14d", value_parser = duration)]
    pub(crate) scrub: Duration,
    /// Time after which a disk that does not answer counts as failed
    #[arg(long, env = "STORE_DISK_TIMEOUT", value_name = "TIME", default_value = "30s", value_parser = duration)]
    pub(crate) disk_timeout: Duration,
    /// Callers allowed to read and store chunks [default: `clients` with a certificate or a token, otherwise everybody whose address the coordinators admit]
    #[arg(long, env = "STORE_ACCESS", value_enum)]
    pub(crate) access: Option<Access>,
    /// Minimum level of log messages
    #[arg(long, env = "LOG_LEVEL", value_enum, default_value_t = LogLevel::Info)]
    pub(crate) log_level: LogLevel,
    /// Format of log lines
    #[arg(long, env = "LOG_FORMAT", value_enum, default_value_t = LogFormat::Auto)]
    pub(crate) log_format: LogFormat,
    #[command(flatten)]
    pub(crate) credentials: CredentialArgs,
}

impl Args {
    /// Returns the directories that may have the credentials and the learned addresses.
    pub(crate) fn directories(&self) -> Vec<PathBuf> {
        self.state_dir.iter().chain(&self.data).cloned().collect()
    }
}

/// Who may use the chunks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Access {
    /// Anyone who can reach the node
    Everybody,
    /// Clients and nodes authorized by the coordinator
    Clients,
}

/// What to do.
#[derive(Debug)]
pub(crate) enum Request {
    /// Run the storage node.
    Run(Box<Args>),
    /// Set up a node on this machine.
    Join(Box<JoinArgs>),
    /// Call the node that runs on this machine.
    Owner(OwnerCommand),
    /// Generate help for other programs.
    Help(HelpFiles),
}

/// Parses the command line. Without a subcommand, it starts the storage node.
///
/// # Errors
/// Invalid arguments, `--help` and `--version`.
pub(crate) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Request, clap::Error> {
    let matches = zephyrfs_runtime::home::expand_arguments(command())
        .try_get_matches_from(arguments)
        .map_err(name_variable)
        .map_err(hide_invitation)?;
    if matches
        .subcommand_name()
        .is_some_and(OwnerCommand::has_subcommand)
    {
        OwnerCommand::from_arg_matches(&matches).map(Request::Owner)
    } else if matches
        .subcommand_name()
        .is_some_and(SetupCommand::has_subcommand)
    {
        let SetupCommand::Join(args) = SetupCommand::from_arg_matches(&matches)?;
        Ok(Request::Join(Box::new(args)))
    } else if matches.subcommand_name().is_some() {
        HelpFiles::from_arg_matches(&matches).map(Request::Help)
    } else {
        Args::from_arg_matches(&matches).map(|args| Request::Run(Box::new(args)))
    }
}

/// Errors quote a misplaced argument, and end up in logs.
fn hide_invitation(error: clap::Error) -> clap::Error {
    if error.use_stderr() && error.to_string().contains(INVITATION_PREFIX) {
        command().error(
            error.kind(),
            "write the invitation after `store join`, or after --join",
        )
    } else {
        error
    }
}

/// Adds the environment variable to an error that names only its option.
fn name_variable(mut error: clap::Error) -> clap::Error {
    let command = command();
    let variable = error.get(ContextKind::InvalidArg).and_then(|named| {
        let named = named.to_string();
        let long = named.strip_prefix("--")?.split(' ').next()?;
        command
            .get_arguments()
            .find(|arg| arg.get_long() == Some(long))?
            .get_env()
    });
    if let Some(variable) = variable {
        let tip = format!("the variable {} also sets this option", variable.display());
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Returns the definition of the command line.
pub(crate) fn command() -> Command {
    let others = SetupCommand::augment_subcommands(Command::new("store"));
    let others = HelpFiles::augment_subcommands(OwnerCommand::augment_subcommands(others));
    // Subcommands do not inherit the credentials, because they need none.
    let options = Args::command().mut_args(|arg| arg.global(false));
    options
        .subcommands(others.get_subcommands().cloned())
        .args_conflicts_with_subcommands(true)
        .subcommand_negates_reqs(true)
}

fn coordinator(text: &str) -> Result<Uri, String> {
    let text = text.trim();
    let full = if text.contains("://") {
        text.to_owned()
    } else {
        format!("http://{text}")
    };
    let uri: Uri = full.parse().map_err(|error| format!("{error}"))?;
    let has_address = uri.authority().is_some() && matches!(uri.scheme_str(), Some("http" | "https"));
    if !has_address || uri.path() != "/" || uri.query().is_some() {
        return Err("must be a URL such as http://localhost:8080".to_owned());
    }
    Ok(uri)
}

pub(crate) fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    let uri = format!("http://{rest}").parse::<Uri>().ok();
    uri.as_ref()
        .and_then(Uri::authority)
        .filter(|found| !found.host().is_empty())
        .filter(|found| {
            found
                .port_u16()
                .map_or(found.as_str().ends_with(found.host()), |port| port > 0)
        })
        .map(|_| text.to_owned())
        .ok_or_else(|| "must be a host and a port, such as node1:9000".to_owned())
}

pub(crate) fn size(text: &str) -> Result<u64, String> {
    zephyrfs_runtime::size::parse(text)
        .filter(|size| *size > 0)
        .ok_or_else(|| "must be a size above zero, such as 500GB or 2TiB".to_owned())
}

/// A number without a unit is far too small, and would switch the node off.
pub(crate) fn monthly_traffic(text: &str) -> Result<u64, String> {
    match size(text)? {
        ..1_000_000 => Err("must be at least 1MB; add a unit, as in 200GB".to_owned()),
        bytes => Ok(bytes),
    }
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    match zephyrfs_runtime::duration::parse(text) {
        Some(Duration::ZERO) => Err("must be more than zero".to_owned()),
        Some(duration) => Ok(duration),
        None => Err("must be a duration such as 250ms, 10s or 1h30m".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::Parser as _;

    use super::{Args, Request, command, parse};

    #[test]
    fn command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn node_runs_without_a_subcommand() {
        let request = |line: &str| parse(line.split(' ').map(OsString::from));
        let node = request("store --coordinator http://x:1 --data /a --ca-file /ca").unwrap();
        assert!(matches!(node, Request::Run(_)), "{node:?}");
        let help = request("store completions bash").unwrap();
        assert!(matches!(help, Request::Help(_)), "{help:?}");
        let pause = request("store pause --for 2h --data /a").unwrap();
        assert!(matches!(pause, Request::Owner(_)), "{pause:?}");
        let named_like_a_command = request("store --coordinator http://x:1 --data status").unwrap();
        assert!(matches!(named_like_a_command, Request::Run(_)));
        for wrong in [
            "store",
            "store --coordinator http://x:1 --data /a --monthly-traffic 200",
            "store pause --for 0s",
            "store join",
            "store join line /a --max-size lots",
            "store join /a --foreground",
            "store leave --cancel --no-wait --data /a",
            "store --data /a",
            "store --data /a completions bash",
            "store completions",
        ] {
            assert!(request(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn impossible_address_is_refused_with_the_name_of_its_variable() {
        let request = |address| {
            parse(
                [
                    "store",
                    "--coordinator",
                    "x:1",
                    "--data",
                    "/a",
                    "--advertise",
                    address,
                ]
                .map(OsString::from),
            )
        };
        for right in ["node1:9000", "node1", "[::1]:9000", "https://node1/store"] {
            assert!(request(right).is_ok(), "{right}");
        }
        for wrong in ["", ":9000", "node1:0", "node1:99999", "node1:9ooo", "node 1:9000"] {
            let error = request(wrong).unwrap_err().to_string();
            assert!(error.contains("STORE_ADVERTISE"), "{wrong}: {error}");
        }
    }

    #[test]
    fn coordinators_and_disks_can_be_repeated() {
        let parse = |coordinator: &str| {
            let fixed = [
                "store",
                "--data",
                "/a",
                "--data",
                "/b",
                "--coordinator",
                "http://x:1",
                "--coordinator",
            ];
            Args::try_parse_from(fixed.into_iter().chain([coordinator]))
        };
        for coordinator in ["y:2", "http://y:2", "https://y:2/"] {
            let args = parse(coordinator).unwrap();
            assert_eq!((args.coordinator.len(), args.data.len()), (2, 2));
            assert_eq!(args.coordinator[1].port_u16(), Some(2));
        }
        for wrong in ["", "ftp://y:2", "http://y:2/api", "http://"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
