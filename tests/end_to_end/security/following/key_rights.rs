//! Who gets a key of the cluster, which writes the coordinator refuses, and when encryption begins.

use serde_json::{Value, json};
use zephyrfs_client::EncryptionKey;
use zephyrfs_tests::until_ok;
use zephyrfs_tls::Invitation;

use super::site::{Site, problem};

impl Site {
    async fn token(&self, options: &str) -> String {
        let created = self
            .until_succeeds(&format!("coordinator token create t {options}"))
            .await;
        let created: Value = serde_json::from_str(&created).unwrap();
        created["token"].as_str().unwrap().to_owned()
    }

    /// Posts with a token, or anonymously if that is empty.
    async fn post(&self, token: &str, route: &str, body: Value) -> (u16, Value) {
        let rest = self.rest(1, false);
        let mut request = rest.http().post(format!("{}/api/v1/{route}", rest.base()));
        if !token.is_empty() {
            request = request.bearer_auth(token);
        }
        let response = request.json(&body).send().await.unwrap();
        if route == "file-keys" && response.status() == 200 {
            assert_eq!(response.headers()["cache-control"], "no-store");
        }
        (response.status().as_u16(), response.json().await.unwrap())
    }

    /// Returns the id of the key that a caller gets, or the status of the refusal.
    async fn key_for(&self, token: &str, file_id: &str, key_id: &str) -> Result<String, u64> {
        let request = json!({"files": [{"file_id": file_id, "key_id": key_id}]});
        let (status, body) = self.post(token, "file-keys", request).await;
        let result = &body["results"][0];
        let Some(key) = result["key"].as_str() else {
            assert!(!body.to_string().contains("zfk1_"), "{body}");
            return Err(result["status"].as_u64().unwrap_or(status.into()));
        };
        Ok(key.parse::<EncryptionKey>().unwrap().id().to_owned())
    }

