//! Starts a hub that is set up, and tells its operator the result.

use std::io::{self, IsTerminal as _};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use tokio::time::{Instant, sleep};
use zephyrfs_cli::arguments::USER_AGENT;
use zephyrfs_cli::cluster::Host;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_cli::table;
use zephyrfs_client::{Access, Api, Client, ClientFiles};
use zephyrfs_hub::{CertificateSource, Progress, STATUS_PAGE};
use zephyrfs_proto::coordinator::NetworkStats;
use zephyrfs_server::systemd::Manager;

use super::directory::{HubDirectory, Settings};
use super::{local, service};

/// A hub that joins other replicas first copies their data.
const START_TIMEOUT: Duration = Duration::from_mins(2);
const QUESTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than one order can take.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_mins(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The Debian package starts this coordinator, which is empty and has no authentication.
const PACKAGED_UNIT: &str = "zephyrfs-coordinator.service";
const PACKAGED_ENDPOINT: &str = "http://127.0.0.1:8090";

const NEXT_STEPS: &str = "Next, add three disks and a user, and say where messages about problems go:\n\n    \
    coordinator node invite NAME\n    coordinator user add NAME --quota 200GB\n    coordinator notify add URL\n";

/// Where the hub's data comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    New,
    Existing { has_changed: bool },
    Recovered { files: u64 },
    Joining,
}

pub(super) fn show_kit(
    directory: &HubDirectory,
    hub: &Host,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    let Some(kit) = directory.cluster.kit()? else {
        let file = directory.cluster.kit_file();
        return Err(local(format_args!("cannot read {}; use sudo", file.display())));
    };
    if let Some(name) = directory.cluster.foreign_recovery_keys(hub, &kit).first() {
        return Err(CliError::Rejected(format!(
            "{} is not the key of the kit, so the kit would not bring this hub back; run `coordinator hub`, which puts that key back",
            directory.cluster.shown(name)
        )));
    }
    output.text(&kit.notice())?;
    directory.mark_kit_as_seen()
}

/// Copies the operator's own certificate to where the service can read it.
pub(super) fn copy_certificate(directory: &HubDirectory, settings: &Settings) -> Result<(), CliError> {
    let Some(pair) = settings
        .certificate
        .read_own(&settings.host.host)
        .map_err(local)?
    else {
        return Ok(());
    };
    let copy = directory.certificate(&settings.host).pair();
    if fs::read_to_string(&copy).is_ok_and(|earlier| earlier == pair) {
        return Ok(());
    }
    directory.cluster.write(&copy.to_string_lossy(), &pair)
}

/// Replaces this process by the hub.
pub(super) fn in_foreground(
    directory: &HubDirectory,
    settings: &Settings,
    origin: Origin,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    let host = &settings.host;
    if matches!(settings.certificate, CertificateSource::Files { .. }) {
        // Without a copy, the hub reads the operator's files itself.
        directory.certificate(host).clear().map_err(local)?;
    }
    output.text(&format!(
        "{}The hub runs here until Ctrl-C, with its data in {}.\n\n{}\n",
        headline(origin),
        directory.path.display(),
        addresses(directory, settings, origin)
    ))?;
    if origin == Origin::New {
        output.text(&format!("{NEXT_STEPS}\n"))?;
    }
    if directory.is_kit_unseen() && io::stdout().is_terminal() {
        show_kit(directory, host, output)?;
    } else if directory.is_kit_unseen() {
        // The output of a server usually goes into a log.
        output.note(&format!(
            "save the recovery kit, without which the loss of this server loses all files: coordinator hub --show-kit --dir {}",
            directory.path.display()
        ));
    }
    require_files(origin)?;

    let mut hub = Command::new(env::current_exe().map_err(local)?);
    hub.args(["hub", "--serve", "--dir"]).arg(&directory.path);
    if env::var_os("TMPDIR").is_none() {
        hub.env("TMPDIR", directory.replica(host));
    }
    Err(local(format_args!("cannot start the hub: {}", hub.exec())))
}

pub(super) async fn as_service(
    directory: &HubDirectory,
    settings: &Settings,
    origin: Origin,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    let host = &settings.host;
    let certificate = directory.certificate(host);
    // After a failed order, a restart tries again at once.
    let has_failed = matches!(certificate.progress(), Progress::Failed(_));
    certificate.forget_failure().map_err(local)?;
    let is_unchanged = origin == Origin::Existing { has_changed: false };
    match copy_certificate(directory, settings) {
        Err(error) if is_unchanged => output.note(&format!("the hub keeps its last certificate: {error}")),
        copied => copied?,
    }
    service::start(directory, settings, has_failed || !is_unchanged)?;
    let stats = stats_of(directory, host, START_TIMEOUT).await;
    let stats = stats.map_err(|error| service::failure(&error))?;
    stop_packaged_coordinator(output).await?;
    let certified = wait_for_certificate(directory, settings, output).await;

    output.text(&format!(
        "{}The hub is running, with {} nodes and {} files.\n\n{}",
        headline(origin),
        stats.total_nodes,
        stats.total_files,
        addresses(directory, settings, origin)
    ))?;
    if stats.total_nodes == 0 {
        output.text(&format!(
            "\n{}",
            NEXT_STEPS.replace("    coordinator", "    sudo coordinator")
        ))?;
    }
    if directory.is_kit_unseen() {
        output.text("\n")?;
        show_kit(directory, host, output)?;
    }
    certified.and_then(|()| require_files(origin))
}

