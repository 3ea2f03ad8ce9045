//! Upgrades of running clusters from released programs. `RELEASED_DIR` names a directory with these programs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::join_all;
use rand::seq::SliceRandom as _;
use tempfile::TempDir;
use zephyrfs_core::encoding::Version;
use zephyrfs_tests::{
    ClusterOptions, Load, PostgresServer, TestCluster, TestNode, TestReplica, longest_gap, run_to_end, until,
    until_ok,
};

use super::release::{Rows, assert_accepts_writes};
use super::{prepared_releases, recorded_releases};
use crate::backups::list;
use crate::cluster::assert_all_registered;

/// Setting with the delay before the data version rises: long enough to roll back before.
const UPGRADE_AFTER: &str = "cluster.upgrade_after=20s";

/// Data version of this program.
const NEWEST_VERSION: u32 = Version::NEWEST.0;

/// First data version with `If-Match` on deletions.
const CONDITIONAL_DELETION: u32 = 6;

const CLIENT_TIMEOUT: Duration = Duration::from_secs(20);

/// Restarts a replica with another program.
async fn restart(cluster: &mut TestCluster, name: &str, is_killed: bool, program: Option<&Path>) {
    let replica = cluster.replica_mut(name);
    if is_killed {
        replica.kill().await;
    } else {
        assert_eq!(replica.stop().await, Some(0));
    }
    let settings: &[&str] = if program.is_none() { &[UPGRADE_AFTER] } else { &[] };
    replica.set_program(program, settings);
    replica.start();
    cluster.until_healthy().await;
}

async fn until_version(cluster: &TestCluster, version: u32) {
    until_ok(&format!("all replicas have data version {version}"), async || {
        for replica in cluster.replicas() {
            let status = replica.status().await?;
            if status.data_version != version {
                return Err(format!("{} reports {status:?}", replica.name()));
            }
        }
        Ok(())
    })
    .await;
}

async fn assert_cluster_upgrades(old: &Path) {
    let mut cluster = TestCluster::prepare(ClusterOptions::new(3)).await;
    let mut names = cluster.names();
    for name in &names {
        cluster.replica_mut(name).set_program(Some(old), &[]);
        cluster.replica_mut(name).start();
    }
    cluster.until_healthy().await;
    cluster.register_nodes(4).await;
    let load = Load::start("f", &cluster.apis(CLIENT_TIMEOUT), 2);
    load.until_acknowledged(20, &names).await;
    let began = load.now();
    // The first release does not report its version.
    let old_version = cluster.replica("a").status().await.unwrap().data_version.max(1);

    // The leader is killed, the others stop cleanly in random order.
    names.shuffle(&mut rand::rng());
    let leader = cluster.until_leader().await;
    names.sort_by_key(|name| *name != leader);
    for name in &names {
        restart(&mut cluster, name, *name == leader, None).await;
        load.until_acknowledged(20, &cluster.names()).await;
        let version = cluster.replica(name).status().await.unwrap().data_version;
        assert_eq!(version, old_version, "the data version rose too early");
    }
    // Until the version rises, the old program can be started again.
    restart(&mut cluster, &names[1], true, Some(old)).await;
    load.until_acknowledged(20, &cluster.names()).await;
    let is_older = old_version < NEWEST_VERSION;
    if is_older {
        let reason = until("the new programs wait for the old one", async || {
            let status = cluster.replica(&names[0]).status().await.ok()?;
            status
                .upgrade
                .filter(|reason| reason.contains("start the new program"))
        });
        assert!(reason.await.contains(&names[1]));
    }
    if old_version < CONDITIONAL_DELETION {
        // The old replica could not apply this command.
        let api = cluster.replica(&names[0]).rest();
        let conditional = api
            .http()
            .delete(format!("{}/api/v1/files/any", api.base()))
            .header("If-Match", "\"1\"");
        let refused = conditional.send().await.unwrap().text().await.unwrap();
        assert!(refused.contains("needs data version"), "{refused}");
    }
    restart(&mut cluster, &names[1], false, None).await;
    until_version(&cluster, NEWEST_VERSION).await;
    load.until_acknowledged(20, &cluster.names()).await;
    let attempts = load.stop().await;
    println!(
        "the longest time without an acknowledged write was {:.2?}",
        longest_gap(&attempts, began)
    );
    let acknowledged = attempts.iter().filter(|attempt| attempt.is_acknowledged());
    let files: Vec<_> = acknowledged.map(|attempt| attempt.file.clone()).collect();
    assert_all_registered(&cluster, &files).await;

    // From now on, a program with an older data version refuses the data, and changes nothing.
    let replica = cluster.replica_mut("c");
    assert_eq!(replica.stop().await, Some(0));
    replica.set_program(Some(old), &[]);
    let dump = TempDir::new().unwrap();
    let path = dump.path().join("dump");
    let by_old = replica
        .command(&["export", &format!("{}.old", path.display())])
        .await;
    assert_eq!(by_old.code, Some(if is_older { 2 } else { 0 }), "{by_old:?}");
    replica.set_program(None, &[]);
    let exported = replica.command(&["export", &path.display().to_string()]).await;
    assert_eq!(exported.code, Some(0), "{exported:?}");
    replica.start();
    cluster.until_healthy().await;
    if is_older {
        let directories: Vec<_> = cluster.replicas().iter().map(TestReplica::data).collect();
        let target = dump.path().join("data");
        assert_rolls_back(
            old,
            &directories,
            ("DATA_PATH", target.to_str().unwrap()),
            &files[..20],
        )
        .await;
    }
    cluster.end().await;
}

