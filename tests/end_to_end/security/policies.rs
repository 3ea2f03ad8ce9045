//! The policies that users with prefixes see, and may take along.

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
    let moved = network.run(&alice, &arguments[..5]).await;
    assert!(
        moved.code == Some(0) && moved.stderr.contains("is 1h instead of 90d"),
        "{moved:?}"
    );
    network.end().await;
}