const fn headline(origin: Origin) -> &'static str {
    match origin {
        Origin::New => {
            "This is a new, empty hub. To bring back a lost one instead, repeat the command with --recover.\n"
        }
        Origin::Recovered { .. } => "\n",
        Origin::Existing { .. } | Origin::Joining => "",
    }
}

fn require_files(origin: Origin) -> Result<(), CliError> {
    if origin != (Origin::Recovered { files: 0 }) {
        return Ok(());
    }
    Err(CliError::Rejected(
        "the newest backup on the nodes has no files, so none were recovered. To use the hub anyway, run `coordinator hub` again".to_owned(),
    ))
}

fn addresses(directory: &HubDirectory, settings: &Settings, origin: Origin) -> String {
    let is_replacement = matches!(origin, Origin::Recovered { .. } | Origin::Joining);
    let url = settings.host.url();
    let certificate = match &settings.certificate {
        CertificateSource::Acme(server) => format!("from {}, renewed by the hub", server.directory),
        CertificateSource::Files { certificate, .. } => certificate.display().to_string(),
        CertificateSource::SelfSigned if is_replacement => format!(
            "self-signed and new, so browsers warn again, and S3 clients fail until you give them {}",
            directory.certificate(&settings.host).self_signed().display()
        ),
        CertificateSource::SelfSigned => format!(
            "self-signed, so each browser warns once; S3 clients need {}",
            directory.certificate(&settings.host).self_signed().display()
        ),
    };
    table::fields(vec![
        ("File manager and S3", url.clone()),
        (
            "Status page",
            format!("{url}{STATUS_PAGE}; the operator's `coordinator token sign-in` prints a link to it"),
        ),
        ("Certificate", certificate),
    ])
}

async fn wait_for_certificate(
    directory: &HubDirectory,
    settings: &Settings,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    let folder = directory.certificate(&settings.host);
    if !matches!(settings.certificate, CertificateSource::Acme(_)) || folder.progress() == Progress::Current {
        return Ok(());
    }
    output.note("waiting for the public certificate");
    let deadline = Instant::now() + CERTIFICATE_TIMEOUT;
    let reason = loop {
        match folder.progress() {
            Progress::Current => return Ok(()),
            Progress::Failed(reason) => break reason,
            Progress::Pending if Instant::now() > deadline => break "the CA has not answered yet".to_owned(),
            Progress::Pending => sleep(CHECK_INTERVAL).await,
        }
    };
    Err(CliError::Rejected(format!(
        "the hub has no current certificate for browsers: {}. It keeps trying; repeat this command to try at once",
        zephyrfs_cli::display::escaped(&reason)
    )))
}

async fn stats_of(
    directory: &HubDirectory,
    host: &Host,
    timeout: Duration,
) -> Result<NetworkStats, CliError> {
    let file = |name: &str| directory.path.join("operator").join(name);
    let files = ClientFiles {
        ca: Some(file("ca.crt")),
        identity: Some((file("operator.crt"), file("operator.key"))),
    };
    let endpoints = directory.cluster.operator_login(host)?.endpoints;
    let client = Client::with_access(endpoints, USER_AGENT, Access::new(&files, None).map_err(local)?);
    Ok(Api::new(Arc::new(client), timeout).network_stats().await?)
}

fn is_empty(stats: &NetworkStats) -> bool {
    stats.total_nodes == 0 && stats.total_files == 0 && stats.total_chunks == 0
}

/// Returns true if the running hub confirms that it has neither nodes nor files.
pub(super) async fn is_unused(directory: &HubDirectory, host: &Host) -> bool {
    let stats = stats_of(directory, host, QUESTION_TIMEOUT).await;
    stats.is_ok_and(|stats| is_empty(&stats))
}

/// A command without sudo would otherwise report on that empty cluster. One that is in use, or does not say so, stays.
pub(super) async fn stop_packaged_coordinator(output: &mut Output<'_>) -> Result<(), CliError> {
    let system = Manager::System;
    if system.property(PACKAGED_UNIT, "ActiveState").map_err(local)? != "active" {
        return Ok(());
    }
    let client = Client::new(PACKAGED_ENDPOINT.parse().map_err(local)?, USER_AGENT);
    let stats = Api::new(Arc::new(client), QUESTION_TIMEOUT).network_stats().await;
    if stats.is_ok_and(|stats| is_empty(&stats)) {
        system
            .systemctl(&["disable", "--now", PACKAGED_UNIT])
            .map_err(local)?;
    } else {
        output.note(&format!(
            "{PACKAGED_UNIT} is another cluster on this server, and keeps running"
        ));
    }
    Ok(())
}
