//! An S3 server: SeaweedFS.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;

use crate::network::ReservedPorts;
use crate::rest::Rest;
use crate::wait::until_ok;

const HOST: &str = "127.0.0.1";
const KEY: &str = "backup-key";

/// Secret key of the server, which must not appear in logs.
const SECRET: &str = "swordfish";

/// An S3 server with one bucket. It is stopped and its data deleted on drop.
pub struct S3Server {
    process: Child,
    ports: [u16; 8],
    _data: TempDir,
    _reserved: ReservedPorts,
}

impl S3Server {
    /// Starts a server with an empty bucket.
    ///
    /// # Panics
    /// If the program `weed` is missing or does not start.
    #[allow(clippy::panic, reason = "a missing server fails the test")]
    pub async fn start(bucket: &str) -> Self {
        let data = TempDir::new().unwrap_or_else(|error| panic!("cannot create a directory: {error}"));
        let identities = data.path().join("identities.json");
        let identity = json!({"name": "backup", "credentials": [{"accessKey": KEY, "secretKey": SECRET}],
            "actions": ["Admin", "Read", "Write", "List"]});
        fs::write(&identities, json!({"identities": [identity]}).to_string())
            .unwrap_or_else(|error| panic!("cannot write {}: {error}", identities.display()));
        let mut command = Command::new("weed");
        command.args([
            "-logtostderr=true",
            "server",
            "-s3",
            "-s3.port.iceberg=0",
            "-volume.max=5",
            "-master.volumeSizeLimitMB=64",
        ]);
        command.arg(format!("-dir={}", data.path().display()));
        command.arg(format!("-s3.config={}", identities.display()));
        command.args([format!("-ip={HOST}"), format!("-ip.bind={HOST}")]);
        let reserved = ReservedPorts::acquire();
        let ports = reserved.first();
        for (name, port) in NAMES.iter().zip(ports) {
            command.arg(format!("-{name}={port}"));
        }
        let log = data.path().join("log");
        let output = fs::File::create(&log).unwrap_or_else(|error| panic!("{}: {error}", log.display()));
        let process = command
            .current_dir(data.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(output)
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start `weed`, install SeaweedFS: {error}"));
        let server = Self {
            process,
            ports,
            _data: data,
            _reserved: reserved,
        };
        let ask = async |port: usize, method: &str, path: &str| {
            let api = Rest::new(format!("http://{HOST}:{}", ports[port]), Duration::from_secs(5));
            let log = || fs::read_to_string(&log).unwrap_or_default();
            match api.send(method, path, None).await {
                Ok(response) if response.status < 300 => Ok(()),
                Ok(response) => Err(format!("{} {}", response.status, log())),
                Err(error) => Err(format!("{error} {}", log())),
            }
        };
        // A bucket is a folder of the server's file store, which starts before the S3 API.
        let folder = format!("/buckets/{bucket}/");
        until_ok("the S3 server has a bucket", async || {
            ask(FILER_PORT, "POST", &folder).await
        })
        .await;
        until_ok("the S3 API responds", async || {
            ask(S3_PORT, "GET", "/status").await
        })
        .await;
        server
    }

    /// Returns the environment variables with which programs use the server.
    pub fn environment(&self) -> [(&'static str, String); 3] {
        [
            (
                "AWS_ENDPOINT_URL",
                format!("http://{HOST}:{}", self.ports[S3_PORT]),
            ),
            ("AWS_ACCESS_KEY_ID", KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
        ]
    }

    /// Returns the secret that must not appear in logs.
    pub const fn secret() -> &'static str {
        SECRET
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        // It may have ended already.
        let _killed = self.process.kill();
        let _ended = self.process.wait();
        // The server has a socket in this directory for some of its ports.
        for port in self.ports {
            for server in [
                "master-grpc",
                "volume-grpc",
                "filer-grpc",
                "filer",
                "s3-grpc",
                "s3",
            ] {
                let _removed = fs::remove_file(format!("/tmp/seaweedfs-{server}-{port}.sock"));
            }
        }
    }
}

/// Options for all ports of the server.
const NAMES: [&str; 8] = [
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port",
    "filer.port.grpc",
    "s3.port",
    "s3.port.grpc",
];
const FILER_PORT: usize = 4;
const S3_PORT: usize = 6;
