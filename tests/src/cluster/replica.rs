//! One replica of a cluster: a process that tests can kill, freeze, stop, wipe and restart.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::status::ClusterStatus;
use crate::GrpcClient;
use crate::binary::ProcessOutput;
use crate::endpoints::Endpoints;
use crate::process::{LaunchOptions, Log, Process, run_command};
use crate::rest::Rest;

/// One replica. It is running, frozen or stopped.
pub struct TestReplica {
    name: String,
    data: PathBuf,
    endpoints: Endpoints,
    rest: Rest,
    launch: LaunchOptions,
    /// Additional arguments with settings of the current program.
    settings: Vec<String>,
    process: Option<Process>,
    /// One log for each start.
    logs: Vec<Log>,
}

impl TestReplica {
    pub(super) fn new(name: String, data: PathBuf, endpoints: Endpoints, launch: LaunchOptions) -> Self {
        Self {
            name,
            data,
            rest: endpoints.rest(),
            endpoints,
            launch,
            settings: Vec::new(),
            process: None,
            logs: Vec::new(),
        }
    }

    /// Returns the name. It never changes.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the endpoints for clients.
    pub const fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    /// Returns a client of the REST API.
    pub const fn rest(&self) -> &Rest {
        &self.rest
    }

    /// Connects to the gRPC API.
    pub async fn grpc(&self) -> GrpcClient {
        self.endpoints.grpc().await
    }

    /// Returns the HTTP status of a probe: 200, 503, or `None` without a response.
    pub async fn probe(&self, path: &str) -> Option<u16> {
        let response = self.endpoints.health().send("GET", path, None).await;
        response.ok().map(|response| response.status)
    }

    /// Returns the cluster status as this replica sees it.
    ///
    /// # Errors
    /// Why there is no valid response.
    pub async fn status(&self) -> Result<ClusterStatus, String> {
        ClusterStatus::ask(&self.rest).await
    }

    /// Returns true if the replica was started and neither killed nor stopped since. A frozen replica counts as
    /// running.
    pub const fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Starts the replica on its current data without waiting until it is ready.
    ///
    /// # Panics
    /// If the replica is running.
    pub fn start(&mut self) {
        assert!(self.process.is_none(), "{} is already running", self.name);
        let mut launch = self.launch.clone();
        launch.arguments.extend(self.settings.iter().cloned());
        let process = Process::start(&self.data, &launch);
        self.logs.push(process.log.clone());
        self.process = Some(process);
    }

    /// Makes the next start use another coordinator program, or that of this workspace, with additional settings.
    pub fn set_program(&mut self, program: Option<&Path>, settings: &[&str]) {
        self.launch.program = program.map(Path::to_owned);
        self.settings = settings
            .iter()
            .flat_map(|setting| ["--set", setting])
            .map(str::to_owned)
            .collect();
    }

    /// Kills the process with SIGKILL.
    pub async fn kill(&mut self) {
        self.running().kill().await;
        self.process = None;
    }

    /// Sends SIGTERM.
    pub async fn ask_to_stop(&mut self) {
        self.running().signal("TERM").await;
    }

    /// Waits until the process has exited and returns its exit code.
    pub async fn wait_for_exit(&mut self) -> Option<i32> {
        let code = self.running().wait_for_exit().await;
        self.process = None;
        code
    }

    /// Sends SIGTERM, waits for the exit and returns the exit code.
    pub async fn stop(&mut self) -> Option<i32> {
        self.ask_to_stop().await;
        self.wait_for_exit().await
    }

    /// Freezes the process with SIGSTOP. It keeps its connections and memory and does nothing.
    pub async fn freeze(&mut self) {
        self.running().freeze().await;
    }

    /// Resumes a frozen process.
    pub async fn thaw(&mut self) {
        self.running().signal("CONT").await;
    }

    /// Deletes all data of the replica.
    ///
    /// # Panics
    /// If the replica is running or its data cannot be removed.
    #[allow(clippy::panic, reason = "a fault that cannot be injected fails the test")]
    pub fn wipe(&mut self) {
        assert!(self.process.is_none(), "{} still uses its data", self.name);
        let wiped = fs::remove_dir_all(&self.data).and_then(|()| fs::create_dir(&self.data));
        wiped.unwrap_or_else(|error| panic!("cannot wipe {}: {error}", self.data.display()));
    }

    /// Flips a bit in each page of the state of a stopped replica, except in the first one.
    #[allow(clippy::panic, reason = "a fault that cannot be injected fails the test")]
    pub(crate) fn damage_state(&self) {
        let path = self.data.join("coordinator.db");
        let damaged = fs::read(&path).and_then(|mut bytes| {
            bytes
                .iter_mut()
                .skip(4096 + 20)
                .step_by(4096)
                .for_each(|byte| *byte ^= 1);
            fs::write(&path, bytes)
        });
        damaged.unwrap_or_else(|error| panic!("cannot damage {}: {error}", path.display()));
    }

    /// Runs a coordinator command in this replica's environment until it exits.
    pub async fn command(&self, arguments: &[&str]) -> ProcessOutput {
        run_command(&self.data, &self.launch, arguments).await
    }

    /// Returns the log events with a message since the first start.
    pub fn events(&self, message: &str) -> Vec<Value> {
        self.logs.iter().flat_map(|log| log.events(message)).collect()
    }

    /// Returns an error if the process exited by itself.
    pub(super) fn check_alive(&mut self) -> Result<(), String> {
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        match process.child.try_wait() {
            Ok(None) => Ok(()),
            ended => Err(format!("{} exited by itself with {ended:?}", self.name)),
        }
    }

    pub(super) fn errors(&self) -> Vec<String> {
        self.logs.iter().flat_map(Log::errors).collect()
    }

    pub(super) fn log(&self) -> Vec<String> {
        self.logs.iter().flat_map(Log::lines).collect()
    }

    pub(super) fn set_endpoints(&mut self, endpoints: Endpoints, launch: LaunchOptions) {
        self.rest = endpoints.rest();
        self.endpoints = endpoints;
        self.launch = launch;
    }

    #[allow(clippy::panic, reason = "using a stopped replica is a bug in the test")]
    fn running(&mut self) -> &mut Process {
        let Some(process) = &mut self.process else {
            panic!("{} is not running", self.name);
        };
        process
    }
}
