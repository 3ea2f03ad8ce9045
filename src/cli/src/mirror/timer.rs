//! Has systemd start a mirror every hour, or tells the user how to do that with cron.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use zephyrfs_server::systemd::{self, Manager, SystemdError, quote};

use super::saved::Mirror;
use crate::display::escaped;
use crate::exit::CliError;
use crate::file::transfer::quoted;

const ARGUMENTS: [&str; 4] = ["mirror", "run", "--if-due", "--output=table"];

/// Returns the names of the timer and of its service.
fn units(mirror: &Mirror) -> [String; 2] {
    ["timer", "service"].map(|kind| format!("zephyrfs-mirror-{}.{kind}", mirror.id()))
}

/// Spreads the mirrors of a network over the hour.
fn minute(mirror: &Mirror) -> usize {
    mirror.id().bytes().map(usize::from).sum::<usize>() % 60
}

/// Installs the timer if that is possible. Returns the message for the user.
pub(super) fn install(mirror: &Mirror) -> Result<String, CliError> {
    let program = std::env::current_exe().map_err(CliError::local)?;
    let installed = if systemd::is_running() {
        install_units(mirror, &program).map_err(|error| error.to_string())
    } else {
        Err("this machine has no systemd".to_owned())
    };
    if let Err(reason) = installed {
        return Ok(format!(
            "the mirror is NOT scheduled yet: {}. Run `crontab -e`, and add this line once. It checks every hour whether the mirror is due:\n{}",
            escaped(&reason),
            escaped(&cron_line(mirror, &program))
        ));
    }
    let mut message = format!(
        "the mirror runs every {}, and catches up if this machine was off or offline; see `coordinator mirror list`",
        mirror.settings.every.name()
    );
    if !keep_running_after_logout() {
        message +=
            ". It runs only while you are logged in; to change that: sudo loginctl enable-linger $USER";
    }
    Ok(message)
}

fn install_units(mirror: &Mirror, program: &Path) -> Result<(), SystemdError> {
    let [timer, service] = units(mirror);
    let arguments = ARGUMENTS
        .map(OsStr::new)
        .into_iter()
        .chain([mirror.directory.as_os_str()]);
    let command = quote::command(program, arguments)?;
    let description = quote::line(format!("ZephyrFS mirror into {}", mirror.settings.folder))?;
    let minute = minute(mirror);

    // A session without a manager gets no files that a later one would find.
    Manager::User.systemctl(&["daemon-reload"])?;
    let header = format!("# Written by `coordinator file put --every`.\n[Unit]\nDescription={description}\n");
    Manager::User.write(
        &service,
        &format!("{header}\n[Service]\nType=oneshot\nExecStart={command}\nNice=10\n"),
    )?;
    Manager::User.write(
        &timer,
        &format!(
            "{header}\n[Timer]\n# The mirror runs only if it is due.\nOnCalendar=*:{minute:02}\nPersistent=true\n\n\
             [Install]\nWantedBy=timers.target\n"
        ),
    )?;
    Manager::User.systemctl(&["daemon-reload"])?;
    Manager::User.systemctl(&["enable", "--now", &timer]).map(drop)
}

/// Returns false if the system does not allow it.
fn keep_running_after_logout() -> bool {
    let user = rustix::process::getuid().as_raw().to_string();
    let loginctl = |arguments: &[&str]| {
        let output = Command::new("loginctl")
            .arg("--no-ask-password")
            .args(arguments)
            .output();
        output.ok().filter(|output| output.status.success())
    };
    let shown = loginctl(&["show-user", "--value", "--property=Linger", &user]);
    shown.is_some_and(|shown| shown.stdout.trim_ascii() == b"yes")
        || loginctl(&["enable-linger", &user]).is_some()
}

fn cron_line(mirror: &Mirror, program: &Path) -> String {
    // cron ends a command at an unescaped percent sign. The shell must not see the backslash inside quotes either.
    let word = |path: &Path| quoted(&path.to_string_lossy()).replace('%', r"'\%'");
    format!(
        "{} * * * * {} {} {} >/dev/null",
        minute(mirror),
        word(program),
        ARGUMENTS.join(" "),
        word(&mirror.directory)
    )
}

/// Removes the timer, and ends a run that it has started. Returns what the user has to do, if anything.
pub(super) fn remove(mirror: &Mirror) -> Result<Option<String>, CliError> {
    let [timer, service] = units(mirror);
    let directory = Manager::User.directory().map_err(CliError::local)?;
    if !directory.join(&timer).exists() {
        return Ok(Some(format!(
            "if your crontab has a line with {}, remove it",
            mirror.id()
        )));
    }
    let remove_units = || {
        Manager::User.systemctl(&["disable", "--now", &timer])?;
        Manager::User.systemctl(&["stop", &service])?;
        Manager::User.remove(&service)?;
        Manager::User.remove(&timer)?;
        Manager::User.systemctl(&["daemon-reload"])
    };
    remove_units().map_err(CliError::local)?;
    Ok(None)
}
