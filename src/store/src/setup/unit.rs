//! The unit of the service, and the drop-ins that give it its settings and its disks.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use zephyrfs_server::systemd::{Manager, Service, mount_unit, quote};

use super::disk::Disk;
use super::{SetupError, USER, settings};

pub(super) const UNIT: &str = "zephyrfs-store.service";
const PACKAGED_UNIT: &str = "/lib/systemd/system/zephyrfs-store.service";
const PACKAGED_PROGRAM: &str = "/usr/bin/store";

const HEADER: &str = "# Written by `store join`.\n";

/// A template whose instances are named after mount units. Binding the service itself would stop it for good.
const WATCHER: &str = "zephyrfs-store-mount";
const WATCHER_UNIT: &str = "\
[Unit]
Description=Restart the ZephyrFS storage node when its disk is unmounted
BindsTo=%i
After=%i

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=-systemctl try-restart --no-block zephyrfs-store.service
";

/// `ProtectHome=` hides the first list from the service, and `PrivateTmp=` the second.
const HOMES: [&str; 3] = ["/home", "/root", "/run/user"];
const TEMPORARY: [&str; 2] = ["/tmp", "/var/tmp"];

/// Fails if the administrator has a unit of their own, whose command line is unknown.
pub(super) fn check_is_ours() -> Result<(), SetupError> {
    let path = Manager::System.directory()?.join(UNIT);
    match fs::read(&path) {
        Ok(content) if !content.starts_with(HEADER.as_bytes()) => Err(SetupError::ForeignUnit(path)),
        _ => Ok(()),
    }
}

/// Writes the files, and enables the service.
pub(super) fn install(program: &Path, disk: &Disk) -> Result<(), SetupError> {
    let systemd = Manager::System;
    if program == Path::new(PACKAGED_PROGRAM) && Path::new(PACKAGED_UNIT).exists() {
        systemd.remove(UNIT)?;
    } else {
        let service = Service {
            name: "store",
            title: "ZephyrFS storage node",
            user: USER,
            program,
            arguments: &[],
            settings: &[],
        };
        systemd.write(UNIT, &format!("{HEADER}{}", service.unit()?))?;
    }
    let common = format!(
        "{HEADER}[Service]\nEnvironmentFile={}\n\
         # The package's default is meant for a node without a certificate.\n\
         UnsetEnvironment=STORE_LISTEN=127.0.0.1:9000\n",
        settings::FILE
    );
    systemd.write(&format!("{UNIT}.d/join.conf"), &common)?;
    systemd.write(&format!("{WATCHER}@.service"), &format!("{HEADER}{WATCHER_UNIT}"))?;
    systemd.write(&drop_in_of(&disk.directory), &access_to(disk)?)?;
    systemd.systemctl(&["enable", UNIT])?;
    systemd.systemctl(&["daemon-reload"])?;
    Ok(())
}

pub(super) fn forget(directory: &Path) -> Result<(), SetupError> {
    Manager::System.remove(&drop_in_of(directory))?;
    Ok(())
}

/// Each disk has its own file, because it may not be mounted when another one is added.
fn drop_in_of(directory: &Path) -> String {
    let digest = blake3::hash(directory.as_os_str().as_encoded_bytes()).to_hex();
    format!("{UNIT}.d/join-disk-{digest:.8}.conf")
}

/// Returns the drop-in that lets the service write to a disk, whenever that is mounted.
fn access_to(disk: &Disk) -> Result<String, SetupError> {
    let directory = quote::word(&disk.directory)?;
    let mount = mount_unit(&disk.mount_point)?;
    let is_system_disk = disk.mount_point == Path::new("/");
    let Some(opening) = opening_for(&disk.directory)? else {
        // Later mounts reach the running service. A writable folder below the mount point would hold on to a removed disk.
        let writable = if is_system_disk {
            directory
        } else {
            quote::word(&disk.mount_point)?
        };
        return Ok(format!(
            "{HEADER}[Unit]\nWants={mount}\nAfter={mount}\n\n[Service]\nReadWritePaths=-{writable}\n"
        ));
    };
    // The service sees the folder as it was at its start. Without the disk, it fails, and systemd tries again.
    let mut content = format!("{HEADER}[Service]\n{opening}BindPaths={directory}\nRestartSec=15s\n");
    if !is_system_disk {
        content += &format!("\n[Unit]\nAfter={mount}\nWants={WATCHER}@{mount}.service\n");
    }
    Ok(content)
}

/// Returns the settings that put an empty directory in place of a parent that the service cannot enter; `None` if there is none.
fn opening_for(directory: &Path) -> Result<Option<String>, SetupError> {
    if HOMES.iter().any(|home| directory.starts_with(home)) {
        return Ok(Some("ProtectHome=tmpfs\n".to_owned()));
    }
    if TEMPORARY.iter().any(|folder| directory.starts_with(folder)) {
        return Ok(Some(String::new()));
    }
    let is_closed = |parent: &&Path| parent.metadata().is_ok_and(|found| found.mode() & 0o001 == 0);
    let Some(outermost) = directory.ancestors().skip(1).filter(is_closed).last() else {
        return Ok(None);
    };
    Ok(Some(format!("TemporaryFileSystem={}\n", quote::word(outermost)?)))
}
