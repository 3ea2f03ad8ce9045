//! The command line.

use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use axum::http::HeaderValue;
use clap::{Parser, Subcommand};
use zephyrfs_client::{Endpoints, Url};
use zephyrfs_server::help_files::HelpFiles;
use zephyrfs_server::logging::{LogFormat, LogLevel};

/// Serves the files of a ZephyrFS network to browsers, curl and S3 clients, with the rights of each caller
#[derive(Parser)]
#[command(name = "gateway", version)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) tool: Option<Tool>,
    /// IP address and port of the file manager and the HTTP API
    #[arg(
        long,
        env = "GATEWAY_LISTEN",
        value_name = "ADDRESS",
        default_value = "127.0.0.1:8070"
    )]
    pub(crate) listen: SocketAddr,
    /// IP address and port of the S3 API [default: none]
    #[arg(long, env = "GATEWAY_S3_LISTEN", value_name = "ADDRESS")]
    pub(crate) s3_listen: Option<SocketAddr>,
    /// Host name of the S3 API below which buckets have their own names, as in BUCKET.NAME; buckets in paths work there too. Can be repeated [default: buckets are only in paths]
    #[arg(long, env = "GATEWAY_S3_DOMAINS", value_name = "NAME", value_delimiter = ',', value_parser = domain)]
    pub(crate) s3_domain: Vec<String>,
    /// File from `coordinator key create` that all gateways share, for links and S3 keys [default: links end with this process]
    #[arg(long, env = "GATEWAY_KEY_FILE", value_name = "FILE")]
    pub(crate) gateway_key: Option<PathBuf>,
    /// Another file from `coordinator key create`; can be repeated. The first key encrypts instead of the cluster's keys, and all of them decrypt
    #[arg(
        long,
        env = "GATEWAY_ENCRYPTION_KEY_FILE",
        value_name = "FILE",
        value_delimiter = ','
    )]
    pub(crate) encryption_key: Vec<PathBuf>,
    /// The gateway's own credential with the role `gateway`, to decrypt public files: NAME.crt with NAME.key beside it, or a file with a token [default: gateway-credential.crt beside --ca-file, if it exists]
    #[arg(long, env = "GATEWAY_CREDENTIAL_FILE", value_name = "FILE")]
    pub(crate) credential: Option<PathBuf>,
    /// With --encryption-key, also serve plain files and those under the cluster's keys. Without one, let those replace or join files under a user's own key
    #[arg(long, env = "GATEWAY_ALLOW_UNENCRYPTED")]
    pub(crate) allow_unencrypted: bool,
    /// Zone of this machine; chunks are read from the nearest working node
    #[arg(long, env = "GATEWAY_ZONE")]
    pub(crate) zone: Option<String>,
    /// Send each chunk once, and have the nodes forward it to each other: always, never, or auto if this machine's uplink is
    /// slower than theirs
    #[arg(long, value_name = "WHEN", env = "GATEWAY_FORWARDING", default_value = "auto")]
    pub(crate) forwarding: zephyrfs_client::Forwarding,
    /// Certificate for HTTPS, in PEM format. It is never shown to coordinators or nodes
    #[arg(
        long,
        env = "GATEWAY_TLS_CERT_FILE",
        value_name = "FILE",
        requires = "tls_key"
    )]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Private key of the certificate
    #[arg(
        long,
        env = "GATEWAY_TLS_KEY_FILE",
        value_name = "FILE",
        requires = "tls_cert"
    )]
    pub(crate) tls_key: Option<PathBuf>,
    /// Origin of other web pages that may use the gateway; can be repeated
    #[arg(long, env = "GATEWAY_CORS_ORIGINS", value_name = "ORIGIN", value_delimiter = ',', value_parser = origin)]
    pub(crate) cors_origin: Vec<HeaderValue>,
    /// Host name that works without authentication, besides `localhost` and IP addresses; can be repeated, and `*` allows all [default: none on loopback addresses; otherwise the machine's name for browsers, and all names for other programs]
    #[arg(long, env = "GATEWAY_ALLOW_HOSTS", value_name = "NAME", value_delimiter = ',')]
    pub(crate) allow_host: Vec<String>,
    /// URL of the status page, as browsers reach it [default: the first endpoint]
    #[arg(long, env = "GATEWAY_STATUS_URL", value_name = "URL")]
    pub(crate) status_url: Option<Url>,
    /// Space in TMPDIR for the content of slow transfers
    #[arg(long, env = "GATEWAY_SPOOL_SIZE", value_name = "SIZE", default_value = "4GiB", value_parser = size)]
    pub(crate) spool_size: u64,
    /// Time for which transfers may finish after a signal to stop; a second signal ends them at once
    #[arg(long, env = "GATEWAY_SHUTDOWN_TIMEOUT", value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(crate) shutdown_timeout: Duration,
    /// Also run a relay for storage nodes that accept no connections
    #[arg(long, env = "GATEWAY_RELAY")]
    pub(crate) relay: bool,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}

