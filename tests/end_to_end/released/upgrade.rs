//! Upgrades: of a running network from the current release, and of the data of older ones.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures::future::join_all;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use zephyrfs_core::encoding::Version;
use zephyrfs_tests::{
    ClusterOptions, PostgresServer, ReservedPorts, Rest, TestCluster, TestGateway, TestNode, TestStore,
    binary, run_to_end, until, until_ok,
};

use super::release::{Release, assert_accepts_writes, start};
use super::{RELEASED_VERSIONS, current_release, recorded_releases};
use crate::backups::list;

/// Data versions of the current release and of this program.
const RELEASED_VERSION: u32 = Version::OLDEST_SERVED.0;
const NEWEST_VERSION: u32 = Version::NEWEST.0;
/// False from a release until the first change of stored data. Meanwhile, a rollback is always possible.
const VERSION_RISES: bool = NEWEST_VERSION != RELEASED_VERSION;

/// Returns the content of a file, which follows from its id.
fn content_of(id: &str) -> String {
    id.repeat(1_000)
}

/// A client that stores one file after another through a gateway.
struct Writer {
    acknowledged: Arc<AtomicUsize>,
    stops: Arc<AtomicBool>,
    task: JoinHandle<Vec<String>>,
}

impl Writer {
    fn start(http: reqwest::Client, gateway: &TestGateway) -> Self {
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let stops = Arc::new(AtomicBool::new(false));
        let count = Arc::clone(&acknowledged);
        let is_stopped = Arc::clone(&stops);
        let base = gateway.http().to_owned();
        let task = tokio::spawn(async move {
            let mut stored = Vec::new();
            for number in (0_u64..).take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
                let id = format!("file-{number}");
                let put = http.put(format!("{base}/files/{id}")).body(content_of(&id));
                // A kill may fail the request that is under way.
                if put.send().await.unwrap().status().is_success() {
                    stored.push(id);
                    count.fetch_add(1, Ordering::Relaxed);
                }
                // Leaves the processor to the restarts.
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
            stored
        });
        Self {
            acknowledged,
            stops,
            task,
        }
    }

    async fn until_more_files(&self) {
        let count = || self.acknowledged.load(Ordering::Relaxed);
        let before = count();
        until("the gateway stores more files", async || {
            (count() >= before + 3).then_some(())
        })
        .await;
    }

    /// Returns the ids of the acknowledged files.
    async fn stop(self) -> Vec<String> {
        self.stops.store(true, Ordering::Relaxed);
        self.task.await.unwrap()
    }
}

/// Restarts one replica after another with a program. The leader is killed, and the others stop cleanly.
async fn roll(cluster: &mut TestCluster, writer: &Writer, program: Option<&Path>, settings: &[&str]) {
    let leader = cluster.until_leader().await;
    for name in [vec![leader.clone()], cluster.others(&leader)].concat() {
        let replica = cluster.replica_mut(&name);
        let version = replica.status().await.unwrap().data_version;
        assert_eq!(version, RELEASED_VERSION, "the data version rose too early");
        if name == leader {
            replica.kill().await;
        } else {
            assert_eq!(replica.stop().await, Some(0));
        }
        replica.set_program(program, settings);
        replica.start();
        cluster.until_healthy().await;
        writer.until_more_files().await;
    }
}

/// Waits until all replicas have a version, and give this reason for not raising it.
async fn until_version(cluster: &TestCluster, version: u32, reason: &str) {
    until_ok(&format!("all replicas have data version {version}"), async || {
        for replica in cluster.replicas() {
            let status = replica.status().await?;
            let pending = status.upgrade.as_deref().unwrap_or_default();
            if status.data_version != version || !pending.contains(reason) {
                return Err(format!("{} reports {status:?}", replica.name()));
            }
        }
        Ok(())
    })
    .await;
}

async fn assert_files_are_read(http: &reqwest::Client, gateway: &TestGateway, files: &[String]) {
    for id in files {
        let read = http
            .get(format!("{}/files/{id}", gateway.http()))
            .send()
            .await
            .unwrap();
        assert_eq!(read.status(), 200, "{id}: {read:?}");
        assert!(
            read.text().await.unwrap() == content_of(id),
            "{id} has other content"
        );
    }
}

