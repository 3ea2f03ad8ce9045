//! The files of one release.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempDir};
use zephyrfs_tests::{PostgresServer, Rest, TestNode, run_to_end};

/// Keeps the rows as they are: nodes need no heartbeats, and the two silent nodes in the data stop repair.
const SETTINGS: &str =
    "coordinator: {heartbeat_interval: 1h, node_inactive_after: 720h, brake_ratio: 0.01}\n";

/// Path of a request that was sent before with this idempotency key and body. The others are read.
pub(super) const KEYED_PATH: &str = "/nodes/register";
const KEY: &str = "remembered";

/// Fields that depend on the current time.
const CURRENT_TIMES: [&str; 2] = ["timestamp", "network_uptime_seconds"];

/// Status and body by path under `/api/v1`.
pub(super) type Answers = BTreeMap<String, (u16, Value)>;

/// Returns a configuration file with [`SETTINGS`].
pub(super) fn settings_file() -> NamedTempFile {
    let mut file = NamedTempFile::with_suffix(".yaml").unwrap();
    file.write_all(SETTINGS.as_bytes()).unwrap();
    file
}

/// Starts a coordinator with [`SETTINGS`] on a data directory.
pub(super) async fn start(data: &Path) -> TestNode {
    std::fs::write(data.join("config.yaml"), SETTINGS).unwrap();
    TestNode::start_at(data).await
}

/// Number and digest of all rows, as `export` and `import` print them.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rows {
    count: String,
    digest: String,
}

impl Rows {
    /// Reads the output of `export` or `import`.
    pub(super) fn printed(output: &str) -> Self {
        let digest = output
            .lines()
            .find_map(|line| line.trim().strip_prefix("digest  "));
        Self {
            count: output.split(' ').nth(1).unwrap().to_owned(),
            digest: digest.unwrap()[..64].to_owned(),
        }
    }

    /// Exports the data that an environment variable selects.
    pub(super) async fn exported(storage: (&str, &str)) -> Self {
        let target = TempDir::new().unwrap();
        Self::printed(&run_command("export", &target.path().join("dump"), storage).await)
    }

    /// Imports a dump into the storage that an environment variable selects.
    pub(super) async fn imported(dump: &Path, storage: (&str, &str)) -> Self {
        Self::printed(&run_command("import", dump, storage).await)
    }
}

/// Runs `export` or `import` and returns its output.
pub(super) async fn run_command(command: &str, file: &Path, storage: (&str, &str)) -> String {
    let ended = run_to_end("coordinator", &[command, &file.display().to_string()], &[storage]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.stdout
}

/// Data directory that was created from an export.
pub(super) struct Imported {
    pub(super) data: TempDir,
    pub(super) rows: Rows,
}

/// Directory with the files of a release. They may be compressed.
pub(crate) struct Release {
    directory: PathBuf,
    /// Start of the paths whose answers are compared.
    compared: &'static [&'static str],
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.directory.display())
    }
}

/// Fields that were added to answers since the first release. Existing clients ignore them.
const ADDED_FIELDS: [&str; 35] = [
    "history_bytes",
    "history_budget",
    "shared_history_bytes",
    "shared_history_budget",
    "includes_file",
    "data_shards",
    "uses_left",
    "public",
    "is_lifecycle_rule",
    "encryption",
    "content_type",
    "expire_after",
    "is_moved",
    "is_updated",
    "earlier_id",
    "is_superseded",
    "deleted_with",
    "deleted_at_millis",
    "named_since_millis",
    "metadata",
    "written_at",
    "attributes",
    "auth_is_off",
    "created_at_millis",
    "digests",
    "hash_is_chunk_id",
    "is_restored",
    "legacy_node_access",
    "prefixes",
    "obstacle",
    "heartbeat_interval_ms",
    "open_addresses",
    "raft_id_text",
    "removed",
    "removed_nodes",
];

impl Release {
    /// A release whose data does not expire.
    pub(super) const fn lasting(directory: PathBuf) -> Self {
        Self {
            directory,
            compared: &["/"],
        }
    }

    /// A release whose data may have expired: maintenance may have ended, and there may be other tasks.
    pub(super) const fn expired(directory: PathBuf) -> Self {
        Self {
            directory,
            compared: &["/files", "/chunks"],
        }
    }

    /// Finds a file by its name without the suffix of the compression.
    fn find(&self, name: &str) -> PathBuf {
        let mut entries = std::fs::read_dir(&self.directory)
            .unwrap()
            .map(|entry| entry.unwrap());
        let found = entries.find(|entry| entry.file_name().to_string_lossy().starts_with(name));
        found.unwrap_or_else(|| panic!("{self} has no {name}")).path()
    }

    /// Returns the coordinator binary.
    pub(crate) fn program(&self) -> PathBuf {
        self.binary("coordinator")
    }

