//! Prepares the machine for a service: its user, its program and its files.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::SystemdError;

const PACKAGED_PROGRAMS: &str = "/usr/bin";
const LOCAL_PROGRAMS: &str = "/usr/local/bin";

/// Returns true if systemd has started this machine.
pub fn is_running() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Returns true if this process runs as root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns the name of the unit of a mount point, as a value in a unit file. systemd also tracks mounts that are not in fstab.
///
/// # Errors
/// If `systemd-escape` fails.
pub fn mount_unit(mount_point: &Path) -> Result<String, SystemdError> {
    let mut command = Command::new("systemd-escape");
    run(command.args(["--path", "--suffix=mount"]).arg(mount_point))
}

/// The ids of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Account {
    /// The user id.
    pub uid: u32,
    /// The id of the primary group.
    pub gid: u32,
}

/// Creates a system user and a group with the same name, unless they exist.
///
/// # Errors
/// If `systemd-sysusers` fails.
pub fn create_user(name: &'static str, home: &'static str) -> Result<Account, SystemdError> {
    run(Command::new("systemd-sysusers").args(["--inline", &format!("u {name} - - {home}")]))?;
    let id = |option| {
        let output = run(Command::new("id").args([option, name]))?;
        output.parse().map_err(|_| SystemdError::Failed {
            command: format!("id {option} {name}"),
            message: format!("{output:?} is not a number"),
        })
    };
    Ok(Account {
        uid: id("-u")?,
        gid: id("-g")?,
    })
}

/// A program that a service can run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// Its absolute path.
    pub path: PathBuf,
    /// It was installed or replaced just now, so a running service needs a restart.
    pub has_changed: bool,
}

/// Copies the running program to `/usr/local/bin/NAME`, unless it is that of a package. A service cannot see a folder of downloads.
///
/// # Errors
/// If the program cannot be copied.
pub fn install_program(name: &str) -> Result<Program, SystemdError> {
    let running = std::env::current_exe().map_err(failed_at(Path::new(name)))?;
    if running == Path::new(PACKAGED_PROGRAMS).join(name) {
        return Ok(Program {
            path: running,
            has_changed: false,
        });
    }
    let path = Path::new(LOCAL_PROGRAMS).join(name);
    let content = fs::read(&running).map_err(failed_at(&path))?;
    let has_changed = write_if_changed(&path, content, 0o755)?;
    Ok(Program { path, has_changed })
}

/// Replaces a file atomically and durably, and creates its directory. Returns false if it already has this content.
///
/// # Errors
/// If the file cannot be written.
pub fn write_if_changed(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> Result<bool, SystemdError> {
    let content = content.as_ref();
    if fs::read(path).is_ok_and(|old| old == content) {
        return Ok(false);
    }
    replace(path, content, mode).map_err(failed_at(path))?;
    Ok(true)
}

fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(directory)?;
    // systemd ignores files with this ending.
    let temporary = path.with_added_extension("new");
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(mode);
    let mut file = options.open(&temporary)?;
    // The umask must not hide the file from a service.
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    File::open(directory)?.sync_all()
}

fn failed_at(path: &Path) -> impl FnOnce(io::Error) -> SystemdError {
    let path = path.to_owned();
    |source| SystemdError::File { path, source }
}

/// Runs a tool, and returns its trimmed output.
pub(super) fn run(command: &mut Command) -> Result<String, SystemdError> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = match command.stdin(Stdio::null()).output() {
        Ok(output) => output,
        Err(source) => return Err(SystemdError::Spawn { program, source }),
    };
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        return Ok(text(&output.stdout));
    }
    let mut words = vec![program];
    words.extend(command.get_args().map(|word| word.to_string_lossy().into_owned()));
    let mut message = text(&output.stderr);
    if message.is_empty() {
        message = output.status.to_string();
    }
    Err(SystemdError::Failed {
        command: words.join(" "),
        message,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::write_if_changed;

    #[test]
    fn writing_reports_whether_the_file_has_changed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.service.d/b.conf");
        let changes = ["one", "one", "two"].map(|content| write_if_changed(&path, content, 0o600).unwrap());
        assert_eq!(changes, [true, false, true]);
        assert_eq!(fs::read_to_string(&path).unwrap(), "two");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }
}