    /// Begins an upload of one chunk. Returns the name of its refusal, which is empty if there is none.
    async fn refusal_of_upload(&self, token: &str, file_id: &str, key_id: Option<&str>) -> String {
        let chunk = "ab".repeat(32);
        let (hash, size) = key_id.map_or((chunk.clone(), 20), |key| (format!("enc1-{key}-{chunk}"), 4));
        let upload = json!({
            "file_id": file_id, "file_name": "f", "file_size": size, "file_hash": hash, "copies": 1,
            "chunks": [{"hash": chunk, "size": 20}],
        });
        let (status, body) = self.post(token, "uploads", json!({"uploads": [upload]})).await;
        assert_eq!(status, 200, "{body}");
        body["results"][0]["refusal"]["error"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    async fn put(&self, id: &str) {
        self.until_succeeds(&format!(
            "echo {id} | coordinator file put - --id {id} --durability 1"
        ))
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn only_users_get_keys_and_a_gateway_only_those_of_public_files() {
    let mut site = Site::new();
    site.init().await;
    let store = site.join("n1").await;
    let anna = site.token("--role client --prefix anna").await;
    let gateway = site.token("--role gateway").await;
    let key = site.key_for(&anna, "anna/f", "").await.unwrap();
    site.put("anna/f").await;
    site.put("anna/public/f").await;

    let guest = site.token("--role viewer --prefix anna/public/").await;
    assert_eq!(site.key_for(&guest, "anna/public/f", &key).await.unwrap(), key);
    assert_eq!(site.key_for(&guest, "anna/f", &key).await, Err(403));
    for other in ["bob/f", "annabel", "/anna/f", "enc1-"] {
        assert_eq!(site.key_for(&anna, other, "").await, Err(403), "{other}");
    }
    let bob = site.token("--role client --prefix bob").await;
    assert_eq!(site.key_for(&bob, "bob/f", &key).await, Err(404));

    assert_eq!(site.key_for(&gateway, "anna/public/f", &key).await, Err(403));
    site.shell
        .ask("coordinator policy set anna/public/ --public on --yes")
        .await;
    assert_eq!(site.key_for(&gateway, "anna/public/f", &key).await.unwrap(), key);
    for (file, key_id) in [
        ("anna/public/f", ""),
        ("anna/public/missing", &key),
        ("anna/f", &key),
    ] {
        assert_eq!(site.key_for(&gateway, file, key_id).await, Err(403), "{file}");
    }

    let invitation: Invitation = site.shell.invite("").await.parse().unwrap();
    let joined = std::fs::read_to_string(store.disk(0).join("join/node.json")).unwrap();
    let joined: Value = serde_json::from_str(&joined).unwrap();
    let tickets = json!({"operation": "read", "chunks": [
        {"chunk_id": store.chunks().into_keys().next(), "node_id": "n1"},
    ]});
    let issued = site.rest(1, true).post("/api/v1/tickets", &tickets).await.body;
    let forbidden = [
        site.token("--role node").await,
        invitation.token,
        joined["token"].as_str().unwrap().to_owned(),
        issued["tickets"][0]
            .as_str()
            .unwrap_or_else(|| panic!("{issued}"))
            .to_owned(),
        String::new(),
    ];
    for mode in ["auth.mode=enforce", "auth.mode=log"] {
        site.kill(1).await;
        site.settings.push(mode);
        site.start(&[1]).await;
        until_ok("a user gets the key", async || {
            site.key_for(&anna, "anna/f", "")
                .await
                .map_err(|status| status.to_string())
        })
        .await;
        assert_eq!(site.key_for(&bob, "anna/f", &key).await, Err(403), "{mode}");
        for token in &forbidden {
            for key_id in ["", &key] {
                let refused = site.key_for(token, "anna/public/f", key_id).await;
                assert!(
                    matches!(refused, Err(401 | 403)),
                    "{mode} {token:.12}: {refused:?}"
                );
            }
            let (status, _) = site
                .post(token, "key-renames", json!({"from": "anna", "to": "x"}))
                .await;
            assert!(matches!(status, 401 | 403), "{mode} {token:.12}: {status}");
        }
        site.settings.pop();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_need_the_current_key_of_their_folder() {
    let mut site = Site::new();
    site.init().await;
    let _store = site.join("n1").await;
    let user = site.token("--role client").await;
    let upload = async |file, key| site.refusal_of_upload(&user, file, key).await;
    assert_eq!(upload("a/f", None).await, "plain refused");
    site.shell
        .ask("coordinator policy set open/ --encryption optional")
        .await;
    assert_eq!(upload("open/f", None).await, "");

    let chunks = [json!({"chunk_id": "c", "hash": "c", "size": 1, "index": 0})];
    let file =
        json!({"file_id": "old", "file_name": "old", "file_size": 1, "file_hash": "h", "chunks": chunks});
    let (_, refused) = site.post(&user, "files/register", file.clone()).await;
    assert_eq!(refused["error"], "plain refused");
    let node = site.token("--role node").await;
    assert_eq!(site.post(&node, "files/register", file).await.1["success"], true);

    let first = site.key_for(&user, "a/f", "").await.unwrap();
    assert_eq!(upload("b/f", Some(&first)).await, "stale key");
    assert_eq!(upload("a/begun", Some(&first)).await, "");
    let guest = site.token("--role client --prefix a/part/").await;
    let folder = || json!({"folder": "a"});
    assert_eq!(site.post(&guest, "key-replacements", folder()).await.0, 403);
    assert_eq!(site.post(&user, "key-replacements", folder()).await.0, 200);
    assert_ne!(site.key_for(&user, "a/f", "").await.unwrap(), first);
    assert_eq!(site.key_for(&user, "a/f", &first).await.unwrap(), first);
    assert_eq!(upload("a/f", Some(&first)).await, "stale key");
    assert_eq!(upload("a/begun", Some(&first)).await, "");

    site.shell
        .run("coordinator token revoke keys-master")
        .await
        .unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn renamed_folder_takes_its_keys_along_and_its_name_gets_a_new_one() {
    let mut site = Site::new();
    site.init().await;
    let _store = site.join("n1").await;
    let user = site.token("--role client").await;
    let heir = site.token("--role client --prefix a").await;
    for id in ["a/1", "a/2", "used/1"] {
        site.put(id).await;
    }
    let key = site.key_for(&user, "a/1", "").await.unwrap();
    let rename = async |token: &str, to| {
        site.post(token, "key-renames", json!({"from": "a", "to": to}))
            .await
            .0
    };
    let move_one = async || {
        let change = json!({"action": "move", "source_id": "a/1", "file_id": "b/1"});
        let (_, body) = site
            .post(&user, "file-changes", json!({"changes": [change]}))
            .await;
        body["results"][0]["refusal"]["error"].clone()
    };
    assert_eq!(move_one().await, "other folder key");
    assert_eq!(rename(&user, "used").await, 409);
    assert_eq!(rename(&heir, "b").await, 403);
    assert_eq!(rename(&user, "b").await, 200);
    let new = site.key_for(&heir, "a/1", "").await.unwrap();
    assert_ne!(new, key);

    // The rename is interrupted before and after its first file.
    assert_eq!(rename(&user, "b").await, 200);
    assert_eq!(move_one().await, Value::Null);
    assert_eq!(rename(&user, "b").await, 200);
    assert_eq!(site.key_for(&heir, "a/1", "").await.unwrap(), new);
    assert_eq!(site.key_for(&user, "b/1", "").await.unwrap(), key);
    assert_eq!(site.key_for(&user, "a/2", &key).await.unwrap(), key);
    assert_eq!(site.key_for(&heir, "a/2", &key).await, Err(403));
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_with_public_files_begins_only_on_command() {
    let mut site = Site::new();
    site.init_folder().await;
    let config = "cluster/127*/config.yaml";
    site.shell
        .ask(&format!("cp {config} config; sed -i '/^backup:/,+1d' {config}"))
        .await;
    site.start(&[1]).await;
    let _store = site.join("n1").await;
    let user = site.token("--role client").await;
    site.shell
        .ask("coordinator policy set public/ --public on --yes")
        .await;
    site.put("public/f").await;
    assert_eq!(site.key_for(&user, "a/f", "").await, Err(200));
    site.until_status("the key is missed", |status| {
        problem(status, "no_recovery_key").is_some()
    })
    .await;
    let begin = async |site: &Site| {
        site.rest(1, true)
            .post("/api/v1/encryption", &json!({}))
            .await
            .status
    };
    assert_eq!(begin(&site).await, 409);

    site.kill(1).await;
    site.shell.ask(&format!("cp config {config}")).await;
    site.start(&[1]).await;
    site.until_status("the cluster waits", |status| {
        problem(status, "encryption_waits").is_some()
    })
    .await;
    assert_eq!(site.key_for(&user, "a/f", "").await, Err(200));
    assert_eq!(site.refusal_of_upload(&user, "a/f", None).await, "");

    assert_eq!(begin(&site).await, 200);
    site.key_for(&user, "a/f", "").await.unwrap();
    assert_eq!(site.refusal_of_upload(&user, "a/g", None).await, "plain refused");
    site.until_status("nothing waits", |status| {
        problem(status, "encryption_waits").is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_with_private_files_begins_by_itself() {
    let mut site = Site::new();
    site.init_folder().await;
    let config = "cluster/127*/config.yaml";
    site.shell
        .ask(&format!("cp {config} config; sed -i '/^backup:/,+1d' {config}"))
        .await;
    site.start(&[1]).await;
    let _store = site.join("n1").await;
    let user = site.token("--role client").await;
    site.put("a/f").await;
    assert_eq!(site.key_for(&user, "a/g", "").await, Err(200));

    site.kill(1).await;
    site.shell.ask(&format!("cp config {config}")).await;
    site.start(&[1]).await;
    site.key_for(&user, "a/g", "").await.unwrap();
    assert_eq!(site.refusal_of_upload(&user, "a/g", None).await, "plain refused");
}
