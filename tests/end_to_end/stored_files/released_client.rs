//! Released `file put` and `file get`, with today's coordinator and nodes.

use std::fs;

use tokio::process::Command;

use super::StorageNetwork;
use crate::released::current_release;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn released_and_current_client_read_the_files_of_each_other() {
    let network = StorageNetwork::start(3).await;
    let program = current_release().program();
    let run = async |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.arg("file").args(arguments).current_dir(network.path(""));
        command
            .env("COORDINATOR_ENDPOINT", network.rest().base())
            .output()
            .await
            .unwrap()
    };
    let released = async |arguments: &[&str]| {
        let ended = run(arguments).await;
        assert!(ended.status.success(), "{ended:?}");
    };
    fs::create_dir_all(network.path("d/empty")).unwrap();
    std::os::unix::fs::symlink("file", network.path("d/link")).unwrap();
    network.create("d/file", 10);
    network.put("d", &[]).await;
    released(&["get", "d", "--to", "old"]).await;
    assert!(network.read("old/file") == network.read("d/file"));

    let content = network.create("d/file", 5 << 20);
    released(&["put", "d"]).await;
    network.get_to("d", "new", &[], 0).await;
    assert!(network.read("new/file") == content);

    let streamed = network.create("long", 20_000);
    network.stream("long", "e/streamed").await;
    network.ask("file copy e/streamed e/copied").await;
    network.ask("file move d/file e/moved").await;
    released(&["get", "e", "--to", "e"]).await;
    assert!(
        network.read("e/streamed") == streamed
            && network.read("e/copied") == streamed
            && network.read("e/moved") == content
    );

    network.create_key("key").await;
    network
        .ask("file put @long --id secret --encryption-key @key")
        .await;
    for to in ["secret", "-"] {
        let ended = run(&["get", "secret", "--to", to]).await;
        assert!(
            !ended.status.success() && ended.stdout.is_empty() && !network.path("secret").exists(),
            "{ended:?}"
        );
    }
    network.end().await;
}