/// Upgrades the coordinators, rolls them back, and then upgrades them, the nodes and the gateway. `empty` is the storage for a
/// rollback after the data version has risen.
async fn assert_network_upgrades(database: Option<String>, empty: (&str, &str)) {
    let release = current_release();
    let old = release.program();
    let mut cluster = TestCluster::prepare(ClusterOptions::new(3).with_database(database)).await;
    for name in cluster.names() {
        cluster.replica_mut(&name).set_program(Some(&old), &[]);
        cluster.replica_mut(&name).start();
    }
    cluster.until_healthy().await;
    until_version(&cluster, RELEASED_VERSION, "").await;
    let replicas = cluster.replicas().iter();
    let urls: Vec<_> = replicas
        .clone()
        .map(|replica| replica.endpoints().grpc_url())
        .collect();
    let endpoints: Vec<_> = replicas.map(|replica| replica.rest().base()).collect();
    let endpoints = endpoints.join(",");
    let mut stores = Vec::new();
    for zone in ["z1", "z2", "z3"] {
        stores.push(TestStore::start_program(&release.binary("store"), &urls, &["--zone", zone]).await);
    }
    let mut gateway = TestGateway::start(&release.binary("gateway"), &endpoints, &[]).await;
    let http = cluster.replica("a").rest().http().clone();
    let writer = Writer::start(http.clone(), &gateway);
    writer.until_more_files().await;

    roll(&mut cluster, &writer, None, &[]).await;
    let reason = if VERSION_RISES { "you can roll back" } else { "" };
    until_version(&cluster, RELEASED_VERSION, reason).await;
    roll(&mut cluster, &writer, Some(&old), &[]).await;
    roll(&mut cluster, &writer, None, &["cluster.upgrade_after=1s"]).await;
    until_version(&cluster, NEWEST_VERSION, "").await;
    writer.until_more_files().await;
    for store in &mut stores {
        assert_eq!(store.stop().await, Some(0));
        store.set_program(&binary("store"));
        store.start_again().await;
        writer.until_more_files().await;
    }
    let files = writer.stop().await;
    assert_files_are_read(&http, &gateway, &files[..3]).await;
    assert_eq!(gateway.stop().await, Some(0));
    let mut gateway = TestGateway::start(&binary("gateway"), &endpoints, &[]).await;
    assert_files_are_read(&http, &gateway, &files).await;
    assert_eq!(gateway.stop().await, Some(0));
    for store in &mut stores {
        assert_eq!(store.stop().await, Some(0));
    }

    assert_release_opens_only_its_version(&mut cluster, &old).await;
    if VERSION_RISES {
        assert_backup_rolls_back(&cluster, &release, empty, &files[..3]).await;
    }
    cluster.end().await;
}

async fn assert_release_opens_only_its_version(cluster: &mut TestCluster, old: &Path) {
    let replica = cluster.replica_mut("c");
    assert_eq!(replica.stop().await, Some(0));
    for (program, succeeds) in [(Some(old), !VERSION_RISES), (None, true)] {
        let directory = TempDir::new().unwrap();
        let dump = directory.path().join("dump");
        replica.set_program(program, &[]);
        let exported = replica.command(&["export", dump.to_str().unwrap()]).await;
        assert_eq!(exported.code == Some(0), succeeds, "{exported:?}");
    }
    replica.start();
    cluster.until_healthy().await;
}

/// Returns the backup before the upgrade, if a data directory has it.
pub(super) async fn upgrade_backup(data: &Path) -> Option<PathBuf> {
    let location = Some(data.join("backups")).filter(|location| location.exists())?;
    let backups = list(&[("BACKUP_LOCATION", location.to_str()?)]).await;
    let backup = backups
        .iter()
        .find(|backup| backup["is_before_upgrade"] == true)?;
    Some(location.join(format!("{}.dump", backup["name"].as_str()?)))
}

/// Rolls back as the manual says, and finds files from before the upgrade.
async fn assert_backup_rolls_back(
    cluster: &TestCluster,
    release: &Release,
    target: (&str, &str),
    files: &[String],
) {
    let replicas = cluster.replicas().iter();
    let backups = join_all(replicas.map(|replica| upgrade_backup(replica.data()))).await;
    let backup = backups.into_iter().flatten().next().unwrap();
    import_with_release(release, &backup, target).await;
    let mut node = TestNode::start_program(&release.program(), &[target]).await;
    for file in files {
        let read = node.rest().get(&format!("/api/v1/files/{file}")).await;
        assert_eq!(read.status, 200, "{file}: {read:?}");
    }
    assert_eq!(node.stop().await, Some(0));
}

