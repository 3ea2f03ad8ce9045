//! `coordinator cert`: creates the certificates of a cluster, so that it needs no other authority, and revokes them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use zephyrfs_proto::rest::{RevokeCertificateRequest, Success};
use zephyrfs_runtime::prefix;
use zephyrfs_runtime::text;
use zephyrfs_tls::{
    Authority, GATEWAY_CREDENTIAL, Grant, Issued, REPLICA, Request, Role, TlsError, read_certificates,
    write_whole,
};

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::output::{Format, Output, Streams};
use crate::renewal;
use crate::session::Session;
use crate::values;

pub(crate) const AUTHORITY: &str = "ca";
pub(crate) const NODE_AUTHORITY: &str = "node-ca";
/// The certificates with which earlier CAs vouch for this one, the newest first.
pub(crate) const ENDORSEMENTS: &str = "ca-chain";
/// A certificate with one of these names would overwrite a key of the cluster.
pub(crate) const RESERVED_NAMES: [&str; 4] = [AUTHORITY, NODE_AUTHORITY, ENDORSEMENTS, "recovery"];
pub(crate) const NODE_AUTHORITY_NAME: &str = "ZephyrFS joined nodes";

/// Create certificates for TLS: first an authority, then one certificate for each replica, storage node and client
///
/// Each command writes NAME.crt and NAME.key, in PEM format. Keep ca.key away from the servers: it can create a
/// certificate for every role.
#[derive(Args)]
pub(crate) struct CertCommand {
    /// Directory for the files; to issue a certificate, it must contain ca.crt and ca.key
    #[arg(long, value_name = "DIRECTORY", default_value = "certs", global = true)]
    dir: PathBuf,
    #[command(subcommand)]
    action: CertAction,
}

#[derive(Subcommand)]
enum NewCertificate {
    /// Create the CA that issues all other certificates
    Ca {
        /// Name of the CA
        #[arg(long, default_value = "ZephyrFS")]
        name: String,
        /// Validity period [default: no end]
        #[arg(long, value_name = "DURATION", value_parser = values::validity)]
        valid_for: Option<Duration>,
    },
    /// Create the separate CA of the nodes that join with an invitation. Every replica needs both of its files
    NodeCa {
        /// Validity period [default: no end]
        #[arg(long, value_name = "DURATION", value_parser = values::validity)]
        valid_for: Option<Duration>,
    },
    /// Create a certificate for a replica
    Replica {
        /// Name of the replica (cluster.name). It is also valid for this host name, and for `localhost`
        #[arg(value_parser = values::id)]
        name: String,
        #[command(flatten)]
        options: IssueArgs,
    },
    /// Create a certificate for a storage node
    Node {
        /// Name of the node
        #[arg(value_parser = values::id)]
        name: String,
        #[command(flatten)]
        options: IssueArgs,
    },
    /// Create a certificate with which a gateway serves HTTPS. It has no permissions
    Gateway {
        /// Name of the gateway
        #[arg(value_parser = values::id)]
        name: String,
        #[command(flatten)]
        options: IssueArgs,
    },
    /// Create a client certificate for a user or an application
    Client {
        /// Name of the client
        #[arg(value_parser = values::id)]
        name: String,
        /// Role of the client; a renewal keeps the old one [default: client]
        #[arg(long, value_enum)]
        role: Option<Role>,
        /// Limit a viewer or a client to a folder or a file, such as photos; 'photos*' covers all ids that start with photos. Can be repeated
        #[arg(long = "prefix", value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
        prefixes: Vec<String>,
        /// In a renewal, drop the prefixes of the old certificate
        #[arg(long, conflicts_with = "prefixes")]
        all_files: bool,
        #[command(flatten)]
        options: IssueArgs,
    },
}

