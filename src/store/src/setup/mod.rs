//! `store join`: prepares a disk, redeems an invitation, and installs the service.

mod args;
mod disk;
mod error;
mod outcome;
mod settings;
mod unit;

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read as _, Write};
use std::os::unix::fs::lchown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use zephyrfs_server::StopSignals;
use zephyrfs_server::systemd::{self, Account, Manager};
use zephyrfs_tls::Invitation;

use crate::args::INVITATION_PREFIX;
use crate::disk::node_id_on;
use crate::join::JoinError;
pub(crate) use args::{JoinArgs, SetupCommand};
use disk::Disk;
pub(crate) use disk::data_directory;
pub(crate) use error::SetupError;
use settings::Settings;
use unit::UNIT;

const USER: &str = "zephyrfs-store";
const STATE_DIR: &str = "/var/lib/zephyrfs-store";

const MAX_INVITATION_BYTES: u64 = 64 << 10;

/// Returns the directories in which the service tells where it listens.
pub(crate) fn service_directories() -> Vec<PathBuf> {
    // Other users cannot read the settings. They get the same error for the state directory.
    let disks = Settings::read().map(|settings| settings.disks());
    [vec![STATE_DIR.into()], disks.unwrap_or_default()].concat()
}

/// Prepares the disk, and returns the command line of a node that runs in this process.
pub(crate) fn foreground_arguments(args: &JoinArgs) -> Result<Vec<OsString>, SetupError> {
    let invitation = given_invitation(args)?.ok_or(SetupError::Incomplete)?;
    let disk = examine(args, &invitation)?;
    disk.create()?;
    disk.mark_if_new()?;
    let mut arguments = ["store", "--join", &invitation.reveal(), "--data"]
        .map(OsString::from)
        .to_vec();
    arguments.push(disk.directory.into());
    arguments.extend(args.node_options());
    Ok(arguments)
}

/// Installs or changes the service, and reports whether the node works. A refused invitation leaves the service as it was.
pub(crate) async fn install(args: &JoinArgs, output: &mut impl Write) -> Result<(), SetupError> {
    let given = given_invitation(args)?;
    if !systemd::is_running() {
        return Err(SetupError::NoSystemd);
    }
    if !systemd::is_root() {
        return Err(SetupError::NotRoot);
    }
    unit::check_is_ours()?;
    let mut settings = Settings::read()?;
    let earlier = settings.invitation().and_then(|text| text.parse().ok());
    let invitation = given.or_else(|| earlier.clone()).ok_or(SetupError::Incomplete)?;
    let is_new = earlier.as_ref() != Some(&invitation);
    let disk = examine(args, &invitation)?;
    let forgotten = choose_disks(&mut settings, &disk, &args.forget)?;
    settings.set("join", Some(&invitation.reveal()));
    settings.set("state-dir", Some(STATE_DIR));
    for (option, value) in args.changes() {
        settings.set(option, value);
    }

    // From here on, a signal must not leave the service stopped.
    let mut signals = StopSignals::listen()?;
    let program = systemd::install_program("store")?.path;
    let account = create_account()?;
    let is_created = disk.create()?;
    let joined = disk.give_to(account).and_then(|()| {
        let join = || join_as(account, &program, &settings, &disk);
        if is_new { while_stopped(join) } else { join() }
    });
    // New limits and disks need no coordinator.
    let is_usable = joined
        .as_ref()
        .err()
        .is_none_or(|error| !is_new && error.code() == error::NO_COORDINATOR);
    if !is_usable {
        if is_created {
            fs::remove_dir(&disk.directory).map_err(SetupError::at(&disk.directory))?;
        }
        return joined;
    }

    disk.mark_if_new()?;
    settings.write()?;
    for directory in &forgotten {
        unit::forget(directory)?;
    }
    unit::install(&program, &disk)?;
    if Manager::System.systemctl(&["restart", UNIT]).is_err() {
        return Err(outcome::failure("the service does not start"));
    }
    if joined.is_err() {
        writeln!(
            output,
            "The service runs with these settings, and keeps trying to connect."
        )?;
        return joined;
    }
    writeln!(
        output,
        "The node has joined, and stores in {}. Checking whether others reach it.\n",
        disk.directory.display()
    )?;
    tokio::select! {
        reported = outcome::report(&disk, output) => reported,
        _ = signals.next() => Err(SetupError::Interrupted),
    }
}

