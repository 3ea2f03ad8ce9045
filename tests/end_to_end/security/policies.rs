//! The policies that users with prefixes see, and may take along.

use std::path::Path;

use zephyrfs_tls::Request;

use super::network::Network;

#[tokio::test(flavor = "multi_thread")]
async fn user_with_prefixes_learns_of_an_inherited_loss_but_cannot_set_policies() {
    let network = Network::start(2, &[]).await;
    for prefix in ["home/", "home/bob/", "work/"] {
        let arguments = ["policy", "set", prefix, "--keep-deleted", "90d", "--quota", "1MB"];
        assert_eq!(network.run("operator", &arguments).await.code, Some(0));
    }
    let alice = network
        .token("alice", "client", &["home/alice/", "tmp/alice/"])
        .await;
    network.put(&alice, "home/alice/f", "content").await;

    let listed = network.get(&alice, "/policies").await.1;
    let [policy] = &listed["items"].as_array().unwrap()[..] else {
        panic!("{listed}");
    };
    assert_eq!(policy["prefix"], "home/");
    for hidden in ["quota", "files", "used_bytes"] {
        assert_eq!(policy[hidden], 0, "{hidden}");
    }

    let arguments = [
        "file",
        "move",
        "-r",
        "home/alice/",
        "tmp/alice/",
        "--with-policies",
    ];
    let refused = network.run(&alice, &arguments).await;
    assert!(
        refused.code == Some(2) && refused.stderr.contains("403"),
        "{refused:?}"
    );
    let unconfirmed = network.run(&alice, &arguments[..5]).await;
    assert!(
        unconfirmed.code == Some(2) && unconfirmed.stderr.contains("is 30d instead of 90d"),
        "{unconfirmed:?}"
    );
    let confirmed = [&arguments[..5], &["--allow-weaker-policy"]].concat();
    let moved = network.run(&alice, &confirmed).await;
    assert!(
        moved.code == Some(0) && moved.stderr.contains("is 30d instead of 90d"),
        "{moved:?}"
    );
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn prefix_without_a_slash_covers_only_the_folder_or_the_file_of_that_name() {
    let network = Network::start(2, &[]).await;
    let ids = ["ana/diary", "anabel/diary", "dump", "dump.old"];
    for id in ids {
        network.put("operator", id, "content").await;
    }
    let token = network.token("ana", "client", &["ana", "dump"]).await;
    let raw_token = network.token("all", "client", &["ana*", "dump*"]).await;
    let directory = network.local("certificates");
    network
        .run("operator", &["cert", "ca", "--dir", &directory])
        .await;
    let issuing = [
        "cert",
        "client",
        "ana",
        "--prefix=ana",
        "--prefix=dump",
        "--dir",
        &directory,
    ];
    let issued = network.run("operator", &issuing).await;
    assert_eq!(issued.code, Some(0), "{issued:?}");

    // The coordinator does not trust that CA, so its own issues the same role.
    let role = "client:ana/,ana%01,dump/,dump%01";
    let certificate = Path::new(&directory).join("ana.crt");
    assert_eq!(Request::renewing(&certificate).unwrap().role, role);
    network.authority.issue("ana", role);

    let own = ["ana/diary", "dump"];
    for (user, visible) in [
        (token.as_str(), &own[..]),
        ("ana", &own),
        (raw_token.as_str(), &ids),
    ] {
        for id in ids {
            assert_eq!(
                network.read(user, id).await.is_ok(),
                visible.contains(&id),
                "{id}"
            );
        }
        let mut listed = Vec::new();
        let mut page_token = String::new();
        loop {
            let (_, page) = network
                .get(user, &format!("/files?limit=1&page_token={page_token}"))
                .await;
            let files = page["items"].as_array().unwrap();
            listed.extend(files.iter().map(|file| file["file_id"].clone()));
            let Some(next) = page["next_page_token"].as_str() else {
                break;
            };
            page_token = next.to_owned();
        }
        assert_eq!(listed, visible);
    }
    network.put(&token, "dump", "newer").await;
    let restored = network.run(&token, &["file", "restore", "dump"]).await;
    assert_eq!(restored.code, Some(0), "{restored:?}");

    for (prefix, files) in [("ana", 1), ("dump", 1), ("an*", 2)] {
        let change = serde_json::json!({"prefix": prefix, "quota": 1_000});
        let (_, changed) = network.send("operator", "POST", "/policies", &change).await;
        assert_eq!(changed["policy"]["files"], files, "{changed}");
        let removed = network.run("operator", &["policy", "remove", prefix]).await;
        assert_eq!(removed.code, Some(0), "{removed:?}");
    }
    network.end().await;
}