#[derive(Subcommand)]
enum CertAction {
    #[command(flatten)]
    Create(NewCertificate),
    /// Make the CAs in --dir and their certificates last, even expired ones. For a cluster from `cluster init`, use `cluster renew`
    Renew,
    /// Print this CA's signature of its successor. Joined nodes and gateways accept the new CA once tls.ca_file contains both
    SignCa {
        /// Certificate of the new CA
        file: PathBuf,
    },
    /// Revoke a certificate in a running cluster, including on open connections. This cannot be undone
    Revoke(Revocation),
}

#[derive(Args)]
struct Revocation {
    /// Certificate file
    #[arg(required_unless_present = "serial", conflicts_with = "serial")]
    file: Option<PathBuf>,
    /// Serial number instead of a file, as shown in the audit log
    #[arg(long, value_name = "HEX")]
    serial: Option<String>,
    /// Allow revoking a replica's certificate; the replica is cut off from the others while it uses that certificate
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Args)]
struct IssueArgs {
    /// Host name or IP address that others connect to; `*.DOMAIN` matches all names below a domain. Can be repeated
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Validity period [default: as long as the CA]
    #[arg(long, value_name = "DURATION", value_parser = values::validity)]
    valid_for: Option<Duration>,
    /// Renew an existing certificate with this name. It keeps its role, prefixes and hosts unless you give others
    #[arg(long)]
    replace: bool,
}

/// Runs the command.
///
/// # Errors
/// `Rejected` if a file exists or the authority is missing; `Local` if a file cannot be used; `Output`; those of a request.
pub(crate) async fn run(
    CertCommand { dir, action }: CertCommand,
    streams: Streams<'_>,
) -> Result<(), CliError> {
    match action {
        CertAction::Create(subject) => create(&dir, subject, &mut Output::new(streams, Some(Format::Table))),
        CertAction::Renew => {
            let mut output = Output::new(streams, Some(Format::Table));
            let renewed = renewal::renew(&dir, |_| true, &mut output)?;
            output.text(&renewal::describe(&dir, &renewed))
        }
        CertAction::SignCa { file } => sign_ca(&dir, &file, &mut Output::new(streams, Some(Format::Table))),
        CertAction::Revoke(revocation) => revoke(revocation, streams).await,
    }
}

async fn revoke(
    Revocation {
        file,
        serial,
        force,
        client,
    }: Revocation,
    streams: Streams<'_>,
) -> Result<(), CliError> {
    let subject = file.map(|file| zephyrfs_tls::Subject::in_file(&file)).transpose();
    let request = match subject.map_err(|error| CliError::Local(error.to_string()))? {
        Some(subject) if subject.has_role(REPLICA) && !force => {
            return Err(CliError::Rejected(format!(
                "{} is a replica; give it a new certificate first, then revoke the old one with --force",
                display::text(&subject.name)
            )));
        }
        Some(subject) => RevokeCertificateRequest {
            serial: subject.serial,
            name: subject.name,
        },
        None => RevokeCertificateRequest {
            serial: serial.unwrap_or_default(),
            name: String::new(),
        },
    };
    let render = |revoked: Success| display::outcome(revoked.message, || "revoked".to_owned());
    let mut session = Session::new(&client, streams)?;
    session
        .show(session.api().revoke_certificate(&request), render)
        .await
}

