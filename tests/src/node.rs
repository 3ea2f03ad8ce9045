//! A single coordinator that tests can kill, stop and restart on the same data.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::endpoints::Endpoints;
use crate::process::{LaunchOptions, Process};
use crate::rest::Rest;
use crate::{GrpcClient, engine, until};

/// Data directory of a replica.
enum DataDirectory {
    Temporary(TempDir),
    External(PathBuf),
}

impl DataDirectory {
    fn path(&self) -> &Path {
        match self {
            Self::Temporary(directory) => directory.path(),
            Self::External(path) => path,
        }
    }
}

/// A single replica. Its temporary data directory is deleted with it.
pub struct TestNode {
    data: DataDirectory,
    launch: LaunchOptions,
    process: Process,
    endpoints: Endpoints,
}

impl TestNode {
    /// Starts a replica with default settings.
    pub async fn start() -> Self {
        Self::start_with(&[], &[]).await
    }

    /// Starts a replica with environment variables and arguments.
    ///
    /// # Panics
    /// If the replica does not become ready.
    #[allow(
        clippy::panic,
        reason = "a failure to create the data directory fails the test"
    )]
    pub async fn start_with(environment: &[(&str, &str)], arguments: &[&str]) -> Self {
        let data =
            TempDir::new().unwrap_or_else(|error| panic!("cannot create a temporary directory: {error}"));
        // A test that sets the database overrides the engine of this test run.
        let has_database = environment.iter().any(|(name, _)| *name == "DATABASE_URL");
        let engine = (!has_database).then(engine::environment);
        let launch = LaunchOptions {
            environment: environment
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .chain(engine.flatten())
                .collect(),
            arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect(),
            ..LaunchOptions::default()
        };
        Self::launch(DataDirectory::Temporary(data), launch).await
    }

    /// Starts an instance of another coordinator program on a PostgreSQL database.
    ///
    /// # Panics
    /// If the instance does not become ready.
    #[allow(
        clippy::panic,
        reason = "a failure to create the data directory fails the test"
    )]
    pub async fn start_program(program: &Path, environment: &[(&str, &str)]) -> Self {
        let data =
            TempDir::new().unwrap_or_else(|error| panic!("cannot create a temporary directory: {error}"));
        let variable = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let launch = LaunchOptions {
            program: Some(program.to_owned()),
            environment: environment.iter().map(variable).collect(),
            ..LaunchOptions::default()
        };
        Self::launch(DataDirectory::Temporary(data), launch).await
    }

    /// Starts a replica with default settings on an existing directory, which the caller owns.
    pub async fn start_at(path: &Path) -> Self {
        Self::launch(DataDirectory::External(path.to_owned()), LaunchOptions::default()).await
    }

    /// Starts a coordinator with the ports and the other settings of the `config.yaml` in a folder.
    pub async fn start_in(folder: &Path, environment: &[(&str, &str)], arguments: &[&str]) -> Self {
        Self::start_program_in(None, folder, environment, arguments).await
    }

    /// Like [`Self::start_in`], with another coordinator program if there is one.
    pub async fn start_program_in(
        program: Option<&Path>,
        folder: &Path,
        environment: &[(&str, &str)],
        arguments: &[&str],
    ) -> Self {
        let launch = LaunchOptions {
            program: program.map(Path::to_owned),
            wrapper: "env -u DATA_PATH -u GRPC_PORT -u HTTP_PORT -u METRICS_PORT"
                .split(' ')
                .map(str::to_owned)
                .collect(),
            environment: environment
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect(),
        };
        Self::launch(DataDirectory::External(folder.to_owned()), launch).await
    }

    async fn launch(data: DataDirectory, launch: LaunchOptions) -> Self {
        let mut process = Process::start(data.path(), &launch);
        let endpoints = process.ready().await;
        Self {
            data,
            launch,
            process,
            endpoints,
        }
    }

    /// Returns the data directory.
    pub fn data(&self) -> &Path {
        self.data.path()
    }

    /// Returns a client of the REST API.
    pub fn rest(&self) -> Rest {
        self.endpoints.rest()
    }

    /// Returns a client of the REST API with its own request timeout.
    pub fn rest_with_timeout(&self, timeout: Duration) -> Rest {
        self.endpoints.rest_with_timeout(timeout)
    }

    /// Returns a client of the probes and metrics.
    pub fn health(&self) -> Rest {
        self.endpoints.health()
    }

    /// Returns the ports.
    pub const fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    /// Returns the URL of the gRPC API.
    pub fn grpc_url(&self) -> String {
        self.endpoints.grpc_url()
    }

    /// Connects to the gRPC API.
    ///
    /// # Panics
    /// If the connection fails.
    pub async fn grpc(&self) -> GrpcClient {
        self.endpoints.grpc().await
    }

    /// Returns the process id, or `None` after the exit.
    pub fn pid(&self) -> Option<u32> {
        self.process.child.id()
    }

    /// Returns the log events with a message.
    pub fn events(&self, message: &str) -> Vec<Value> {
        self.process.log.events(message)
    }

    /// Returns all log lines.
    pub fn log(&self) -> Vec<String> {
        self.process.log.lines()
    }

    /// Kills the process with SIGKILL.
    pub async fn kill(&mut self) {
        self.process.kill().await;
    }

    /// Sends SIGTERM, waits for the exit and returns the exit code.
    pub async fn stop(&mut self) -> Option<i32> {
        self.process.signal("TERM").await;
        self.wait_for_exit().await
    }

    /// Freezes the process for a time.
    pub async fn pause(&self, duration: Duration) {
        self.process.freeze().await;
        tokio::time::sleep(duration).await;
        self.process.signal("CONT").await;
    }

    /// Waits until the process has exited and returns its exit code.
    pub async fn wait_for_exit(&mut self) -> Option<i32> {
        self.process.wait_for_exit().await
    }

    /// Starts the replica again on the same data, with new free ports.
    pub async fn start_again(&mut self) {
        self.process = Process::start(self.data.path(), &self.launch);
        self.endpoints = self.process.ready().await;
    }

    /// Stops the replica, and starts `program` on the same data with these arguments.
    pub async fn replace_program(&mut self, program: &Path, arguments: &[&str]) {
        self.stop().await;
        self.launch.program = Some(program.to_owned());
        self.launch.arguments = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        self.start_again().await;
    }

    /// Pauses repair, once it has started.
    ///
    /// # Panics
    /// If the coordinator refuses.
    pub async fn pause_repair(&self) {
        let response = until("repair has started", async || {
            let response = self.rest().post("/api/v1/repair/pause", &json!({})).await;
            (response.status != 503).then_some(response)
        })
        .await;
        assert_eq!(response.status, 200, "{response:?}");
    }

    /// Registers storage nodes `n1`, `n2`, ... over REST.
    ///
    /// # Panics
    /// If a registration fails.
    pub async fn register_nodes(&self, count: usize) {
        for number in 1..=count {
            let body = json!({
                "node_id": format!("n{number}"),
                "addresses": [format!("10.0.0.{number}:7000")],
                "storage_capacity": 1_u64 << 40,
                "capabilities": {"zone": format!("z{}", number % 3)},
            });
            let response = self.rest().post("/api/v1/nodes/register", &body).await;
            assert_eq!(response.status, 200, "{response:?}");
        }
    }
}
