//! Storage nodes: real processes that keep chunks as files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tempfile::TempDir;

use crate::binary::{binary, wrapped_command};
use crate::process::Process;
use crate::wait::until;

/// A storage node that tests can kill, stop and restart.
pub struct TestStore {
    data: TempDir,
    program: PathBuf,
    arguments: Vec<String>,
    process: Process,
    address: String,
    id: String,
}

impl TestStore {
    /// Starts a node with one directory. `coordinators` are gRPC URLs.
    pub async fn start(coordinators: &[String], arguments: &[&str]) -> Self {
        Self::start_with_disks(coordinators, 1, arguments).await
    }

    /// Starts a node with several directories.
    ///
    /// # Panics
    /// If the node does not start.
    pub async fn start_with_disks(coordinators: &[String], disks: usize, arguments: &[&str]) -> Self {
        Self::create(binary("store"), coordinators, disks, arguments).await
    }

    /// Like [`Self::start`], with another program, such as a released one.
    pub async fn start_program(program: &Path, coordinators: &[String], arguments: &[&str]) -> Self {
        Self::create(program.to_owned(), coordinators, 1, arguments).await
    }

    #[allow(clippy::panic, reason = "a failure to create a directory fails the test")]
    async fn create(program: PathBuf, coordinators: &[String], disks: usize, arguments: &[&str]) -> Self {
        let data =
            TempDir::new().unwrap_or_else(|error| panic!("cannot create a temporary directory: {error}"));
        let mut all: Vec<String> = ["--listen", "127.0.0.1:0", "--log-format", "json"]
            .map(str::to_owned)
            .into();
        for coordinator in coordinators {
            all.extend(["--coordinator".to_owned(), coordinator.clone()]);
        }
        for disk in 0..disks {
            let path = disk_path(data.path(), disk).display().to_string();
            all.extend(["--data".to_owned(), path]);
        }
        all.extend(arguments.iter().map(|argument| (*argument).to_owned()));
        let process = spawn(&[], &program, &all);
        let mut node = Self {
            data,
            program,
            arguments: all,
            process,
            address: String::new(),
            id: String::new(),
        };
        node.ready().await;
        node
    }

    /// Waits until the node is registered.
    ///
    /// # Panics
    /// If it exits.
    pub async fn ready(&mut self) {
        let registered = self.process.until_logged("Registered").await;
        let text = |field: &str| registered[field].as_str().unwrap_or_default().to_owned();
        (self.id, self.address) = (text("nodeID"), text("address"));
    }

    /// Returns the id of the node.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the URL of the node.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the socket address of the node, which differs from its URL if it advertises another one.
    pub async fn listening(&self) -> String {
        let ready = until("the storage node listens", async || {
            self.process.log.events("Storage node ready").pop()
        })
        .await;
        ready["address"].as_str().unwrap_or_default().to_owned()
    }

    /// Returns the directory of a disk.
    pub fn disk(&self, number: usize) -> PathBuf {
        disk_path(self.data.path(), number)
    }

    /// Returns the log so far.
    pub fn log(&self) -> Vec<String> {
        self.process.log.lines()
    }

    /// Returns the files of all chunks by id, without those that are incomplete.
    pub fn chunks(&self) -> BTreeMap<String, PathBuf> {
        let disks = (0..)
            .map(|number| self.disk(number))
            .take_while(|disk| disk.join("chunks").exists());
        disks.flat_map(|disk| chunks_in(&disk)).collect()
    }

    /// Returns true if the current process has registered.
    pub(crate) fn is_registered(&self) -> bool {
        !self.process.log.events("Registered").is_empty()
    }

    pub(crate) async fn freeze(&self) {
        self.process.freeze().await;
    }

    pub(crate) async fn thaw(&self) {
        self.process.signal("CONT").await;
    }

    /// Kills the process with SIGKILL.
    pub async fn kill(&mut self) {
        self.process.kill().await;
    }

    /// Sends SIGTERM, waits for the exit and returns the exit code.
    pub async fn stop(&mut self) -> Option<i32> {
        self.process.signal("TERM").await;
        self.process.wait_for_exit().await
    }

    /// Starts the node again on the same disks. It may have another port.
    pub async fn start_again(&mut self) {
        self.launch();
        self.ready().await;
    }

    /// Changes the program for the next start.
    pub fn set_program(&mut self, program: &Path) {
        self.program = program.to_owned();
    }

    /// Changes an argument for the next start.
    pub fn replace_argument(&mut self, old: &str, new: &str) {
        self.arguments
            .iter_mut()
            .filter(|argument| *argument == old)
            .for_each(|argument| new.clone_into(argument));
    }

    /// Starts the node again without waiting for it.
    pub fn launch(&mut self) {
        self.process = spawn(&[], &self.program, &self.arguments);
    }

    /// Restarts the node with a hard limit of open files.
    pub async fn limit_descriptors(&mut self, limit: usize) {
        self.kill().await;
        let wrapper = ["sh", "-c", &format!(r#"ulimit -n {limit} && exec "$0" "$@""#)].map(str::to_owned);
        self.process = spawn(&wrapper, &self.program, &self.arguments);
        self.ready().await;
    }
}

fn disk_path(data: &Path, number: usize) -> PathBuf {
    data.join(format!("disk-{number}"))
}

fn spawn(wrapper: &[String], program: &Path, arguments: &[String]) -> Process {
    let mut command = wrapped_command(wrapper, program);
    command.args(arguments).stdout(Stdio::null());
    Process::spawn(command)
}

/// Returns the files of the chunks on one disk by id.
pub(crate) fn chunks_in(disk: &Path) -> BTreeMap<String, PathBuf> {
    let list = |directory: PathBuf| directory.read_dir().into_iter().flatten().flatten();
    let files = list(disk.join("chunks")).flat_map(|directory| list(directory.path()));
    files
        .map(|file| (file.file_name().to_string_lossy().into_owned(), file.path()))
        .collect()
}
