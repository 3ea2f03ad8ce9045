//! A credential can harm only what belongs to it: every operation on files, with an own and a foreign target.

use std::fs;

use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use zephyrfs_tests::until;

use super::network::{Network, file, hash};

fn ids(list: &Value, field: &str) -> Vec<String> {
    let items = list["items"].as_array().unwrap().iter();
    items
        .map(|item| item.pointer(field).unwrap().as_str().unwrap().to_owned())
        .collect()
}

/// Returns the status of a request, or 403 if its only file was refused for a permission.
fn status_of((status, body): (u16, Value)) -> u16 {
    if body["results"][0]["refusal"]["code"] == 7 || body["results"][0]["error"] == "forbidden" {
        403
    } else {
        status
    }
}

fn empty(id: &str, hash: &str) -> Value {
    json!({"file_id": id, "file_name": id, "file_size": 0, "file_hash": hash, "chunks": []})
}

/// Tries each operation on the file with this id, of which `owner` has a version, an upload and a deleted version. Returns the names
/// of those that were refused.
async fn refused(network: &Network, owner: &str, user: &str, id: &str) -> Vec<&'static str> {
    for version in ["1", "2"] {
        let registration = empty(id, version);
        assert_eq!(
            network
                .send(owner, "POST", "/files/register", &registration)
                .await
                .0,
            201
        );
    }
    let begin = async |hash| {
        let begun = network
            .send(owner, "POST", "/uploads", &json!({"uploads": [empty(id, hash)]}))
            .await
            .1;
        json!({"file_id": id, "upload_id": begun["results"][0]["upload_id"]})
    };
    let (first, second) = (begin("a").await, begin("b").await);
    let (path, none) = (id.replace('/', "%2F"), json!({}));
    until("the history has begun", async || {
        (network.get("client", "/folder?at=1ms").await.0 == 200).then_some(())
    })
    .await;
    let version = json!({"file_id": id, "version": "0"});
    let requests = [
        ("get", "GET", format!("/files/{path}"), &none),
        ("list", "GET", format!("/files?prefix={path}"), &none),
        ("fsck", "GET", format!("/fsck?prefix={path}"), &none),
        ("why", "GET", format!("/why/file/{path}"), &none),
        ("limits", "GET", format!("/uploads/limits?id={path}"), &none),
        ("uploads", "GET", format!("/uploads?prefix={path}"), &none),
        ("versions", "GET", format!("/deleted-files?prefix={path}"), &none),
        ("folder", "GET", format!("/folder?prefix={path}&at=0s"), &none),
        ("past", "GET", format!("/file-version?id={path}&at=0s"), &none),
        ("abort", "POST", "/uploads/abort".to_owned(), &first),
        (
            "begin",
            "POST",
            "/uploads".to_owned(),
            &json!({"uploads": [empty(id, "c")]}),
        ),
        (
            "commit",
            "POST",
            "/uploads/commit".to_owned(),
            &json!({"uploads": [second]}),
        ),
        ("replace", "POST", "/files/register".to_owned(), &empty(id, "d")),
        ("restore", "POST", "/deleted-files/restore".to_owned(), &version),
        (
            "copy",
            "POST",
            "/compositions".to_owned(),
            &json!({"file_id": format!("own/{path}"), "sources": [{"file_id": id}]}),
        ),
        ("delete", "DELETE", format!("/files/{path}"), &none),
    ];
    let mut refused = Vec::new();
    for (name, method, path, body) in requests {
        let status = status_of(network.send(user, method, &path, body).await);
        assert!(
            matches!(status, 200 | 201 | 403) || name == "restore" && status == 404,
            "{name}: {status}"
        );
        refused.extend((status == 403).then_some(name));
    }
    refused
}

