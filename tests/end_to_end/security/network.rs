//! A secure coordinator with real storage nodes, and its users.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{ProcessOutput, Rest, TestAuthority, TestNode, TestStore, binary, run_to_end, until};

use super::roles::start_with;

pub(super) struct Network {
    pub(super) authority: TestAuthority,
    pub(super) coordinator: TestNode,
    /// Their ids are `s0`, `s1` and so on.
    pub(super) stores: Vec<TestStore>,
    pub(super) local: TempDir,
}

/// Returns true for a token or a ticket. Other users are the names of certificates.
fn is_token(user: &str) -> bool {
    user.starts_with("zf") || user.starts_with("eyJ")
}

/// Returns the registration of a file with one chunk.
pub(super) fn file(id: &str, chunk: &str, size: usize) -> Value {
    json!({"file_id": id, "file_name": id, "file_size": size, "file_hash": chunk,
        "chunks": [{"chunk_id": chunk, "hash": chunk, "size": size, "index": 0}]})
}

pub(super) fn hash(content: &str) -> String {
    blake3::hash(content.as_bytes()).to_string()
}

impl Network {
    pub(super) async fn start(stores: usize, settings: &[&str]) -> Self {
        let authority = TestAuthority::new();
        let mut network = Self {
            coordinator: start_with(&authority, settings).await,
            authority,
            stores: Vec::new(),
            local: TempDir::new().unwrap(),
        };
        for _ in 0..stores {
            network.add_store().await;
        }
        network
    }

    pub(super) async fn add_store(&mut self) {
        self.add_store_of(&binary("store")).await;
    }

    pub(super) async fn add_store_of(&mut self, program: &Path) {
        let id = format!("s{}", self.stores.len());
        self.authority.issue(&id, "node");
        let [certificate, key, ca] =
            [&format!("{id}.crt"), &format!("{id}.key"), "ca.crt"].map(|name| self.path_of(name));
        let options = [
            "--id",
            &id,
            "--host",
            &id,
            "--cert-file",
            &certificate,
            "--key-file",
            &key,
            "--ca-file",
            &ca,
        ];
        self.stores
            .push(TestStore::start_program(program, &[self.grpc_url()], &options).await);
    }

    pub(super) fn grpc_url(&self) -> String {
        format!("https://127.0.0.1:{}", self.coordinator.endpoints().grpc)
    }

    /// Returns the path of a file of the authority.
    pub(super) fn path_of(&self, name: &str) -> String {
        self.authority.path(name).display().to_string()
    }

    pub(super) fn local(&self, name: &str) -> String {
        self.local.path().join(name).display().to_string()
    }

    /// Returns a new client. The empty user has no credentials.
    pub(super) fn rest(&self, user: &str) -> Rest {
        let certificate = Some(user).filter(|user| !user.is_empty() && !is_token(user));
        self.authority
            .identity(certificate)
            .rest(self.coordinator.endpoints().rest)
    }

    /// Prepares a request to a URL, or to a path below `/api/v1`.
    pub(super) fn request(&self, user: &str, method: &str, target: &str) -> reqwest::RequestBuilder {
        let rest = self.rest(user);
        let url = if target.starts_with('/') {
            format!("{}/api/v1{target}", rest.base())
        } else {
            target.to_owned()
        };
        let request = rest.http().request(method.parse().unwrap(), url);
        if is_token(user) {
            request.bearer_auth(user)
        } else {
            request
        }
    }

    pub(super) async fn send(&self, user: &str, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let response = self.request(user, method, path).json(body).send().await.unwrap();
        (response.status().as_u16(), response.json().await.unwrap())
    }

    pub(super) async fn get(&self, user: &str, path: &str) -> (u16, Value) {
        self.send(user, "GET", path, &json!({})).await
    }

    pub(super) async fn token(&self, name: &str, role: &str, prefixes: &[&str]) -> String {
        let body = json!({"name": name, "role": role, "prefixes": prefixes});
        let (status, created) = self.send("operator", "POST", "/tokens", &body).await;
        assert_eq!(status, 201, "{created}");
        created["token"].as_str().unwrap().to_owned()
    }

    /// Returns the environment of the command line.
    pub(super) fn environment(&self, user: &str) -> Vec<(&'static str, String)> {
        let mut environment = vec![
            ("COORDINATOR_ENDPOINT", self.rest("").base().to_owned()),
            ("COORDINATOR_CA_FILE", self.path_of("ca.crt")),
        ];
        if is_token(user) {
            environment.push(("COORDINATOR_TOKEN", user.to_owned()));
        } else {
            environment.push(("COORDINATOR_CERT_FILE", self.path_of(&format!("{user}.crt"))));
            environment.push(("COORDINATOR_KEY_FILE", self.path_of(&format!("{user}.key"))));
        }
        environment
    }

    pub(super) async fn run(&self, user: &str, arguments: &[&str]) -> ProcessOutput {
        let environment = self.environment(user);
        let environment: Vec<_> = environment
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        run_to_end("coordinator", arguments, &environment).await
    }

    /// Stores a file, which must succeed.
    pub(super) async fn put(&self, user: &str, id: &str, content: &str) -> Value {
        let source = self.local("source");
        fs::write(&source, content).unwrap();
        let stored = self.run(user, &["file", "put", &source, "--id", id]).await;
        assert_eq!(stored.code, Some(0), "{stored:?}");
        serde_json::from_str(&stored.stdout).unwrap()
    }

    /// Returns the content of a file, or the error.
    pub(super) async fn read(&self, user: &str, id: &str) -> Result<String, String> {
        let read = self.run(user, &["file", "get", id, "--to", "-"]).await;
        if read.code == Some(0) {
            Ok(read.stdout)
        } else {
            Err(read.stderr)
        }
    }

    /// Asks for a ticket; `Err` has the status.
    pub(super) async fn ticket(
        &self,
        user: &str,
        operation: &str,
        file: &str,
        (chunk, node): (&str, &str),
    ) -> Result<String, u16> {
        let body = json!({"operation": operation, "file_id": file, "chunks": [{"chunk_id": chunk, "node_id": node}]});
        let (status, issued) = self.send(user, "POST", "/tickets", &body).await;
        issued["tickets"][0].as_str().map(str::to_owned).ok_or(status)
    }

    /// Returns the status of a request for a chunk at a storage node.
    pub(super) async fn at_node(&self, user: &str, method: &str, store: usize, chunk: &str) -> u16 {
        let url = format!("{}/chunks/{chunk}", self.stores[store].address());
        self.request(user, method, &url)
            .send()
            .await
            .unwrap()
            .status()
            .as_u16()
    }

    /// Waits for a line of the audit log whose fields contain these texts.
    pub(super) async fn until_audited(&self, fields: &[(&str, &str)]) {
        let matches = |line: &Value| {
            fields
                .iter()
                .all(|(name, text)| line[name].as_str().unwrap().contains(text))
        };
        until(&format!("the audit log has {fields:?}"), async || {
            self.coordinator.events("Audit").into_iter().find(matches)
        })
        .await;
    }

    pub(super) async fn end(mut self) {
        for store in &mut self.stores {
            assert_eq!(store.stop().await, Some(0));
        }
        assert_eq!(self.coordinator.stop().await, Some(0));
    }
}

/// Returns true if only its owner may use a file.
pub(super) fn is_private(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    path.metadata().unwrap().mode().trailing_zeros() >= 6
}