    pub(crate) fn binary(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub(super) fn has_programs(&self) -> bool {
        self.program().exists()
    }

    /// Unpacks an archive with a directory `data`.
    pub(super) fn unpack(&self, name: &str) -> TempDir {
        let target = TempDir::new().unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-xf").arg(self.find(name)).arg("-C").arg(target.path());
        assert!(tar.status().unwrap().success(), "{tar:?} failed");
        target
    }

    /// Returns the decompressed content of a file.
    pub(super) fn read(&self, name: &str) -> NamedTempFile {
        let content = NamedTempFile::new().unwrap();
        let mut gzip = Command::new("gzip");
        gzip.arg("-cdf")
            .arg(self.find(name))
            .stdout(content.reopen().unwrap());
        assert!(gzip.status().unwrap().success(), "{gzip:?} failed");
        content
    }

    /// Imports the export into a new data directory.
    pub(super) async fn import(&self) -> Imported {
        let data = TempDir::new().unwrap();
        let location = data.path().display().to_string();
        let rows = Rows::imported(self.read("export.dump").path(), ("DATA_PATH", &location)).await;
        Imported { data, rows }
    }

    /// Loads the PostgreSQL dump into an empty database.
    pub(super) fn load_database(&self, server: &PostgresServer, url: &str) {
        let dump = self.read("postgres.sql");
        let mut psql = Command::new(server.programs().join("psql"));
        psql.args(["-q", "-v", "ON_ERROR_STOP=1", "-d", url, "-f"]);
        psql.arg(dump.path()).stdout(Stdio::null());
        assert!(psql.status().unwrap().success(), "{psql:?} failed");
    }

    /// Repeats the requests of the release, and compares the answers.
    pub(super) async fn assert_same_answers(&self, rest: &Rest) {
        let mut recorded: Answers = serde_json::from_reader(self.read("answers.json")).unwrap();
        // Status 0 means that there was no answer.
        recorded.retain(|path, (status, _)| {
            *status != 0 && self.compared.iter().any(|start| path.starts_with(start))
        });
        assert!(!recorded.is_empty(), "{self} has no answers");
        let mut current = answers(rest, recorded.keys().map(String::as_str)).await;
        for (path, (status, mut body)) in recorded {
            normalize(&mut body);
            let answer = current.get_mut(&path).unwrap();
            remove_added_fields(&mut answer.1, &body);
            assert_eq!(*answer, (status, body), "{path} of {self}");
        }
    }
}

/// Removes fields that the answer of the release does not have because they were added later.
pub(super) fn remove_added_fields(current: &mut Value, released: &Value) {
    match current {
        Value::Object(fields) => {
            fields.retain(|key, _| !ADDED_FIELDS.contains(&key.as_str()) || released.get(key).is_some());
            for (key, value) in fields {
                remove_added_fields(value, &released[key]);
            }
        }
        Value::Array(items) => {
            for (position, item) in items.iter_mut().enumerate() {
                remove_added_fields(item, &released[position]);
            }
        }
        // The raw prefix of a token is now listed with a star.
        Value::String(text) if released == "kept-" && text == "kept-*" => *current = released.clone(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Sends a request that the release remembers. Without its key, each of them would register another node.
pub(super) async fn send_keyed(rest: &Rest) -> (u16, Value) {
    let node = json!({"addresses": ["10.0.0.99:7000"], "storage_capacity": 1_u64 << 40, "capabilities": {}});
    let path = format!("/api/v1{KEYED_PATH}");
    let response = rest
        .send_with("POST", &path, Some(&node), Some(KEY))
        .await
        .unwrap();
    (response.status, response.body)
}

/// Returns the normalized answers after all background work is done.
pub(super) async fn answers<'a>(rest: &Rest, paths: impl Iterator<Item = &'a str>) -> Answers {
    let cleanup = rest.post("/api/v1/admin/database/cleanup", &json!({})).await;
    assert_eq!(cleanup.status, 200, "{cleanup:?}");
    let mut answers = Answers::new();
    for path in paths {
        let (status, mut body) = if path == KEYED_PATH {
            send_keyed(rest).await
        } else {
            let response = rest.get(&format!("/api/v1{path}")).await;
            (response.status, response.body)
        };
        normalize(&mut body);
        answers.insert(path.to_owned(), (status, body));
    }
    answers
}

/// Removes the current time and the id of the cluster, which is new after an import, and sorts lists of tasks, whose order
/// depends on the engine.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !CURRENT_TIMES.contains(&name.as_str()) && name != "cluster_id");
            fields.values_mut().for_each(normalize);
        }
        Value::Array(items) => {
            items.iter_mut().for_each(normalize);
            if items.iter().all(|item| item["deadline"].is_number()) {
                items.sort_by_key(|task| task["id"].to_string());
            }
        }
        _ => {}
    }
}

/// Registers a file and reads it.
pub(super) async fn assert_accepts_writes(node: &TestNode) {
    let file = json!({"file_id": "added", "file_name": "added", "file_size": 1_000, "file_hash": "h",
        "chunks": [{"chunk_id": "added-0", "hash": "h", "size": 1_000, "index": 0}]});
    let registered = node.rest().post("/api/v1/files/register", &file).await;
    assert_eq!(registered.status, 201, "{registered:?}");
    let read = node.rest().get("/api/v1/files/added").await;
    assert_eq!(read.status, 200, "{read:?}");
}
