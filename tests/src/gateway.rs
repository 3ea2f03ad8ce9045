//! Gateways: real processes that serve files over HTTP and S3.

use std::path::Path;
use std::process::Stdio;

use crate::binary::wrapped_command;
use crate::process::Process;

/// A gateway on free ports.
pub struct TestGateway {
    process: Process,
    http: String,
    s3: String,
}

impl TestGateway {
    /// Starts a gateway program. `endpoint` is the REST URL of a coordinator.
    ///
    /// # Panics
    /// If the gateway does not start.
    pub async fn start(program: &Path, endpoint: &str, arguments: &[&str]) -> Self {
        let mut command = wrapped_command(&[], program);
        command
            .args([
                "--listen=127.0.0.1:0",
                "--s3-listen=127.0.0.1:0",
                "--log-format=json",
            ])
            .args(["--endpoint", endpoint])
            .args(arguments)
            .stdout(Stdio::null());
        let mut process = Process::spawn(command);
        let ready = process.until_logged("Gateway ready").await;
        let url = |field: &str| ready[field].as_str().unwrap_or_default().to_owned();
        Self {
            process,
            http: url("http"),
            s3: url("s3"),
        }
    }

    /// Returns the URL of the HTTP API.
    pub fn http(&self) -> &str {
        &self.http
    }

    /// Returns the URL of the S3 API.
    pub fn s3(&self) -> &str {
        &self.s3
    }

    /// Returns the log lines with a message.
    pub fn events(&self, message: &str) -> Vec<serde_json::Value> {
        self.process.log.events(message)
    }

    /// Returns the log lines with panics and errors.
    pub fn errors(&self) -> Vec<String> {
        self.process.log.errors()
    }

    /// Sends SIGTERM, waits for the exit and returns the exit code.
    pub async fn stop(&mut self) -> Option<i32> {
        self.process.signal("TERM").await;
        self.process.wait_for_exit().await
    }
}