// The options of both the gateway and `gateway relay`.
#[derive(clap::Args)]
pub(crate) struct CommonArgs {
    /// REST URLs of the coordinator's replicas, separated by commas
    #[arg(
        long,
        env = "COORDINATOR_ENDPOINT",
        value_name = "URLS",
        default_value = "http://127.0.0.1:8090"
    )]
    pub(crate) endpoint: Endpoints,
    /// Trusted CA certificates for verifying coordinators and storage nodes [default: the system's CAs]
    #[arg(long, env = "COORDINATOR_CA_FILE", value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// IP address and port of /live, /ready and /metrics, always without TLS [default: none]
    #[arg(long, env = "GATEWAY_METRICS_LISTEN", value_name = "ADDRESS")]
    pub(crate) metrics_listen: Option<SocketAddr>,
    /// IP address and port at which nodes and clients connect to the relay [default: port 9400 on all addresses]
    #[arg(long, env = "GATEWAY_RELAY_LISTEN", value_name = "ADDRESS")]
    pub(crate) relay_listen: Option<SocketAddr>,
    /// Has no effect, because all nodes share the relay's one port
    #[arg(long, env = "GATEWAY_RELAY_PORTS", value_name = "FIRST-LAST")]
    pub(crate) relay_ports: Option<String>,
    /// Maximum number of relayed connections to one node; one client gets at most half of them
    #[arg(
        long,
        env = "GATEWAY_RELAY_CONNECTIONS",
        value_name = "COUNT",
        default_value = "256"
    )]
    pub(crate) relay_connections: NonZeroUsize,
    /// Maximum of relayed bytes per second, for each node and direction
    #[arg(long, env = "GATEWAY_RELAY_RATE", value_name = "SIZE", default_value = "50MB", value_parser = rate)]
    pub(crate) relay_rate: NonZeroU64,
    /// Minimum level of log messages
    #[arg(long, env = "LOG_LEVEL", value_enum, default_value_t = LogLevel::Info)]
    pub(crate) log_level: LogLevel,
    /// Format of log lines
    #[arg(long, env = "LOG_FORMAT", value_enum, default_value_t = LogFormat::Auto)]
    pub(crate) log_format: LogFormat,
}

#[derive(Subcommand)]
pub(crate) enum Tool {
    /// Run only a relay, through which clients reach the invited nodes that accept no connections
    Relay(CommonArgs),
    /// Print the S3 access key of a token. It has the token's rights, and ends with it
    AccessKey {
        /// The key that the gateways share
        #[arg(long, env = "GATEWAY_KEY_FILE", value_name = "FILE")]
        gateway_key: PathBuf,
        /// File that contains the token [default: the token in the environment variable COORDINATOR_TOKEN]
        #[arg(long, env = "COORDINATOR_TOKEN_FILE", value_name = "FILE")]
        token_file: Option<PathBuf>,
    },
    #[command(flatten)]
    HelpFiles(HelpFiles),
}

fn origin(text: &str) -> Result<HeaderValue, &'static str> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.path() == "/");
    url.and_then(|url| url.origin().ascii_serialization().try_into().ok())
        .ok_or("expected an origin such as https://app.example.com")
}

fn domain(text: &str) -> Result<String, &'static str> {
    let name = text.trim().trim_matches('.').to_ascii_lowercase();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_allowed) || name.parse::<IpAddr>().is_ok() {
        return Err("expected a host name without a scheme or a port, such as s3.example.com");
    }
    Ok(name)
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    zephyrfs_runtime::duration::parse(text)
        .filter(|duration| *duration <= Duration::from_hours(24))
        .ok_or("expected a duration of at most 24h, such as 5m")
}

fn size(text: &str) -> Result<u64, &'static str> {
    zephyrfs_runtime::size::parse(text).ok_or("expected a size such as 4GiB")
}

fn rate(text: &str) -> Result<NonZeroU64, &'static str> {
    let bytes = zephyrfs_runtime::size::parse(text).filter(|bytes| *bytes >= 10_000);
    bytes
        .and_then(NonZeroU64::new)
        .ok_or("expected a size of at least 10kB, such as 10MB")
}
