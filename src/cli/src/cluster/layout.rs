//! The hosts of a secure cluster, and the configuration that follows from them.

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use zephyrfs_client::Url;

use super::folder::{GATEWAY, OPERATOR};
use crate::exit::CliError;

const DEFAULT_PORT: u16 = 8080;
/// Distances of the other ports from that of gRPC, as in the defaults.
const REST: u16 = 10;
const HEALTH: u16 = 11;
const PEERS: u16 = 12;
const HTTPS_PORT: u16 = 443;
/// Marks a hub in the list of replicas.
const HUB_SCHEME: &str = "hub://";
/// Limit of the setting `cluster.replicas`.
const MAX_REPLICAS: usize = 15;

/// The place of a replica, written as `HOST` or `HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Host {
    /// Name of the replica, and of its folder.
    pub name: String,
    /// Host name or IP address.
    pub host: String,
    port: Option<u16>,
    /// All its servers share the port.
    pub(super) is_hub: bool,
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let url = Url::parse(&format!("grpc://{}", text.trim().to_lowercase()))
            .ok()
            .filter(|url| url.path().is_empty() && matches!(url.port(), None | Some(1..=65_000)));
        let (host, port) = url
            .as_ref()
            .and_then(|url| Some((url.host_str()?, url.port())))
            .ok_or("write a host such as coordinator-1.example, 10.0.0.1 or localhost:8180")?;
        let name = port
            .map_or_else(|| host.to_owned(), |port| format!("{host}-{port}"))
            .replace('[', "ip-")
            .replace(']', "")
            .replace(':', "-");
        if ![host.trim_matches(['[', ']']), &name]
            .into_iter()
            .all(zephyrfs_tls::is_host)
        {
            return Err("no certificate can name this host; check its spelling");
        }
        if [OPERATOR, GATEWAY].contains(&name.as_str())
            || crate::cert::RESERVED_NAMES.contains(&name.as_str())
        {
            return Err("this name is reserved; add the domain or the port");
        }
        Ok(Self {
            name,
            host: host.to_owned(),
            port,
            is_hub: false,
        })
    }
}

impl TryFrom<String> for Host {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let Some(address) = text.strip_prefix(HUB_SCHEME) else {
            return text.parse();
        };
        let (host, port) = address.rsplit_once(':').ok_or("a hub needs a port")?;
        let port = port.parse().map_err(|_| "a hub needs a port")?;
        Ok(host.parse::<Self>()?.as_hub(port))
    }
}

impl From<Host> for String {
    fn from(host: Host) -> Self {
        if host.is_hub {
            format!("{HUB_SCHEME}{}", host.address())
        } else if host.port.is_some() {
            host.address()
        } else {
            host.host
        }
    }
}

impl Host {
    fn port(&self, offset: u16) -> u16 {
        let distance = if self.is_hub { 0 } else { offset };
        self.grpc_port() + distance
    }

    /// Returns the port of the gRPC API, which on a hub is the only one.
    pub fn grpc_port(&self) -> u16 {
        self.port.unwrap_or(DEFAULT_PORT)
    }

    /// Returns this host as a hub on a port.
    #[must_use]
    pub fn as_hub(&self, port: u16) -> Self {
        Self {
            port: Some(port),
            is_hub: true,
            ..self.clone()
        }
    }

    /// Returns the URL of the REST API, which on a hub is that of all HTTP APIs.
    pub fn url(&self) -> String {
        match self.port(REST) {
            HTTPS_PORT => format!("https://{}", self.host),
            port => format!("https://{}:{port}", self.host),
        }
    }

    /// Returns `host:port` of the gRPC API.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port(0))
    }

    /// Returns true if both mean one replica. Operators may give its name instead of its address.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.name == other.name || self.address() == other.address()
    }
}

/// The replicas of a cluster, and their engine.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Layout {
    /// The replicas.
    pub hosts: Vec<Host>,
    /// They share a PostgreSQL database.
    pub postgres: bool,
}

impl Layout {
    /// Returns the listed host that an operator means, which keeps its name, or else the given one.
    pub fn resolve(&self, host: &Host) -> Host {
        self.hosts
            .iter()
            .find(|known| known.is_same(host))
            .unwrap_or(host)
            .clone()
    }

    pub(super) fn hub(&self) -> Option<&Host> {
        self.hosts.iter().find(|replica| replica.is_hub)
    }

    fn addresses(&self, scheme: &str, offset: u16) -> Vec<String> {
        let address = |replica: &Host| format!("{scheme}{}:{}", replica.host, replica.port(offset));
        self.hosts.iter().map(address).collect()
    }

