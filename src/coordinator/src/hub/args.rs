//! The options of `coordinator hub`, and the source of the public certificate that follows from them.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use zephyrfs_cli::cluster::{Host, Kit};
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::question::{confirm, read_secret};
use zephyrfs_client::Url;
use zephyrfs_hub::{AcmeServer, CertificateSource, LETS_ENCRYPT};
use zephyrfs_tls::dns::HOME_DOMAINS;
use zephyrfs_tls::{read_certificates, to_pem};

use super::directory::HubDirectory;
use super::local;
use crate::tools::RecoveryArgs;

const HTTPS_PORT: u16 = 443;
const CERTIFICATE: &str = "Public certificate";
const RECOVERY: &str = "Recovery";

/// Make this server the hub of a network, with the file manager, S3, the status page and a relay on one port
///
/// It installs and starts the service zephyrfs-hub, gets a certificate from Let's Encrypt, and shows the recovery kit. Without
/// systemd, it runs in the foreground. Repeat it to check the hub, or to change its certificate.
#[derive(Args)]
pub(crate) struct HubCommand {
    /// DNS name of this server, such as hub.example. The nodes remember it, so choose one that you can point to another server
    #[arg(value_name = "NAME", value_parser = host)]
    pub(super) name: Option<Name>,
    /// The only port that must be open [default: 443]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    pub(super) port: Option<u16>,
    /// Folder for the keys and the data [default: /var/lib/zephyrfs-hub for root, otherwise ~/.local/share/zephyrfs-hub]
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) dir: Option<PathBuf>,
    /// Run until Ctrl-C instead of installing a service
    #[arg(long)]
    pub(super) foreground: bool,
    /// Continue although NAME does not seem to lead to this server, as behind some home routers
    #[arg(long)]
    pub(super) no_check: bool,
    /// Only show the recovery kit again
    #[arg(long, conflicts_with_all = ["recover", "foreground"])]
    pub(super) show_kit: bool,

    /// Agree to the terms of the CA without being asked
    #[arg(long, help_heading = CERTIFICATE)]
    agree_terms: bool,
    /// Directory of another CA that speaks ACME [default: Let's Encrypt]
    #[arg(long, value_name = "URL", value_parser = https_url, help_heading = CERTIFICATE)]
    acme_directory: Option<String>,
    /// CA certificate for verifying that URL [default: the system's CAs]
    #[arg(long, value_name = "FILE", requires = "acme_directory", help_heading = CERTIFICATE)]
    acme_ca_file: Option<PathBuf>,
    /// Use your own certificate, in PEM format. The hub picks up a renewed file within an hour
    #[arg(long, value_name = "FILE", requires = "tls_key", conflicts_with_all = ["acme_directory", "lan"], help_heading = CERTIFICATE)]
    tls_cert: Option<PathBuf>,
    /// Private key of your certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = CERTIFICATE)]
    tls_key: Option<PathBuf>,
    /// Use a self-signed certificate, about which each browser warns once [default: for IP addresses, and names such as nas and nas.local]
    #[arg(long, conflicts_with = "acme_directory", help_heading = CERTIFICATE)]
    lan: bool,

    /// Bring a lost hub back from the backups on its nodes, with the recovery kit in this file; `-` asks for the kit
    #[arg(long, value_name = "FILE", help_heading = RECOVERY)]
    pub(super) recover: Option<PathBuf>,
    /// With --recover: change nothing, but fetch and verify the backup that the kit would recover. Also works while the hub runs
    #[arg(long, requires = "recover", conflicts_with = "join", help_heading = RECOVERY)]
    pub(super) dry_run: bool,
    /// With --recover: the other replicas, if the hub had some and they still run. It joins them instead of using a backup
    #[arg(long, value_name = "HOST", value_delimiter = ',', requires = "recover", help_heading = RECOVERY)]
    pub(super) join: Vec<Host>,
    #[command(flatten, next_help_heading = RECOVERY)]
    pub(super) recovery: RecoveryArgs,

    /// Serve a hub that is set up
    #[arg(long, hide = true)]
    pub(crate) serve: bool,
    /// Give the service the current content of --tls-cert and --tls-key
    #[arg(long, hide = true)]
    pub(super) copy_certificate: bool,
}

/// A host name as the operator has typed it.
#[derive(Clone)]
pub(super) struct Name {
    host: Host,
    port: Option<u16>,
}

/// People paste the name from a browser's address bar too.
fn host(text: &str) -> Result<Name, &'static str> {
    const EXPECTED: &str = "write a name such as hub.example";
    let bare = text.trim().trim_start_matches("https://");
    let url = Url::parse(&format!("https://{bare}")).map_err(|_| EXPECTED)?;
    let name = url
        .host_str()
        .filter(|_| url.path() == "/" && url.username().is_empty());
    Ok(Name {
        host: name.ok_or(EXPECTED)?.trim_end_matches('.').parse()?,
        port: url.port(),
    })
}

fn https_url(text: &str) -> Result<String, &'static str> {
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "https");
    url.map(String::from)
        .ok_or("write a URL that starts with https://")
}

