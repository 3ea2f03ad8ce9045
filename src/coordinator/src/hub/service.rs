//! The units of systemd that run a hub.

use std::ffi::OsString;
use std::os::unix::fs::lchown;
use std::path::Path;

use walkdir::WalkDir;
use zephyrfs_cli::exit::CliError;
use zephyrfs_hub::CertificateSource;
use zephyrfs_server::systemd::{self, Account, Manager, Service, SystemdError, quote};

use super::directory::{HubDirectory, SYSTEM_DIRECTORY, Settings};
use super::local;
use crate::PROGRAM;

pub(super) const UNIT: &str = "zephyrfs-hub.service";
const USER: &str = "zephyrfs-hub";
const COPY_SERVICE: &str = "zephyrfs-hub-certificate.service";
const COPY_TIMER: &str = "zephyrfs-hub-certificate.timer";
const SYSTEM: Manager = Manager::System;

/// The service cannot see these.
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];
const LOG_LINES: usize = 5;

const TIMER: &str = "\
[Unit]
Description=Give the ZephyrFS hub its renewed certificate

[Timer]
OnBootSec=1min
OnUnitActiveSec=1h

[Install]
WantedBy=timers.target
";

fn arguments(action: &str, directory: &HubDirectory) -> Vec<OsString> {
    vec![
        "hub".into(),
        action.into(),
        "--dir".into(),
        (&directory.path).into(),
    ]
}

/// Refuses a directory that the service could not use.
pub(super) fn check_directory(directory: &HubDirectory) -> Result<(), CliError> {
    if let Some(hidden) = HIDDEN.iter().find(|hidden| directory.path.starts_with(hidden)) {
        return Err(local(format_args!(
            "the service cannot use a folder in {hidden}; choose another --dir, or add --foreground"
        )));
    }
    let units = SYSTEM.directory().map_err(local)?;
    let own = quote::word(&directory.path).map_err(local)?.replace('$', "$$");
    match std::fs::read_to_string(units.join(UNIT)) {
        Ok(unit) if !unit.contains(&own) && is_active()? => Err(CliError::Rejected(format!(
            "this server already runs a hub in another folder; `systemctl cat {UNIT}` shows its --dir"
        ))),
        Ok(_) | Err(_) => Ok(()),
    }
}

pub(super) fn is_active() -> Result<bool, CliError> {
    Ok(SYSTEM.property(UNIT, "ActiveState").map_err(local)? == "active")
}

/// Also ends the restarts of a service that keeps failing.
pub(super) fn stop() -> Result<(), CliError> {
    if SYSTEM.property(UNIT, "LoadState").map_err(local)? == "loaded" {
        SYSTEM.systemctl(&["stop", UNIT]).map_err(local)?;
    }
    Ok(())
}

/// Installs the units, and starts the service. A running one restarts only if `needs_restart`, or if its unit has changed.
pub(super) fn start(
    directory: &HubDirectory,
    settings: &Settings,
    needs_restart: bool,
) -> Result<(), CliError> {
    let account = systemd::create_user(USER, SYSTEM_DIRECTORY).map_err(local)?;
    let replica = directory.replica(&settings.host);
    if !is_active()? {
        hand_over(&replica, account)?;
    }
    let has_changed = install(directory, settings).map_err(local)?;
    let action = if has_changed || needs_restart {
        "restart"
    } else {
        "start"
    };
    SYSTEM
        .systemctl(&[action, UNIT])
        .map(drop)
        .map_err(|error| failure(&error))
}

/// Describes a failure with the end of the service's log.
pub(super) fn failure(error: &dyn std::fmt::Display) -> CliError {
    let log = SYSTEM
        .journal(UNIT, LOG_LINES)
        .unwrap_or_else(|error| error.to_string());
    local(format_args!(
        "the hub has not started: {error}\nThe end of `journalctl -u {UNIT}`:\n{log}"
    ))
}

fn hand_over(folder: &Path, Account { uid, gid }: Account) -> Result<(), CliError> {
    for entry in WalkDir::new(folder) {
        let entry = entry.map_err(local)?;
        lchown(entry.path(), Some(uid), Some(gid)).map_err(|error| {
            local(format_args!(
                "cannot give {} to {USER}: {error}",
                entry.path().display()
            ))
        })?;
    }
    Ok(())
}

/// Returns true if the program or the unit has changed.
fn install(directory: &HubDirectory, settings: &Settings) -> Result<bool, SystemdError> {
    let program = systemd::install_program(PROGRAM)?;
    let replica = directory.replica(&settings.host);
    let mut spool = OsString::from("TMPDIR=");
    spool.push(&replica);
    let service = Service {
        name: "hub",
        title: "ZephyrFS hub",
        user: USER,
        program: &program.path,
        arguments: &arguments("--serve", directory),
        settings: &[
            Service::LOW_PORTS.to_owned(),
            // systemd would give the whole directory to the service, with the kit.
            "StateDirectory=".to_owned(),
            "WorkingDirectory=/".to_owned(),
            format!("ReadWritePaths={}", quote::word(&replica)?),
            // Slow transfers wait there, and /tmp may be in memory.
            format!("Environment={}", quote::word(spool)?),
        ],
    };
    let has_changed = SYSTEM.write(UNIT, &service.unit()?)?;

    let has_own_certificate = matches!(settings.certificate, CertificateSource::Files { .. });
    if has_own_certificate {
        let command = quote::command(&program.path, arguments("--copy-certificate", directory))?;
        let unit = format!(
            "[Unit]\nDescription=Give the ZephyrFS hub its renewed certificate\n\n[Service]\nType=oneshot\nExecStart={command}\n"
        );
        SYSTEM.write(COPY_SERVICE, &unit)?;
        SYSTEM.write(COPY_TIMER, TIMER)?;
    } else if SYSTEM.remove(COPY_SERVICE)? {
        SYSTEM.systemctl(&["disable", "--now", COPY_TIMER])?;
        SYSTEM.remove(COPY_TIMER)?;
    }
    SYSTEM.systemctl(&["daemon-reload"])?;
    SYSTEM.systemctl(&["enable", UNIT])?;
    if has_own_certificate {
        SYSTEM.systemctl(&["enable", "--now", COPY_TIMER])?;
    }
    Ok(has_changed || program.has_changed)
}