/// Returns the backup before the upgrade, if a data directory has it.
async fn upgrade_backup(data: &Path) -> Option<PathBuf> {
    let location = Some(data.join("backups")).filter(|location| location.exists())?;
    let backups = list(&[("BACKUP_LOCATION", location.to_str()?)]).await;
    let backup = backups
        .iter()
        .find(|backup| backup["is_before_upgrade"] == true)?;
    Some(location.join(format!("{}.dump", backup["name"].as_str()?)))
}

/// Rolls back as the manual says, and reads files from before the upgrade.
async fn assert_rolls_back(old: &Path, directories: &[&Path], target: (&str, &str), files: &[String]) {
    let backups = join_all(directories.iter().map(|data| upgrade_backup(data))).await;
    let backup = backups.into_iter().flatten().next().unwrap();
    let imported = run_to_end(
        old.to_str().unwrap(),
        &["import", backup.to_str().unwrap()],
        &[target],
    )
    .await;
    assert_eq!(imported.code, Some(0), "{imported:?}");
    let mut node = TestNode::start_program(old, &[target]).await;
    for file in files {
        assert_eq!(
            node.rest().get(&format!("/api/v1/files/{file}")).await.status,
            200,
            "{file}"
        );
    }
    node.register_nodes(4).await;
    assert_accepts_writes(&node).await;
    assert_eq!(node.stop().await, Some(0));
}

async fn assert_instances_upgrade(old: &Path) {
    let server = PostgresServer::start(&["fsync=off"]);
    let url = server.url("upgrade");
    let environment = |name: &'static str| [("DATABASE_URL", url.as_str()), ("REPLICA_NAME", name)];
    let mut first = TestNode::start_program(old, &environment("first")).await;
    let mut second = TestNode::start_program(old, &environment("second")).await;
    first.register_nodes(4).await;
    let version = || {
        server
            .sql("upgrade", "SELECT version FROM schema_version")
            .unwrap()
    };
    let old_version = version();
    let mut number = 0;
    let mut files = Vec::new();
    let mut write = async |nodes: [&TestNode; 2]| {
        number += 1;
        let apis: Vec<_> = ["one", "other"]
            .into_iter()
            .zip(nodes)
            .map(|(name, node)| (name.to_owned(), node.rest()))
            .collect();
        let names: Vec<_> = apis.iter().map(|(name, _)| name.clone()).collect();
        let load = Load::start(&format!("round-{number}"), &apis, 2);
        load.until_acknowledged(20, &names).await;
        let attempts = load.stop().await;
        let failed = attempts.iter().find(|attempt| !attempt.is_acknowledged());
        assert!(failed.is_none(), "a request failed: {failed:?}");
        files.extend(attempts.into_iter().map(|attempt| attempt.file));
    };
    write([&first, &second]).await;
    assert_eq!(second.stop().await, Some(0));
    let settings = ["--set", "cluster.upgrade_after=3s"];
    let mut second = TestNode::start_with(&environment("second"), &settings).await;
    write([&first, &second]).await;
    if old_version.trim() != NEWEST_VERSION.to_string() {
        until("the new instance waits for the old one", async || {
            let status = second.rest().get("/api/v1/cluster").await.body;
            let reason = status["upgrade"].as_str()?;
            reason.contains("start the new program on first").then_some(())
        })
        .await;
    }
    assert_eq!(version(), old_version);
    first.kill().await;
    let mut first = TestNode::start_with(&environment("first"), &settings).await;
    until("the data version has risen", async || {
        (version().trim() == NEWEST_VERSION.to_string()).then_some(())
    })
    .await;
    write([&first, &second]).await;
    for file in &files {
        let read = first.rest().get(&format!("/api/v1/files/{file}")).await;
        assert_eq!(read.status, 200, "{file}: {read:?}");
    }
    assert_eq!((first.stop().await, second.stop().await), (Some(0), Some(0)));
    drop(Rows::exported(("DATABASE_URL", &url)).await);
    if old_version != version() {
        assert_rolls_back(
            old,
            &[first.data(), second.data()],
            ("DATABASE_URL", &server.url("back")),
            &files[..20],
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn cluster_of_a_release_is_upgraded_under_load() {
    for release in prepared_releases() {
        println!("Upgrading from {release}");
        assert_cluster_upgrades(&release.program()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn instances_of_a_release_are_upgraded_on_postgres() {
    for release in prepared_releases() {
        println!("Upgrading from {release}");
        assert_instances_upgrade(&release.program()).await;
    }
}

/// Starts on the data of the first release, and waits until its version has risen.
async fn upgraded(settings: &[&str]) -> (TempDir, TestNode) {
    let root = recorded_releases().next().unwrap().unpack("stopped.tar");
    let data = root.path().join("data");
    let node = TestNode::start_with(
        &[("DATA_PATH", data.to_str().unwrap())],
        &[&["--set=cluster.upgrade_after=0s"], settings].concat(),
    )
    .await;
    until("the data version has risen", async || {
        (node.rest().get("/api/v1/cluster").await.body["data_version"] == NEWEST_VERSION).then_some(())
    })
    .await;
    (root, node)
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_before_an_upgrade_outlives_scheduled_ones() {
    let (root, mut node) = upgraded(&["--set=backup.interval=200ms", "--set=backup.keep=1"]).await;
    let deleted = || node.events("Old backup deleted").len();
    let before = deleted();
    until("newer backups are deleted", async || {
        (deleted() > before + 2).then_some(())
    })
    .await;
    assert_eq!(node.stop().await, Some(0));
    assert!(upgrade_backup(&root.path().join("data")).await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_goes_on_without_its_backup_and_says_so() {
    let (_root, node) = upgraded(&["--set=backup.location=/dev/null"]).await;
    until("the status shows it", async || {
        run_to_end("coordinator", &["status", "--endpoint", node.rest().base()], &[])
            .await
            .stdout
            .find("no_upgrade_backup")
    })
    .await;
}