/// Creates a certificate and its key.
fn create(dir: &Path, subject: NewCertificate, output: &mut Output<'_>) -> Result<(), CliError> {
    let CertificateFiles {
        name,
        issued,
        replace,
    } = match subject {
        NewCertificate::Ca { name, valid_for } => CertificateFiles {
            name: AUTHORITY.to_owned(),
            issued: create_authority(&name, valid_for),
            replace: false,
        },
        NewCertificate::NodeCa { valid_for } => CertificateFiles {
            name: NODE_AUTHORITY.to_owned(),
            issued: create_authority(NODE_AUTHORITY_NAME, valid_for),
            replace: false,
        },
        NewCertificate::Replica { name, options } => {
            issue(dir, name, options, |old| same_role(old, REPLICA))?
        }
        NewCertificate::Gateway { name, options } => {
            issue(dir, name, options, |old| same_role(old, Role::Gateway.as_str()))?
        }
        NewCertificate::Node { name, options } => {
            issue(dir, name, options, |old| same_role(old, Role::Node.as_str()))?
        }
        NewCertificate::Client {
            name,
            role,
            prefixes,
            all_files,
            options,
        } => {
            let prefixes = if all_files || !prefixes.is_empty() {
                let starts = prefix::to_starts(&prefixes);
                Some(starts.map_err(|problem| CliError::Local(format!("--prefix {problem}")))?)
            } else {
                None
            };
            issue(dir, name, options, |old| client_role(old, role, prefixes, output))?
        }
    };
    let Issued { certificate, key } = issued.map_err(|error| CliError::Rejected(error.to_string()))?;
    let files = [("crt", certificate, 0o644), ("key", key, 0o600)]
        .map(|(kind, content, mode)| (dir.join(format!("{name}.{kind}")), content, mode));
    if !replace && let Some((existing, ..)) = files.iter().find(|(path, ..)| path.exists()) {
        let advice = if name == AUTHORITY || name == NODE_AUTHORITY {
            "certificates issued by the existing CA would become invalid; move it away, or choose another --dir"
        } else {
            "use --replace to renew it"
        };
        return Err(CliError::Rejected(format!(
            "{} exists: {advice}",
            existing.display()
        )));
    }
    fs::create_dir_all(dir).map_err(|error| cannot_write(dir, &error))?;
    for (path, content, mode) in &files {
        write_whole(path, content, *mode).map_err(|error| cannot_write(path, &error))?;
    }
    let [certificate, key] = files.map(|(path, ..)| path.display().to_string());
    output.text(&format!("Created {certificate} and {key}\n"))
}

fn create_authority(name: &str, valid_for: Option<Duration>) -> Result<Issued, TlsError> {
    match valid_for {
        Some(valid_for) => Authority::create_for(name, valid_for),
        None => Authority::create(name),
    }
}

/// A certificate and its key, before they are written.
struct CertificateFiles {
    /// Name of the files, without their extensions.
    name: String,
    issued: Result<Issued, TlsError>,
    /// Existing files may be replaced.
    replace: bool,
}

/// Refuses a renewal with the command for another kind of certificate.
fn same_role(old: Option<&str>, role: &str) -> Result<String, CliError> {
    match old {
        Some(old) if old != role => Err(other_kind(old)),
        _ => Ok(role.to_owned()),
    }
}

fn other_kind(old: &str) -> CliError {
    CliError::Rejected(format!(
        "the existing certificate has the role {}; renew it with the command for that role, or move it away",
        display::text(old)
    ))
}

/// Returns the role with its prefixes. What is not given comes from the `old` one.
fn client_role(
    old: Option<&str>,
    role: Option<Role>,
    prefixes: Option<Vec<String>>,
    output: &mut Output<'_>,
) -> Result<String, CliError> {
    let old = old.map_or(Ok(Role::Client.into()), |old| {
        let grant = Grant::in_certificate(old).filter(|_| old != REPLICA);
        grant.ok_or_else(|| other_kind(old))
    })?;
    let problem = if prefixes.is_some() {
        "--prefix needs the role viewer or client"
    } else {
        "the existing certificate has prefixes, which this role cannot have; add --all-files to drop them"
    };
    let grant = Grant {
        role: role.unwrap_or(old.role),
        prefixes: prefixes.unwrap_or(old.prefixes),
    };
    if !grant.prefixes.is_empty() && !grant.role.takes_prefixes() {
        return Err(CliError::Rejected(problem.to_owned()));
    }
    for start in prefix::unintended(&grant.prefixes) {
        output.note(&display::escaped(&format!(
            "like the old certificate, this one covers all ids that start with {start}; add --prefix to limit it to the folder"
        )));
    }
    if grant.role == Role::Gateway {
        return Ok(GATEWAY_CREDENTIAL.to_owned());
    }
    Ok(grant.to_string())
}

