//! `coordinator cluster init`: writes all files of a new protected cluster.

use std::collections::BTreeSet;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use zephyrfs_client::Url;
use zephyrfs_tls::{Authority, Issued, REPLICA, Request, Role, TlsError, write_whole};

use crate::cert::{NODE_AUTHORITY_NAME, cannot_write};
use crate::exit::CliError;
use crate::output::Output;

const YEAR: Duration = Duration::from_hours(365 * 24);
/// Distances of the other ports from that of gRPC, as in the defaults.
const REST: u16 = 10;
const HEALTH: u16 = 11;
const PEERS: u16 = 12;

#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// Host name or IP address of each replica. HOST:PORT moves gRPC from 8080, and the ports 8090 to 8092 with it
    #[arg(required = true, value_name = "HOST", value_delimiter = ',', value_parser = replica)]
    replicas: Vec<Replica>,
    /// New folder for the files
    #[arg(long, value_name = "DIRECTORY", default_value = "cluster")]
    dir: PathBuf,
    /// The replicas share a PostgreSQL database; start them with DATABASE_URL
    #[arg(long)]
    postgres: bool,
}

#[derive(Debug, Clone)]
struct Replica {
    name: String,
    host: String,
    port: u16,
}

fn replica(text: &str) -> Result<Replica, String> {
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
    if matches!(name.as_str(), "ca" | "node-ca" | "operator") {
        return Err("this name is reserved; add the domain or the port".to_owned());
    }
    Ok(Replica {
        name,
        host: host.to_owned(),
        port: port.unwrap_or(8080),
    })
}

impl InitArgs {
    fn addresses(&self, scheme: &str, offset: u16) -> Vec<String> {
        self.replicas
            .iter()
            .map(|replica| format!("{scheme}{}:{}", replica.host, replica.port + offset))
            .collect()
    }

    fn config(&self, Replica { name, host, port }: &Replica) -> String {
        let [rest, health, peers] = [REST, HEALTH, PEERS].map(|offset| port + offset);
        let engine = if self.postgres {
            "database:\n  type: postgres".to_owned()
        } else {
            // A single peer would be taken for the DNS name of a whole set.
            let all = if self.replicas.len() > 1 {
                self.addresses("", PEERS)
            } else {
                Vec::new()
            };
            format!(
                "  replicas: {}\n  peers: {all:?}\n  peer_port: {peers}\n  advertise: \"{host}:{peers}\"",
                self.replicas.len()
            )
        };
        format!(
            "\
# Run `coordinator` in this folder. It keeps its data in ./data.
cluster:
  name: {name:?}
{engine}
grpc:
  port: {port}
  public_addresses: {:?}
http:
  port: {rest}
health:
  metrics_port: {health}
tls:
  mode: required
  ca_file: ca.crt
  cert_file: {name}.crt
  key_file: {name}.key
  node_ca_file: node-ca.crt
  node_ca_key_file: node-ca.key
auth:
  mode: enforce
  legacy_node_access: false
",
            self.addresses("", 0)
        )
    }

    fn environment(&self, dir: &Path) -> String {
        let folder = dir.join("operator").display().to_string().replace('\'', "'\\''");
        format!(
            "\
# Read this with `. FILE`. If you move the folder, change the next line.
zephyrfs_operator='{folder}'
export COORDINATOR_ENDPOINT='{}'
export COORDINATOR_CA_FILE=\"$zephyrfs_operator/ca.crt\"
export COORDINATOR_CERT_FILE=\"$zephyrfs_operator/operator.crt\"
export COORDINATOR_KEY_FILE=\"$zephyrfs_operator/operator.key\"
",
            self.addresses("https://", REST).join(",")
        )
    }

    /// Returns the content of each file, by its path below `dir`.
    fn files(&self, dir: &Path) -> Result<Vec<(String, String)>, TlsError> {
        let ca = Authority::create("ZephyrFS", YEAR * 10)?;
        let node_ca = Authority::create(NODE_AUTHORITY_NAME, YEAR * 10)?;
        let pair = |path: &str, issued: &Issued| {
            [
                (format!("{path}.crt"), issued.certificate.clone()),
                (format!("{path}.key"), issued.key.clone()),
            ]
        };
        let issue = |name: &str, role: &str, hosts: &[&str]| {
            let hosts = hosts
                .iter()
                .map(|host| host.trim_matches(['[', ']']).to_owned())
                .collect();
            let issued = Authority::from_pem(&ca.certificate, &ca.key)?.issue(&Request {
                name: name.to_owned(),
                role: role.to_owned(),
                hosts,
                valid_for: YEAR,
            })?;
            // `cert --replace` takes the role and the hosts from the copy beside the CA.
            let copies = [
                (format!("{name}/ca.crt"), ca.certificate.clone()),
                (format!("ca/{name}.crt"), issued.certificate.clone()),
            ];
            Ok::<_, TlsError>([pair(&format!("{name}/{name}"), &issued), copies].concat())
        };
        let mut files = issue("operator", Role::Operator.as_str(), &[])?;
        files.extend(pair("ca/ca", &ca));
        files.push(("operator/env".to_owned(), self.environment(dir)));
        for replica @ Replica { name, host, .. } in &self.replicas {
            files.extend(issue(
                name,
                REPLICA,
                &[host, name, "localhost", "127.0.0.1", "::1"],
            )?);
            files.extend(pair(&format!("{name}/node-ca"), &node_ca));
            files.push((format!("{name}/config.yaml"), self.config(replica)));
        }
        Ok(files)
    }
}

pub(crate) fn run(args: &InitArgs, output: &mut Output<'_>) -> Result<(), CliError> {
    let mut seen = BTreeSet::new();
    if let Some(twice) = [0, REST, HEALTH, PEERS]
        .into_iter()
        .flat_map(|offset| args.addresses("", offset))
        .find(|address| !seen.insert(address.clone()))
    {
        return Err(CliError::Local(format!(
            "two replicas would use {twice}; on one host, give them ports such as :8080, :8180 and :8280"
        )));
    }
    let dir = std::path::absolute(&args.dir).map_err(|error| cannot_write(&args.dir, &error))?;
    let shown = args.dir.display();
    if dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(CliError::Rejected(format!(
            "{shown} is not empty, and may have the keys of a cluster; choose another --dir"
        )));
    }
    for (name, content) in args
        .files(&dir)
        .map_err(|error| CliError::Local(error.to_string()))?
    {
        let path = dir.join(&name);
        let mode = if path.extension() == Some("key".as_ref()) {
            0o600
        } else {
            0o644
        };
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path.with_file_name(""))
            .and_then(|()| write_whole(&path, &content, mode))
            .map_err(|error| cannot_write(&path, &error))?;
    }
    let steps: String = args
        .replicas
        .iter()
        .map(|Replica { name, host, .. }| {
            format!("Copy {shown}/{name} to {host}, and run `coordinator` in it.\n")
        })
        .collect();
    output.text(&format!(
        "{steps}Then: . {shown}/operator/env && coordinator status\n\
         Keep {shown}/ca away from the servers. You need it to renew their certificates within a year.\n"
    ))
}
