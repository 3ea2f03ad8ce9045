//! Users, keys, versions and locks of a released secure cluster come back.
//!
//! `released/N/secure` has the data of the release with data version N, its recovery key, and its answers. The certificates are new in
//! each test, so only the recovery key opens the master secret.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;
use zephyrfs_tests::{PostgresServer, Rest, TestAuthority, TestNode, run_to_end};

use super::RELEASED_VERSIONS;
use super::record::{compress, dump_database, pack, send};
use super::release::{Release, Rows, remove_added_fields, run_command};

/// The first data version with users, keys and locks.
const FIRST_VERSION: u32 = 17;

const FILE: &str = "ana/diary";

/// The start of the year 2100.
const LOCKED_UNTIL_MILLIS: u64 = 4_102_444_800_000;

/// A secure coordinator, with the clients of an operator and of a caller without a certificate.
struct Server {
    node: TestNode,
    operator: Rest,
    anonymous: Rest,
    _authority: TestAuthority,
}

impl Server {
    async fn start(storage: (&str, &str), recovery_key: &Path) -> Self {
        let authority = TestAuthority::new();
        authority.issue("server", "replica");
        authority.issue("operator", "operator");
        let mut settings = authority.settings("server");
        settings.extend(["tls.mode=required", "auth.mode=enforce"].map(str::to_owned));
        settings.push(format!("backup.recovery_key_file={}", recovery_key.display()));
        let arguments: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
        let node = TestNode::start_with(&[storage], &arguments).await;
        let port = node.endpoints().rest;
        Self {
            operator: authority.identity(Some("operator")).rest(port),
            anonymous: authority.identity(None).rest(port),
            node,
            _authority: authority,
        }
    }

    /// Posts a request that must succeed with the token of an S3 key.
    async fn post_as(&self, token: &str, path: &str, body: Value) -> Value {
        let url = format!("{}/api/v1{path}", self.anonymous.base());
        let request = self.anonymous.http().post(url).bearer_auth(token).json(&body);
        let response = request.send().await.unwrap();
        assert!(response.status().is_success(), "{path}: {response:?}");
        response.json().await.unwrap()
    }

    /// Returns a key of [`FILE`]: the one for writing if the id is empty.
    async fn key(&self, token: &str, id: &str) -> String {
        let request = json!({"files": [{"file_id": FILE, "key_id": id}]});
        let found = self.post_as(token, "/file-keys", request).await;
        let key = found["results"][0]["key"].as_str();
        key.unwrap_or_else(|| panic!("{found}")).to_owned()
    }

    /// Returns the lists that must stay the same.
    async fn lists(&self) -> Value {
        let mut lists = json!({});
        for path in ["/users", "/versioning?prefix=ana/", "/versions?prefix=ana/"] {
            let response = self.operator.get(&format!("/api/v1{path}")).await;
            assert_eq!(response.status, 200, "{path}: {response:?}");
            lists[path] = response.body;
        }
        normalize(&mut lists);
        lists
    }

    /// Stores a version of [`FILE`] as the operator, who needs no receipts from nodes. Returns its id and its key.
    async fn write_version(&self, token: &str, lock: &Value) -> Value {
        let key = self.key(token, "").await;
        let chunk = blake3::hash(lock.to_string().as_bytes()).to_string();
        let upload = json!({"file_id": FILE, "file_name": "diary", "file_size": 4, "file_hash": format!("enc1-{}-{chunk}", id_of(&key)),
            "chunks": [{"hash": chunk, "size": 20}]});
        let begun = send(&self.operator, "POST", "/uploads", json!({"uploads": [upload]})).await;
        let plan = &begun["results"][0];
        assert!(plan["refusal"].is_null(), "{begun}");
        let stored = json!({"node_ids": plan["chunks"][0]["assigned"], "operation": "add"});
        send(
            &self.operator,
            "PUT",
            &format!("/chunks/{chunk}/locations"),
            stored,
        )
        .await;
        let commit = json!({"file_id": FILE, "upload_id": plan["upload_id"], "new_version": lock});
        let committed = send(
            &self.operator,
            "POST",
            "/uploads/commit",
            json!({"uploads": [commit]}),
        )
        .await;
        let id = committed["results"][0]["version_id"].as_str();
        json!({"id": id.unwrap_or_else(|| panic!("{committed}")), "key": key, "is_locked": *lock != json!({})})
    }

    /// Creates a user with two S3 keys, of which one is revoked, and a file with two keys, two locked versions and another one.
    async fn fill(&self) -> Value {
        let post = async |path: &str, body: Value| send(&self.operator, "POST", path, body).await;
        for id in ["n1", "n2", "n3"] {
            let node = json!({"node_id": id, "addresses": [format!("https://{id}.invalid:7000")], "storage_capacity": 1_u64 << 40,
                "capabilities": {"chunks-http": "1", "tickets": "1", "zone": id}});
            post("/nodes/register", node).await;
        }
        post("/users", json!({"name": "ana", "quota": 1_000_000})).await;
        post("/users", json!({"name": "ben", "is_read_only": true})).await;
        let create_key =
            async |name: &str| post("/users/ana/credentials", json!({"name": name, "kind": "s3_key"})).await;
        let valid = create_key("backup").await;
        let revoked = create_key("lost").await;
        let path = format!("/tokens/{}", revoked["credential"]["id"].as_str().unwrap());
        send(&self.operator, "DELETE", &path, json!({})).await;

        let token = valid["token"].as_str().unwrap();
        let policy = json!({"prefix": "ana/", "versions": {"versioning": "lockable", "max_lock": "36500d"}});
        post("/policies", policy).await;
        let retention = json!({"retention": {"mode": "compliance", "until_millis": LOCKED_UNTIL_MILLIS}});
        let mut versions = vec![self.write_version(token, &retention).await];
        post("/key-replacements", json!({"folder": "ana"})).await;
        for lock in [json!({"is_held": true}), json!({})] {
            versions.push(self.write_version(token, &lock).await);
        }
        assert_ne!(versions[0]["key"], versions[1]["key"]);
        json!({"token": token, "revoked_token": revoked["token"], "versions": versions, "lists": self.lists().await})
    }
}