fn given_invitation(args: &JoinArgs) -> Result<Option<Invitation>, SetupError> {
    // Errors quote the directory.
    if args.disk.to_string_lossy().contains(INVITATION_PREFIX) {
        return Err(SetupError::Incomplete);
    }
    let Some(mut text) = args.invitation.clone() else {
        return Ok(None);
    };
    if text == "-" {
        let mut bytes = Vec::new();
        io::stdin().take(MAX_INVITATION_BYTES).read_to_end(&mut bytes)?;
        text = zephyrfs_runtime::text::decode(&bytes)
            .map_err(io::Error::other)?
            .into_owned();
    }
    Ok(Some(text.parse().map_err(JoinError::Invitation)?))
}

fn examine(args: &JoinArgs, invitation: &Invitation) -> Result<Disk, SetupError> {
    let disk = Disk::examine(&args.disk, args.system_disk)?;
    match &disk.node_id {
        Some(id) if !invitation.node.is_empty() && invitation.node != *id => {
            Err(JoinError::OtherNode(id.clone(), invitation.node.clone()).into())
        }
        _ => Ok(disk),
    }
}

/// Adds a disk to those of the node, and removes those to forget. Returns their data directories.
fn choose_disks(
    settings: &mut Settings,
    disk: &Disk,
    to_forget: &[PathBuf],
) -> Result<Vec<PathBuf>, SetupError> {
    let mut disks = settings.disks();
    let mut forgotten = Vec::new();
    for named in to_forget {
        let named = std::path::absolute(named)?;
        let is_meant = |known: &PathBuf| *known == named || *known == data_directory(&named);
        let position = disks
            .iter()
            .position(|known| is_meant(known) && *known != disk.directory);
        let directory = disks.remove(position.ok_or(SetupError::UnknownDisk(named))?);
        if node_id_on(&directory).is_some() {
            return Err(SetupError::StillThere(directory));
        }
        forgotten.push(directory);
    }
    let is_listed = |known: &PathBuf| known.canonicalize().as_ref().unwrap_or(known) == &disk.directory;
    if !disks.iter().any(is_listed) {
        disks.push(disk.directory.clone());
    }
    settings.set_disks(&disks);
    Ok(forgotten)
}

/// Creates the service's user, and its state directory.
fn create_account() -> Result<Account, SetupError> {
    let account = systemd::create_user(USER, STATE_DIR)?;
    let created =
        fs::create_dir_all(STATE_DIR).and_then(|()| lchown(STATE_DIR, Some(account.uid), Some(account.gid)));
    created.map_err(SetupError::at(STATE_DIR.as_ref()))?;
    Ok(account)
}

/// Stops the service, which would overwrite new credentials with its own. It starts again if `work` fails.
fn while_stopped(work: impl FnOnce() -> Result<(), SetupError>) -> Result<(), SetupError> {
    let state = Manager::System.property(UNIT, "ActiveState")?;
    if !matches!(state.as_str(), "active" | "activating") {
        return work();
    }
    Manager::System.systemctl(&["stop", UNIT])?;
    let result = work();
    if result.is_err() {
        Manager::System.systemctl(&["start", "--no-block", UNIT])?;
    }
    result
}

/// Joins in a process of the service's user, because root must not follow the links that a service could plant.
fn join_as(account: Account, program: &Path, settings: &Settings, disk: &Disk) -> Result<(), SetupError> {
    // That user may be unable to enter the parents of the directory.
    std::env::set_current_dir(&disk.directory).map_err(SetupError::at(&disk.directory))?;
    let mut disks = settings.disks();
    disks.retain(|other| *other != disk.directory);
    disks.insert(0, "/proc/self/cwd".into());
    let mut command = Command::new(program);
    command.arg("--join-only").uid(account.uid).gid(account.gid);
    command
        .envs(settings.variables())
        .env(settings::DATA, settings::list(&disks));
    let output = command.output().map_err(SetupError::at(program))?;
    if output.status.success() {
        return Ok(());
    }
    let code = output.status.code().ok_or(SetupError::Interrupted)?;
    let message = String::from_utf8_lossy(&output.stderr);
    Err(SetupError::Joining {
        message: message.trim().trim_start_matches("store: ").to_owned(),
        code: code.try_into().unwrap_or(u8::MAX),
    })
}
