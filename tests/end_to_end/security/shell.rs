//! The operator's shell, in the folder in which `cluster init` runs.

use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tokio::process::Command;
use zephyrfs_tests::{binary, until_ok};

pub(super) struct Shell(TempDir);

impl Shell {
    pub(super) fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs commands in the operator's shell. Returns their output, or their errors.
    pub(super) async fn run(&self, script: &str) -> Result<String, String> {
        let path = format!(
            "{}:/usr/bin:/bin",
            binary("coordinator").with_file_name("").display()
        );
        let script = format!("[ ! -d cluster/operator ] || . cluster/operator/env\n{script}");
        let ended = Command::new("sh")
            .args(["-ec", &script])
            .env_clear()
            .env("PATH", path)
            .current_dir(self.path(""))
            .kill_on_drop(true)
            .output()
            .await
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap().trim().to_owned();
        if ended.status.success() {
            Ok(text(ended.stdout))
        } else {
            Err(text(ended.stderr))
        }
    }

    pub(super) async fn ask(&self, script: &str) -> String {
        self.run(script)
            .await
            .unwrap_or_else(|error| panic!("{script}: {error}"))
    }

    pub(super) async fn invite(&self, options: &str) -> String {
        until_ok("the cluster invites", async || {
            self.run(&format!("coordinator node invite {options}")).await
        })
        .await
    }
}

pub(super) async fn is_in(folder: &Path, text: &str) -> bool {
    let status = Command::new("grep")
        .args(["-rqF", "-e", text])
        .arg(folder)
        .status()
        .await
        .unwrap();
    assert!(
        matches!(status.code(), Some(0 | 1)),
        "cannot search {}",
        folder.display()
    );
    status.success()
}