const ALL: [&str; 16] = [
    "get", "list", "fsck", "why", "limits", "uploads", "versions", "folder", "past", "abort", "begin",
    "commit", "replace", "restore", "copy", "delete",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn each_identity_reaches_only_its_own_files() {
    let network = Network::start(0, &[]).await;
    network.authority.issue("by-certificate", "client:other/,own/");
    let by_token = network.token("by-token", "client", &["own/"]).await;
    let viewer = network.token("viewer", "viewer", &["own/"]).await;
    let new_node = network.token("new node", "node", &[]).await;
    for (number, (user, is_owner, own, foreign)) in [
        ("client", true, &[][..], &[][..]),
        ("by-certificate", true, &[], &ALL),
        (&by_token, true, &[], &ALL),
        (&viewer, false, &ALL[9..], &ALL),
        ("n1", true, &ALL[13..], &ALL[9..]),
        (&new_node, true, &ALL[13..], &ALL[9..]),
    ]
    .into_iter()
    .enumerate()
    {
        let owner = if is_owner { user } else { "client" };
        assert_eq!(
            refused(&network, owner, user, &format!("own/{number}")).await,
            own,
            "{number}"
        );
        assert_eq!(
            refused(&network, "client", user, &format!("foreign/{number}")).await,
            foreign,
            "{number}"
        );
    }
    network
        .until_audited(&[("caller", "n1"), ("result", "denied"), ("detail", "foreign/4")])
        .await;
    network
        .until_audited(&[("caller", "by-token"), ("result", "deleted"), ("detail", "own/2")])
        .await;
    network
        .until_audited(&[
            ("caller", "n1"),
            ("operation", "RegisterFile"),
            ("result", "replaced"),
            ("detail", "own/4"),
        ])
        .await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_gets_neither_the_files_of_its_id_nor_the_folders_of_others() {
    let network = Network::start(0, &[]).await;
    let mut old = empty("old", "1");
    old["owner_node_id"] = json!("gone");
    assert_eq!(
        network.send("operator", "POST", "/files/register", &old).await.0,
        201
    );
    let token = network.token("volunteer", "node", &[]).await;
    assert_eq!(
        network
            .send(
                &token,
                "POST",
                "/nodes/register",
                &super::roles::registration("gone")
            )
            .await
            .0,
        200
    );
    let folder = json!({"uploads": [{"file_id": "docs/", "attributes": {"kind": "folder"}}]});
    let upload_id = &network.send("client", "POST", "/uploads", &folder).await.1["results"][0]["upload_id"];
    network
        .send(
            "client",
            "POST",
            "/uploads/commit",
            &json!({"uploads": [{"file_id": "docs/", "upload_id": upload_id}]}),
        )
        .await;
    for (id, hash, expected) in [
        ("old", "2", 403),
        ("old/below", "1", 403),
        ("docs", "1", 403),
        ("docs/a/b", "1", 403),
        ("new", "1", 201),
        ("new", "2", 201),
    ] {
        assert_eq!(
            network
                .send(&token, "POST", "/files/register", &empty(id, hash))
                .await
                .0,
            expected,
            "{id}"
        );
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_mode_reports_exactly_what_would_be_refused() {
    let network = Network::start(0, &["auth.mode=log"]).await;
    let limited = network.token("limited", "client", &["own/"]).await;
    for (user, owner, id) in [
        (&*limited, &*limited, "own/a"),
        (&limited, "client", "foreign/a"),
        ("n1", "client", "foreign/b"),
    ] {
        assert_eq!(refused(&network, owner, user, id).await, [""; 0]);
    }
    let registration = super::roles::registration("another");
    assert_eq!(
        network
            .send("n1", "POST", "/nodes/register", &registration)
            .await
            .0,
        200
    );
    network
        .until_audited(&[
            ("caller", "n1"),
            ("operation", "RegisterNode"),
            ("result", "would be denied"),
        ])
        .await;
    let lines = network.coordinator.events("Audit");
    let operations = |caller: &str| {
        let lines = lines
            .iter()
            .filter(|line| line["caller"] == caller && line["result"] == "would be denied");
        let mut operations: Vec<_> = lines.map(|line| line["operation"].as_str().unwrap()).collect();
        operations.dedup();
        operations
    };
    assert_eq!(operations("limited").len(), ALL.len(), "{lines:?}");
    assert_eq!(
        operations("n1"),
        [
            "AbortUpload",
            "BeginUploads",
            "CommitUploads",
            "RegisterFile",
            "RestoreFile",
            "ComposeFile",
            "DeleteFile",
            "RegisterNode"
        ]
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn lists_and_watches_show_only_the_files_below_the_prefixes() {
    let network = Network::start(0, &[]).await;
    let user = network.token("user", "client", &["d/", "b/", "b/x"]).await;
    let mut watch = network.request(&user, "GET", "/watch").send().await.unwrap();
    for id in ["a/1", "b/1", "b/2", "c/1", "d/1", "e/1", "d/2"] {
        network
            .send("client", "POST", "/files/register", &empty(id, "h"))
            .await;
    }
    for limit in [1, 2, 3, 100] {
        let (mut listed, mut token) = (Vec::new(), String::new());
        loop {
            let page = network
                .get(&user, &format!("/files?limit={limit}&page_token={token}"))
                .await
                .1;
            listed.extend(ids(&page, "/file_id"));
            token = page["next_page_token"].as_str().unwrap_or_default().to_owned();
            if token.is_empty() {
                break;
            }
        }
        assert_eq!(listed, ["b/1", "b/2", "d/1", "d/2"], "{limit}");
    }
    let mut events = String::new();
    while !events.contains("d/2") {
        events += std::str::from_utf8(&watch.chunk().await.unwrap().unwrap()).unwrap();
    }
    assert!(
        events.contains("b/1") && !["a/1", "c/1", "e/1"].iter().any(|id| events.contains(id)),
        "{events}"
    );

    let revoked = network.run("operator", &["token", "revoke", &user]).await;
    assert_eq!(revoked.code, Some(0), "{revoked:?}");
    while watch.chunk().await.unwrap().is_some() {}
    network
        .send("operator", "DELETE", &format!("/tokens/{user}"), &json!({}))
        .await;
    network
        .until_audited(&[("operation", "RevokeToken"), ("result", "404")])
        .await;
    network
        .until_audited(&[
            ("operation", "CreateToken"),
            ("detail", user.split('_').nth(1).unwrap()),
        ])
        .await;
    assert!(!network.coordinator.log().join("\n").contains(&user));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn space_that_is_only_reserved_gives_way_to_another_caller() {
    let network = Network::start(0, &[]).await;
    let node = json!({"node_id": "n1", "addresses": ["127.0.0.1:1"], "storage_capacity": 100_u64 << 30});
    assert_eq!(
        network.send("n1", "POST", "/nodes/register", &node).await.1["success"],
        true
    );
    let register = async |user, id: &str| {
        network
            .send(user, "POST", "/files/register", &file(id, id, 20 << 30))
            .await
            .0
    };
    let mut statuses = Vec::new();
    for number in 0..6 {
        statuses.push(register("client", &format!("greedy-{number}")).await);
    }
    assert_eq!(
        [statuses[3], statuses[5]],
        [201, 507],
        "a lone caller gets all of the space"
    );
    assert_eq!(register("operator", "modest").await, 201);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_keys_belong_to_their_caller() {
    let network = Network::start(0, &[]).await;
    for (user, id, expected) in [
        ("client", "a", 201),
        ("n1", "b", 201),
        ("client", "a", 201),
        ("client", "c", 422),
    ] {
        let request = network
            .request(user, "POST", "/files/register")
            .header("idempotency-key", "nightly");
        let response = request.json(&empty(id, "h")).send().await.unwrap();
        let (status, body) = (response.status().as_u16(), response.text().await.unwrap());
        assert_eq!(status, expected, "{user} {id}: {body}");
        assert_eq!(body.contains(r#"key \"nightly\""#), id == "c", "{body}");
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn naming_a_chunk_gives_no_access_but_having_its_content_does() {
    let network = Network::start(2, &[]).await;
    let (owner, user) = (
        network.token("owner", "client", &["a/"]).await,
        network.token("user", "client", &["b/"]).await,
    );
    network.put(&owner, "a/secret", "secret").await;
    let chunk = hash("secret");
    assert_eq!(
        network
            .send(&user, "POST", "/files/register", &file("b/named", &chunk, 6))
            .await
            .0,
        201
    );
    assert!(
        network
            .read(&user, "b/named")
            .await
            .unwrap_err()
            .contains("only named the chunks")
    );
    let upload =
        json!({"uploads": [{"file_id": "b/begun", "file_size": 6, "chunks": [{"hash": chunk, "size": 6}]}]});
    let begun = &network.send(&user, "POST", "/uploads", &upload).await.1["results"][0];
    let request = json!({"operation": "write", "file_id": "b/begun", "upload_id": begun["upload_id"], "chunks": [{"chunk_id": chunk, "node_id": "s0"}]});
    let ticket = network.send(&user, "POST", "/tickets", &request).await.1["tickets"][0]
        .as_str()
        .unwrap()
        .to_owned();
    let url = format!("{}/chunks/{chunk}", network.stores[0].address());
    for method in ["GET", "POST", "PUT"] {
        let response = network
            .request(&ticket, method, &url)
            .header("receipt", "wanted")
            .body("guess!")
            .send()
            .await
            .unwrap();
        assert!(
            !response.headers().contains_key("receipt") && response.text().await.unwrap() != "secret",
            "{method}"
        );
    }
    let commit =
        json!({"uploads": [{"file_id": "b/begun", "upload_id": begun["upload_id"], "receipts": [ticket]}]});
    let committed = network.send(&user, "POST", "/uploads/commit", &commit).await.1;
    assert_eq!(
        committed["results"][0]["refusal"]["error"], "receipt missing",
        "{committed}"
    );
    for (target, part, source, expected) in [
        (
            "b/begun",
            "",
            json!({"file_id": "b/begun", "upload_id": begun["upload_id"]}),
            403,
        ),
        (
            "b/begun",
            "1",
            json!({"file_id": "b/begun", "upload_id": begun["upload_id"]}),
            403,
        ),
        ("b/copy", "", json!({"file_id": "a/secret"}), 403),
        ("a/secret", "", json!({"file_id": "b/named"}), 403),
        ("b/copy", "", json!({"file_id": "b/named"}), 200),
    ] {
        let request = json!({"file_id": target, "part": part, "sources": [source]});
        assert_eq!(
            network.send(&user, "POST", "/compositions", &request).await.0,
            expected,
            "{request}"
        );
    }
    assert_eq!(
        network
            .run(&user, &["file", "move", "b/copy", "b/moved"])
            .await
            .code,
        Some(0)
    );
    network
        .until_audited(&[("result", "moved"), ("detail", "b/copy")])
        .await;
    for file in ["", "a/secret", "b/named", "b/begun", "b/copy", "b/moved"] {
        assert_eq!(
            network.ticket(&user, "read", file, (&chunk, "s0")).await,
            Err(403),
            "{file}"
        );
    }
    assert_eq!(network.get(&user, &format!("/chunks/{chunk}")).await.0, 403);

    network.put(&user, "b/named", "secret").await;
    assert_eq!(network.read(&user, "b/named").await.unwrap(), "secret");
    assert_eq!(network.put(&user, "b/named", "secret").await["sent"], 0);

    // The folder of a prefix works like any other.
    let [folder, copy] = ["b", "copy"].map(|name| network.local(name));
    fs::create_dir(&folder).unwrap();
    fs::write(format!("{folder}/new"), "new").unwrap();
    for arguments in [
        &["file", "put", &folder, "--delete", "--max-delete=100"][..],
        &["file", "get", "b", "--to", &copy],
        &["file", "list"],
        &["file", "delete", "-r", "b"],
        &["file", "restore", "b"],
    ] {
        let ran = network.run(&user, arguments).await;
        assert_eq!(ran.code, Some(0), "{arguments:?}: {ran:?}");
    }
    assert_eq!(fs::read_to_string(format!("{copy}/new")).unwrap(), "new");
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn requests_for_several_files_check_each_one_and_save_calls() {
    let mut network = Network::start(2, &[]).await;
    let user = network.token("user", "client", &["b/"]).await;
    network.put("client", "a/secret", "secret").await;
    let [folder, copy] = ["b", "copy"].map(|name| network.local(name));
    fs::create_dir(&folder).unwrap();
    for number in 0..100 {
        fs::write(format!("{folder}/{number}"), number.to_string()).unwrap();
    }
    let stored = network.run(&user, &["file", "put", &folder]).await;
    assert_eq!(stored.code, Some(0), "{stored:?}");
    let url = format!(
        "http://127.0.0.1:{}/metrics",
        network.coordinator.endpoints().health
    );
    let metrics = network.request(&network.token("metrics", "viewer", &[]).await, "GET", &url);
    let metrics = metrics.send().await.unwrap().text().await.unwrap();
    let counts = metrics
        .lines()
        .filter(|line| line.contains("requests_total{") && line.contains("/api/v1/tickets"));
    let calls: u32 = counts
        .map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap())
        .sum();
    assert!((2..60).contains(&calls), "{calls} requests for tickets");

    let place = |file, content| json!({"file_id": file, "chunk_id": hash(content), "node_id": "s0"});
    for (file, content, expected) in [
        ("b/2", "2", 200),
        ("b/2", "3", 403),
        ("a/secret", "secret", 403),
        ("", "secret", 403),
        ("", "1", 200),
    ] {
        let request = json!({"operation": "read", "file_id": "b/1", "chunks": [place("b/0", "0"), place(file, content)]});
        assert_eq!(
            network.send(&user, "POST", "/tickets", &request).await.0,
            expected,
            "{file} {content}"
        );
    }
    for (content, expected) in [("1", 200), ("secret", 403), ("unknown", 403)] {
        let request = json!({"chunk_ids": [hash("0"), hash(content)]});
        assert_eq!(
            network.send(&user, "POST", "/chunk-locations", &request).await.0,
            expected,
            "{content}"
        );
    }
    let ids = ["0", "secret", "unknown"].map(hash);
    let request = json!({"chunk_ids": ids, "skip_forbidden": true});
    let (_, found) = network.send(&user, "POST", "/chunk-locations", &request).await;
    let unknown = json!({"is_known": false, "node_ids": []});
    let results = found["results"].as_array().unwrap();
    assert!(
        results[0]["is_known"] == true && results[1..] == [unknown.clone(), unknown],
        "{found}"
    );

    // A file that gets no ticket does not fail those that share its request.
    let named = file("b/50-named", &hash("secret"), 6);
    assert_eq!(
        network.send(&user, "POST", "/files/register", &named).await.0,
        201
    );
    // Tickets for the second node are issued only when the first one fails.
    network.stores.remove(0).kill().await;
    let read = network.run(&user, &["file", "get", "b", "--to", &copy]).await;
    assert!(
        read.code == Some(2) && read.stderr.contains("only named the chunks"),
        "{read:?}"
    );
    assert_eq!(fs::read_dir(&copy).unwrap().count(), 100);
    for number in 0..100 {
        assert_eq!(
            fs::read_to_string(format!("{copy}/{number}")).unwrap(),
            number.to_string()
        );
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn transfers_with_a_prefix_outlast_changes_of_their_file() {
    let network = Network::start(2, &[]).await;
    let user = network.token("user", "client", &["b/"]).await;
    let source = network.local("large");
    let content: String = (0..200).map(|number| format!("{number:1024}")).collect();
    fs::write(&source, &content).unwrap();
    let arguments = ["file", "put", &source, "--id", "b/f", "--chunk-size", "1KiB"];
    let abort = async {
        let upload = until("the upload has begun", async || {
            let upload = network.get(&user, "/uploads").await.1["items"][0].clone();
            upload.is_object().then_some(upload)
        })
        .await;
        let request = json!({"file_id": "b/f", "upload_id": upload["upload_id"]});
        assert_eq!(
            network.send(&user, "POST", "/uploads/abort", &request).await.0,
            200,
            "{upload}"
        );
    };
    let (stored, ()) = tokio::join!(network.run(&user, &arguments), abort);
    assert_eq!(stored.code, Some(0), "{stored:?}");
    assert_eq!(network.read(&user, "b/f").await.unwrap(), content);

    // The reader of a pipe decides when the transfer goes on.
    let pipe = network.local("pipe");
    assert!(
        std::process::Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let arguments = ["file", "get", "b/f", "--to", &pipe];
    let replace = async {
        let path = pipe.clone();
        let mut reader = spawn_blocking(move || fs::File::open(path))
            .await
            .unwrap()
            .unwrap();
        network.put(&user, "b/f", "new").await;
        spawn_blocking(move || std::io::read_to_string(&mut reader))
            .await
            .unwrap()
            .unwrap()
    };
    let (read, received) = tokio::join!(network.run(&user, &arguments), replace);
    assert!(read.code == Some(0) && received == content, "{read:?}");
    network.end().await;
}
