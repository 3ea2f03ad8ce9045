//! The first released `file put` and `file get`, with today's coordinator and nodes.

use std::fs;
use std::path::PathBuf;

use tokio::process::Command;

use super::StorageNetwork;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn released_and_current_client_read_the_files_of_each_other() {
    let network = StorageNetwork::start(3).await;
    let program = PathBuf::from(std::env::var_os("RELEASED_DIR").unwrap()).join("d8539b9/coordinator");
    let released = async |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.arg("file").args(arguments).current_dir(network.path(""));
        let ended = command
            .env("COORDINATOR_ENDPOINT", network.rest().base())
            .output()
            .await
            .unwrap();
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
    network.end().await;
}
