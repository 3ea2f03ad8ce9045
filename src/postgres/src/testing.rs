//! PostgreSQL servers for tests. Each has its own directory, and is deleted when the process that started it ends.

#![allow(clippy::expect_used, reason = "a test fails if its server does not start")]

mod disk;
mod pooler;
mod tls;

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

pub use disk::SmallDisk;
pub use pooler::Pooler;

/// Maximum time for a server to start.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Superuser of every server.
const USER: &str = "coordinator";

/// A PostgreSQL server. It stops when this value is dropped or the process ends.
pub struct Server {
    dir: PathBuf,
    programs: PathBuf,
    port: u16,
    settings: Vec<String>,
    running: Option<Child>,
}

impl Server {
    /// Starts a server on a free local port, with additional settings such as `fsync=off`.
    ///
    /// # Panics
    /// If PostgreSQL is not installed or the server does not start.
    pub fn start(settings: &[&str]) -> Self {
        Self::create(settings, &[])
    }

    /// Starts a server whose write-ahead log is in another directory, in small segments.
    ///
    /// # Panics
    /// As [`Server::start`].
    pub fn start_with_log_at(directory: &Path, settings: &[&str]) -> Self {
        let directory = directory.display().to_string();
        Self::create(settings, &["--waldir", &directory, "--wal-segsize=1"])
    }

    fn create(settings: &[&str], initdb_options: &[&str]) -> Self {
        let programs = programs();
        let dir = std::env::temp_dir().join(format!("coordinator-postgres-{:x}", rand::random::<u64>()));
        std::fs::create_dir(&dir).expect("cannot create the directory of the server");
        let mut own = vec![
            "listen_addresses=127.0.0.1".to_owned(),
            "unix_socket_directories=".to_owned(),
        ];
        own.extend(settings.iter().map(|setting| (*setting).to_owned()));
        let mut server = Self {
            dir,
            programs,
            port: free_port(),
            settings: own,
            running: None,
        };
        set_owner(&server.dir);
        let made = server
            .program("initdb")
            .args([
                "-D",
                &server.data(),
                "-U",
                USER,
                "--auth=trust",
                "--no-sync",
                "-E",
                "UTF8",
                "--no-locale",
            ])
            .args(initdb_options)
            .output()
            .expect("cannot run initdb");
        assert!(
            made.status.success(),
            "initdb: {}",
            String::from_utf8_lossy(&made.stderr)
        );
        server.run();
        server
    }