/// Returns true for a name that no public CA issues a certificate for.
fn is_private_name(host: &str) -> bool {
    let is_below = |domain: &str| host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    is_address || !host.contains('.') || is_below("localhost") || HOME_DOMAINS.into_iter().any(is_below)
}

impl HubCommand {
    pub(super) fn directory(&self) -> Result<HubDirectory, CliError> {
        HubDirectory::at(self.dir.as_deref())
    }

    /// Returns the name and the port. Those that were left out are the `earlier` ones.
    pub(super) fn host(&self, earlier: Option<&Host>) -> Result<Host, CliError> {
        let typed = self.name.as_ref();
        let Some(host) = typed.map(|name| &name.host).or(earlier) else {
            return Err(local(
                "give this server's DNS name, as in `coordinator hub hub.example`",
            ));
        };
        let port = self.port.or(typed.and_then(|name| name.port));
        Ok(host.as_hub(port.or(earlier.map(Host::grpc_port)).unwrap_or(HTTPS_PORT)))
    }

    /// Reads the kit of `--recover`.
    pub(super) fn kit(&self) -> Result<Option<Kit>, CliError> {
        let Some(path) = &self.recover else {
            return Ok(None);
        };
        if path.to_string_lossy().to_lowercase().starts_with("zephyrfs-kit-") && !path.exists() {
            return Err(local(
                "--recover takes a file, because other users can see arguments; use `--recover -` to type the kit",
            ));
        }
        let (origin, content) = read_secret(path, "Recovery kit:");
        let unusable = |error: &dyn std::fmt::Display| local(format_args!("cannot use {origin}: {error}"));
        let content = content.map_err(|error| unusable(&error))?;
        content.parse().map(Some).map_err(|error| unusable(&error))
    }

    /// Returns the source that the options name, or else the `earlier` one, or else the default for this host.
    pub(super) fn certificate_source(
        &self,
        hub: &Host,
        earlier: Option<&CertificateSource>,
    ) -> Result<CertificateSource, CliError> {
        if let (Some(certificate), Some(key)) = (&self.tls_cert, &self.tls_key) {
            return Ok(CertificateSource::Files {
                certificate: std::path::absolute(certificate).map_err(local)?,
                key: std::path::absolute(key).map_err(local)?,
            });
        }
        let directory = match (&self.acme_directory, earlier) {
            _ if self.lan => return Ok(CertificateSource::SelfSigned),
            (Some(directory), _) => directory,
            (None, Some(earlier @ CertificateSource::Acme(_))) => return Ok(earlier.clone()),
            (None, Some(earlier)) if !self.agree_terms => return Ok(earlier.clone()),
            (None, _) if is_private_name(&hub.host) => return Ok(CertificateSource::SelfSigned),
            (None, _) => LETS_ENCRYPT,
        };
        if directory == LETS_ENCRYPT && hub.grpc_port() != HTTPS_PORT {
            return Err(local(
                "Let's Encrypt checks a server only at port 443; with another port, add --tls-cert and --tls-key, or --lan",
            ));
        }
        let has_agreed =
            matches!(earlier, Some(CertificateSource::Acme(used)) if used.directory == directory);
        if !has_agreed {
            self.agree(hub, directory)?;
        }
        let authority = self.acme_ca_file.as_deref().map(read_certificates).transpose();
        let in_pem = |certificates: Vec<Vec<u8>>| certificates.iter().map(|der| to_pem(der)).collect();
        Ok(CertificateSource::Acme(AcmeServer {
            directory: directory.to_owned(),
            authority: authority.map_err(local)?.map(in_pem),
        }))
    }

    fn agree(&self, hub: &Host, directory: &str) -> Result<(), CliError> {
        let terms = if directory == LETS_ENCRYPT {
            "the terms of Let's Encrypt, https://letsencrypt.org/repository/".to_owned()
        } else {
            format!("the terms of the CA at {directory}")
        };
        let question = format!(
            "Browsers need a certificate for {}. Do you agree to {terms} ?",
            hub.host
        );
        if self.agree_terms || confirm(&question) {
            return Ok(());
        }
        Err(CliError::Rejected(format!(
            "to get a certificate for browsers, add --agree-terms, which accepts {terms} . \
             Or use your own certificate with --tls-cert, or a self-signed one with --lan. Nothing was changed"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::{host, is_private_name};

    #[test]
    fn name_may_be_pasted_from_a_browser() {
        for text in [
            "hub.example",
            " https://Hub.Example/ ",
            "hub.example.",
            "hub.example:443",
        ] {
            let name = host(text).unwrap();
            assert_eq!((name.host.host.as_str(), name.port), ("hub.example", None));
        }
        assert_eq!(host("hub.example:8443").unwrap().port, Some(8443));
        for text in [
            "",
            "a b",
            "hub.example/files",
            "me@hub.example",
            "http://hub.example",
            "ca",
        ] {
            assert!(host(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_public_names_get_a_public_certificate() {
        for name in ["nas", "nas.local", "nas.fritz.box", "192.168.1.5", "[::1]"] {
            assert!(is_private_name(name), "{name}");
        }
        for name in ["hub.example", "files.milan", "local.example"] {
            assert!(!is_private_name(name), "{name}");
        }
    }
}