/// `role` gets the role of the certificate that is renewed, if there is one.
fn issue(
    dir: &Path,
    name: String,
    options: IssueArgs,
    role: impl FnOnce(Option<&str>) -> Result<String, CliError>,
) -> Result<CertificateFiles, CliError> {
    if is_reserved(dir, &name) || name.contains('/') {
        return Err(CliError::Rejected(format!(
            "`{name}` cannot be used as a file name here"
        )));
    }
    let issuer = Issuer::in_directory(dir)?;
    let IssueArgs {
        mut hosts,
        valid_for,
        replace,
    } = options;
    let [certificate, key] = ["crt", "key"].map(|kind| dir.join(format!("{name}.{kind}")));
    let cannot_renew = |error| {
        CliError::Rejected(format!(
            "cannot renew {name}: {error}; move its files away, and create it again"
        ))
    };
    let old = if replace && (certificate.exists() || key.exists()) {
        Some(Request::renewing(&certificate).map_err(cannot_renew)?)
    } else {
        None
    };
    let role = role(old.as_ref().map(|old| old.role.as_str()))?;
    if hosts.is_empty()
        && let Some(old) = old
    {
        hosts = old.hosts;
    }
    if role == REPLICA {
        hosts.extend([&name, "localhost", "127.0.0.1", "::1"].map(str::to_owned));
    }
    hosts.sort();
    hosts.dedup();
    let request = Request {
        name: name.clone(),
        role,
        hosts,
        valid_for,
    };
    let issued = issuer.issue(&request);
    Ok(CertificateFiles {
        name,
        issued,
        replace,
    })
}

/// Only the folder of a cluster has a recovery key, so a user elsewhere may still have that name.
fn is_reserved(dir: &Path, name: &str) -> bool {
    RESERVED_NAMES.contains(&name) && (name != "recovery" || dir.join("cluster.json").exists())
}

/// The CA in a directory.
pub(crate) struct Issuer {
    authority: Authority,
    /// Each certificate carries these, so that those who trust only an earlier CA accept it.
    endorsements: String,
}

impl Issuer {
    pub(crate) fn in_directory(dir: &Path) -> Result<Self, CliError> {
        let read = |name: String| {
            let path = dir.join(name);
            text::read_file(&path).map_err(|error| {
                CliError::Rejected(format!(
                    "cannot read {}: {error}; create the CA with `coordinator cert ca`, or point --dir to it",
                    path.display()
                ))
            })
        };
        let authority = Authority::from_pem(
            &read(format!("{AUTHORITY}.crt"))?,
            &read(format!("{AUTHORITY}.key"))?,
        );
        let chain = format!("{ENDORSEMENTS}.crt");
        Ok(Self {
            authority: authority.map_err(|error| CliError::Rejected(error.to_string()))?,
            endorsements: if dir.join(&chain).exists() {
                read(chain)?
            } else {
                String::new()
            },
        })
    }

    pub(crate) fn issue(&self, request: &Request) -> Result<Issued, TlsError> {
        let mut issued = self.authority.issue(request)?;
        issued.certificate += &self.endorsements;
        Ok(issued)
    }
}

/// Prints the endorsement of the first CA in a file.
fn sign_ca(dir: &Path, file: &Path, output: &mut Output<'_>) -> Result<(), CliError> {
    let Issuer { authority, .. } = Issuer::in_directory(dir)?;
    let endorse = || {
        authority.check()?;
        authority.endorse(&read_certificates(file)?.into_iter().next().unwrap_or_default())
    };
    output.text(&endorse().map_err(|error| CliError::Rejected(error.to_string()))?)
}

pub(crate) fn cannot_write(path: &Path, error: &io::Error) -> CliError {
    CliError::Local(format!("cannot write {}: {error}", path.display()))
}