    /// Starts the server again after [`Server::kill`].
    ///
    /// # Panics
    /// If the server does not start.
    pub fn run(&mut self) {
        let settings: String = self
            .settings
            .iter()
            .map(|setting| format!(" -c {setting}"))
            .collect();
        // The shell stops the server when its own input is closed, which happens however this process ends.
        let script = format!(
            "'{programs}/postgres' -D '{data}' -p {port}{settings} </dev/null & server=$!; end=$(cat); \
             kill -QUIT $server; wait $server; [ \"$end\" = keep ] || rm -rf '{dir}'",
            programs = self.programs.display(),
            data = self.data(),
            dir = self.dir.display(),
            port = self.port
        );
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.join("log"))
            .expect("cannot open the server log");
        let child = self
            .program_at("/bin/sh")
            .args(["-c", &script])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("cannot start the server");
        self.running = Some(child);
        let started = Instant::now();
        while !self.responds() {
            assert!(
                started.elapsed() < MAX_WAIT,
                "the server does not respond:\n{}",
                self.log()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn responds(&self) -> bool {
        let status = self
            .program("pg_isready")
            .args(["-q", "-h", "127.0.0.1", "-p", &self.port.to_string()])
            .status();
        status.is_ok_and(|status| status.success())
    }

    /// Stops the server immediately, like a crash: connections break, and nothing is flushed.
    pub fn kill(&mut self) {
        if let Some(mut shell) = self.running.take() {
            // The directory is needed for the next start.
            if let Some(mut input) = shell.stdin.take() {
                let _told = input.write_all(b"keep");
            }
            // The shell ends after the server.
            let _ended = shell.wait();
        }
    }

    /// URL of a database. Creates the database if it does not exist.
    ///
    /// # Panics
    /// If the database cannot be created.
    pub fn url(&self, database: &str) -> String {
        let known = self.sql(
            "postgres",
            &format!("SELECT 1 FROM pg_database WHERE datname = '{database}'"),
        );
        if known.expect("the server does not respond").is_empty() {
            self.sql("postgres", &format!("CREATE DATABASE {database}"))
                .expect("cannot create the database");
        }
        format!("postgres://{USER}@127.0.0.1:{}/{database}", self.port)
    }

    /// Runs a statement with `psql` and returns its output, one line for each row.
    ///
    /// # Errors
    /// The error output of `psql`.
    pub fn sql(&self, database: &str, statement: &str) -> Result<String, String> {
        let output = self
            .program("psql")
            .args([
                "-qAt",
                "-v",
                "ON_ERROR_STOP=1",
                "-h",
                "127.0.0.1",
                "-p",
                &self.port.to_string(),
            ])
            .args(["-U", USER, "-d", database, "-c", statement])
            .output()
            .map_err(|error| error.to_string())?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    /// Requires a password from all users except the superuser.
    ///
    /// # Panics
    /// If the configuration cannot be written.
    pub fn ask_for_passwords(&self) {
        let rules = format!("host all {USER} 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n");
        std::fs::write(self.dir.join("data/pg_hba.conf"), rules).expect("cannot write pg_hba.conf");
        self.reload_configuration();
    }

    fn reload_configuration(&self) {
        let loaded_at = || {
            let loaded = self.sql("postgres", "SELECT pg_conf_load_time()");
            loaded.expect("the server does not respond")
        };
        let (before, started) = (loaded_at(), Instant::now());
        self.sql("postgres", "SELECT pg_reload_conf()")
            .expect("the server does not respond");
        while loaded_at() == before {
            assert!(
                started.elapsed() < MAX_WAIT,
                "the server does not reload its configuration"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// The port of the server.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Directory of the PostgreSQL programs.
    pub fn programs(&self) -> &Path {
        &self.programs
    }

    /// Content of the server log.
    pub fn log(&self) -> String {
        let mut text = String::new();
        if let Ok(mut log) = std::fs::File::open(self.dir.join("log")) {
            let _read = log.read_to_string(&mut text);
        }
        text
    }

    fn data(&self) -> String {
        self.dir.join("data").display().to_string()
    }

    fn program(&self, name: &str) -> Command {
        self.program_at(&self.programs.join(name).display().to_string())
    }

    /// PostgreSQL refuses to run as root. In that case it runs as the user `postgres`, which the Debian package
    /// creates.
    fn program_at(&self, path: &str) -> Command {
        let mut command = if is_root() {
            let mut command = Command::new("setpriv");
            command
                .args(["--reuid=postgres", "--regid=postgres", "--clear-groups", "--"])
                .arg(path);
            command
        } else {
            Command::new(path)
        };
        command.current_dir(&self.dir);
        command
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        let _removed = std::fs::remove_dir_all(&self.dir);
    }
}

/// Makes the user of the server the owner of a directory.
fn set_owner(directory: &Path) {
    if is_root() {
        let owned = Command::new("chown")
            .arg("postgres:postgres")
            .arg(directory)
            .status();
        assert!(
            owned.is_ok_and(|status| status.success()),
            "user postgres does not exist: install the PostgreSQL package"
        );
    }
}

fn is_root() -> bool {
    Command::new("id")
        .arg("-u")
        .output()
        .expect("cannot run id")
        .stdout
        == b"0\n"
}

/// Directory of the newest version that Debian packages installed, or of the one in `PATH`.
fn programs() -> PathBuf {
    let installed = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten();
    let newest = installed
        .filter_map(|entry| {
            let version: u32 = entry.file_name().to_str()?.parse().ok()?;
            let programs = entry.path().join("bin");
            programs.join("postgres").exists().then_some((version, programs))
        })
        .max();
    if let Some((_, programs)) = newest {
        return programs;
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .find(|dir| dir.join("initdb").exists())
        .expect("PostgreSQL is not installed")
}

fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("no free port");
    listener.local_addr().expect("the listener has no address").port()
}
