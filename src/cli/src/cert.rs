//! `coordinator cert`: creates the certificates of a cluster, so that it needs no other authority.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use zephyrfs_tls::Role;
use zephyrfs_tls::{Authority, Issued, REPLICA, Request, TlsError};

use crate::exit::CliError;
use crate::output::Output;
use crate::values;

const AUTHORITY: &str = "ca";

/// Create certificates for TLS: first an authority, then one certificate for each replica, storage node and client
///
/// Each command writes NAME.crt and NAME.key, in PEM format. Keep ca.key away from the servers: it can create a
/// certificate for every role.
#[derive(Args)]
pub(crate) struct CertCommand {
    /// Directory for the files; the others need ca.crt and ca.key in it
    #[arg(long, value_name = "DIRECTORY", default_value = "certs", global = true)]
    dir: PathBuf,
    #[command(subcommand)]
    subject: Subject,
}

#[derive(Subcommand)]
enum Subject {
    /// Create the authority that issues all other certificates
    Ca {
        /// Name of the authority
        #[arg(long, default_value = "ZephyrFS")]
        name: String,
        /// Time until it expires; all certificates have to be replaced before
        #[arg(long, value_name = "DURATION", default_value = "3650d", value_parser = values::validity)]
        valid_for: Duration,
    },
    /// Create the certificate of a replica
    Replica {
        /// Name of the replica (cluster.name). It is also valid for this host name, and for `localhost`
        #[arg(value_parser = values::id)]
        name: String,
        #[command(flatten)]
        options: IssueArgs,
    },
    /// Create the certificate of a storage node
    Node {
        /// Name of the node
        #[arg(value_parser = values::id)]
        name: String,
        #[command(flatten)]
        options: IssueArgs,
    },
    /// Create the certificate of a person or a program
    Client {
        /// Name of the client
        #[arg(value_parser = values::id)]
        name: String,
        /// What the client may do
        #[arg(long, value_enum, default_value = "client")]
        role: Role,
        #[command(flatten)]
        options: IssueArgs,
    },
}

#[derive(Args)]
struct IssueArgs {
    /// Host name or IP address at which others connect; `*.DOMAIN` stands for all names below a domain. Can be repeated
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Time until it expires
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = values::validity)]
    valid_for: Duration,
    /// Replace an earlier certificate of this name
    #[arg(long)]
    replace: bool,
}

/// Creates a certificate and its key.
///
/// # Errors
/// `Rejected` if a file exists or the authority is missing; `Local` if a file cannot be written; `Output`.
pub(crate) fn run(command: CertCommand, output: &mut Output<'_>) -> Result<(), CliError> {
    let CertCommand { dir, subject } = command;
    let (name, issued, replace) = match subject {
        Subject::Ca { name, valid_for } => (AUTHORITY.to_owned(), Authority::create(&name, valid_for), false),
        Subject::Replica { name, mut options } => {
            let own = [&name, "localhost", "127.0.0.1", "::1"].map(str::to_owned);
            options.hosts.extend(own);
            issue(&dir, name, REPLICA, options)?
        }
        Subject::Node { name, options } => issue(&dir, name, Role::Node.as_str(), options)?,
        Subject::Client { name, role, options } => issue(&dir, name, role.as_str(), options)?,
    };
    let Issued { certificate, key } = issued.map_err(|error| CliError::Rejected(error.to_string()))?;
    let files = [("crt", certificate, 0o644), ("key", key, 0o600)]
        .map(|(kind, content, mode)| (dir.join(format!("{name}.{kind}")), content, mode));
    if !replace && let Some((existing, ..)) = files.iter().find(|(path, ..)| path.exists()) {
        let advice = if name == AUTHORITY {
            "certificates of the existing authority would become invalid; move it away, or choose another --dir"
        } else {
            "use --replace to renew it"
        };
        return Err(CliError::Rejected(format!(
            "{} exists: {advice}",
            existing.display()
        )));
    }
    fs::create_dir_all(&dir).map_err(|error| cannot_write(&dir, &error))?;
    for (path, content, mode) in &files {
        write_whole(path, content, *mode).map_err(|error| cannot_write(path, &error))?;
    }
    let [certificate, key] = files.map(|(path, ..)| path.display().to_string());
    output.text(&format!("Created {certificate} and {key}\n"))
}

type Named = (String, Result<Issued, TlsError>, bool);

fn issue(dir: &Path, name: String, role: &'static str, options: IssueArgs) -> Result<Named, CliError> {
    if name == AUTHORITY || name.contains('/') {
        return Err(CliError::Rejected(format!(
            "`{name}` cannot be the name of a file here"
        )));
    }
    let read = |kind: &str| {
        let path = dir.join(format!("{AUTHORITY}.{kind}"));
        fs::read_to_string(&path).map_err(|error| {
            CliError::Rejected(format!(
                "cannot read {}: {error}; create the authority with `coordinator cert ca`, or name its --dir",
                path.display()
            ))
        })
    };
    let authority = Authority::from_pem(&read("crt")?, &read("key")?);
    let IssueArgs {
        mut hosts,
        valid_for,
        replace,
    } = options;
    hosts.sort();
    hosts.dedup();
    let request = Request {
        name: name.clone(),
        role,
        hosts,
        valid_for,
    };
    let issued = authority.and_then(|authority| authority.issue(&request));
    Ok((name, issued, replace))
}

/// Writes a file under another name first, so that a program that reads it sees it whole.
fn write_whole(path: &Path, content: &str, mode: u32) -> io::Result<()> {
    let new = path.with_added_extension("new");
    // A file that an interrupted command left may have other permissions.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut file: File = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&new)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, path)
}

fn cannot_write(path: &Path, error: &io::Error) -> CliError {
    CliError::Local(format!("cannot write {}: {error}", path.display()))
}