    pub(super) fn check(&self) -> Result<(), CliError> {
        if self.hosts.is_empty() || !self.postgres && self.hosts.len() > MAX_REPLICAS {
            return Err(CliError::Local(format!(
                "a cluster needs 1 to {MAX_REPLICAS} replicas; see `coordinator cluster add` and `forget`"
            )));
        }
        let mut seen = BTreeSet::new();
        let mut all = self.hosts.iter().flat_map(|replica| {
            let ports = BTreeSet::from([0, REST, HEALTH, PEERS].map(|offset| replica.port(offset)));
            ports.into_iter().map(|port| format!("{}:{port}", replica.host))
        });
        match all.find(|address| !seen.insert(address.clone())) {
            Some(twice) => Err(CliError::Local(format!(
                "two replicas would use {twice}; on one host, give them ports such as :8080, :8180 and :8280"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the lines of a configuration that name all replicas.
    fn member_lines(&self) -> [String; 3] {
        // A single peer would be taken for the DNS name of a whole set.
        let peers = if self.hosts.len() > 1 {
            self.addresses("", PEERS)
        } else {
            Vec::new()
        };
        [
            format!("  replicas: {}", self.hosts.len()),
            format!("  peers: {peers:?}"),
            format!("  public_addresses: {:?}", self.addresses("", 0)),
        ]
    }

    pub(super) fn config(&self, replica: &Host) -> String {
        let Host { name, host, .. } = replica;
        let [port, rest, health, peer_port] = [0, REST, HEALTH, PEERS].map(|offset| replica.port(offset));
        let [replicas, peers, public_addresses] = self.member_lines();
        // A hub ignores the other ports, which only must not clash.
        let own = |port: u16| if replica.is_hub { 0 } else { port };
        let engine = if self.postgres {
            "database:\n  type: postgres".to_owned()
        } else {
            format!(
                "{replicas}\n{peers}\n  can_grow: true\n  peer_port: {}",
                own(peer_port)
            )
        };
        let mut grpc = format!("  port: {port}\n{public_addresses}");
        let mut http = format!("  port: {}", own(rest));
        if let Some(hub) = self.hub() {
            grpc += &format!("\n  relays: [{:?}]", hub.address());
            http += &format!("\n  file_manager_url: {:?}", hub.url());
        }
        let mut introduction = "Run `coordinator` in this folder. It keeps its data in ./data.";
        if replica.is_hub {
            introduction = "Settings of the hub. Restart it after a change.";
            // Its own gateway calls from there, and names its callers.
            http += "\n  trusted_proxies: [\"127.0.0.1\", \"::1\"]";
        }
        let health = own(health);
        format!(
            "\
# {introduction}
cluster:
  name: {name:?}
  advertise: \"{host}:{peer_port}\"
{engine}
grpc:
{grpc}
http:
{http}
health:
  metrics_port: {health}
backup:
  recovery_key_file: recovery.key
tls:
  mode: required
  ca_file: ca.crt
  cert_file: {name}.crt
  key_file: {name}.key
  node_ca_file: node-ca.crt
  node_ca_key_file: node-ca.key
auth:
  mode: enforce
"
        )
    }

    /// Puts the current replicas into an existing configuration. Lines that an operator has changed stay as they are.
    pub(super) fn updated_config(&self, config: &str, earlier: &Self) -> String {
        replace_lines(config, &earlier.member_lines(), &self.member_lines())
    }

    /// Returns true if a configuration names exactly these replicas as its peers.
    pub(super) fn is_named_in(&self, config: &str) -> bool {
        let [_, peers, _] = self.member_lines();
        self.postgres || config.lines().any(|line| line.trim_end() == peers)
    }

    fn endpoint_line(&self) -> String {
        format!(
            "export COORDINATOR_ENDPOINT='{}'",
            self.addresses("https://", REST).join(",")
        )
    }

    pub(super) fn environment(&self, folder: &Path) -> String {
        let folder = folder.display().to_string().replace('\'', "'\\''");
        format!(
            "\
# Read this with `. FILE`. If you move the folder, change the next line.
zephyrfs_operator='{folder}'
{}
export COORDINATOR_CA_FILE=\"$zephyrfs_operator/ca.crt\"
export COORDINATOR_CERT_FILE=\"$zephyrfs_operator/operator.crt\"
export COORDINATOR_KEY_FILE=\"$zephyrfs_operator/operator.key\"
",
            self.endpoint_line()
        )
    }

    /// Like [`Self::updated_config`], for the operator's environment.
    pub(super) fn updated_environment(&self, environment: &str, earlier: &Self) -> String {
        replace_lines(environment, &[earlier.endpoint_line()], &[self.endpoint_line()])
    }
}

fn replace_lines(text: &str, old: &[String], new: &[String]) -> String {
    let mut replaced = String::new();
    for line in text.lines() {
        let change = old.iter().zip(new).find(|(old, _)| *old == line.trim_end());
        replaced += change.map_or(line, |(_, new)| new);
        replaced.push('\n');
    }
    replaced
}