async fn import_with_release(release: &Release, dump: &Path, target: (&str, &str)) {
    let arguments = ["import", dump.to_str().unwrap()];
    let imported = run_to_end(release.program().to_str().unwrap(), &arguments, &[target]).await;
    assert_eq!(imported.code, Some(0), "{imported:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn network_of_the_release_is_upgraded_and_rolled_back_under_writes() {
    let empty = TempDir::new().unwrap();
    assert_network_upgrades(None, ("DATA_PATH", empty.path().to_str().unwrap())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn network_of_the_release_is_upgraded_and_rolled_back_under_writes_on_postgres() {
    let server = PostgresServer::start(&["fsync=off"]);
    assert_network_upgrades(Some(server.url("upgrade")), ("DATABASE_URL", &server.url("back"))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn release_opens_its_log_after_this_program_was_killed() {
    let release = current_release();
    let recorded = recorded_releases().last().unwrap();
    let data = TempDir::new().unwrap();
    let location = ("DATA_PATH", data.path().to_str().unwrap());
    import_with_release(&release, recorded.read("export.dump").path(), location).await;

    let mut node = start(data.path()).await;
    recorded.assert_same_answers(&node.rest()).await;
    assert_accepts_writes(&node).await;
    node.kill().await;

    let mut node = TestNode::start_program(&release.program(), &[location]).await;
    assert_eq!(node.rest().get("/api/v1/files/added").await.status, 200);
    assert_eq!(node.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn prefix_from_before_folders_is_named_if_it_covers_a_neighbour() {
    let mut releases = RELEASED_VERSIONS.into_iter().zip(recorded_releases());
    // Later releases store whether a prefix was meant to be raw.
    let (_, release) = releases.find(|(version, _)| *version == 16).unwrap();
    let root = release.unpack("stopped.tar");
    let mut node = start(&root.path().join("data")).await;
    let problem = until("the status names the token", async || {
        let status = node.rest().get("/api/v1/repair").await.body;
        let mut problems = status["problems"].as_array()?.iter();
        problems
            .find(|problem| problem["kind"] == "wide_prefixes")
            .cloned()
    })
    .await;
    assert!(problem.to_string().contains("of limited for kept-*"), "{problem}");
    assert_eq!(node.stop().await, Some(0));
}

/// Starts on the data of the first release, whose version rises before the replica is ready.
async fn upgraded(settings: &[&str]) -> (TempDir, TestNode) {
    let root = recorded_releases().next().unwrap().unpack("stopped.tar");
    let data = root.path().join("data");
    let node = TestNode::start_with(&[("DATA_PATH", data.to_str().unwrap())], settings).await;
    let status = node.rest().get("/api/v1/cluster").await;
    assert_eq!(status.body["data_version"], NEWEST_VERSION);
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
async fn upgrade_goes_on_without_a_backup_only_on_request() {
    let (_root, node) = upgraded(&[
        "--set=backup.location=/dev/null",
        "--set=backup.before_upgrade=false",
    ])
    .await;
    let message = "Upgrading the data version without a backup; a rollback needs an older one";
    assert!(!node.events(message).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn upgrade_waits_for_its_backup_and_says_so() {
    let releases = RELEASED_VERSIONS.into_iter().zip(recorded_releases());
    let (old_version, release) = releases
        .filter(|(version, _)| *version < NEWEST_VERSION)
        .last()
        .unwrap();
    let root = release.unpack("stopped.tar");
    let [data, location] = ["data", "backups"].map(|name| root.path().join(name));
    std::fs::write(&location, "not a directory").unwrap();
    let ports = ReservedPorts::acquire();
    let [port] = ports.first().map(|port: u16| port.to_string());
    let variables = [
        ("DATA_PATH", data.to_str().unwrap()),
        ("BACKUP_LOCATION", location.to_str().unwrap()),
        ("HTTP_PORT", &port),
    ];
    let rest = Rest::without_timeout(format!("http://127.0.0.1:{port}"));
    let cluster = async || Some(rest.send("GET", "/api/v1/cluster", None).await.ok()?.body);
    let is_reported = async || {
        let status = run_to_end("coordinator", &["status", "--endpoint", rest.base()], &[]).await;
        status.stdout.contains("no_upgrade_backup")
    };
    let repair_location = async {
        let waiting = until("the cluster names the failure", async || {
            let cluster = cluster().await?;
            cluster["upgrade"]
                .as_str()?
                .contains("which fails")
                .then_some(cluster)
        })
        .await;
        assert_eq!(waiting["data_version"], old_version);
        // With older data, the replica is not ready, and has no list of problems.
        if old_version == RELEASED_VERSION {
            until("the status shows it", async || is_reported().await.then_some(())).await;
        }
        std::fs::remove_file(&location).unwrap();
    };
    let start = TestNode::start_with(&variables, &["--set=cluster.upgrade_after=0s"]);
    let (_node, ()) = tokio::join!(start, repair_location);

    until("the version has risen", async || {
        (cluster().await?["data_version"] == NEWEST_VERSION && !is_reported().await).then_some(())
    })
    .await;
    assert_eq!(list(&variables).await[0]["is_before_upgrade"], true);
}