fn id_of(key: &str) -> &str {
    key.split('_').nth(1).unwrap()
}

/// Time in which a cluster does not run delays the end of a lock, so that end may only grow.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            if let Some(end) = fields.remove("until_millis") {
                assert!(
                    end.as_u64().unwrap() >= LOCKED_UNTIL_MILLIS,
                    "a lock ends at {end}"
                );
            }
            fields.values_mut().for_each(normalize);
        }
        Value::Array(items) => items.iter_mut().for_each(normalize),
        _ => {}
    }
}

fn secure_releases() -> impl Iterator<Item = Release> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("end_to_end/released");
    let versions = RELEASED_VERSIONS
        .into_iter()
        .filter(|version| *version >= FIRST_VERSION);
    versions.map(move |version| Release::lasting(directory.join(format!("{version}/secure"))))
}

async fn assert_state_comes_back(release: &Release, storage: (&str, &str)) {
    let recorded: Value = serde_json::from_reader(release.read("answers.json")).unwrap();
    let recovery_key = release.read("recovery.key");
    let mut server = Server::start(storage, recovery_key.path()).await;
    let mut lists = server.lists().await;
    remove_added_fields(&mut lists, &recorded["lists"]);
    assert_eq!(lists, recorded["lists"], "{release}");

    let url = format!("{}/api/v1/files?prefix=ana/", server.anonymous.base());
    let request = server.anonymous.http().get(url);
    let refused = request
        .bearer_auth(recorded["revoked_token"].as_str().unwrap())
        .send()
        .await;
    assert_eq!(refused.unwrap().status(), 401);

    let token = recorded["token"].as_str().unwrap();
    let [oldest, held, newest] = recorded["versions"].as_array().unwrap().as_slice() else {
        panic!("{release} lacks versions");
    };
    assert_eq!(server.key(token, "").await, newest["key"]);
    for version in [oldest, held, newest] {
        let key = version["key"].as_str().unwrap();
        assert_eq!(server.key(token, id_of(key)).await, key);
        let request = json!({"versions": [{"file_id": FILE, "version_id": version["id"]}]});
        let withdrawn = server.post_as(token, "/versions/withdraw", request).await;
        let refusal = &withdrawn["results"][0]["refusal"];
        if version["is_locked"] == true {
            assert!(
                refusal["error"]
                    .as_str()
                    .is_some_and(|name| name.contains("locked")),
                "{withdrawn}"
            );
        } else {
            assert!(refusal.is_null(), "{withdrawn}");
        }
    }
    assert_eq!(server.node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn users_keys_versions_and_locks_of_releases_come_back() {
    for release in secure_releases() {
        let killed = release.unpack("killed.tar");
        let imported = release.import().await;
        for data in [&killed.path().join("data"), imported.data.path()] {
            let storage = ("DATA_PATH", data.to_str().unwrap());
            assert_eq!(Rows::exported(storage).await, imported.rows, "{release}");
            assert_state_comes_back(&release, storage).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn users_keys_versions_and_locks_of_releases_come_back_on_postgres() {
    let server = PostgresServer::start(&["fsync=off"]);
    for (number, release) in secure_releases().enumerate() {
        let url = server.url(&format!("release_{number}"));
        release.load_database(&server, &url);
        let storage = ("DATABASE_URL", url.as_str());
        assert_eq!(
            Rows::exported(storage).await,
            release.import().await.rows,
            "{release}"
        );
        assert_state_comes_back(&release, storage).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "manual: adds the data of a secure cluster to the directory RECORD_RELEASE"]
async fn record_secure_cluster() {
    let target = PathBuf::from(std::env::var_os("RECORD_RELEASE").unwrap()).join("secure");
    std::fs::create_dir_all(&target).unwrap();
    let file = |name: &str| target.join(name);
    let recovery_key = file("recovery.key");
    let created = run_to_end(
        "coordinator",
        &["key", "create", recovery_key.to_str().unwrap()],
        &[],
    )
    .await;
    assert_eq!(created.code, Some(0), "{created:?}");

    let data = TempDir::new().unwrap();
    let storage = ("DATA_PATH", data.path().to_str().unwrap());
    let mut server = Server::start(storage, &recovery_key).await;
    let answers = server.fill().await;
    std::fs::write(file("answers.json"), format!("{answers:#}")).unwrap();
    server.node.kill().await;
    pack(data.path(), &file("killed.tar.gz"));
    run_command("export", &file("export.dump"), storage).await;

    let database = PostgresServer::start(&["fsync=off"]);
    let url = database.url("zephyrfs");
    Rows::imported(&file("export.dump"), ("DATABASE_URL", &url)).await;
    dump_database(&database, &url, &file("postgres.sql"));
    for name in ["answers.json", "export.dump", "postgres.sql", "recovery.key"] {
        compress(&file(name));
    }
}
